//! The host names of web apps, which are rules of their users.
//!
//! A gateway may also serve such a name as its own, for example by a wildcard. If an app loses the
//! name, its visitors would get the console and the rights of `default`. So every name that an app
//! loses moves to the user [`FORMER_HOSTS`], and stays closed until that user loses it.

use std::collections::{BTreeMap, BTreeSet};

use super::{Account, UsersChange, UsersDraft};

/// The name of the user that keeps the former hosts. It is always off.
pub const FORMER_HOSTS: &str = "app-former-hosts";

/// The prefix of the names of an app's user, keys and locks.
pub const APP_PREFIX: &str = "app:";
const HOST_RULE: &str = "%R~app-host:";

impl Account {
    /// The prefix of the keys and locks of the account's app, if the account is the user of an app.
    #[must_use]
    pub fn app_prefix(&self) -> Option<String> {
        let is_app = self.name().starts_with(APP_PREFIX) && !self.app_hosts().is_empty();
        is_app.then(|| format!("{}:", self.name()))
    }

    /// The host names of its app, or the former ones of all apps. Any other user has none.
    #[must_use]
    pub fn app_hosts(&self) -> Vec<String> {
        if !self.name().starts_with(APP_PREFIX) && self.name() != FORMER_HOSTS {
            return Vec::new();
        }
        let line = self.line();
        let rules = line.split(|byte| *byte == b' ').filter_map(|it| str::from_utf8(it).ok());
        rules.filter_map(|rule| Some(rule.strip_prefix(HOST_RULE)?.to_owned())).collect()
    }
}

/// Applies all changes of one [`UsersDraft`], and keeps the hosts that they take from apps.
#[derive(Default, Debug)]
pub struct HostKeeper {
    /// How many apps have each host. They are counted at the first change that may concern apps.
    served: Option<BTreeMap<String, usize>>,
    /// Whether it is known that no app has a former host.
    is_disjoint: bool,
}

impl HostKeeper {
    /// Does what [`UsersDraft::apply`] does, and has its errors.
    pub fn apply(
        &mut self,
        users: &mut UsersDraft,
        change: UsersChange,
    ) -> Result<Option<i64>, String> {
        // Only a change that names the former hosts releases them.
        let (names, mut former) = match &change {
            UsersChange::Set { name, .. } if !name.starts_with(APP_PREFIX) => {
                self.is_disjoint &= name != FORMER_HOSTS;
                return users.apply(change);
            }
            UsersChange::Set { name, .. } => {
                (Some(BTreeSet::from([name.clone()])), BTreeSet::new())
            }
            UsersChange::Delete(names) => (Some(names.iter().cloned().collect()), BTreeSet::new()),
            UsersChange::Replace(new) if new.iter().any(|it| it.0 == FORMER_HOSTS) => {
                (None, BTreeSet::new())
            }
            UsersChange::Replace(_) => (None, former_hosts(users)),
        };
        let served = self.served.get_or_insert_with(|| {
            let mut served = BTreeMap::new();
            served_hosts(users, None)
                .into_iter()
                .for_each(|it| *served.entry(it).or_default() += 1);
            served
        });
        let before = served_hosts(users, names.as_ref());
        let count = users.apply(change)?;
        let after = served_hosts(users, names.as_ref());
        if self.is_disjoint && names.is_some() && before == after {
            return Ok(count);
        }
        for host in &before {
            *served.get_mut(host).expect("each host of an app is counted") -= 1;
        }
        after.into_iter().for_each(|it| *served.entry(it).or_default() += 1);
        let kept = former_hosts(users);
        former.extend(before.into_iter().chain(kept.iter().cloned()));
        former.retain(|host| served.get(host).is_none_or(|apps| *apps == 0));
        if former != kept {
            keep(users, former)?;
        }
        self.is_disjoint = true;
        Ok(count)
    }
}

/// The hosts of the apps with these user names, or of all apps.
fn served_hosts(users: &UsersDraft, names: Option<&BTreeSet<String>>) -> Vec<String> {
    let accounts = match names {
        Some(names) => Vec::from_iter(names.iter().filter_map(|name| users.named(name))),
        None => users.iter().collect(),
    };
    let apps = accounts.into_iter().filter(|it| it.name() != FORMER_HOSTS);
    apps.flat_map(Account::app_hosts).collect()
}

fn former_hosts(users: &UsersDraft) -> BTreeSet<String> {
    users.named(FORMER_HOSTS).into_iter().flat_map(Account::app_hosts).collect()
}

fn keep(users: &mut UsersDraft, mut hosts: BTreeSet<String>) -> Result<(), String> {
    const HOSTS_MAX: usize = 200;
    let name = FORMER_HOSTS.to_owned();
    if hosts.len() > HOSTS_MAX {
        // No proxy stands in front of these, so their visitors could use an IP address too.
        hosts.retain(|it| !matches!(it.rsplit('.').next(), Some("local" | "localhost")));
    }
    if hosts.is_empty() {
        return users.apply(UsersChange::Delete(vec![name])).map(drop);
    }
    let rules = hosts.iter().map(|host| format!("{HOST_RULE}{host}").into_bytes());
    let rules = [b"reset".to_vec()].into_iter().chain(rules).collect();
    users.apply(UsersChange::Set { name, rules }).map(drop).map_err(|_| {
        format!(
            "ERR there is no room to keep more host names of apps closed: turn the app's user \
             off, or release the former names with ACL DELUSER {FORMER_HOSTS}"
        )
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::access::Users;

    fn set(name: &str, rules: &str) -> UsersChange {
        UsersChange::Set { name: name.to_owned(), rules: rules.split(' ').map(Vec::from).collect() }
    }

    #[test]
    fn a_host_that_an_app_loses_stays_closed_until_it_is_released_or_taken() {
        let delete = |name: &str| UsersChange::Delete(vec![name.to_owned()]);
        for loss in [delete("app:a"), set("app:a", "resetkeys"), UsersChange::Replace(Vec::new())] {
            for end in [delete(FORMER_HOSTS), set("app:b", "on %R~app-host:a.test")] {
                let (mut users, mut keeper) =
                    (UsersDraft::of(&Users::default()), HostKeeper::default());
                let mut former_after = |change| {
                    keeper.apply(&mut users, change).unwrap();
                    users.named(FORMER_HOSTS).map(|it| (it.is_enabled(), it.app_hosts()))
                };
                let closed = Some((false, vec!["a.test".to_owned()]));
                assert_eq!(former_after(set("app:a", "on %R~app-host:a.test")), None);
                assert_eq!(former_after(loss.clone()), closed);
                assert_eq!(former_after(UsersChange::Replace(Vec::new())), closed);
                assert_eq!(former_after(end), None);
            }
        }
    }

    /// The rule that the log has followed since feature version 3, with a scan for each change.
    fn apply_by_scans(users: &mut Users, change: UsersChange) -> Option<i64> {
        let hosts = |users: &Users, counts: &dyn Fn(&str) -> bool| {
            BTreeSet::from_iter(
                users.iter().filter(|it| counts(it.name())).flat_map(Account::app_hosts),
            )
        };
        let may_release = match &change {
            UsersChange::Set { name, .. } if !name.starts_with(APP_PREFIX) => {
                return users.apply(change).unwrap();
            }
            UsersChange::Set { .. } => false,
            UsersChange::Delete(names) => names.iter().any(|name| name == FORMER_HOSTS),
            UsersChange::Replace(users) => users.iter().any(|it| it.0 == FORMER_HOSTS),
        };
        let former = hosts(users, &|name| !may_release || name != FORMER_HOSTS);
        let count = users.apply(change).unwrap();
        let kept = hosts(users, &|it| it == FORMER_HOSTS);
        let former = &(&former | &kept) - &hosts(users, &|it| it != FORMER_HOSTS);
        if former != kept {
            let mut draft = UsersDraft::of(users);
            keep(&mut draft, former).unwrap();
            *users = draft.finish();
        }
        count
    }

    fn change() -> impl Strategy<Value = UsersChange> {
        let name = || {
            prop::sample::select(vec!["app:a", "app:b", "other", FORMER_HOSTS])
                .prop_map(String::from)
        };
        let rules = || {
            let all = vec!["resetkeys", "on", "%R~app-host:a", "%R~app-host:b", "%R~app-host:c"];
            prop::collection::vec(prop::sample::select(all).prop_map(Vec::from), 0..3)
        };
        prop_oneof![
            4 => (name(), rules()).prop_map(|(name, rules)| UsersChange::Set { name, rules }),
            2 => prop::collection::vec(name(), 0..3).prop_map(UsersChange::Delete),
            1 => prop::collection::vec((name(), rules()), 0..4).prop_map(UsersChange::Replace),
        ]
    }

    proptest! {
        #[test]
        fn one_draft_gives_the_users_that_a_scan_for_each_change_gives(
            acts in prop::collection::vec(prop::collection::vec(change(), 1..8), 1..3),
        ) {
            let (mut users, mut expected) = (Users::default(), Users::default());
            for changes in acts {
                let (mut draft, mut keeper) = (UsersDraft::of(&users), HostKeeper::default());
                for change in changes {
                    let count = keeper.apply(&mut draft, change.clone()).unwrap();
                    prop_assert_eq!(count, apply_by_scans(&mut expected, change));
                }
                users = draft.finish();
                prop_assert_eq!(&users, &expected);
            }
        }
    }
}
