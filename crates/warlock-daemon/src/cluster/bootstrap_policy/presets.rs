//! Compares the settings that shape a new cluster with the state, once after each start.
//!
//! The state wins, or a restart would undo `CONFIG SET`. The exception is a cluster without any
//! password: a node with `security.password` does not serve it, and as master sets the password.

use std::sync::Arc;
use std::time::Duration;

use warlock_node::Shared;
use warlock_node::access::opening::Until;
use warlock_runtime::process::clock;
use warlock_runtime::process::readiness::unready;
use warlock_settings::{Password, Settings};
use warlock_store::access::{Account, Act, Change, UsersChange};

/// The interval at which the state is looked at, and an act repeated.
const PAUSE: Duration = Duration::from_millis(100);

/// Looks after which a node that is closed says so. By then a master has usually set the password.
const LOOKS_UNTIL_WARNING: u32 = 50;

/// What the settings of a node say about the replicated state.
#[derive(Debug)]
pub(super) struct Presets {
    password: Option<Password>,
    settings: Vec<(&'static str, String)>,
}

impl Presets {
    pub(super) fn of(settings: &Settings) -> Self {
        Self { password: settings.security.password, settings: settings.cluster.presets.clone() }
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.password.is_none() && self.settings.is_empty()
    }

    /// What puts them into force in a new cluster.
    pub(super) fn changes(&self) -> Vec<Change> {
        let mut settings = warlock_store::Settings::default();
        for (name, value) in &self.settings {
            settings.set(name, value.as_bytes()).expect("the settings have checked the value");
        }
        let encoded = settings.encode(self.settings.iter().map(|(name, _)| *name));
        let settings = (!encoded.is_empty()).then_some(Change::Settings(encoded));
        self.password.map(added).into_iter().chain(settings).collect()
    }

    /// Returns when the node has become ready, and has logged where the state differs.
    pub(super) async fn compare(self, shared: Arc<Shared>) {
        let mut looks = 0_u32;

        while unready(&shared, clock::now()).is_some() || shared.closure().is_some() {
            // Only the master knows that its state lacks a password because the log does.
            let is_master = shared.lease.held(clock::now).is_some();
            if let Some(closure) = shared.closure().filter(|it| it.until == Until::Password) {
                looks = looks.saturating_add(1);
                if let Some(password) = self.password.filter(|_| is_master) {
                    let text = "security.password is set, because the cluster had no password";
                    shared.propose(Act::of_node(text, vec![added(password)]));
                } else if looks == LOOKS_UNTIL_WARNING {
                    tracing::warn!("{}", closure.reason());
                }
            }
            tokio::time::sleep(PAUSE).await;
        }
        // From here on an operator may remove the password, as in Redis.
        shared.opening.require_password(false);
        for difference in self.differences(&shared.store) {
            tracing::warn!("{difference}");
        }
    }

    fn differences(&self, store: &warlock_store::Reader) -> Vec<String> {
        let (access, in_force) = (store.access(), store.settings());
        let default = access.users.named(Account::DEFAULT_NAME.as_bytes());
        let has = |hash: &str| {
            default.is_some_and(|it| it.is_enabled() && it.hashes().any(|it| it == hash))
        };
        let password = self.password.filter(|it| !has(&it.hex())).map(|_| {
            "security.password (--requirepass) does not log in: the cluster has another password \
             for the user default, or that user is off. To change it, log in and run CONFIG SET \
             requirepass"
                .to_owned()
        });
        let others = self.settings.iter().filter(|(name, value)| in_force.get(name) != *value);
        let others = others.map(|(name, value)| {
            format!(
                "the cluster keeps its {name} {:?}: the settings of a node count only for a new \
                 cluster. To change it, run CONFIG SET {name} {value}",
                in_force.get(name)
            )
        });
        password.into_iter().chain(others).collect()
    }
}

/// Gives `default` this password. It keeps those of a users file, and loses `nopass`.
fn added(password: Password) -> Change {
    let rules = vec![format!("#{}", password.hex()).into_bytes()];
    Change::Users(UsersChange::Set { name: Account::DEFAULT_NAME.to_owned(), rules })
}
