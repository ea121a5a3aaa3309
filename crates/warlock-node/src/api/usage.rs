//! Gathers who uses what, from the node's counts, its APIs and the state.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use warlock_resp::text::decode;
use warlock_store::Reader;
use warlock_store::access::Access;
use warlock_store::entry::User;
use warlock_store::limits::CHANNEL_LENGTH_MAX;

use super::shared::Shared;
use crate::statistics::users::TableUse;
use crate::status::{LimitUse, Usage, UserUsage};

/// Stands for all users who no longer exist. No user's name has a space.
const DELETED: &str = "(deleted users)";

struct Draft {
    node: u16,
    access: Arc<Access>,
    users: BTreeMap<String, UserUsage>,
    limits: Vec<LimitUse>,
}

type Figure = fn(&mut UserUsage) -> &mut u64;

impl Shared {
    /// What users hold on this node and in the state.
    #[must_use]
    pub fn usage(&self) -> Usage {
        let mut draft = Draft::of_node(self);
        draft.add_state(&self.store);
        draft.limits.extend(self.memory_use());
        draft.finish()
    }

    /// The limits of this node and of the cluster that are nine tenths used.
    #[must_use]
    pub fn near_limits(&self) -> Vec<LimitUse> {
        self.usage().limits.into_iter().filter(LimitUse::is_near).collect()
    }

    /// A cache has none, because it is meant to be full.
    fn memory_use(&self) -> Option<LimitUse> {
        let (name, used, max) =
            ("memory".to_owned(), self.store.used_bytes(), self.memory_limit()?);
        let refuses = self.store.settings().get("maxmemory-policy") == "noeviction";
        refuses.then(|| LimitUse { name, used, max, full: used >= max, ..LimitUse::default() })
    }

    /// The usage without that of the state.
    pub(crate) fn usage_of_node(&self) -> Usage {
        Draft::of_node(self).finish()
    }
}

impl Draft {
    fn of_node(shared: &Shared) -> Self {
        let (node, counts) = (shared.status.lock().local, &shared.counters.activity.users);
        let access = shared.store.access();
        let mut draft = Self { node, access, users: BTreeMap::new(), limits: Vec::new() };
        let held = draft.named(counts.connections.read());
        let used = held.iter().map(|(_, count)| count).sum();
        let max = counts.connections_max.get().map_or(0, |it| it.load(Ordering::Relaxed) as u64);
        let (name, refused) = ("connections".to_owned(), draft.named(counts.refusals.read()));
        let connections = TableUse { name, used, max, is_full: used >= max, held, refused };
        for table in (max > 0).then_some(connections).into_iter().chain(counts.tables()) {
            draft.add_table(table);
        }
        draft.add(draft.named(counts.waits.read()), |it| &mut it.waits);
        draft.add(draft.named(counts.paced.read()), |it| &mut it.paced);
        let times = counts.log_times.lock().read().into_iter();
        let times = times.map(|(user, time)| (user, time.nanos().div_ceil(1_000_000)));
        draft.add(draft.named(times), |it| &mut it.log_time_ms);
        draft
    }

    fn add_table(&mut self, TableUse { name, used, max, is_full, held, refused }: TableUse) {
        let (node, largest) = (Some(self.node), largest_of(&held));
        self.add(refused, |it| &mut it.refusals);
        if name.ends_with("connections") {
            self.add(held, |it| &mut it.connections);
        } else if name.ends_with("watches") {
            self.add(held, |it| &mut it.watches);
        }
        self.limits.push(LimitUse { name, node, used, max, full: is_full, ..largest });
    }

    fn add_state(&mut self, store: &Reader) {
        let holdings = store.holdings();
        self.add(self.named(holdings.claims.iter()), |it| &mut it.locks);
        self.add(self.named(holdings.queued.iter()), |it| &mut it.queued);
        self.add(self.named(holdings.sessions.iter()), |it| &mut it.sessions);
        self.add(self.named(holdings.feeds.iter()), |it| &mut it.feeds);
        self.add(self.named(holdings.subscriptions.iter()), |it| &mut it.subscriptions);
        for table in holdings.tables() {
            let (name, used, max) = (table.name.to_owned(), table.used, table.limit);
            let longest_entry = if name == "pattern_bytes" { CHANNEL_LENGTH_MAX as u64 } else { 1 };
            let full = used + longest_entry > max;
            let largest = largest_of(&self.named(table.by_user.largest()));
            self.limits.push(LimitUse { name, used, max, full, ..largest });
        }
        self.limits.extend(store.quotas().iter().map(|quota| LimitUse {
            name: "quota".to_owned(),
            prefix: Some(decode(&quota.prefix)),
            used: quota.used_bytes,
            max: quota.max_bytes,
            full: quota.is_counted && quota.used_bytes >= quota.max_bytes,
            ..LimitUse::default()
        }));
    }

    fn add(&mut self, counts: Vec<(String, u64)>, figure: Figure) {
        for (user, count) in counts.into_iter().filter(|(_, count)| *count > 0) {
            *figure(self.users.entry(user).or_default()) += count;
        }
    }

    fn named(&self, counts: impl IntoIterator<Item = (User, u64)>) -> Vec<(String, u64)> {
        let name = |user| self.access.users.numbered(user).map_or(DELETED, |it| it.name());
        counts.into_iter().map(|(user, count)| (name(user).to_owned(), count)).collect()
    }

    fn finish(self) -> Usage {
        let users = self.users.into_iter().map(|(user, it)| UserUsage { user, ..it }).collect();
        Usage { node: self.node, users, limits: self.limits }
    }
}

/// A limit of which only the largest user is filled in.
fn largest_of(held: &[(String, u64)]) -> LimitUse {
    let (user, count) = held.iter().max_by_key(|(_, count)| count).cloned().unzip();
    LimitUse { user, user_used: count.unwrap_or(0), ..LimitUse::default() }
}
