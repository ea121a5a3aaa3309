//! `backup` and `verify`: copies a snapshot from one node of a running cluster, and checks the file
//! before it gets its name.

mod partial;

use std::path::Path;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};
use tokio::time::sleep;
use warlock_client::{Client, Command, Error, Options, Value};
use warlock_errors::{AdminExit, ErrorCode, split_reply};
use warlock_node::{Backup, BackupError};
use warlock_wal::FsFile;

use self::partial::PartialFile;
use crate::cluster::query::{parse, warlock};
use crate::cluster::status::Status;
use crate::output::Output;
use crate::output::failure::Failure;

/// Parts that are requested at a time, to hide the round trip.
const PARTS_IN_FLIGHT: usize = 4;
/// How long a node may take to reply while the source is being chosen.
const REQUEST_MAX: Duration = Duration::from_secs(2);
/// Pause before a busy node is asked again.
const PAUSE: Duration = Duration::from_millis(200);

/// The reply to `WARLOCK BACKUP`: the snapshot to copy.
#[derive(Debug, Deserialize)]
struct Offer {
    node: u64,
    slot: u64,
    bytes: u64,
    /// Length of all parts but the last.
    part_bytes: u64,
}

/// The contents of a backup. Its JSON form is a public interface.
#[derive(Debug, Serialize)]
struct Facts {
    file: String,
    cluster: String,
    /// The last slot that it includes, as `digest` reports it for a node.
    applied: u64,
    log_time_us: u64,
    date: String,
    /// Unknown with the `redis` backend.
    keys: Option<u64>,
    digest: String,
    bytes: u64,
    /// The node that it was copied from.
    node: u16,
    /// Whether a master confirmed that it has every write that was acknowledged before.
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
        let keys = keys.map_or_else(|| "an unknown number of".to_owned(), |keys| keys.to_string());
        let mut text = format!(
            "{file}: cluster {cluster} up to s{applied}, as of {date}\n{keys} keys, {bytes} bytes, \
             digest {digest}, from n{node}\n"
        );
        if self.confirmed == Some(false) {
            text.push_str(
                "there is no master, so the file is marked as unconfirmed. Other nodes may have \
                 more data: see warlock-admin status\n",
            );
        }
        output.show(self, &text);
    }
}

/// Checks a backup, and shows its contents.
pub(super) fn verify(file: &Path, output: &Output) -> Result<(), Failure> {
    Facts::of(file, &read(file, file)?).print(output);
    Ok(())
}

/// Copies the state of the cluster of `options` into `file`.
pub(super) async fn backup(
    options: Options,
    file: &Path,
    overwrite: bool,
    output: &Output,
) -> Result<ExitCode, Failure> {
    let deadline = Instant::now() + options.call_timeout;
    let (client, confirmed) = find_source(&options).await?;
    let mut name = file.as_os_str().to_owned();
    if !confirmed {
        // The name warns later users that the backup may be incomplete.
        name.push(".unconfirmed");
    }
    let file = Path::new(&name);
    let partial = PartialFile::create(file, overwrite)?;
    let copier = Copier { client, output, deadline };
    let offer = copier.begin().await?;
    copier.copy(&offer, &partial).await?;
    let backup = read(partial.sync()?, file)?;
    partial.finish(overwrite)?;
    output.progress_end();
    Facts { confirmed: Some(confirmed), ..Facts::of(file, &backup) }.print(output);
    Ok(if confirmed { 0 } else { AdminExit::NoMaster.code() }.into())
}

/// Chooses the node to copy from, and returns whether a master confirmed that it is up to date.
/// Prefers a follower, to keep the load off the master. Without a master, it is the node that is
/// known to have the most data.
async fn find_source(options: &Options) -> Result<(Client, bool), Failure> {
    let asked = Client::new(options.clone());
    let reply = asked.call_within(&warlock("STATUS"), REQUEST_MAX).await?;
    let status: Status = parse(&reply, "STATUS")?;
    let client_of = |address| Client::new(Options { addresses: vec![address], ..options.clone() });
    // The node that replied may be cut off from the other nodes of `--addr`.
    let named = options.addresses.iter().cloned();
    let mut unconfirmed = None;
    for client in status.followers().into_iter().chain(named).map(client_of) {
        // A read that waits until the node has every acknowledged write.
        match client.call_within(&warlock("READY"), REQUEST_MAX).await {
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
            match &self.client.call_within(&warlock("BACKUP"), self.left()).await {
                Ok(reply) => return parse(reply, "BACKUP"),
                Err(Error::Server(reply)) if let ("TRYAGAIN", reason, _) = split_reply(reply) => {
                    self.output.progress(reason);
                    if self.left() <= PAUSE {
                        let message = format!("the backup has not started: {reason}");
                        let next = "Allow more time with --timeout.";
                        return Err(Failure::new(ErrorCode::TimedOut, message).advise(next));
                    }
                    sleep(PAUSE).await;
                }
                Err(error) => return Err(error.clone().into()),
            }
        }
    }

    async fn copy(&self, offer: &Offer, partial: &PartialFile) -> Result<(), Failure> {
        let step = usize::try_from(offer.part_bytes).ok().filter(|step| *step > 0);
        let step = step.ok_or_else(|| Failure::unexpected("BACKUP"))?;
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
                    return Err(Failure::unexpected("BACKUP"));
                };
                if part.len() as u64 != offer.part_bytes.min(offer.bytes - offset) {
                    return Err(Failure::unexpected("BACKUP"));
                }
                partial.write(&part)?;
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

/// Reads and verifies the backup at `path`, which messages call `name`.
fn read(path: &Path, name: &Path) -> Result<Backup, Failure> {
    let file = FsFile::open(path).map_err(|error| BackupError::Unreadable(error.to_string()));
    file.and_then(Backup::read).map_err(|error| {
        let code = match error {
            BackupError::Newer(_) => ErrorCode::BackupTooNew,
            BackupError::Foreign | BackupError::Unreadable(_) => ErrorCode::NotABackup,
            BackupError::Damaged(_) | BackupError::Malformed(_) => ErrorCode::BackupDamaged,
        };
        Failure::new(code, format!("{}: {error}", name.display()))
    })
}
