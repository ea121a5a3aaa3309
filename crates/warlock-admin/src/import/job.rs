//! The steps of an import, for a file and for a running server.

use std::env;
use std::fs::File;
use std::io::{BufRead, BufReader, Read, Seek};
use std::os::unix::ffi::OsStringExt;
use std::time::{Duration, Instant};

use warlock_errors::ErrorCode;
use warlock_rdb::{Event, read_dump, read_file};
use warlock_resp::Value;

use super::cluster::Cluster;
use super::connection::{Requests, bytes};
use super::deadlines::HeldDeadlines;
use super::endpoint::Endpoint;
use super::follow::Follower;
use super::limits::{CLOCK_TOLERANCE_MS, NEAR_MS, READ_LENGTH};
use super::load::Loader;
use super::preflight::{refuse_if_cut_off, refuse_if_evicting, refuse_unless_fit};
use super::progress::{Phase, Progress};
use super::report::Report;
use super::source::{Replication, Source, line};
use super::spool::Spool;
use super::writer::Writer;
use super::{now_ms, read_failed, refusal, verify};
use crate::cli::Import;
use crate::output::failure::Failure;

/// Runs the import. `report` records how far it got, even after a failure.
pub(super) fn run(
    options: &Import,
    addresses: &[String],
    timeout: Duration,
    progress: &Progress,
    report: &mut Report,
) -> Result<(), Failure> {
    let mut source = server(options, timeout)?;
    report.source.clone_from(source.as_ref().map_or(&options.source, |source| &source.address));
    let file = source.is_none().then(|| open(&options.source)).transpose()?;
    let mut cluster = Cluster::find(addresses, timeout)?;
    if let Some(source) = &mut source
        && cluster.is(&source.call(&[b"WARLOCK", b"STATUS"]).unwrap_or(Value::Null))
    {
        return Err(Failure {
            code: ErrorCode::ImportFailed,
            message: format!("{} is a node of the cluster that is to be filled", source.address),
            next: "Name the old server as redis://HOST:PORT, and the cluster with --addr.",
        });
    }
    if !options.verify_only {
        refuse_unless_fit(&mut cluster, options)?;
    }
    let ahead_ms = cluster.clock_ahead_ms()?.unwrap_or(0);
    let deadlines = HeldDeadlines::new(false, 0);
    let (writer, is_shared) = (Writer::new(cluster)?, options.replace);
    let mut job = Job { writer, deadlines, is_shared, ahead_ms, progress, report };
    if let Some(source) = &mut source {
        job.inspect(source)?;
    }
    if !options.verify_only {
        let copied = match &mut source {
            Some(source) => job.take_server(source, options),
            None => file.map_or(Ok(()), |file| job.take_file(file)),
        };
        // The preconditions must still hold at the end.
        let copied = copied
            .and_then(|()| source.as_mut().map_or(Ok(()), refuse_if_cut_off))
            .and_then(|()| refuse_if_evicting(&mut job.writer.cluster));
        job.finish(copied)?;
    }
    if let Some(source) = source.as_mut().filter(|_| options.verify || options.verify_only) {
        let compared = verify::compare(source, &mut job.writer.cluster, options.replace, progress)?;
        job.report.verified = Some(compared);
    }
    Ok(())
}

struct Job<'a> {
    writer: Writer,
    deadlines: HeldDeadlines,
    /// The cluster may hold unrelated keys.
    is_shared: bool,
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
        refuse_if_cut_off(source)?;
        if source.info("replication")?.contains(&("role".into(), "slave".into())) {
            self.warn("the source is a replica, and may lack the last writes of its master".into());
        }
        let info = source.info("cluster")?;
        if info.iter().any(|(name, value)| name == "cluster_enabled" && value == "1") {
            self.warn("the source is one shard: import each other one too, with --replace".into());
        }
        Ok(())
    }

    fn take_file(&mut self, file: File) -> Result<(), Failure> {
        let mut input = BufReader::with_capacity(READ_LENGTH, file);
        // The checksum is at the end, and nothing of a damaged file is to get into the cluster.
        let info = read_file::<Failure>(&mut input, &mut |_| Ok(()))?;
        let has_commands = !input.fill_buf().map_err(|error| read_failed(&error))?.is_empty();
        input.rewind().map_err(|error| read_failed(&error))?;
        let written_ms = info.written_s.unwrap_or(0).saturating_mul(1000);
        match i64::try_from(written_ms.saturating_sub(now_ms())) {
            Ok(ahead_ms @ 1..) => self.compare_clocks("the writer of the file", ahead_ms),
            _ => self.compare_clocks("this machine", 0),
        }
        self.deadlines = HeldDeadlines::new(has_commands, self.ahead_ms);
        self.copy("file", info.keys, |loader| read_file(&mut input, &mut |it| loader.visit(it)))?;
        if !self.follower(0, 0).replay(&mut input)? {
            self.warn("the file ends within a command or a transaction, which is left out".into());
        }
        Ok(())
    }

    fn take_server(&mut self, source: &mut Source, options: &Import) -> Result<(), Failure> {
        let databases = source.databases()?;
        let keys = databases.iter().map(|(_, keys)| keys).sum();
        let answer = if options.scan { None } else { Some(source.replicate(options.follow)?) };
        match answer {
            Some(Replication::Granted { stream, offset }) => {
                let spool = Spool::start(stream, options.follow).map_err(|error| Failure {
                    code: ErrorCode::ImportFailed,
                    message: format!("cannot make a temporary file: {error}"),
                    next: "Name a directory in TMPDIR that has space for the source's RDB file.",
                })?;
                let mut input = BufReader::with_capacity(READ_LENGTH, spool);
                self.deadlines = HeldDeadlines::new(options.follow, self.ahead_ms);
                let began = Instant::now();
                let database = self.receive(&mut input, keys)?;
                if options.follow {
                    let progress = self.progress;
                    self.follower(database, offset).follow(&mut input, source, progress)?;
                }
                if options.follow && began.elapsed() > Duration::from_millis(NEAR_MS) {
                    self.warn(
                        "it took more than an hour, so keys may have expired here before a write \
                         of their last moment arrived: compare with --verify-only"
                            .into(),
                    );
                }
                return Ok(());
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
                "the source refuses PSYNC ({reason}), so it is read key by key: what is written \
                 meanwhile may be missed"
            )),
            None => {}
        }
        let ahead_ms = self.ahead_ms;
        self.copy("scan", keys, |loader| {
            databases.iter().try_for_each(|(database, _)| scan(source, *database, ahead_ms, loader))
        })
    }

    /// Loads the copy of a full resynchronisation. Returns the database of the writes after it.
    fn receive(&mut self, input: &mut BufReader<Spool>, keys: u64) -> Result<u64, Failure> {
        let head = line(input).map_err(|error| read_failed(&error))?;
        let size = head.strip_prefix('$').ok_or_else(|| refusal("PSYNC", &head))?;
        // A diskless transfer has no length, and ends with the mark that it announces.
        let mark = size.strip_prefix("EOF:").unwrap_or_default();
        let info =
            self.copy("replication", keys, |loader| read_file(input, &mut |it| loader.visit(it)))?;
        let mut end = vec![0; mark.len()];
        input.read_exact(&mut end).map_err(|error| read_failed(&error))?;
        if end != mark.as_bytes() {
            return Err(refusal("PSYNC", "the copy does not end with its mark"));
        }
        Ok(info.replication_database)
    }

    /// Loads the events that `feed` produces; `keys` is an estimate for the progress.
    fn copy<T>(
        &mut self,
        method: &'static str,
        keys: u64,
        feed: impl FnOnce(&mut Loader<'_>) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let (began, now_ms) = (Instant::now(), self.now_ms());
        self.writer.claim()?;
        self.progress.begin(Phase::Copying, keys);
        let mut loader = Loader::new(&mut self.writer, &mut self.deadlines, self.progress, now_ms);
        let result = feed(&mut loader)?;
        self.report.keys = loader.finish()?;
        self.report.copy_ms = began.elapsed().as_millis().try_into().unwrap_or(u64::MAX);
        self.report.method = Some(method);
        Ok(result)
    }

    const fn follower(&mut self, database: u64, offset: u64) -> Follower<'_> {
        let Self { writer, deadlines, is_shared, report, .. } = self;
        let (writes, is_shared) = (&mut report.writes, *is_shared);
        Follower { writer, deadlines, writes, is_shared, database, offset }
    }

    /// Leaves the cluster with its true deadlines and without the marker, as far as it can.
    fn finish(&mut self, copied: Result<(), Failure>) -> Result<(), Failure> {
        let mut result = copied;
        if self.writer.has_sent() || result.is_ok() {
            self.progress.begin(Phase::Finishing, 0);
            let released = self.deadlines.release_all(&mut self.writer, self.progress);
            result = result.and(released.and_then(|()| self.writer.finish()));
        }
        self.report.skipped = std::mem::take(&mut self.writer.skipped);
        for address in std::mem::take(&mut self.writer.silent) {
            self.warn(format!(
                "{address} stopped answering during the copy, and may write some strings again \
                 when it resumes: restart it if it still hangs, otherwise compare with \
                 --verify-only"
            ));
        }
        if self.writer.unanswered > 0 {
            self.warn(format!(
                "the replies to {} commands were lost with a node: each was executed once, but \
                 only --verify-only shows whether one was refused",
                self.writer.unanswered
            ));
        }
        result.map_err(|failure| match self.writer.has_sent() {
            true => Failure {
                code: ErrorCode::Unknown,
                message: format!(
                    "{}; the cluster may lack data, and is to be emptied before another import",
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
    if options.source.contains("://") {
        let password = env::var_os("REDISCLI_AUTH").filter(|password| !password.is_empty());
        return Source::at(&options.source, password.map(OsStringExt::into_vec), timeout).map(Some);
    }
    if options.follow || options.scan || options.verify || options.verify_only {
        return Err(Failure {
            code: ErrorCode::InvalidUsage,
            message: "only a server can be followed, scanned or compared, and no file".to_owned(),
            next: "Name it as redis://HOST:PORT; a redis-server started with the file will do.",
        });
    }
    Ok(None)
}

fn open(path: &str) -> Result<File, Failure> {
    File::open(path).map_err(|error| Failure {
        code: ErrorCode::ImportFailed,
        // A path with an at sign may be a URL without its scheme, and contain a password.
        message: format!("cannot read {}: {error}", path.rsplit('@').next().unwrap_or(path)),
        next: "Name an RDB file, or a server as redis://HOST:PORT.",
    })
}

/// Reads a database key by key, for a cluster whose clock is `ahead_ms` ahead of this machine's.
fn scan(
    source: &mut Source,
    database: u64,
    ahead_ms: i64,
    loader: &mut Loader<'_>,
) -> Result<(), Failure> {
    let mut cursor = 0;
    loop {
        let (keys, mut requests) = (source.page(database, &mut cursor)?, Requests::default());
        for key in &keys {
            requests.push(&[b"DUMP", key]);
            requests.push(&[b"PTTL", key]);
        }
        let replies = source.read(database, &requests)?;
        let now_ms = now_ms().saturating_add_signed(ahead_ms);
        for (key, replies) in keys.iter().zip(replies.chunks_exact(2)) {
            let (payload, deadline_ms) = match replies {
                [Value::Null, _] | [_, Value::Integer(-2)] => continue,
                [Value::Bulk(payload), Value::Integer(ttl)] => {
                    (payload, u64::try_from(*ttl).ok().map(|ttl| now_ms + ttl))
                }
                _ => {
                    let error = replies.iter().find(|reply| matches!(reply, Value::Error(_)));
                    let text = String::from_utf8_lossy(error.map(bytes).unwrap_or_default());
                    return Err(refusal("DUMP or PTTL", &text));
                }
            };
            loader.visit(Event::Key { database, key, deadline_ms })?;
            read_dump(payload, &mut |event| loader.visit(event))?;
        }
        if cursor == 0 {
            return Ok(());
        }
    }
}
