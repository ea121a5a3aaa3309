//! Bootstraps a cluster by the unanimous agreement of its initial members, before any vote (F1).
//!
//! Each initial member states its identity and the members that its settings name. A node that has
//! heard all of them computes the same first membership, persists it, and announces that. The
//! membership is in force once all have done so. A first membership that is in force anywhere is
//! therefore on the disk of every initial member, and none of these disks takes part in another.

use std::collections::{BTreeMap, BTreeSet};

use warlock_paxos::{Incarnation, Membership, MembershipRecord, NodeId, View, mutant};
use warlock_wal::{ClusterId, ClusterKey, Disk, Identity, Secret};

use crate::cluster::proof::{derived, incarnation_of, leading};

/// What an initial member sends to each of the others, and to no other node.
#[derive(Clone, Debug)]
pub struct Statement {
    /// The sender.
    pub node: NodeId,
    /// Its data directory.
    pub incarnation: Incarnation,
    /// All initial members and their addresses, according to its settings.
    pub founders: BTreeMap<NodeId, String>,
    /// Its share in the secret of the cluster.
    pub share: Secret,
    /// The cluster whose first membership it has persisted.
    pub recorded: Option<ClusterId>,
    /// How it wants the cluster to be protected.
    pub terms: Terms,
}

/// The security settings on which all initial members must agree (A15). An older program states
/// none, so it cannot become a founder of a cluster that it would leave open.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Terms {
    /// `security.protected`.
    pub is_protected: bool,
    /// The statement came with a proof of the token that the founders share.
    pub has_token: bool,
    /// The SHA-256 of the users in `security.users_file`.
    pub users: Option<[u8; 32]>,
    /// The SHA-256 of what `security.password` and the replicated settings in `[cluster]` change.
    pub presets: Option<[u8; 32]>,
}

impl Terms {
    /// Appends them to `out`.
    pub fn encode(self, out: &mut Vec<u8>) {
        let digests = u8::from(self.users.is_some()) | (u8::from(self.presets.is_some()) << 1);
        out.extend([self.is_protected.into(), self.has_token.into(), digests]);
        out.extend([self.users, self.presets].into_iter().flatten().flatten());
    }

    /// Takes what [`encode`](Self::encode) wrote from the front of `from`.
    pub fn decode(from: &mut &[u8]) -> Option<Self> {
        let [protected, token, digests]: [u8; 3] = from.split_off(..3)?.try_into().ok()?;
        let mut digest = |bit: u8| match digests & bit {
            0 => Some(None),
            _ => from.split_off(..32)?.try_into().ok().map(Some),
        };
        let (users, presets) = (digest(1)?, digest(2)?);
        Some(Self { is_protected: protected != 0, has_token: token != 0, users, presets })
    }
}

/// The reply to a [`Statement`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BootstrapReply {
    /// The statement is accepted by the node with this data directory.
    Heard(Incarnation),
    /// The first membership that the sender has persisted is in force.
    InForce,
    /// The statement is refused until this problem is fixed.
    Differs(String),
    /// The replying node belongs to a cluster that does not include the sender.
    Taken,
}

/// The state of one node in the bootstrap of its cluster.
#[derive(Debug, Default)]
pub struct Bootstrap {
    own: Option<Statement>,
    /// What others said last, or why it does not count.
    heard: BTreeMap<NodeId, Result<Statement, String>>,
    /// The directories that answered at their addresses. A statement counts only if it matches.
    met: BTreeMap<NodeId, Incarnation>,
    /// Why others do not take what this node says.
    refused: BTreeMap<NodeId, String>,
    /// Who answered when it was last asked.
    answering: BTreeSet<NodeId>,
    /// What is on disk here.
    recorded: Option<(ClusterKey, Membership)>,
    /// The cluster that this node belongs to: nothing is left to found.
    cluster: Option<ClusterId>,
    seekers: Seekers,
}

/// Whether members of an existing cluster are looking for a peer at this address. If the settings
/// name no such member, only their calls reveal that an empty directory is lost or not mounted
/// rather than new.
#[derive(Debug, Default)]
enum Seekers {
    /// They may not have had the time to call yet.
    #[default]
    Unknown,
    None,
    Some(String),
}

impl Bootstrap {
    /// The state of `node` after a restart. The `founders` of the settings matter only if the
    /// `identity` records no first membership. Without any, the node bootstraps no cluster.
    #[must_use]
    pub fn resumed<D: Disk>(
        node: NodeId,
        founders: BTreeMap<NodeId, String>,
        identity: &Identity<D>,
        is_in_force: bool,
    ) -> Self {
        let first = identity.founding().filter(|_| !is_in_force).cloned();
        let first = first.and_then(|first| Membership::from_record(first).ok());
        let key = identity.key().filter(|_| is_in_force || !mutant!(FoundsBySettings));
        match (key.cloned(), first) {
            (Some(key), Some(first)) => {
                let mut founding = Self::new(node, founders, identity.seed());
                founding.recorded(key, first);
                founding
            }
            (Some(key), None) => Self::over(key.id),
            (None, _) if founders.is_empty() => Self::none(),
            (None, _) => {
                let mut founding = Self::new(node, founders, identity.seed());
                if identity.is_contested() {
                    founding.sought("a member of a cluster".to_owned());
                }
                founding
            }
        }
    }

    /// The state of a node with an empty directory, whose settings name `founders`.
    #[must_use]
    pub fn new(node: NodeId, founders: BTreeMap<NodeId, String>, seed: &Secret) -> Self {
        let share = Secret::new(derived(b"share", [&seed.expose()[..]]));
        let (incarnation, terms) = (incarnation_of(seed), Terms::default());
        let own = Statement { node, incarnation, founders, share, recorded: None, terms };
        Self { own: Some(own), ..Self::none() }
    }

    /// Sets the terms that this node states.
    #[must_use]
    pub fn with_terms(mut self, terms: Terms) -> Self {
        self.own.iter_mut().for_each(|own| own.terms = terms);
        self
    }

    /// The state of a node that bootstraps nothing and belongs to no cluster yet.
    #[must_use]
    pub fn none() -> Self {
        Self::default()
    }

    /// The state of a node that belongs to a cluster.
    #[must_use]
    pub fn over(cluster: ClusterId) -> Self {
        Self { cluster: Some(cluster), ..Self::none() }
    }

    /// What to send to the [`others`](Self::others), repeatedly.
    #[must_use]
    pub const fn statement(&self) -> Option<&Statement> {
        self.own.as_ref()
    }

    /// The other founders and their addresses, while there is something to say to them.
    pub fn others(&self) -> impl Iterator<Item = (NodeId, &str)> {
        let own = self.own.iter();
        own.flat_map(|own| {
            let others = own.founders.iter().filter(|(node, _)| **node != own.node);
            others.map(|(node, address)| (*node, address.as_str()))
        })
    }

    /// Handles the statement of another node.
    pub fn hear(&mut self, said: Statement) -> BootstrapReply {
        if let Some(cluster) = self.cluster {
            let is_same = said.recorded == Some(cluster);
            return if is_same { BootstrapReply::InForce } else { BootstrapReply::Taken };
        }
        let Some(own) = &self.own else {
            let why = "this node founds no cluster by its settings";
            return BootstrapReply::Differs(why.to_owned());
        };
        if let Some(why) = self.mistaken(own, &said) {
            return BootstrapReply::Differs(why);
        }
        let differs = difference(own, &said).or_else(|| other_terms(own, &said));
        let differs = differs.or_else(|| self.has_changed(&said));
        let heard = BootstrapReply::Heard(own.incarnation);
        let (node, answer) = (said.node, differs.clone().map_or(heard, BootstrapReply::Differs));
        self.heard.insert(node, differs.map_or(Ok(said), Err));
        answer
    }

    /// Takes the answer of another founder, or the reason why there is none.
    ///
    /// The remedy, if this node can never bootstrap a cluster.
    pub fn answered(
        &mut self,
        by: NodeId,
        answer: Result<BootstrapReply, String>,
    ) -> Result<(), String> {
        let Some(own) = &self.own else { return Ok(()) };
        let address = own.founders.get(&by).map_or("", String::as_str);
        match answer.is_ok() {
            true => self.answering.insert(by),
            false => self.answering.remove(&by),
        };
        match answer {
            Ok(BootstrapReply::Heard(incarnation)) => {
                self.met.insert(by, incarnation);
                self.refused.remove(&by);
            }
            Ok(BootstrapReply::InForce) => {
                self.cluster = self.recorded.as_ref().map(|(key, _)| key.id);
            }
            Ok(BootstrapReply::Differs(why)) | Err(why) => {
                self.refused.insert(by, why);
            }
            Ok(BootstrapReply::Taken) => {
                return Err(format!(
                    "{by} at {address} belongs to a cluster already, which does not know this data \
                     directory. If the volume with the data of this node is not mounted, mount it \
                     and start again. If the data is lost, take the old member at {} out with \
                     `warlock-admin remove`, if `warlock-admin members` still has one, and start \
                     with an empty directory and --join {address}. If a new cluster was to begin \
                     here, correct cluster.initial_members: that address is not free",
                    own.founders.get(&own.node).map_or("this address", String::as_str)
                ));
            }
        }
        Ok(())
    }

    /// Records that `caller`, a member of another cluster, looks for a peer here. This is
    /// permanent: if the calls stop, that cluster may only be down.
    pub fn sought(&mut self, caller: String) {
        self.seekers = Seekers::Some(caller);
    }

    /// Records that this node has run long enough for any such member to have called.
    pub fn listened(&mut self) {
        if matches!(self.seekers, Seekers::Unknown) {
            self.seekers = Seekers::None;
        }
    }

    /// Whether the settings name only this node.
    #[must_use]
    pub fn is_alone(&self) -> bool {
        self.own.as_ref().is_some_and(|own| own.founders.len() == 1)
    }

    /// The first membership to persist now, if every initial member was heard.
    #[must_use]
    pub fn due(&self) -> Option<(ClusterKey, MembershipRecord)> {
        let own = self.own.as_ref().filter(|_| self.recorded.is_none())?;
        if !matches!(self.seekers, Seekers::None) && !mutant!(FoundsUnasked) {
            return None;
        }
        let said = |node| if node == own.node { Some(own) } else { self.heard_of(node) };
        let mut all: Vec<&Statement> = own.founders.keys().filter_map(|node| said(*node)).collect();
        let is_most = 2 * all.len() > own.founders.len();
        if all.len() < own.founders.len() && !(mutant!(FoundedByMajority) && is_most) {
            return None;
        }
        all.sort_unstable_by_key(|said| said.node);
        let mut parts = Vec::new();
        for said in &all {
            parts.extend_from_slice(&said.node.number().to_le_bytes());
            parts.extend_from_slice(&said.incarnation.bits().to_le_bytes());
            parts.extend_from_slice(said.share.expose());
        }
        let addresses = own.founders.values().map(|address| address.as_bytes());
        let secret = derived(b"secret", [&parts[..]].into_iter().chain(addresses));
        let id = ClusterId::new(leading(&derived(b"cluster", [&secret[..]])));
        let founder = |(node, address): (&NodeId, &String)| {
            Some((*node, address.clone(), said(*node)?.incarnation))
        };
        let founders = own.founders.iter().filter_map(founder);
        // Settings name no more founders, and no longer addresses, than a membership may have.
        let first = Membership::founded(View::new(1), founders).ok()?;
        Some((ClusterKey { id, secret: Secret::new(secret) }, first.record().clone()))
    }

    /// Records that the first membership is durable. Its members now override the settings.
    pub fn recorded(&mut self, key: ClusterKey, first: Membership) {
        let Some(own) = &mut self.own else { return };
        own.recorded = Some(key.id);
        let members = first.members().iter();
        own.founders = members.map(|member| (member.node, member.address.clone())).collect();
        self.recorded = Some((key, first));
    }

    /// Whether a founding is durable here that is not known to be in force.
    #[must_use]
    pub const fn has_recorded(&self) -> bool {
        self.recorded.is_some()
    }

    /// The first membership, from the moment on when it is in force.
    pub fn enter(&mut self) -> Option<Membership> {
        let own = self.own.as_ref()?;
        let (key, first) = self.recorded.as_ref()?;
        let has_recorded = |node: &&NodeId| {
            let said = self.heard_of(**node).and_then(|said| said.recorded);
            **node == own.node || said == Some(key.id)
        };
        let recorded = first.voters().iter().filter(has_recorded).count();
        let all = recorded == first.voters().len()
            || (mutant!(FoundedByMajority) && recorded >= first.quorum());
        if !all && self.cluster.is_none() {
            return None;
        }
        let (key, first) = self.recorded.take()?;
        *self = Self::over(key.id);
        Some(first)
    }

    /// Why there is no cluster yet, for the operator; `None` if nothing is amiss.
    #[must_use]
    pub fn obstacle(&self) -> Option<String> {
        let own = self.own.as_ref().filter(|own| own.recorded.is_none());
        if let Some(why) = own.and_then(|own| self.seekers.obstacle(own.node, self.is_alone())) {
            return Some(why);
        }
        self.others().find_map(|(node, address)| {
            let is_done = self.heard_of(node).is_some_and(|said| {
                self.recorded.as_ref().is_none_or(|(key, _)| said.recorded == Some(key.id))
            });
            let why = match self.heard.get(&node) {
                Some(Err(why)) => Some(why),
                Some(Ok(_)) | None => self.refused.get(&node),
            };
            let why = why.map_or_else(String::new, |why| format!(": {why}"));
            (!is_done)
                .then(|| format!("the cluster waits for its founder {node} at {address}{why}"))
        })
    }

    /// What a founder said that counts.
    fn heard_of(&self, node: NodeId) -> Option<&Statement> {
        let said = self.heard.get(&node)?.as_ref().ok()?;
        (self.met.get(&node) == Some(&said.incarnation)).then_some(said)
    }

    /// Why a statement is ignored, if its sender is not the initial member that it claims to be.
    fn mistaken(&self, own: &Statement, said: &Statement) -> Option<String> {
        let (node, other) = (own.node, said.node);
        if said.incarnation == own.incarnation {
            return Some(format!(
                "this is {node} itself, and the list says that another node is here: correct \
                 node_id, peer.listen or cluster.initial_members"
            ));
        } else if other == node {
            return Some(format!("two nodes are called {node}: correct node_id on one of them"));
        }
        let Some(address) = own.founders.get(&other) else {
            return Some(format!("this is {node}, which founds with others than {other}"));
        };
        let is_other = self.met.get(&other).is_some_and(|met| *met != said.incarnation);
        is_other.then(|| {
            format!("two nodes answer as {other}: correct node_id, or the address {address}")
        })
    }

    /// The problem, if the sender's data directory or record differs from the one persisted here.
    fn has_changed(&self, said: &Statement) -> Option<String> {
        let (key, first) = self.recorded.as_ref()?;
        if !first.admits(said.node, said.incarnation) {
            let lost = "has lost its data directory while the cluster was founded";
            return Some(format!("{} {lost}{}", said.node, self.way_out(said.node)));
        }
        let is_other = said.recorded.is_some_and(|recorded| recorded != key.id);
        is_other.then(|| {
            format!("{} has recorded another founding{}", said.node, self.way_out(said.node))
        })
    }

    /// The remedy when `node` cannot take part in the persisted membership. A member that does not
    /// answer may already belong to the cluster, and hold all of its data.
    fn way_out(&self, node: NodeId) -> String {
        match self.others().find(|(other, _)| *other != node && !self.answering.contains(other)) {
            Some((other, address)) => format!(
                ". Start {other} at {address} first, with the data directory that it has: if the \
                 cluster works there, {node} can join it as a new node"
            ),
            None => ". If the cluster has worked before, volumes are not mounted: mount them, and \
                     start again. Else stop all founders, move their data directories away, and \
                     start again"
                .to_owned(),
        }
    }
}

impl Seekers {
    /// Why `node` does not found a cluster, which it may do alone.
    fn obstacle(&self, node: NodeId, is_alone: bool) -> Option<String> {
        match self {
            Self::None => None,
            // It waits for others anyway.
            Self::Unknown if !is_alone => None,
            Self::Unknown => Some(format!(
                "{node} founds a cluster alone in a few seconds, unless members of another one \
                 look for it"
            )),
            Self::Some(caller) => Some(format!(
                "{node} founds no cluster: {caller} looks for a member at this address. If the \
                 volume with its data is not mounted, mount it and start again. If the data is \
                 lost, start with --join and the address of a member, and take the old member out \
                 with `warlock-admin remove`. If this is to be a new cluster, have the other one \
                 forget this address, also with `remove`, or choose another port; then empty the \
                 data directory, and start again"
            )),
        }
    }
}

/// In what the lists of two founders differ.
fn difference(own: &Statement, said: &Statement) -> Option<String> {
    let nodes = own.founders.keys().chain(said.founders.keys());
    let place = |statement: &Statement, node| match statement.founders.get(node) {
        Some(address) => format!("at {address}"),
        None => "missing".to_owned(),
    };
    let mut differing = nodes.filter(|node| own.founders.get(node) != said.founders.get(node));
    let node = differing.next()?;
    Some(format!(
        "cluster.initial_members differs: {node} is {} on {}, and {} on {}; make the lists the \
         same on all nodes, and start them again",
        place(own, node),
        own.node,
        place(said, node),
        said.node
    ))
}

/// In what the security settings of two founders differ.
fn other_terms(own: &Statement, said: &Statement) -> Option<String> {
    const PRESETS: &str = "security.password, cluster.eviction or cluster.keyspace_events";
    let (here, there) = (own.terms, said.terms);
    let (key, is_set_here, is_set_there) = match () {
        () if here.has_token != there.has_token => {
            ("cluster.token_file", here.has_token, there.has_token)
        }
        () if here.is_protected != there.is_protected => {
            ("security.protected", here.is_protected, there.is_protected)
        }
        () if here.users != there.users => {
            ("security.users_file", here.users.is_some(), there.users.is_some())
        }
        () if here.presets != there.presets => {
            (PRESETS, here.presets.is_some(), there.presets.is_some())
        }
        () => return None,
    };
    let (with, without) = if is_set_here { (own.node, said.node) } else { (said.node, own.node) };
    let how = match is_set_here && is_set_there {
        true if key == PRESETS => format!("{with} and {without} have different values"),
        true => format!("{with} and {without} have different users"),
        false => format!("it is set on {with}, but not on {without}, or {without} is older"),
    };
    Some(format!("{key} differs: {how}; make it the same on all founders, and start them again"))
}

#[cfg(test)]
mod tests;
