//! `warlockd recover`: starts a new cluster from one node of a cluster that lost its majority, or
//! from the state that the node had before some slot.

mod old_files;
mod report;

use std::net::IpAddr;
use std::{fmt, io};

use warlock_node::{Date, RecoveryError, RecoveryOptions, Survivor, incarnation_of};
use warlock_paxos::{Member, Membership, NodeId, Seat, Slot};
use warlock_runtime::keyring::Keyring;
use warlock_runtime::peer::HandshakeError;
use warlock_runtime::peer::request::probe_member;
use warlock_runtime::process::clock;
use warlock_runtime::process::fatal_entry::EntryTracker;
use warlock_runtime::runtime::local_identity;
use warlock_settings::{Durability, Settings};
use warlock_wal::{AnchoredPath, FsDisk, Rivals};

use self::old_files::OldFiles;
use super::bootstrap_policy::{self, BootstrapPolicy};
use super::directory::{self, DirectoryError};
use super::edits::Record;
use super::keys::has_lost;
use super::offline::{self, BackendOwnership, InDirectory, OfflineError};

/// Why a node is not recovered. The message says if a flag overrides it.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Objection {
    #[error("data_dir = {0}: there is no such directory")]
    NoDirectory(String),
    #[error(
        "{0}, so start {1}, and the cluster continues. If it does not, its log says why. If that \
         cannot be fixed, stop all nodes and try this again"
    )]
    HasMajority(String, NodeId),
    #[error(
        "{0} was removed from its cluster, which continues without it: {1} is in force. To add it \
         again, start it with an empty data directory and --join"
    )]
    NotNeeded(NodeId, Membership),
    #[error(
        "at {0}, where {1} was, is a node of another cluster. If that is the recovered cluster, \
         start this node with an empty data directory and --join {0}. If it is unrelated, add \
         --beside {0}"
    )]
    OtherCluster(String, NodeId),
    #[error(
        "at {0}, which the settings name, runs a node that this one does not know: the cluster may \
         have replaced this node. If so, start it with an empty data directory and --join {0}. If \
         that is another cluster, add --beside {0}"
    )]
    UnknownNode(String),
    #[error(
        "{0} was removed from its cluster, and lacks all later writes: run this on a node of {1}. \
         If none is left, add --force"
    )]
    Removed(NodeId, Membership),
    #[error(
        "{0} runs, and knows that the cluster continued without this node: {1} is in force. Run \
         this there, if that has no majority. To lose its data, add --force"
    )]
    NewerMembership(NodeId, Membership),
    #[error(
        "{0} at {1} has more, up to {2}: stop it, and run this there. To lose what only it has, \
         add --force"
    )]
    Behind(NodeId, String, Slot),
    #[error(
        "this directory was excluded, as a copy or because another node was recovered, so its data \
         may be old. If there is nothing better, add --force"
    )]
    Barred,
    #[error(
        "this machine's clock shows {0}, which is before the last write: old nodes would seem to \
         have continued after the recovery. Set the clock. If it is right, add --force"
    )]
    ClockBehind(String),
    #[error(
        "{0} runs: it dials this node from {1}, and cannot be reached from here. It may form a \
         majority with others, and grant each lock a second time: stop it first. Once it is \
         permanently stopped, add --force"
    )]
    Calling(NodeId, IpAddr),
    #[error(
        "{0}: the node may be running, cut off from here, and grant each lock a second time. Once \
         it is permanently stopped, add --force"
    )]
    MayRun(String),
    #[error(
        "{0} still runs, so nothing was changed. Stop all nodes and all lock holders before you \
         use --before, and keep the service manager from restarting them"
    )]
    StillRuns(NodeId),
    #[error(
        "this node does not have the state before {0}, so nothing was changed: {1}. It was already \
         rolled back, and its earlier files are in {2}. Do not recover another node of the former \
         cluster. To choose another slot, see docs/operating/recovery.md"
    )]
    RolledBack(Slot, String, String),
    #[error("cannot keep the old files, so nothing was changed: {0}. Check the space in data_dir")]
    OldFiles(io::Error),
}

type Error = OfflineError<Objection>;

/// This node's data, and what is known about the other nodes. Its `Display` form is the report that
/// the operator confirms.
#[derive(Debug)]
pub(crate) struct Survey<'a> {
    settings: &'a Settings,
    options: RecoveryOptions<'a>,
    survivor: Survivor<FsDisk>,
    voters: Vec<Voter>,
    /// Addresses from the settings at which a node runs that this directory does not know.
    unknown: Vec<&'a str>,
    /// The failed probes of other such addresses.
    unanswered: Vec<HandshakeError>,
    /// This machine's time in microseconds, and the number of keys that have expired by then.
    expired: (u64, u64),
    /// A running node that knows a later membership than this one, and that membership.
    newer: Option<(NodeId, Membership)>,
    /// A member of any kind that has dialed this node.
    caller: Option<NodeId>,
    old_files: Option<OldFiles>,
    _ownership: BackendOwnership,
}

/// Another voter of the old cluster.
#[derive(Debug)]
struct Voter {
    member: Member,
    /// The highest slot that it has recorded.
    recorded: Result<Slot, HandshakeError>,
    /// The address from which it dials this node.
    calls: Option<IpAddr>,
}

impl<'a> Survey<'a> {
    /// Reads the data directory and asks the other members what they have. Changes nothing, and
    /// fails if the cluster can continue without a recovery. With `before`, the slots from there
    /// on are dropped and no other node may run. Only one that `is_confirmed` may be carried out.
    pub(crate) fn take(
        settings: &'a Settings,
        before: Option<Slot>,
        is_confirmed: bool,
    ) -> Result<Self, Error> {
        let path = &settings.data_dir;
        if !path.is_dir() {
            return Err(Error::Refused(Objection::NoDirectory(path.display().to_string())));
        }
        let disk = directory::open(path, Durability::Fsync).in_directory(settings)?;
        let path = &disk.path().clone();
        let old_files = (before.is_some() && is_confirmed).then(|| OldFiles::stage(path));
        let old_files =
            old_files.transpose().map_err(Objection::OldFiles).map_err(Error::Refused)?;
        let _ownership = BackendOwnership(path.clone());
        let options = directory::with_backend(settings, &disk).in_directory(settings)?;
        let tracker = EntryTracker::offline(path);
        let survivor = match before {
            Some(slot) => Survivor::read_before(disk, &options, slot, tracker),
            None => Survivor::read_tracked(disk, &options, tracker),
        };
        if let Err(RecoveryError::OutOfReach(slot, reach)) = &survivor
            && let Some(kept) = old_files::latest(path)
        {
            let kept = kept.display().to_string();
            return Err(Error::Refused(Objection::RolledBack(*slot, reach.to_string(), kept)));
        }
        let mut survivor = survivor.in_directory(settings)?;
        let now = clock::wall().date_micros();
        let expired = (now, survivor.keys_due_at(now));
        let (voters, unknown, unanswered) = Default::default();
        let mut survey = Self {
            settings,
            options,
            survivor,
            voters,
            unknown,
            unanswered,
            expired,
            newer: None,
            caller: None,
            old_files,
            _ownership,
        };
        offline::block_on(survey.ask_others())??;
        let cluster = survey.survivor.identity.key().map(|key| key.id);
        let keys = Keyring::open(path, cluster).in_directory(settings)?.keys();
        let lacks_keys = has_lost(&keys, &survey.survivor.access().trust);
        let verdict = match before {
            Some(_) => survey.refuse_running(),
            None => survey.refuse_majority(lacks_keys),
        };
        verdict.map_err(Error::Refused)?;
        Ok(survey)
    }

    /// Makes this node a new cluster, and returns the next steps. At each start, the new cluster
    /// looks for the old one and, unless it runs `beside` others, for any other cluster. After an
    /// error, the directory is unchanged or completely recovered.
    pub(crate) fn recover(mut self, beside: &[String]) -> Result<String, Error> {
        let (settings, node) = (self.settings, self.survivor.identity.node());
        let data_dir = self.survivor.identity.disk().path().clone();
        data_dir.check().in_directory(settings)?;
        let rivals = if beside.is_empty() { Rivals::Anybody } else { Rivals::Former };
        let (address, claim) = (&settings.peer.advertise, offline::claim_against(rivals));
        let is_secured = self.survivor.access().version > 0;
        assert_eq!(self.old_files.is_some(), self.survivor.dropped.is_some(), "it is confirmed");
        let kept = self.old_files.take().map(|files| files.keep(&self.to_string())).transpose();
        let kept = kept.map_err(Objection::OldFiles).map_err(Error::Refused)?;
        self.write_policy(&data_dir).in_directory(settings)?;
        self.survivor.refound(&self.options, address, claim).in_directory(settings)?;
        offline::give_to_owner(&data_dir);
        data_dir.check().in_directory(settings)?;
        let mut steps = offline::next_steps(settings, node);
        if is_secured {
            steps += offline::NEW_TOKENS;
        }
        if let Some(path) = kept {
            steps += &format!(
                "The old files are kept in {}. Never start a node with them, and delete them when \
                 you no longer need them. The report above is in {} there.\n",
                path.display(),
                old_files::REPORT
            );
        }
        Ok(steps)
    }

    /// The new cluster gets a new secret and no tokens. If the old one ended before it had applied
    /// the settings of its founders, the new one applies them.
    fn write_policy(&mut self, directory: &AnchoredPath) -> io::Result<()> {
        let incarnation = incarnation_of(&self.options.seed);
        let former = bootstrap_policy::load(directory, self.survivor.identity.incarnation())?;
        let has_etcd = self.survivor.has_etcd_keys() || self.settings.etcd.listen.is_some();
        // The earlier state may be from before the cluster was secured.
        let protects = self.survivor.dropped.as_ref().is_some_and(report::drops_security);
        if protects {
            Record::New.store(directory)?;
        }
        let access = self.survivor.access();
        let policy = match former {
            Some(BootstrapPolicy::Found(id, _)) if access.founded != Some(id) => former,
            _ => (access.version > 0 || has_etcd || protects)
                .then_some(BootstrapPolicy::Inherit(incarnation.bits(), protects)),
        };
        bootstrap_policy::store(directory, incarnation, policy.as_ref())
    }

    /// Probes all nodes that the directory or the settings name, then waits for nodes that dial
    /// this one: they run, even if they cannot be reached from here.
    async fn ask_others(&mut self) -> Result<(), Error> {
        let (settings, identity) = (self.settings, &self.survivor.identity);
        let (own, membership) = (identity.node(), &self.survivor.membership);
        let key = identity.key().ok_or(DirectoryError::NoCluster).in_directory(settings)?;
        let local = local_identity(settings, identity.incarnation());
        let data_dir = identity.disk().path();
        let credentials = offline::credentials(settings, data_dir, Some(key))?;
        let is_asked = |it: &&Member| it.node != own && (it.seat == Seat::Voter || it.voted);
        for member in membership.members().iter().filter(is_asked).cloned() {
            let answer = probe_member(&member.address, &local, &credentials, key).await;
            let recorded = answer.map(|answer| answer.boots.memory.slot);
            self.voters.push(Voter { member, recorded, calls: None });
        }
        for address in settings.other_addresses() {
            if self.voters.iter().any(|it| it.member.address == address) {
                continue;
            }
            match probe_member(address, &local, &credentials, key).await {
                Ok(answer) => {
                    let node = membership.node_of(answer.incarnation);
                    match self.voters.iter_mut().find(|it| Some(it.member.node) == node) {
                        Some(moved) => {
                            address.clone_into(&mut moved.member.address);
                            moved.recorded = Ok(answer.boots.memory.slot);
                        }
                        None => self.unknown.push(address),
                    }
                }
                Err(error) if error.is_other_cluster() => self.unknown.push(address),
                Err(error) => self.unanswered.push(error),
            }
        }
        let callers = offline::await_callers(settings, data_dir, Some(key)).await?;
        for (node, (from, report)) in callers.members {
            self.caller = Some(node);
            if let Some(voter) = self.voters.iter_mut().find(|it| it.member.node == node) {
                voter.calls = Some(from);
            }
            let reported = report.and_then(|it| Membership::from_record(it.record).ok());
            let newer = reported.filter(|it| it.view() > membership.view());
            self.newer = newer.map(|it| (node, it)).or(self.newer.take());
        }
        Ok(())
    }

    /// Objects if two clusters could result, or if data would be lost needlessly. The clusters at
    /// the addresses `beside` are known to be unrelated. `forced` overrides all other objections.
    pub(crate) fn check(&self, beside: &[String], forced: bool) -> Result<(), Objection> {
        let is_related = |address: &str| !beside.iter().any(|it| it == address);
        for Voter { member, recorded, .. } in &self.voters {
            if recorded.as_ref().is_err_and(HandshakeError::is_other_cluster)
                && is_related(&member.address)
            {
                return Err(Objection::OtherCluster(member.address.clone(), member.node));
            }
        }
        if let Some(&address) = self.unknown.iter().find(|address| is_related(address)) {
            return Err(Objection::UnknownNode(address.to_owned()));
        }
        if forced { Ok(()) } else { self.objection().map_or(Ok(()), Err) }
    }

    /// The first objection that `--force` overrides.
    fn objection(&self) -> Option<Objection> {
        let Survivor { identity, membership, recorded, .. } = &self.survivor;
        if !membership.admits(identity.node(), identity.incarnation()) {
            return Some(Objection::Removed(identity.node(), membership.clone()));
        }
        if let Some((node, newer)) = &self.newer {
            return Some(Objection::NewerMembership(*node, newer.clone()));
        }
        let voters = self.voters.iter();
        let slots = voters.filter_map(|it| Some((*it.recorded.as_ref().ok()?, &it.member)));
        let ahead = slots.filter(|(slot, _)| slot >= recorded).max_by_key(|it| it.0);
        if let Some((slot, member)) = ahead {
            return Some(Objection::Behind(member.node, member.address.clone(), slot));
        }
        if identity.notes().is_barred {
            return Some(Objection::Barred);
        }
        let now = clock::wall().date_micros();
        if now < self.survivor.date_micros() {
            return Some(Objection::ClockBehind(Date(now).to_string()));
        }
        let mut unreachable = self.voters.iter().filter(|it| it.recorded.is_err());
        if let Some(calling) =
            unreachable.find_map(|it| Some(Objection::Calling(it.member.node, it.calls?)))
        {
            return Some(calling);
        }
        let errors = self.voters.iter().filter_map(|it| it.recorded.as_ref().err());
        let doubtful = errors.chain(&self.unanswered).find(|error| error.may_run());
        doubtful.map(|error| Objection::MayRun(error.to_string()))
    }

    /// Objects if any other member runs.
    fn refuse_running(&self) -> Result<(), Objection> {
        let answering = self.voters.iter().find(|it| it.recorded.is_ok());
        let running = answering.map(|it| it.member.node).or(self.caller);
        running.map_or(Ok(()), |node| Err(Objection::StillRuns(node)))
    }

    /// Objects if the cluster can continue by itself, which loses nothing.
    fn refuse_majority(&self, lacks_keys: bool) -> Result<(), Objection> {
        let Survivor { identity, membership, is_damaged, .. } = &self.survivor;
        let own = identity.node();
        let running = self.voters.iter().filter(|it| it.recorded.is_ok() || it.calls.is_some());
        let running: Vec<NodeId> = running.map(|it| it.member.node).collect();
        // A single node cannot continue if it has lost data or keys, or has given way to another
        // cluster.
        let has_given_way = identity.is_contested() && identity.notes().is_barred;
        let is_stuck = self.voters.is_empty() && (*is_damaged || lacks_keys || has_given_way);
        if is_stuck || !membership.is_election_quorum(|node| node == own || running.contains(&node))
        {
            return Ok(());
        }
        if !membership.admits(own, identity.incarnation()) {
            return Err(Objection::NotNeeded(own, membership.clone()));
        }
        let names: Vec<String> = running.iter().map(NodeId::to_string).collect();
        let with = match names.is_empty() {
            true => "it needs no other node".to_owned(),
            false => format!("with {} there is a majority", names.join(", ")),
        };
        Err(Objection::HasMajority(with, own))
    }
}

impl fmt::Display for Survey<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let survivor = &self.survivor;
        let (node, cluster) = (survivor.identity.node(), survivor.identity.cluster());
        let (last, date) = (survivor.slot.position() - 1, survivor.date());
        writeln!(f, "{node} has cluster {cluster:?} up to s{last}, as of {date}")?;
        if let (now, count @ 1..) = self.expired {
            writeln!(
                f,
                "  {} expired by this machine's clock, {}",
                offline::keys(count),
                Date(now)
            )?;
        }
        for note in &survivor.notes {
            writeln!(f, "  {note}")?;
        }
        if survivor.undecided > 0 {
            writeln!(
                f,
                "  slots at the end that are not known to be decided: {}. They are kept, as \
                 their writes may have been acknowledged",
                survivor.undecided
            )?;
        }
        if survivor.lost > 0 {
            writeln!(f, "  {} slots cannot be read: what they held is LOST", survivor.lost)?;
            writeln!(
                f,
                "  (with the disk backend, check that the engine directory is the right one)"
            )?;
        }
        if survivor.may_lack_end {
            writeln!(f, "  more may have been written here at the end: that is LOST")?;
        }
        if survivor.identity.notes().is_barred {
            writeln!(f, "  it was excluded, as a copy or because another node was recovered")?;
        }
        for Voter { member: Member { node, address, .. }, recorded, .. } in &self.voters {
            match recorded {
                Ok(slot) if *slot >= survivor.recorded => {
                    writeln!(f, "{node} at {address} has MORE, up to {slot}")?;
                }
                Ok(_) => writeln!(f, "{node} at {address} has no more than that")?,
                Err(why) => writeln!(f, "{node} at {address} does not report its data: {why}")?,
            }
        }
        match &survivor.dropped {
            Some(dropped) => report::write(dropped, f)?,
            None => f.write_str(
                "Data that only the unreachable nodes have is lost if you continue: first try to \
                 start them with their disks, and make sure that none runs at another address.\n",
            )?,
        }
        f.write_str(
            "The old cluster ends permanently. Never start one of its other nodes again without \
             emptying its data directory, and keep systemd from doing so after a crash or at the \
             next boot: together they would continue, and grant each lock a second time.\n",
        )
    }
}
