//! The certificates that no longer log in, although their authority is trusted.
//!
//! For each user that was deleted, or that `warlockd reset-admin` has reset, the user [`REVOKED`]
//! has a rule with the time of that. A certificate from before it names nobody.

use super::{Account, FORMER_HOSTS, Users, UsersChange};

/// The name of the user that keeps these times. It is always off.
pub const REVOKED: &str = "revoked-certificates";

/// The time in seconds from the Unix epoch follows, then a colon and the name in hexadecimal.
const RULE: &str = "%R~certificates-before:";

impl Users {
    /// Whether a certificate for `name` is void that was `issued` at this Unix time.
    #[must_use]
    pub fn is_revoked(&self, name: &str, issued: u64) -> bool {
        issued < self.revoked_before(name)
    }

    /// The Unix time before which the certificates for `name` are void.
    #[must_use]
    pub fn revoked_before(&self, name: &str) -> u64 {
        let (name, all) = (hex::encode(name), self.revocations().into_iter());
        all.filter(|it| it.1 == name).map(|it| it.0).max().unwrap_or(0)
    }

    /// The change that voids the certificates of the users that `earlier` has, and these lack.
    #[must_use]
    pub fn revocation_of_deleted(&self, earlier: &Self, date_s: u64) -> Option<UsersChange> {
        let is_deleted = |it: &&Account| self.numbered(it.number()).is_none();
        let deleted = earlier.iter().filter(is_deleted).map(Account::name);
        let mut deleted = deleted.filter(|it| ![REVOKED, FORMER_HOSTS].contains(it)).peekable();
        deleted.peek()?;
        let mut all = self.revocations();
        for name in deleted.map(hex::encode) {
            // A certificate is dated no earlier than the last revocation of its name.
            let last = all.extract_if(.., |it| it.1 == name).map(|it| it.0).max();
            all.push((last.unwrap_or(0).max(date_s) + 1, name));
        }
        Some(UsersChange::Set { name: REVOKED.to_owned(), rules: rules(all.into_iter()) })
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
    fn a_deletion_revokes_what_was_issued_until_then_even_within_one_second() {
        let mut users = Users::default();
        for issued in [7, 8] {
            users.apply(UsersChange::Set { name: "app".into(), rules: Vec::new() }).unwrap();
            assert_eq!(users.revoked_before("app").max(7), issued);
            let earlier = users.clone();
            assert_eq!(users.revocation_of_deleted(&earlier, 7), None);
            users.apply(UsersChange::Delete(vec!["app".into()])).unwrap();
            users.apply(users.revocation_of_deleted(&earlier, 7).unwrap()).unwrap();
            assert!(users.is_revoked("app", issued) && !users.is_revoked("app", issued + 1));
        }
    }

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
