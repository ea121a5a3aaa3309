//! Proposes a bootstrap policy, while this node is the master and the state lacks it.

use std::error::Error;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use warlock_node::access::opening::Until;
use warlock_node::access::openness::Openness;
use warlock_node::{Fatal, Shared};
use warlock_runtime::keyring::Keyring;
use warlock_runtime::process::clock;
use warlock_runtime::runtime::router::Router;
use warlock_runtime::tls::authority;
use warlock_store::access::{
    Access, Act, Authority, Change, Fingerprint, PendingKeys, TokenChange, Trust, TrustChange,
};
use warlock_wal::Secret;

use super::BootstrapPolicy;
use crate::cluster::edits::protection;

/// The interval at which the state is looked at, and an act repeated.
const PAUSE: Duration = Duration::from_millis(50);

type Made<T> = Result<T, Box<dyn Error>>;

/// Returns when the state has the bootstrap policy.
pub(super) async fn run(policy: BootstrapPolicy, shared: Arc<Shared>, router: Rc<Router>) {
    let keyring = Arc::clone(router.transport.credentials().keyring());
    let mut drafter = Drafter { policy, generator: KeyGenerator::new(keyring) };
    let is_due = || shared.closure().is_some_and(|it| matches!(it.until, Until::Founded(_)));
    while is_due() {
        // Only the master knows that its state lacks the bootstrap policy because the log does.
        if shared.lease.held(clock::now).is_some() && is_due() {
            match drafter.next_act(&shared.store.access()) {
                Ok(act) => act.into_iter().for_each(|act| shared.propose(act)),
                Err(error) => {
                    let why = format!("cannot make the keys of the new cluster: {error}");
                    return router.fail(Fatal::NotAdmitted(why));
                }
            }
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// Makes the acts of a bootstrap policy.
pub(super) struct Drafter {
    pub(super) policy: BootstrapPolicy,
    pub(super) generator: KeyGenerator,
}

impl Drafter {
    /// The act that is due in a state with this `access`, if any.
    pub(super) fn next_act(&mut self, access: &Access) -> Made<Option<Act>> {
        let trust = &access.trust;
        let (text, changes) = match &self.policy {
            // The members fetch the keys and put them into force, as after `secure init`.
            BootstrapPolicy::Found(_, founding)
                if founding.is_enforced() && trust.authority.is_none() =>
            {
                if trust.pending.is_some() {
                    return Ok(None);
                }
                let (authority, secret) = self.generator.make_keys(true)?;
                let change = TrustChange::Announce { authority, secret: Some(secret), after: None };
                ("the founders make a certificate authority", vec![Change::Trust(change)])
            }
            BootstrapPolicy::Found(id, founding) => {
                let changes = [Change::Found(*id)].into_iter().chain(founding.changes.clone());
                ("the cluster is founded with its security settings", changes.collect())
            }
            BootstrapPolicy::Inherit(id, protects) => {
                let mut changes = vec![Change::Found(*id), Change::Tokens(TokenChange::Clear)];
                changes.extend(self.generator.replace_keys(trust)?.into_iter().map(Change::Trust));
                changes.push(Change::Restored);
                changes.extend((*protects && Openness(access).is_open()).then(|| protection(true)));
                ("the cluster is restored or recovered", changes)
            }
        };
        Ok(Some(Act::of_node(text, changes)))
    }
}

/// Makes the keys of a cluster that has none, or has lost them.
pub(in crate::cluster) struct KeyGenerator {
    pub(super) keyring: Arc<Keyring>,
    /// The keys that this process has made.
    made: Option<(Option<Authority>, Fingerprint)>,
}

impl KeyGenerator {
    pub(in crate::cluster) const fn new(keyring: Arc<Keyring>) -> Self {
        Self { keyring, made: None }
    }

    /// The secret is always replaced. The authority is kept if the directory has its key, as after
    /// `recover`. The cluster has one member, so the keys take effect at once.
    pub(in crate::cluster) fn replace_keys(&mut self, trust: &Trust) -> Made<Vec<TrustChange>> {
        if !trust.has_keys() {
            return Ok(Vec::new());
        }
        let is_held = |it: &Authority| self.keyring.authority_key(&it.fingerprint).is_some();
        let kept = trust.authority.as_ref().filter(|_| trust.authorities().all(is_held));
        let announced = trust.pending.as_ref().and_then(|it| it.authority.as_ref());
        let is_wanted = trust.authority.is_some() || announced.is_some();
        let (authority, secret) = self.make_keys(is_wanted && kept.is_none())?;
        let (authority, after) = kept.map_or((authority, None), |it| (None, Some(it.fingerprint)));
        let keys = PendingKeys { authority, secret: Some(secret), holders: Vec::new() };
        let activate = TrustChange::Activate(keys.id());
        let announce =
            TrustChange::Announce { authority: keys.authority, secret: keys.secret, after };
        let forget = kept.is_none().then_some(TrustChange::Forget);
        Ok(forget.into_iter().chain([announce, activate]).collect())
    }

    /// Makes a secret, and perhaps an authority, once.
    fn make_keys(&mut self, with_authority: bool) -> Made<(Option<Authority>, Fingerprint)> {
        if let Some(made) = &self.made {
            return Ok(made.clone());
        }
        let generated = with_authority.then(authority::generate).transpose()?;
        if let Some((Authority { fingerprint, .. }, key_pem)) = &generated {
            self.keyring.add_authority(*fingerprint, key_pem)?;
            tracing::warn!(
                fingerprint = %hex::encode(fingerprint),
                "made a new certificate authority: TLS clients need ca.pem from the data directory"
            );
        }
        let mut secret = [0; Secret::LENGTH];
        getrandom::fill(&mut secret).map_err(|error| error.to_string())?;
        let secret = self.keyring.add_secret(Secret::new(secret))?;
        Ok(self.made.insert((generated.map(|(authority, _)| authority), secret)).clone())
    }
}
