//! Finds the parameters and knobs of `CONFIG` by name or pattern.

use warlock_resp::Request;
use warlock_store::{ClockFreeReads, Pattern, Settings};

use super::knobs::{KNOBS, Knob};
use super::parameters::{ALIASES, Change, PARAMETERS, Parameter};
use super::set::knows_auto_reads;
use crate::client::commands::call::NodeView;

/// What a name stands for.
#[derive(Clone, Copy, Debug)]
pub(super) enum Entry {
    Parameter(&'static Parameter),
    Knob(&'static Knob),
}

impl Entry {
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Parameter(parameter) => parameter.0,
            Self::Knob(knob) => knob.0,
        }
    }

    /// Whether its value is part of the cluster's state.
    pub(super) const fn is_replicated(self) -> bool {
        matches!(self, Self::Knob(_) | Self::Parameter((_, _, Change::Cluster | Change::Security)))
    }

    /// What `CONFIG GET` shows.
    pub(super) fn value(self, node: NodeView<'_>) -> String {
        let (store, changed) = (&node.shared.store, node.front.tuning.changed_value(self.name()));
        match self {
            Self::Parameter(("maxmemory", ..)) => node.memory_max().to_string(),
            Self::Parameter((Settings::LEASE, ..)) => {
                let in_force = node.shared.lease.length.in_force().millis();
                node.settings().lease_ms().unwrap_or(in_force).to_string()
            }
            Self::Parameter((name, _, Change::Cluster)) => {
                let mut settings = node.settings();
                if settings.clock_free_reads == ClockFreeReads::Auto && !knows_auto_reads(node) {
                    settings.clock_free_reads = ClockFreeReads::No;
                }
                settings.get(name)
            }
            Self::Parameter((name, _, Change::Security)) => {
                node.access().policy.get(name).to_owned()
            }
            Self::Parameter((_, value, _)) => changed.unwrap_or_else(|| value(node.front)),
            Self::Knob((name, default, _)) => {
                let remembered = node.glimpse.map(|it| it.settings.remembered(name));
                remembered
                    .unwrap_or_else(|| store.setting(|it| it.remembered(name)))
                    .or(changed)
                    .unwrap_or_else(|| (*default).to_owned())
            }
        }
    }
}

/// Whether this parameter of redis.conf, in any case, only tunes something that Warlock lacks.
#[must_use]
pub fn has_no_effect(name: &str) -> bool {
    matches!(find(name.as_bytes()), Some(Entry::Knob(_)))
}

pub(super) fn find(name: &[u8]) -> Option<Entry> {
    all().find(|it| name.eq_ignore_ascii_case(it.0.as_bytes())).map(|it| it.1)
}

/// The names that match a pattern of `CONFIG GET`, in any case. Only `*` and `?` are special.
pub(super) fn matching(request: Request<'_>) -> Vec<(&'static str, Entry)> {
    /// Longer than any name with a `*` around each letter.
    const LENGTH_MAX: usize = 128;
    let (mut found, mut others) = (Vec::new(), Vec::from_iter(all()));
    for mut text in request.args().skip(2).map(<[u8]>::to_ascii_lowercase) {
        text.dedup_by(|byte, before| (*byte, *before) == (b'*', b'*'));
        let is_plain = text.len() <= LENGTH_MAX && !text.contains(&b'[') && !text.contains(&b'\\');
        let Some(pattern) = is_plain.then(|| Pattern::parse(&text)).flatten() else { continue };
        found.extend(others.extract_if(.., |it| pattern.matches(it.0.as_bytes())));
    }
    found.sort_unstable_by_key(|it| it.0);
    found
}

fn entries() -> impl Iterator<Item = Entry> {
    PARAMETERS.iter().map(Entry::Parameter).chain(KNOBS.iter().map(Entry::Knob))
}

/// Every name, including the aliases.
fn all() -> impl Iterator<Item = (&'static str, Entry)> {
    let aliases = ALIASES.iter().map(|(alias, name)| {
        (*alias, entries().find(|it| it.name() == *name).expect("an alias stands for an entry"))
    });
    entries().map(|entry| (entry.name(), entry)).chain(aliases)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use warlock_store::conformance::with_request;

    use super::*;

    fn finds_save(pattern: &str) -> bool {
        let found = with_request(&[b"CONFIG", b"GET", pattern.as_bytes()], |it| matching(*it));
        found.iter().any(|(name, _)| *name == "save")
    }

    #[test]
    fn names_are_in_order_and_once() {
        assert!(PARAMETERS.is_sorted_by_key(|it| it.0) && KNOBS.is_sorted_by_key(|it| it.0));
        assert_eq!(all().map(|it| it.0).collect::<BTreeSet<_>>().len(), all().count());
    }

    #[test]
    fn every_cluster_setting_is_a_parameter() {
        let names = PARAMETERS.iter().filter(|it| matches!(it.2, Change::Cluster)).map(|it| it.0);
        let names: BTreeSet<_> = names.chain([Settings::REMEMBERED]).collect();
        assert_eq!(names, BTreeSet::from(Settings::NAMES));
    }

    #[test]
    fn the_cluster_can_remember_every_knob_at_once() {
        let mut settings = Settings::default();
        for (name, default, kind) in KNOBS {
            assert_eq!(kind.take(default.as_bytes()).as_deref(), Ok(*default), "{name}");
            let longest = format!("{name}={}", u64::MAX);
            assert_eq!(settings.set(Settings::REMEMBERED, longest.as_bytes()), Ok(()), "{name}");
        }
    }

    #[test]
    fn knobs_are_known_under_each_name_and_limits_are_none() {
        assert!(["hz", "HASH-MAX-ZIPLIST-ENTRIES"].into_iter().all(has_no_effect));
        assert!(!["maxmemory", "min-slaves-to-write", "nosuch"].into_iter().any(has_no_effect));
    }

    #[test]
    fn patterns_have_stars_and_question_marks_only() {
        for pattern in ["save", "SAVE", "s*", "*", "s?ve", "*e", "s**e", "*a*", &"*".repeat(999)] {
            assert!(finds_save(pattern), "{pattern}");
        }
        for pattern in ["", "sav", "saves", "?", "s?e", "*x*", "a*", "[s]ave", "\\save"] {
            assert!(!finds_save(pattern), "{pattern}");
        }
        assert!(!finds_save(&"*a".repeat(10_000)));
    }
}
