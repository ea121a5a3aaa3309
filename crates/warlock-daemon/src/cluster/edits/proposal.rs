//! Tracks the administrative change for an edit until it is applied, or the log has refused it.

use std::time::{Duration, Instant};

use warlock_node::Shared;
use warlock_store::access::Act;
use warlock_store::{FEATURE_VERSION, Reader};

use super::REPETITION;

/// The number of edits in one proposal that delays its repetition by one more period.
const CHANGES_PER_PERIOD: usize = 2000;

/// How long a refused proposal is repeated during an upgrade. Members that have all started with
/// the new release raise the feature version within that time, and the new version may accept it.
const UPGRADE_TIMEOUT: Duration = Duration::from_secs(5);

/// The time after which the node logs a warning about a proposal that is neither applied nor
/// refused.
const WARNING_DELAY: Duration = Duration::from_secs(15);

const UNFINISHED_UPGRADE: &str = ". The upgrade of the cluster is not finished, and the new \
                                  feature version may accept the edit: see `warlock-admin upgrade \
                                  status`";

/// The versions of the state from which a plan follows.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Basis {
    access: u64,
    edits: u64,
    feature_version: u32,
}

impl Basis {
    pub(super) fn of(store: &Reader) -> Self {
        let security = store.security();
        Self {
            access: security.version(),
            edits: security.declarations().count,
            feature_version: store.feature_version(),
        }
    }
}

/// An administrative change that this node has proposed.
pub(super) struct Proposal {
    act: Act,
    encoded: Vec<u8>,
    basis: Basis,
    began: Instant,
    sent: Instant,
    /// The error reply of the log.
    refusal: Option<String>,
    has_warned: bool,
}

impl Proposal {
    /// Proposes the change `act`, which was planned from the state with this `basis`, unless the
    /// `earlier` proposal has the same change and is not due for repetition.
    ///
    /// # Errors
    /// The log has refused the change for this reason.
    pub(super) fn pursue(
        earlier: Option<Self>,
        (act, basis): (Act, Basis),
        shared: &Shared,
    ) -> Result<Self, String> {
        let is_same =
            |it: &Self| it.act == act && it.basis.feature_version == basis.feature_version;
        let Some(mut proposal) = earlier.filter(is_same) else {
            let (encoded, now) = (act.encode(), Instant::now());
            // A replay of the log repeats the refusals that earlier starts have got.
            shared.store.security().refused_acts.take(&encoded);
            shared.propose(act.clone());
            let (refusal, has_warned) = (None, false);
            return Ok(Self { act, encoded, basis, began: now, sent: now, refusal, has_warned });
        };
        if let Some(reply) = proposal.refusal.take() {
            let why = reply.trim_prefix("ERR ");
            if basis.feature_version == FEATURE_VERSION {
                return Err(why.to_owned());
            } else if proposal.began.elapsed() > UPGRADE_TIMEOUT {
                return Err(format!("{why}{UNFINISHED_UPGRADE}"));
            }
        }
        proposal.basis = basis;
        if proposal.is_due() {
            proposal.repeat(shared);
        }
        Ok(proposal)
    }

    /// Whether there is a reason to plan again. Call it before the state is read for the plan: a
    /// proposal is also refused because another node has applied the same edit.
    pub(super) fn has_news(&mut self, store: &Reader) -> bool {
        self.refusal = store.security().refused_acts.take(&self.encoded);
        self.refusal.is_some() || self.is_due() || self.basis != Basis::of(store)
    }

    fn repeat(&mut self, shared: &Shared) {
        if !self.has_warned && self.began.elapsed() > WARNING_DELAY {
            tracing::warn!("{}, and its cluster has not applied that yet", self.act.text);
            self.has_warned = true;
        }
        shared.propose(self.act.clone());
        self.sent = Instant::now();
    }

    fn is_due(&self) -> bool {
        let periods = 1 + self.act.changes.len() / CHANGES_PER_PERIOD;
        self.sent.elapsed() > REPETITION * u32::try_from(periods).expect("an act has a limit")
    }
}
