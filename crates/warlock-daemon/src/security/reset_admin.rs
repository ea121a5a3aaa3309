//! `warlockd reset-admin`: makes an administrator for whoever owns a member's data directory (A9).
//!
//! The command writes a request into the directory: a name, the hash of a new password, and the
//! time before which certificates of that name become void. The
//! running node proposes it, and removes the file when the log has applied it. The command holds a
//! lock on the file, so a request whose password was lost with its command has no effect.
//!
//! `warlock-admin init` and `join` store the password first. Their request therefore has another
//! name and no lock, and waits for as long as the node needs.

use std::fs::{self, File, Permissions};
use std::io::{self, Read, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use sha2::{Digest, Sha256};
use warlock_node::Shared;
use warlock_store::access::{Act, Change, Users, UsersChange};
use warlock_wal::{AnchoredPath, ENROL_ADMIN_FILE, RESET_ADMIN_FILE};

use super::secrets::random;

const REQUEST_LENGTH_MAX: u64 = 1024;
const NAME_LENGTH_MAX: usize = 128;

/// How long the command waits, and the node between two proposals.
const PATIENCE: Duration = Duration::from_secs(15);
const REPETITION: Duration = Duration::from_secs(3);

/// How many of the newest audit records are searched for that of a request.
const RECORDS_SEARCHED: usize = 1000;

/// Has the node of `directory` make `user` an administrator, and returns its new password.
pub(crate) fn request(directory: &Path, user: &str) -> Result<String, String> {
    if !(1..=NAME_LENGTH_MAX).contains(&user.len()) || !user.bytes().all(|it| it.is_ascii_graphic())
    {
        return Err(format!("a name has 1 to {NAME_LENGTH_MAX} ASCII characters, and no spaces"));
    }
    // If it cannot be opened, writing the request fails and says why.
    let directory =
        &AnchoredPath::open(directory).unwrap_or_else(|_| AnchoredPath::plain(directory));
    let (password, path) = (hex::encode(random()?), directory.join(RESET_ADMIN_FILE));
    // Certificates have whole seconds. Within this one, earlier and later ones look alike.
    let date = || SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let next_second = Duration::from_secs(date().as_secs() + 1);
    thread::sleep(next_second.saturating_sub(date()));
    let hash = hex::encode(Sha256::digest(&password));
    let content = format!("{user} {hash} {}", next_second.as_secs());
    let _locked = place(directory, &content).map_err(|error| {
        let path = path.display();
        format!("cannot write {path}: {error}. Run this as root or as the user of the node")
    })?;
    let began = Instant::now();
    while began.elapsed() < PATIENCE {
        if !path.try_exists().unwrap_or(true) {
            return Ok(password);
        }
        thread::sleep(Duration::from_millis(20));
    }
    let _ = fs::remove_file(&path);
    Err(format!(
        "no node confirmed the request. The node of {} must be running, with a majority of its \
         cluster and a finished upgrade: see its log, and try again",
        directory.display()
    ))
}

/// Puts a complete request into place, and returns the file that holds its lock.
fn place(directory: &Path, content: &str) -> io::Result<File> {
    if read_if_locked(&directory.join(RESET_ADMIN_FILE)).is_some() {
        return Err(io::Error::other("another reset-admin is running"));
    }
    let mut draft = tempfile::NamedTempFile::new_in(directory)?;
    draft.write_all(content.as_bytes())?;
    // The command may run as root. The hash of 256 random bits is no secret.
    draft.as_file().set_permissions(Permissions::from_mode(0o644))?;
    draft.as_file().lock()?;
    Ok(draft.persist(directory.join(RESET_ADMIN_FILE))?)
}

/// The content of a request whose command is still waiting.
fn read_if_locked(path: &Path) -> Option<String> {
    let file = File::open(path).ok()?;
    matches!(file.try_lock_shared(), Err(fs::TryLockError::WouldBlock)).then_some(())?;
    read(file)
}

fn read(file: File) -> Option<String> {
    let mut content = String::new();
    file.take(REQUEST_LENGTH_MAX).read_to_string(&mut content).ok().map(|_| content)
}

/// The node's side.
#[derive(Debug)]
pub(super) struct Requests {
    directory: AnchoredPath,
    proposed: Option<Instant>,
}

impl Requests {
    pub(super) fn new(directory: &AnchoredPath) -> Self {
        Self { directory: directory.clone(), proposed: None }
    }

    /// Proposes the request, if there is one, or confirms it.
    pub(super) fn serve(&mut self, shared: &Shared) {
        let (reset, enrol) =
            (self.directory.join(RESET_ADMIN_FILE), self.directory.join(ENROL_ADMIN_FILE));
        let (path, command, request) = match read_if_locked(&reset) {
            Some(request) => (reset, "warlockd reset-admin", Some(request)),
            None => (enrol.clone(), "root of a member", File::open(&enrol).ok().and_then(read)),
        };
        let act = request.and_then(|it| act(command, &it, &shared.store.access().users));
        let Some(act) = act else { return };
        if shared.store.security().audit(0, RECORDS_SEARCHED).iter().any(|it| it.text == act.text) {
            tracing::warn!("{}", act.text);
            let _ = fs::remove_file(&path);
            self.proposed = None;
        } else if self.proposed.is_none_or(|it| it.elapsed() > REPETITION) {
            let refusal = shared.store.security().refused_acts.take(&act.encode());
            if let Some(why) = refusal.filter(|_| self.proposed.is_some()) {
                tracing::error!("the cluster has refused {}: {why}", act.text);
            }
            shared.propose(act);
            self.proposed = Some(Instant::now());
        }
    }
}

fn act(command: &str, request: &str, users: &Users) -> Option<Act> {
    let mut words = request.split(' ');
    let (name, hash) = words.next().zip(words.next())?;
    // The request of `init` and `join` names no time, because it revokes no certificate.
    let revocation = words.next().and_then(|it| Some(users.revocation(name, it.parse().ok()?)));
    let id = hex::encode(&Sha256::digest(hash)[..8]);
    let reset = UsersChange::Set { name: name.to_owned(), rules: vec![b"reset".to_vec()] };
    let changes = [reset, UsersChange::admin(name.to_owned(), hash)].into_iter().chain(revocation);
    let changes = changes.map(Change::Users).collect();
    Some(Act::of_node(format!("{command}: user {name}, request {id}"), changes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_counts_only_while_its_command_waits() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join(RESET_ADMIN_FILE);
        let waiting = place(directory.path(), "admin 00").unwrap();
        assert_eq!(read_if_locked(&path).as_deref(), Some("admin 00"));
        assert!(place(directory.path(), "other 11").is_err());
        waiting.unlock().unwrap();
        assert_eq!(read_if_locked(&path), None);
        let _waiting = place(directory.path(), "other 11").unwrap();
        assert_eq!(read_if_locked(&path).as_deref(), Some("other 11"));
    }
}
