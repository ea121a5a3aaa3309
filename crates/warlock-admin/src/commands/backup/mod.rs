//! Backups: the snapshot of one node, copied beside everything that the cluster does, and read to
//! its end before the file gets its name.

use std::fs::{self, File, TryLockError};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};
use tokio::time::sleep;
use warlock_client::{Client, Command, Error, Options, Value};
use warlock_node::{Backup, BackupError};
use warlock_wal::FsFile;

use crate::cluster::status::Status;
use crate::output::Output;
use crate::output::failure::{Failure, Kind};

/// Parts that are asked for at a time, so that nothing waits for the way there and back.
const PARTS_IN_FLIGHT: usize = 4;
/// How long a node may take to say whether it is the one to copy from.
const QUESTION_MAX: Duration = Duration::from_secs(2);
/// Pause before a node that is busy is asked again.
const PAUSE: Duration = Duration::from_millis(200);

/// What a node offers to copy.
#[derive(Debug, Deserialize)]
struct Offer {
    node: u64,
    slot: u64,
    bytes: u64,
    /// Length of all parts but the last.
    part_bytes: u64,
}

/// What is in a backup; printed as it is for programs.
#[derive(Debug, Serialize)]
struct Facts {
    file: String,
    cluster: String,
    /// Every slot up to this one is in it, as `digest` names the state of a node.
    applied: u64,
    log_time_us: u64,
    date: String,
    /// Not known of the back end `redis`.
    keys: Option<u64>,
    digest: String,
    bytes: u64,
    /// The node whose state it is.
    node: u16,
    /// Whether a master confirmed that nothing is missing that was acknowledged before.
    #[serde(skip_serializing_if = "Option::is_none")]
    confirmed: Option<bool>,
}

impl Facts {
    fn of(file: &Path, backup: &Backup) -> Self {
        Self {
            file: file.display().to_string(),
            cluster: backup.meta.cluster.clone(),
            applied: backup.meta.slot.position().saturating_sub(1),
            log_time_us: backup.meta.log_time.micros(),
            date: backup.date(),
            keys: backup.contents.keys,
            digest: format!("{:016x}", backup.contents.checkpoint.digest),
            bytes: backup.length,
            node: backup.meta.node.number(),
            confirmed: None,
        }
    }

    fn print(&self, output: &Output) {
        let Self { file, cluster, applied, date, keys, digest, bytes, node, .. } = self;
        let keys = keys.map_or_else(|| "a side server's".to_owned(), |keys| keys.to_string());
        let mut text = format!(
            "{file}: cluster {cluster} up to s{applied}, as of {date}\n{keys} keys, {bytes} bytes, \
             digest {digest}, from n{node}\n"
        );
        if self.confirmed == Some(false) {
            text.push_str(
                "there is no master: other nodes may hold more, see warlock-admin status. So the \
                 file has that name\n",
            );
        }
        match output.json {
            true => output.print_json(self),
            false => output.print(text.as_bytes()),
        }
    }
}

/// Reads a backup to its end and says what is in it.
pub(crate) fn verify(file: &Path, output: &Output) -> Result<(), Failure> {
    let backup = read(file).map_err(|error| unusable(file, &error))?;
    Facts::of(file, &backup).print(output);
    Ok(())
}

/// What stands behind the name of a backup that may lack something.
const UNCONFIRMED: &str = ".unconfirmed";

/// Copies the state of the cluster of `options` into `file`. Says whether a master confirmed that
/// nothing is missing.
pub(crate) async fn backup(
    options: Options,
    file: &Path,
    overwrite: bool,
    output: &Output,
) -> Result<bool, Failure> {
    let deadline = Instant::now() + options.call_timeout;
    let (client, confirmed) = find_source(&options).await?;
    let mut name = file.as_os_str().to_owned();
    if !confirmed {
        // Nobody shall take it for all that there was, later on.
        name.push(UNCONFIRMED);
    }
    let file = Path::new(&name);
    let partial = Partial::create(file, overwrite)?;
    let copier = Copier { client, output, deadline };
    let offer = copier.begin().await?;
    copier.copy(&offer, &partial).await?;
    partial.file.sync_all().map_err(|error| unwritten(file, &error))?;
    let backup = read(&partial.path).map_err(|error| unusable(file, &error))?;
    partial.finish(overwrite)?;
    output.progress_end();
    Facts { confirmed: Some(confirmed), ..Facts::of(file, &backup) }.print(output);
    Ok(confirmed)
}

/// The node to copy from: a follower that holds what the master does, so that the one for whom all
/// others wait has nothing to do with it; else one that was named. Says whether a master confirmed
/// that it holds everything; without one it is the node that has most, as far as that is known.
async fn find_source(options: &Options) -> Result<(Client, bool), Failure> {
    let asked = Client::new(options.clone());
    let reply = asked.call_within(&warlock("STATUS"), QUESTION_MAX).await?;
    let status: Status = parse(&reply, "STATUS")?;
    let client_of = |address| Client::new(Options { addresses: vec![address], ..options.clone() });
    // The node that has answered may be cut off from the others that were named.
    let named = options.addresses.iter().cloned();
    let mut unconfirmed = None;
    for client in status.followers().into_iter().chain(named).map(client_of) {
        // A read that waits until the node holds all that was acknowledged before.
        match client.call_within(&warlock("READY"), QUESTION_MAX).await {
            Ok(_) => return Ok((client, true)),
            Err(Error::Refused(_)) => unconfirmed = unconfirmed.or(Some(client)),
            Err(_) => {}
        }
    }
    Ok((unconfirmed.unwrap_or(asked), false))
}

/// Copies from one node.
struct Copier<'a> {
    client: Client,
    output: &'a Output,
    deadline: Instant,
}

impl Copier<'_> {
    /// Has the node take a snapshot.
    async fn begin(&self) -> Result<Offer, Failure> {
        self.output.progress("waiting for a snapshot");
        loop {
            match self.client.call_within(&warlock("BACKUP"), self.left()).await {
                Ok(reply) => return parse(&reply, "BACKUP"),
                Err(Error::Server(text)) if text.starts_with("TRYAGAIN ") => {
                    self.output.progress(&text["TRYAGAIN ".len()..]);
                    if self.left() <= PAUSE {
                        return Err(timed_out(&text));
                    }
                    sleep(PAUSE).await;
                }
                Err(error) => return Err(error.into()),
            }
        }
    }

    async fn copy(&self, offer: &Offer, partial: &Partial) -> Result<(), Failure> {
        let step = usize::try_from(offer.part_bytes).ok().filter(|step| *step > 0);
        let step = step.ok_or_else(|| Failure::not_understood("BACKUP"))?;
        let mut offset = 0;
        while offset < offer.bytes {
            let offsets: Vec<u64> =
                (offset..offer.bytes).step_by(step).take(PARTS_IN_FLIGHT).collect();
            let command = |offset: &u64| {
                warlock("BACKUP").arg(offer.slot.to_string()).arg(offset.to_string())
            };
            let commands: Vec<Command> = offsets.iter().map(command).collect();
            for reply in self.client.pipeline_within(&commands, self.left()).await {
                let Value::Bulk(part) = reply? else {
                    return Err(Failure::not_understood("BACKUP"));
                };
                if part.len() as u64 != offer.part_bytes.min(offer.bytes - offset) {
                    return Err(Failure::not_understood("BACKUP"));
                }
                (&partial.file).write_all(&part).map_err(|it| unwritten(&partial.target, &it))?;
                offset += part.len() as u64;
            }
            let (done, all) = (offset >> 20, offer.bytes >> 20);
            self.output.progress(&format!("n{}: {done} of {all} MiB", offer.node));
        }
        Ok(())
    }

    fn left(&self) -> Duration {
        self.deadline.saturating_duration_since(Instant::now())
    }
}

/// A file without its name. What is left of one by a process that was killed is written over by the
/// next backup.
struct Partial {
    file: File,
    path: PathBuf,
    target: PathBuf,
}

impl Partial {
    fn create(target: &Path, overwrite: bool) -> Result<Self, Failure> {
        let Some(name) = target.file_name().filter(|_| !target.is_dir()) else {
            let error = io::Error::other("it is a directory: name a file");
            return Err(unwritten(target, &error));
        };
        if target.exists() && !overwrite {
            return Err(taken(target));
        }
        let mut name = name.to_owned();
        name.push(".partial");
        let path = target.with_file_name(name);
        let file = claim(&path).map_err(|error| unwritten(target, &error))?;
        Ok(Self { file, path, target: target.to_owned() })
    }

    /// Gives the file its name, durably.
    fn finish(self, overwrite: bool) -> Result<(), Failure> {
        let named = match overwrite {
            true => fs::rename(&self.path, &self.target),
            // Somebody else may have made one of that name meanwhile: a link does not replace it.
            false => fs::hard_link(&self.path, &self.target),
        };
        match named {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
                return Err(taken(&self.target));
            }
            // Not every file system has links.
            Err(_) if !self.target.exists() => fs::rename(&self.path, &self.target),
            other => other,
        }
        .and_then(|()| {
            let directory = self.target.parent().filter(|path| !path.as_os_str().is_empty());
            File::open(directory.unwrap_or(Path::new(".")))?.sync_all()
        })
        .map_err(|error| unwritten(&self.target, &error))
    }
}

/// Opens an empty file that no other process writes.
fn claim(path: &Path) -> io::Result<File> {
    let mut options = File::options();
    // What clients store is for nobody else.
    options.create(true).truncate(false).write(true).mode(0o600);
    loop {
        let file = options.open(path)?;
        match file.try_lock() {
            Err(TryLockError::WouldBlock) => {
                return Err(io::Error::other("another backup is being written there"));
            }
            // Not every file system has locks.
            Err(TryLockError::Error(_)) | Ok(()) => {}
        }
        // Whoever had it may just have given it its name.
        if is_named(&file, path) {
            file.set_len(0)?;
            return Ok(file);
        }
    }
}

/// Whether `path` is the name of an open file.
fn is_named(file: &File, path: &Path) -> bool {
    let inode = |metadata: io::Result<fs::Metadata>| metadata.ok().map(|it| (it.dev(), it.ino()));
    inode(fs::metadata(path)).is_some_and(|named| Some(named) == inode(file.metadata()))
}

impl Drop for Partial {
    fn drop(&mut self) {
        // It has its name, or is of no use.
        if is_named(&self.file, &self.path) {
            let _ = fs::remove_file(&self.path);
        }
    }
}

fn read(path: &Path) -> Result<Backup, BackupError> {
    let file = FsFile::open(path).map_err(|error| BackupError::Unreadable(error.to_string()))?;
    Backup::read(file)
}

fn warlock(what: &str) -> Command {
    Command::new("WARLOCK").arg(what)
}

fn parse<T: serde::de::DeserializeOwned>(reply: &Value, what: &str) -> Result<T, Failure> {
    let Value::Bulk(text) = reply else { return Err(Failure::not_understood(what)) };
    serde_json::from_slice(text).map_err(|_| Failure::not_understood(what))
}

fn timed_out(reason: &str) -> Failure {
    Failure {
        kind: Kind::TimedOut,
        message: format!("there is no backup yet: {reason}"),
        next: "give it more time with --timeout",
    }
}

fn taken(file: &Path) -> Failure {
    Failure {
        kind: Kind::Refused,
        message: format!("{} is there already", file.display()),
        next: "name another file, or say --overwrite",
    }
}

fn unwritten(file: &Path, error: &io::Error) -> Failure {
    Failure {
        kind: Kind::Refused,
        message: format!("cannot write {}: {error}", file.display()),
        next: "name a file in a directory that you may write and that has room",
    }
}

fn unusable(file: &Path, error: &BackupError) -> Failure {
    let next = match error {
        BackupError::Newer(_) => "use the programs of the version that wrote it, or of a newer one",
        BackupError::Foreign | BackupError::Unreadable(_) => {
            "name a file that `warlock-admin backup` wrote"
        }
        BackupError::Damaged(_) | BackupError::Malformed(_) => "use another backup",
    };
    let message = format!("{}: {error}", file.display());
    Failure { kind: Kind::Refused, message, next }
}
