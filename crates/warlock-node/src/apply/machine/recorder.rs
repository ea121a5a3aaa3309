//! Observes the commands of the log: times and counts those of this node's clients, and writes the
//! lines for its monitors. The store calls it, and takes nothing from it. Each I/O worker has one
//! too, for the commands inside its compound reads.
//!
//! Reading the clock costs as much as a short command. Of such commands, the first of each name in
//! a proposal and then every sixteenth is timed, and stands for those in between.

use std::mem;

use warlock_paxos::{Instant, NodeId, Span};
use warlock_store::entry::{ConnectionId, User};
use warlock_store::{Context, Flag, Group, Lookups, Observed, Observer, Property};

use super::timesheet::Timesheet;
use crate::api::worker::Bulletin;
use crate::limits::{MONITORED_BATCH_MAX, SLOW_COMMANDS_NESTED};
use crate::scheduler::CostKey;
use crate::statistics::tally::{Tally, is_same};
use crate::statistics::words::{monitor_line, slow_words};
use crate::statistics::{CommandReport, Remarks, SlowCommand, times_all};

/// For so many further calls of a short command, the time of one stands.
const CALLS_PER_SAMPLE: u32 = 15;

/// Bytes of an error by which it is recognized in the reply of its script.
const ERROR_START: usize = 64;

#[derive(Debug)]
pub(crate) struct Recorder {
    clock: fn() -> Instant,
    /// Of the current proposal, if it is one of this node.
    remarks: Remarks,
    samples: Vec<Sample>,
    /// The commands of this node's client that have begun and not ended, the outermost first.
    open: Vec<Timing>,
    /// When the last exchange with a backing Redis began, and what each of its commands took.
    exchange: (Instant, Span),
    /// What the current entry has done. A script that is only tried is taken back.
    entry: Tally,
    /// How many slow commands there were before it.
    slow_before: usize,
    /// The last error that a script got. It counts unless it becomes the script's own reply.
    script_error: Option<Vec<u8>>,
    report: CommandReport,
    /// The scripts and heavy commands of the current entry, and when the first one began.
    measured: Option<(CostKey, Instant)>,
    /// The times of such entries, from whatever node.
    costs: Vec<(CostKey, Span)>,
    pub(super) timesheet: Timesheet,
    /// While there is a monitor.
    lines: Option<Lines>,
}

/// The last time of a short command.
#[derive(Debug)]
struct Sample {
    name: &'static str,
    took: Span,
    /// For how many more calls it stands.
    left: u32,
    /// The calls that it stands for, and that are in no tally yet.
    calls: u64,
}

#[derive(Clone, Copy, Debug)]
enum Timing {
    Since(Instant),
    /// It counts with the time of the sample at this place.
    Like(usize),
}

/// The lines for monitors that have not been handed to the workers.
#[derive(Debug, Default)]
struct Lines {
    bulletins: Vec<Bulletin>,
    bytes: usize,
    /// Both before the current entry.
    before: (usize, usize),
    /// The number of the node whose proposal is applied.
    node: u16,
    /// The database of the last command of the current transaction.
    transaction_db: Option<usize>,
}

impl Default for Recorder {
    fn default() -> Self {
        Self {
            clock: || Instant::from_nanos(0),
            remarks: Remarks::default(),
            samples: Vec::new(),
            open: Vec::new(),
            exchange: (Instant::from_nanos(0), Span::ZERO),
            entry: Tally::default(),
            slow_before: 0,
            script_error: None,
            report: CommandReport::default(),
            measured: None,
            costs: Vec::new(),
            timesheet: Timesheet::default(),
            lines: None,
        }
    }
}

impl Recorder {
    pub(crate) const fn set_clock(&mut self, clock: fn() -> Instant) {
        self.clock = clock;
    }

    /// Sets whether the next batch gets lines.
    pub(super) fn monitor(&mut self, is_monitored: bool) {
        self.lines = is_monitored.then(Lines::default);
    }

    /// Begins or continues a proposal of `node`. Those of this node have `remarks`.
    pub(super) fn begin_proposal(&mut self, node: NodeId, remarks: Option<&Remarks>) {
        if let Some(remarks) = remarks {
            self.remarks.clone_from(remarks);
        }
        if let Some(lines) = &mut self.lines {
            lines.node = node.number();
        }
        self.keep_entry();
    }

    /// Begins a compound read. It gets lines if its client comes with an address.
    pub(crate) fn begin_read(
        &mut self,
        slow_from: Option<Span>,
        peer: Option<(ConnectionId, String)>,
    ) {
        self.remarks.slow_from = slow_from;
        self.costs.clear();
        self.lines = peer.map(|peer| {
            self.remarks.peers = [peer].into();
            Lines::default()
        });
        self.keep_entry();
    }

    /// Ends a compound read that has this reply, and returns its slow commands.
    pub(crate) fn end_read(&mut self, reply: &[u8]) -> Vec<SlowCommand> {
        self.end_script(reply);
        mem::take(&mut self.report.slow)
    }

    /// Ends a proposal of this node, and returns what there is to say of it.
    pub(crate) fn take_report(&mut self) -> Option<CommandReport> {
        self.keep_entry();
        for sample in self.samples.drain(..).filter(|it| it.calls > 0) {
            self.report.tally.note_time(sample.name, sample.took, sample.calls);
        }
        (!self.report.tally.is_empty()).then(|| mem::take(&mut self.report))
    }

    /// The lines since the last call, if there are any. No entry may be under way.
    pub(crate) fn take_lines(&mut self) -> Option<Vec<Bulletin>> {
        let lines = self.lines.as_mut().filter(|it| !it.bulletins.is_empty())?;
        Some(mem::take(&mut lines.bulletins))
    }

    /// Makes final what the last entry has done.
    #[inline]
    fn keep_entry(&mut self) {
        if !self.entry.is_empty() {
            self.report.tally.include(&self.entry);
            self.entry.clear();
        }
        self.slow_before = self.report.slow.len();
        if let Some(lines) = &mut self.lines {
            lines.before = (lines.bulletins.len(), lines.bytes);
        }
    }

    #[inline]
    fn begin_timing(&mut self, command: &Observed<'_>) -> Timing {
        let name = command.spec.name_of(&command.request);
        let place = self.samples.iter().position(|it| is_same(it.name, name) && it.left > 0);
        match place.filter(|_| !command.spec.is_heavy(&command.request)) {
            Some(place) => {
                self.samples[place].left -= 1;
                Timing::Like(place)
            }
            None => Timing::Since((self.clock)()),
        }
    }

    /// Records the time of a command that was timed.
    fn note_time(&mut self, command: &Observed<'_>, name: &'static str, took: Span) {
        let Observed { spec, request, context, client, .. } = *command;
        self.entry.note_time(name, took, 1);
        let runs_others = spec.group == Group::Scripting
            || spec.wrapper.is_some()
            || spec.has(Property::ExecutesTransaction);
        if !(runs_others || spec.is_heavy(&request) || times_all(self.remarks.slow_from)) {
            let new = Sample { name, took, left: CALLS_PER_SAMPLE, calls: 0 };
            let old = match self.samples.iter().position(|it| is_same(it.name, name)) {
                Some(place) => Some(mem::replace(&mut self.samples[place], new)),
                None => {
                    self.samples.push(new);
                    None
                }
            };
            if let Some(old) = old.filter(|it| it.calls > 0) {
                self.report.tally.note_time(name, old.took, old.calls);
            }
        }
        let has_room =
            context == Context::TopLevel || self.report.slow.len() < SLOW_COMMANDS_NESTED;
        // As in Redis, a transaction has no entry beside those of its commands.
        if self.remarks.slow_from.is_some_and(|least| took >= least)
            && has_room
            && !spec.has(Property::ExecutesTransaction)
            && let Some(client) = client
        {
            let (connection, words) = (client.connection, slow_words(request));
            self.report.slow.push(SlowCommand { connection, words, took });
        }
    }

    /// Counts a command of a transaction or a script, which its worker has not seen.
    fn count_nested(&mut self, name: &'static str, context: Context, reply: &[u8]) {
        let (count, is_error) = (self.entry.count(name), reply.starts_with(b"-"));
        count.calls += 1;
        count.failed += u64::from(is_error);
        match is_error {
            true if context == Context::Script => self.note_script_error(&reply[1..]),
            true => self.entry.errors.note(reply),
            false => {}
        }
    }

    /// Counts the last error that a script got, unless that is its `reply`.
    fn end_script(&mut self, reply: &[u8]) {
        if let Some(error) = self.script_error.take()
            && !reply.strip_prefix(b"-").is_some_and(|text| text.starts_with(&error))
        {
            self.entry.errors.note(&error);
        }
    }

    fn note_script_error(&mut self, text: &[u8]) {
        let start = text[..text.len().min(ERROR_START)].trim_ascii_end();
        if let Some(earlier) = self.script_error.replace(start.to_vec()) {
            self.entry.errors.note(&earlier);
        }
    }
}

impl Observer for Recorder {
    fn switch_user(&mut self, user: Option<User>) {
        self.timesheet.switch(user, (self.clock)(), self.costs.drain(..));
    }

    fn begin(&mut self, command: &Observed<'_>) {
        if command.context == Context::TopLevel {
            self.keep_entry();
        }
        if let Some(key) = CostKey::of(command.spec, command.request)
            && command.context != Context::Script
        {
            let (earlier, began) = self.measured.unzip();
            let ahead = if command.is_sent_ahead { self.exchange.1 } else { Span::ZERO };
            self.measured =
                Some((key.after(earlier), began.unwrap_or_else(self.clock).before(ahead)));
        }
        if let Some(lines) = &mut self.lines {
            lines.begin(command, &self.remarks);
        }
        if command.client.is_some() {
            let timing = self.begin_timing(command);
            self.open.push(timing);
        }
    }

    fn end(&mut self, command: &Observed<'_>, reply: &[u8], lookups: Lookups) {
        let (name, context) = (command.spec.name_of(&command.request), command.context);
        if let Some(lines) =
            self.lines.as_mut().filter(|_| command.spec.has(Property::ExecutesTransaction))
        {
            lines.end_transaction(command, &self.remarks);
        }
        if let Some((key, began)) = self.measured.take_if(|_| context == Context::TopLevel) {
            self.costs.push((key, (self.clock)().since(began)));
        }
        match self.open.pop() {
            None => return,
            Some(Timing::Like(place)) if context == Context::TopLevel => {
                self.samples[place].calls += 1;
            }
            Some(Timing::Like(place)) => self.entry.note_time(name, self.samples[place].took, 1),
            Some(Timing::Since(began)) => {
                let ahead = if command.is_sent_ahead { self.exchange.1 } else { Span::ZERO };
                let took = (self.clock)().since(began).plus(ahead);
                self.note_time(command, name, took);
            }
        }
        self.entry.lookups.include(lookups);
        if context != Context::Script {
            self.end_script(reply);
        }
        if context != Context::TopLevel {
            self.count_nested(name, context, reply);
        }
    }

    fn refuse(&mut self, name: Option<&'static str>, error: &str) {
        self.entry.note_rejection(name);
        self.note_script_error(error.as_bytes());
    }

    fn take_back(&mut self) {
        self.entry.clear();
        self.script_error = None;
        self.report.slow.truncate(self.slow_before);
        if let Some(lines) = &mut self.lines {
            lines.bulletins.truncate(lines.before.0);
            lines.bytes = lines.before.1;
        }
    }

    fn begin_exchange(&mut self) {
        self.exchange.0 = (self.clock)();
    }

    fn end_exchange(&mut self, commands: usize) {
        let took = (self.clock)().since(self.exchange.0);
        self.exchange.1 = Span::from_nanos(took.nanos() / commands.max(1) as u64);
    }
}

impl Lines {
    /// Shows a command that begins. The worker of a client of this node has shown its `MULTI`.
    #[cold]
    fn begin(&mut self, command: &Observed<'_>, remarks: &Remarks) {
        let Observed { spec, request, db, context, client, .. } = *command;
        if spec.has(Property::ExecutesTransaction) || self.bytes > MONITORED_BATCH_MAX {
            return;
        }
        let source = self.source(command, remarks);
        let is_first = context == Context::Transaction && self.transaction_db.replace(db).is_none();
        if is_first && client.is_none() {
            self.push(format!("[{db} {source}] \"MULTI\"").into_bytes());
        }
        if !spec.specific(&request).unwrap_or(spec).has_flag(Flag::Admin) {
            self.push(monitor_line(db, &source, request));
        }
    }

    /// Shows `EXEC`, unless the transaction is one of another node that was not executed.
    #[cold]
    fn end_transaction(&mut self, command: &Observed<'_>, remarks: &Remarks) {
        if let Some(db) = self.transaction_db.take().or(command.client.map(|_| 0)) {
            self.push(format!("[{db} {}] \"EXEC\"", self.source(command, remarks)).into_bytes());
        }
    }

    /// The log has no addresses, so a client of another node goes by the name of that. Libraries
    /// expect a port.
    fn source(&self, command: &Observed<'_>, remarks: &Remarks) -> String {
        match command.client.and_then(|it| remarks.peers.get(&it.connection)) {
            _ if command.context == Context::Script => "lua".to_owned(),
            Some(peer) => peer.clone(),
            None => format!("n{}:0", self.node),
        }
    }

    fn push(&mut self, line: Vec<u8>) {
        if self.bytes <= MONITORED_BATCH_MAX {
            self.bytes += line.capacity() + size_of::<Bulletin>();
            self.bulletins.push(match self.bytes <= MONITORED_BATCH_MAX {
                true => Bulletin::Monitored(line),
                false => Bulletin::MonitorsOverrun,
            });
        }
    }
}

#[cfg(test)]
mod tests;
