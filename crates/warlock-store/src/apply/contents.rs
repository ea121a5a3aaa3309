//! Looks at the commands of an entry before it is executed.

use warlock_data::base::placement::Hasher;
use warlock_data::base::version::Version;
use warlock_data::log::directive::Directive;
use warlock_data::log::entry::{Arrival, Entries, EntryId, Head, Kind};
use warlock_data::log::transaction::{Registration, Stop, parts};
use warlock_keyspace::features::clients::unsettled;
use warlock_keyspace::keyspace::Keyspace;
use warlock_keyspace::keyspace::clients::postponed::{Cause, Envelope, Patience};
use warlock_keyspace::keyspace::state::State;
use warlock_resp::{Request, RequestSpans, mutant};

use crate::commands::executor::CommandSet;
use crate::commands::spec::{Bond, CommandSpec, Offered, Renewal};

/// An entry of the log. It may be malformed.
#[derive(Clone, Copy, Debug)]
pub(super) struct EntryContents<'a> {
    pub(super) commands: &'a CommandSet,
    pub(super) head: Head,
    pub(super) request: Request<'a>,
}

impl EntryContents<'_> {
    /// Calls `visit` with each known command, without its wrappers, and with its database.
    pub(super) fn visit(self, mut visit: impl FnMut(&CommandSpec, usize, Request<'_>)) {
        let mut command = |head: Head, request: Request<'_>| {
            if let Kind::Command(db) = head.kind
                && let Some(spec) = self.commands.lookup(request.name())
            {
                let (spec, request) = spec.innermost(&request).unwrap_or((spec, request));
                if spec.accepts_length(request.len()) {
                    visit(spec, db.into(), request);
                }
            }
        };
        if self.head.kind != Kind::Transaction {
            return command(self.head, self.request);
        }
        let mut entries = Entries::new(self.request.arg(1).unwrap_or_default());
        let mut spans = RequestSpans::default();
        while let Some(Ok((head, request))) = entries.next(&mut spans) {
            command(head, request);
        }
    }

    pub(super) fn any(self, test: impl Fn(&CommandSpec, Request<'_>) -> bool) -> bool {
        let mut is_found = false;
        self.visit(|spec, _, request| is_found = is_found || test(spec, request));
        is_found
    }

    /// Whether it may block its client.
    pub(super) fn may_block(self) -> bool {
        self.single().is_some_and(|(spec, _)| spec.bond(&self.request) == Some(Bond::Waits))
    }

    /// What it waits for, if its result depends on an offer at a key that it names.
    pub(super) fn awaited_keys(self, state: &State, hasher: Hasher, id: EntryId) -> Option<Cause> {
        let clients = (&state.clients, hasher);
        let respects_offers =
            |(spec, db): (&CommandSpec, usize)| spec.respects_offers((db, self.request), clients);
        if !unsettled::has_any_for(state, id)
            || self.single().is_some_and(respects_offers)
            || mutant!(OfferedElementSeen)
        {
            return None;
        }
        let (mut keys, mut patience) = (Vec::new(), Patience::UntilLate);
        self.visit(|spec, db, request| {
            let before = keys.len();
            spec.contested_keys((db, request), clients, &mut keys);
            if keys.len() > before {
                patience = patience.max(spec.patience(&request));
            }
        });
        // The end of the offer would count as a change of a watched key.
        if let Some(Directive::Watch(content)) = self.directive()
            && let Some(watched) = Registration::decode(content)
        {
            let all = watched.keys.iter().map(|name| hasher.key(name));
            let contested = all.filter(|key| state.clients.is_contested(watched.db.into(), *key));
            keys.extend(contested.map(|key| key.hash));
        }
        unsettled::cause(state, keys, patience, id)
    }

    /// The same for an offer of a lock.
    pub(super) fn awaited_locks(self, keyspace: &Keyspace) -> Option<Cause> {
        let since_us = keyspace.state.clock.log_time_us;
        let must_wait = self.any(|spec, request| {
            spec.execution.offered == Offered::Lock
                && unsettled::is_lock_offered(keyspace, &request[1])
        });
        must_wait.then(|| Cause::Offers { keys: vec![], patience: Patience::UntilLate, since_us })
    }

    /// What is stored with it, if its client has this address.
    pub(super) fn envelope(self, address: Vec<u8>, version: Version) -> Envelope {
        let renews = self.any(|spec, request| {
            spec.renewal(&request) != Renewal::Never
                && !spec.runs_script()
                && spec.feature_version_of(&request) <= version.number()
        });
        let binds = self.may_block() || self.any(|spec, _| spec.is_subscription()) || self.tracks();
        let renewal_us = self.head.arrival.and_then(Arrival::known_us).filter(|_| renews);
        Envelope { renewal_us, binds, address }
    }

    /// Whether it begins the tracking of keys.
    fn tracks(self) -> bool {
        let encoded = self.request.arg(1).filter(|_| self.head.kind == Kind::Transaction);
        let parts = encoded.and_then(|bytes| parts(bytes, true)).unwrap_or_default();
        self.directive() == Some(Directive::Track)
            || parts.iter().any(|part| part.stop() == Some(Stop::Track))
    }

    /// Its outermost command and its database, unless it is a transaction or a directive.
    fn single(self) -> Option<(&'static CommandSpec, usize)> {
        let Kind::Command(db) = self.head.kind else { return None };
        Some((self.commands.lookup(self.request.name())?, db.into()))
    }

    fn directive(&self) -> Option<Directive<'_>> {
        (self.head.kind == Kind::Directive).then(|| Directive::parse(&self.request))
    }
}
