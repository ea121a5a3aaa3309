//! `backup` and `verify`: copies a snapshot from one node of a running cluster, and checks it.

mod partial;
mod source;
mod target;
mod writer;

use std::fs::File;
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use rustix::process::Signal;
use serde::Serialize;
use serde_json::json;
use tokio::time::timeout;
use warlock_client::{Client, Error, Options};
use warlock_errors::{AdminExit, ErrorCode};
use warlock_node::{Backup, BackupError};
use warlock_wal::{FsFile, open_backup};

use self::partial::PartialFile;
use self::source::{Offer, Source};
use self::target::{Target, unwritten};
use self::writer::{WriteError, on_thread};
use super::signals::{STOPPING, Signals, ended_by};
use crate::cluster::query::{parse, warlock};
use crate::cluster::status::Status;
use crate::output::failure::Failure;
use crate::output::{Output, counted};

/// How long a node may take to reply while the source is being chosen.
const REQUEST_MAX: Duration = Duration::from_secs(2);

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

    fn text(&self) -> String {
        let Self { file, cluster, applied, date, keys, digest, bytes, node, .. } = self;
        let keys = keys
            .map_or_else(|| "an unknown number of keys".to_owned(), |keys| counted(keys, "key"));
        let mut text = format!(
            "{file}: cluster {cluster} up to s{applied}, as of {date}\n{keys}, {bytes} bytes, \
             digest {digest}, from n{node}\n"
        );
        if self.confirmed == Some(false) {
            text.push_str(
                "there is no master, so the backup is unconfirmed. Other nodes may have \
                 more data: see warlock-admin status\n",
            );
        }
        text
    }
}

/// One run of `backup`.
struct Job<'a> {
    name: &'a Path,
    target: Target,
    overwrite: bool,
    output: &'a Output,
    /// A stream has received bytes, so no other node can take over.
    is_committed: bool,
}

/// Checks a backup, and shows its contents.
pub(super) fn verify(file: &Path, output: &Output) -> Result<(), Failure> {
    let opened = open_backup(file, tempfile::tempfile).map(FsFile::from);
    let opened = opened.map_err(|error| BackupError::Unreadable(error.to_string()));
    let backup = opened.and_then(Backup::read).map_err(|error| invalid(file, &error))?;
    let facts = Facts::of(file, &backup);
    output.show(&facts, &facts.text());
    Ok(())
}

/// Copies the state of the cluster of `client` to `name`, within the client's call timeout.
pub(super) async fn backup(
    client: &Client,
    name: &Path,
    overwrite: bool,
    output: &Output,
) -> Result<ExitCode, Failure> {
    // Their default action would leave the partial file behind.
    let fatal = [&STOPPING[..], &[Signal::XFSZ]].concat();
    let mut signals = Signals::catch(&fatal).expect("the system lets a process catch signals");
    let work = async {
        let path = name.to_owned();
        let target = on_thread(move || Target::open(&path, overwrite)).await?;
        Job { name, target, overwrite, output, is_committed: false }.run(client).await
    };
    let limit = client.options().call_timeout;
    let result = tokio::select! {
        biased;
        result = timeout(limit, work) => result.unwrap_or_else(|_| {
            let message = format!("the backup is not complete after {limit:?}");
            let next = "Allow more time with --timeout.";
            Err(Failure::new(ErrorCode::TimedOut, message).advise(next))
        }),
        signal = signals.next() => {
            output.remark("interrupted: there is no backup", &json!({ "interrupted": true }));
            Ok(ended_by(signal.as_raw()).into())
        }
    };
    output.progress_end();
    result
}

impl Job<'_> {
    /// Copies from a node that a master confirms to be up to date. Prefers followers, to keep the
    /// load off the master. Without a master, copies from the node that was asked.
    async fn run(mut self, asked: &Client) -> Result<ExitCode, Failure> {
        let reply = asked.call_within(&warlock("STATUS"), REQUEST_MAX).await?;
        let status: Status = parse(&reply, "STATUS")?;
        let (options, mut addresses) = (asked.options(), status.followers());
        // The node that replied may be cut off from the other nodes of `--addr`.
        let named = options.addresses.iter().filter(|it| !addresses.contains(it)).cloned();
        addresses.extend(Vec::from_iter(named));
        let (mut unconfirmed, mut lost) = (None, None::<Failure>);
        for address in addresses {
            let client =
                asked.with_options(Options { addresses: vec![address], ..options.clone() });
            let Ok(Ok(client)) = timeout(REQUEST_MAX, client.current_node()).await else {
                continue;
            };
            // A read that waits until the node has every acknowledged write.
            if let Err(error) = client.call_within(&warlock("READY"), REQUEST_MAX).await {
                if error.is_denied() {
                    return Err(error.into());
                }
                let is_refused = matches!(error, Error::Refused(_));
                unconfirmed = unconfirmed.or(is_refused.then_some(client));
                continue;
            }
            if let Some(Failure { message, .. }) = lost.take() {
                let text = format!("warning: {message}; starting again from another node");
                self.output.remark(&text, &json!({ "warning": message }));
            }
            match self.copy_from(client, true).await {
                Err(it) if it.code == ErrorCode::BackupSourceLost && !self.is_committed => {
                    lost = Some(it);
                }
                result => return result,
            }
        }
        match (lost, unconfirmed) {
            (Some(failure), _) => Err(failure),
            (None, Some(client)) => self.copy_from(client, false).await,
            (None, None) => self.copy_from(asked.clone(), false).await,
        }
    }

    /// Writes the backup, and shows its contents.
    async fn copy_from(&mut self, client: Client, confirmed: bool) -> Result<ExitCode, Failure> {
        let source = Source { client, output: self.output };
        if !confirmed {
            source.require_consent().await?;
        }
        let mut name = self.name.to_owned();
        let backup = match &self.target {
            Target::File => {
                if !confirmed {
                    // The name warns later users that the backup may be incomplete.
                    name.as_mut_os_string().push(".unconfirmed");
                }
                let partial = PartialFile::create(&name, self.overwrite)?;
                let file = partial.handle().map_err(|error| unwritten(&name, &error))?;
                let backup = download(&source, &source.begin().await?, file, &name).await?;
                partial.finish(self.overwrite)?;
                backup
            }
            Target::Stream { file, .. } => {
                let file = file.try_clone().map_err(|error| unwritten(&name, &error))?;
                let offer = source.begin().await?;
                self.is_committed = true;
                download(&source, &offer, file, &name).await?
            }
        };
        self.output.progress_end();
        let facts = Facts { confirmed: Some(confirmed), ..Facts::of(&name, &backup) };
        match self.target {
            Target::Stream { is_stdout: true, .. } => {
                self.output.remark(facts.text().trim_end(), &json!(facts));
            }
            Target::Stream { .. } | Target::File => self.output.show(&facts, &facts.text()),
        }
        Ok(if confirmed { 0 } else { AdminExit::NoMaster.code() }.into())
    }
}

/// Copies an offer into `file`, which messages call `name`.
async fn download(
    source: &Source<'_>,
    offer: &Offer,
    file: File,
    name: &Path,
) -> Result<Backup, Failure> {
    let (parts, written) = writer::start(file, offer.bytes);
    source.copy(offer, parts).await?;
    written.await.map_err(|error| match error {
        WriteError::Output(error) => unwritten(name, &error),
        WriteError::Invalid(error) => invalid(name, &error),
    })
}

fn invalid(name: &Path, error: &BackupError) -> Failure {
    let code = match error {
        BackupError::Newer(_) => ErrorCode::BackupTooNew,
        BackupError::Foreign | BackupError::Unreadable(_) => ErrorCode::NotABackup,
        BackupError::Damaged(_) | BackupError::Malformed(_) => ErrorCode::BackupDamaged,
    };
    Failure::new(code, format!("{}: {error}", name.display()))
}
