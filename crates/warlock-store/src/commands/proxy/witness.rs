//! Finds out which watched keys a write has changed in the backing Redis.
//!
//! Its reply does not always tell: `ZADD` counts no new scores, and `DEL` names no keys. A write
//! that names a watched key is therefore sent between reads of that key and of the server's count
//! of changes. Other writes pay nothing.

use warlock_data::storage::redis::exchange::{Answers, Exchange};
use warlock_keyspace::keyspace::scope::Scope;
use warlock_resp::{Frames, Request};

use super::rewrite::is_option;
use super::{gist, keys_changed, string};
use crate::commands::spec::{ChangeSign, Class, CommandSpec, Property, StoreOption};

/// The reads around one write, as indices of their answers.
#[derive(Debug)]
pub(super) struct Witness {
    keys: Vec<WatchedKey>,
    /// The command that reads each key.
    probe: &'static [u8],
    /// The count of changes, before and after.
    counts: [usize; 2],
    /// Whether the target of `SMOVE` had the member.
    had_member: Option<usize>,
}

#[derive(Debug)]
struct WatchedKey {
    db: usize,
    name: Vec<u8>,
    /// Whether it exists, before and after; or its length, if the probe is `XLEN`.
    exists: [usize; 2],
}

impl Witness {
    /// Adds the reads before a command, if that is a write to a watched key.
    pub(super) fn begin(
        exchange: &mut Exchange,
        scope: &Scope<'_>,
        (spec, request): (&CommandSpec, &Request<'_>),
    ) -> Option<Box<Self>> {
        if spec.class != Class::Write || scope.state().clients.watches.is_empty() {
            return None;
        }
        let (mut keys, mut named) = (Vec::new(), keys_changed(spec, request, scope.db));
        // Of several targets, only the last one is written.
        if spec.has(Property::Copies) {
            named.drain(..named.len().saturating_sub(1));
        } else if let Some(StoreOption::Radius(first)) = spec.rights.store_option {
            named = last_target(request, first).map(|key| (scope.db, key)).into_iter().collect();
        }
        let sign = spec.execution.backing.change_sign;
        let probe: &[u8] = if sign == ChangeSign::StreamLength { b"XLEN" } else { b"EXISTS" };
        for (db, name) in named {
            if scope.state().watched_place(db, scope.key(name)).is_some() {
                let exists = [exchange.push_plain(db, &[probe, name]); 2];
                keys.push(WatchedKey { db, name: name.to_vec(), exists });
            }
        }
        if keys.is_empty() {
            return None;
        }
        let had_member = (sign == ChangeSign::NewMember)
            .then(|| exchange.push_plain(scope.db, &[b"SISMEMBER", &request[2], &request[3]]));
        Some(Box::new(Self { keys, probe, counts: [exchange.push_count(scope.db); 2], had_member }))
    }

    /// Adds the reads after it.
    pub(super) fn end(&mut self, exchange: &mut Exchange, db: usize) {
        self.counts[1] = exchange.push_count(db);
        for key in &mut self.keys {
            key.exists[1] = exchange.push_plain(key.db, &[self.probe, &key.name]);
        }
    }

    /// Spoils the watches that Redis would, given the answer to the write at `index`.
    pub(super) fn testify(
        &self,
        scope: &mut Scope<'_>,
        (spec, request): (&CommandSpec, &Request<'_>),
        answers: &Answers,
        index: usize,
    ) {
        let is_true = |index: usize| answers.integer(index) != Some(0);
        let [before, after] = self.counts.map(|index| answers.count(index));
        let (answer, is_counted) = (answers.get(index), before != after);
        for key in &self.keys {
            let [existed, exists] = key.exists.map(is_true);
            let has_changed = match spec.execution.backing.change_sign {
                ChangeSign::Success => existed && gist(answer) != b"-",
                ChangeSign::StreamLength => {
                    answers.integer(key.exists[0]) != answers.integer(key.exists[1])
                }
                ChangeSign::Creation => !existed && exists,
                ChangeSign::Never => false,
                ChangeSign::NewMember if request[2] == key.name[..] => {
                    is_counted && !self.had_member.is_some_and(is_true)
                }
                ChangeSign::NamedInReply => {
                    let popped = || Frames::split(Frames::body(answer)).next().map(string);
                    is_counted && popped() == Some(&key.name[..])
                }
                ChangeSign::Count | ChangeSign::NewMember => is_counted && (existed || exists),
            };
            if has_changed {
                let name = scope.key(&key.name);
                scope.within(key.db, |scope| scope.observers().spoil_watches(name));
            }
        }
    }
}

/// The key behind the last `STORE` or `STOREDIST` of a search by radius.
fn last_target<'r>(request: &Request<'r>, first_option: u8) -> Option<&'r [u8]> {
    let (mut words, mut target) = (request.args().skip(first_option.into()), None);
    while let Some(word) = words.next() {
        if is_option(word, "STORE") || is_option(word, "STOREDIST") {
            target = words.next();
        }
    }
    target
}

/// Whether a command may change keys that it does not name, as `TS.ADD` does through its rules.
pub(super) fn may_change_any_key(spec: &CommandSpec) -> bool {
    const TAME: &str = "bf cf cms json tdigest topk vadd vrem vsetattr";
    let family = spec.name.split('.').next().unwrap_or_default();
    spec.is_of_module() && !TAME.split(' ').any(|it| it.eq_ignore_ascii_case(family))
}
