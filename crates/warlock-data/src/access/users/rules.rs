//! Parses the rules of `ACL SETUSER` and of a users file.

use sha2::{Digest as _, Sha256};

use super::globs::Rights;
use crate::base::limits::{
    USER_COMMAND_RULES, USER_LENGTH, USER_PASSWORDS, USER_PATTERNS, USER_SELECTORS, USER_WORDS,
};
use crate::base::pattern::Pattern;

/// The ACL categories, in the order of Redis, and then Warlock's own.
#[rustfmt::skip]
pub const CATEGORIES: [&str; 23] = [
    "keyspace", "read", "write", "set", "sortedset", "list", "hash", "string", "bitmap",
    "hyperloglog", "geo", "stream", "pubsub", "admin", "fast", "slow", "blocking", "dangerous",
    "connection", "transaction", "scripting", "lock", "etcd",
];

/// Looks up a command or a subcommand (`family|name`) by its name in lower case.
pub type Catalog<'a> = &'a dyn Fn(&str) -> Option<CommandKind>;

/// What a name in a rule stands for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CommandKind {
    /// A command or subcommand.
    Single,
    /// A command that has subcommands.
    Family,
}

/// The SHA-256 of a password.
pub(super) type Hash = [u8; 32];

/// A rule for a user.
#[derive(Debug)]
pub(super) enum Rule<'a> {
    Enabled(bool),
    SanitizesPayload(bool),
    /// Removes all passwords. With `true`, any password is accepted.
    NoPassword(bool),
    AddPassword(Hash),
    RemovePassword(Hash),
    AddSelector(Vec<Permission<'a>>),
    ClearSelectors,
    Reset,
    Permit(Permission<'a>),
}

/// A rule for a selector.
#[derive(Debug)]
pub(super) enum Permission<'a> {
    AllKeys(bool),
    Key(&'a [u8], Rights),
    AllChannels(bool),
    Channel(&'a [u8]),
    AllCommands(bool),
    /// Allows or forbids `@category`, `command`, `command|subcommand` or `command|argument`.
    Command(bool, String),
    /// The numbers in rising order, or `None` for all.
    Databases(Option<Vec<u32>>),
}

/// What is wrong with a rule.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub(super) enum Fault {
    #[error("Syntax error")]
    Syntax,
    #[error("Unknown command or category name in ACL")]
    UnknownName,
    #[error("Allowing first-arg of a subcommand is not supported")]
    ArgumentOfSubcommand,
    #[error(
        "Adding a pattern after the * pattern (or the 'allkeys' flag) is not valid and does not \
         have any effect. Try 'resetkeys' to start with an empty list of patterns"
    )]
    AfterAllKeys,
    #[error(
        "Adding a pattern after the * pattern (or the 'allchannels' flag) is not valid and does \
         not have any effect. Try 'resetchannels' to start with an empty list of channels"
    )]
    AfterAllChannels,
    #[error("The password you are trying to remove from the user does not exist")]
    NoSuchPassword,
    #[error(
        "The password hash must be exactly 64 characters and contain only lowercase hexadecimal \
         characters"
    )]
    BadHash,
    #[error("The provided database ID is out of range")]
    Database,
    #[error("Unmatched parenthesis in acl selector")]
    Unmatched,
    #[error("A rule in a selector cannot end with ')'. In a pattern, write '[)]'")]
    Parenthesis,
    #[error("The pattern is too slow to match. Put fewer characters between two '*'")]
    SlowPattern,
    #[error(
        "A user has at most {USER_PASSWORDS} passwords, {USER_SELECTORS} selectors, \
         {USER_PATTERNS} patterns and {USER_COMMAND_RULES} command rules, and its rules have at \
         most {USER_WORDS} words and {USER_LENGTH} bytes. Use fewer or shorter rules"
    )]
    TooMuch,
}

/// A fault, and the rule that has it.
#[derive(Debug)]
pub(super) struct RuleError {
    /// Without passwords and hashes.
    pub(super) rule: String,
    pub(super) fault: Fault,
}

impl RuleError {
    pub(super) const TOO_MUCH: Self = Self { rule: String::new(), fault: Fault::TooMuch };

    pub(super) fn new(word: &[u8], fault: Fault) -> Self {
        Self { rule: without_secrets(word), fault }
    }

    /// The error reply of `ACL SETUSER`.
    pub(super) fn reply(&self) -> String {
        let Self { rule, fault } = self;
        if *fault == Fault::Unmatched {
            format!("ERR {fault} starting at '{rule}'.")
        } else if *fault == Fault::TooMuch {
            format!("ERR {fault}")
        } else {
            format!("ERR Error in ACL SETUSER modifier '{rule}': {fault}")
        }
    }
}

/// A rule as errors and the audit trail show it: on one line, and only up to a password or hash.
#[must_use]
pub fn without_secrets(word: &[u8]) -> String {
    const SHOWN_LENGTH: usize = 256;
    let begins_secret = |place: &usize| {
        let before = &word[..*place];
        b"><#!".contains(&word[*place])
            && (before == b"(" || before.last().is_none_or(|byte| is_space(*byte)))
    };
    let end = word.len().min(SHOWN_LENGTH);
    let secret = (0..end).find(begins_secret);
    let shown = String::from_utf8_lossy(&word[..secret.map_or(end, |place| place + 1)]);
    let is_cut = secret.is_some() || end < word.len();
    shown.replace(char::is_control, " ") + if is_cut { "..." } else { "" }
}

/// Checks everything that does not depend on the user's state, and hashes the passwords.
pub(super) fn prepare(words: &[&[u8]], catalog: Catalog<'_>) -> Result<Vec<Vec<u8>>, RuleError> {
    let prepared = |word: Vec<u8>| -> Result<Vec<u8>, RuleError> {
        let check = |it: &Permission<'_>| it.check_name(catalog);
        let checked = Rule::parse(&word).and_then(|rule| match rule {
            Rule::AddPassword(hash) => Ok(Some(format!("#{}", hex::encode(hash)))),
            Rule::RemovePassword(hash) => Ok(Some(format!("!{}", hex::encode(hash)))),
            Rule::Permit(permission) => check(&permission).map(|()| None),
            Rule::AddSelector(all) => all.iter().try_for_each(check).map(|()| None),
            Rule::Enabled(_)
            | Rule::SanitizesPayload(_)
            | Rule::NoPassword(_)
            | Rule::ClearSelectors
            | Rule::Reset => Ok(None),
        });
        let hashed = checked.map_err(|fault| RuleError::new(&word, fault))?;
        Ok(hashed.map_or(word, String::into_bytes))
    };
    joined(words)?.into_iter().filter_map(without_absent_category).map(prepared).collect()
}

/// Drops the rules about `@array`. Redis 8.8 has that category, and Warlock none of its commands.
fn without_absent_category(word: Vec<u8>) -> Option<Vec<u8>> {
    let is_absent = |rule: &[u8]| matches!(&*rule.to_ascii_lowercase(), b"+@array" | b"-@array");
    let [b'(', selector @ .., b')'] = &word[..] else {
        return Some(word).filter(|it| !is_absent(it));
    };
    let rules = Vec::from_iter(selector.split(|it| *it == b' ').filter(|it| !is_absent(it)));
    Some([b"(", &*rules.join(&b' '), b")"].concat())
}

/// The rules in `words`: the words of a selector become one, and empty words are dropped.
pub(super) fn joined(words: &[impl AsRef<[u8]>]) -> Result<Vec<Vec<u8>>, RuleError> {
    let mut words = words.iter().map(AsRef::as_ref).filter(|word| !word.is_empty());
    let length: usize = words.clone().map(<[u8]>::len).sum();
    if length > USER_LENGTH || words.clone().flat_map(split).count() > USER_WORDS {
        return Err(RuleError::TOO_MUCH);
    }
    let mut rules = Vec::new();
    while let Some(first) = words.next() {
        let mut rule = first.to_vec();
        while rule.starts_with(b"(") && !rule.ends_with(b")") {
            let next = words.next().ok_or_else(|| RuleError::new(first, Fault::Unmatched))?;
            rule.push(b' ');
            rule.extend_from_slice(next);
        }
        rules.push(rule);
    }
    Ok(rules)
}

impl<'a> Rule<'a> {
    pub(super) fn parse(word: &'a [u8]) -> Result<Self, Fault> {
        Ok(match (word, &word.to_ascii_lowercase()[..]) {
            (_, b"on") => Self::Enabled(true),
            (_, b"off") => Self::Enabled(false),
            (_, b"sanitize-payload") => Self::SanitizesPayload(true),
            (_, b"skip-sanitize-payload") => Self::SanitizesPayload(false),
            (_, b"nopass") => Self::NoPassword(true),
            (_, b"resetpass") => Self::NoPassword(false),
            (_, b"clearselectors") => Self::ClearSelectors,
            (_, b"reset") => Self::Reset,
            ([b'>', password @ ..], _) => Self::AddPassword(hash(password)),
            ([b'<', password @ ..], _) => Self::RemovePassword(hash(password)),
            ([b'#', digits @ ..], _) => Self::AddPassword(parse_hash(digits)?),
            ([b'!', digits @ ..], _) => Self::RemovePassword(parse_hash(digits)?),
            ([b'(', inner @ .., b')'], _) => {
                // In a file, such a word would end the selector.
                let parse = |word: &'a [u8]| {
                    let permission = Permission::parse(word)?;
                    if word.ends_with(b")") { Err(Fault::Parenthesis) } else { Ok(permission) }
                };
                Self::AddSelector(split(inner).map(parse).collect::<Result<_, _>>()?)
            }
            _ => Self::Permit(Permission::parse(word)?),
        })
    }
}

impl<'a> Permission<'a> {
    fn parse(word: &'a [u8]) -> Result<Self, Fault> {
        if has_spaces(word) {
            return Err(Fault::Syntax);
        }
        Ok(match (word, &word.to_ascii_lowercase()[..]) {
            (_, b"allkeys" | b"~*") => Self::AllKeys(true),
            (_, b"resetkeys") => Self::AllKeys(false),
            (_, b"allchannels" | b"&*") => Self::AllChannels(true),
            (_, b"resetchannels") => Self::AllChannels(false),
            (_, b"allcommands" | b"+@all") => Self::AllCommands(true),
            (_, b"nocommands" | b"-@all") => Self::AllCommands(false),
            (_, b"alldbs") => Self::Databases(None),
            (_, b"resetdbs") => Self::Databases(Some(Vec::new())),
            (_, [b'd', b'b', b'=', list @ ..]) => Self::Databases(Some(parse_databases(list)?)),
            ([b'~', pattern @ ..], _) => Self::Key(checked_pattern(pattern)?, Rights::BOTH),
            ([b'%', rest @ ..], _) => {
                let mut parts = rest.splitn(2, |byte| *byte == b'~');
                let rights = match &parts.next().unwrap_or_default().to_ascii_lowercase()[..] {
                    b"r" => Rights::READ,
                    b"w" => Rights::WRITE,
                    b"rw" | b"wr" => Rights::BOTH,
                    _ => return Err(Fault::Syntax),
                };
                Self::Key(checked_pattern(parts.next().unwrap_or_default())?, rights)
            }
            ([b'&', pattern @ ..], _) => Self::Channel(checked_pattern(pattern)?),
            (_, [sign @ (b'+' | b'-'), name @ ..]) => {
                let is_known = |name: &&str| {
                    name.strip_prefix('@').is_none_or(|category| CATEGORIES.contains(&category))
                };
                let name = str::from_utf8(name).ok().filter(is_known).ok_or(Fault::UnknownName)?;
                Self::Command(*sign == b'+', name.to_owned())
            }
            _ => return Err(Fault::Syntax),
        })
    }

    /// Refuses a rule for a command that does not exist.
    fn check_name(&self, catalog: Catalog<'_>) -> Result<(), Fault> {
        let Self::Command(is_allowed, name) = self else { return Ok(()) };
        if name.starts_with('@') || catalog(name).is_some() {
            return Ok(());
        }
        let parts = name.rsplit_once('|').filter(|_| *is_allowed);
        let (command, argument) = parts.ok_or(Fault::UnknownName)?;
        match catalog(command).ok_or(Fault::UnknownName)? {
            _ if command.contains('|') => Err(Fault::ArgumentOfSubcommand),
            _ if argument.is_empty() => Err(Fault::Syntax),
            CommandKind::Family => Err(Fault::UnknownName),
            CommandKind::Single => Ok(()),
        }
    }
}

pub(super) fn hash(password: &[u8]) -> Hash {
    Sha256::digest(password).into()
}

/// The words of a line or of a selector.
pub(super) fn split(text: &[u8]) -> impl Iterator<Item = &[u8]> {
    text.split(|byte| is_space(*byte)).filter(|word| !word.is_empty())
}

pub(super) fn has_spaces(word: &[u8]) -> bool {
    word.iter().any(|byte| *byte == 0 || is_space(*byte))
}

const fn is_space(byte: u8) -> bool {
    matches!(byte, b' ' | b'\t'..=b'\r')
}

fn parse_hash(digits: &[u8]) -> Result<Hash, Fault> {
    let mut hash = Hash::default();
    let is_valid = hex::decode_to_slice(digits, &mut hash).is_ok()
        && !digits.iter().any(u8::is_ascii_uppercase);
    is_valid.then_some(hash).ok_or(Fault::BadHash)
}

fn parse_databases(list: &[u8]) -> Result<Vec<u32>, Fault> {
    let parse = |text: &[u8]| -> Result<u32, Fault> {
        let number = str::from_utf8(text).ok().and_then(|text| text.parse::<i64>().ok());
        let number = i32::try_from(number.ok_or(Fault::Syntax)?).ok();
        number.and_then(|number| u32::try_from(number).ok()).ok_or(Fault::Database)
    };
    let mut numbers = list.split(|byte| *byte == b',').map(parse).collect::<Result<Vec<_>, _>>()?;
    numbers.sort_unstable();
    numbers.dedup();
    Ok(numbers)
}

fn checked_pattern(pattern: &[u8]) -> Result<&[u8], Fault> {
    Pattern::parse(pattern).map(|_| pattern).ok_or(Fault::SlowPattern)
}
