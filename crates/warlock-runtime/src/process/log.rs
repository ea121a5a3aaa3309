//! The log on standard error, as text or JSON.
//!
//! Lines are written by a thread of their own: a full pipe behind standard error must not stop the
//! core, so lines that do not fit are dropped and counted. No line ever holds a client's key or
//! value.

use std::fmt;
use std::io::{self, IsTerminal, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::Duration;

use parking_lot::Mutex;
use serde_json::{Map, Value};
use tracing::field::{Field, Visit};
use tracing::level_filters::LevelFilter;
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::filter::Targets;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::{FormatTime, SystemTime};
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields, MakeWriter};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::registry::LookupSpan;
use tracing_subscriber::{Registry, reload};
use warlock_paxos::NodeId;
use warlock_resp::text::{escape, escape_json};
use warlock_settings::{LogFormat, LogLevel, LogSettings};

use super::journal;

/// Lines that wait for standard error; more are dropped.
const LINES_WAITING_MAX: usize = 4096;

/// How long the end of the process waits for lines to be written.
const FLUSH_TIME_MAX: Duration = Duration::from_secs(1);

/// The node that each line names; the log is one for the whole process.
static NODE: AtomicU16 = AtomicU16::new(0);

/// The level in force, and what changes it. `None` until the log has started.
static LEVEL: Mutex<Option<(LogLevel, reload::Handle<Targets, Registry>)>> = Mutex::new(None);

/// The level in force.
pub fn level() -> LogLevel {
    LEVEL.lock().as_ref().map_or(LogLevel::Info, |it| it.0)
}

/// Whether this process has a log. Only a node has; other commands write to standard error.
pub(crate) fn is_started() -> bool {
    LEVEL.lock().is_some()
}

/// Changes the level for all threads.
pub fn set_level(level: LogLevel) {
    if let Some((current, filter)) = &mut *LEVEL.lock()
        && filter.reload(targets(level)).is_ok()
    {
        *current = level;
    }
}

/// Sets the node id of later lines. The data directory may have another id than the settings.
pub fn name(node: NodeId) {
    NODE.store(node.number(), Ordering::Relaxed);
}

/// Logs `reason` and ends the process at once, from any thread.
pub fn fatal(reason: &dyn fmt::Display) -> ! {
    tracing::error!("{reason}");
    linger();
    std::process::exit(warlock_errors::DaemonExit::Failed.code().into())
}

/// Gives the log's thread time for the last lines, where there is no handle to wait for it.
pub(crate) fn linger() {
    std::thread::sleep(FLUSH_TIME_MAX / 10);
}

/// Keeps the log running; dropping it writes what still waits.
pub struct Log(SyncSender<Item>);

enum Item {
    Line(Vec<u8>),
    Flush(SyncSender<()>),
}

impl Log {
    pub fn start(settings: &LogSettings, node: NodeId) -> io::Result<Self> {
        name(node);
        let (queue, items) = sync_channel(LINES_WAITING_MAX);
        let lost = Arc::new(AtomicU64::new(0));
        let pipe = Pipe { queue: queue.clone(), lost: Arc::clone(&lost) };
        std::thread::Builder::new().name("log".into()).spawn(move || write(&items, &lost))?;
        let colours = io::stderr().is_terminal() && std::env::var_os("NO_COLOR").is_none();
        let layer = tracing_subscriber::fmt::layer()
            .event_format(Line(settings.format))
            .with_ansi(colours && settings.format == LogFormat::Text)
            .with_writer(pipe);
        let (filter, handle) = reload::Layer::new(targets(settings.level));
        let subscriber = tracing_subscriber::registry().with(filter).with(layer);
        // A second start in one process, as in tests, keeps the first log.
        if tracing::subscriber::set_global_default(subscriber).is_ok() {
            *LEVEL.lock() = Some((settings.level, handle));
        }
        Ok(Self(queue))
    }
}

impl Drop for Log {
    fn drop(&mut self) {
        let (done, written) = sync_channel(1);
        if self.0.try_send(Item::Flush(done)).is_ok() {
            // The reader of standard error may have stalled.
            let _ = written.recv_timeout(FLUSH_TIME_MAX);
        }
    }
}

/// Libraries may warn; details are Warlock's own.
fn targets(level: LogLevel) -> Targets {
    let level = match level {
        LogLevel::Error => LevelFilter::ERROR,
        LogLevel::Warn => LevelFilter::WARN,
        LogLevel::Info => LevelFilter::INFO,
        LogLevel::Debug => LevelFilter::DEBUG,
        LogLevel::Trace => LevelFilter::TRACE,
    };
    Targets::new().with_default(level.min(LevelFilter::WARN)).with_target("warlock", level)
}

fn write(items: &Receiver<Item>, lost: &AtomicU64) {
    let mut stderr = io::stderr();
    while let Ok(item) = items.recv() {
        // A failure to write the log cannot be reported anywhere.
        match item {
            Item::Line(line) => _ = stderr.write_all(&line),
            Item::Flush(done) => _ = done.try_send(()),
        }
        let count = lost.swap(0, Ordering::Relaxed);
        if count > 0 {
            let priority = journal::prefix(Level::WARN);
            let _ = writeln!(stderr, "{priority}... {count} log lines were dropped here");
        }
    }
}

/// Where the formatter leaves a finished line.
#[derive(Clone)]
struct Pipe {
    queue: SyncSender<Item>,
    lost: Arc<AtomicU64>,
}

impl MakeWriter<'_> for Pipe {
    type Writer = Self;

    fn make_writer(&self) -> Self {
        self.clone()
    }
}

impl Write for Pipe {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        if self.queue.try_send(Item::Line(line.to_vec())).is_err() {
            self.lost.fetch_add(1, Ordering::Relaxed);
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Formats one event as one line.
struct Line(LogFormat);

impl<S, N> FormatEvent<S, N> for Line
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(
        &self,
        _: &FmtContext<'_, S, N>,
        mut writer: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        let mut time = String::new();
        SystemTime.format_time(&mut Writer::new(&mut time))?;
        let mut fields = Fields::default();
        event.record(&mut fields);
        let level = *event.metadata().level();
        let part = part(event.metadata().target());
        let node = NodeId::new(NODE.load(Ordering::Relaxed));
        writer.write_str(journal::prefix(level))?;
        match self.0 {
            LogFormat::Text => {
                let (on, off) = if writer.has_ansi_escapes() { colours(level) } else { ("", "") };
                write!(writer, "{time} {on}{level:5}{off} {node} {part:8} ")?;
                fields.write_text(&mut writer)
            }
            LogFormat::Json => {
                let line = fields.into_json(&time, level, node, part).to_string();
                writeln!(writer, "{}", escape_json(&line))
            }
        }
    }
}

/// The `part` of a line: `peer` for `warlock_runtime::peer::dial`. Operators filter by it, so a
/// module keeps the name under which a release logged it.
fn part(target: &str) -> &str {
    let within = |name| target.strip_prefix(name);
    let module = within("warlock_runtime::").or_else(|| within("warlock_daemon::"));
    let mut path = module.unwrap_or(target).split("::");
    match (path.next().unwrap_or(target), path.next()) {
        ("backend", Some("redis")) => "side",
        ("backend" | "cluster" | "daemon" | "runtime", _) => "core",
        ("resp", _) => "front",
        ("warlock_apps", Some("local")) => "gateway",
        ("warlock_apps", _) => "warlock_gateway",
        ("cli", _) => "warlockd",
        ("process", Some("systemd")) => "service",
        ("process", Some(part)) | (part, _) => part,
    }
}

fn colours(level: Level) -> (&'static str, &'static str) {
    let on = match level {
        Level::ERROR => "\x1b[31m",
        Level::WARN => "\x1b[33m",
        Level::INFO => "\x1b[32m",
        _ => "\x1b[2m",
    };
    (on, "\x1b[0m")
}

#[derive(Default)]
struct Fields {
    message: String,
    others: Vec<(&'static str, Value)>,
}

impl Fields {
    fn put(&mut self, field: &Field, value: Value) {
        if field.name() == "message" {
            self.message = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        } else {
            self.others.push((field.name(), value));
        }
    }

    fn write_text(&self, writer: &mut Writer<'_>) -> fmt::Result {
        writer.write_str(&escape(&self.message))?;
        for (name, value) in &self.others {
            write!(writer, " {name}=")?;
            match value.as_str().filter(|text| is_word(text)) {
                Some(word) => writer.write_str(word)?,
                // JSON quotes and escapes what is not a plain word.
                None => writer.write_str(&escape_json(&value.to_string()))?,
            }
        }
        writeln!(writer)
    }

    fn into_json(self, time: &str, level: Level, node: NodeId, part: &str) -> Value {
        // Lines that are about another node name that in a field of their own.
        let rename = |name| if name == "node" { "member" } else { name };
        let mut line: Map<_, _> =
            self.others.into_iter().map(|(name, value)| (rename(name).into(), value)).collect();
        line.insert("time".into(), time.into());
        line.insert("level".into(), level.as_str().to_lowercase().into());
        line.insert("node".into(), node.number().into());
        line.insert("part".into(), part.into());
        line.insert("message".into(), self.message.into());
        Value::Object(line)
    }
}

impl Visit for Fields {
    fn record_f64(&mut self, field: &Field, value: f64) {
        self.put(field, value.into());
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.put(field, value.into());
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.put(field, value.into());
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.put(field, value.into());
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.put(field, value.into());
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.put(field, format!("{value:?}").into());
    }
}

/// Whether `text` can stand without quotes.
fn is_word(text: &str) -> bool {
    !text.is_empty() && text.chars().all(|c| c.is_ascii_graphic() && c != '"')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Clone, Default)]
    struct Sink(Arc<Mutex<Vec<u8>>>);

    impl Write for Sink {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.lock().extend_from_slice(bytes);
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    /// What is logged in `body`, without the times.
    fn logged(format: LogFormat, level: LogLevel, body: fn()) -> String {
        name(NodeId::new(2));
        let sink = Sink::default();
        let writer = sink.clone();
        let layer = tracing_subscriber::fmt::layer()
            .event_format(Line(format))
            .with_ansi(false)
            .with_writer(move || writer.clone());
        let subscriber = tracing_subscriber::registry().with(layer).with(targets(level));
        tracing::subscriber::with_default(subscriber, body);
        String::from_utf8(sink.0.lock().clone()).unwrap()
    }

    #[test]
    fn text_lines_have_fixed_columns_and_quoted_fields() {
        let text = logged(LogFormat::Text, LogLevel::Info, || {
            tracing::info!(
                target: "warlock_runtime::peer::dial",
                peer = %NodeId::new(3), count = 7, reason = "no answer", "lost"
            );
        });
        let (time, rest) = text.split_once(' ').unwrap();
        assert!(time.ends_with('Z') && time.starts_with("20"), "{time}");
        assert_eq!(rest, "INFO  n2 peer     lost peer=n3 count=7 reason=\"no answer\"\n");
    }

    #[test]
    fn json_lines_are_objects() {
        let text = logged(LogFormat::Json, LogLevel::Info, || {
            let (slot, node) = (7_u64, NodeId::new(3));
            tracing::warn!(target: "warlock_daemon::daemon", slot, ok = false, %node, "a \"b\"\n");
        });
        let mut line: Map<String, Value> = serde_json::from_str(&text).unwrap();
        assert!(line.remove("time").is_some());
        assert_eq!(
            Value::Object(line),
            serde_json::json!({
                "level": "warn", "node": 2, "part": "core", "message": "a \"b\"\n", "slot": 7,
                "ok": false, "member": "n3"
            })
        );
    }

    #[test]
    fn foreign_text_cannot_forge_lines() {
        let text = logged(LogFormat::Text, LogLevel::Info, || {
            tracing::info!(target: "warlock", reason = "x\nERROR n1 fake\x1b[2J", "a\nb");
        });
        assert_eq!(text.lines().count(), 1, "{text}");
        assert!(!text.contains('\x1b'), "{text}");
    }

    #[test]
    fn level_selects_what_is_logged() {
        let events = || {
            tracing::error!(target: "warlock_daemon", "e");
            tracing::info!(target: "warlock_daemon", "i");
            tracing::debug!(target: "warlock_daemon", "d");
            tracing::info!(target: "library", "foreign");
        };
        let lines = |level| logged(LogFormat::Text, level, events).lines().count();
        assert_eq!(lines(LogLevel::Error), 1);
        assert_eq!(lines(LogLevel::Info), 2);
        assert_eq!(lines(LogLevel::Debug), 3);
        assert_eq!(lines(LogLevel::Trace), 3);
    }

    #[test]
    fn lines_beyond_the_queue_are_counted() {
        let (queue, items) = sync_channel(1);
        let lost = Arc::new(AtomicU64::new(0));
        let mut pipe = Pipe { queue, lost: Arc::clone(&lost) };
        pipe.write_all(b"one").unwrap();
        pipe.write_all(b"two").unwrap();
        assert_eq!(lost.load(Ordering::Relaxed), 1);
        assert!(matches!(items.try_recv(), Ok(Item::Line(line)) if line == b"one"));
    }
}
