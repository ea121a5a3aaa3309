//! One user: how it logs in, and its selectors.

use subtle::{Choice, ConstantTimeEq as _};
use wincode::{SchemaRead, SchemaWrite};

use super::globs::Rights;
use super::rules::{self, Fault, Hash, Rule, RuleError};
use super::selector::Selector;
use crate::access::memo::Memo;
use crate::base::limits::{
    USER_COMMAND_RULES, USER_LENGTH, USER_PASSWORDS, USER_PATTERNS, USER_SELECTORS,
};
use crate::log::entry::User;

/// One user.
#[derive(Clone, PartialEq, Eq, Debug, SchemaRead, SchemaWrite)]
pub struct Account {
    number: User,
    name: String,
    is_enabled: bool,
    /// How often it was turned off. A node that skips versions must still close connections (A4).
    times_off: u64,
    has_no_password: bool,
    /// Only shown: `RESTORE` checks every payload. The first `default` has neither flag.
    sanitizes_payload: Option<bool>,
    passwords: Vec<[u8; 32]>,
    /// Its own permissions, and then those in parentheses.
    selectors: Vec<Selector>,
    #[wincode(skip)]
    line_length: Memo<usize>,
}

impl Account {
    /// The name of the user that always exists.
    pub const DEFAULT_NAME: &str = "default";

    /// A user who is off and has no rights.
    pub(super) fn new(number: User, name: &str) -> Self {
        Self {
            number,
            name: name.to_owned(),
            is_enabled: false,
            times_off: 0,
            has_no_password: false,
            sanitizes_payload: Some(true),
            passwords: Vec::new(),
            selectors: vec![Selector::default()],
            line_length: Memo::default(),
        }
    }

    /// The only user of a new cluster.
    pub(super) fn first_default() -> Self {
        Self {
            is_enabled: true,
            has_no_password: true,
            sanitizes_payload: None,
            selectors: vec![Selector::unrestricted()],
            ..Self::new(User::DEFAULT, Self::DEFAULT_NAME)
        }
    }

    /// Applies rules to a new account or to a copy: neither has derived anything yet.
    pub(super) fn with_rules(mut self, words: &[Vec<u8>]) -> Result<Self, RuleError> {
        for word in rules::joined(words)? {
            let applied = Rule::parse(&word).and_then(|rule| self.apply(rule));
            applied.map_err(|fault| RuleError::new(&word, fault))?;
        }
        let selectors = self.selectors.iter();
        let is_within_limits = self.passwords.len() <= USER_PASSWORDS
            && self.selectors.len() <= 1 + USER_SELECTORS
            && selectors.clone().map(Selector::pattern_tries).sum::<u64>() <= USER_PATTERNS
            && selectors.map(Selector::command_rules).sum::<usize>() <= USER_COMMAND_RULES
            && self.line_length() <= USER_LENGTH;
        is_within_limits.then_some(self).ok_or(RuleError::TOO_MUCH)
    }

    /// The same account as the next version of `old`, if there is one.
    pub(super) fn succeeding(mut self, old: Option<&Self>) -> Self {
        if let Some(old) = old {
            self.times_off = old.times_off + u64::from(old.is_enabled && !self.is_enabled);
        }
        self
    }

    /// Whether it has the same passwords and rights. `sanitize-payload` has no effect.
    pub(super) fn has_rights_of(self, other: &Self) -> bool {
        Self { sanitizes_payload: other.sanitizes_payload, ..self }.line() == other.line()
    }

    fn apply(&mut self, rule: Rule<'_>) -> Result<(), Fault> {
        match rule {
            Rule::Enabled(is_enabled) => self.is_enabled = is_enabled,
            Rule::SanitizesPayload(does) => self.sanitizes_payload = Some(does),
            Rule::NoPassword(accepts_any) => {
                self.has_no_password = accepts_any;
                self.passwords.clear();
            }
            Rule::AddPassword(hash) => {
                self.has_no_password = false;
                if !self.passwords.contains(&hash) {
                    self.passwords.push(hash);
                }
            }
            Rule::RemovePassword(hash) => {
                let place = self.passwords.iter().position(|it| *it == hash);
                self.passwords.remove(place.ok_or(Fault::NoSuchPassword)?);
            }
            Rule::AddSelector(permissions) => {
                let mut selector = Selector::default();
                permissions.into_iter().try_for_each(|it| selector.apply(it))?;
                self.selectors.push(selector);
            }
            Rule::ClearSelectors => self.selectors.truncate(1),
            Rule::Reset => *self = Self::new(self.number, &self.name),
            Rule::Permit(permission) => self.selectors[0].apply(permission)?,
        }
        Ok(())
    }

    /// The number that its entries carry.
    #[must_use]
    pub const fn number(&self) -> User {
        self.number
    }

    /// Its name.
    #[must_use]
    pub fn name(&self) -> &str {
        #[cfg(test)]
        crate::access::growth::note_read();
        &self.name
    }

    /// Whether it is `on`.
    #[must_use]
    pub const fn is_enabled(&self) -> bool {
        self.is_enabled
    }

    /// How often it was turned off.
    #[must_use]
    pub const fn times_off(&self) -> u64 {
        self.times_off
    }

    /// Whether it is a later version of `earlier`, and was turned off in between.
    #[must_use]
    pub fn was_off_since(&self, earlier: &Self) -> bool {
        self.number == earlier.number && self.times_off != earlier.times_off
    }

    /// Whether it is `nopass`: any password logs it in.
    #[must_use]
    pub const fn has_no_password(&self) -> bool {
        self.has_no_password
    }

    /// Whether it has at least one password.
    #[must_use]
    pub const fn has_passwords(&self) -> bool {
        !self.passwords.is_empty()
    }

    /// Whether one of its passwords has this SHA-256.
    pub fn has_password(&self, hash: &[u8; 32]) -> bool {
        self.passwords.contains(hash)
    }

    /// The SHA-256 of each of the account's passwords but the newest.
    #[must_use]
    pub fn older_passwords(&self) -> &[[u8; 32]] {
        &self.passwords[..self.passwords.len().saturating_sub(1)]
    }

    /// Whether it is enabled and this password logs it in. The comparison takes constant time.
    #[must_use]
    pub fn accepts(&self, password: &[u8]) -> bool {
        let hash: Hash = rules::hash(password);
        let equal = self.passwords.iter().map(|it| it[..].ct_eq(&hash[..]));
        let is_known = bool::from(equal.fold(Choice::from(0), |any, this| any | this));
        self.is_enabled && (self.has_no_password || is_known)
    }

    /// Whether it may read this key, and so learn its name.
    #[must_use]
    pub fn may_read_key(&self, db: u8, key: &[u8]) -> bool {
        let mut selectors = self.selectors.iter().filter(|it| it.allows_database(db));
        selectors.any(|it| it.allows_key(key, Rights::READ))
    }

    /// Whether it may change this key.
    #[must_use]
    pub fn may_write_key(&self, db: u8, key: &[u8]) -> bool {
        let mut selectors = self.selectors.iter().filter(|it| it.allows_database(db));
        selectors.any(|it| it.allows_key(key, Rights::WRITE))
    }

    /// Whether it may take and release this lock.
    pub fn may_write_lock(&self, name: &[u8]) -> bool {
        self.selectors.iter().any(|it| it.allows_key(name, Rights::WRITE))
    }

    /// Whether it may read every key that begins with `prefix`, and so a feed of them.
    pub fn may_read_prefix(&self, db: u8, prefix: &[u8]) -> bool {
        self.selectors.iter().any(|it| it.allows_database(db) && it.allows_prefix(prefix))
    }

    /// Whether it may learn the name of this lock. A lock belongs to no database.
    #[must_use]
    pub fn may_read_lock(&self, name: &[u8]) -> bool {
        self.selectors.iter().any(|it| it.allows_key(name, Rights::READ))
    }

    /// Whether it may use this channel, or subscribe to this pattern.
    #[must_use]
    pub fn may_use_channel(&self, name: &[u8], is_pattern: bool) -> bool {
        self.selectors.iter().any(|it| it.allows_channel(name, is_pattern))
    }

    /// Whether it may read and write every key of every database.
    #[must_use]
    pub fn has_all_keys(&self) -> bool {
        let mut selectors = self.selectors.iter();
        selectors.any(|it| it.allows_all_keys(Rights::BOTH) && it.forbidden_database().is_none())
    }

    /// Whether it may do everything.
    #[must_use]
    #[inline]
    pub fn is_unrestricted(&self) -> bool {
        self.selectors[0].is_unrestricted()
    }

    /// Its own permissions, and then those in parentheses.
    #[must_use]
    #[inline]
    pub fn selectors(&self) -> &[Selector] {
        &self.selectors
    }

    /// Its flags, as `ACL GETUSER` lists them.
    #[must_use]
    pub fn flags(&self) -> Vec<&'static str> {
        let mut flags = vec![if self.is_enabled { "on" } else { "off" }];
        flags.extend(self.has_no_password.then_some("nopass"));
        let payload = |does| if does { "sanitize-payload" } else { "skip-sanitize-payload" };
        flags.extend(self.sanitizes_payload.map(payload));
        flags
    }

    /// The hashes of its passwords, in hexadecimal.
    pub fn hashes(&self) -> impl ExactSizeIterator<Item = String> {
        self.passwords.iter().map(hex::encode)
    }

    /// Its line in `ACL LIST` and in a users file.
    #[must_use]
    pub fn line(&self) -> Vec<u8> {
        let mut parts = vec![format!("user {} {}", self.name, self.flags().join(" ")).into_bytes()];
        parts.extend(self.hashes().map(|hash| format!("#{hash}").into_bytes()));
        parts.push(self.selectors[0].rules());
        parts.extend(self.selectors[1..].iter().map(|it| [b"(", &it.rules()[..], b")"].concat()));
        parts.join(&b' ')
    }

    pub(super) fn line_length(&self) -> usize {
        #[cfg(test)]
        crate::access::growth::note_read();
        *self.line_length.or_derive(|| self.line().len())
    }
}
