//! `backup`, `export` and `verify`: copies a snapshot from one node of a running cluster, checks
//! it, and writes it as it is or as an RDB file.

mod job;
mod partial;
mod sending;
mod series;
mod source;
mod summary;
mod target;
mod writer;

use std::cell::Cell;
use std::env;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::SystemTime;

use rustix::process::Signal;
use serde_json::json;
use tokio::time::timeout;
use warlock_client::Client;
use warlock_errors::{AdminExit, ErrorCode};
use warlock_node::{BackupError, VerifiedBackup};
use warlock_rdb::write::Dialect;
use warlock_wal::{FsFile, open_backup};

use self::job::write;
use self::sending::{AFTER_A_PART, Receiver};
use self::series::Series;
use self::summary::{summary, unverified_records};
use self::target::unwritten;
use self::writer::Written;
use super::signals::{STOPPING, Signals, ended_by};
use crate::cli::export::{Export, Server};
use crate::output::Output;
use crate::output::failure::Failure;

/// What `backup` or `export` is to write.
#[derive(Clone, Copy, Debug)]
pub(super) struct Order<'a> {
    pub(super) name: &'a Path,
    pub(super) overwrite: bool,
    /// Of the RDB file; `None` for a backup.
    pub(super) dialect: Option<Dialect>,
    /// The backup to convert, in place of the state of the cluster.
    pub(super) from: Option<&'a Path>,
    /// How many backups stay in the directory `name`.
    pub(super) keep: Option<NonZeroUsize>,
}

/// A file that is complete.
struct Done {
    name: PathBuf,
    written: Written,
    /// Whether a master has confirmed it, unless it is from a backup.
    confirmed: Option<bool>,
    is_stdout: bool,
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

/// Writes a backup into a file, or under a dated name into a directory.
pub(super) async fn backup(
    client: &Client,
    order: Order<'_>,
    output: &Output,
) -> Result<ExitCode, Failure> {
    let work = async {
        if order.keep.is_none() && !order.name.is_dir() {
            return Ok(write(client, order, output).await?.show(output, None));
        }
        let series = Series::of(client, order.name).await?;
        let name = series.next_name(SystemTime::now());
        let done = write(client, Order { name: &name, ..order }, output).await?;
        let is_sound = done.confirmed == Some(true)
            && matches!(done.written, Written::Backup(VerifiedBackup::Records(_)));
        let deleted = order.keep.filter(|_| is_sound).map(|keep| series.prune(&name, keep));
        let deleted = deleted.transpose().map_err(|error| {
            let message =
                format!("{} is saved, but an older backup stays: {error}", name.display());
            Failure::new(ErrorCode::FileNotWritable, message)
        })?;
        Ok(done.show(output, Some(&deleted.unwrap_or_default())))
    };
    supervise("backup", client, output, &Cell::new(false), work).await
}

/// Writes an RDB file, or copies the data into a running server.
pub(super) async fn export(
    client: &Client,
    export: &Export,
    output: &Output,
) -> Result<ExitCode, Failure> {
    let Export { file: name, overwrite, server, from, .. } = export;
    let dialect = server.map(Server::dialect);
    let order = Order { name, overwrite: *overwrite, dialect, from: from.as_deref(), keep: None };
    let is_copying = Cell::new(false);
    let work = async {
        let Some(receiver) = Receiver::of(export).await? else {
            let order = Order { dialect: Some(dialect.unwrap_or_default()), ..order };
            return Ok(write(client, order, output).await?.show(output, None));
        };
        let receiver =
            if from.is_some() { receiver } else { receiver.require_other_than(client).await? };
        let directory = tempfile::tempdir().map_err(|error| unwritten(&env::temp_dir(), &error))?;
        let name = directory.path().join("export.rdb");
        let order = Order { name: &name, dialect: Some(receiver.dialect()), ..order };
        let mut done = write(client, order, output).await?;
        if done.confirmed == Some(false) {
            let message = "there is no master, so the data may be incomplete; nothing was copied";
            return Err(Failure::new(ErrorCode::ClusterDown, message));
        }
        is_copying.set(true);
        done.name = receiver.take(name, *output).await?.into();
        if let Written::Rdb { export, .. } = &mut done.written {
            // The format is that of this very server.
            export.exported.padded_streams = 0;
        }
        Ok(done.show(output, None))
    };
    supervise("export", client, output, &is_copying, work).await
}

/// Ends `work` at a signal, and at the client's call timeout.
async fn supervise(
    noun: &str,
    client: &Client,
    output: &Output,
    is_copying: &Cell<bool>,
    work: impl Future<Output = Result<ExitCode, Failure>>,
) -> Result<ExitCode, Failure> {
    // Their default action would leave the partial file behind.
    let fatal = [&STOPPING[..], &[Signal::XFSZ]].concat();
    let mut signals = Signals::catch(&fatal).expect("the system lets a process catch signals");
    let limit = client.options().call_timeout;
    let result = tokio::select! {
        biased;
        result = timeout(limit, work) => result.unwrap_or_else(|_| {
            let message = format!("the {noun} is not complete after {limit:?}");
            let next = match is_copying.get() {
                true => "The server has a part of the data. Raise --timeout, and add --overwrite.",
                false => "Allow more time with --timeout.",
            };
            Err(Failure::new(ErrorCode::TimedOut, message).advise(next))
        }),
        signal = signals.next() => {
            let text = match is_copying.get() {
                true => format!("interrupted. {AFTER_A_PART}"),
                false => format!("interrupted: there is no {noun}"),
            };
            output.remark(&text, &json!({ "interrupted": true }));
            Ok(ended_by(signal.as_raw()).into())
        }
    };
    output.progress_end();
    result
}

impl Done {
    /// Shows the summary, with the older backups that were deleted. Returns the exit status.
    fn show(&self, output: &Output, deleted: Option<&[PathBuf]>) -> ExitCode {
        output.progress_end();
        let (mut object, mut text) = summary(&self.name, &self.written, self.confirmed);
        if let Some(deleted) = deleted {
            let names = Vec::from_iter(deleted.iter().map(|it| it.display().to_string()));
            text.extend(names.iter().map(|name| format!("deleted {name}\n")));
            object["deleted"] = json!(names);
        }
        match self.is_stdout {
            true => output.remark(text.trim_end(), &object),
            false => output.show(&object, &text),
        }
        if self.confirmed == Some(false) { AdminExit::NoMaster.code() } else { 0 }.into()
    }
}

fn open(backup: &Path) -> Result<FsFile, BackupError> {
    let opened = open_backup(backup, tempfile::tempfile).map(FsFile::from);
    opened.map_err(|error| BackupError::Unreadable(error.to_string()))
}

fn invalid(name: &Path, error: &BackupError) -> Failure {
    let code = match error {
        BackupError::Newer(_) => ErrorCode::BackupTooNew,
        BackupError::Foreign | BackupError::Unreadable(_) => ErrorCode::NotABackup,
        BackupError::Damaged(_) | BackupError::Malformed(_) => ErrorCode::BackupDamaged,
    };
    Failure::new(code, format!("{}: {error}", name.display()))
}
