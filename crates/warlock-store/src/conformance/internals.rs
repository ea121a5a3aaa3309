//! The private parts of the store that its tests check.
//!
//! The crate has no unit tests, because they would compile it a second time.

use warlock_data::base::version::FEATURE_VERSION;
use warlock_data::log::entry::Head;
use warlock_keyspace::keyspace::pending::Marks;
use warlock_keyspace::keyspace::settings::{ClockFreeReads, ModuleCommands, Policy, Settings};
use warlock_resp::{Request, RequestSpans};

use crate::apply::forecast::footprint::Footprint;
use crate::apply::reader::Reader;
use crate::commands::legacy::EARLIER;
use crate::commands::proxy::{self, known};
use crate::commands::spec::{CommandSpec, Flag, Group, Property, Rewrite, Row};
use crate::commands::table::{self, COMMANDS};

/// The number of light commands that are heavy together.
pub const MANY_COMMANDS: usize = table::MANY_COMMANDS;
/// Why a backing Redis may not sort by an order that differs between servers.
pub const NO_ORDER: &str = proxy::rewrite::NO_ORDER;
/// Why a backing Redis may not run a random command of a module.
pub const BY_CHANCE: &str = proxy::catalog::BY_CHANCE;

/// Whether these encoded entries may take long to apply, while no client is blocked.
#[must_use]
pub fn is_heavy(entries: &[u8]) -> bool {
    table::is_heavy(entries, false, &mut RequestSpans::default())
}

/// Whether a command works on the values of keys.
#[must_use]
pub const fn is_on_values(spec: &CommandSpec) -> bool {
    spec.is_on_values()
}

/// The row of a module's command that takes any arguments. Its first is a key if it `has_key`.
#[must_use]
pub const fn module_command(
    name: &'static str,
    only_reads: bool,
    flags: &'static str,
    has_key: bool,
) -> CommandSpec {
    let spec = CommandSpec::of_module(name, -1, only_reads, flags, COMMANDS.len());
    if has_key { Row(spec).key("RW").0 } else { spec }
}

/// Why a script may not send a request to a backing Redis. With `modules`, the request names a
/// command of a module.
#[must_use]
pub fn backing_refusal(request: &Request<'_>, modules: Option<&ModuleCommands>) -> Option<String> {
    let name = String::from_utf8_lossy(request.name()).to_lowercase();
    match modules {
        Some(allowed) => known::of_module(&name, request, allowed).err(),
        None => known::of_server(&name, request, true).err(),
    }
}

/// The checksum by which replicas compare a reply of their backing Redis.
#[must_use]
pub fn fingerprint(reply: &[u8]) -> u64 {
    proxy::fingerprint::fingerprint(reply)
}

/// The most bytes that a pending command is expected to add to the data.
#[must_use]
pub fn forecast_growth(reader: &Reader, request: Request<'_>) -> u64 {
    let marks = Marks::default();
    let mut footprint = Footprint::new((reader, &marks), None, 1);
    footprint.add(Head::command(0), request, 0);
    footprint.growth()
}

/// Checks that a row of the command table declares what its syntax implies.
///
/// # Panics
/// If a declaration is missing or wrong.
pub fn check_declarations(spec: &CommandSpec) {
    let (name, is_rewritten) = (spec.name, spec.execution.backing.rewrite != Rewrite::None);
    let names_lock = spec.group == Group::Lock && spec.docs.usage.starts_with("name");
    assert_eq!(spec.names_lock(), names_lock, "{name}");
    let runs_script = spec.group == Group::Scripting && spec.subcommands.is_empty();
    assert_eq!(spec.runs_script(), runs_script, "{name}");
    assert_eq!(spec.is_flush(), name.starts_with("flush") || name == "swapdb", "{name}");
    assert!(!spec.is_flush() || spec.has(Property::Audited), "{name}");
    if spec.is_on_values() {
        assert!(!spec.has_flag(Flag::Blocking) || is_rewritten, "{name} would block Redis");
        assert!(
            !spec.docs.usage.contains("cursor") || (spec.is_listing() && is_rewritten),
            "{name}"
        );
    }
    if matches!(spec.execution.backing.rewrite, Rewrite::Expiry | Rewrite::TimeAndValue) {
        assert_eq!(spec.has(Property::Dated), spec.docs.usage.contains("unix-time"), "{name}");
        assert_eq!(spec.has(Property::InMilliseconds), spec.docs.usage.contains("milli"), "{name}");
    }
}

/// Checks that each earlier feature version is described, and names only what exists.
///
/// # Panics
/// If a version or a name is missing.
pub fn check_differences() {
    let specs = || COMMANDS.iter().flat_map(|spec| spec.subcommands.iter().chain([spec]));
    for (index, differences) in (1..).zip(EARLIER) {
        assert_eq!(differences.version, index, "one entry for each version, in order");
        let reworded = differences.summaries.iter().map(|(name, _)| name);
        for name in differences.missing_commands.iter().chain(reworded) {
            assert!(specs().any(|spec| spec.name == *name), "{name}");
        }
        for name in differences.missing_settings {
            let is_policy = Policy::parse(name.as_bytes()).is_ok();
            let is_value = ["overwritten", ClockFreeReads::LEASED].contains(name);
            assert!(is_policy || is_value || Settings::NAMES.contains(name), "{name}");
        }
    }
    assert_eq!(EARLIER.len() + 1, FEATURE_VERSION as usize);
}
