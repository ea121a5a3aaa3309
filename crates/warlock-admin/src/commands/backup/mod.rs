//! `backup`, `export` and `verify`: copies a snapshot from one node of a running cluster, checks
//! it, and writes it as it is or as an RDB file.

mod job;
pub(crate) mod partial;
mod sending;
mod series;
pub(crate) mod source;
mod summary;
pub(crate) mod target;
pub(crate) mod writer;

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
use warlock_client::internal::Login;
use warlock_errors::{AdminExit, ErrorCode};
use warlock_node::{BackupError, VerifiedBackup};
use warlock_rdb::write::Dialect;
use warlock_wal::{FsFile, open_backup};

use self::job::write;
use self::sending::{AFTER_A_PART, Receiver};
use self::series::Series;
use self::source::Source;
use self::summary::{summary, unverified_records};
use self::target::unwritten;
use self::writer::Written;
use super::signals::{STOPPING, Signals, ended_by};
use crate::cli::export::{Export, Server};
use crate::import::files::backup::invalid;
use crate::output::Output;
use crate::output::failure::Failure;

/// What `backup` or `export` is to write.
#[derive(Clone, Copy, Debug)]
struct Order<'a> {
    name: &'a Path,
    overwrite: bool,
    /// Of the RDB file; `None` for a backup.
    dialect: Option<Dialect>,
    /// The user has chosen that format, with what it cannot hold.
    may_lose: bool,
    /// The backup to convert, in place of the state of the cluster.
    from: Option<&'a Path>,
    /// How many backups stay in the directory `name`.
    keep: Option<NonZeroUsize>,
}

/// A file that is complete.
struct Done {
    name: PathBuf,
    written: Written,
    /// Whether a master has confirmed it, unless it is from a backup.
    confirmed: Option<bool>,
    is_stdout: bool,
    /// It lacks data that the user has not excluded.
    is_partial: bool,
    /// An import had not finished when it was taken.
    is_of_import: bool,
    /// The node that has sent the snapshot, unless it came from a backup or was discarded.
    source: Option<Client>,
}

/// Checks a backup, and shows its contents.
pub(super) fn verify(file: &Path, output: &Output) -> Result<ExitCode, Failure> {
    let backup =
        open(file).and_then(VerifiedBackup::read).map_err(|error| invalid(file, &error))?;
    if let VerifiedBackup::Checksums(newer) = &backup {
        let message = unverified_records(file, newer);
        return Err(Failure::new(ErrorCode::BackupTooNew, message));
    }
    let (name, written) = (file.to_owned(), Written::Backup(backup));
    let is_of_import = written.has_import_marker();
    let done = Done {
        name,
        written,
        confirmed: None,
        is_stdout: false,
        is_partial: false,
        is_of_import,
        source: None,
    };
    Ok(done.show(output, None))
}

/// Writes a backup, and confirms it to its node if the exit status is 0.
pub(super) async fn backup(
    client: &Client,
    login: &Login,
    (name, overwrite): (&Path, bool),
    keep: Option<NonZeroUsize>,
    output: &Output,
) -> Result<ExitCode, Failure> {
    let order = Order { name, overwrite, dialect: None, may_lose: false, from: None, keep };
    let mut source = None;
    let work = async {
        let (done, deleted) = save(client, login, order, output).await?;
        let status = done.show(output, deleted.as_deref());
        source = done.source;
        Ok(status)
    };
    let status = supervise("backup", client, output, &Cell::new(false), work).await?;
    // From here on, neither a signal nor the time limit may report that there is no backup.
    if let Some(client) = source.filter(|_| status == ExitCode::SUCCESS) {
        Source { client, output }.confirm().await;
    }
    Ok(status)
}

/// Writes a backup into a file, or under a dated name into a directory. For a directory, also
/// returns the older backups that were deleted.
async fn save(
    client: &Client,
    login: &Login,
    order: Order<'_>,
    output: &Output,
) -> Result<(Done, Option<Vec<PathBuf>>), Failure> {
    if order.keep.is_none() && !order.name.is_dir() {
        return Ok((write(client, login, order, output).await?, None));
    }
    let series = Series::of(client, order.name).await?;
    let name = series.next_name(SystemTime::now());
    let mut done = write(client, login, Order { name: &name, ..order }, output).await?;
    if done.is_of_import && done.name == name {
        done.name = Series::disqualify(&name).map_err(|error| unwritten(&name, &error))?;
    }
    let is_sound = done.confirmed == Some(true)
        && !done.is_of_import
        && matches!(done.written, Written::Backup(VerifiedBackup::Records(_)));
    let deleted = order.keep.filter(|_| is_sound).map(|keep| series.prune(&name, keep));
    let deleted = deleted.transpose().map_err(|error| {
        let message = format!("{} is saved, but an older backup stays: {error}", name.display());
        Failure::new(ErrorCode::FileNotWritable, message)
    })?;
    Ok((done, Some(deleted.unwrap_or_default())))
}

/// Writes an RDB file, or copies the data into a running server.
pub(super) async fn export(
    client: &Client,
    login: &Login,
    export: &Export,
    output: &Output,
) -> Result<ExitCode, Failure> {
    let Export { file: name, overwrite, server, from, .. } = export;
    let dialect = server.map(Server::dialect);
    let (overwrite, may_lose) = (*overwrite, server.is_some());
    let order = Order { name, overwrite, dialect, may_lose, from: from.as_deref(), keep: None };
    let is_copying = Cell::new(false);
    let work = async {
        let Some(receiver) = Receiver::of(export).await? else {
            let order = Order { dialect: Some(dialect.unwrap_or_default()), ..order };
            return Ok(write(client, login, order, output).await?.show(output, None));
        };
        let receiver =
            if from.is_some() { receiver } else { receiver.require_other_than(client).await? };
        let directory = tempfile::tempdir().map_err(|error| unwritten(&env::temp_dir(), &error))?;
        let name = directory.path().join("export.rdb");
        let dialect = Some(receiver.dialect());
        let order = Order { name: &name, dialect, may_lose: true, ..order };
        let mut done = write(client, login, order, output).await?;
        if let Written::Rdb { export, .. } = &mut done.written {
            // The format is that of this very server.
            export.exported.padded_streams = 0;
            if export.exported.depends_on_format() && !may_lose {
                let message = "the server cannot expire the fields of hashes; nothing was copied";
                return Err(Failure::new(ErrorCode::CommandRejected, message).advise(
                    "Use Redis 7.4 or Valkey 9, or accept the loss with --for redis-7.2.",
                ));
            }
        }
        if done.confirmed == Some(false) {
            let message = "there is no master, so the data may be incomplete; nothing was copied";
            return Err(Failure::new(ErrorCode::ClusterDown, message));
        }
        is_copying.set(true);
        done.name = receiver.take(name, *output).await?.into();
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
        if self.is_of_import {
            text += "an import had not finished, so keys are missing and TTLs may be wrong\n";
            object["import_unfinished"] = json!(true);
        }
        match self.is_stdout {
            true => output.remark(text.trim_end(), &object),
            false => output.show(&object, &text),
        }
        ExitCode::from(match () {
            () if self.confirmed == Some(false) => AdminExit::NoMaster.code(),
            () if self.is_of_import => AdminExit::Unknown.code(),
            () if self.is_partial => AdminExit::LeftOut.code(),
            () => 0,
        })
    }
}

fn open(backup: &Path) -> Result<FsFile, BackupError> {
    let opened = open_backup(backup, tempfile::tempfile).map(FsFile::from);
    opened.map_err(|error| BackupError::Unreadable(error.to_string()))
}
