//! Cluster settings. They affect what steps do, so they are part of the replicated state.

use super::events::Classes;

/// What `CONFIG SET` changes for the whole cluster.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Settings {
    pub(crate) notified: Classes,
    pub(crate) eviction: Policy,
}

impl Settings {
    /// Their names, which are those of Redis.
    pub const NAMES: [&str; 2] = [NOTIFIED, EVICTION];

    /// The value of the setting with one of the [names](Self::NAMES).
    #[must_use]
    pub fn get(self, name: &str) -> String {
        if name == NOTIFIED { self.notified.to_string() } else { self.eviction.name().to_owned() }
    }

    /// Changes a setting.
    ///
    /// # Errors
    /// Why there is no such setting, or no such value.
    pub fn set(&mut self, name: &str, value: &[u8]) -> Result<(), &'static str> {
        match name {
            NOTIFIED => self.notified = Classes::parse(value)?,
            EVICTION => self.eviction = Policy::parse(value)?,
            _ => return Err("there is no such setting"),
        }
        Ok(())
    }

    /// Encodes the settings with these names for [`Directive::Configure`](crate::Directive).
    pub fn encode<'n>(self, names: impl Iterator<Item = &'n str>) -> Vec<u8> {
        names.flat_map(|name| format!("{name}\n{}\n", self.get(name)).into_bytes()).collect()
    }

    /// The same with the changes that were [encoded](Self::encode), if they are any.
    pub(crate) fn changed(mut self, changes: &[u8], exists: impl Fn(&str) -> bool) -> Option<Self> {
        let mut lines = std::str::from_utf8(changes).ok()?.lines();
        while let Some(name) = lines.next() {
            let name = Some(name).filter(|name| exists(name))?;
            self.set(name, lines.next()?.as_bytes()).ok()?;
        }
        Some(self)
    }
}

/// The eviction policy: `maxmemory-policy`.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(crate) enum Policy {
    #[default]
    None,
    /// Of those with a deadline the one that is due first.
    VolatileTtl,
    /// Any with a deadline.
    VolatileRandom,
    AllKeysRandom,
}

impl Policy {
    pub(crate) fn parse(name: &[u8]) -> Result<Self, &'static str> {
        let all = [Self::None, Self::VolatileTtl, Self::VolatileRandom, Self::AllKeysRandom];
        all.into_iter().find(|policy| name.eq_ignore_ascii_case(policy.name().as_bytes())).ok_or(
            "argument(s) must be one of the following: noeviction, volatile-ttl, volatile-random, \
             allkeys-random (reads leave no trace in the log, so there is no LRU and no LFU)",
        )
    }

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::None => "noeviction",
            Self::VolatileTtl => "volatile-ttl",
            Self::VolatileRandom => "volatile-random",
            Self::AllKeysRandom => "allkeys-random",
        }
    }
}

const NOTIFIED: &str = "notify-keyspace-events";
const EVICTION: &str = "maxmemory-policy";
