//! Keeps the cluster settings, the memory limit and the feature version in a hidden database.

use std::sync::atomic::Ordering;

use warlock_data::base::limits::{self, PARTS};
use warlock_data::base::version::Version;
use warlock_resp::ReplyWriter;

use super::parts::STRINGS;
use super::pins;
use crate::keyspace::Keyspace;
use crate::keyspace::reserve::{Scarcity, Shortage};
use crate::keyspace::settings::{LOCK_BYTES, MODULE_COMMANDS, ModuleCommands, Policy, Settings};
use crate::keyspace::state::State;

/// Tells whether the feature version in force has the setting with this name.
pub type Exists<'a> = &'a dyn Fn(&str) -> bool;

pub fn limit_memory(keyspace: &mut Keyspace, bytes: &[u8], exists: Exists<'_>) {
    let State { stats, settings, .. } = &keyspace.state;
    let limit = settings.memory_max.or(number(bytes, 0));
    let is_full = bytes.len() == FULL_AT && limit.is_some_and(|most| stats.used_bytes >= most);
    let full_at = (is_full && exists(LOCK_BYTES)).then_some(stats.used_bytes.to_le_bytes());
    put(keyspace, LIMIT, &[bytes, full_at.as_slice().as_flattened()].concat());
    load(keyspace, exists);
}

/// Applies all of the `changes` or none.
pub fn configure(
    keyspace: &mut Keyspace,
    changes: &[u8],
    exists: Exists<'_>,
    reply: &mut ReplyWriter<'_>,
) {
    match changed(keyspace, changes, exists) {
        Ok(settings) => {
            store(keyspace, &settings, exists);
            reply.simple("OK");
        }
        Err(text) => reply.error(text),
    }
}

/// The settings in force with these changes, or the error reply.
pub fn changed(
    keyspace: &Keyspace,
    changes: &[u8],
    exists: Exists<'_>,
) -> Result<Settings, &'static str> {
    let settings = keyspace.state.settings.clone().changed(changes, exists);
    // A node that has applied nothing yet expects the newest version, and proposes its settings.
    let settings =
        settings.ok_or_else(|| match Settings::default().changed(changes, |_| true) {
            Some(_) => {
                "ERR the settings need a newer feature version: see `warlock-admin upgrade status`"
            }
            None => "ERR the settings were damaged on their way into the log",
        })?;
    if !keyspace.shared.backend.is_metered() && settings.eviction != Policy::None {
        return Err("ERR the back end redis evicts nothing");
    }
    if !keyspace.shared.backend.is_remote() && settings.module_commands != ModuleCommands::default()
    {
        return Err("ERR only the back end redis has modules");
    }
    Ok(settings)
}

/// Replaces `*` in `module-commands` by these names. What an operator has set since stays.
pub fn name_module_commands(keyspace: &mut Keyspace, names: &[u8], exists: Exists<'_>) {
    if keyspace.state.settings.module_commands == ModuleCommands::Loaded
        && let Ok(module_commands) = ModuleCommands::parse(names)
    {
        store(keyspace, &Settings { module_commands, ..keyspace.state.settings.clone() }, exists);
    }
}

/// Keeps the modules of a cluster working whose new feature version has brought `module-commands`.
pub fn inherit_module_commands(keyspace: &mut Keyspace, exists: Exists<'_>) {
    if keyspace.shared.backend.is_remote() && exists(MODULE_COMMANDS) {
        let module_commands = ModuleCommands::Loaded;
        store(keyspace, &Settings { module_commands, ..keyspace.state.settings.clone() }, exists);
    }
}

/// Gives a new cluster the settings that an upgraded one gets only from its operator.
pub fn found(keyspace: &mut Keyspace, exists: Exists<'_>) {
    if exists(LOCK_BYTES) {
        let settings = Settings { lock_bytes: Some(limits::LOCK_BYTES), ..Settings::default() };
        put(keyspace, SETTINGS, &settings.encode([LOCK_BYTES].into_iter()));
        load(keyspace, exists);
    }
}

pub fn store(keyspace: &mut Keyspace, settings: &Settings, exists: Exists<'_>) {
    let [old, new] =
        [&keyspace.state.settings, settings].map(|it| it.lock_bytes.unwrap_or(u64::MAX));
    if new < old {
        pins::begin_pass(keyspace);
    }
    let names = Settings::NAMES.into_iter().filter(|name| exists(name));
    put(keyspace, SETTINGS, &settings.encode(names));
    load(keyspace, exists);
}

/// Puts the stored settings and memory limit into force.
pub fn load(keyspace: &mut Keyspace, exists: Exists<'_>) {
    let [limit, settings] = [LIMIT, SETTINGS].map(|name| get(keyspace, name));
    let Keyspace { shared, state } = keyspace;
    state.settings = Settings::default().changed(&settings, exists).unwrap_or_default();
    state.master_memory_max = number(&limit, 0);
    state.memory_max = state.settings.memory_max.or(state.master_memory_max);
    state.feeds.recheck();
    let full_at = number(&limit, FULL_AT).filter(|_| exists(LOCK_BYTES));
    state.shortage = limit.get(FULL_AT - 1).map(|byte| {
        let named =
            [Scarcity::Memory, Scarcity::MemoryLimit].into_iter().find(|it| *it as u8 == *byte);
        Shortage { scarcity: named.unwrap_or(Scarcity::DiskOrMemory), full_at }
    });
    shared.limit_work(state.memory_max);
    shared.usage.set_ranking(state.settings.ranking());
    shared.settings.write().clone_from(&state.settings);
    shared.clock_free_reads.store(state.settings.clock_free_reads as u8, Ordering::Release);
    pins::load(keyspace);
}

fn number(bytes: &[u8], offset: usize) -> Option<u64> {
    bytes.get(offset..)?.first_chunk().copied().map(u64::from_le_bytes)
}

/// Puts a higher feature version into force. It is recorded in the state, so that it is part of
/// every snapshot and backup, and replicas that disagree about it have different digests.
pub fn raise_version(keyspace: &mut Keyspace, version: u32) {
    if version > keyspace.shared.version().number() {
        keyspace.shared.publish_version(version);
        put(keyspace, VERSION, &version.to_le_bytes());
    }
}

/// Puts the stored feature version into force.
pub fn load_version(keyspace: &Keyspace) {
    let stored = get(keyspace, VERSION).first_chunk().copied();
    keyspace.shared.publish_version(stored.map_or(Version::FIRST.number(), u32::from_le_bytes));
}

pub fn get(keyspace: &Keyspace, name: &[u8]) -> Vec<u8> {
    let mut scope = keyspace.view(PARTS);
    let text = scope.string(scope.key(name)).expect(STRINGS);
    text.map(|text| text.bytes().into_owned()).unwrap_or_default()
}

pub fn put(keyspace: &mut Keyspace, name: &[u8], value: &[u8]) {
    let mut scope = keyspace.scope(PARTS);
    scope.put_string(scope.key(name), value, None);
}

/// The record `LIMIT` has the limit, one byte during a shortage, and from here its `full_at`.
const FULL_AT: usize = size_of::<u64>() + 1;

/// Keys of the hidden database.
const LIMIT: &[u8] = b"LIMIT";
const SETTINGS: &[u8] = b"SETTINGS";
const VERSION: &[u8] = b"VERSION";
