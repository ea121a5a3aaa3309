//! Keeps the keyring in step with the replicated state, and takes part in replacing keys (A11).
//!
//! Each member records an announcement, fetches the private keys from a peer, stores them, and only
//! then says that it holds them. The master activates keys that all members hold. So whatever a
//! node has missed, it has the secret that is in force.

use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::time::{Instant, sleep};
use warlock_node::{LogThrottle, Shared};
use warlock_paxos::NodeId;
use warlock_runtime::keyring::{Fingerprint, Keyring, Keys, Standing};
use warlock_runtime::process::clock;
use warlock_runtime::runtime::router::Router;
use warlock_store::access::{Access, Act, Authority, Change, PendingKeys, Trust, TrustChange};
use warlock_wal::ClusterId;

use super::bootstrap_policy::KeyGenerator;

/// The interval at which the version of the state is compared.
const LOOK_PAUSE: Duration = Duration::from_millis(50);

/// The interval at which a step is repeated while the state stays the same.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// Why this node does not hold the keys that the state names.
#[derive(Debug, thiserror::Error)]
enum Obstacle {
    #[error("cannot store the cluster's keys: {0}")]
    Disk(#[from] io::Error),
    #[error(
        "no member hands over the cluster's keys ({0}). If the node that made them is gone, repeat \
         the command that announced them"
    )]
    Unavailable(String),
    #[error(
        "the file `keyring` of this node lacks the keys in force, and no member hands over the \
         cluster's keys ({0}). Stop this node, and copy that file from the data directory of \
         another member. If none has it, stop all members and run `warlockd recover` on one: that \
         makes new keys"
    )]
    Lost(String),
    #[error("cannot make new keys for the cluster: {0}")]
    NotMade(String),
}

pub(crate) struct KeyKeeper {
    node: NodeId,
    shared: Arc<Shared>,
    router: Rc<Router>,
    keyring: Arc<Keyring>,
    generator: KeyGenerator,
    /// The authorities whose fingerprints are in the log of this process.
    logged: Vec<Fingerprint>,
}

impl KeyKeeper {
    pub(crate) fn new(node: NodeId, shared: Arc<Shared>, router: Rc<Router>) -> Self {
        let keyring = Arc::clone(router.transport.credentials().keyring());
        let generator = KeyGenerator::new(Arc::clone(&keyring));
        Self { node, shared, router, keyring, generator, logged: Vec::new() }
    }

    /// Never returns.
    pub(crate) async fn run(mut self) {
        let (mut seen, mut retry, mut throttle) = (0, None, LogThrottle::default());
        loop {
            sleep(LOOK_PAUSE).await;
            let is_retry = retry.is_some_and(|at| at <= Instant::now());
            let is_due = is_retry || self.shared.store.security().version() != seen;
            let Some(&cluster) = self.shared.cluster.get().filter(|_| is_due) else { continue };
            let access = self.shared.store.access();
            seen = access.version;
            let is_settled = self.step(cluster, &access).await.unwrap_or_else(|obstacle| {
                if is_retry && throttle.lasts(clock::now()) {
                    tracing::warn!("{obstacle}");
                }
                false
            });
            retry = (!is_settled).then(|| Instant::now() + RETRY_PAUSE);
        }
    }

    /// Returns whether nothing is left to do until the state changes.
    async fn step(&mut self, cluster: ClusterId, access: &Access) -> Result<bool, Obstacle> {
        let (standing, trust) = (standing(cluster, access), &access.trust);
        if standing.version < self.keyring.keys().standing().version {
            // The node replays its log, or waits for a snapshot.
            return Ok(true);
        }
        self.follow(&standing).await?;
        self.log(trust);
        let is_alone =
            matches!(self.shared.membership.lock().members(), [only] if only.node == self.node);
        if is_alone && has_lost(&self.keyring.keys(), trust) {
            return self.replace_lost().map(|()| false);
        }
        let mut fetched = Ok(());
        if lacks(&self.keyring.keys(), trust) {
            fetched = self.fetch(trust).await;
            self.follow(&standing).await?;
        }
        // Keys in force may be lost, as after a restore. That must not hold up their replacement.
        if let Some(pending) = &trust.pending
            && !lacks(&self.keyring.keys(), &only(pending))
        {
            self.promote(pending);
        }
        fetched.map(|()| trust.pending.is_none())
    }

    /// Gives a cluster of this node alone new keys. Without them no client could use TLS.
    fn replace_lost(&mut self) -> Result<(), Obstacle> {
        // Only the master knows that its state is current. A bootstrap policy replaces the keys
        // itself.
        if self.shared.lease.held(clock::now).is_none() || self.shared.closure().is_some() {
            return Ok(());
        }
        let trust = &self.shared.store.access().trust;
        if has_lost(&self.keyring.keys(), trust) {
            let text = "the only member has lost the cluster's keys, and makes new ones";
            tracing::error!("the file `keyring` is missing or out of date: {text}");
            let made = self.generator.replace_keys(trust);
            let changes = made.map_err(|error| Obstacle::NotMade(error.to_string()))?;
            self.shared
                .propose(Act::of_node(text, changes.into_iter().map(Change::Trust).collect()));
        }
        Ok(())
    }

    async fn follow(&self, standing: &Standing) -> io::Result<()> {
        let before = self.keyring.keys();
        if !before.is_behind(standing) {
            return Ok(());
        }
        let standing = standing.clone();
        self.write(move |keyring| keyring.follow(&standing)).await?;
        if self.keyring.keys().standing().secret != before.standing().secret {
            tracing::info!("the cluster's secret is replaced, and the old one no longer accepted");
            self.router.transport.brief_watcher();
        }
        Ok(())
    }

    fn log(&mut self, trust: &Trust) {
        for Authority { fingerprint, .. } in trust.authorities() {
            if !self.logged.contains(fingerprint) {
                self.logged.push(*fingerprint);
                let fingerprint = hex::encode(fingerprint);
                tracing::info!(%fingerprint, "this node trusts a built-in certificate authority");
            }
        }
    }

    /// Asks all peers at once, and stores what their answers have of the keys in `trust`.
    async fn fetch(&self, trust: &Trust) -> Result<(), Obstacle> {
        let (mut answers, mut why) = (self.router.transport.ask_for_keys(), None);
        while let Some(Ok((node, answer))) = answers.join_next().await {
            match answer {
                Ok(theirs) => {
                    let trust = trust.clone();
                    self.write(move |keyring| take(keyring, &theirs, &trust)).await?;
                }
                Err(error) => why = Some(format!("{node}: {error}")),
            }
            if !lacks(&self.keyring.keys(), trust) {
                return Ok(());
            }
        }
        let why = why.unwrap_or_else(|| "none has them".to_owned());
        // A removed node must not be given the keys.
        let is_member = self.shared.membership.lock().is_member(self.node);
        match is_member && has_lost(&self.keyring.keys(), trust) {
            true => Err(Obstacle::Lost(why)),
            false => Err(Obstacle::Unavailable(why)),
        }
    }

    /// Takes the next step towards the activation of keys that this node holds. The master decides
    /// on that, because it is the first to know of a node that joins.
    fn promote(&self, pending: &PendingKeys) {
        let (keys, node) = (pending.id(), self.node.number());
        let membership = Arc::clone(&self.shared.membership.lock());
        let holds = |node: NodeId| pending.holders.contains(&node.number());
        let is_master = self.shared.status.lock().master == Some(node);
        let (text, change) = if !holds(self.node) {
            ("", TrustChange::Hold { keys, node })
        } else if is_master && membership.members().iter().all(|member| holds(member.node)) {
            ("all members hold the announced keys: they are in force", TrustChange::Activate(keys))
        } else {
            return;
        };
        self.shared.propose(Act::of_node(text, vec![Change::Trust(change)]));
    }

    /// Changes the keyring on its own thread: neither the core nor its shutdown may wait for it.
    async fn write(
        &self,
        change: impl FnOnce(&Keyring) -> io::Result<()> + Send + 'static,
    ) -> io::Result<()> {
        let (keyring, (done, outcome)) = (Arc::clone(&self.keyring), oneshot::channel());
        // Nobody waits for the outcome if the node is stopping.
        let write = move || _ = done.send(change(&keyring));
        std::thread::Builder::new().name("keyring".to_owned()).spawn(write)?;
        outcome.await.map_err(io::Error::other)?
    }
}

fn standing(cluster: ClusterId, access: &Access) -> Standing {
    let (trust, is_required) = (&access.trust, access.policy.tls_peers.is_required());
    Standing {
        cluster: Some(cluster),
        version: access.version,
        secret: trust.secret,
        next_secret: trust.pending.as_ref().and_then(|it| it.secret),
        authorities: authorities(trust).map(|it| it.fingerprint).collect(),
        is_encrypted: is_required || *trust != Trust::default(),
        is_required,
    }
}

fn only(pending: &PendingKeys) -> Trust {
    Trust { pending: Some(pending.clone()), ..Trust::default() }
}

/// Those in force, and an announced one.
fn authorities(trust: &Trust) -> impl Iterator<Item = &Authority> {
    trust.authorities().chain(trust.pending.iter().flat_map(|it| &it.authority))
}

fn secrets(trust: &Trust) -> impl Iterator<Item = &Fingerprint> {
    trust.secret.iter().chain(trust.pending.iter().flat_map(|it| &it.secret))
}

fn lacks(keys: &Keys, trust: &Trust) -> bool {
    secrets(trust).any(|it| keys.secret(it).is_none())
        || authorities(trust).any(|it| keys.authority_key(&it.fingerprint).is_none())
}

/// Whether keys are missing that are in force, and not merely announced.
pub(super) fn has_lost(keys: &Keys, trust: &Trust) -> bool {
    lacks(keys, &Trust { pending: None, ..trust.clone() })
}

/// Stores those of a peer's keys that `trust` names. A secret is found by its own hash.
fn take(keyring: &Keyring, theirs: &Keys, trust: &Trust) -> io::Result<()> {
    for secret in secrets(trust).filter_map(|it| theirs.secret(it)) {
        keyring.add_secret(secret.clone())?;
    }
    for authority in authorities(trust) {
        let key = theirs.authority_key(&authority.fingerprint);
        if let Some(key) = key.filter(|key| is_key_of(authority, key)) {
            keyring.add_authority(authority.fingerprint, key)?;
        }
    }
    Ok(())
}

fn is_key_of(authority: &Authority, key_pem: &str) -> bool {
    let Ok((_, pem)) = x509_parser::pem::parse_x509_pem(authority.pem.as_bytes()) else {
        return false;
    };
    let both = pem.parse_x509().ok().zip(rcgen::KeyPair::from_pem(key_pem).ok());
    both.is_some_and(|(it, key)| *it.public_key().subject_public_key.data == *key.public_key_raw())
}

#[cfg(test)]
mod tests {
    use warlock_wal::Secret;

    use super::*;

    fn authority(number: u8) -> (Authority, String) {
        let made = rcgen::generate_simple_self_signed([]).unwrap();
        let authority = Authority { pem: made.cert.pem(), fingerprint: [number; 32] };
        (authority, made.signing_key.serialize_pem())
    }

    #[test]
    fn only_keys_that_fit_what_the_state_names_are_taken() {
        let directories = [(); 3].map(|()| tempfile::tempdir().unwrap());
        let [own, wrong, right] = directories
            .each_ref()
            .map(|it| Keyring::open(&warlock_wal::AnchoredPath::plain(it.path()), None));
        let (own, wrong, right) = (own.unwrap(), wrong.unwrap(), right.unwrap());
        let ((authority, key), (_, other_key)) = (authority(1), authority(2));
        wrong.add_authority([1; 32], &other_key).unwrap();
        wrong.add_secret(Secret::new([8; 32])).unwrap();
        right.add_authority([1; 32], &key).unwrap();
        let secret = Some(right.add_secret(Secret::new([9; 32])).unwrap());
        let trust = only(&PendingKeys { authority: Some(authority), secret, holders: Vec::new() });

        take(&own, &wrong.keys(), &trust).unwrap();
        assert!(!directories[0].path().join("keyring").exists());
        assert!(lacks(&own.keys(), &trust));
        take(&own, &right.keys(), &trust).unwrap();
        assert!(!lacks(&own.keys(), &trust));
    }
}
