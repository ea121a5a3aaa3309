//! Finds the acts in a node's log that will keep clients out once it has applied them.
//!
//! A node serves diagnostics while it replays its log. Its state may then have no users only
//! because the replay has not reached them.

use warlock_paxos::Slot;
use warlock_resp::RequestSpans;
use warlock_store::Directive;
use warlock_store::access::{Act, Change, Policy};
use warlock_store::entry::{Entries, Kind};

/// The last slots of a log that may restrict clients.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Restrictions {
    /// It changes users.
    users: Option<u64>,
    /// It turns on protected mode, or requires TLS.
    policy: Option<u64>,
    /// It requires TLS or a login on the HTTP port.
    http: Option<u64>,
}

impl Restrictions {
    /// Takes the entries of a proposal. Slots must come in ascending order.
    pub(crate) fn note(&mut self, slot: Slot, entries: &[u8], spans: &mut RequestSpans) {
        let mut entries = Entries::new(entries);
        while let Some(Ok((head, request))) = entries.next(spans) {
            if head.kind == Kind::Directive
                && let Directive::Admin(act) = Directive::parse(&request)
                && let Some(act) = Act::decode(act)
            {
                act.changes.iter().for_each(|change| self.note_change(slot, change));
            }
        }
    }

    /// Whether a state that has not applied `next_slot` lacks one that concerns a client.
    pub(crate) fn are_ahead(self, next_slot: u64, is_local: bool) -> bool {
        self.users.max(self.policy.filter(|_| !is_local)) >= Some(next_slot)
    }

    /// The same for the HTTP port.
    pub(crate) fn are_ahead_for_http(self, next_slot: u64) -> bool {
        self.http >= Some(next_slot)
    }

    fn note_change(&mut self, slot: Slot, change: &Change) {
        let mut policy = Policy::default();
        if let Change::Users(_) = change {
            self.users = Some(slot.position());
        } else if let Change::Policy { name, value } = change
            && policy.set(name, value.as_bytes()).is_ok()
        {
            if policy.is_protected || policy.tls_clients.is_required() {
                self.policy = Some(slot.position());
            } else if policy.http_auth.is_required() || policy.tls_http.is_required() {
                self.http = Some(slot.position());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_http_port_is_restricted_only_by_its_own_settings() {
        let settings = [("http-auth", "required", true), ("protected-mode", "yes", false)];
        for (name, value, is_http) in settings {
            let (mut found, name, value) = (Restrictions::default(), name.into(), value.into());
            found.note_change(Slot::FIRST, &Change::Policy { name, value });
            let slot = Slot::FIRST.position();
            assert_eq!(found.are_ahead_for_http(slot), is_http);
            assert!(!found.are_ahead_for_http(slot + 1));
        }
    }
}
