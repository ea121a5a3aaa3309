//! The keys of an archive, in the formats of `age` (V5).
//!
//! New keys are post-quantum, because an archive is kept for long. X25519 keys, which `age-keygen`
//! makes by default, are accepted too.

use std::fmt;
use std::io::{self, Read as _, Write as _};
use std::path::Path;
use std::sync::Arc;

use age::secrecy::ExposeSecret as _;
use age::{DecryptError, Decryptor, Encryptor, pq, x25519};
use sha2::{Digest as _, Sha256};
use warlock_admin::shared::Failure;
use warlock_client::text_file;
use warlock_errors::ErrorCode;

use crate::limits::KEY_FILE_BYTES_MAX;

const PRIVATE_PREFIX: &str = "AGE-SECRET-KEY-";

/// How objects are written.
#[derive(Clone, Debug)]
pub(crate) enum Sealing {
    Plain,
    Encrypted(Recipient),
}

/// A public key, with its text.
#[derive(Clone)]
pub(crate) struct Recipient {
    key: Arc<dyn age::Recipient + Send + Sync>,
    text: Arc<str>,
}

/// The keys in one file, each with its public half.
pub(crate) struct PrivateKeys(Vec<(Box<dyn age::Identity + Send + Sync>, Recipient)>);

impl Recipient {
    fn new(key: impl age::Recipient + fmt::Display + Send + Sync + 'static) -> Self {
        Self { text: key.to_string().into(), key: Arc::new(key) }
    }

    #[expect(deprecated, reason = "operators may have an X25519 key already")]
    fn parse(text: &str) -> Option<Self> {
        let classic = || text.parse::<x25519::Recipient>().ok().map(Self::new);
        text.parse::<pq::Recipient>().ok().map(Self::new).or_else(classic)
    }
}

impl fmt::Debug for Recipient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl Sealing {
    /// Parses a public key. No error repeats the text, which may be the private key.
    pub(crate) fn parse(recipient: &str) -> Result<Self, Failure> {
        let message = match Recipient::parse(&String::from_iter(recipient.split_whitespace())) {
            Some(recipient) => return Ok(Self::Encrypted(recipient)),
            None if recipient.contains(PRIVATE_PREFIX) => "--encrypt-to got a private key",
            None => "--encrypt-to got no public key of age, or only a part of one",
        };
        Err(Failure::new(ErrorCode::InvalidUsage, message)
            .advise("Pass all of the word that begins with age1, as `setup` printed it."))
    }

    /// The text of the public key.
    pub(crate) fn recipient(&self) -> Option<&str> {
        match self {
            Self::Plain => None,
            Self::Encrypted(recipient) => Some(&recipient.text),
        }
    }

    pub(super) fn fingerprint(&self) -> Option<String> {
        self.recipient().map(|it| hex::encode(Sha256::digest(it)))
    }

    /// The stored form of the concatenated `pieces`.
    pub(super) fn seal(&self, pieces: &[&[u8]]) -> Vec<u8> {
        let Self::Encrypted(recipient) = self else { return pieces.concat() };
        let length: usize = pieces.iter().map(|piece| piece.len()).sum();
        let encrypt = || -> io::Result<_> {
            let encryptor = Encryptor::with_recipients([&*recipient.key as _].into_iter());
            let out = Vec::with_capacity(length + length / 1024 + 4096);
            let mut writer = encryptor.map_err(io::Error::other)?.wrap_output(out)?;
            pieces.iter().try_for_each(|piece| writer.write_all(piece))?;
            writer.finish()
        };
        encrypt().expect("encrypting to one recipient into memory does not fail")
    }
}

impl PrivateKeys {
    /// A new key, and the content of its file.
    pub(crate) fn generate() -> (Self, String) {
        let key = pq::Identity::generate();
        let recipient = Recipient::new(key.to_public());
        let text = format!(
            "# The key of a Warlock archive. Keep this file secret.\n# public key: {}\n{}\n",
            recipient.text,
            key.to_string().expose_secret()
        );
        (Self(vec![(Box::new(key), recipient)]), text)
    }

    pub(crate) fn read(path: &Path) -> Result<Self, Failure> {
        let unusable = |why: &dyn fmt::Display| {
            Failure::new(ErrorCode::WrongArchiveKey, format!("{}: {why}", path.display()))
                .advise("Name the file that `setup --key-out`, `keygen` or `age-keygen` wrote.")
        };
        let text = text_file::read(path, KEY_FILE_BYTES_MAX);
        let text = String::from_utf8_lossy_owned(text.map_err(|error| unusable(&error))?);
        let mut keys = Self(Vec::new());
        let words = text.split(|it: char| !it.is_ascii_alphanumeric() && it != '-');
        for word in words.filter(|word| word.starts_with(PRIVATE_PREFIX)) {
            if let Ok(key) = word.parse::<pq::Identity>() {
                let recipient = Recipient::new(key.to_public());
                keys.0.push((Box::new(key), recipient));
            } else {
                let key: x25519::Identity =
                    word.parse().map_err(|_| unusable(&"its key is damaged"))?;
                let recipient = Recipient::new(key.to_public());
                keys.0.push((Box::new(key), recipient));
            }
        }
        if keys.0.is_empty() {
            Err(unusable(&"it has no line with AGE-SECRET-KEY-"))
        } else {
            Ok(keys)
        }
    }

    /// The public half of the first key.
    pub(crate) fn sealing(&self) -> Sealing {
        self.sealings().next().expect("a file without a key is refused")
    }

    pub(super) fn sealings(&self) -> impl Iterator<Item = Sealing> {
        self.0.iter().map(|(_, recipient)| Sealing::Encrypted(recipient.clone()))
    }

    pub(super) fn open(&self, sealed: &[u8]) -> Result<Vec<u8>, DecryptError> {
        let mut reader =
            Decryptor::new_buffered(sealed)?.decrypt(self.0.iter().map(|(key, _)| &**key as _))?;
        let mut plain = Vec::with_capacity(sealed.len());
        reader.read_to_end(&mut plain)?;
        Ok(plain)
    }
}
