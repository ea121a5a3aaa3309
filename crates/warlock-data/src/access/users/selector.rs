//! One set of commands, keys, channels and databases. A command must fit one selector entirely.

use wincode::{SchemaRead, SchemaWrite};

use super::globs::{Globs, Rights};
use super::rules::{Fault, Permission};
use crate::access::memo::Memo;
use crate::base::limits::DATABASES;

/// A user's own permissions, or further ones in parentheses.
#[derive(Clone, PartialEq, Eq, Default, Debug, SchemaRead, SchemaWrite)]
pub struct Selector {
    /// The verdict for a command that no rule names.
    allows_other_commands: bool,
    /// The last one that names a command decides.
    commands: Vec<CommandRule>,
    keys: Globs,
    channels: Globs,
    /// In rising order, or `None` for all.
    databases: Option<Vec<u32>>,
    #[wincode(skip)]
    verdicts: Memo<Vec<bool>>,
}

#[derive(Clone, PartialEq, Eq, Debug, SchemaRead, SchemaWrite)]
struct CommandRule {
    is_allowed: bool,
    name: String,
}

impl Selector {
    pub(super) fn unrestricted() -> Self {
        let (keys, channels) = (Globs::of(true), Globs::of(true));
        Self { allows_other_commands: true, keys, channels, ..Self::default() }
    }

    pub(super) fn apply(&mut self, permission: Permission<'_>) -> Result<(), Fault> {
        match permission {
            Permission::AllKeys(is_all) => self.keys = Globs::of(is_all),
            Permission::Key(..) if self.keys.is_all() => return Err(Fault::AfterAllKeys),
            Permission::Key(pattern, rights) => self.keys.add(pattern, rights),
            Permission::AllChannels(is_all) => self.channels = Globs::of(is_all),
            Permission::Channel(_) if self.channels.is_all() => {
                return Err(Fault::AfterAllChannels);
            }
            Permission::Channel(pattern) => self.channels.add(pattern, Rights::BOTH),
            Permission::AllCommands(is_allowed) => {
                self.allows_other_commands = is_allowed;
                self.commands.clear();
            }
            Permission::Command(is_allowed, name) => {
                self.commands.retain(|old| {
                    let rest = old.name.strip_prefix(name.as_str());
                    !rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('|'))
                });
                self.commands.push(CommandRule { is_allowed, name });
            }
            Permission::Databases(numbers) => self.databases = numbers,
        }
        Ok(())
    }

    /// Whether it allows a command. `is_named` tells whether the name in a rule stands for it.
    pub fn allows_command(&self, is_named: impl Fn(&str) -> bool) -> bool {
        let last = self.commands.iter().rfind(|rule| is_named(&rule.name));
        last.map_or(self.allows_other_commands, |rule| rule.is_allowed)
    }

    /// Whether a rule other than `+@all` or `-@all` decides on a command.
    pub fn names_command(&self, is_named: impl Fn(&str) -> bool) -> bool {
        self.commands.iter().any(|rule| is_named(&rule.name))
    }

    /// What [`Self::allows_command`] says for each command of the table. It is derived once.
    #[inline]
    pub fn verdicts(&self, derive: impl FnOnce() -> Vec<bool>) -> &[bool] {
        self.verdicts.or_derive(derive)
    }

    #[inline]
    pub fn allows_key(&self, key: &[u8], rights: Rights) -> bool {
        self.keys.grant(key, rights)
    }

    /// Whether it allows reading every key that begins with `prefix`.
    pub fn allows_prefix(&self, prefix: &[u8]) -> bool {
        self.covers(prefix, Rights::READ)
    }

    /// Whether one pattern grants these rights to every key that has `prefix`.
    pub fn covers(&self, prefix: &[u8], rights: Rights) -> bool {
        self.keys.cover(prefix, rights)
    }

    pub fn allows_all_keys(&self, rights: Rights) -> bool {
        self.keys.contain(b"*", rights)
    }

    /// A subscription to a pattern needs a rule with the same text.
    pub fn allows_channel(&self, name: &[u8], is_pattern: bool) -> bool {
        match is_pattern {
            true => self.channels.contain(name, Rights::ANY),
            false => self.channels.grant(name, Rights::ANY),
        }
    }

    #[inline]
    pub fn allows_database(&self, db: u8) -> bool {
        self.databases.as_ref().is_none_or(|numbers| numbers.binary_search(&db.into()).is_ok())
    }

    /// The first database that it does not allow.
    pub fn forbidden_database(&self) -> Option<u8> {
        self.databases.as_ref()?;
        (0..).take(DATABASES).find(|db| !self.allows_database(*db))
    }

    #[inline]
    pub(super) const fn is_unrestricted(&self) -> bool {
        self.keys.is_all()
            && self.allows_other_commands
            && self.commands.is_empty()
            && self.channels.is_all()
            && self.databases.is_none()
    }

    pub(super) fn pattern_tries(&self) -> u64 {
        self.keys.tries() + self.channels.tries()
    }

    pub(super) const fn command_rules(&self) -> usize {
        self.commands.len()
    }

    /// Its entries in the reply to `ACL GETUSER`. As in Redis, there is none for all databases.
    #[must_use]
    pub fn fields(&self) -> Vec<(&'static str, Vec<u8>)> {
        let mut fields = vec![
            ("commands", self.commands_text()),
            ("keys", self.keys.rules("~")),
            ("channels", self.channels.rules("&")),
        ];
        fields.extend(self.databases_text().map(|text| ("databases", text)));
        fields
    }

    /// Its rules, as `ACL LIST` shows them.
    pub(super) fn rules(&self) -> Vec<u8> {
        let mut parts = vec![self.keys.rules("~")];
        parts.extend((!self.channels.is_all()).then(|| b"resetchannels".to_vec()));
        parts.push(self.channels.rules("&"));
        let or_none = |text: Vec<u8>| if text.is_empty() { b"resetdbs".to_vec() } else { text };
        parts.extend(self.databases_text().map(or_none));
        parts.push(self.commands_text());
        parts.retain(|part| !part.is_empty());
        parts.join(&b' ')
    }

    fn commands_text(&self) -> Vec<u8> {
        let rules = self.commands.iter().map(|it| (it.is_allowed, it.name.as_str()));
        let rules = [(self.allows_other_commands, "@all")].into_iter().chain(rules);
        let rules = rules.map(|(is_allowed, name)| [if is_allowed { "+" } else { "-" }, name]);
        rules.map(|parts| parts.concat()).collect::<Vec<_>>().join(" ").into_bytes()
    }

    fn databases_text(&self) -> Option<Vec<u8>> {
        let numbers: Vec<String> = self.databases.as_ref()?.iter().map(u32::to_string).collect();
        let sign = if numbers.is_empty() { "" } else { "db=" };
        Some(format!("{sign}{}", numbers.join(",")).into_bytes())
    }
}
