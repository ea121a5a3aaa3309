//! Runs the compound reads of one I/O worker, and records the commands inside them.

use std::mem;

use warlock_paxos::Span;
use warlock_resp::{ReplyWriter, Request};
use warlock_store::{
    Asking, CommandSpec, Compound, CompoundReader, Observer, Outlook, ReadOutcome, Reader,
};

use crate::api::worker::Bulletin;
use crate::apply::machine::recorder::Recorder;
use crate::client::front::Front;
use crate::statistics::SlowCommand;
use crate::statistics::turn::Stats;

/// Answers scripts and transactions that change nothing.
#[derive(Debug)]
pub(crate) struct Compounds {
    reader: CompoundReader,
    /// Commands that take so long belong into the slow log.
    slow_from: Option<Span>,
    /// The recorder may have something for the statistics.
    has_news: bool,
    answered: u64,
}

impl Compounds {
    pub(super) fn new(store: &Reader, front: &Front) -> Self {
        let mut recorder = Recorder::default();
        recorder.set_clock(front.surroundings.stopwatch());
        let reader = store.compound_reader(Some(Box::new(recorder)));
        Self { reader, slow_from: None, has_news: false, answered: 0 }
    }

    pub(super) const fn set_slow_from(&mut self, slow_from: Option<Span>) {
        self.slow_from = slow_from;
    }

    /// Whether a script, or a command of a transaction, is worth trying.
    pub(crate) fn admits(&mut self, spec: &CommandSpec, request: Request<'_>) -> bool {
        self.reader.admits(spec, &request)
    }

    /// Tries a read. One that is done has to be [kept](Self::keep) or [taken
    /// back](Self::take_back). `peer` is the address of the client, while there is a monitor.
    pub(crate) fn read(
        &mut self,
        compound: Compound<'_>,
        (asking, outlook): (&Asking<'_>, Option<&Outlook<'_>>),
        peer: Option<String>,
        reply: &mut ReplyWriter<'_>,
    ) -> ReadOutcome {
        let (slow_from, peer) = (self.slow_from, peer.map(|it| (asking.client.connection, it)));
        self.recorder().begin_read(slow_from, peer);
        self.reader.read_beside(compound, asking, outlook, reply)
    }

    /// Has the scripts of the next read gather the keys that they read.
    pub(crate) fn gather_keys(&mut self) {
        self.reader.gather_keys();
    }

    pub(crate) fn take_keys(&mut self) -> Vec<u64> {
        self.reader.take_keys()
    }

    /// Counts the last read, which has this reply. Returns its slow commands.
    pub(crate) fn keep(&mut self, reply: &[u8]) -> Vec<SlowCommand> {
        (self.has_news, self.answered) = (true, self.answered + 1);
        self.recorder().end_read(reply)
    }

    pub(crate) fn take_back(&mut self) {
        self.recorder().take_back();
    }

    /// What monitors are shown of the commands inside the last read.
    pub(crate) fn take_lines(&mut self) -> Vec<Bulletin> {
        self.recorder().take_lines().unwrap_or_default()
    }

    /// Moves the counts of the commands inside the reads to `stats`.
    pub(super) fn report(&mut self, stats: &mut Stats) {
        if mem::take(&mut self.has_news)
            && let Some(report) = self.recorder().take_report()
        {
            stats.include(&report.tally);
        }
    }

    pub(super) const fn take_answered(&mut self) -> u64 {
        mem::replace(&mut self.answered, 0)
    }

    fn recorder(&mut self) -> &mut Recorder {
        self.reader.observer().expect("the reader was made with one")
    }
}
