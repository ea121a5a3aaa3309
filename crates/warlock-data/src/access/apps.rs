//! The host names of web apps, which are rules of their users.
//!
//! A gateway may also serve such a name as its own, for example by a wildcard. If an app loses the
//! name, its visitors would get the console and the rights of `default`. So every name that an app
//! loses moves to the user [`FORMER_HOSTS`], and stays closed until that user loses it.

use std::collections::BTreeSet;

use super::{Account, Users, UsersChange};

/// The name of the user that keeps the former hosts. It is always off.
pub const FORMER_HOSTS: &str = "app-former-hosts";

const USER_PREFIX: &str = "app:";
const HOST_RULE: &str = "%R~app-host:";

impl Account {
    /// The host names of its app, or the former ones of all apps. Any other user has none.
    #[must_use]
    pub fn app_hosts(&self) -> Vec<String> {
        if !self.name().starts_with(USER_PREFIX) && self.name() != FORMER_HOSTS {
            return Vec::new();
        }
        let line = self.line();
        let rules = line.split(|byte| *byte == b' ').filter_map(|it| str::from_utf8(it).ok());
        rules.filter_map(|rule| Some(rule.strip_prefix(HOST_RULE)?.to_owned())).collect()
    }
}

impl Users {
    /// Applies a change, and keeps the hosts that it takes from apps.
    pub fn apply_keeping_hosts(&mut self, change: UsersChange) -> Result<Option<i64>, String> {
        // Only a change that names the former hosts releases them.
        let (is_about_apps, may_release) = match &change {
            UsersChange::Set { name, .. } => (name.starts_with(USER_PREFIX), false),
            UsersChange::Delete(names) => (true, names.iter().any(|name| name == FORMER_HOSTS)),
            UsersChange::Replace(users) => (true, users.iter().any(|it| it.0 == FORMER_HOSTS)),
        };
        if !is_about_apps {
            return self.apply(change);
        }
        let mut former = self.hosts(|name| !may_release || name != FORMER_HOSTS);
        let count = self.apply(change)?;
        let (kept, served) =
            (self.hosts(|it| it == FORMER_HOSTS), self.hosts(|it| it != FORMER_HOSTS));
        former.extend(kept.iter().cloned());
        former.retain(|host| !served.contains(host));
        if former != kept {
            self.keep(former)?;
        }
        Ok(count)
    }

    fn hosts(&self, counts: impl Fn(&str) -> bool) -> BTreeSet<String> {
        self.iter().filter(|it| counts(it.name())).flat_map(Account::app_hosts).collect()
    }

    fn keep(&mut self, mut hosts: BTreeSet<String>) -> Result<(), String> {
        const HOSTS_MAX: usize = 200;
        let name = FORMER_HOSTS.to_owned();
        if hosts.len() > HOSTS_MAX {
            // No proxy stands in front of these, so their visitors could use an IP address too.
            hosts.retain(|it| !matches!(it.rsplit('.').next(), Some("local" | "localhost")));
        }
        if hosts.is_empty() {
            return self.apply(UsersChange::Delete(vec![name])).map(drop);
        }
        let rules = hosts.iter().map(|host| format!("{HOST_RULE}{host}").into_bytes());
        let rules = [b"reset".to_vec()].into_iter().chain(rules).collect();
        self.apply(UsersChange::Set { name, rules }).map(drop).map_err(|_| {
            format!(
                "ERR there is no room to keep more host names of apps closed: turn the app's user \
                 off, or release the former names with ACL DELUSER {FORMER_HOSTS}"
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(name: &str, rules: &str) -> UsersChange {
        UsersChange::Set { name: name.to_owned(), rules: rules.split(' ').map(Vec::from).collect() }
    }

    #[test]
    fn a_host_that_an_app_loses_stays_closed_until_it_is_released_or_taken() {
        let delete = |name: &str| UsersChange::Delete(vec![name.to_owned()]);
        for loss in [delete("app:a"), set("app:a", "resetkeys"), UsersChange::Replace(Vec::new())] {
            for end in [delete(FORMER_HOSTS), set("app:b", "on %R~app-host:a.test")] {
                let mut users = Users::default();
                let mut former_after = |change| {
                    users.apply_keeping_hosts(change).unwrap();
                    users.named(FORMER_HOSTS.as_bytes()).map(|it| (it.is_enabled(), it.app_hosts()))
                };
                let closed = Some((false, vec!["a.test".to_owned()]));
                assert_eq!(former_after(set("app:a", "on %R~app-host:a.test")), None);
                assert_eq!(former_after(loss.clone()), closed);
                assert_eq!(former_after(UsersChange::Replace(Vec::new())), closed);
                assert_eq!(former_after(end), None);
            }
        }
    }
}
