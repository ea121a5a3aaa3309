//! Which keys of a command count as hits or misses: those that Redis looks up for reading.

use std::sync::LazyLock;

use warlock_resp::Request;

use super::{COMMANDS, Class, CommandSpec, KeySpec, Place};
use crate::base::error::Outcome;
use crate::commands::Step;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Counted {
    Nothing,
    /// Its one key, which is the first that it looks up.
    First,
    /// Every argument, each of which it looks up once.
    Arguments,
    /// The keys that it names.
    Named,
    /// The same twice, as Redis does.
    NamedTwice,
    /// The same if it replies the old value.
    Returned,
    /// The keys that it names and does not change.
    Sources,
}

/// By the place of the command.
static COUNTED: LazyLock<Vec<Counted>> =
    LazyLock::new(|| COMMANDS.iter().map(Counted::of).collect());

impl Counted {
    fn of(spec: &CommandSpec) -> Self {
        let mut keys = spec.keys.iter().flatten();
        let has_one_key = matches!(
            spec.keys,
            [Some(KeySpec { place: Place::Range { first: 1, last: 1, .. }, .. }), None]
        );
        match spec.name {
            _ if !spec.is_proxied() => Self::Nothing,
            "memory" => Self::Nothing,
            "exists" | "mget" | "touch" => Self::Arguments,
            "xread" | "xreadgroup" => Self::NamedTwice,
            "getdel" | "getex" | "getset" | "pfmerge" => Self::Named,
            "xack" | "xackdel" | "xautoclaim" | "xclaim" => Self::Named,
            "set" => Self::Returned,
            "bitfield" => Self::Sources,
            _ if spec.class == Class::Read && has_one_key => Self::First,
            _ if spec.class == Class::Read => Self::Named,
            _ if keys.any(|it| it.flags.starts_with("RO")) => Self::Sources,
            _ => Self::Nothing,
        }
    }
}

impl CommandSpec {
    #[inline]
    fn counted(&self, request: &Request<'_>) -> Counted {
        let counted = COUNTED.get(self.place).copied().unwrap_or_else(|| Counted::of(self));
        let is_blind = counted == Counted::Returned && !self.returns_value(request);
        if is_blind { Counted::Nothing } else { counted }
    }

    /// The keys of `request` that count, each as often as it does.
    pub(crate) fn keys_counted_as_read<'a>(&self, request: &Request<'a>) -> Vec<&'a [u8]> {
        match self.counted(request) {
            Counted::Nothing => Vec::new(),
            Counted::First | Counted::Arguments | Counted::Named | Counted::Returned => {
                self.keys_named(request)
            }
            Counted::NamedTwice => self.keys_named(request).repeat(2),
            Counted::Sources => {
                let keys = self.keys_with_flags(request);
                keys.filter(|(_, flags)| flags.starts_with("RO")).map(|(key, _)| key).collect()
            }
        }
    }
}

impl Step<'_, '_, '_> {
    /// Has the scope count the keys of the command that is about to run. The frequent commands are
    /// counted as they look their keys up; the keys of the others are looked up here once more.
    #[inline]
    pub(crate) fn count_lookups(&mut self, spec: &CommandSpec) -> Outcome {
        match spec.counted(&self.request) {
            Counted::Nothing => {}
            Counted::First => self.scope.lookups.count_next(1),
            Counted::Arguments => self.scope.lookups.count_next(self.request.len() - 1),
            Counted::Named | Counted::NamedTwice | Counted::Returned | Counted::Sources => {
                // That is no use of the keys: `OBJECT IDLETIME` would always find them new.
                self.scope.count_uses(false);
                for key in spec.keys_counted_as_read(&self.request) {
                    self.scope.lookups.count_next(1);
                    self.scope.get(self.scope.key(key))?;
                }
            }
        }
        Ok(())
    }
}
