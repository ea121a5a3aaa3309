//! Who a client is and whom it trusts, and the file that holds both.

use std::collections::btree_map::{BTreeMap, Entry};
use std::fmt::{self, Write as _};
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::str::FromStr;

use super::pem::unusable_authority;
use crate::limits::CREDENTIALS_BYTES_MAX;
use crate::text_file;

const UNKNOWN_LINE: &str = "must be user = NAME, password = TEXT, [ca], [certificate] or [key]";

/// A user, its password or certificate, and the authority that signs the nodes' certificates. Pass
/// them to [`Client::with_credentials`](crate::Client::with_credentials).
///
/// `warlock-admin user add`, `secure init` and `cert issue` write them to a file, which
/// [`read`](Self::read) reads. Every part of the file is optional:
///
/// ```text
/// # A comment.
/// user = billing
/// password = 5f0c...
///
/// [ca]
/// -----BEGIN CERTIFICATE-----
/// ...
/// [certificate]
/// ...
/// [key]
/// ...
/// ```
///
/// A value is the rest of its line, without the spaces around it. Quotes are part of it. A
/// section holds PEM, and turns TLS on. Any line ends, a byte order mark and UTF-16 are accepted.
/// `[certificate]` may also hold the key. An unknown or repeated setting or section is an error,
/// and so is a block under `[ca]` that cannot be used.
///
/// A client reads the files again for each new connection, except for fields that the program has
/// changed. While a file is missing or has a mistake, it uses what it has read before.
#[derive(Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Credentials {
    /// The user to log in as. A password without one is that of `default`.
    pub user: Option<String>,
    /// The user's password. `Debug` does not show it.
    pub password: Option<String>,
    /// The certificate authorities to trust, as PEM, in place of the system's. Turns TLS on.
    pub ca: Option<String>,
    /// The client's certificate chain, as PEM. Turns TLS on, and needs [`key`](Self::key).
    pub certificate: Option<String>,
    /// The private key of the certificate, as PEM. `Debug` does not show it.
    pub key: Option<String>,
    pub(super) sources: Sources,
}

/// The file that each field was read from, in the order of the fields. Comparisons ignore it.
#[derive(Clone, Default)]
pub(super) struct Sources(Box<[Option<Source>; 5]>);

#[derive(Clone)]
struct Source {
    path: PathBuf,
    /// Otherwise it is a credentials file.
    is_pem: bool,
    /// What the field was after reading.
    value: Option<String>,
}

impl PartialEq for Sources {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for Sources {}

impl Source {
    /// `None` for a pipe, which can be read only once.
    fn new(path: &Path, is_pem: bool, value: Option<String>) -> Option<Self> {
        let path = std::path::absolute(path).ok().filter(|path| path.is_file())?;
        Some(Self { path, is_pem, value })
    }
}

/// Why credentials cannot be read, written or used. It never quotes a secret.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CredentialsError {
    /// The file cannot be read or written.
    #[error("{}: {source}", .path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// What the system said.
        source: io::Error,
    },
    /// The credentials, or the addresses that they are for, have this mistake.
    #[error("{0}")]
    Invalid(String),
}

impl Credentials {
    /// A user and its password.
    #[must_use]
    pub fn new(user: impl Into<String>, password: impl Into<String>) -> Self {
        Self { user: Some(user.into()), password: Some(password.into()), ..Self::default() }
    }

    /// Reads a credentials file.
    ///
    /// # Errors
    /// If the file cannot be read, is longer than [`CREDENTIALS_BYTES_MAX`], or has a mistake.
    pub fn read(path: impl AsRef<Path>) -> Result<Self, CredentialsError> {
        let path = path.as_ref();
        let invalid = |error| CredentialsError::Invalid(format!("{}: {error}", path.display()));
        let mut read = Self::from_str(&read_text(path)?).map_err(invalid)?;
        *read.sources.0 = read.fields().map(|value| Source::new(path, false, value.clone()));
        Ok(read)
    }

    /// Trusts the certificate authorities in a PEM file.
    ///
    /// # Errors
    /// If the file cannot be read.
    pub fn with_ca_file(mut self, path: impl AsRef<Path>) -> Result<Self, CredentialsError> {
        let [_, _, source, ..] = &mut *self.sources.0;
        (self.ca, *source) = read_pem(path.as_ref())?;
        Ok(self)
    }

    /// Shows the client certificate in a PEM file. Both arguments may name the same file.
    ///
    /// # Errors
    /// If a file cannot be read.
    pub fn with_certificate_files(
        mut self,
        certificate: impl AsRef<Path>,
        key: impl AsRef<Path>,
    ) -> Result<Self, CredentialsError> {
        let [.., of_certificate, of_key] = &mut *self.sources.0;
        (self.certificate, *of_certificate) = read_pem(certificate.as_ref())?;
        (self.key, *of_key) = read_pem(key.as_ref())?;
        Ok(self)
    }

    /// Writes a new file, durably, that only its owner can read.
    ///
    /// # Errors
    /// If the file exists or cannot be written; as for [`to_text`](Self::to_text).
    pub fn create(&self, path: impl AsRef<Path>) -> Result<(), CredentialsError> {
        let (path, text) = (path.as_ref(), self.to_text()?);
        create_private(path, &text).and_then(|()| sync_directory(path)).map_err(failed(path))
    }

    /// As [`create`](Self::create), but replaces an existing file in one step. It keeps its owner
    /// if possible, and a symbolic link keeps pointing to it.
    ///
    /// # Errors
    /// If the file cannot be written; as for [`to_text`](Self::to_text).
    pub fn write(&self, path: impl AsRef<Path>) -> Result<(), CredentialsError> {
        let (path, text) = (path.as_ref(), self.to_text()?);
        let path = &fs::canonicalize(path).unwrap_or_else(|_| path.to_owned());
        let draft = path.with_added_extension(format!("{}.new", std::process::id()));
        create_private(&draft, &text).map_err(failed(path))?;
        #[cfg(unix)]
        if let Ok(old) = fs::metadata(path) {
            use std::os::unix::fs::{MetadataExt, lchown};
            // Otherwise an update by root would take the file from its owner.
            let _if_allowed = lchown(&draft, Some(old.uid()), Some(old.gid()));
        }
        let renamed = fs::rename(&draft, path).inspect_err(|_| drop(fs::remove_file(&draft)));
        renamed.and_then(|()| sync_directory(path)).map_err(failed(path))
    }

    /// The contents of a credentials file, with all secrets.
    ///
    /// # Errors
    /// If a value would not be read back: it is empty, has several lines, or spaces around it.
    pub fn to_text(&self) -> Result<String, CredentialsError> {
        let mut text = "# Credentials for Warlock. Keep this file secret.\n".to_owned();
        for (name, value) in [("user", &self.user), ("password", &self.password)] {
            let Some(value) = value else { continue };
            if value.is_empty() || value.trim() != value || value.contains(['\r', '\n']) {
                return Err(CredentialsError::Invalid(format!(
                    "the {name} in a credentials file must be one line, without spaces around it"
                )));
            }
            let _infallible = writeln!(text, "{name} = {value}");
        }
        // In this order, other programs can use the file as their certificate, key and CA.
        for (name, pem) in
            [("certificate", &self.certificate), ("key", &self.key), ("ca", &self.ca)]
        {
            if let Some(pem) = pem {
                let _infallible = writeln!(text, "\n[{name}]\n{}", pem.trim());
            }
        }
        Ok(text)
    }

    /// These credentials with what their files hold now. Each file is read once, so that a
    /// certificate and its key are of the same version.
    pub(super) fn read_again(&self) -> Result<Self, CredentialsError> {
        let (mut current, mut texts) = (self.clone(), BTreeMap::new());
        for (index, field) in current.fields().into_iter().enumerate() {
            let source = self.sources.0[index].as_ref().filter(|it| it.value == *field);
            let Some(Source { path, is_pem, .. }) = source else { continue };
            let text = match texts.entry(path) {
                Entry::Occupied(known) => known.into_mut(),
                Entry::Vacant(new) => new.insert(read_text(path)?),
            };
            *field = match is_pem {
                true => Some(text.clone()),
                false => Self::from_str(text)?.fields()[index].take(),
            };
        }
        Ok(current)
    }

    const fn fields(&mut self) -> [&mut Option<String>; 5] {
        [&mut self.user, &mut self.password, &mut self.ca, &mut self.certificate, &mut self.key]
    }

    /// Whether [`read_again`](Self::read_again) has anything to read.
    pub(super) fn has_files(&self) -> bool {
        self.sources.0.iter().any(Option::is_some)
    }

    /// Checks the sections of a file.
    fn check_sections(&self) -> Result<(), String> {
        for (name, pem) in
            [("ca", &self.ca), ("certificate", &self.certificate), ("key", &self.key)]
        {
            if pem.as_deref() == Some("") {
                return Err(format!("the section [{name}] is empty"));
            }
        }
        self.ca.as_deref().and_then(unusable_authority).map_or(Ok(()), |number| {
            Err(format!(
                "certificate {number} of [ca] is damaged, rejected or no certificate in PEM"
            ))
        })
    }

    /// Takes one line of a file. `section` is the one that the line is in, or empty.
    fn take<'a>(&mut self, line: &'a str, section: &mut &'a str) -> Result<(), &'static str> {
        let header = line.strip_prefix('[').and_then(|it| it.strip_suffix(']'));
        *section = header.unwrap_or(section);
        let setting = line.split_once('=').map(|(name, value)| (name.trim_end(), value.trim()));
        let (field, value) = match (*section, setting) {
            (_, Some(("user" | "password", ""))) => return Err("has no value"),
            (_, Some(("user", value))) => (&mut self.user, Some(value)),
            (_, Some(("password", value))) => (&mut self.password, Some(value)),
            ("ca", _) => (&mut self.ca, header.map(|_| "")),
            ("certificate", _) => (&mut self.certificate, header.map(|_| "")),
            ("key", _) => (&mut self.key, header.map(|_| "")),
            _ => return Err(UNKNOWN_LINE),
        };
        match value {
            Some(_) if field.is_some() => return Err("repeats an earlier one"),
            Some(value) => *field = Some(value.to_owned()),
            None => {
                let pem = field.get_or_insert_default();
                let is_in_block = || pem.rfind("-----BEGIN ") > pem.rfind("-----END ");
                if setting.is_some_and(|(name, _)| is_setting(name)) && !is_in_block() {
                    return Err(UNKNOWN_LINE);
                }
                pem.extend([line, "\n"]);
            }
        }
        Ok(())
    }
}

impl FromStr for Credentials {
    type Err = CredentialsError;

    /// Reads the contents of a credentials file.
    fn from_str(text: &str) -> Result<Self, CredentialsError> {
        let (mut credentials, mut section) = (Self::default(), "");
        let text = String::from_utf8_lossy_owned(text_file::with_unix_lines(text.as_bytes()));
        let lines = (1..).zip(text.lines().map(str::trim));
        for (number, line) in lines.filter(|(_, it)| !it.is_empty() && !it.starts_with('#')) {
            let taken = credentials.take(line, &mut section);
            taken.map_err(|why| CredentialsError::Invalid(format!("line {number} {why}")))?;
        }
        // An empty file is a secret that was not mounted, rather than a wish not to log in.
        if credentials == Self::default() {
            return Err(CredentialsError::Invalid("there are no credentials in it".to_owned()));
        }
        credentials.check_sections().map_err(CredentialsError::Invalid)?;
        Ok(credentials)
    }
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credentials")
            .field("user", &self.user)
            .field("has_password", &self.password.is_some())
            .field("has_ca", &self.ca.is_some())
            .field("has_certificate", &self.certificate.is_some())
            .finish_non_exhaustive()
    }
}

/// Whether the text before `=` names a setting. OpenSSL prints two such lines before a certificate.
fn is_setting(name: &str) -> bool {
    let is_word =
        !name.is_empty() && name.chars().all(|it| it.is_ascii_alphanumeric() || it == '_');
    is_word && !matches!(name, "subject" | "issuer")
}

fn failed(path: &Path) -> impl FnOnce(io::Error) -> CredentialsError {
    move |source| CredentialsError::File { path: path.to_owned(), source }
}

fn read_pem(path: &Path) -> Result<(Option<String>, Option<Source>), CredentialsError> {
    let pem = Some(read_text(path)?);
    Ok((pem.clone(), Source::new(path, true, pem)))
}

fn read_text(path: &Path) -> Result<String, CredentialsError> {
    if path.as_os_str().is_empty() {
        return Err(CredentialsError::Invalid("the path of the credentials is empty".to_owned()));
    }
    text_file::read_string(path, CREDENTIALS_BYTES_MAX).map_err(|error| {
        match error.raw_os_error() {
            Some(_) => failed(path)(error),
            None => CredentialsError::Invalid(format!("{}: {error}", path.display())),
        }
    })
}

fn create_private(path: &Path, text: &str) -> io::Result<()> {
    let mut options = OpenOptions::new();
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    let mut file = options.write(true).create_new(true).open(path)?;
    let written = file.write_all(text.as_bytes()).and_then(|()| file.sync_all());
    written.inspect_err(|_| drop(fs::remove_file(path)))
}

/// Makes the name of a file durable: it may hold the only password of an administrator.
fn sync_directory(path: &Path) -> io::Result<()> {
    let directory = path.parent().filter(|it| !it.as_os_str().is_empty());
    // Some systems and permissions do not let a directory be opened.
    File::open(directory.unwrap_or(Path::new("."))).map_or(Ok(()), |it| it.sync_all())
}

#[cfg(test)]
mod tests {
    use std::sync::LazyLock;

    use super::*;

    fn authority() -> String {
        static PEM: LazyLock<String> =
            LazyLock::new(|| rcgen::generate_simple_self_signed([]).unwrap().cert.pem());
        PEM.clone()
    }

    fn complete() -> Credentials {
        let pem = |text: &str| Some(format!("-----BEGIN X-----\n{text}==\n-----END X-----\n"));
        let (ca, certificate, key) = (Some(authority()), pem("BB"), pem("hidden"));
        Credentials { ca, certificate, key, ..Credentials::new("me", "hidden = #[1]") }
    }

    #[test]
    fn text_is_read_back_also_from_a_windows_editor() {
        let text = complete().to_text().unwrap();
        assert_eq!(text.parse::<Credentials>().unwrap(), complete());
        let edited = format!("\u{feff}{}", text.replace('\n', "\r\n"));
        assert_eq!(edited.parse::<Credentials>().unwrap(), complete());
        for password in ["", " a", "a\nuser = admin"] {
            assert!(Credentials::new("me", password).to_text().is_err(), "{password}");
        }
    }

    #[test]
    fn mistakes_are_named_by_line_and_never_quoted() {
        for (text, wanted) in [
            ("user = a\nhidden", "line 2 must be"),
            ("pasword = hidden", "line 1 must be"),
            ("[ca]\n[hidden]", "line 2 must be"),
            ("password = a\n\npassword = hidden", "line 3 repeats"),
            ("[key]\nhidden\n[key]", "line 3 repeats"),
            ("[key]\npasword = hidden", "line 2 must be"),
            ("user = a\n[key]", "the section [key] is empty"),
            (&format!("[ca]\n{}{}", authority(), complete().key.unwrap()), "certificate 2 of"),
            ("password =", "line 1 has no value"),
            ("# hidden", "there are no credentials"),
        ] {
            let error = text.parse::<Credentials>().unwrap_err().to_string();
            assert!(error.starts_with(wanted) && !error.contains("hidden"), "{error}");
        }
        assert!(!format!("{:?}", complete()).contains("hidden"));
    }

    #[cfg(unix)]
    #[test]
    fn files_are_private_and_replaced_only_on_request() {
        use std::os::unix::fs::PermissionsExt;

        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("admin.credentials");
        let mode = || fs::metadata(&path).unwrap().permissions().mode() & 0o777;
        complete().create(&path).unwrap();
        assert!(Credentials::new("a", "b").create(&path).is_err());
        assert_eq!((Credentials::read(&path).unwrap(), mode()), (complete(), 0o600));
        fs::set_permissions(&path, fs::Permissions::from_mode(0o644)).unwrap();
        Credentials::new("a", "b").write(&path).unwrap();
        assert_eq!(
            (Credentials::read(&path).unwrap(), mode()),
            (Credentials::new("a", "b"), 0o600)
        );
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 1);
    }

    #[test]
    fn files_have_a_limit() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("long");
        for (length, is_read) in [(CREDENTIALS_BYTES_MAX, true), (CREDENTIALS_BYTES_MAX + 1, false)]
        {
            fs::write(&path, format!("user={}", "a".repeat(length - 5))).unwrap();
            assert_eq!(Credentials::read(&path).is_ok(), is_read);
        }
    }
}
