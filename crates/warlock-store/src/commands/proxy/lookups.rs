//! Finds out which keys that commands read are in the backing Redis. Its own statistics would
//! include the commands of this store, and the writes of other nodes' clients.

use std::collections::BTreeMap;

use warlock_data::storage::redis::exchange::{Answers, Exchange};
use warlock_keyspace::keyspace::counts::Lookups;
use warlock_resp::Request;

use super::gist;
use crate::commands::spec::{CommandSpec, Property};

/// Where the answers of an exchange tell of hits and misses.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Evidence {
    /// The answer to a `GET` has this index.
    Value(usize),
    /// The answer to an `EXISTS` of so many keys has this index.
    Count { index: usize, keys: usize },
}

impl Evidence {
    /// Asks for the keys that a command reads, unless its own answer will tell. The command must be
    /// the next of the exchange.
    pub(crate) fn ask(
        exchange: &mut Exchange,
        db: usize,
        (spec, request): (&CommandSpec, &Request<'_>),
    ) -> Option<Self> {
        if spec.has(Property::NullIsMiss) {
            return Some(Self::Value(exchange.len()));
        }
        Self::count(exchange, db, &spec.keys_counted_as_read(request))
    }

    fn count(exchange: &mut Exchange, db: usize, keys: &[&[u8]]) -> Option<Self> {
        (!keys.is_empty()).then(|| {
            let index = exchange.push_plain(db, &[&[&b"EXISTS"[..]][..], keys].concat());
            Self::Count { index, keys: keys.len() }
        })
    }

    pub(crate) fn lookups(self, answers: &Answers) -> Lookups {
        match self {
            Self::Value(index) => Lookups::of((gist(answers.get(index)) != b"_").into(), 1),
            Self::Count { index, keys } => {
                Lookups::of(answers.integer(index).map_or(0, i64::unsigned_abs), keys as u64)
            }
        }
    }
}

/// The same for an exchange that only reads: one question for each database suffices.
#[derive(Debug, Default)]
pub(crate) struct Inquiry {
    evidence: Vec<Evidence>,
    keys: BTreeMap<usize, Vec<Vec<u8>>>,
}

impl Inquiry {
    /// Adds a read, whose answer has this index.
    pub(crate) fn add(&mut self, spec: &CommandSpec, request: &Request<'_>, db: u8, index: usize) {
        if spec.has(Property::NullIsMiss) {
            return self.evidence.push(Evidence::Value(index));
        }
        let keys = spec.keys_counted_as_read(request).into_iter().map(<[u8]>::to_vec);
        self.keys.entry(db.into()).or_default().extend(keys);
    }

    /// Ends the exchange with the questions.
    pub(crate) fn ask(&mut self, exchange: &mut Exchange) {
        for (db, keys) in &self.keys {
            let keys: Vec<&[u8]> = keys.iter().map(Vec::as_slice).collect();
            self.evidence.extend(Evidence::count(exchange, *db, &keys));
        }
    }

    pub(crate) fn lookups(&self, answers: &Answers) -> Lookups {
        let mut all = Lookups::default();
        self.evidence.iter().for_each(|it| all.include(it.lookups(answers)));
        all
    }
}
