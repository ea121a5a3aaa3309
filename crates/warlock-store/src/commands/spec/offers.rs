//! How a command treats what is on offer to a blocked client.

use warlock_data::base::placement::{Hasher, Key};
use warlock_keyspace::features::clients::reservations;
use warlock_keyspace::keyspace::clients::Clients;
use warlock_keyspace::keyspace::clients::blocked::Wanted;
use warlock_keyspace::keyspace::clients::postponed::{ALL_KEYS, Patience};
use warlock_resp::{Request, decimal};

use super::{Bond, Class, CommandSpec};

/// What a command may do to an offered element or lock.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Offered {
    /// It may discard an element. That is assumed of every write whose row says nothing else.
    Discarded,
    /// It leaves the element, or delivers it to its own client.
    Kept,
    /// The same, unless options follow the key.
    KeptWithoutOptions,
    /// It pops one element, or as many as its last word says.
    Popped,
    /// Its result depends on who holds the lock that it names first.
    Lock,
}

impl CommandSpec {
    /// For how long `request` waits for an offer at one of its keys.
    pub(crate) fn patience(&self, request: &Request<'_>) -> Patience {
        let is_option = |word: &[u8]| word.first().is_some_and(u8::is_ascii_alphabetic);
        let may_discard = match self.execution.offered {
            Offered::Discarded => self.class_of(request) == Class::Write,
            Offered::KeptWithoutOptions => request.arg(2).is_some_and(is_option),
            Offered::Kept | Offered::Popped | Offered::Lock => false,
        };
        if may_discard { Patience::UntilSettled } else { Patience::UntilLate }
    }

    /// Adds the hashes of those keys of `request` that blocked clients may change. A write
    /// also changes the keys to which they move its elements.
    pub(crate) fn contested_keys(
        &self,
        (db, request): (usize, Request<'_>),
        (clients, hasher): (&Clients, Hasher),
        keys: &mut Vec<u64>,
    ) {
        if self.is_flush() {
            keys.push(ALL_KEYS);
        }
        self.visit_keys(request, |name, _| {
            let key = hasher.key(name);
            keys.extend(clients.is_contested(db, key).then_some(key.hash));
            if self.class != Class::Read {
                keys.extend(clients.blocked.destinations(db, key));
            }
        });
    }

    /// Whether `request`, by itself, leaves blocked clients their shares: it queues behind them,
    /// or pops no more than they leave.
    pub(crate) fn respects_offers(
        &self,
        (db, request): (usize, Request<'_>),
        (clients, hasher): (&Clients, Hasher),
    ) -> bool {
        if self.execution.offered != Offered::Popped {
            return self.execution.offered != Offered::Lock
                && self.bond(&request) == Some(Bond::Waits);
        }
        let last = request.args().skip(2).last().and_then(decimal::parse);
        let count = last.and_then(|it| u64::try_from(it).ok()).unwrap_or(1);
        let has_enough = |key: Key<'_>| {
            let surplus = |wanted| reservations::surplus(clients, db, key, wanted);
            !clients.is_contested(db, key)
                || surplus(Wanted::Element).max(surplus(Wanted::Member)) >= count
        };
        let mut takes_surplus = true;
        self.visit_keys(request, |name, _| takes_surplus &= has_enough(hasher.key(name)));
        takes_surplus
    }
}
