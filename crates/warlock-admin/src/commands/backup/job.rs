//! Chooses a node, and writes its snapshot or a backup into one file.

use std::env;
use std::fs::File;
use std::path::Path;
use std::time::{Duration, Instant};

use serde_json::json;
use tokio::time::{sleep, timeout};
use warlock_client::internal::Login;
use warlock_client::{Client, Error, Options};
use warlock_errors::ErrorCode;
use warlock_node::VerifiedBackup;

use super::partial::PartialFile;
use super::source::Source;
use super::summary::unverified_records;
use super::target::{Target, directory_of, unwritten};
use super::writer::{self, Conversion, WriteError, Written, on_thread};
use super::{Done, Order, invalid, open};
use crate::cluster::distance::Distance;
use crate::cluster::query::{parse, warlock};
use crate::cluster::status::Status;
use crate::import::unfinished::Unfinished;
use crate::output::Output;
use crate::output::failure::Failure;

/// How long a node may take to reply while the source is being chosen, on a LAN.
const REQUEST_MAX: Duration = Duration::from_secs(2);

/// Three times as long as a master takes to correct the date.
const DATE_WAIT_MAX: Duration = Duration::from_secs(15);

/// One run of `backup` or `export`.
struct Job<'a> {
    order: Order<'a>,
    login: &'a Login,
    target: Target,
    output: &'a Output,
    /// A stream has received bytes, so no other node can take over.
    is_committed: bool,
}

pub(super) async fn write(
    client: &Client,
    login: &Login,
    order: Order<'_>,
    output: &Output,
) -> Result<Done, Failure> {
    let (path, overwrite) = (order.name.to_owned(), order.overwrite);
    let target = on_thread(move || Target::open(&path, overwrite)).await?;
    let job = Job { order, login, target, output, is_committed: false };
    match order.from {
        Some(backup) => job.convert(backup).await,
        None => job.run(client).await,
    }
}

impl Job<'_> {
    /// Copies from a node that a master confirms to be up to date. Prefers followers, to keep the
    /// load off the master. Without a master, copies from the node that was asked.
    async fn run(mut self, asked: &Client) -> Result<Done, Failure> {
        asked.reach(REQUEST_MAX).await?;
        let patience = Distance::of(asked).extend(REQUEST_MAX);
        let status = self.await_date(asked, patience).await?;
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

    /// Returns the status once the cluster's date has caught up with the wall clocks, as it must
    /// after a freeze. A restore would count the difference against every time to live.
    async fn await_date(&self, asked: &Client, patience: Duration) -> Result<Status, Failure> {
        let began = Instant::now();
        loop {
            let reply = asked.call_within(&warlock("STATUS"), patience).await?;
            let status: Status = parse(&reply, "STATUS")?;
            if !status.has_late_date() || began.elapsed() > DATE_WAIT_MAX {
                return Ok(status);
            }
            self.output.progress("waiting until the cluster's time has caught up with the clocks");
            sleep(Duration::from_millis(500)).await;
        }
    }

    async fn copy_from(&mut self, client: Client, confirmed: bool) -> Result<Done, Failure> {
        let source = Source { client, output: self.output };
        if !confirmed {
            source.require_consent().await?;
        }
        let mut name = self.order.name.to_owned();
        if !confirmed && matches!(self.target, Target::File) {
            // The name warns later users that the file may be incomplete.
            name.as_mut_os_string().push(".unconfirmed");
        }
        // The data of a backing Redis is opaque in a backup, so the cluster is asked too.
        let (is_backup, login) = (self.order.dialect.is_none(), self.login);
        let is_importing = async || {
            is_backup && confirmed && Unfinished::find(&source.client, login).await.is_some()
        };
        // An import may begin or end while the node takes its snapshot.
        let was_importing = is_importing().await;
        let (file, partial) = self.open(&name)?;
        let offer = source.begin().await?;
        let is_of_import = was_importing || is_importing().await;
        self.is_committed = partial.is_none();
        let (parts, written) = writer::start(file, offer.bytes, self.conversion());
        source.copy(&offer, parts).await?;
        let written = written.await.map_err(|error| failure(&name, &name, error))?;
        let done = self.finish(&name, partial, written, Some(confirmed))?;
        let source = (!self.target.discards()).then_some(source.client);
        Ok(Done { is_of_import: is_of_import || done.is_of_import, source, ..done })
    }

    /// Writes the RDB file of a backup.
    async fn convert(self, backup: &Path) -> Result<Done, Failure> {
        let (name, path) = (self.order.name, backup.to_owned());
        let conversion = self.conversion().expect("only an export reads a backup");
        let (file, partial) = self.open(name)?;
        self.output.progress("converting the backup");
        let work = move || conversion.write(open(&path).map_err(WriteError::Invalid)?, file);
        let written = on_thread(work).await.map_err(|error| failure(backup, name, error))?;
        self.finish(name, partial, written, None)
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
        written: Written,
        confirmed: Option<bool>,
    ) -> Result<Done, Failure> {
        let exported = match &written {
            Written::Rdb { export, .. } => Some(&export.exported),
            Written::Backup(_) => None,
        };
        let is_lossy = !self.order.may_lose && exported.is_some_and(|it| it.depends_on_format());
        // The reader of a stream has the file already.
        if let Some(exported) = exported.filter(|_| is_lossy && partial.is_some()) {
            let losses = exported.losses().into_iter().filter(|it| it.text.contains("--for"));
            let losses = Vec::from_iter(losses.map(|it| it.text)).join("; ");
            let message = format!("no file was written, as the default format would lose {losses}");
            return Err(Failure::new(ErrorCode::CommandRejected, message)
                .advise("Name your server with --for. --for redis-7.2 accepts the loss."));
        }
        let is_partial = is_lossy || exported.is_some_and(|it| it.lacks_keys());
        let is_of_import = written.has_import_marker();
        partial.map_or(Ok(()), |partial| partial.finish(self.order.overwrite))?;
        self.output.progress_end();
        if let Written::Backup(VerifiedBackup::Checksums(newer)) = &written {
            let message = format!(
                "{}. The backup is saved. Upgrade warlock-admin to verify it fully.",
                unverified_records(name, newer)
            );
            self.output.warn(&message);
        }
        let is_stdout = matches!(self.target, Target::Stream { is_stdout: true, .. });
        let name = name.to_owned();
        Ok(Done { name, written, confirmed, is_stdout, is_partial, is_of_import, source: None })
    }
}

fn failure(input: &Path, output: &Path, error: WriteError) -> Failure {
    match error {
        WriteError::Output(error) => unwritten(output, &error),
        WriteError::Invalid(error) => invalid(input, &error),
    }
}
