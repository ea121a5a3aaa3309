//! Keeps a node's certificates in step with the replicated state, the files and the date.

use std::fmt::Display;
use std::io;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use rustls::sign::CertifiedKey;
use warlock_node::access::status::CertificateNotice;
use warlock_node::{LogThrottle, Shared};
use warlock_settings::Settings;
use warlock_store::access::{Authority, Fingerprint, Trust};
use warlock_wal::AnchoredPath;

use super::dates::ClientDates;
use super::files::{Files, Loaded};
use super::hosts::Hosts;
use super::limits::RENEWAL_AGE;
use super::upkeep::Upkeep;
use super::{Current, authority, date};
use crate::process::clock;

/// Finds the private key of a built-in authority, in PEM.
type KeyOf = dyn Fn(&Fingerprint) -> Option<String> + Send + Sync;

/// The certificates of a node, shared by all of its ports.
pub struct Certificates {
    /// Set once the node has read its disk.
    node: OnceLock<(Arc<Shared>, Box<KeyOf>)>,
    /// Set at the same time.
    pub(super) data_dir: OnceLock<AnchoredPath>,
    state: Mutex<State>,
    failures: Mutex<LogThrottle>,
}

/// What [`Current`] is made of. Nothing waits for the disk while it holds this.
pub(super) struct State {
    files: Loaded,
    hosts: Vec<String>,
    bundle: String,
    built_in: Option<BuiltIn>,
    clients: Arc<ClientDates>,
    /// Empty after a change.
    current: Option<Arc<Current>>,
    failures: LogThrottle,
}

struct BuiltIn {
    chain: Arc<CertifiedKey>,
    authority: Fingerprint,
    hosts: Vec<String>,
    issued: Duration,
}

impl Certificates {
    /// Starts with the operator's files alone, and with a thread that watches them.
    pub fn start(settings: &Settings, files: Files) -> io::Result<Arc<Self>> {
        let hosts = Hosts::of(settings);
        let state = Mutex::new(State::new(files.loaded.clone(), hosts.list()));
        let certificates = Arc::new(Self {
            node: OnceLock::new(),
            data_dir: OnceLock::new(),
            state,
            failures: Mutex::default(),
        });
        let (upkeep, weak) = (Upkeep::new(files, hosts, settings), Arc::downgrade(&certificates));
        std::thread::Builder::new().name("certificates".into()).spawn(move || upkeep.run(&weak))?;
        Ok(certificates)
    }

    /// Follows the built-in authority of this node from now on.
    pub fn follow(
        &self,
        shared: Arc<Shared>,
        data_dir: &AnchoredPath,
        key_of: impl Fn(&Fingerprint) -> Option<String> + Send + Sync + 'static,
    ) {
        self.data_dir.get_or_init(|| data_dir.clone());
        self.node.get_or_init(|| (shared, Box::new(key_of)));
    }

    /// What is in force now. It reflects every change that the node has applied, so the first call
    /// after one may have to sign a certificate, which takes a fraction of a millisecond.
    pub fn current(&self) -> Arc<Current> {
        let mut state = self.state.lock();
        if let Some((shared, key_of)) = self.node.get() {
            state.follow(&shared.store.access().trust, key_of, date());
        }
        state.current()
    }

    /// The same for a client's handshake.
    ///
    /// # Errors
    /// The node has no certificate, but may find its authority in the log that it still replays.
    /// Clients connect again after a closed connection, and give up after an alert.
    pub(crate) fn for_handshake(&self) -> io::Result<Arc<Current>> {
        let is_recovered = self.shared().is_some_and(|it| it.recovered.load(Ordering::Acquire));
        let current = Some(self.current()).filter(|it| is_recovered || it.serves_tls());
        current.ok_or_else(|| io::ErrorKind::ConnectionAborted.into())
    }

    /// The seconds until each kind of certificate expires; negative while it is not valid.
    pub fn seconds_left(&self) -> Vec<(&'static str, f64)> {
        let (current, now) = (self.current(), date());
        let client = current.clients.ending(now).first().map(|it| ("client", it.ends));
        let left = |(kind, end): (_, Duration)| match current
            .dates
            .iter()
            .find_map(|it| it.wait(kind, now))
        {
            Some(wait) => (kind, -wait.as_secs_f64()),
            None => (kind, end.as_secs_f64() - now.as_secs() as f64),
        };
        current.expiries.iter().copied().chain(client).map(left).collect()
    }

    /// The certificates that have expired, or soon will.
    pub fn notices(&self) -> Vec<CertificateNotice> {
        let (current, now) = (self.current(), date());
        current
            .dates
            .iter()
            .filter_map(|it| it.notice(now))
            .chain(current.clients.notices(now))
            .collect()
    }

    /// Whether the settings or the machine give the node this host name.
    pub(crate) fn is_own_name(&self, host: &str) -> bool {
        let host = host.to_ascii_lowercase();
        let fits =
            |name: &String| name.strip_prefix('*').map_or(*name == host, |end| host.ends_with(end));
        self.state.lock().hosts.iter().any(fits)
    }

    /// Logs a handshake that failed, unless another was logged lately.
    pub(crate) fn note_failure(&self, client: impl Display, error: &dyn Display) {
        if !self.failures.lock().lasts(clock::now()) {
            tracing::debug!(%client, %error, "a TLS handshake failed");
        } else if self.current().serves_tls() {
            tracing::warn!(
                %client,
                %error,
                "a TLS handshake failed: check the client's CA file, host name and certificate"
            );
        } else {
            tracing::warn!(
                %client,
                "a client wants TLS, and this node has no certificate: run `warlock-admin secure \
                 init`, or set tls.cert_file and tls.key_file"
            );
        }
    }

    pub(super) fn shared(&self) -> Option<&Shared> {
        self.node.get().map(|(shared, _)| &**shared)
    }

    pub(super) fn set_files(&self, files: Loaded) {
        let mut state = self.state.lock();
        (state.files, state.current) = (files, None);
    }

    pub(super) fn set_hosts(&self, hosts: Vec<String>) {
        self.state.lock().hosts = hosts;
    }
}

impl State {
    pub(super) fn new(files: Loaded, hosts: Vec<String>) -> Self {
        let (bundle, built_in, clients, current, failures) = Default::default();
        Self { files, hosts, bundle, built_in, clients, current, failures }
    }

    /// Adapts to the authorities of `trust`, and to the date `now`.
    pub(super) fn follow(
        &mut self,
        trust: &Trust,
        key_of: &dyn Fn(&Fingerprint) -> Option<String>,
        now: Duration,
    ) {
        let bundle = trust.bundle();
        if bundle != self.bundle {
            (self.bundle, self.current) = (bundle, None);
            let signer = trust.authority.as_ref().map(|it| it.fingerprint);
            self.built_in.take_if(|it| Some(it.authority) != signer);
        }
        // A clock that was set back may be before the certificate's start.
        let is_fit = |it: &BuiltIn| {
            it.hosts == self.hosts
                && now.checked_sub(it.issued).is_some_and(|age| age < RENEWAL_AGE)
        };
        if let Some(authority) = &trust.authority
            && !self.built_in.as_ref().is_some_and(is_fit)
            && let Some(key) = key_of(&authority.fingerprint)
        {
            self.issue(authority, &key, now);
        }
    }

    fn issue(&mut self, signer: &Authority, key: &str, now: Duration) {
        match authority::issue_node(signer, key, &self.hosts, now) {
            Ok(chain) => {
                tracing::info!(names = self.hosts.join(","), "issued this node's certificate");
                let (authority, hosts) = (signer.fingerprint, self.hosts.clone());
                self.built_in = Some(BuiltIn { chain, authority, hosts, issued: now });
                self.current = None;
            }
            Err(error) if self.failures.lasts(clock::now()) => {
                tracing::error!(%error, "this node gets no certificate from the built-in CA");
            }
            Err(_) => {}
        }
    }

    pub(super) fn current(&mut self) -> Arc<Current> {
        let built_in = || self.built_in.as_ref().map(|it| Arc::clone(&it.chain));
        let make = || {
            let mut current = Current::new(&self.files, &self.bundle, built_in());
            current.clients = Arc::clone(&self.clients);
            Arc::new(current)
        };
        Arc::clone(self.current.get_or_insert_with(make))
    }
}
