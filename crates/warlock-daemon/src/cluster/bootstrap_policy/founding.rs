//! Turns the settings of the founders of a cluster into changes for the log.

use std::fs::File;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use sha2::{Digest as _, Sha256};
use warlock_client::text_file;
use warlock_node::client::parse_users_file;
use warlock_node::limits::TOKEN_FILE_BYTES_MAX;
use warlock_node::{JoinToken, Terms, TokenFile};
use warlock_settings::{BackendKind, ClusterStart, Settings};
use warlock_store::access::{Access, Act, Change, Policy, UsersChange};
use warlock_store::entry::User;
use warlock_store::limits::USERS_LENGTH;
use warlock_store::{BatchOptions, Directive, FEATURE_VERSION, Proposal, Reader, Stamp};
use warlock_wal::Secret;

use crate::cluster::edits::{presets, protection};

const TOKEN_FILE: &str = "cluster.token_file";
const USERS_FILE: &str = "security.users_file";

/// Why the file that a setting names cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("{key} = {}: {why}", .path.display())]
pub(crate) struct SecurityFileError {
    key: &'static str,
    path: PathBuf,
    why: String,
}

impl SecurityFileError {
    fn new(key: &'static str, path: &Path, why: &(impl ToString + ?Sized)) -> Self {
        Self { key, path: path.to_owned(), why: why.to_string() }
    }
}

/// The security settings of a new cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(in crate::cluster) struct Founding {
    pub(super) terms: Terms,
    /// None if the cluster is open. They hold only the hashes of passwords.
    pub(super) changes: Vec<Change>,
}

impl Founding {
    pub(super) fn of(settings: &Settings) -> Result<Self, SecurityFileError> {
        let is_protected = settings.security.is_protected;
        let has_token = settings.cluster.token_file.is_some();
        let mut founding = Self::default();
        (founding.terms.is_protected, founding.terms.has_token) = (is_protected, has_token);
        let presets = presets(settings);
        founding.terms.presets = (!presets.is_empty()).then(|| digest(&presets));
        let is_local = |it: SocketAddr| it.ip().is_loopback() || it.ip().is_unspecified();
        let has_login =
            settings.security.password.is_some() || settings.security.users_file.is_some();
        match &settings.security.users_file {
            Some(path) => {
                let unusable = |why: String| SecurityFileError::new(USERS_FILE, path, &why);
                founding.add_users(path, presets).map_err(unusable)?;
            }
            None => founding.changes = presets,
        }
        if is_protected && !has_login && !settings.client.addresses().any(is_local) {
            tracing::warn!(
                "the cluster will serve only clients on loopback until it has a user, and \
                 client.listen has no loopback address: listen on 0.0.0.0, or create a user with \
                 `warlockd reset-admin`"
            );
        }
        let required: &[&str] = match has_token {
            true if founding.is_enforced() => &Policy::REQUIREMENTS,
            // Otherwise a stranger could still get what the token has protected.
            true => &["join-token", "tls-peers"],
            false => &[],
        };
        let values = required.iter().map(|name| (*name, "required"));
        let set = |(name, value): (&str, &str)| Change::Policy {
            name: name.to_owned(),
            value: value.to_owned(),
        };
        founding.changes.extend(values.map(set).chain(is_protected.then(|| protection(true))));
        Ok(founding)
    }

    /// Whether the cluster begins with its own keys, and requires TLS and a login.
    pub(super) const fn is_enforced(&self) -> bool {
        self.terms.has_token && self.terms.users.is_some()
    }

    /// Whether even clients on the node's machine must wait for the changes.
    pub(super) const fn closes_totally(&self) -> bool {
        self.terms.users.is_some() || self.terms.presets.is_some()
    }

    /// The `presets` follow the users, which would replace a password.
    fn add_users(&mut self, path: &Path, presets: Vec<Change>) -> Result<(), String> {
        self.changes = vec![read_users(path, None)?];
        self.terms.users = Some(digest(&self.changes));
        self.changes.extend(presets);
        let is_open = try_out(&self.changes)?.users.acting(User::ANONYMOUS).is_ok();
        if is_open && self.is_enforced() {
            let (name, rules) = ("default".to_owned(), vec![b"off".to_vec()]);
            self.changes.push(Change::Users(UsersChange::Set { name, rules }));
            try_out(&self.changes)?;
        }
        Ok(())
    }
}

fn digest(changes: &[Change]) -> [u8; 32] {
    Sha256::digest(Act::of_node("", changes.to_vec()).encode()).into()
}

/// Reads `security.users_file`.
pub(in crate::cluster) fn read_users(
    path: &Path,
    store: Option<&Reader>,
) -> Result<Change, String> {
    let bytes = text_file::read(path, USERS_LENGTH);
    parse_users_file(&bytes.map_err(|error| format!("cannot read it: {error}"))?, store)
}

/// Reads `cluster.token_file`.
fn read_token(path: &Path) -> Result<TokenFile, SecurityFileError> {
    let bytes = File::open(path).and_then(|file| text_file::decode(file, TOKEN_FILE_BYTES_MAX));
    let unusable = |why: &str| SecurityFileError::new(TOKEN_FILE, path, why);
    let bytes = bytes.map_err(|error| unusable(&format!("cannot read it: {error}")))?;
    TokenFile::parse(&bytes).map_err(|error| unusable(&error.to_string()))
}

/// Reads the join token in `cluster.token_file`.
pub(in crate::cluster) fn read_join_token(path: &Path) -> Result<JoinToken, SecurityFileError> {
    match read_token(path)? {
        TokenFile::Join(token) => Ok(token),
        TokenFile::Founding(_) => Err(SecurityFileError::new(
            TOKEN_FILE,
            path,
            "it holds no join token, and that of the founders admits no later node: put the output \
             of `warlock-admin token create` there",
        )),
    }
}

/// Reads the files as a starting node would, and returns the faults that would not hinder it.
pub(crate) fn check_files(
    settings: &Settings,
    has_cluster: bool,
) -> Result<Vec<String>, SecurityFileError> {
    let token_file = settings.cluster.token_file.as_deref();
    let mut notes = Vec::new();
    if has_cluster {
        let fault = token_file.and_then(|path| read_token(path).err());
        notes.extend(fault.map(|it| format!("{it}. A member does not need the file")));
    } else if matches!(settings.cluster.start, ClusterStart::Join { .. }) {
        token_file.map(read_join_token).transpose()?;
    } else {
        shared_token(settings, Founding::of(settings)?.terms)?;
        return Ok(notes);
    }
    if let Some(path) = &settings.security.users_file
        && let Err(why) = read_users(path, None)
    {
        let fault = SecurityFileError::new(USERS_FILE, path, &why);
        // Only a running node knows the commands of the modules of its Redis.
        if settings.backend.kind != BackendKind::Redis {
            return Err(fault);
        }
        notes.push(fault.to_string());
    }
    Ok(notes)
}

/// The token that the founders share, if their `terms` have one.
pub(super) fn shared_token(
    settings: &Settings,
    terms: Terms,
) -> Result<Option<Secret>, SecurityFileError> {
    if !terms.has_token {
        return Ok(None);
    }
    let unusable = |path, why| Err(SecurityFileError::new(TOKEN_FILE, path, why));
    let Some(path) = &settings.cluster.token_file else {
        return unusable(Path::new("\"\""), "the founding has begun with that file: set it again");
    };
    match read_token(path)? {
        TokenFile::Founding(token) => Ok(Some(token)),
        TokenFile::Join(_) => unusable(
            path,
            "it holds a join token, and the settings found a new cluster: start with --join and \
             the peer address of a member, and without cluster.initial_members",
        ),
    }
}

/// Applies the changes to an empty state. If the log refused them, the cluster would never open.
pub(super) fn try_out(changes: &[Change]) -> Result<Arc<Access>, String> {
    let (mut entries, mut replies) = (Vec::new(), Vec::new());
    Directive::Admin(&Act::of_node("", changes.to_vec()).encode()).encode(&mut entries);
    let (mut applier, reader) = warlock_store::new(1);
    let (slot, feature_version) = (reader.next_slot(), FEATURE_VERSION);
    let stamp = Stamp { slot, seed: 1, feature_version, ..Stamp::default() };
    let proposal = Proposal { entries: &entries, ..Proposal::default() };
    applier.apply_batch(stamp, [proposal].into_iter(), BatchOptions::default(), &mut replies);
    match replies.concat().strip_prefix(b"-") {
        Some(error) => Err(String::from_utf8_lossy(error).trim_start_matches("ERR").trim().into()),
        None => Ok(reader.access()),
    }
}
