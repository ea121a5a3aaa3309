//! Which keys of a command count as hits or misses: those that Redis looks up for reading.

use std::sync::LazyLock;

use warlock_data::base::error::{CommandError, Outcome};
use warlock_keyspace::keyspace::scope::statistics::Tally;
use warlock_resp::Request;

use super::COMMANDS;
use crate::commands::spec::{Class, CommandSpec, Counted, KeySpec, Place};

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
        match spec.execution.counted {
            _ if !spec.is_on_values() => Self::Nothing,
            Some(counted) => counted,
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

    /// Begins to count the keys of a command that is about to run. The frequent reads are counted
    /// as they look their keys up. The keys of a write are counted now, before it changes them.
    #[inline(always)]
    pub(crate) fn count_before(&self, request: &Request<'_>, tally: Tally<'_, '_>) {
        match self.counted(request) {
            Counted::Nothing => {}
            Counted::First => tally.count_next(1),
            Counted::Arguments => tally.count_next(request.len() - 1),
            Counted::Named | Counted::NamedTwice | Counted::Returned | Counted::Sources => {
                if self.class != Class::Read {
                    self.count_keys(request, tally);
                }
            }
        }
    }

    /// Ends the count. The keys of the other reads are counted now, so that the read itself is the
    /// one that fetches them from a disk, within its limits.
    #[inline(always)]
    pub(crate) fn count_after(
        &self,
        request: &Request<'_>,
        outcome: &Outcome,
        tally: Tally<'_, '_>,
    ) {
        use CommandError::{Contended, Long, Undecided};
        tally.count_next(0);
        if self.class == Class::Read
            && !matches!(self.counted(request), Counted::First | Counted::Arguments)
            && !matches!(outcome, Err(Contended(_) | Long | Undecided))
        {
            self.count_keys(request, tally);
        }
    }

    fn count_keys(&self, request: &Request<'_>, tally: Tally<'_, '_>) {
        self.keys_counted_as_read(request).into_iter().for_each(|key| tally.count_key(key));
    }
}
