//! Begins a cluster anew: with a backup, or with what a node has of one that lost its majority.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Write as _};
use std::fs;
use std::io;
use std::net::IpAddr;
use std::os::unix::fs::{MetadataExt as _, lchown};
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::net::TcpListener;
use tokio::time::{MissedTickBehavior, interval};
use warlock_node::{
    Backup, BootstrapReply, Date, Fatal, LogThrottle, RecoveryOptions, Rejection, Shared,
    StartRejection, Survivor, WRONG_CLUSTER, lineage_after, restore as restore_into,
};
use warlock_paxos::{Incarnation, Member, Membership, NodeId, Seat, Slot};
use warlock_store::RestoreError;
use warlock_wal::{
    Claim, ClusterKey, FsDisk, FsFile, Identity, Lineage, Notes, Rivals, SnapshotReader,
};

use super::migrate::running_predecessor;
use super::recovery::{open_directory, recovery_options, refuse_first_release, with_backend};
use crate::backend::redis;
use crate::first_release;
use crate::peer::{self, Callers, Kin, LocalIdentity, Original, StartBook};
use crate::process::clock;
use crate::runtime::router::Router;
use crate::settings::{BackendKind, Durability, Settings};

/// Puts the state of the backup in `file` into the empty data directory of `settings`, as the
/// beginning of a new cluster; says what it is and what to do next. If that `is_copy`, it lives
/// beside the cluster of which the backup is. If it is `forced`, it does not matter who may run.
///
/// # Errors
/// What is wrong and what to do.
pub(crate) fn restore(
    settings: &Settings,
    file: &Path,
    is_copy: bool,
    forced: bool,
) -> Result<String, String> {
    let in_directory = |reason| about_directory(settings, reason);
    refuse_first_release(&settings.data_dir).map_err(in_directory)?;
    let open =
        || FsFile::open(file).map_err(|error| format!("the backup {}: {error}", file.display()));
    // Before the directory is touched.
    let backup = Backup::read(open()?).map_err(|error| format!("{}: {error}", file.display()))?;
    let has_side = settings.backend.kind == BackendKind::Redis;
    if has_side != backup.contents.keys.is_none() {
        return Err(format!("{}: {}", file.display(), RestoreError::OtherKind));
    }
    let options = recovery_options(settings)?;
    let reader = SnapshotReader::open(open()?, "the backup").map_err(|error| error.to_string())?;
    let address = &settings.peer.advertise;
    let lineage = lineage_after(&reader, address, Claim::NONE);
    if !forced {
        refuse_beside_others(settings, &lineage, is_copy)?;
    }
    let warning = if is_copy || lineage.addresses().next().is_some() { "" } else { ELSEWHERE };
    let now = clock::wall().date_micros();
    let is_ahead = backup.meta.log_time.date_micros() > now + CLOCK_SKEW_US;
    let tokens = if is_ahead { DATED_AHEAD } else { "" };
    let claim = if is_copy { Claim::NONE } else { claim_against(Rivals::Anybody) };
    let disk = open_directory(&settings.data_dir, Durability::Fsync).map_err(in_directory)?;
    restore_into(disk, &options, address, reader, claim).map_err(in_directory)?;
    if has_side {
        redis::make_directory(&settings.data_dir)
            .map_err(|error| in_directory(error.to_string()))?;
    }
    give_to_owner(&settings.data_dir);
    Ok(format!(
        "{} keys of cluster {:?} as of {} are in {}\nWhat has expired by the clock of this \
         machine, which shows {}, is gone when the node starts.\nLocks and sessions are those of \
         then: stop all who hold later ones.\n{tokens}{warning}{}",
        backup.contents.keys.map_or_else(|| "The".to_owned(), |keys| keys.to_string()),
        backup.meta.cluster,
        backup.date(),
        settings.data_dir.display(),
        Date(now),
        next_steps(settings, options.node)
    ))
}

/// Clocks that differ by less, in microseconds, are not worth a warning: a restore takes longer.
const CLOCK_SKEW_US: u64 = 1_000_000;

const DATED_AHEAD: &str = "The backup is dated in the future, so FENCING TOKENS MAY GO BACK \
                           behind those that were given after it. If this clock is wrong, set it \
                           before the node starts; else clear the tokens kept outside Warlock.\n";

const ELSEWHERE: &str = "No member had the address of this node, so nobody tells the old nodes \
                         that their cluster has ended: if this is to replace it, stop them for \
                         good.\n";

/// What a node could found its cluster anew with, and what is known of the others.
#[derive(Debug)]
pub(crate) struct Rescue<'a> {
    settings: &'a Settings,
    options: RecoveryOptions<'a>,
    survivor: Survivor<FsDisk>,
    others: Vec<Other>,
    /// Places named by the settings where somebody runs, or may run, who is no member that this
    /// directory knows.
    strangers: Vec<(String, Presence)>,
    /// What the clock of this machine shows, and how many keys that costs, if any.
    due: Option<(String, u64)>,
    /// A later membership than the survivor knows, as somebody says who runs.
    newer: Option<(NodeId, Membership)>,
}

/// Whether a node of a cluster runs at an address.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Presence {
    Runs,
    /// It may, as there is no answer that says otherwise.
    MayRun(String),
}

/// Another voter of the old cluster.
#[derive(Debug)]
struct Other {
    member: Member,
    /// The highest slot that it has on record, or why it does not say.
    recorded: Result<Slot, String>,
    /// Where it called from, as it looks for this node.
    calls: Option<IpAddr>,
}

impl Other {
    const fn runs(&self) -> bool {
        self.recorded.is_ok() || self.calls.is_some()
    }
}

impl<'a> Rescue<'a> {
    /// Reads the data directory of `settings`, and asks the other members what they have. Changes
    /// nothing.
    ///
    /// # Errors
    /// What is wrong and what to do; also if the cluster can go on without this.
    pub(crate) fn prepare(settings: &'a Settings) -> Result<Self, String> {
        let in_directory = |reason| about_directory(settings, reason);
        if !settings.data_dir.is_dir() {
            return Err(in_directory("there is no such directory".to_owned()));
        }
        let disk = open_directory(&settings.data_dir, Durability::Fsync).map_err(in_directory)?;
        let options = with_backend(settings, &disk).map_err(in_directory)?;
        let mut survivor = Survivor::read(disk, &options).map_err(in_directory)?;
        let now = clock::wall().date_micros();
        let due = Some(survivor.keys_due_at(now)).filter(|due| *due > 0);
        let due = due.map(|due| (Date(now).to_string(), due));
        let mut rescue = Self {
            settings,
            options,
            survivor,
            others: Vec::new(),
            strangers: Vec::new(),
            due,
            newer: None,
        };
        block_on(rescue.look_around())??;
        rescue.refuse_majority()?;
        Ok(rescue)
    }

    /// Ends the old cluster for this node, which becomes a new one; says what to do next. Its
    /// starts make sure that the old one does not go on, nor another one, unless it was begun
    /// `beside` that.
    ///
    /// # Errors
    /// What is wrong and what to do. The data directory is then as it was, or the new cluster's.
    pub(crate) fn carry_out(self, beside: &[String]) -> Result<String, String> {
        let node = self.survivor.identity.node();
        let address = &self.settings.peer.advertise;
        let rivals = if beside.is_empty() { Rivals::Anybody } else { Rivals::Former };
        let founded = self.survivor.refound(&self.options, address, claim_against(rivals));
        founded.map_err(|reason| about_directory(self.settings, reason))?;
        give_to_owner(&self.settings.data_dir);
        Ok(next_steps(self.settings, node))
    }

    /// Asks all members that the directory or the settings know what they have, and waits for those
    /// that look for this one: they run, whoever else can reach them.
    async fn look_around(&mut self) -> Result<(), String> {
        let identity = &self.survivor.identity;
        let (own, membership) = (identity.node(), &self.survivor.membership);
        let key = identity.key().ok_or("the identity of this node names no cluster")?;
        let local = crate::runtime::local_identity(self.settings, identity.incarnation());
        let is_asked = |it: &&Member| it.node != own && (it.seat == Seat::Voter || it.voted);
        for member in membership.members().iter().filter(is_asked).cloned() {
            let said = peer::ask_member(&member.address, &local, key).await;
            let recorded = said.map(|said| said.life.memory.slot);
            self.others.push(Other { member, recorded, calls: None });
        }
        for address in self.settings.places_of_others() {
            if self.others.iter().any(|it| it.member.address == address) {
                continue;
            }
            let presence = match peer::ask_member(address, &local, key).await {
                Ok(said) => {
                    let node = membership.node_of(said.incarnation);
                    let known = self.others.iter_mut().find(|it| Some(it.member.node) == node);
                    if let Some(known) = known {
                        // It has moved.
                        address.clone_into(&mut known.member.address);
                        known.recorded = Ok(said.life.memory.slot);
                        continue;
                    }
                    Presence::Runs
                }
                Err(why) if why.contains(WRONG_CLUSTER) => Presence::Runs,
                Err(why) if peer::may_run(&why) => Presence::MayRun(why),
                Err(_) => continue,
            };
            self.strangers.push((address.to_owned(), presence));
        }
        for (node, (from, original)) in await_callers(self.settings, Some(key)).await?.members {
            if let Some(known) = self.others.iter_mut().find(|it| it.member.node == node) {
                known.calls = Some(from);
            }
            let told = original.and_then(|it| Membership::from_record(it.record).ok());
            let newer = told.filter(|it| it.view() > membership.view());
            self.newer = newer.map(|it| (node, it)).or(self.newer.take());
        }
        Ok(())
    }

    /// Refuses to go on if there may be two clusters then, which would grant each lock twice, or if
    /// something would be lost for nothing. The operator may know that the clusters `beside` this
    /// one have nothing to do with it, and that the rest does not matter: then it is `forced`.
    ///
    /// # Errors
    /// What to make sure of first.
    pub(crate) fn refuse_harm(&self, beside: &[String], forced: bool) -> Result<(), String> {
        let is_elsewhere = |it: &&Other| {
            it.recorded.as_ref().is_err_and(|why| why.contains(WRONG_CLUSTER))
                && !beside.contains(&it.member.address)
        };
        if let Some(Other { member: Member { node, address, .. }, .. }) =
            self.others.iter().find(is_elsewhere)
        {
            return Err(format!(
                "at {address}, where {node} was, is a node of another cluster. If that is what was \
                 recovered, empty the data directory of this node, and start it with --join \
                 {address}. If it has nothing to do with this one, say --beside {address}"
            ));
        }
        let runs = |(address, is): &&(String, Presence)| {
            *is == Presence::Runs && !beside.contains(address)
        };
        if let Some((address, _)) = self.strangers.iter().find(runs) {
            return Err(format!(
                "at {address}, which the settings name, runs a node that this one does not know: \
                 the cluster may have gone on without this node, and replaced it. Then empty the \
                 data directory, and start the node with --join {address}. If that is another \
                 cluster, say --beside {address}"
            ));
        }
        self.objection()
            .filter(|_| !forced)
            .map_or(Ok(()), |why| Err(format!("{why}, say --force")))
    }

    /// What speaks against going on, and what the operator has to be sure of.
    fn objection(&self) -> Option<String> {
        let identity = &self.survivor.identity;
        let (own, membership) = (identity.node(), &self.survivor.membership);
        if !membership.admits(own, identity.incarnation()) {
            return Some(format!(
                "{own} was removed from its cluster, and has nothing of what that did since: run \
                 this on a node of {membership}. If none is left"
            ));
        }
        if let Some((node, newer)) = &self.newer {
            return Some(format!(
                "{node} runs, and knows that the cluster went on without this node: {newer} is in \
                 force. Run this there, if that has no majority. To lose what it has"
            ));
        }
        if let Some((slot, other)) = self.most_advanced() {
            let Member { node, address, .. } = &other.member;
            return Some(format!(
                "{node} at {address} has more, up to {slot}: stop it, and run this there. To lose \
                 what only it has"
            ));
        }
        if identity.notes().is_barred {
            return Some(
                "this directory was shut out, as a copy or because another node was recovered: \
                 what it has may be old. If there is nothing better"
                    .to_owned(),
            );
        }
        let now = clock::wall().date_micros();
        if now < self.survivor.date_micros() {
            return Some(format!(
                "the clock of this machine shows {}, which is before the last write: old nodes \
                 would seem to have gone on after the recovery. Set it right. If it is",
                Date(now)
            ));
        }
        let calls = |it: &Other| Some((it.member.node, it.calls.filter(|_| it.recorded.is_err())?));
        if let Some((node, from)) = self.others.iter().find_map(calls) {
            return Some(format!(
                "{node} runs: it looks for this node from {from}, and cannot be reached from here. \
                 It may go on with others, and grant each lock a second time: stop it first. If it \
                 is stopped for good"
            ));
        }
        let said = self.others.iter().filter_map(|it| it.recorded.as_ref().err());
        let strangers = self.strangers.iter().filter_map(|(_, is)| match is {
            Presence::MayRun(why) => Some(why),
            Presence::Runs => None,
        });
        said.chain(strangers).find(|why| peer::may_run(why)).map(|why| perhaps_alive(why))
    }

    /// The other node that has most, if that is no less than this one.
    fn most_advanced(&self) -> Option<(Slot, &Other)> {
        let recorded = self.others.iter().filter_map(|it| Some((*it.recorded.as_ref().ok()?, it)));
        let ahead = recorded.filter(|(slot, _)| *slot >= self.survivor.recorded);
        ahead.max_by_key(|(slot, _)| *slot)
    }

    /// A cluster that can go on by itself loses nothing.
    fn refuse_majority(&self) -> Result<(), String> {
        let own = self.survivor.identity.node();
        let answers =
            |node| node == own || self.others.iter().any(|it| it.member.node == node && it.runs());
        // Nobody can tell a node that is alone what it has lost, so that it cannot go on by itself;
        // nor does one that has given way to others.
        let identity = &self.survivor.identity;
        let has_given_way = identity.is_contested() && identity.notes().is_barred;
        let is_stuck = self.others.is_empty() && (self.survivor.is_damaged || has_given_way);
        if is_stuck || !self.survivor.membership.is_election_quorum(answers) {
            return Ok(());
        }
        let membership = &self.survivor.membership;
        if !membership.admits(own, self.survivor.identity.incarnation()) {
            return Err(format!(
                "{own} was removed from its cluster, which goes on without it: {membership} is in \
                 force. To have it back, empty the data directory, and start it with --join"
            ));
        }
        let there = self.others.iter().filter(|other| other.runs());
        let there: Vec<String> = there.map(|other| other.member.node.to_string()).collect();
        let with = match there.is_empty() {
            true => "it needs no other node".to_owned(),
            false => format!("with {} there is a majority", there.join(", ")),
        };
        Err(format!(
            "{with}, so start {own}, and the cluster goes on. If it does not, its log says why; \
             where that cannot be put right, stop all nodes and try this again"
        ))
    }
}

/// What an operator has to know before the old cluster ends.
impl fmt::Display for Rescue<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let survivor = &self.survivor;
        let (node, cluster) = (survivor.identity.node(), survivor.identity.cluster());
        let (last, date) = (survivor.slot.position() - 1, survivor.date());
        writeln!(f, "{node} has cluster {cluster:?} up to s{last}, as of {date}")?;
        if let Some((now, due)) = &self.due {
            writeln!(f, "  {due} keys have expired by now, if it is {now} as this machine says")?;
        }
        for note in &survivor.notes {
            writeln!(f, "  {note}")?;
        }
        if survivor.undecided > 0 {
            writeln!(
                f,
                "  slots at the end that are not known to be decided: {}. They are kept, as \
                 clients may have been told that they are done",
                survivor.undecided
            )?;
        }
        if survivor.lost > 0 {
            writeln!(f, "  {} slots cannot be read: what they held is LOST", survivor.lost)?;
            writeln!(f, "  (with the back end disk: is its directory engine the right one?)")?;
        }
        if survivor.may_lack_end {
            writeln!(f, "  more may have been written here at the end: that is LOST")?;
        }
        if survivor.identity.notes().is_barred {
            writeln!(f, "  it was shut out, as a copy or because another node was recovered")?;
        }
        for Other { member: Member { node, address, .. }, recorded, .. } in &self.others {
            match recorded {
                Ok(slot) if *slot >= survivor.recorded => {
                    writeln!(f, "{node} at {address} has MORE, up to {slot}")?;
                }
                Ok(_) => writeln!(f, "{node} at {address} has no more than that")?,
                Err(why) => writeln!(f, "{node} at {address} does not say what it has: {why}")?,
            }
        }
        f.write_str(
            "What only nodes have that do not answer is lost if you go on: first try to start them \
             with their disks, and make sure that none runs at another address.\nThe old cluster \
             ends for good. Never start one of its other nodes again without emptying its data \
             directory, and see to it that nothing else does, such as systemd after a crash or at \
             the next boot: together they would go on, and grant each \
             lock a second time.\n",
        )
    }
}

/// The claim of a cluster that begins now with the state of another one.
pub(crate) fn claim_against(rivals: Rivals) -> Claim {
    Claim { rivals, since_micros: clock::wall().date_micros() }
}

/// Refuses to begin a cluster while members of another one run to which this node belonged, as far
/// as settings or backup name them or they look for it. A copy of that one may live beside it, but
/// not at the address of a member.
fn refuse_beside_others(
    settings: &Settings,
    lineage: &Lineage,
    is_copy: bool,
) -> Result<(), String> {
    let local = crate::runtime::local_identity(settings, Incarnation::new(1));
    block_on(async {
        for address in places(settings, lineage).into_iter().filter(|_| !is_copy) {
            match peer::call(address, &local).await {
                Ok(BootstrapReply::Taken) => {
                    return Err(beside(&format!("a node at {address} runs")));
                }
                Err(why) if peer::may_run(&why) => {
                    return Err(format!("{}, say --force", perhaps_alive(&why)));
                }
                Ok(_) | Err(_) => {}
            }
        }
        let strangers = await_callers(settings, None).await?.strangers;
        let called = strangers.first_key_value().map(|(_, from)| from);
        called.map_or(Ok(()), |from| {
            Err(beside(&format!(
                "a node at {from} runs, looks for one at the address of this node,"
            )))
        })
    })?
}

/// Where nodes may be that have the same state: settings may have been changed to name fewer.
fn places<'a>(settings: &'a Settings, lineage: &'a Lineage) -> BTreeSet<&'a str> {
    let mut places = settings.places_of_others();
    places.extend(lineage.addresses().filter(|it| *it != settings.peer.advertise));
    places
}

/// Leaves out places that only the lineage names, and where no member of any cluster is: a new node
/// that is asked about one would take that for its own, and found none (F1).
async fn occupied<'a>(
    mut places: BTreeSet<&'a str>,
    settings: &Settings,
    local: &LocalIdentity,
) -> BTreeSet<&'a str> {
    for place in places.clone() {
        let is_named = settings.places_of_others().contains(place);
        if !is_named && !matches!(peer::call(place, local).await, Ok(BootstrapReply::Taken)) {
            places.remove(place);
        }
    }
    places
}

fn beside(who: &str) -> String {
    format!(
        "{who} and belongs to a cluster. Clients would get each lock from both: stop all of its \
         nodes first. If this is to be a copy that lives beside that cluster, give it addresses of \
         its own, and say --copy"
    )
}

async fn await_callers(settings: &Settings, key: Option<&ClusterKey>) -> Result<Callers, String> {
    let address = settings.peer.listen;
    let listener = peer::listen(address).await.map_err(|error| {
        let next = match error.kind() == io::ErrorKind::AddrInUse {
            true => "stop whatever runs there",
            false => "run this where the node runs",
        };
        format!("cannot hear at peer.listen = {address} who looks for this node: {error}; {next}")
    })?;
    Ok(peer::await_callers(&listener, key, None).await)
}

/// Makes sure that nobody goes on with what a cluster was restored or recovered with: others may
/// have been started since, or been restored as well. A node that nobody has joined looks at each
/// start, and one that found such a rival never serves again.
///
/// # Errors
/// Who does, and what to do.
pub(crate) async fn refuse_contest(
    settings: &Settings,
    listener: &TcpListener,
    identity: &mut Identity<FsDisk>,
    membership: Option<&Membership>,
) -> Result<(), String> {
    let is_alone = identity.founding().is_some()
        && membership.is_none_or(|it| it.has_only_had(identity.node()));
    let Some(former) = identity.lineage().ends().first().filter(|_| is_alone).cloned() else {
        return Ok(());
    };
    if identity.notes().is_barred {
        return Err(
            "others went on with what this one was begun with, and it has given way for good. \
             Empty this directory, and start the node with --join. If nothing of the others is \
             left, see `warlockd recover --help`"
                .to_owned(),
        );
    }
    let lineage = identity.lineage();
    if let Some(reason) = find_predecessor(settings, lineage, &places(settings, lineage)).await {
        return Err(reason);
    }
    let found = look_for_rivals(settings, listener, identity, &former).await;
    if found.is_err() {
        give_way(identity)?;
    }
    found?.map_or(Ok(()), |address| {
        Err(format!(
            "the node at {address}, which the settings name, belongs to another cluster. If that \
             has nothing to do with this one, take the address out of the settings. Else clients \
             would get each lock from both: stop one of them for good"
        ))
    })
}

/// Says where a node of the first release runs, if this cluster was migrated from it. Such a node
/// cannot be told that its cluster has ended.
async fn find_predecessor(
    settings: &Settings,
    lineage: &Lineage,
    places: &BTreeSet<&str>,
) -> Option<String> {
    let name = &settings.cluster.name;
    lineage.ends().iter().find(|end| end.id == first_release::cluster_key(name).id)?;
    running_predecessor(places.iter().copied(), name).await
}

/// The others may only be down when this node starts again.
fn give_way(identity: &mut Identity<FsDisk>) -> Result<(), String> {
    let notes = Notes { is_barred: true, ..identity.notes().clone() };
    identity.remember(notes).map_err(|error| error.to_string())
}

/// Fails if somebody is proven to have the same state, and a better claim. Else gives the address
/// of a stranger who may have, if there is one.
async fn look_for_rivals(
    settings: &Settings,
    listener: &TcpListener,
    identity: &Identity<FsDisk>,
    former: &ClusterKey,
) -> Result<Option<String>, String> {
    tracing::info!("looking for nodes that go on with what this cluster was begun with");
    let Claim { rivals, since_micros } = identity.lineage().claim;
    let local = crate::runtime::local_identity(settings, identity.incarnation());
    // Who is about to join this cluster belongs to it already.
    let cluster = identity.key().map(|key| key.id.to_string()).unwrap_or_default();
    let is_stranger = |(address, why): &&(String, String)| {
        // The address of a former member may have been given away long ago.
        let is_named = settings.places_of_others().contains(address.as_str());
        rivals == Rivals::Anybody && is_named && !why.contains(&cluster)
    };
    let (mut callers, mut stranger) = (Callers::default(), None);
    // Others may start at the same time.
    for is_last in [false, true] {
        let places = occupied(places(settings, identity.lineage()), settings, &local).await;
        let mut found = find_former(&places, &local, former, since_micros, |_| None).await;
        stranger = found.others.iter().find(is_stranger).map(|(address, _)| address.clone());
        let serving = found.others.iter().find(|(_, why)| why == peer::GIVES_WAY);
        if let Some((address, _)) = found.heir.as_ref().or(serving) {
            return Err(contested(&format!("the node at {address} belongs to another cluster")));
        }
        if !is_last {
            callers = peer::await_callers(listener, Some(former), Some(since_micros)).await;
        }
        if let Some(from) = callers.heir {
            return Err(contested(&format!("a node at {from} belongs to another cluster")));
        }
        for (node, (from, original)) in &callers.members {
            let told = original.clone().and_then(|it| Some((from.to_string(), known(it)?)));
            found.originals.extend(told.map(|told| (*node, told)));
        }
        found.originals.remove(&identity.node());
        going_on(&found.originals, since_micros).map_or(Ok(()), Err)?;
    }
    Ok(stranger)
}

/// Nodes of the former cluster that run, with their addresses, the membership that is in force
/// there, and what they say.
type Originals = BTreeMap<NodeId, (String, (Membership, Original))>;

fn known(original: Original) -> Option<(Membership, Original)> {
    let membership = Membership::from_record(original.record.clone()).ok()?;
    Some((membership, original))
}

/// Who is at the [`places`].
#[derive(Default)]
struct Found {
    originals: Originals,
    /// Who has begun a cluster with the same state later, and what it says.
    heir: Option<(String, String)>,
    /// Nodes of other clusters, and what they say.
    others: Vec<(String, String)>,
}

/// Asks the nodes at these places, and tells those whose cluster `ends`.
async fn find_former(
    places: &BTreeSet<&str>,
    local: &LocalIdentity,
    former: &ClusterKey,
    since_micros: u64,
    ends: impl Fn(&Original) -> Option<Rejection>,
) -> Found {
    let mut found = Found::default();
    for &address in places {
        let place = address.to_owned();
        match peer::ask_former(address, local, former, since_micros, &ends).await {
            Ok(Kin::Original(original)) => {
                let is_there = |it: &&Member| it.address == address;
                found.originals.extend(known(original).and_then(|it| {
                    let node = it.0.members().iter().find(is_there)?.node;
                    Some((node, (place, it)))
                }));
            }
            Ok(Kin::Heir(why)) => found.heir = Some((place, why)),
            Err(why) if why.contains(WRONG_CLUSTER) || why == peer::GIVES_WAY => {
                found.others.push((place, why));
            }
            Err(_) => {}
        }
    }
    found
}

/// Why a cluster that began at this date must not go on beside these nodes: they went on later, or
/// can.
fn going_on(found: &Originals, since_micros: u64) -> Option<String> {
    let runs = |node: NodeId| found.contains_key(&node);
    let (node, (address, _)) = found.iter().find(|(_, (_, (membership, original)))| {
        original.went_on_after(since_micros) || membership.is_election_quorum(runs)
    })?;
    Some(contested(&format!("{node} at {address} goes on with the old cluster")))
}

/// Ends a node that was recovered or restored if its old cluster went on after all: one that had
/// removed it, or one from which it was merely cut off. Otherwise tells all members of that, and of
/// those before, that their cluster has ended: they may look for this node where it is no more, and
/// would go on together.
pub(crate) fn watch_former(
    settings: &Settings,
    identity: &Arc<Mutex<Identity<FsDisk>>>,
    starts: &Arc<StartBook>,
    shared: &Arc<Shared>,
    router: &Rc<Router>,
) {
    let local = crate::runtime::local_identity(settings, identity.lock().incarnation());
    let (settings, identity) = (settings.clone(), Arc::clone(identity));
    let (starts, shared, router) = (Arc::clone(starts), Arc::clone(shared), Rc::clone(router));
    tokio::task::spawn_local(async move {
        let mut ticks = interval(LOOK_AGAIN);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut reminder = LogThrottle::default();
        loop {
            ticks.tick().await;
            let membership = shared.membership.lock().clone();
            let Some(own) = membership.member(local.node).map(|it| it.address.clone()) else {
                continue;
            };
            let is_alone = membership.has_only_had(local.node);
            // A node that joins has it once it is a member.
            let lineage = starts.lineage();
            if lineage.ends().is_empty() {
                return;
            }
            let (mut places, since) = (places(&settings, &lineage), lineage.claim.since_micros);
            places.retain(|place| membership.members().iter().all(|it| it.address != *place));
            match find_predecessor(&settings, &lineage, &places).await {
                Some(reason) if is_alone => return router.fail(Fatal::Contested(reason)),
                Some(reason) if reminder.lasts(clock::now()) => tracing::error!("{reason}"),
                Some(_) | None => {}
            }
            let places = occupied(places, &settings, &local).await;
            // What was restored somewhere else may be a rehearsal, and ends nobody.
            let is_in_place = lineage.addresses().next().is_some();
            let ends = |original: &Original| {
                // One that had removed this node has a better claim, until others have joined.
                let knows = Membership::from_record(original.record.clone())
                    .is_ok_and(|it| it.is_member(local.node));
                let is_over = is_in_place && (knows || !is_alone) && !original.went_on_after(since);
                is_over.then(|| Rejection {
                    misfit: StartRejection::Ended(own.clone()),
                    is_final: true,
                })
            };
            let mut reason = None;
            for former in lineage.ends() {
                let found = find_former(&places, &local, former, since, ends).await;
                let heir = found.heir.map(|(address, _)| {
                    contested(&format!("the node at {address} belongs to another cluster"))
                });
                reason = reason.or(heir).or_else(|| going_on(&found.originals, since));
            }
            let rivals = starts.take_rivals().into_iter().filter_map(|(node, original)| {
                let told = known(original)?;
                let address = told.0.member(node)?.address.clone();
                Some((node, (address, told)))
            });
            let reason = reason.or_else(|| going_on(&rivals.collect(), since));
            let Some(reason) = reason else { continue };
            if is_alone {
                let reason = give_way(&mut identity.lock()).err().unwrap_or(reason);
                return router.fail(Fatal::Contested(reason));
            } else if reminder.lasts(clock::now()) {
                let who = reason.split_once(". ").map_or(&reason[..], |(who, _)| who);
                tracing::error!("{who}: stop all nodes of one of them for good");
            }
        }
    });
}

/// How often that is: before old members that start together can have elected one of them.
const LOOK_AGAIN: Duration = Duration::from_millis(250);

fn contested(who: &str) -> String {
    format!(
        "{who}, and clients would get each lock from both. If that one is right, empty this \
         directory, and start the node with --join; if not, stop all nodes of that one for good, \
         and run `warlockd recover --force` here"
    )
}

/// Why nothing is begun while nobody knows whether a node of the old cluster runs.
fn perhaps_alive(why: &str) -> String {
    format!(
        "{why}: the node may run, cut off from here, and grant each lock a second time. Once it is \
         stopped for good"
    )
}

pub(crate) fn block_on<T>(future: impl Future<Output = T>) -> Result<T, String> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    Ok(runtime.map_err(|error| error.to_string())?.block_on(future))
}

pub(crate) fn about_directory(settings: &Settings, reason: String) -> String {
    let next = if reason.ends_with(IN_USE) { ": stop the node first" } else { "" };
    format!("data_dir = {}: {reason}{next}", settings.data_dir.display())
}

/// How the error of a directory ends that is locked.
const IN_USE: &str = "in use by another process";

/// Names the data directory: a unit may pass another one to the node than its settings file has.
fn where_data_is(settings: &Settings) -> String {
    format!(
        "Its data is in {}.\nThe node must run with this data_dir. The unit warlock@NAME uses \
         /var/lib/warlock-NAME: for that, repeat this command with --data_dir.",
        settings.data_dir.display()
    )
}

/// What makes a whole cluster of the node that there is now.
fn next_steps(settings: &Settings, node: NodeId) -> String {
    let (address, name) = (&settings.peer.advertise, &settings.cluster.name);
    let mut text = format!(
        "{node} is a new cluster of one node, named {name:?}. {}\nStart it before any other node; \
         its settings may stay as they are.\nThen have the others join, each with an EMPTY \
         data directory:\n  warlockd --config FILE --join {address}\n",
        where_data_is(settings)
    );
    if !settings.cluster.initial_members.is_empty() {
        let _ = writeln!(
            text,
            "or with cluster.start = \"join\" and cluster.join = {address:?} in the place of \
             cluster.initial_members, which would found another cluster."
        );
    }
    text
}

/// Gives the files to whoever owns the directory: an administrator may have made them, and the node
/// runs as somebody else. If that is not possible the node says at its start what it may not read.
pub(crate) fn give_to_owner(directory: &Path) {
    let Ok(owner) = fs::metadata(directory).map(|it| (it.uid(), it.gid())) else { return };
    let Ok(files) = fs::read_dir(directory) else { return };
    for file in files.flatten() {
        let _ = lchown(file.path(), Some(owner.0), Some(owner.1));
        if file.file_type().is_ok_and(|kind| kind.is_dir()) && file.file_name() != "lost+found" {
            give_to_owner(&file.path());
        }
    }
}
