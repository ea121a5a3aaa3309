//! The steps of an import, for files and for running servers.

use std::io::{BufReader, Read};
use std::time::{Duration, Instant};

use warlock_client::Credentials;
use warlock_client::internal::Login;
use warlock_errors::ErrorCode;
use warlock_rdb::read_file;
use warlock_resp::Value;

use super::cluster::Cluster;
use super::deadlines::HeldDeadlines;
use super::endpoint::Endpoint;
use super::files::Files;
use super::follow::clear::clear_named_keys;
use super::follow::{Follower, Stream};
use super::leftovers::Leftovers;
use super::libraries::Libraries;
use super::limits::{CLOCK_TOLERANCE_MS, READ_LENGTH};
use super::load::Loader;
use super::preflight::{Found, refuse_if_evicting, refuse_unless_fit};
use super::progress::{Phase, Progress};
use super::report::Report;
use super::source::scan::{WriteCount, scan};
use super::source::servers::Servers;
use super::source::users::Users;
use super::source::{Replication, Side, Source, line, names_server};
use super::spool::Spool;
use super::writer::Writer;
use super::{now_ms, read_failed, refusal, unfit, verify};
use crate::cli::Import;
use crate::cluster::login::{password_in, with_files};
use crate::output::failure::Failure;

/// Runs the import. `report` records how far it got, even after a failure.
pub(super) fn run(
    options: &Import,
    (addresses, login): (&[String], Login),
    timeout: Duration,
    progress: &Progress,
    report: &mut Report,
) -> Result<(), Failure> {
    if login.database().is_some() {
        let failure = Failure::new(ErrorCode::InvalidUsage, "--addr names a database");
        return Err(failure.advise("End it after the port: each key keeps its database."));
    }
    let named = server(options, timeout)?;
    let mut files = named.is_none().then(|| Files::open(&options.source)).transpose()?;
    let mut cluster = Cluster::find(addresses, login, timeout)?;
    let mut servers = named.map(|named| servers(named, options, &cluster)).transpose()?;
    let name = servers.as_ref().map(Servers::name);
    report.source = name.or_else(|| Some(files.as_ref()?.name.clone())).unwrap_or_default();
    let Found { has_keys, marker } = match options.verify_only {
        true => Found::default(),
        false => refuse_unless_fit(&mut cluster, options)?,
    };
    let ahead_ms = cluster.clock_ahead_ms()?.unwrap_or(0);
    let libraries = Libraries::of(&mut cluster, options.replace)?;
    let mut job = Job {
        takes_over: marker.is_some(),
        may_have_leftovers: false,
        writer: Writer::new(cluster, marker)?,
        deadlines: HeldDeadlines::new(false, 0),
        libraries,
        users: None,
        scanned: Vec::new(),
        ahead_ms,
        progress,
        report,
    };
    if let Some(servers) = &mut servers {
        servers.confirm()?;
        servers.sources.iter_mut().try_for_each(|source| job.inspect(source))?;
        if options.users {
            let (users, warnings) = Users::prepare(&mut servers.sources, &mut job.writer.cluster)?;
            job.users = Some(users);
            warnings.into_iter().for_each(|text| job.warn(text));
        }
    }
    job.warn_of_earlier_keys(has_keys && options.follow && !job.takes_over);
    if !options.verify_only {
        job.writer.flushes.begin(&mut job.writer.cluster)?;
        let copied = match &mut servers {
            Some(servers) => job.take_servers(&mut servers.sources, options),
            None => files.as_mut().map_or(Ok(()), |files| job.take_files(files, has_keys)),
        };
        // The preconditions must still hold at the end.
        let copied = copied
            .and_then(|()| servers.as_mut().map_or(Ok(()), Servers::confirm))
            .and_then(|()| refuse_if_evicting(&mut job.writer.cluster));
        job.finish(copied)?;
    }
    let Some(servers) = &mut servers else { return Ok(()) };
    let is_judged = job.judge_scans(&mut servers.sources);
    if options.verify || options.verify_only || !is_judged || job.report.is_in_doubt() {
        let (sources, cluster) = (&mut servers.sources, &mut job.writer.cluster);
        job.report.verified = Some(verify::compare(sources, cluster, options, progress)?);
    }
    Ok(())
}

struct Job<'a> {
    /// Whether an earlier import has left its marker, and perhaps its placeholder deadlines.
    takes_over: bool,
    /// Whether the keys that the earlier import has copied are still to be compared with the copy.
    may_have_leftovers: bool,
    writer: Writer,
    deadlines: HeldDeadlines,
    libraries: Libraries,
    users: Option<Users>,
    /// The address of each server that was read key by key, and its writes before that.
    scanned: Vec<(String, Option<WriteCount>)>,
    /// The offset of the cluster's wall clock from this machine's.
    ahead_ms: i64,
    progress: &'a Progress,
    report: &'a mut Report,
}

impl Job<'_> {
    /// Warns about a source that may give an incomplete import.
    fn inspect(&mut self, source: &mut Source) -> Result<(), Failure> {
        if let Some(ahead_ms) = source.clock_ahead_ms()? {
            self.compare_clocks("the source", ahead_ms);
        }
        if !source.catch_up()? {
            self.warn("the source is a replica, and may lack the last writes of its master".into());
        }
        Ok(())
    }

    fn warn_of_earlier_keys(&mut self, follows_onto_keys: bool) {
        if follows_onto_keys {
            self.warn(
                "the cluster has keys: a followed write to one that is not in the copy builds on \
                 the cluster's value; compare with --verify"
                    .into(),
            );
        }
    }

    /// Imports files into a cluster that `has_keys`, or is empty.
    fn take_files(&mut self, files: &mut Files, has_keys: bool) -> Result<(), Failure> {
        let contents = files.check()?;
        if has_keys && contents.sweeps {
            return Err(unfit(
                "the AOF has FLUSHALL, FLUSHDB or SWAPDB, which would affect unrelated keys".into(),
                "Have Redis rewrite it with BGREWRITEAOF, or import into an empty cluster.",
            ));
        }
        std::mem::take(&mut files.warnings).into_iter().for_each(|text| self.warn(text));
        for (reason, path) in &files.gaps {
            self.writer.skipped.note(
                *reason,
                "",
                0,
                path.rsplit('/').next().unwrap_or(path).as_bytes(),
            );
        }
        let info = contents.copy.unwrap_or_default();
        let written_ms = info.written_s.unwrap_or(0).saturating_mul(1000);
        match i64::try_from(written_ms.saturating_sub(now_ms())) {
            Ok(ahead_ms @ 1..) => self.compare_clocks("the writer of the file", ahead_ms),
            _ => self.compare_clocks("this machine", 0),
        }
        self.deadlines = HeldDeadlines::new(contents.has_commands, self.ahead_ms);
        self.begin(info.keys)?;
        if has_keys {
            clear_named_keys(files, &mut self.writer)?;
        }
        self.list_earlier_keys()?;
        self.copy("file", |loader| files.read_copy(&mut |event| loader.visit(event)))?;
        self.follower(false).replay(files)
    }

    /// Copies one server after another, and then follows all at once if that is wanted.
    fn take_servers(&mut self, sources: &mut [Source], options: &Import) -> Result<(), Failure> {
        let keys = sources.iter_mut().map(Source::keys).sum::<Result<_, _>>()?;
        self.deadlines = HeldDeadlines::new(options.follow, self.ahead_ms);
        self.list_earlier_keys()?;
        let mut streams = Vec::new();
        for source in sources.iter_mut() {
            streams.extend(self.take_server(source, options, keys)?.filter(|_| options.follow));
        }
        self.copy_users(sources)?;
        // A followed write would build on a key that the source has deleted.
        if options.follow && !self.has_leftovers()? {
            self.follower(options.replace || sources.len() > 1).follow(&mut streams, sources)?;
            self.copy_users(sources)?;
        }
        Ok(())
    }

    /// Notes the keys that an unfinished import may have copied.
    fn list_earlier_keys(&mut self) -> Result<(), Failure> {
        if self.takes_over {
            self.writer.leftovers = Leftovers::of(&mut self.writer.cluster)?;
            self.may_have_leftovers = true;
        }
        Ok(())
    }

    /// Whether the cluster has more than the copy, after an unfinished import. Only the first call
    /// checks.
    fn has_leftovers(&mut self) -> Result<bool, Failure> {
        if std::mem::take(&mut self.may_have_leftovers) {
            let Writer { cluster, leftovers, .. } = &mut self.writer;
            std::mem::take(leftovers).name(cluster, &mut self.report.left_over)?;
            self.libraries.name_leftovers(cluster, &mut self.report.left_over)?;
        }
        Ok(!self.report.left_over.is_empty())
    }

    /// Brings the users of the cluster up to date, if that is wanted.
    fn copy_users(&mut self, sources: &mut [Source]) -> Result<(), Failure> {
        let Writer { cluster, skipped, .. } = &mut self.writer;
        let copied = self.users.as_mut().map(|users| users.copy(sources, cluster, skipped));
        self.report.users = copied.transpose()?;
        Ok(())
    }

    /// Copies one of the servers that have `keys` in all. Returns its later writes, if it has sent
    /// the copy as to a replica.
    fn take_server(
        &mut self,
        source: &mut Source,
        options: &Import,
        keys: u64,
    ) -> Result<Option<Stream>, Failure> {
        let answer = if options.scan { None } else { Some(source.replicate(options.follow)?) };
        match answer {
            Some(Replication::Granted { stream, offset }) => {
                let spool = Spool::start(*stream, options.follow).map_err(|error| Failure {
                    code: ErrorCode::ImportFailed,
                    message: format!("cannot make a temporary file: {error}"),
                    next: "Name a directory in TMPDIR that has space for the source's RDB file.",
                })?;
                let mut input = BufReader::with_capacity(READ_LENGTH, spool);
                let database = self.receive(&mut input, keys)?;
                return Ok(Some(Stream { input, database, offset }));
            }
            Some(Replication::Refused(reason)) if options.follow => {
                return Err(Failure {
                    code: ErrorCode::ImportFailed,
                    message: format!(
                        "the source cannot be followed, as it refuses PSYNC: {reason}"
                    ),
                    next: "Allow the user PSYNC and REPLCONF; or stop the writers, and import \
                           without --follow.",
                });
            }
            Some(Replication::Refused(reason)) => self.warn(format!(
                "the source refuses PSYNC ({reason}), so it is read key by key: nothing may \
                 write to it meanwhile"
            )),
            None => {}
        }
        self.begin(keys)?;
        self.scanned.push((source.address.clone(), WriteCount::of(source)));
        let ahead_ms = self.ahead_ms;
        self.copy("scan", |loader| scan(source, ahead_ms, loader)).map(|()| None)
    }

    /// Records whether a scanned server has changed. Returns false if only a comparison can tell.
    fn judge_scans(&mut self, sources: &mut [Source]) -> bool {
        let verdicts = Vec::from_iter(self.scanned.iter().map(|(address, before)| {
            before.as_ref()?.has_grown(sources.iter_mut().find(|it| it.address == *address)?)
        }));
        self.report.source_changed = verdicts.contains(&Some(true));
        self.report.source_changed || !verdicts.contains(&None)
    }

    /// Loads the copy of a full resynchronisation. Returns the database of the writes after it.
    fn receive(&mut self, input: &mut BufReader<Spool>, keys: u64) -> Result<u64, Failure> {
        let head = line(input).map_err(|error| read_failed(&error))?;
        let size = head.strip_prefix('$').ok_or_else(|| refusal("PSYNC", &head))?;
        // A diskless transfer has no length, and ends with the mark that it announces.
        let mark = size.strip_prefix("EOF:").unwrap_or_default();
        self.begin(keys)?;
        let info =
            self.copy("replication", |loader| read_file(input, &mut |it| loader.visit(it)))?;
        let mut end = vec![0; mark.len()];
        input.read_exact(&mut end).map_err(|error| read_failed(&error))?;
        if end != mark.as_bytes() {
            return Err(refusal("PSYNC", "the copy does not end with its mark"));
        }
        Ok(info.replication_database)
    }

    /// Claims the cluster before the first copy; `keys` is an estimate for the progress.
    fn begin(&mut self, keys: u64) -> Result<(), Failure> {
        if self.progress.phase() == Phase::Preparing {
            self.writer.claim()?;
            self.progress.begin(Phase::Copying, keys);
        }
        Ok(())
    }

    /// Loads the events that `feed` produces.
    fn copy<T>(
        &mut self,
        method: &'static str,
        feed: impl FnOnce(&mut Loader<'_>) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let (began, now_ms) = (Instant::now(), self.now_ms());
        let Self { writer, deadlines, libraries, progress, report, .. } = self;
        let mut loader = Loader::new(writer, deadlines, libraries, progress, now_ms);
        let result = feed(&mut loader)?;
        report.keys += loader.finish()?;
        report.copy_ms += u64::try_from(began.elapsed().as_millis()).unwrap_or(0);
        // One shard that was scanned makes the whole import as inexact.
        report.method = report.method.filter(|it| *it == "scan").or(Some(method));
        Ok(result)
    }

    const fn follower(&mut self, is_shared: bool) -> Follower<'_> {
        let Self { writer, deadlines, libraries, progress, report, .. } = self;
        Follower { writer, deadlines, libraries, progress, writes: &mut report.writes, is_shared }
    }

    /// Leaves the cluster with its true deadlines, as far as it can. The marker stays unless all
    /// went well.
    fn finish(&mut self, copied: Result<(), Failure>) -> Result<(), Failure> {
        let mut result = copied;
        if self.writer.has_sent() || result.is_ok() {
            self.progress.begin(Phase::Finishing, 0);
            if self.takes_over {
                self.deadlines.adopt_abandoned();
            }
            let released = self.deadlines.release_all(&mut self.writer, self.progress);
            result = result.and(released).and_then(|()| {
                self.libraries.refuse_losses(&mut self.writer)?;
                let is_exact = !self.has_leftovers()?;
                self.writer.finish(is_exact)
            });
            if result.as_ref().is_err_and(|it| it.code != ErrorCode::TimedOut) {
                // The first failure is the one to report.
                _ = self.writer.abandon();
            }
        }
        self.report.skipped = std::mem::take(&mut self.writer.skipped);
        for address in std::mem::take(&mut self.writer.silent) {
            self.warn(format!(
                "{address} stopped answering during the copy, and may write some strings again \
                 when it resumes: restart it if it still hangs, otherwise compare with \
                 --verify-only"
            ));
            self.report.silent_nodes.push(address);
        }
        self.report.unanswered = self.writer.unanswered;
        if self.report.unanswered > 0 {
            let next = match self.report.method {
                Some("file") => "empty the cluster and import again",
                _ => "both sides will be compared",
            };
            self.warn(format!(
                "the replies to {} commands were lost with a node, so a refusal may have gone \
                 unnoticed: {next}",
                self.report.unanswered
            ));
        }
        result.map_err(|failure| match self.writer.has_sent() {
            true => Failure {
                code: ErrorCode::Unknown,
                message: format!(
                    "{}; the cluster may lack data, and another import needs it empty or --replace",
                    failure.message
                ),
                ..failure
            },
            false => failure,
        })
    }

    /// Warns if a clock that is `ahead_ms` ahead of this machine's differs from the cluster's.
    fn compare_clocks(&mut self, whose: &str, ahead_ms: i64) {
        let apart_ms = ahead_ms.abs_diff(self.ahead_ms);
        if apart_ms > CLOCK_TOLERANCE_MS {
            let (is, expire) =
                if ahead_ms > self.ahead_ms { ("ahead of", "late") } else { ("behind", "early") };
            self.warn(format!(
                "the clock of {whose} is {:.1} s {is} that of the cluster: keys may expire that \
                 much too {expire}",
                apart_ms as f64 / 1000.0
            ));
        }
    }

    fn warn(&mut self, text: String) {
        self.progress.warn(&text);
        self.report.warnings.push(text);
    }

    /// The wall-clock time of the cluster.
    fn now_ms(&self) -> u64 {
        now_ms().saturating_add_signed(self.ahead_ms)
    }
}

/// The server that `options` names, if it names no file.
fn server(options: &Import, timeout: Duration) -> Result<Option<Source>, Failure> {
    if names_server(&options.source) {
        let certificate = options.source_cert.as_deref().zip(options.source_key.as_deref());
        let trust = with_files(Credentials::default(), options.source_ca.as_deref(), certificate)?;
        return Source::at(
            &options.source,
            &trust,
            password_in("REDISCLI_AUTH"),
            (Side::Source, timeout),
        )
        .map(Some);
    }
    if options.users || options.source_ca.is_some() || options.source_cert.is_some() {
        return Err(Failure {
            code: ErrorCode::InvalidUsage,
            message: "--users and the --source flags need a server, and the source is a file"
                .into(),
            next: "Name a server as redis://HOST:PORT. Load an ACL file with security.users_file.",
        });
    }
    if options.follow || options.scan || options.verify || options.verify_only {
        return Err(Failure {
            code: ErrorCode::InvalidUsage,
            message: "only a server can be followed, scanned or compared, and no file".to_owned(),
            next: "Name it as redis://HOST:PORT; a redis-server started with the file will do.",
        });
    }
    if options.shard || options.master.is_some() {
        return Err(Failure {
            code: ErrorCode::InvalidUsage,
            message: "--master and --shard choose among servers, and the source is a file".into(),
            next: "Leave them out, or name a server as redis://HOST:PORT.",
        });
    }
    Ok(None)
}

/// The servers behind the one that is named, unless that is the `cluster` itself.
fn servers(mut named: Source, options: &Import, cluster: &Cluster) -> Result<Servers, Failure> {
    if cluster.is(&named.call(&[b"WARLOCK", b"STATUS"]).unwrap_or(Value::Null)) {
        return Err(unfit(
            format!("{} is a node of the cluster that is to be filled", named.address),
            "Name the old server as redis://HOST:PORT, and the cluster with --addr.",
        ));
    }
    Servers::behind(named, options)
}
