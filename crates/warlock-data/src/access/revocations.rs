//! The certificates that no longer log in, although their authority is trusted.
//!
//! For each user that `warlockd reset-admin` has reset, the user [`REVOKED`] has a rule with the
//! time of that. A certificate from before it names nobody.

use super::{Account, Users, UsersChange};

/// The name of the user that keeps these times. It is always off.
pub const REVOKED: &str = "revoked-certificates";

/// The time in seconds from the Unix epoch follows, then a colon and the name in hexadecimal.
const RULE: &str = "%R~certificates-before:";

impl Users {
    /// Whether a certificate for `name` is void that was `issued` at this Unix time.
    #[must_use]
    pub fn is_revoked(&self, name: &str, issued: u64) -> bool {
        self.revocations().iter().any(|(time, other)| issued < *time && *other == hex::encode(name))
    }

    /// The change that voids the certificates for `name` from before this Unix time.
    #[must_use]
    pub fn revocation(&self, name: &str, before: u64) -> UsersChange {
        let name = hex::encode(name);
        let others = self.revocations().into_iter().filter(|(_, other)| *other != name);
        let rules = rules(others.chain([(before, name.clone())]));
        UsersChange::Set { name: REVOKED.to_owned(), rules }
    }

    /// Adds the revocations to a change that replaces all users, unless it has its own.
    pub fn keep_revocations(&self, change: &mut UsersChange) {
        let kept = self.revocations();
        if let UsersChange::Replace(users) = change
            && !kept.is_empty()
            && users.iter().all(|(name, _)| name != REVOKED)
        {
            users.push((REVOKED.to_owned(), rules(kept.into_iter())));
        }
    }

    fn revocations(&self) -> Vec<(u64, String)> {
        let line = self.named(REVOKED.as_bytes()).map(Account::line).unwrap_or_default();
        let parse = |rule: &str| {
            let (time, name) = rule.strip_prefix(RULE)?.split_once(':')?;
            Some((time.parse().ok()?, name.to_owned()))
        };
        String::from_utf8_lossy(&line).split(' ').filter_map(parse).collect()
    }
}

fn rules(revocations: impl Iterator<Item = (u64, String)>) -> Vec<Vec<u8>> {
    let rules = revocations.map(|(time, name)| format!("{RULE}{time}:{name}").into_bytes());
    [b"reset".to_vec()].into_iter().chain(rules).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_revocation_concerns_one_name_and_outlasts_a_users_file() {
        let mut users = Users::default();
        for (name, before) in [("admin", 5), ("a*", 9), ("admin", 7)] {
            users.apply(users.revocation(name, before)).unwrap();
        }
        let mut load = UsersChange::Replace(Vec::new());
        users.keep_revocations(&mut load);
        users.apply(load).unwrap();
        let verdicts = [("admin", 6), ("admin", 7), ("a*", 8), ("app", 0)];
        assert_eq!(verdicts.map(|(it, at)| users.is_revoked(it, at)), [true, false, true, false]);
    }
}
