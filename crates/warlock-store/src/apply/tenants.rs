//! What a node can ask about the room that users share.

use std::collections::BTreeMap;

use warlock_data::base::version::Feature;
use warlock_data::log::entry::{Entries, Kind};
use warlock_data::log::transaction::Stop;
use warlock_keyspace::features::{locks, quotas};
use warlock_keyspace::keyspace::quotas::QuotaUse;
use warlock_keyspace::keyspace::shared::holdings::Holdings;
use warlock_resp::{Request, RequestSpans};

use super::applier::Applier;
use super::reader::Reader;
use crate::commands::room;
use crate::commands::spec::CommandSpec;

/// Words of a long entry that its node compares with the quotas. The core thread does that.
const WORDS_JUDGED: usize = 32 * 1024;

impl Reader {
    /// Whether `request` may take or renew a lock although the memory is full. The log decides.
    #[must_use]
    pub fn may_use_reserve(&self, spec: &CommandSpec, request: &Request<'_>) -> bool {
        room::may_pass(&self.shared, spec, *request)
    }

    /// The error reply to a long entry that no quota of its keys could hold even if it were empty.
    /// Its node need not send it to the log, which judges all others.
    #[must_use]
    pub fn quota_refusal(&self, entry: &[u8]) -> Option<String> {
        let mut quotas = self.quotas();
        quotas.retain(|quota| quota.is_too_small_for(entry.len() as u64));
        if quotas.is_empty() || !self.has(Feature::ExactLimits) {
            return None;
        }
        let payloads = self.payloads(entry)?;
        let is_overrun = |quota: &&QuotaUse| {
            let own = payloads.iter().filter(|(key, _)| key.starts_with(&quota.prefix));
            quota.is_too_small_for(own.map(|(_, bytes)| bytes).sum())
        };
        quotas.iter().find(is_overrun).map(QuotaUse::refusal)
    }

    /// The longest payload for each of the first keys of an entry. `None` for an exactly-once call,
    /// whose repeat must get the reply that was kept.
    fn payloads(&self, entry: &[u8]) -> Option<BTreeMap<Vec<u8>, u64>> {
        let (mut found, mut words) = (BTreeMap::<Vec<u8>, u64>::new(), 0);
        let mut note = |request: Request<'_>| {
            words += request.len();
            if words <= WORDS_JUDGED {
                let spec = self.lookup(request.name())?;
                for (key, bytes) in room::payloads(spec, request) {
                    let longest = found.entry(key.to_vec()).or_default();
                    *longest = bytes.max(*longest);
                }
            }
            Some(())
        };
        let (mut spans, mut inner) = (RequestSpans::default(), RequestSpans::default());
        let (head, request) = Entries::new(entry).next(&mut spans)?.ok()?;
        match head.kind {
            Kind::Command(_) => note(request)?,
            Kind::Directive => return None,
            Kind::Transaction => {
                let mut entries = Entries::new(request.arg(1)?);
                while let Some(part) = entries.next(&mut inner) {
                    let (head, request) = part.ok()?;
                    match head.kind {
                        Kind::Command(_) => note(request)?,
                        _ if matches!(Stop::parse(request), Some(Stop::Once(_))) => return None,
                        Kind::Directive | Kind::Transaction => {}
                    }
                }
            }
        }
        Some(found)
    }

    /// What each user holds after the last batch.
    #[must_use]
    pub fn holdings(&self) -> Holdings {
        self.shared.holdings()
    }

    /// The quotas after the last batch, in the order of their prefixes.
    #[must_use]
    pub fn quotas(&self) -> Vec<QuotaUse> {
        self.shared.quotas()
    }
}

impl Applier {
    /// Counts quotas and locks anew, for tests. It reads the whole state.
    ///
    /// # Panics
    /// If a count differs from the one that was kept.
    pub fn assert_counts(&self) {
        let keyspace = self.keyspace();
        assert!(quotas::equal_recount(keyspace), "T8: a quota differs from a recount of its keys");
        locks::assert_invariants(keyspace);
    }
}
