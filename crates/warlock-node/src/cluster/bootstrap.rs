//! How a cluster comes into being (F1): by the unanimous word of all founders, before anybody votes
//! on anything.
//!
//! Each founder states who it is and whom its settings name. Whoever has heard all of them computes
//! the same founding, makes it durable, and says so. It is in force once all have said that. So a
//! founding that is in force anywhere is on every founder's disk, and none of these disks takes
//! part in another one.

use std::collections::{BTreeMap, BTreeSet};

use warlock_paxos::{Incarnation, Membership, MembershipRecord, NodeId, View, mutant};
use warlock_wal::{ClusterId, ClusterKey, Disk, Identity, Secret};

use crate::cluster::proof::{derived, incarnation_of, leading};

/// What a founder says to each of the others, and to nobody else.
#[derive(Clone, Debug)]
pub struct Statement {
    /// Who speaks.
    pub node: NodeId,
    /// Its data directory.
    pub incarnation: Incarnation,
    /// All founders and their addresses, as its settings have them.
    pub founders: BTreeMap<NodeId, String>,
    /// Its share in the secret of the cluster.
    pub share: Secret,
    /// The founding that it has on disk.
    pub recorded: Option<ClusterId>,
}

/// What a node replies to a [`Statement`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BootstrapReply {
    /// It is noted; this is the data directory of whoever says so.
    Heard(Incarnation),
    /// What you have recorded is in force.
    InForce,
    /// Not before this is put right.
    Differs(String),
    /// I belong to a cluster already, and you are not part of it.
    Taken,
}

/// The part of one node in the founding of its cluster.
#[derive(Debug)]
pub struct Bootstrap {
    own: Option<Statement>,
    /// What others said last, or why it does not count.
    heard: BTreeMap<NodeId, Result<Statement, String>>,
    /// The directories of those that answered at their addresses: a statement counts only if it is
    /// of the same.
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

/// Who calls a founder and believes that it belongs to a cluster. Such callers are the only ones
/// who can tell founders that their data is not new but lost, or not mounted, if their settings
/// name nobody who knows.
#[derive(Debug)]
enum Seekers {
    /// They may not have had the time to call yet.
    Unknown,
    None,
    Some(String),
}

impl Bootstrap {
    /// The part of `node`, whose directory has this `identity` and knows a membership in force or
    /// does not. Only if it has recorded nothing it matters whom the settings name as `founders`;
    /// without any the node founds no cluster.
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

    /// The part of a node with an empty directory, whose settings name `founders`.
    #[must_use]
    pub fn new(node: NodeId, founders: BTreeMap<NodeId, String>, seed: &Secret) -> Self {
        let share = Secret::new(derived(b"share", [&seed.expose()[..]]));
        let own =
            Statement { node, incarnation: incarnation_of(seed), founders, share, recorded: None };
        Self { own: Some(own), ..Self::none() }
    }

    /// The part of a node that founds nothing, and belongs to no cluster yet.
    #[must_use]
    pub const fn none() -> Self {
        Self {
            own: None,
            heard: BTreeMap::new(),
            met: BTreeMap::new(),
            refused: BTreeMap::new(),
            answering: BTreeSet::new(),
            recorded: None,
            cluster: None,
            seekers: Seekers::Unknown,
        }
    }

    /// The part of a node that belongs to a cluster.
    #[must_use]
    pub fn over(cluster: ClusterId) -> Self {
        Self { cluster: Some(cluster), ..Self::none() }
    }

    /// What to say to [`others`](Self::others), again and again.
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

    /// Takes what somebody says who founds a cluster.
    pub fn hear(&mut self, said: Statement) -> BootstrapReply {
        if let Some(cluster) = self.cluster {
            return if said.recorded == Some(cluster) {
                BootstrapReply::InForce
            } else {
                BootstrapReply::Taken
            };
        }
        let Some(own) = &self.own else {
            return BootstrapReply::Differs(
                "this node founds no cluster by its settings".to_owned(),
            );
        };
        if let Some(why) = self.mistaken(own, &said) {
            return BootstrapReply::Differs(why);
        }
        let differs = difference(own, &said).or_else(|| self.has_changed(&said));
        let heard = BootstrapReply::Heard(own.incarnation);
        let (node, answer) = (said.node, differs.clone().map_or(heard, BootstrapReply::Differs));
        self.heard.insert(node, differs.map_or(Ok(said), Err));
        answer
    }

    /// Takes the answer of another founder, or the reason why there is none.
    ///
    /// # Errors
    /// What an operator has to do, if this node can never found a cluster.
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
                self.cluster = self.recorded.as_ref().map(|(key, _)| key.id)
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

    /// A member of another cluster looks for one of its nodes here; `caller` says who and from
    /// where. That is so for good: the cluster may only be down when nobody calls any more.
    pub fn sought(&mut self, caller: String) {
        self.seekers = Seekers::Some(caller);
    }

    /// This node has run for so long that every member which looks for it has called.
    pub fn listened(&mut self) {
        if matches!(self.seekers, Seekers::Unknown) {
            self.seekers = Seekers::None;
        }
    }

    /// Whether the settings name nobody else.
    #[must_use]
    pub fn is_alone(&self) -> bool {
        self.own.as_ref().is_some_and(|own| own.founders.len() == 1)
    }

    /// The founding to be made durable now, if every founder was heard.
    #[must_use]
    pub fn due(&self) -> Option<(ClusterKey, MembershipRecord)> {
        let own = self.own.as_ref().filter(|_| self.recorded.is_none())?;
        if !matches!(self.seekers, Seekers::None) && !mutant!(FoundsUnasked) {
            return None;
        }
        let said = |node| if node == own.node { Some(own) } else { self.heard_of(node) };
        let mut all: Vec<&Statement> = own.founders.keys().filter_map(|node| said(*node)).collect();
        if all.len() < own.founders.len() && !(mutant!(FoundedByMajority) && is_most(&all, own)) {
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

    /// The founding is durable here: from now on the founders are those that it names, whatever the
    /// settings say, and their directories too.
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

    /// Why nothing counts that somebody says who is not the founder that he claims to be.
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
            format!("{other} is the node at {address}: correct node_id where it is another one")
        })
    }

    /// Somebody whose directory is on record here has another one now.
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

    /// What to do when `node` cannot take part in what is recorded here. Who does not answer may
    /// belong to the cluster already, and have all of its data.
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

fn is_most(heard: &[&Statement], own: &Statement) -> bool {
    2 * heard.len() > own.founders.len()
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

#[cfg(test)]
mod tests {
    use super::*;

    fn node(number: u16) -> NodeId {
        NodeId::new(number)
    }

    fn seed(byte: u8) -> Secret {
        Secret::new([byte; Secret::LENGTH])
    }

    fn list(nodes: &[u16]) -> BTreeMap<NodeId, String> {
        nodes.iter().map(|&number| (node(number), format!("host-{number}:1"))).collect()
    }

    fn founder(number: u16, nodes: &[u16]) -> Bootstrap {
        Bootstrap::new(node(number), list(nodes), &seed(u8::try_from(number).unwrap()))
    }

    /// One for which nobody looks.
    fn listener(number: u16, nodes: &[u16]) -> Bootstrap {
        let mut founding = founder(number, nodes);
        founding.listened();
        founding
    }

    /// `from` says what it has to say to `to`.
    fn tell(from: &mut Bootstrap, to: &mut Bootstrap, name: u16) -> Result<(), String> {
        let Some(said) = from.statement().cloned() else { return Ok(()) };
        from.answered(node(name), Ok(to.hear(said)))
    }

    fn record(founding: &mut Bootstrap) -> Option<ClusterId> {
        let (key, first) = founding.due()?;
        let id = key.id;
        founding.recorded(key, Membership::from_record(first).unwrap());
        Some(id)
    }

    #[test]
    fn one_node_founds_alone_unless_it_is_sought() {
        let mut alone = founder(1, &[1]);
        assert!(alone.due().is_none(), "members of another cluster may still call");
        assert!(alone.obstacle().unwrap().contains("founds a cluster alone in a few seconds"));
        alone.sought("a member of c7 at 10.0.0.2".to_owned());
        alone.listened();
        assert!(alone.due().is_none(), "its data is lost or not mounted");
        let why = alone.obstacle().unwrap();
        assert!(why.contains("c7 at 10.0.0.2 looks for") && why.contains("mount it"), "{why}");

        let mut alone = listener(1, &[1]);
        assert_eq!(alone.obstacle(), None);
        assert!(alone.enter().is_none(), "not before it is durable");
        assert!(record(&mut alone).is_some());
        assert_eq!(alone.enter().unwrap().to_string(), "v1[n1]");
    }

    /// Everybody says to everybody else what there is to say.
    fn talk(all: &mut [Bootstrap]) {
        for from in 0..all.len() {
            for to in (0..all.len()).filter(|to| *to != from) {
                let Some(said) = all[from].statement().cloned() else { continue };
                let answer = all[to].hear(said);
                all[from].answered(node(u16::try_from(to).unwrap() + 1), Ok(answer)).unwrap();
            }
        }
    }

    /// Two volumes are not mounted, and somebody has taken the third node out of both lists.
    #[test]
    fn many_that_are_sought_found_nothing_either() {
        let mut all = [listener(1, &[1, 2]), founder(2, &[1, 2])];
        all[1].sought("a member of c7 at 10.0.0.3".to_owned());
        talk(&mut all);
        assert!(record(&mut all[1]).is_none());
        assert!(all[1].obstacle().unwrap().contains("c7 at 10.0.0.3 looks for"));
    }

    #[test]
    fn all_record_the_same_and_enter_when_all_have() {
        let mut all = [1, 2, 3].map(|number| listener(number, &[1, 2, 3]));
        talk(&mut all[..2]);
        assert!(all[0].due().is_none(), "n3 is not heard");
        let waits = "the cluster waits for its founder n3 at host-3:1";
        assert_eq!(all[0].obstacle().unwrap(), waits);
        talk(&mut all);
        let id = record(&mut all[0]).unwrap();
        assert_eq!(record(&mut all[1]), Some(id));
        talk(&mut all);
        assert!(all[0].enter().is_none(), "n3 has recorded nothing");
        assert_eq!(record(&mut all[2]), Some(id));
        let first = all[2].enter().unwrap();
        assert_eq!(first.to_string(), "v1[n1 n2 n3]");
        assert!(first.admits(node(2), incarnation_of(&seed(2))));
        assert!(!first.admits(node(2), incarnation_of(&seed(1))));
        talk(&mut all);
        assert_eq!(all[0].enter(), Some(first), "n3 says that it is in force");
    }

    #[test]
    fn who_does_not_answer_at_the_address_is_not_heard() {
        let mut all = [1, 2].map(|number| listener(number, &[1, 2]));
        talk(&mut all);
        let stranger = Bootstrap::new(node(2), list(&[1, 2]), &seed(22));
        let answer = all[0].hear(stranger.statement().unwrap().clone());
        assert!(matches!(answer, BootstrapReply::Differs(why) if why.contains("correct node_id")));
        assert!(all[0].due().is_some(), "the founder itself still counts");
    }

    #[test]
    fn one_id_on_two_nodes_is_named_once_and_for_all() {
        // The second machine was given the id of the first.
        let mut all = [1, 1, 3].map(|number| listener(number, &[1, 2, 3]));
        all[1] = Bootstrap::new(node(1), list(&[1, 2, 3]), &seed(2));
        let mut told = Vec::new();
        for _ in 0..4 {
            talk(&mut all);
            told.push(all.each_ref().map(Bootstrap::obstacle));
        }
        assert!(told[1].iter().all(Option::is_some) && told[1..].iter().all(|it| *it == told[1]));
        let why = told[1][0].as_ref().unwrap();
        assert!(why.contains("two nodes are called n1: correct node_id"), "{why}");
    }

    #[test]
    fn an_empty_directory_beside_a_cluster_founds_nothing() {
        let mut old = Bootstrap::over(ClusterId::new(7));
        let mut new = listener(2, &[1, 2, 3]);
        let why = tell(&mut new, &mut old, 1).unwrap_err();
        assert!(why.contains("n1 at host-1:1 belongs to a cluster already"), "{why}");
        assert!(why.contains("mount it") && why.contains("--join host-1:1"), "{why}");
    }

    #[test]
    fn lists_that_differ_are_named_on_both_sides() {
        let (mut a, mut b) = (listener(1, &[1, 2, 3]), listener(2, &[1, 2]));
        tell(&mut a, &mut b, 2).unwrap();
        for side in [&a, &b] {
            let why = side.obstacle().unwrap();
            assert!(why.contains("n3 is missing on n2, and at host-3:1 on n1"), "{why}");
        }
        assert!(a.due().is_none() && b.due().is_none());
    }

    #[test]
    fn a_directory_lost_meanwhile_never_makes_a_second_cluster() {
        let mut all = [1, 2, 3].map(|number| listener(number, &[1, 2, 3]));
        talk(&mut all);
        record(&mut all[0]).unwrap();
        all[1] = Bootstrap::new(node(2), list(&[1, 2, 3]), &seed(22));
        talk(&mut all);
        talk(&mut all);
        let why = all[0].obstacle().unwrap();
        assert!(
            why.contains("n2 has lost its data directory") && why.contains("mount them"),
            "{why}"
        );
        // The cluster may have come into being there.
        all[0].answered(node(3), Err("it is gone".to_owned())).unwrap();
        let (left, right) = all.split_at_mut(1);
        tell(&mut right[0], &mut left[0], 1).unwrap();
        let why = all[1].obstacle().unwrap();
        assert!(why.contains("Start n3 at host-3:1 first") && !why.contains("empty"), "{why}");
        for founding in &mut all[1..] {
            let _ = record(founding);
        }
        talk(&mut all);
        assert!(all.iter_mut().all(|founding| founding.enter().is_none()));
    }
}
