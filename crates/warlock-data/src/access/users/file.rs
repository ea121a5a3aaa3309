//! The ACL file of Redis: one line `user NAME RULE...` for each user.

use std::collections::BTreeMap;

use super::rules::{self, Catalog, Fault, RuleError};
use super::{Account, Users, UsersChange, checked_name};
use crate::base::limits::{USERS_LENGTH, USERS_MAX};
use crate::log::entry::User;

impl UsersChange {
    /// The change that loads a users file with Unix line ends. It holds no password (A7).
    ///
    /// # Errors
    /// A sentence about the first line that is wrong. It holds no password either.
    pub fn of_file(bytes: &[u8], catalog: Catalog<'_>) -> Result<Self, String> {
        if bytes.len() > USERS_LENGTH {
            return Err(format!("the file has more than {USERS_LENGTH} bytes"));
        }
        let (mut users, mut first_lines) = (Vec::new(), BTreeMap::new());
        for (number, line) in (1_usize..).zip(bytes.split(|byte| *byte == b'\n')) {
            let words: Vec<&[u8]> = rules::split(line).collect();
            if words.first().is_none_or(|word| word.starts_with(b"#")) {
                continue;
            }
            let (name, rules) =
                parse_line(&words, catalog).map_err(|why| format!("line {number}: {why}"))?;
            if let Some(first) = first_lines.insert(name, number) {
                return Err(format!("line {number}: Duplicate user '{name}', see line {first}"));
            }
            if users.len() == USERS_MAX {
                return Err(format!("line {number}: A cluster has at most {USERS_MAX} users"));
            }
            users.push((name.to_owned(), rules));
        }
        Ok(Self::Replace(users))
    }
}

impl Users {
    /// The users file that has these users.
    #[must_use]
    pub fn to_file(&self) -> Vec<u8> {
        self.sorted().into_iter().flat_map(|it| it.line().into_iter().chain(*b"\n")).collect()
    }
}

fn parse_line<'a>(
    words: &[&'a [u8]],
    catalog: Catalog<'_>,
) -> Result<(&'a str, Vec<Vec<u8>>), String> {
    let [b"user", name, words @ ..] = words else {
        return Err("A line should start with user keyword followed by the username".to_owned());
    };
    let name = checked_name(name)?;
    if words.iter().any(|word| begins_comment(word)) {
        return Err("A comment needs a line of its own: among rules, # begins a hash".to_owned());
    }
    // A word that is no rule may be the rest of a password with a space.
    let explain = |RuleError { rule, fault }| match fault == Fault::UnknownName {
        true => format!("Error in applying operation '{rule}': {fault}"),
        false => fault.to_string(),
    };
    let rules = rules::prepare(words, catalog).map_err(explain)?;
    Account::new(User::DEFAULT, name).with_rules(&rules).map_err(explain)?;
    Ok((name, rules))
}

fn begins_comment(word: &[u8]) -> bool {
    word.strip_prefix(b"#").is_some_and(|it| it.is_empty() || !it.iter().all(u8::is_ascii_hexdigit))
}
