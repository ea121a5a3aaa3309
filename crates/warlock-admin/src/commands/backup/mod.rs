//! `backup`, `export` and `verify`: copies a snapshot from one node of a running cluster, checks
//! it, and writes it as it is or as an RDB file.

mod partial;
mod source;
mod summary;
mod target;
mod writer;

use std::env;
use std::fs::File;
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use rustix::process::Signal;
use serde_json::json;
use tokio::time::timeout;
use warlock_client::{Client, Error, Options};
use warlock_errors::{AdminExit, ErrorCode};
use warlock_node::{BackupError, VerifiedBackup};
use warlock_rdb::write::Dialect;
use warlock_wal::{FsFile, open_backup};

use self::partial::PartialFile;
use self::source::Source;
use self::summary::{summary, unverified_records};
use self::target::{Target, directory_of, unwritten};
use self::writer::{Conversion, WriteError, Written, on_thread};
use super::signals::{STOPPING, Signals, ended_by};
use crate::cli::export::Export;
use crate::cluster::distance::Distance;
use crate::cluster::query::{parse, warlock};
use crate::cluster::status::Status;
use crate::output::Output;
use crate::output::failure::Failure;

/// How long a node may take to reply while the source is being chosen, on a LAN.
const REQUEST_MAX: Duration = Duration::from_secs(2);

/// What `backup` or `export` is to write.
#[derive(Clone, Copy, Debug)]
pub(super) struct Order<'a> {
    pub(super) name: &'a Path,
    pub(super) overwrite: bool,
    /// Of the RDB file; `None` for a backup.
    pub(super) dialect: Option<Dialect>,
    /// The backup to convert, in place of the state of the cluster.
    pub(super) from: Option<&'a Path>,
}

impl<'a> From<&'a Export> for Order<'a> {
    fn from(Export { file, overwrite, server, from }: &'a Export) -> Self {
        let dialect = Some(server.dialect());
        Self { name: file, overwrite: *overwrite, dialect, from: from.as_deref() }
    }
}

/// One run of `backup` or `export`.
struct Job<'a> {
    order: Order<'a>,
    target: Target,
    output: &'a Output,
    /// A stream has received bytes, so no other node can take over.
    is_committed: bool,
}

/// Checks a backup, and shows its contents.
pub(super) fn verify(file: &Path, output: &Output) -> Result<(), Failure> {
    let backup =
        open(file).and_then(VerifiedBackup::read).map_err(|error| invalid(file, &error))?;
    if let VerifiedBackup::Checksums(newer) = &backup {
        let message = unverified_records(file, newer);
        return Err(Failure::new(ErrorCode::BackupTooNew, message));
    }
    let (object, text) = summary(file, &Written::Backup(backup), None);
    output.show(&object, &text);
    Ok(())
}

/// Writes the state of the cluster of `client`, within the client's call timeout.
pub(super) async fn backup(
    client: &Client,
    order: Order<'_>,
    output: &Output,
) -> Result<ExitCode, Failure> {
    // Their default action would leave the partial file behind.
    let fatal = [&STOPPING[..], &[Signal::XFSZ]].concat();
    let mut signals = Signals::catch(&fatal).expect("the system lets a process catch signals");
    let noun = if order.dialect.is_some() { "export" } else { "backup" };
    let work = async {
        let (path, overwrite) = (order.name.to_owned(), order.overwrite);
        let target = on_thread(move || Target::open(&path, overwrite)).await?;
        let job = Job { order, target, output, is_committed: false };
        match order.from {
            Some(backup) => job.convert(backup).await,
            None => job.run(client).await,
        }
    };
    let limit = client.options().call_timeout;
    let result = tokio::select! {
        biased;
        result = timeout(limit, work) => result.unwrap_or_else(|_| {
            let message = format!("the {noun} is not complete after {limit:?}");
            let next = "Allow more time with --timeout.";
            Err(Failure::new(ErrorCode::TimedOut, message).advise(next))
        }),
        signal = signals.next() => {
            let text = format!("interrupted: there is no {noun}");
            output.remark(&text, &json!({ "interrupted": true }));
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
        asked.reach(REQUEST_MAX).await?;
        let patience = Distance::of(asked).extend(REQUEST_MAX);
        let status: Status =
            parse(&asked.call_within(&warlock("STATUS"), patience).await?, "STATUS")?;
        let patience = Distance::through(asked, &status).extend(REQUEST_MAX);
        let (options, mut addresses) = (asked.options(), status.followers());
        // The node that replied may be cut off from the other nodes of `--addr`.
        let named = options.addresses.iter().filter(|it| !addresses.contains(it)).cloned();
        addresses.extend(Vec::from_iter(named));
        let (mut unconfirmed, mut lost) = (None, None::<Failure>);
        for address in addresses {
            let client =
                asked.with_options(Options { addresses: vec![address], ..options.clone() });
            let Ok(Ok(client)) = timeout(patience, client.current_node()).await else {
                continue;
            };
            // A read that waits until the node has every acknowledged write.
            if let Err(error) = client.call_within(&warlock("READY"), patience).await {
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

    /// Writes the file, and shows its contents.
    async fn copy_from(&mut self, client: Client, confirmed: bool) -> Result<ExitCode, Failure> {
        let source = Source { client, output: self.output };
        if !confirmed {
            source.require_consent().await?;
        }
        let mut name = self.order.name.to_owned();
        if !confirmed && matches!(self.target, Target::File) {
            // The name warns later users that the file may be incomplete.
            name.as_mut_os_string().push(".unconfirmed");
        }
        let (file, partial) = self.open(&name)?;
        let offer = source.begin().await?;
        self.is_committed = partial.is_none();
        let (parts, written) = writer::start(file, offer.bytes, self.conversion());
        source.copy(&offer, parts).await?;
        let written = written.await.map_err(|error| failure(&name, &name, error))?;
        self.finish(&name, partial, &written, Some(confirmed))?;
        Ok(if confirmed { 0 } else { AdminExit::NoMaster.code() }.into())
    }

    /// Writes the RDB file of a backup, and shows its contents.
    async fn convert(self, backup: &Path) -> Result<ExitCode, Failure> {
        let (name, path) = (self.order.name, backup.to_owned());
        let conversion = self.conversion().expect("only an export reads a backup");
        let (file, partial) = self.open(name)?;
        self.output.progress("converting the backup");
        let work = move || conversion.write(open(&path).map_err(WriteError::Invalid)?, file);
        let written = on_thread(work).await.map_err(|error| failure(backup, name, error))?;
        self.finish(name, partial, &written, None).map(|()| ExitCode::SUCCESS)
    }

    /// Where to write, and what gives a regular file its name afterwards.
    fn open(&self, name: &Path) -> Result<(File, Option<PartialFile>), Failure> {
        let (file, partial) = match &self.target {
            Target::File => {
                let partial = PartialFile::create(name, self.order.overwrite)?;
                (partial.handle(), Some(partial))
            }
            Target::Stream { file, .. } => (file.try_clone(), None),
        };
        Ok((file.map_err(|error| unwritten(name, &error))?, partial))
    }

    fn conversion(&self) -> Option<Conversion> {
        let directory = match self.target {
            // `TMPDIR` may be in memory.
            Target::File => directory_of(self.order.name).to_owned(),
            Target::Stream { .. } => env::temp_dir(),
        };
        let is_gzip = self.order.name.extension().is_some_and(|it| it.eq_ignore_ascii_case("gz"));
        Some(Conversion { dialect: self.order.dialect?, directory, is_gzip })
    }

    fn finish(
        &self,
        name: &Path,
        partial: Option<PartialFile>,
        written: &Written,
        confirmed: Option<bool>,
    ) -> Result<(), Failure> {
        partial.map_or(Ok(()), |partial| partial.finish(self.order.overwrite))?;
        self.output.progress_end();
        if let Written::Backup(VerifiedBackup::Checksums(newer)) = written {
            let message = format!(
                "{}. The backup is saved. Upgrade warlock-admin to verify it fully.",
                unverified_records(name, newer)
            );
            self.output.remark(&format!("warning: {message}"), &json!({ "warning": message }));
        }
        let (object, text) = summary(name, written, confirmed);
        match self.target {
            Target::Stream { is_stdout: true, .. } => self.output.remark(text.trim_end(), &object),
            Target::Stream { .. } | Target::File => self.output.show(&object, &text),
        }
        Ok(())
    }
}

fn open(backup: &Path) -> Result<FsFile, BackupError> {
    let opened = open_backup(backup, tempfile::tempfile).map(FsFile::from);
    opened.map_err(|error| BackupError::Unreadable(error.to_string()))
}

fn failure(input: &Path, output: &Path, error: WriteError) -> Failure {
    match error {
        WriteError::Output(error) => unwritten(output, &error),
        WriteError::Invalid(error) => invalid(input, &error),
    }
}

fn invalid(name: &Path, error: &BackupError) -> Failure {
    let code = match error {
        BackupError::Newer(_) => ErrorCode::BackupTooNew,
        BackupError::Foreign | BackupError::Unreadable(_) => ErrorCode::NotABackup,
        BackupError::Damaged(_) | BackupError::Malformed(_) => ErrorCode::BackupDamaged,
    };
    Failure::new(code, format!("{}: {error}", name.display()))
}
