//! The cluster as a node describes it, and as people see it.

use std::iter;

use comfy_table::{Attribute, Cell, CellAlignment, Color};
use serde::{Deserialize, Deserializer, Serialize};

use crate::output::Output;

/// No cluster has more voters.
const VOTERS_MAX: usize = 7;

/// Answer to `WARLOCK STATUS`. What newer nodes add to it is left out, so that the object this
/// program prints is the same for all of them. What the node that answers does not know is null.
#[derive(Debug, Deserialize, Serialize)]
pub(crate) struct Status {
    pub(crate) cluster: String,
    view: u64,
    master: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) unready: Option<String>,
    /// Release 0.1.0 does not tell it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) feature_version: Option<u32>,
    #[serde(deserialize_with = "nodes")]
    pub(crate) nodes: Vec<Node>,
    /// The node that says all this.
    #[serde(skip)]
    pub(crate) local: u64,
    /// What the others say, as far as they answered.
    #[serde(skip)]
    pub(crate) others: Vec<Self>,
}

/// The cluster, and what to think of it, as one object.
#[derive(Debug, Serialize)]
pub(crate) struct Judged<'a> {
    pub(crate) health: Health,
    pub(crate) verdict: String,
    #[serde(flatten)]
    pub(crate) status: &'a Status,
}

/// One member.
#[derive(Debug, Deserialize, Serialize)]
pub(crate) struct Node {
    pub(crate) id: u64,
    #[serde(deserialize_with = "known_text")]
    pub(crate) addr: Option<String>,
    #[serde(deserialize_with = "known_text")]
    peer: Option<String>,
    role: String,
    pub(crate) state: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    trouble: Option<Trouble>,
    applied: Option<u64>,
    /// What it lacks, which only a master can tell.
    lag: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    lease_ms_left: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    clock_ahead_ms: Option<i64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    snapshot: Option<Snapshot>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    disk_full: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    memory_full: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) feature_version_max: Option<u32>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) upgrade_manual: bool,
    #[serde(default, deserialize_with = "known_text")]
    backend: Option<String>,
    #[serde(deserialize_with = "known_text")]
    pub(crate) version: Option<String>,
}

fn nodes<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<Node>, D::Error> {
    let mut nodes = Vec::<Node>::deserialize(deserializer)?;
    let has_master = nodes.iter().any(|node| node.role == "master");
    for node in &mut nodes {
        // Nothing was heard of one that has applied nothing, as the founding is the first slot.
        node.applied.take_if(|applied| *applied == 0 && node.state == "down");
        node.lag.take_if(|_| !has_master || node.applied.is_none());
    }
    Ok(nodes)
}

/// What a node does not know of another one is empty in its answer.
fn known_text<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<String>, D::Error> {
    Ok(Some(String::deserialize(deserializer)?).filter(|text| !text.is_empty()))
}

/// What is wrong with a node.
#[derive(Debug, Deserialize, Serialize)]
struct Trouble {
    reason: String,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_refused: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    lasts_ms: Option<u64>,
}

/// How far a node is with the snapshot of a peer.
#[derive(Debug, Deserialize, Serialize)]
struct Snapshot {
    slot: u64,
    bytes: u64,
    total: u64,
    stage: String,
}

/// The members as one object.
#[derive(Debug, Serialize)]
pub(crate) struct Members {
    pub(crate) nodes: Vec<Node>,
}

/// What a cluster can do, from the best to the worst. Each has an exit status of `check`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Health {
    /// Every voter is well.
    Healthy,
    /// It serves, but a voter is missing or something is wrong with one.
    Degraded,
    /// It serves nobody.
    Stopped,
}

impl Status {
    /// The master's id.
    pub(crate) const fn master(&self) -> Option<u64> {
        self.master
    }

    /// Where clients reach the nodes that follow and are well, the most advanced first.
    pub(crate) fn followers(&self) -> Vec<String> {
        let follows = |node: &&Node| node.is_well() && Some(node.id) != self.master;
        let mut followers: Vec<&Node> = self.nodes.iter().filter(follows).collect();
        followers.sort_by_key(|node| std::cmp::Reverse(node.applied));
        followers.into_iter().filter_map(|node| node.addr.clone()).collect()
    }

    fn voters(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter().filter(|node| node.role != "observer")
    }

    fn voter_ids(&self) -> impl Iterator<Item = u64> {
        self.voters().map(|node| node.id)
    }

    /// What this node says of the cluster, if it answered.
    fn said_by(&self, node: u64) -> Option<&Self> {
        if node == self.local { Some(self) } else { self.others.iter().find(|it| it.local == node) }
    }

    /// Whether each of two nodes can count on the other. Who did not answer is taken to see what
    /// the node sees that was asked.
    fn are_connected(&self, one: u64, other: u64) -> bool {
        let counts_on = |node: u64, peer: u64| {
            self.said_by(node).unwrap_or(self).node(peer).is_some_and(Node::is_well)
        };
        counts_on(one, other) && counts_on(other, one)
    }

    /// Whether the nodes `left` could have a master: one that is connected with a majority of the
    /// `voters`, itself included.
    pub(crate) fn could_go_on(&self, left: &[u64], voters: usize) -> bool {
        let reached =
            |master: u64| left.iter().filter(|node| self.are_connected(master, **node)).count();
        left.iter().any(|master| reached(*master) > voters / 2)
    }

    /// Whether the others could go on as before if this node stopped.
    pub(crate) fn can_spare(&self, node: u64) -> bool {
        let takes_writes = self.shortage(Some(node)).is_none() || self.shortage(None).is_some();
        let left: Vec<u64> = self.voter_ids().filter(|voter| *voter != node).collect();
        self.could_go_on(&left, self.voters().count()) && takes_writes
    }

    /// How many nodes may fail, whichever they are, and all is as before.
    fn survives(&self) -> u32 {
        let has_room = |node: &&Node| !node.is_full();
        let with_room: Vec<u64> =
            self.voters().filter(has_room).map(|node| node.id).take(VOTERS_MAX).collect();
        let stops = |failed: &u32| {
            let is_left = |place: &usize| failed & (1 << place) == 0;
            let left: Vec<u64> =
                (0..with_room.len()).filter(is_left).map(|place| with_room[place]).collect();
            !self.could_go_on(&left, self.voters().count())
        };
        let fatal = (0..1 << with_room.len()).filter(stops).map(u32::count_ones).min();
        fatal.unwrap_or(0).saturating_sub(1)
    }

    /// Which voters are not connected although both run: mostly the network between them is cut.
    fn cuts(&self) -> Vec<(u64, u64)> {
        let all = || iter::once(self).chain(&self.others);
        let runs = |node: u64| all().any(|it| it.node(node).is_some_and(|it| it.state != "down"));
        let is_missed = |node: &Node| node.state == "down";
        let misses = |node: u64, peer: u64| {
            self.said_by(node).and_then(|it| it.node(peer)).is_some_and(is_missed)
        };
        let running: Vec<u64> = self.voter_ids().filter(|voter| runs(*voter)).collect();
        let pairs = running.iter().flat_map(|one| running.iter().map(move |other| (*one, *other)));
        let is_cut = |(one, other): &(u64, u64)| {
            one < other && (misses(*one, *other) || misses(*other, *one))
        };
        pairs.filter(is_cut).collect()
    }

    fn node(&self, id: u64) -> Option<&Node> {
        self.nodes.iter().find(|node| node.id == id)
    }

    /// What keeps the cluster from taking writes, or those that need room, if too few voters can,
    /// `without` a node if one is named.
    pub(crate) fn shortage(&self, without: Option<u64>) -> Option<String> {
        let others = || self.voters().filter(|node| Some(node.id) != without);
        let has_room = others().filter(|node| node.is_well() && !node.is_full()).count();
        // A master stays one while nodes answer whose disks are full or hang.
        let unable = others().filter(|node| node.is_full() || node.state == "faulty");
        let unable: Vec<String> = unable.map(Node::remedy).collect();
        let is_short = !unable.is_empty() && has_room <= self.voters().count() / 2;
        is_short.then(|| unable.join(", "))
    }

    /// Whether a voter is missing, or something is wrong with one or between two.
    pub(crate) fn lacks_voter(&self) -> bool {
        let is_whole = |one: u64| self.voter_ids().all(|other| self.are_connected(one, other));
        !self.voter_ids().all(is_whole)
    }

    pub(crate) fn health(&self) -> Health {
        match self.master {
            None => Health::Stopped,
            Some(_) if self.lacks_voter() || self.voters().any(Node::is_full) => Health::Degraded,
            Some(_) => Health::Healthy,
        }
    }

    /// Whether the cluster serves, what may still fail, and what to do.
    pub(crate) fn verdict(&self) -> String {
        if let Some(reason) = &self.unready {
            return match (self.master, reason.strip_prefix("no master: ")) {
                (None, Some(reason)) => format!("stopped: {reason}"),
                _ => format!("not ready: {reason}"),
            };
        }
        if let Some(full) = self.shortage(None) {
            return format!("takes no writes: {full}");
        }
        let survives = match self.survives() {
            0 => "survives no failure".to_owned(),
            1 => "survives 1 failure".to_owned(),
            count => format!("survives {count} failures"),
        };
        let cuts = self.cuts();
        let is_cut_off = |node: &Node| {
            let pair = (node.id.min(self.local), node.id.max(self.local));
            node.state == "down" && cuts.contains(&pair)
        };
        let lacks = |node: &&Node| (!node.is_well() || node.is_full()) && !is_cut_off(node);
        let between =
            cuts.iter().map(|(one, other)| format!("n{one} and n{other} are not connected"));
        let missing: Vec<String> =
            self.voters().filter(lacks).map(Node::remedy).chain(between).collect();
        match missing.is_empty() {
            true => format!("healthy, {survives}"),
            false => format!("degraded, {survives}: {}", missing.join(", ")),
        }
    }

    /// Prints a verdict, a line about the cluster, and a table of its nodes.
    pub(crate) fn print(&self, output: &Output) {
        let master = self.master.map(|id| format!(", master n{id}")).unwrap_or_default();
        let (verdict, cluster, view) = (self.verdict(), &self.cluster, self.view);
        output.print(format!("{verdict}\ncluster {cluster}, view v{view}{master}\n\n").as_bytes());
        let mut table = output.table(&[
            "NODE", "ROLE", "STATE", "ADDRESS", "APPLIED", "BEHIND", "BACKEND", "VERSION",
        ]);
        for node in &self.nodes {
            table.add_row([
                Cell::new(format!("n{}", node.id)),
                node.role_cell(),
                node.state_cell(),
                Cell::new(known(node.addr.as_ref())),
                node.applied_cell(),
                node.behind_cell(),
                Cell::new(known(node.backend.as_ref())),
                Cell::new(known(node.version.as_ref())),
            ]);
        }
        output.print_table(&table);
        print_troubles(&self.nodes, output);
        for node in self.nodes.iter().filter(|node| node.disk_full) {
            output.print(format!("\nn{}: the disk is full\n", node.id).as_bytes());
        }
        for node in self.nodes.iter().filter(|node| node.memory_full) {
            let text = "the data takes as much memory as it may (backend.memory_max)";
            output.print(format!("\nn{}: {text}\n", node.id).as_bytes());
        }
        for node in &self.nodes {
            if let Some(snapshot) = &node.snapshot {
                output.print(format!("\nn{} {}\n", node.id, snapshot.sentence()).as_bytes());
            }
            if let Some(wrong) = node.clock_ahead_ms.and_then(wrong_clock) {
                output.print(format!("\nn{} {wrong}\n", node.id).as_bytes());
            }
        }
    }
}

impl Snapshot {
    fn sentence(&self) -> String {
        let Self { slot, bytes, total, stage } = self;
        let (done, all) = (bytes / MIB, total.div_ceil(MIB));
        match stage.as_str() {
            "receiving" => {
                let percent = bytes.saturating_mul(100) / total.max(&1);
                format!("receives the snapshot s{slot}: {done} of {all} MiB, {percent} %")
            }
            _ => format!("restores the snapshot s{slot} of {all} MiB"),
        }
    }
}

const MIB: u64 = 1024 * 1024;

/// What is wrong with a wall clock that is so far from the date of the cluster, if it is a second
/// or more.
fn wrong_clock(ahead_ms: i64) -> Option<String> {
    let seconds = ahead_ms.unsigned_abs() / 1000;
    let distance = match seconds {
        0 => return None,
        1..=7199 => format!("{seconds} s"),
        7200..=172_799 => format!("{} hours", seconds / 3600),
        _ => format!("{} days", seconds / 86_400),
    };
    let side = if ahead_ms > 0 { "ahead of" } else { "behind" };
    Some(format!(
        "has a wall clock that is {distance} {side} the date of the cluster: set it right"
    ))
}

impl Members {
    /// Prints a table of who belongs to the cluster.
    pub(crate) fn print(&self, output: &Output) {
        let header = ["NODE", "ROLE", "STATE", "ADDRESS", "PEER ADDRESS", "BEHIND"];
        let mut table = output.table(&header);
        for node in &self.nodes {
            table.add_row([
                Cell::new(format!("n{}", node.id)),
                node.role_cell(),
                node.state_cell(),
                Cell::new(known(node.addr.as_ref())),
                Cell::new(known(node.peer.as_ref())),
                node.behind_cell(),
            ]);
        }
        output.print_table(&table);
        print_troubles(&self.nodes, output);
    }
}

/// A line for each node that something is wrong with.
fn print_troubles(nodes: &[Node], output: &Output) {
    for node in nodes {
        if let Some(Trouble { reason, lasts_ms, .. }) = &node.trouble {
            let lasts =
                lasts_ms.map_or(String::new(), |lasts| format!(" (for {} s)", lasts / 1000));
            output.print(format!("\nn{}: {reason}{lasts}\n", node.id).as_bytes());
        }
    }
    if nodes.iter().any(Node::is_refused) {
        let text = "\nThe log of a node that is not connected says what to do. See also \
                    docs/operating/troubleshooting.md in the manual.\n";
        output.print(text.as_bytes());
    }
}

impl Node {
    /// Whether the cluster can count on it.
    fn is_well(&self) -> bool {
        self.state == "up" && self.trouble.is_none()
    }

    /// Whether it runs, and there is no connection with it all the same.
    fn is_refused(&self) -> bool {
        self.trouble.as_ref().is_some_and(|trouble| trouble.is_refused)
    }

    /// Whether it has no room for more data.
    const fn is_full(&self) -> bool {
        self.disk_full || self.memory_full
    }

    /// Whether the node has what the master has, or nearly.
    pub(crate) fn is_level(&self) -> bool {
        self.state == "up" && self.lag.is_some_and(|lag| lag < 100)
    }

    /// How far the node is with catching up.
    pub(crate) fn progress(&self) -> String {
        match &self.snapshot {
            Some(snapshot) => snapshot.sentence(),
            None => self
                .lag
                .map_or("starts".to_owned(), |lag| format!("is {} behind the master", slots(lag))),
        }
    }

    /// What the node has too little of.
    fn shortage(&self) -> String {
        let what = if self.disk_full { "disk" } else { "memory" };
        format!("{what} full on n{}", self.id)
    }

    /// What an operator does about a node that is not well.
    fn remedy(&self) -> String {
        match self.state.as_str() {
            "down" if self.is_refused() => format!("see why n{} is not connected", self.id),
            "down" => format!("start n{}", self.id),
            "up" if self.is_full() => self.shortage(),
            "up" => format!("something is wrong with n{}", self.id),
            state => format!("n{} is {state}", self.id),
        }
    }

    fn applied_cell(&self) -> Cell {
        let text = self.applied.map_or("?".to_owned(), |slot| format!("s{slot}"));
        Cell::new(text).set_alignment(CellAlignment::Right)
    }

    /// How much the node lacks.
    fn behind_cell(&self) -> Cell {
        Cell::new(self.lag.map_or("?".to_owned(), slots)).set_alignment(CellAlignment::Right)
    }

    fn role_cell(&self) -> Cell {
        let cell = Cell::new(&self.role);
        if self.role == "master" { cell.add_attribute(Attribute::Bold) } else { cell }
    }

    fn state_cell(&self) -> Cell {
        let cell = Cell::new(&self.state);
        match self.state.as_str() {
            "up" => cell.fg(Color::Green),
            "down" | "faulty" => cell.fg(Color::Red),
            _ => cell.fg(Color::Yellow),
        }
    }
}

/// A count of slots with its unit.
fn slots(count: u64) -> String {
    match count {
        1 => "1 slot".to_owned(),
        _ => format!("{count} slots"),
    }
}

pub(crate) fn known(text: Option<&String>) -> &str {
    text.map_or("?", String::as_str)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn status(full: &[u64]) -> Status {
        let node = |id: u64| {
            let role = if id == 1 { "master" } else { "follower" };
            json!({
                "id": id, "addr": "", "peer": "", "role": role,
                "state": "up", "applied": 1, "lag": 0, "disk_full": full.contains(&id),
                "version": "0.1.0",
            })
        };
        let nodes: Vec<_> = (1..=3).map(node).collect();
        let status = json!({ "cluster": "test", "view": 1, "master": 1, "nodes": nodes });
        serde_json::from_value(status).unwrap()
    }

    #[test]
    fn a_node_is_needed_if_the_others_could_take_no_writes() {
        assert!((1..=3).all(|node| status(&[]).can_spare(node)));
        assert!(!status(&[2]).can_spare(1), "one with room is no majority");
        assert!(status(&[2]).can_spare(2));
        assert!(status(&[2, 3]).can_spare(2), "it takes none anyway");
    }

    #[test]
    fn a_master_whose_writes_no_majority_confirms_takes_none() {
        let mut status = status(&[]);
        status.nodes[2].state = "faulty".to_owned();
        assert_eq!(status.verdict(), "degraded, survives no failure: n3 is faulty");
        status.nodes[1].state = "down".to_owned();
        assert_eq!(status.verdict(), "takes no writes: n3 is faulty");
    }

    #[test]
    fn a_node_is_needed_if_the_others_do_not_hear_each_other() {
        // What a node says that does not hear some others.
        let said_by = |local: u64, silent: &[u64]| {
            let mut said = Status { local, ..status(&[]) };
            let is_silent = |node: &&mut Node| silent.contains(&node.id);
            said.nodes.iter_mut().filter(is_silent).for_each(|node| node.state = "down".to_owned());
            said
        };
        let cut = "degraded, survives no failure: n1 and n3 are not connected";
        for local in 1..=3 {
            let silent = [vec![3], vec![], vec![1]];
            let mut all: Vec<_> =
                (1..).zip(&silent).map(|(node, silent)| said_by(node, silent)).collect();
            let mut asked = all.remove(local - 1);
            assert_eq!(asked.can_spare(2), local == 2, "it knows only what it sees itself");
            asked.others = all;
            assert_eq!([1, 2, 3].map(|node| asked.can_spare(node)), [true, false, true]);
            assert_eq!(asked.verdict(), cut);
        }
        let alone = Status { others: vec![said_by(2, &[3])], ..said_by(1, &[3]) };
        assert_eq!(alone.verdict(), "degraded, survives no failure: start n3");
    }
}
