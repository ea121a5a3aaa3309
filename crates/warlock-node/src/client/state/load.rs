//! What a command or a transaction asks of the log, as far as this node can tell beforehand.

use warlock_resp::Request;
use warlock_store::{Class, CommandSpec, Feature, Reader, Work};

/// The load of one entry of the log. That of a transaction is the sum of its commands.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Load {
    /// An upper bound on its length in the log, in bytes.
    pub(crate) length: usize,
    /// How many of its commands may do more than their words name.
    pub(crate) heavy_commands: usize,
    pub(crate) work: Work,
    pub(crate) effect: Effect,
    pub(crate) reply: ReplySize,
}

/// How well the local state and the words of a command tell the size of the values after it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Effect {
    #[default]
    Known,
    /// A script may make a value larger, within its budget.
    Scripted,
    /// A key may get a value of any size, as by `RENAME`.
    Unknown,
}

/// Before feature version 4, commands in flight are executed together however long their replies
/// are. From then on the state pauses the connection, and every reply counts as short.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ReplySize {
    #[default]
    Short,
    /// It has a value that is short now.
    OfValue,
    Long,
}

impl Load {
    /// The load of a request by itself. A read counts as no work.
    #[inline]
    pub(crate) fn of(spec: &CommandSpec, request: Request<'_>, db: u8, store: &Reader) -> Self {
        let is_write = |spec: &CommandSpec| spec.class_of(&request) == Class::Write;
        Self::estimate(spec, request, db, store, is_write(spec))
    }

    /// The load of a request in a transaction, where every node executes the reads too.
    pub(crate) fn of_queued(
        spec: &CommandSpec,
        request: Request<'_>,
        db: u8,
        store: &Reader,
    ) -> Self {
        Self::estimate(spec, request, db, store, true)
    }

    /// The load of an entry that is no command on data.
    pub(crate) fn of_length(length: usize) -> Self {
        Self { length, ..Self::default() }
    }

    /// Whether it has a script or a heavy command.
    #[inline]
    pub(crate) fn is_costly(&self) -> bool {
        self.heavy_commands > 0 || self.effect == Effect::Scripted
    }

    pub(crate) fn add(&mut self, other: Self) {
        self.length += other.length;
        self.heavy_commands += other.heavy_commands;
        self.work.add(other.work);
        self.effect = self.effect.max(other.effect);
        self.reply = self.reply.max(other.reply);
    }

    #[inline]
    fn estimate(
        spec: &CommandSpec,
        request: Request<'_>,
        db: u8,
        store: &Reader,
        counts_work: bool,
    ) -> Self {
        const ARGUMENT_HEAD: usize = 16;
        let length = request.args().map(|argument| argument.len() + ARGUMENT_HEAD).sum();
        let (spec, request) = spec.innermost(&request).unwrap_or((spec, request));
        let is_heavy = spec.is_heavy(&request);
        let work = match is_heavy && counts_work {
            true => store.work(db, spec, request),
            false => Work::default(),
        };
        let effect = match spec.runs_script() {
            _ if work.is_unbounded || spec.moves_value() => Effect::Unknown,
            true => Effect::Scripted,
            false => Effect::Known,
        };
        let is_long = || names_long_value(spec, request, db, store);
        let reply = match () {
            () if store.has(Feature::Postponement) => ReplySize::Short,
            () if spec.class == Class::Read && is_long() => ReplySize::Long,
            () if !spec.returns_value(&request) => ReplySize::Short,
            () if is_long() => ReplySize::Long,
            () => ReplySize::OfValue,
        };
        Self { length, heavy_commands: is_heavy.into(), work, effect, reply }
    }
}

fn names_long_value(spec: &CommandSpec, request: Request<'_>, db: u8, store: &Reader) -> bool {
    store.has_long(db) && spec.keys_named(&request).into_iter().any(|key| store.is_long(db, key))
}
