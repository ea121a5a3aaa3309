//! Every deliberate mistake, in one place.

use crate::random::Random;

/// A mistake that is built in at one or more places of the code under test.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mutant {
    /// What its sites `mutant!(Name)` are called.
    pub name: &'static str,
    /// Where it comes from: a kind of bug that consensus systems are known for, or the number of
    /// the rule in PROTOCOL.md that only this protocol has.
    pub origin: &'static str,
    /// What is wrong with it.
    pub breaks: &'static str,
    /// Who has to find it.
    pub hunter: Hunter,
}

/// Who has to find a mutant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hunter {
    /// The simulator, by running seeds.
    Simulator,
    /// Tests of a package that fail under the mutant and pass without: what they decide is too
    /// far inside for the simulator to see.
    Tests {
        /// The package.
        package: &'static str,
        /// The arguments that choose the tests: target, then filter.
        arguments: &'static [&'static str],
    },
}

const fn simulated(origin: &'static str, name: &'static str, breaks: &'static str) -> Mutant {
    Mutant { name, origin, breaks, hunter: Hunter::Simulator }
}

const fn tested(
    origin: &'static str,
    name: &'static str,
    breaks: &'static str,
    package: &'static str,
    arguments: &'static [&'static str],
) -> Mutant {
    Mutant { name, origin, breaks, hunter: Hunter::Tests { package, arguments } }
}

const fn elected(name: &'static str, breaks: &'static str) -> Mutant {
    tested("election", name, breaks, "warlock-sim", &["--test", "it", "links::directed"])
}

const fn stored(
    origin: &'static str,
    name: &'static str,
    breaks: &'static str,
    arguments: &'static [&'static str],
) -> Mutant {
    tested(origin, name, breaks, "warlock-store", arguments)
}

const LOCKS: &[&str] = &["--test", "store", "locks::"];
const BACKENDS: &[&str] = &["--test", "store", "the_back_end_"];
const PARKED: &[&str] = &["--test", "store", "parked::"];
const MESSAGES: &[&str] = &["--test", "store", "messages::"];

/// All mutants, by the part that they sit in. A site and its line here belong together: the tidy
/// test looks for either without the other.
///
/// Some mistakes that such systems are known for are not here.
/// Rounds that start at zero do harm only if an answer to a dead process crosses the very round of
/// the same number of its successor; no batch of seeds of a sensible size does that.
pub const MUTANTS: &[Mutant] = &[
    simulated("acceptor", "PromiseBeforeSync", "a promise leaves before its record is durable"),
    simulated("applying", "SpeaksBeforeApplied", "what rests on a batch is said before its end"),
    simulated("acceptor", "AcceptBeforeSync", "an accept leaves before its record is durable"),
    simulated("acceptor", "LogNotSynced", "the log is written and never synced"),
    simulated("acceptor", "PromiseForgottenOnRestart", "a restart forgets promises"),
    simulated("acceptor", "BallotLostByTruncation", "dropping old segments forgets the ballot"),
    simulated("acceptor", "BallotWithoutNode", "ballots are compared without the node"),
    simulated("acceptor", "DamagedIsEmpty", "a slot that cannot be read counts as empty"),
    simulated("acceptor", "MissingSegmentIsEmpty", "a newest segment that is gone was never there"),
    tested(
        "acceptor",
        "TruncatedAtDamage",
        "the log ends at the first bad checksum",
        "warlock-wal",
        &["--test", "durability", "damage::"],
    ),
    simulated("acceptor", "DirectoryNotSynced", "a new segment's name is not made durable"),
    simulated("acceptor", "SyncTriedAgain", "a sync that failed is tried again"),
    simulated("leader", "QuorumIsHalf", "half of the voters are a quorum"),
    simulated("leader", "LowestBallotWins", "phase 1 takes the pvalue of the lowest ballot"),
    simulated("leader", "GapsAssumed", "a gap is a no-op without asking anybody"),
    simulated("leader", "OwnValueOverAccepted", "an own batch replaces what was accepted"),
    simulated("leader", "DuplicateAnswersCount", "a second answer of a node counts again"),
    simulated("leader", "OldBallotAnswersCount", "answers count whatever ballot they are to"),
    simulated("leader", "DecidedBeyondGap", "the watermark passes slots that are not chosen"),
    simulated("leader", "NoReproposal", "nothing is proposed again to a new master"),
    simulated("replica", "NoDedup", "a proposal that came twice is executed twice"),
    simulated("replica", "AppliedSlotApart", "a restored state keeps the old applied slot"),
    simulated("replica", "SnapshotSlotBehind", "a snapshot's last slot is applied again"),
    simulated("replica", "SnapshotSlotAhead", "a snapshot claims a slot that it lacks"),
    simulated("replica", "HashOrderOfNode", "each node keeps keys in an order of its own"),
    simulated("replica", "OlderSnapshotInstalled", "an older snapshot replaces a newer state"),
    tested(
        "replica",
        "UnsyncedSnapshotStays",
        "a start counts on a snapshot whose name was never written",
        "warlock-wal",
        &["--test", "durability", "no_snapshot_that_may_go"],
    ),
    simulated("replica", "SnapshotWithoutRename", "a snapshot is there before it is complete"),
    simulated("replica", "RulesOfMaster", "a batch is executed by rules that some do not know"),
    tested(
        "replica",
        "ConflictMissed",
        "a transaction is executed though a watched key has changed",
        "warlock-store",
        &["--test", "store", "transactions::"],
    ),
    tested(
        "replica",
        "FlushStays",
        "a transaction that is taken back has emptied a database all the same",
        "warlock-store",
        &["--test", "store", "transactions::a_flush"],
    ),
    tested(
        "replica",
        "UnpacksAnything",
        "a few bytes that are restored may fill the memory",
        "warlock-store",
        &["--test", "store", "dumps::a_name"],
    ),
    tested(
        "replica",
        "HalfTransaction",
        "a transaction loses its second half when memory runs out",
        "warlock-store",
        &["--test", "store", "transactions::"],
    ),
    tested(
        "replica",
        "DueFieldsStay",
        "a field whose time has come is there until it is removed",
        "warlock-store",
        &["--test", "store", "expiry::"],
    ),
    tested(
        "log clock",
        "AnyRunGoesOn",
        "a clock that ran when the log was written without it is taken for the log clock",
        "warlock-paxos",
        &["--lib", "log_clock::"],
    ),
    tested(
        "log clock",
        "OutagesCountTwice",
        "an outage counts against what was written after it",
        "warlock-paxos",
        &["--lib", "wall_clocks::"],
    ),
    tested(
        "replica",
        "AnyAmountOfWork",
        "one command may hold all others up for hours",
        "warlock-store",
        &["--test", "store", "transactions::"],
    ),
    simulated(
        "log clock",
        "ClocksOfNoRecord",
        "the wall clock of a node counts that cannot write down that it was set",
    ),
    simulated("replica", "LogCutToNewest", "the log is dropped for a snapshot that may be damaged"),
    simulated("lease", "LeaseFromReply", "the lease runs from the answer, not the question"),
    simulated("lease", "LeaseWithoutMargin", "neither side allows for wrong clocks"),
    simulated("lease", "NoSilenceAfterRestart", "a restart ends a grant"),
    simulated("lease", "ServeBeforeRecovered", "reads before the recovered slots are applied"),
    simulated("lease", "ExpiryByTimer", "only a timer ends the lease"),
    simulated("lease", "WallClock", "the lease runs by the wall clock"),
    simulated("lease", "StopsInSuspend", "the lease runs by a clock that stops in suspend"),
    simulated("lease", "GrantsOfRoundsSummed", "grants of different rounds are summed"),
    simulated("lease", "PromiseDuringGrant", "an acceptor promises while its grant runs"),
    simulated("lease", "HandOverWhileServing", "a leaving master goes on serving reads"),
    simulated("lease", "LeadsWithStuckDisk", "a master with a stuck disk keeps the lease"),
    simulated("log clock", "AnyClockSetsDate", "a single wall clock can set the date"),
    tested(
        "log clock",
        "OnlyMasterTellsTime",
        "a node that restarts far from the master forgets the log time",
        "warlock-paxos",
        &["--test", "it", "acceptor::"],
    ),
    tested(
        "log clock",
        "QuorumKnowsTime",
        "a node that goes on unheard does not keep locks from expiring by wrong wall clocks",
        "warlock-paxos",
        &["--lib", "wall_clocks::"],
    ),
    tested(
        "log clock",
        "TimeToldToNobody",
        "a master serves before anybody else knows its log clock",
        "warlock-paxos",
        &["--test", "it", "transcripts::"],
    ),
    simulated("read", "ReadIdReused", "a question for a read index has an old number"),
    simulated("read", "LaterReadsAbsorbed", "an answer vouches for reads that came after it"),
    simulated("front end", "NotExecutedForUnknown", "an open fate is told as not executed"),
    simulated("front end", "WriteRetried", "a write is forwarded again without proof"),
    simulated("front end", "StateKeptAfterEmpty", "the parser remembers an empty request"),
    simulated("front end", "LineEndInError", "line ends stay in the text of an error"),
    simulated("front end", "RepliesOutOfOrder", "reads overtake writes of their connection"),
    tested(
        "front end",
        "OutputUnbounded",
        "a client that does not read is given more and more",
        "warlock-node",
        &["--lib", "front::"],
    ),
    tested(
        "front end",
        "ResetIsNoHangUp",
        "what waits for a master outlives a connection that was reset",
        "warlock-node",
        &["--lib", "front::"],
    ),
    elected("YieldToAnyHigher", "any higher ballot heard of deposes a master"),
    elected("OnlyWhenSilent", "a master without a quorum is left in peace"),
    simulated("election", "OneWayIsAlive", "a heartbeat heard counts as an answer to one"),
    elected("NoBackOff", "a preempted candidate tries again at once"),
    tested(
        "election",
        "NoDetour",
        "a node that only the master does not reach refuses its clients",
        "warlock-sim",
        &["--test", "it", "links::clients_are_served"],
    ),
    tested(
        "F5",
        "HeartbeatBehindContent",
        "heartbeats and votes wait for content",
        "warlock-sim",
        &["--test", "it", "links::a_master_stays"],
    ),
    simulated("membership", "TwoChangesInFlight", "a change is proposed beside another one"),
    simulated("membership", "NoOldMajority", "a transition asks no majority of the old voters"),
    simulated("membership", "ChangeBeforeHeld", "the next view before the old one is secured"),
    simulated("membership", "PromotedBehind", "an observer that lacks slots gets a vote"),
    simulated("membership", "ObserverCounts", "answers of nodes without a vote count"),
    simulated("membership", "LowerViewAccepted", "a node acts for a view that is over"),
    simulated("membership", "NodeIdReused", "a newcomer may have the id of a node that went"),
    simulated("membership", "ViewEndsGrants", "an acceptor forgets its grant with the view"),
    simulated("membership", "HigherViewEndsGrant", "a ballot of a higher view ends a grant"),
    simulated("membership", "RetiredKeepsLease", "a master that goes keeps its lease"),
    tested(
        "membership",
        "HeardViewBars",
        "who heard of a higher view stands no more",
        "warlock-paxos",
        &["--test", "it", "transcripts::"],
    ),
    tested(
        "membership",
        "VoteForPassersBy",
        "a newcomer gets a vote that the others cannot do without",
        "warlock-paxos",
        &["--test", "it", "transcripts::"],
    ),
    simulated(
        "health",
        "HungDiskCountsAsPresent",
        "who answers counts as present, whatever its disk does",
    ),
    simulated("health", "AnyStateIsRight", "a state counts as right without a majority"),
    simulated(
        "membership",
        "MembershipForgotten",
        "a restart begins with the settings' membership",
    ),
    tested(
        "membership",
        "SnapshotMembershipIgnored",
        "a state restored from a snapshot lacks its membership",
        "warlock-wal",
        &["--test", "durability", "views::"],
    ),
    tested(
        "F4",
        "LogOfAnyStart",
        "an older log that was put back is taken for the newest",
        "warlock-wal",
        &["--test", "durability", "others::"],
    ),
    tested(
        "F2",
        "SnapshotOfAnyCluster",
        "a snapshot of another cluster is taken for one of this",
        "warlock-wal",
        &["--test", "durability", "others::"],
    ),
    simulated("F1", "FoundedByMajority", "a majority of the founders founds the cluster"),
    simulated("F1", "FoundsBySettings", "until its first change the settings say who is a member"),
    simulated("F1", "FoundsUnasked", "a lone founder does not mind members that look for it"),
    simulated("P7", "StartsNotCompared", "an older copy of a directory passes for the directory"),
    simulated("P7", "AnyStartSpeaks", "a second copy speaks in the name of its original"),
    simulated("F2", "ProofNotChecked", "whoever names the cluster is taken for a member"),
    tested(
        "P6",
        "LateAcceptIsDecided",
        "what is accepted below the watermark counts as decided",
        "warlock-wal",
        &["--test", "durability", "log::"],
    ),
    tested(
        "P6",
        "ResetForgetsAll",
        "a node that is reset forgets what the others lack",
        "warlock-node",
        &["--test", "it", "reset::"],
    ),
    tested(
        "P6",
        "ResetTogether",
        "nodes forget their state at the same time",
        "warlock-store",
        &["--lib", "parts::"],
    ),
    tested(
        "P6",
        "LosingCopyWins",
        "a lost slot is filled with a copy that may have lost",
        "warlock-paxos",
        &["--test", "it", "transcripts::"],
    ),
    tested(
        "P6",
        "ResetCountsAccepted",
        "a reset forgets what others merely accepted",
        "warlock-node",
        &["--test", "it", "reset::"],
    ),
    simulated("P2", "OwnPromiseNotNeeded", "a leader's own disk need not know its ballot"),
    simulated("P4", "AcceptedOfAnyBallotIsDecided", "a watermark decides any accepted pvalue"),
    simulated("P6", "UnreadableCounts", "phase 1 ends without a quorum that can read a slot"),
    tested(
        "P2",
        "RemindedOnce",
        "a node that lost promises trusts the first answers of the others",
        "warlock-paxos",
        &["--test", "it", "transcripts::"],
    ),
    tested(
        "L1",
        "RoundsStartAtZero",
        "rounds of two processes have the same numbers",
        "warlock-paxos",
        &["--lib", "leader::"],
    ),
    simulated("W1", "BarrierWithoutWindow", "a master starts right behind what it recovered"),
    simulated("W1", "WindowByOthersProgress", "what others decided opens the window"),
    simulated("Fate", "DeclinedAfterTaken", "a leaving master declines what it proposed"),
    tested(
        "election",
        "AnyNumberCounts",
        "a ballot near the end of all numbers is taken, and nobody can stand after it",
        "warlock-paxos",
        &["--lib", "horizon::"],
    ),
    simulated("waiting", "GoneStaysParked", "a client that has hung up keeps its place"),
    simulated("waiting", "AbsentStay", "clients of a node that is not heard keep their places"),
    simulated("waiting", "ServedStaysParked", "a client that was served keeps its place"),
    simulated("waiting", "LastComeFirstServed", "who has come last is served first"),
    simulated("waiting", "WaitCutShort", "a wait ends after half of its time"),
    simulated("waiting", "ClientsNotRestored", "after a snapshot nobody waits or listens"),
    simulated("waiting", "CutOffWaitsForEver", "a node that is cut off tells its clients nothing"),
    stored("waiting", "NodesNeverDoubted", "a new master serves clients of the dead", PARKED),
    stored("waiting", "QueueJumped", "a newcomer takes what is kept for one in doubt", PARKED),
    simulated("listening", "SkippedStepsUntold", "a snapshot swallows messages and replies"),
    simulated("listening", "ListenerForgottenSilently", "a forgotten subscriber is not told"),
    simulated("listening", "ExpiryUntracked", "a key that expires stays in caches"),
    simulated("listening", "TrackedTooEarly", "a change before a read in the log uses its key up"),
    stored("listening", "UndoneIsTold", "what a transaction took back is published", MESSAGES),
    tested(
        "listening",
        "SlowSubscriberKept",
        "messages pile up for a subscriber that does not read",
        "warlock-node",
        &["--lib", "front::tests::listening::"],
    ),
    simulated("eviction", "EvictionByNode", "each node draws for itself which keys go"),
    simulated("eviction", "LockEvicted", "a key made by SET NX is evicted like any other"),
    simulated("scripts", "HalfScript", "a script beyond its budget keeps what it has done"),
    simulated("scripts", "TrialIsFinal", "a script ends with the fuel that it was tried on"),
    simulated("scripts", "ScriptChanceOfNode", "each node draws for itself in a script"),
    simulated("locks", "LineJumped", "a newcomer takes a lock that others stand in line for"),
    stored("locks", "TokenOfRequest", "a token is drawn when its lock is asked for", LOCKS),
    stored("locks", "TokenOfClock", "a token is the time, and nothing else", LOCKS),
    stored("locks", "TokenForgetsLead", "tokens only count on once a date was ahead", LOCKS),
    stored("locks", "CrowdAtOnce", "one step admits any number of waiters", LOCKS),
    stored("locks", "LargeSessionFirst", "nothing expires before a session is taken apart", LOCKS),
    simulated("locks", "OnePermitTooMany", "one more holds a lock than it has permits"),
    simulated("locks", "GuardAsksNothing", "a guarded command runs with any token"),
    stored("locks", "LocksOutliveSession", "the end of a session frees nothing", LOCKS),
    stored("locks", "DeadWaiterGranted", "a waiter is granted whose session is over", LOCKS),
    stored("back ends", "RemovedKeyStaysListed", "the index keeps a key that is gone", BACKENDS),
    stored("back ends", "OldDeadlineStays", "an engine keeps a deadline that is gone", BACKENDS),
    stored("back ends", "OldStubStays", "an engine keeps the stub of an old value", BACKENDS),
    stored("back ends", "StubUndone", "a stub comes back instead of its value", BACKENDS),
    stored("back ends", "SpaceOfRestoreSwept", "what is being restored is removed", BACKENDS),
    tested(
        "back ends",
        "LogCutBeforeWriteBack",
        "the log is dropped for what the engine does not hold yet",
        "warlock-node",
        &["--test", "it", "backends::"],
    ),
    simulated("L6", "PausedIsDead", "a watcher announces the death of a process that pauses"),
    simulated("L6", "ClosedIsDead", "a closed connection ends the lease"),
    simulated("L6", "AnyStartDies", "the death of a start ends the lease of the next one"),
];

/// Leaves `count` of those `mutants` that the simulator finds, chosen by `seed`. The others need
/// tests to be built, which takes longer than to run all seeds.
pub fn draw(mutants: &mut Vec<Mutant>, count: usize, seed: u64) {
    mutants.retain(|mutant| mutant.hunter == Hunter::Simulator);
    let mut random = Random::new(seed);
    while mutants.len() > count {
        let index = random.index(mutants.len());
        mutants.remove(index);
    }
}
