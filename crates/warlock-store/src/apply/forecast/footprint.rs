//! Marks what the entries of one batch name, and bounds how much they add to the data.
//!
//! What is not understood may change everything.

use warlock_data::base::limits::{
    KEPT_REPLY_LENGTH, PARTS, POSTPONED_MARKED_LENGTH, POSTPONED_MARKED_MAX,
};
use warlock_data::base::placement::Hasher;
use warlock_data::log::directive::Directive;
use warlock_data::log::entry::{self, Entries, Head, Kind};
use warlock_data::log::transaction::Stop;
use warlock_keyspace::features::clients::postponed;
use warlock_keyspace::features::eviction::victims;
use warlock_keyspace::keyspace::Keyspace;
use warlock_keyspace::keyspace::clients::postponed::Cause;
use warlock_keyspace::keyspace::pending::{Area, Marks, Name};
use warlock_resp::{Request, RequestSpans, decimal};

use crate::apply::reader::Reader;
use crate::commands::spec::{
    Class, CommandSpec, Group, Growth, LockTarget, Property, ScriptName, Wrapper,
};

/// The footprint of one batch, while it is entered into the marks.
pub(crate) struct Footprint<'a> {
    reader: &'a Reader,
    marks: &'a Marks,
    /// Present if the applier holds no lock, so that a look at the state cannot wait.
    keyspace: Option<&'a Keyspace>,
    hasher: Hasher,
    /// The slot after that of the batch.
    mark: u64,
    growth: u64,
}

impl<'a> Footprint<'a> {
    pub(crate) fn new(
        (reader, marks): (&'a Reader, &'a Marks),
        keyspace: Option<&'a Keyspace>,
        mark: u64,
    ) -> Self {
        Self { reader, marks, keyspace, hasher: reader.shared.hasher(), mark, growth: BATCH_GROWTH }
    }

    pub(crate) fn add(&mut self, head: Head, request: Request<'_>, part_name_length: usize) {
        match head.kind {
            Kind::Command(_) => self.command(request),
            Kind::Transaction => self.transaction(request.arg(1).unwrap_or_default()),
            Kind::Directive => {
                self.grow_by_words(request);
                self.directive(Directive::parse(&request), part_name_length);
            }
        }
    }

    /// Adds the postponed entries that any batch may execute: those that are not paused.
    pub(super) fn add_postponed(&mut self, keyspace: &Keyspace) {
        let (all, mut spans) = (&keyspace.state.clients.postponed, RequestSpans::default());
        let waiting = all.holds().filter(|(_, hold)| hold.cause != Cause::Paused);
        let entries = waiting.flat_map(|(client, _)| all.of(client).map(move |it| (client, it.0)));
        for (count, entry) in entries.enumerate() {
            let stored = postponed::read(keyspace, entry, POSTPONED_MARKED_LENGTH);
            let encoded = stored.as_ref().filter(|_| count < POSTPONED_MARKED_MAX);
            match encoded.and_then(|(_, bytes)| Entries::new(bytes).next(&mut spans)) {
                Some(Ok((head, request))) => self.add(head, request, 0),
                Some(Err(_)) | None => return self.area(Area::Rules),
            }
        }
    }

    /// The most bytes that the entries add to the data, apart from feeds and blocked clients.
    pub(crate) const fn growth(&self) -> u64 {
        self.growth
    }

    fn directive(&mut self, directive: Directive<'_>, part_name_length: usize) {
        match directive {
            Directive::Limit(_)
            | Directive::Size(_)
            | Directive::Configure(_)
            | Directive::Admin(_)
            | Directive::Resume(_)
            | Directive::Modules(_) => self.area(Area::Rules),
            Directive::Evict(named) => {
                victims::decode(named).for_each(|((_, hash), _)| self.name(Name::Key(hash)));
            }
            Directive::Run(names) => {
                self.growth = u64::MAX;
                if self.long_command(names.get(..part_name_length).unwrap_or(names)).is_none() {
                    self.area(Area::Rules);
                }
            }
            // Some of these let blocked clients be served, which is an indirect effect.
            Directive::Keep(_)
            | Directive::Drop(_)
            | Directive::Reset(_)
            | Directive::Address(_)
            | Directive::Track
            | Directive::Watch(_)
            | Directive::TimeOut(_)
            | Directive::Unblock(_)
            | Directive::Cancel(_)
            | Directive::Present
            | Directive::Relayed
            | Directive::Alive(_)
            | Directive::Absent(_)
            | Directive::Awaited(_)
            | Directive::Overdue(_)
            | Directive::Nothing => {}
        }
    }

    /// Marks a command that came in parts, if the beginning of its first part tells enough.
    fn long_command(&self, first_part: &[u8]) -> Option<()> {
        let mut scope = self.keyspace?.view(PARTS);
        let part = scope.string(scope.key(first_part)).ok()??;
        let start: Vec<&[u8]> = part.parts(0..part.len().min(LOOKED_AT)).collect();
        let start = start.concat();
        let (Head { kind: Kind::Command(_), .. }, words) = entry::beginning(&start)? else {
            return None;
        };
        let mut words = &words[..];
        let mut spec = self.reader.lookup(words.first()?)?;
        while let Some(wrapper) = spec.wrapper {
            words = words.get(wrapper.length()..)?;
            spec = self.reader.lookup(words.first()?)?;
        }
        match words.get(1) {
            _ if spec.class == Class::Read || spec.group == Group::PubSub => {}
            Some(key) if spec.is_confined_to_keys() && spec.has_one_key() => self.key(key),
            Some(_) | None => {
                self.all_data();
                self.area(Area::Scripts);
            }
        }
        Some(())
    }

    fn transaction(&mut self, parts: &[u8]) {
        let (mut entries, mut spans) = (Entries::new(parts), RequestSpans::default());
        while let Some(part) = entries.next(&mut spans) {
            let Ok((head, request)) = part else { return self.area(Area::Rules) };
            match (head.kind, Stop::parse(request)) {
                (Kind::Command(_), _) => self.command(request),
                (_, Some(Stop::Once(_))) => self.grow(KEPT_REPLY_LENGTH as u64 + ITEM_GROWTH),
                (
                    _,
                    Some(
                        Stop::Look
                        | Stop::Count
                        | Stop::Speak(_)
                        | Stop::Track
                        | Stop::Refuse(_)
                        | Stop::Commit(_),
                    ),
                ) => {
                    self.grow_by_words(request);
                }
                (_, Some(Stop::Act(_)) | None) => self.area(Area::Rules),
            }
        }
    }

    fn command(&mut self, mut request: Request<'_>) {
        self.grow_by_words(request);
        let mut found = self.reader.lookup(request.name());
        while let Some(wrapper) = found.and_then(|it| it.wrapper) {
            request = wrapper.inner(request);
            if request.is_empty() {
                return;
            }
            if wrapper != Wrapper::Guard {
                self.grow(KEPT_REPLY_LENGTH as u64 + ITEM_GROWTH);
            }
            found = self.reader.lookup(request.name());
        }
        let Some(spec) = found else { return self.all_data() };
        match (spec.class, spec.group) {
            (Class::Read | Class::Connection(_), _) | (_, Group::PubSub) => {}
            (_, Group::Lock) => self.lock_command(spec, request),
            (_, Group::Scripting) => self.script(spec, request),
            (_, Group::Etcd) => self.etcd_command(spec, request),
            _ if spec.is_confined_to_keys() => self.write(spec, request),
            _ => self.all_data(),
        }
    }

    fn write(&mut self, spec: &CommandSpec, request: Request<'_>) {
        let has_keys = spec.visit_keys(request, |key, may_change| {
            if may_change {
                self.key(key);
            }
        });
        if !has_keys {
            self.all_data();
        }
        self.grow(match (spec.routing.growth, spec.group) {
            (Some(Growth::None), _) | (None, Group::String) => 0,
            (Some(Growth::Item), _)
            | (None, Group::Hash | Group::List | Group::Set | Group::SortedSet)
            | (None, Group::Geo | Group::Stream | Group::HyperLogLog) => ITEM_GROWTH,
            (Some(Growth::Unbounded) | None, _) => u64::MAX,
        });
    }

    /// What a command does to other locks than those it names, it does by way of claims that wait
    /// or have several names. A read that finds such a claim waits for all batches.
    fn lock_command(&mut self, spec: &CommandSpec, request: Request<'_>) {
        self.grow(ITEM_GROWTH);
        let first = request.arg(1).unwrap_or_default();
        let session = || Name::Session(decimal::parse(first).unwrap_or(0).cast_unsigned());
        match spec.routing.target {
            Some(LockTarget::NewSession) => {}
            Some(LockTarget::Session) => self.name(session()),
            Some(LockTarget::EndingSession) => {
                self.name(session());
                self.area(Area::SessionKeys);
            }
            // Forcing an etcd lock ends a lease that the request does not name.
            Some(LockTarget::Lock)
                if spec.has(Property::Audited)
                    && request.arg(3).is_some_and(|it| it.eq_ignore_ascii_case(b"ETCD")) =>
            {
                self.grow(u64::MAX);
                self.all_data();
            }
            Some(LockTarget::Claim | LockTarget::Lock) => {
                let others = request.args().skip_while(|it| !it.eq_ignore_ascii_case(b"ALSO"));
                for name in others.chain([first]) {
                    self.name(Name::Lock(self.hasher.hash(name)));
                }
            }
            _ => self.all_data(),
        }
    }

    /// A lease does not name its session, so a read that finds such a session depends on the area.
    fn etcd_command(&mut self, spec: &CommandSpec, request: Request<'_>) {
        self.area(Area::Etcd);
        // A deletion adds to the history for each key, and a kept value is stored again.
        let keeps = request.args().any(|word| word.eq_ignore_ascii_case(b"KEEPVALUE"));
        self.grow(if keeps || spec.is_heavy(&request) { u64::MAX } else { ITEM_GROWTH });
        if spec.routing.target == Some(LockTarget::Lease) {
            self.area(Area::SomeSession);
            if request.arg(1).is_some_and(|verb| verb.eq_ignore_ascii_case(b"REVOKE")) {
                self.area(Area::SessionKeys);
            }
        }
    }

    /// A script may write keys that it does not declare.
    fn script(&self, spec: &CommandSpec, request: Request<'_>) {
        if matches!(spec.routing.script, None | Some(ScriptName::Source)) {
            self.area(Area::Scripts);
        }
        // A SHA-1 always stands for the same flags, whereas a function may be replaced.
        let is_known_to_read = || {
            let matters = self.marks.of_area(Area::Data) < self.mark;
            let may_look =
                self.keyspace.is_some() && spec.writing_script() == Some(ScriptName::Sha);
            matters && may_look && self.reader.only_reads(spec, &request)
        };
        if spec.runs_script() && !spec.only_reads(&request) && !is_known_to_read() {
            self.all_data();
        }
    }

    /// Every read of data waits, so it does not matter what else the command would lead to before
    /// it is applied.
    fn all_data(&self) {
        self.area(Area::Data);
    }

    fn area(&self, area: Area) {
        self.marks.raise_area(area, self.mark);
    }

    fn key(&self, key: &[u8]) {
        self.name(Name::Key(self.hasher.hash(key)));
    }

    fn name(&self, name: Name) {
        self.marks.raise(name, self.mark);
    }

    fn grow_by_words(&mut self, request: Request<'_>) {
        self.grow(request.args().map(|word| WORD_GROWTH + BYTE_GROWTH * word.len() as u64).sum());
    }

    const fn grow(&mut self, bytes: u64) {
        self.growth = self.growth.saturating_add(bytes);
    }
}

/// Bytes at the start of a long command in which its key is looked for.
const LOOKED_AT: usize = 4096;

/// What a batch adds by itself, such as the records of nodes and of locks that end.
const BATCH_GROWTH: u64 = 1024;

/// What a word and each of its bytes add at most: a member may be stored in several indexes.
const WORD_GROWTH: u64 = 128;
const BYTE_GROWTH: u64 = 6;

/// What a command adds when a small value takes the encoding of a large one.
const ITEM_GROWTH: u64 = 20 * 1024;
