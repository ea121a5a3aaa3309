//! Cluster settings. They affect what steps do, so they are part of the replicated state.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use warlock_data::base::limits::{
    BATCH_BUDGET, BATCH_BUDGET_MAX, ETCD_HISTORY_BYTES, ETCD_HISTORY_LEAST, LEASE_MS,
    MODULE_COMMANDS_LENGTH, REMEMBERED_LENGTH,
};
use warlock_data::storage::uses::Ranking;
use warlock_resp::decimal;
use warlock_resp::units::{parse_duration, parse_size};

use super::notification::Classes;

/// What `CONFIG SET` changes for the whole cluster.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Settings {
    pub notified: Classes,
    pub eviction: Policy,
    pub(crate) tuning: Tuning,
    pub module_commands: ModuleCommands,
    pub remembered: Remembered,
    /// The memory limit, if an operator has replaced that of the nodes.
    pub memory_max: Option<u64>,
    /// Bytes of the largest value that counts as a lock. Without a limit there is no reserve.
    pub lock_bytes: Option<u64>,
    /// Milliseconds of the master lease, if an operator has replaced that of the nodes.
    pub lease_ms: Option<u64>,
    /// `None` stands for the default.
    pub(crate) etcd_history: Option<u64>,
    /// Whether an etcd lease cannot be renewed by its address alone.
    pub(crate) etcd_renewal_needs_login: bool,
    /// `None` stands for the default.
    pub budget: Option<u64>,
    /// No step depends on it.
    pub clock_free_reads: ClockFreeReads,
}

/// Whether reads may rely on clocks.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub enum ClockFreeReads {
    /// Only on a master whose clock cannot stop, and where an operator or a client has chosen it.
    #[default]
    Auto,
    /// They may not.
    Yes,
    /// They may.
    No,
}

impl ClockFreeReads {
    /// Each value with its name for users, and the word that is stored. Feature version 5 stores
    /// its default as `no`, also if nobody has chosen that, so this word stands for `auto`.
    pub(crate) const ALL: [(Self, &str, &str); 3] =
        [(Self::Auto, "auto", "no"), (Self::Yes, "yes", "yes"), (Self::No, "no", Self::LEASED)];

    /// The stored word for `no`, which earlier feature versions lack.
    pub const LEASED: &str = "leased";

    fn parse(value: &[u8]) -> Result<Self, &'static str> {
        let found = Self::ALL.iter().find(|it| value.eq_ignore_ascii_case(it.1.as_bytes()));
        found.map(|it| it.0).ok_or("argument must be 'auto', 'yes' or 'no'")
    }

    const fn name(self) -> &'static str {
        Self::ALL[self as usize].1
    }
}

impl Settings {
    /// The `backend.memory_max` of a node without a limit.
    pub const MEMORY_UNLIMITED: u64 = MEMORY_MAX_MOST;

    /// Their names, which are those of Redis where it has the setting.
    pub const NAMES: [&str; 14] = [
        NOTIFIED,
        EVICTION,
        MEMORY_MAX,
        LOCK_BYTES,
        SAMPLES,
        LOG_FACTOR,
        DECAY_TIME,
        MODULE_COMMANDS,
        Self::REMEMBERED,
        Self::LEASE,
        ETCD_HISTORY,
        ETCD_RENEWAL,
        BUDGET,
        CLOCK_FREE_READS,
    ];

    /// The setting that holds the length of the master lease. No step depends on it.
    pub const LEASE: &str = "consensus.lease_ms";

    /// The setting that holds parameters without an effect, as `name=value` with spaces between
    /// them. A change adds to those that it has.
    pub const REMEMBERED: &str = "remembered";

    /// The value of the setting with one of the [names](Self::NAMES).
    #[must_use]
    pub fn get(&self, name: &str) -> String {
        match name {
            NOTIFIED => self.notified.to_string(),
            SAMPLES => self.tuning.samples.to_string(),
            LOG_FACTOR => self.tuning.log_factor.to_string(),
            DECAY_TIME => self.tuning.decay_minutes.to_string(),
            MODULE_COMMANDS => self.module_commands.to_string(),
            Self::REMEMBERED => self.remembered.to_string(),
            ETCD_HISTORY => self.etcd_history_bytes().to_string(),
            ETCD_RENEWAL => if self.renews_by_address() { "yes" } else { "no" }.to_owned(),
            BUDGET => self.batch_budget().to_string(),
            CLOCK_FREE_READS => self.clock_free_reads.name().to_owned(),
            MEMORY_MAX => self.memory_max.unwrap_or(0).to_string(),
            Self::LEASE => self.lease_ms.unwrap_or(0).to_string(),
            LOCK_BYTES => self.lock_bytes.map_or(UNLIMITED.to_owned(), |it| it.to_string()),
            _ => self.eviction.name().to_owned(),
        }
    }

    /// The value that a client has set for a parameter without an effect.
    #[must_use]
    pub fn remembered(&self, name: &str) -> Option<String> {
        self.remembered.get(name).cloned()
    }

    /// Changes a setting.
    ///
    /// # Errors
    /// Why there is no such setting, or no such value.
    pub fn set(&mut self, name: &str, value: &[u8]) -> Result<(), &'static str> {
        match name {
            NOTIFIED => self.notified = Classes::parse(value)?,
            SAMPLES => self.tuning.samples = parse_samples(value)?,
            LOG_FACTOR => self.tuning.log_factor = parse_natural(value)?,
            DECAY_TIME => self.tuning.decay_minutes = parse_natural(value)?,
            EVICTION => self.eviction = Policy::parse(value)?,
            MODULE_COMMANDS => self.module_commands = ModuleCommands::parse(value)?,
            Self::REMEMBERED => self.remembered = self.remembered.with(value)?,
            ETCD_HISTORY => self.etcd_history = parse_etcd_history(value)?,
            ETCD_RENEWAL => self.etcd_renewal_needs_login = !parse_switch(value)?,
            BUDGET => self.budget = parse_budget(value)?,
            CLOCK_FREE_READS => self.clock_free_reads = ClockFreeReads::parse(value)?,
            MEMORY_MAX => self.memory_max = parse_memory_max(value)?,
            LOCK_BYTES => self.lock_bytes = parse_lock_bytes(value)?,
            Self::LEASE => self.lease_ms = parse_lease(value)?,
            _ => return Err("there is no such setting"),
        }
        Ok(())
    }

    /// The limit that `CONFIG SET maxmemory` has put in the place of those of the nodes.
    #[must_use]
    pub const fn memory_max(&self) -> Option<u64> {
        self.memory_max
    }

    /// The limit as clients see it, where `backend.memory_max` is `of_node`. A node without a limit
    /// works with the largest one, which is also what the log and the state have.
    #[must_use]
    pub fn memory_limit(&self, of_node: u64) -> Option<u64> {
        self.memory_max.or((1..Self::MEMORY_UNLIMITED).contains(&of_node).then_some(of_node))
    }

    /// The milliseconds of the master lease that an operator has set for the cluster.
    #[must_use]
    pub const fn lease_ms(&self) -> Option<u64> {
        self.lease_ms
    }

    /// Whether the address that was granted an etcd lease may renew it without a login.
    pub const fn renews_by_address(&self) -> bool {
        !self.etcd_renewal_needs_login
    }

    pub(crate) fn etcd_history_bytes(&self) -> u64 {
        self.etcd_history.unwrap_or(ETCD_HISTORY_BYTES)
    }

    /// What one connection may use of a batch, in bytes of replies.
    #[inline]
    pub fn batch_budget(&self) -> u64 {
        self.budget.unwrap_or(BATCH_BUDGET)
    }

    /// Whether locks have a reserve before feature version 4.
    pub fn keeps_reserve(&self) -> bool {
        self.eviction != Policy::None && self.lock_bytes.is_some()
    }

    /// Encodes the settings with these names for `Directive::Configure`.
    pub fn encode<'n>(&self, names: impl Iterator<Item = &'n str>) -> Vec<u8> {
        let value = |name: &str| match name {
            CLOCK_FREE_READS => ClockFreeReads::ALL[self.clock_free_reads as usize].2.to_owned(),
            _ => self.get(name),
        };
        names.flat_map(|name| format!("{name}\n{}\n", value(name)).into_bytes()).collect()
    }

    /// The same with the changes that were [encoded](Self::encode), if they are any.
    pub fn changed(mut self, changes: &[u8], exists: impl Fn(&str) -> bool) -> Option<Self> {
        let mut lines = std::str::from_utf8(changes).ok()?.lines();
        while let Some(name) = lines.next() {
            let name = Some(name).filter(|name| exists(name))?;
            let value = match (name, lines.next()?) {
                (CLOCK_FREE_READS, word) => {
                    ClockFreeReads::ALL.iter().find(|it| word.eq_ignore_ascii_case(it.2))?.1
                }
                (_, value) => value,
            };
            self.set(name, value.as_bytes()).ok()?;
            if !self.has_only(&exists) {
                return None;
            }
        }
        Some(self)
    }

    /// Whether the values `exist` that may be newer than their settings.
    pub fn has_only(&self, exists: impl Fn(&str) -> bool) -> bool {
        let tells_overwrites = self.notified.has(Classes::OVERWRITES);
        exists(self.eviction.name())
            && (!tells_overwrites || exists("overwritten"))
            && (self.clock_free_reads != ClockFreeReads::No || exists(ClockFreeReads::LEASED))
    }

    /// What eviction needs to know of the use of keys.
    pub const fn ranking(&self) -> Ranking {
        let Tuning { log_factor, decay_minutes, .. } = self.tuning;
        match self.eviction {
            Policy::VolatileLru | Policy::AllKeysLru => Ranking::Recency,
            Policy::VolatileLrm | Policy::AllKeysLrm => Ranking::Change,
            Policy::VolatileLfu | Policy::AllKeysLfu => {
                Ranking::Frequency { log_factor, decay_minutes }
            }
            Policy::None | Policy::VolatileTtl | Policy::VolatileRandom | Policy::AllKeysRandom => {
                Ranking::None
            }
        }
    }
}

/// Values that clients have set for parameters of Redis that have no effect here, by name.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Remembered(BTreeMap<String, String>);

impl Remembered {
    fn with(&self, pairs: &[u8]) -> Result<Self, &'static str> {
        let mut new = self.clone();
        for pair in String::from_utf8_lossy(pairs).split_ascii_whitespace() {
            let (name, value) = pair.split_once('=').ok_or("argument must be name=value")?;
            new.0.insert(name.to_owned(), value.to_owned());
        }
        let fits = new.to_string().len() <= REMEMBERED_LENGTH;
        fits.then_some(new).ok_or("the parameters without an effect take more than 16 KiB")
    }

    pub fn get(&self, name: &str) -> Option<&String> {
        self.0.get(name)
    }
}

impl fmt::Display for Remembered {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let pairs = self.0.iter().map(|(name, value)| format!("{name}={value}"));
        f.write_str(&Vec::from_iter(pairs).join(" "))
    }
}

fn parse_memory_max(text: &[u8]) -> Result<Option<u64>, &'static str> {
    match parse_size(text).map_err(|_| "argument must be a memory value, such as 512mb")? {
        0 => Ok(None),
        1..MIB => Err("a limit below 1mb leaves no room for data: add the unit, as in 512mb"),
        bytes @ MIB..=MEMORY_MAX_MOST => Ok(Some(bytes)),
        _ => Err("argument must be at most 64tb"),
    }
}

fn parse_switch(text: &[u8]) -> Result<bool, &'static str> {
    match &text.to_ascii_lowercase()[..] {
        b"yes" | b"on" | b"true" => Ok(true),
        b"no" | b"off" | b"false" => Ok(false),
        _ => Err("argument must be 'yes' or 'no'"),
    }
}

fn parse_etcd_history(text: &[u8]) -> Result<Option<u64>, &'static str> {
    match parse_size(text) {
        Ok(ETCD_HISTORY_BYTES) => Ok(None),
        Ok(bytes @ ETCD_HISTORY_LEAST..=MEMORY_MAX_MOST) => Ok(Some(bytes)),
        _ => Err("argument must be a size from 64kb to 64tb, such as 128mb"),
    }
}

fn parse_budget(text: &[u8]) -> Result<Option<u64>, &'static str> {
    match parse_size(text) {
        Ok(BATCH_BUDGET) => Ok(None),
        Ok(bytes @ 1..=BATCH_BUDGET_MAX) => Ok(Some(bytes)),
        _ => Err("argument must be a size from 1 byte to 64mb, such as 2mb"),
    }
}

fn parse_lease(text: &[u8]) -> Result<Option<u64>, &'static str> {
    let time = parse_duration(text, Duration::from_millis(1)).ok();
    match time.and_then(|time| u64::try_from(time.as_micros().div_ceil(1000)).ok()) {
        Some(0) => Ok(None),
        Some(millis) if LEASE_MS.contains(&millis) => Ok(Some(millis)),
        _ => Err("argument must be from 50 to 60000 milliseconds, or 0 for the nodes' settings"),
    }
}

fn parse_lock_bytes(text: &[u8]) -> Result<Option<u64>, &'static str> {
    match parse_size(text) {
        Ok(bytes @ ..=MIB) => Ok(Some(bytes)),
        _ if text.eq_ignore_ascii_case(UNLIMITED.as_bytes()) => Ok(None),
        _ => Err("argument must be a size of at most 1mb, or unlimited"),
    }
}

/// The commands of modules that every backing Redis may execute: `module-commands`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ModuleCommands {
    /// `*`: those that are loaded and not known to be random. Servers may differ in that, so the
    /// master replaces it by their names.
    Loaded,
    /// In lower case.
    Named(BTreeSet<String>),
}

impl ModuleCommands {
    /// Parses names with spaces or commas between them.
    pub fn parse(text: &[u8]) -> Result<Self, &'static str> {
        if text.len() > MODULE_COMMANDS_LENGTH {
            return Err("the list is longer than 64 KiB");
        }
        let text = String::from_utf8_lossy(text).to_ascii_lowercase();
        let names = text.split([' ', ',', '\t', '\r', '\n']).filter(|name| !name.is_empty());
        let names: BTreeSet<String> = names.map(str::to_owned).collect();
        match names.iter().all(|name| Self::is_name(name)) {
            true => Ok(Self::Named(names)),
            false if text.trim() == "*" => Ok(Self::Loaded),
            false => Err("argument must be names of commands with spaces between them, or *"),
        }
    }

    /// The text that names these commands, as far as that is possible.
    pub fn list<'n>(names: impl Iterator<Item = &'n str>) -> String {
        let mut list = String::new();
        for name in names.filter(|name| Self::is_name(name)) {
            if list.len() + name.len() < MODULE_COMMANDS_LENGTH {
                list.extend([name, " "]);
            }
        }
        list
    }

    fn is_name(name: &str) -> bool {
        name.bytes().all(|byte| byte.is_ascii_graphic() && !b",*".contains(&byte))
    }
}

impl Default for ModuleCommands {
    fn default() -> Self {
        Self::Named(BTreeSet::new())
    }
}

impl fmt::Display for ModuleCommands {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Loaded => f.write_str("*"),
            Self::Named(names) => f.write_str(&Vec::from_iter(names.iter().cloned()).join(" ")),
        }
    }
}

/// The eviction policy: `maxmemory-policy`.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub enum Policy {
    #[default]
    None,
    /// Of those with a deadline the one that is due first.
    VolatileTtl,
    /// Any with a deadline.
    VolatileRandom,
    AllKeysRandom,
    VolatileLru,
    VolatileLfu,
    AllKeysLru,
    AllKeysLfu,
    /// The one that was changed least recently.
    VolatileLrm,
    AllKeysLrm,
}

impl Policy {
    pub fn parse(name: &[u8]) -> Result<Self, &'static str> {
        let all = [
            Self::None,
            Self::VolatileTtl,
            Self::VolatileRandom,
            Self::AllKeysRandom,
            Self::VolatileLru,
            Self::VolatileLfu,
            Self::AllKeysLru,
            Self::AllKeysLfu,
            Self::VolatileLrm,
            Self::AllKeysLrm,
        ];
        all.into_iter().find(|policy| name.eq_ignore_ascii_case(policy.name().as_bytes())).ok_or(
            "argument(s) must be one of the following: volatile-lru, volatile-lfu, \
             volatile-random, volatile-ttl, volatile-lrm, allkeys-lru, allkeys-lfu, \
             allkeys-random, allkeys-lrm, noeviction",
        )
    }

    pub const fn name(self) -> &'static str {
        match self {
            Self::None => "noeviction",
            Self::VolatileTtl => "volatile-ttl",
            Self::VolatileRandom => "volatile-random",
            Self::AllKeysRandom => "allkeys-random",
            Self::VolatileLru => "volatile-lru",
            Self::VolatileLfu => "volatile-lfu",
            Self::AllKeysLru => "allkeys-lru",
            Self::AllKeysLfu => "allkeys-lfu",
            Self::VolatileLrm => "volatile-lrm",
            Self::AllKeysLrm => "allkeys-lrm",
        }
    }

    /// Whether the master names its victims, because they depend on the records of use.
    pub const fn is_by_use(self) -> bool {
        !matches!(self, Self::None | Self::VolatileTtl | Self::VolatileRandom | Self::AllKeysRandom)
    }

    /// Whether it evicts keys without a deadline too.
    pub const fn takes_any_key(self) -> bool {
        matches!(self, Self::AllKeysRandom | Self::AllKeysLru | Self::AllKeysLfu | Self::AllKeysLrm)
    }
}

/// The settings of the policies that go by use.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Tuning {
    /// How many keys are looked at for each victim.
    pub samples: u32,
    /// These are below 2^31.
    log_factor: u32,
    decay_minutes: u32,
}

impl Default for Tuning {
    fn default() -> Self {
        Self { samples: 5, log_factor: 10, decay_minutes: 1 }
    }
}

fn parse_natural(text: &[u8]) -> Result<u32, &'static str> {
    let number = decimal::parse(text).ok_or("argument couldn't be parsed into an integer")?;
    let number = i32::try_from(number).ok().and_then(|number| u32::try_from(number).ok());
    number.ok_or("argument must be between 0 and 2147483647 inclusive")
}

fn parse_samples(text: &[u8]) -> Result<u32, &'static str> {
    let samples = parse_natural(text).ok().filter(|samples| *samples > 0);
    samples.ok_or("argument must be between 1 and 2147483647 inclusive")
}

const SAMPLES: &str = "maxmemory-samples";
const LOG_FACTOR: &str = "lfu-log-factor";
const DECAY_TIME: &str = "lfu-decay-time";
const NOTIFIED: &str = "notify-keyspace-events";
const EVICTION: &str = "maxmemory-policy";
const MEMORY_MAX: &str = "maxmemory";
pub(crate) const LOCK_BYTES: &str = "maxmemory-lock-bytes";
pub const MODULE_COMMANDS: &str = "module-commands";

pub(crate) const BUDGET: &str = "batch-budget";
pub(crate) const CLOCK_FREE_READS: &str = "clock-free-reads";
pub(crate) const ETCD_HISTORY: &str = "etcd-history-bytes";
pub(crate) const ETCD_RENEWAL: &str = "etcd-renew-by-address";
const UNLIMITED: &str = "unlimited";
const MIB: u64 = 1 << 20;
const MEMORY_MAX_MOST: u64 = 64 << 40;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn remembered_parameters_add_up_to_a_length() {
        let changed = |settings: Settings, pairs: &str| {
            settings.changed(format!("remembered\n{pairs}\n").as_bytes(), |_| true)
        };
        let settings = changed(Settings::default(), "b=1 a=2").unwrap();
        let settings = changed(settings, "b=3").unwrap();
        assert_eq!(settings.get(Settings::REMEMBERED), "a=2 b=3");
        let longest = format!("c={}", "x".repeat(REMEMBERED_LENGTH - "a=2 b=3 c=".len()));
        assert!(changed(settings.clone(), &longest).is_some());
        assert!(changed(settings.clone(), &format!("{longest}x")).is_none());
        assert!(changed(settings, "d").is_none());
    }

    #[test]
    fn a_lease_is_a_time_within_limits() {
        for (text, millis) in [("50", 50), ("60000", 60_000), ("1.5s", 1500), ("200ms", 200)] {
            assert_eq!(parse_lease(text.as_bytes()), Ok(Some(millis)));
        }
        assert_eq!(parse_lease(b"0"), Ok(None));
        for text in ["49", "60001", "-1", "", "soon", "2", "1us"] {
            assert!(parse_lease(text.as_bytes()).is_err(), "{text}");
        }
    }

    #[test]
    fn module_commands_are_names_up_to_a_length() {
        let parsed = |text: &str| ModuleCommands::parse(text.as_bytes()).map(|it| it.to_string());
        assert_eq!(parsed("VADD,\nft.add  vadd").as_deref(), Ok("ft.add vadd"));
        assert_eq!(parsed("*").as_deref(), Ok("*"));
        assert!(parsed("ft.*").is_err() && parsed("* vadd").is_err() && parsed("a\0").is_err());
        let longest = "x".repeat(MODULE_COMMANDS_LENGTH);
        assert!(parsed(&longest).is_ok() && parsed(&format!("{longest}x")).is_err());
        let list = ModuleCommands::list(["a", &longest, "b*", "c"].into_iter());
        assert_eq!(parsed(&list).as_deref(), Ok("a c"));
    }
}
