//! Settings that decide what steps do, and so are part of the state: alike on all replicas, and
//! kept over restarts.

use warlock_resp::ReplyWriter;

use crate::apply::applier::Applier;
use crate::base::limits::PARTS;
use crate::commands::legacy::Version;
use crate::features::eviction::Policy;
use crate::features::parts::STRINGS;
use crate::keyspace::events::Classes;
use crate::keyspace::scope::Scope;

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

    /// What [`Directive::Configure`](crate::Directive) says to have those with these names be as
    /// they are here.
    pub fn encode<'n>(self, names: impl Iterator<Item = &'n str>) -> Vec<u8> {
        names.flat_map(|name| format!("{name}\n{}\n", self.get(name)).into_bytes()).collect()
    }

    /// The same with the changes that were [encoded](Self::encode), if they are any.
    fn changed(mut self, changes: &[u8], version: Version) -> Option<Self> {
        let mut lines = std::str::from_utf8(changes).ok()?.lines();
        while let Some(name) = lines.next() {
            let name = Some(name).filter(|name| version.has_setting(name))?;
            self.set(name, lines.next()?.as_bytes()).ok()?;
        }
        Some(self)
    }
}

impl Applier {
    /// Has commands that need more memory refused from now on, once the data takes so many bytes;
    /// a ninth byte says that too many disks or memories are full already.
    ///
    /// # Panics
    /// P5: outside a batch.
    pub fn limit_memory(&mut self, bytes: &[u8]) {
        self.put_setting(LIMIT, bytes);
    }

    /// Bytes that the data may take, if the log has said that.
    #[must_use]
    pub const fn memory_max(&self) -> Option<u64> {
        self.state.memory_max
    }

    /// Whether the log has said that too many disks or memories are full.
    #[must_use]
    pub const fn lacks_room(&self) -> bool {
        self.state.lacks_room
    }

    /// Changes settings: all of them or none.
    pub(crate) fn configure(&mut self, changes: &[u8], reply: &mut ReplyWriter<'_>) {
        let version = self.shared.version();
        let Some(settings) = self.state.settings.changed(changes, version) else {
            return reply.error("ERR the settings were damaged on their way into the log");
        };
        if self.shared.redis.is_some() && settings.eviction != Policy::None {
            return reply.error("ERR the back end redis evicts nothing");
        }
        let names = Settings::NAMES.into_iter().filter(|name| version.has_setting(name));
        self.put_setting(SETTINGS, &settings.encode(names));
        reply.simple("OK");
    }

    /// Takes over what the state says of its settings.
    pub(crate) fn load_settings(&mut self) {
        let mut scope = Scope::of_log(&self.shared, PARTS, &self.state, 0);
        let [limit, settings] = [LIMIT, SETTINGS].map(|name| {
            let text = scope.string(scope.key(name)).expect(STRINGS);
            text.map(|text| text.bytes().into_owned()).unwrap_or_default()
        });
        drop(scope);
        self.state.memory_max = limit.first_chunk().copied().map(u64::from_le_bytes);
        self.state.lacks_room = limit.len() > size_of::<u64>();
        let stored = Settings::default().changed(&settings, self.shared.version());
        self.state.settings = stored.unwrap_or_default();
        self.shared.limit_work(self.state.memory_max);
        *self.shared.settings.write() = self.state.settings;
    }

    fn put_setting(&mut self, name: &[u8], value: &[u8]) {
        let mut scope = self.scope(PARTS);
        scope.put_string(scope.key(name), value, None);
        drop(scope);
        self.load_settings();
    }
}

const NOTIFIED: &str = "notify-keyspace-events";
const EVICTION: &str = "maxmemory-policy";

/// Keys of the hidden database.
const LIMIT: &[u8] = b"LIMIT";
const SETTINGS: &[u8] = b"SETTINGS";
