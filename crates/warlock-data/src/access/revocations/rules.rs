//! Revocations as the rules of the user [`REVOKED`].
//!
//! Up to feature version 6 the state has that user. From version 7 the rules only carry revocations
//! into their [record](super::Revocations): from an older state, from a users file that an older
//! release has saved, and from `warlockd reset-admin`.

use crate::access::{Account, FORMER_HOSTS, Users, UsersChange, UsersDraft};

/// The name of the user with these rules. It is always off.
pub const REVOKED: &str = "revoked-certificates";

/// The prefix of a rule. The Unix time in seconds follows, then a colon and the name in
/// hexadecimal.
const RULE: &str = "%R~certificates-before:";

impl Users {
    /// The Unix time before which the rules make the certificates for `name` void.
    pub(in crate::access) fn revoked_before(&self, name: &str) -> u64 {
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

    /// The names and the times in the rules.
    #[must_use]
    pub fn revocations_in_rules(&self) -> Vec<(String, u64)> {
        self.revocations().into_iter().filter_map(decoded).collect()
    }

    fn revocations(&self) -> Vec<(u64, String)> {
        of_account(self.named(REVOKED.as_bytes()))
    }
}

impl UsersDraft {
    /// Adds the revocations to a change that replaces all users, unless it has its own.
    pub fn keep_revocations(&self, change: &mut UsersChange) {
        if let UsersChange::Replace(users) = change
            && let kept = of_account(self.named(REVOKED))
            && !kept.is_empty()
            && users.iter().all(|(name, _)| name != REVOKED)
        {
            users.push((REVOKED.to_owned(), rules(kept.into_iter())));
        }
    }
}

impl UsersChange {
    /// Moves the revocations in the rules for [`REVOKED`] into `named`, so that the change does not
    /// create that user. Returns the rest of the change, if there is any.
    ///
    /// # Errors
    /// The error reply, if the change is only about that user and revokes nothing.
    pub fn take_revocations(self, named: &mut Vec<(String, u64)>) -> Result<Option<Self>, String> {
        let found = |rules: &[Vec<u8>]| {
            Vec::from_iter(rules.iter().filter_map(|it| decoded(parse(str::from_utf8(it).ok()?)?)))
        };
        match self {
            Self::Set { name, rules } if name == REVOKED => {
                let found = found(&rules);
                if found.is_empty() {
                    return Err(format!("ERR the name '{REVOKED}' is reserved: choose another"));
                }
                named.extend(found);
                Ok(None)
            }
            Self::Replace(mut users) => {
                named
                    .extend(users.extract_if(.., |it| it.0 == REVOKED).flat_map(|it| found(&it.1)));
                Ok(Some(Self::Replace(users)))
            }
            Self::Set { .. } | Self::Delete(_) => Ok(Some(self)),
        }
    }
}

fn of_account(account: Option<&Account>) -> Vec<(u64, String)> {
    let line = account.map(Account::line).unwrap_or_default();
    String::from_utf8_lossy(&line).split(' ').filter_map(parse).collect()
}

fn parse(rule: &str) -> Option<(u64, String)> {
    let (time, name) = rule.strip_prefix(RULE)?.split_once(':')?;
    Some((time.parse().ok()?, name.to_owned()))
}

fn decoded((time, name): (u64, String)) -> Option<(String, u64)> {
    Some((String::from_utf8(hex::decode(name).ok()?).ok()?, time))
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
            assert_eq!(users.revoked_before("app"), issued + 1);
        }
    }

    #[test]
    fn a_revocation_concerns_one_name_and_outlasts_a_users_file() {
        let mut users = Users::default();
        for (name, before) in [("admin", 5), ("a*", 9), ("admin", 7)] {
            users.apply(users.revocation(name, before)).unwrap();
        }
        let mut load = UsersChange::Replace(Vec::new());
        UsersDraft::of(&users).keep_revocations(&mut load);
        users.apply(load).unwrap();
        assert_eq!(["admin", "a*", "app"].map(|it| users.revoked_before(it)), [7, 9, 0]);
    }
}
