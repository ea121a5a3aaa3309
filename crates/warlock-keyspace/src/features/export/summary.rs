//! What an export has written, and what an RDB file cannot hold.

use warlock_data::access::{Access, Declarations, Fingerprint, Ports};
use warlock_resp::text::quote;

use crate::keyspace::settings::{
    BUDGET, CLOCK_FREE_READS, ETCD_HISTORY, ETCD_RENEWAL, LOCK_BYTES, MODULE_COMMANDS, Settings,
};

/// The counts of one export.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Exported {
    /// Keys in the file.
    pub keys: u64,
    /// Function libraries in the file.
    pub libraries: u64,
    /// Those of the keys that only a server with the same modules loads.
    pub module_keys: u64,
    /// The certificate authorities of the cluster.
    pub authorities: Vec<Fingerprint>,
    /// The ports that its members have declared.
    pub ports: Vec<Ports>,
    /// Streams on which Redis 8.8 and Valkey 9.1 would abort.
    pub padded_streams: u64,
    /// The state is that of an import that has not finished.
    pub has_import_marker: bool,
    /// The first of their names.
    padded_names: Vec<String>,
    pub(super) claims: u64,
    pub(super) sessions: u64,
    pub(super) session_keys: u64,
    pub(super) feeds: u64,
    pub(super) etcd_keys: u64,
    /// Deadlines of hash fields that the format cannot hold.
    pub field_deadlines: u64,
    pub(super) module_states: u64,
    pub(super) has_users: bool,
    /// As `name value`.
    settings: Vec<String>,
}

/// State of one kind that is not in the file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Loss {
    /// A name for programs.
    pub kind: &'static str,
    /// How many there are; 1 for what cannot be counted.
    pub count: u64,
    /// What that means, for people.
    pub text: String,
}

impl Exported {
    /// Takes from the stored settings those that Redis has too and that an operator has changed.
    pub(super) fn note_settings(&mut self, stored: &[u8]) {
        let usual = Settings::default();
        let settings = usual.clone().changed(stored, |_| true).unwrap_or_default();
        let names = Settings::NAMES.into_iter().filter(|name| {
            ![BUDGET, ETCD_HISTORY, ETCD_RENEWAL, LOCK_BYTES, MODULE_COMMANDS, Settings::LEASE]
                .contains(name)
                && *name != CLOCK_FREE_READS
                && settings.get(name) != usual.get(name)
        });
        self.settings = names.map(|name| format!("{name} {}", settings.get(name))).collect();
    }

    /// Only an export that `has_keys` leaves the users out.
    pub(super) fn note_access(&mut self, stored: &[u8], has_keys: bool) {
        let access: Access = wincode::deserialize_exact(stored).unwrap_or_default();
        self.has_users = has_keys && access.has_users();
        self.authorities = access.trust.authorities().map(|it| it.fingerprint).collect();
    }

    pub(super) fn note_declarations(&mut self, stored: &[u8]) {
        let declarations: Declarations = wincode::deserialize_exact(stored).unwrap_or_default();
        self.ports = declarations.ports.into_values().collect();
    }

    pub(super) fn note_padded_stream(&mut self, name: &[u8]) {
        const NAMES_MAX: usize = 10;
        const LENGTH_MAX: usize = 200;
        self.padded_streams += 1;
        if self.padded_names.len() < NAMES_MAX {
            self.padded_names.push(quote(&name[..name.len().min(LENGTH_MAX)]));
        }
    }

    /// Whether the state has keys that no format can hold.
    #[must_use]
    pub const fn lacks_keys(&self) -> bool {
        self.session_keys + self.etcd_keys + self.module_states > 0
    }

    /// Whether another format would keep more, or would load in more servers.
    #[must_use]
    pub const fn depends_on_format(&self) -> bool {
        self.field_deadlines + self.padded_streams > 0
    }

    /// What the state has and the file lacks.
    #[must_use]
    pub fn losses(&self) -> Vec<Loss> {
        const KEEP: &str = "the fields are in the file and never expire. To keep the deadlines, \
                            use warlock-admin export with --for redis-8 or --for valkey-9";
        let counted = [
            ("locks", self.claims, "native lock", "stop their holders and waiters first"),
            ("sessions", self.sessions, "session", "Redis has none"),
            ("session_keys", self.session_keys, "session key", "their owners must set them again"),
            ("etcd_keys", self.etcd_keys, "etcd key", "copy them with etcdctl make-mirror"),
            ("feeds", self.feeds, "feed", "each is in the file as a stream that nothing fills"),
            ("field_deadlines", self.field_deadlines, "hash field deadline", KEEP),
            ("module_states", self.module_states, "module record", "create indexes again"),
        ];
        let counted = counted.into_iter().map(|(kind, count, noun, advice)| {
            let text = format!("{count} {noun}{}: {advice}", if count == 1 { "" } else { "s" });
            Loss { kind, count, text }
        });
        let (users, settings) = (u64::from(self.has_users), self.settings.len() as u64);
        let padded = format!(
            "support for Redis 8.8 and Valkey 9.1, which ABORT when they read a value of the \
             streams {}. For those servers, use warlock-admin export with --for redis-8.8 or \
             --for valkey-9.1",
            self.padded_names.join(", ")
        );
        let others = [
            ("newer_servers", self.padded_streams, padded),
            ("users", users, "users and security settings: see ACL LIST".to_owned()),
            ("settings", settings, format!("settings: {}", self.settings.join(", "))),
        ];
        let others = others.map(|(kind, count, text)| Loss { kind, count, text });
        counted.chain(others).filter(|loss| loss.count > 0).collect()
    }
}
