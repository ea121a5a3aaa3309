//! Every deliberate mistake, in one place.

use warlock_checkers::random::Random;

/// A mistake that is built in at one or more places of the code under test.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mutant {
    /// What its sites `mutant!(Name)` are called.
    pub name: &'static str,
    /// Where it comes from: a kind of bug that consensus systems are known for, or the number of
    /// the rule in `docs/internals/invariants.md` that only this protocol has.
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

const fn leased(origin: &'static str, name: &'static str, breaks: &'static str) -> Mutant {
    tested(origin, name, breaks, "warlock-paxos", &["--lib", "read_lease"])
}

const fn witnessed(name: &'static str, breaks: &'static str) -> Mutant {
    tested("L7", name, breaks, "warlock-paxos", &["--lib", "replica::reads::"])
}

const fn told(origin: &'static str, name: &'static str, breaks: &'static str) -> Mutant {
    tested(origin, name, breaks, "warlock-paxos", &["--test", "it", "transcripts::"])
}

const fn logins(name: &'static str, breaks: &'static str) -> Mutant {
    tested("A2", name, breaks, "warlock-node", &["--lib", "client::tests::logins::"])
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
const TENANTS: &[&str] = &["--test", "store", "tenants::"];
const BACKENDS: &[&str] = &["--test", "store", "the_back_end_"];
const PARKED: &[&str] = &["--test", "store", "blocked::"];
const OUTAGES: &[&str] = &["--test", "store", "outages::"];
const COMPOUNDS: &[&str] = &["--test", "store", "readers::compound::"];
const PENDING: &[&str] = &["--test", "store", "readers::pending::"];
const POSTPONED: &[&str] = &["--test", "store", "postponed::"];
const OFFERS: &[&str] = &["--test", "store", "offers::"];
const WATCHES: &[&str] = &["--test", "store", "transactions::watches::"];
const MESSAGES: &[&str] = &["--test", "store", "messages::"];

/// All mutants, by the part that they sit in. A site and its line here belong together: the tidy
/// test looks for either without the other.
///
/// Some mistakes that such systems are known for are not here.
/// Rounds that start at zero do harm only if an answer to a dead process crosses the very round of
/// the same number of its successor; no batch of seeds of a sensible size does that.
pub const MUTANTS: &[Mutant] = &[
    simulated("acceptor", "PromiseBeforeSync", "a promise is sent before it is durable"),
    simulated("applying", "SpeaksBeforeApplied", "outputs are sent before their batch is applied"),
    simulated("acceptor", "AcceptBeforeSync", "an accept is sent before it is durable"),
    simulated("acceptor", "LogNotSynced", "the log is written and never synced"),
    simulated("acceptor", "PromiseForgottenOnRestart", "a restart forgets promises"),
    simulated("acceptor", "BallotLostByTruncation", "log truncation loses the ballot"),
    simulated("acceptor", "BallotWithoutNode", "ballot comparison ignores the node id"),
    simulated("acceptor", "DamagedIsEmpty", "an unreadable slot counts as empty"),
    simulated("acceptor", "MissingSegmentIsEmpty", "a missing newest segment goes unnoticed"),
    tested(
        "acceptor",
        "TruncatedAtDamage",
        "the log ends at the first bad checksum",
        "warlock-wal",
        &["--test", "durability", "damage::"],
    ),
    tested(
        "acceptor",
        "NotedHeaderIgnored",
        "the header in `log-end` does not count as a seal",
        "warlock-wal",
        &["--test", "durability", "late_seals::"],
    ),
    tested(
        "acceptor",
        "NotedHeaderForgotten",
        "a start replaces `log-end` without sealing the last frame",
        "warlock-wal",
        &["--test", "durability", "late_seals::"],
    ),
    tested(
        "acceptor",
        "IdleLogNotSealed",
        "the last frame of an idle log gets no seal",
        "warlock-wal",
        &["--test", "durability", "late_seals::"],
    ),
    simulated("acceptor", "DirectoryNotSynced", "a new segment's name is not made durable"),
    simulated("acceptor", "SyncTriedAgain", "a failed sync is retried"),
    simulated("R1", "HeldBeforePending", "a slot is reported as held before the host knows it"),
    simulated(
        "R2",
        "ReadLeaseFromArrival",
        "a read lease is counted from the arrival of the grant",
    ),
    simulated("R2", "ReadLeaseWithoutMargin", "a read lease ignores the error of the clocks"),
    simulated("R3", "UnnamedHolderGranted", "a holder that no quorum remembers gets a read lease"),
    simulated(
        "R3",
        "ReleaseForgetsHolders",
        "the release of the master's lease forgets the holders",
    ),
    told("R3", "PromiseRepeatedWithoutHolders", "a restarted acceptor repeats a promise at once"),
    simulated("R4", "RevealedBeforeHeld", "the master applies a slot that a holder lacks"),
    simulated("R4", "FloorIgnored", "a read lease is used before its floor is held"),
    simulated("R5", "InheritedLeasesIgnored", "a new master does not wait for earlier read leases"),
    simulated("R5", "LowerLeaseKept", "a holder answers a new master and keeps its read lease"),
    leased("R6", "EarlierBootCounts", "one process of a holder stands for another"),
    leased("R6", "ReturnedLeaseTaken", "a grant is taken after the read lease was given back"),
    simulated("leader", "QuorumIsHalf", "half of the voters are a quorum"),
    simulated("leader", "LowestBallotWins", "phase 1 takes the pvalue of the lowest ballot"),
    simulated("leader", "FirstPartIsWholePromise", "the first part counts as the whole promise"),
    simulated("acceptor", "PromiseNeverContinued", "only the first part of a promise is sent"),
    simulated("leader", "GapsAssumed", "a gap is filled with a no-op without phase 1"),
    simulated("leader", "OwnValueOverAccepted", "a new batch replaces an accepted one"),
    simulated("leader", "DuplicateAnswersCount", "a node's duplicate reply counts twice"),
    simulated("leader", "OldBallotAnswersCount", "replies to other ballots count"),
    simulated("leader", "DecidedBeyondGap", "the watermark passes slots that are not chosen"),
    simulated("leader", "NoReproposal", "proposals are not resent to a new master"),
    simulated("replica", "NoDedup", "a duplicated proposal is executed twice"),
    simulated("replica", "AppliedSlotApart", "a restored state keeps the old applied slot"),
    simulated("replica", "SnapshotSlotBehind", "a snapshot's last slot is applied again"),
    simulated("replica", "SnapshotSlotAhead", "a snapshot claims a slot that it lacks"),
    simulated("replica", "HashOrderOfNode", "key order differs between nodes"),
    simulated("replica", "OlderSnapshotInstalled", "an older snapshot replaces a newer state"),
    tested(
        "replica",
        "UnsyncedSnapshotStays",
        "startup relies on a snapshot whose name was never synced",
        "warlock-wal",
        &["--test", "durability", "no_snapshot_that_may_go"],
    ),
    simulated("replica", "SnapshotWithoutRename", "an incomplete snapshot has its final name"),
    simulated("replica", "RulesOfMaster", "a feature version that some members lack is used"),
    simulated("replica", "ManualUpgradeIgnored", "the feature version rises without an operator"),
    tested(
        "replica",
        "ConflictMissed",
        "a transaction is executed though a watched key has changed",
        "warlock-store",
        &["--test", "store", "transactions::"],
    ),
    simulated(
        "replica",
        "WatchedInGroups",
        "a transaction is aborted though no watched key changed",
    ),
    stored("replica", "WatchUnspoiled", "the record of a watched key outlives a change", WATCHES),
    tested(
        "replica",
        "FlushStays",
        "a rollback does not undo a database flush",
        "warlock-store",
        &["--test", "store", "transactions::a_flush"],
    ),
    tested(
        "replica",
        "UnpacksAnything",
        "a small RESTORE payload can exhaust memory",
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
        "an expired hash field is visible until it is removed",
        "warlock-store",
        &["--test", "store", "expiry::"],
    ),
    tested(
        "log clock",
        "AnyRunGoesOn",
        "a clock reading from an outdated run is used as the log clock",
        "warlock-paxos",
        &["--lib", "clocks::log::"],
    ),
    tested(
        "log clock",
        "OutagesCountTwice",
        "an outage shortens the TTL of keys written after it",
        "warlock-paxos",
        &["--lib", "clocks::wall::"],
    ),
    tested(
        "replica",
        "AnyAmountOfWork",
        "a command has no work limit",
        "warlock-store",
        &["--test", "store", "transactions::"],
    ),
    simulated(
        "log clock",
        "ClocksOfNoRecord",
        "a node's wall clock counts although the node cannot persist its offset",
    ),
    simulated("replica", "LogCutToNewest", "the log is truncated up to the newest snapshot"),
    simulated("lease", "LeaseFromReply", "the lease is timed from the reply, not the request"),
    simulated("lease", "LeaseWithoutMargin", "neither side allows for clock error"),
    simulated("lease", "NoSilenceAfterRestart", "a restart ends a grant"),
    simulated("lease", "AskedLeaseTrusted", "a master trusts the length that it asked for"),
    simulated("lease", "ShorterGrantCutsLonger", "a shorter grant ends a longer one"),
    tested(
        "L2",
        "GrantBeyondRecord",
        "a longer lease is granted before the disk records it",
        "warlock-paxos",
        &["--lib", "acceptor::"],
    ),
    simulated("lease", "ServeBeforeRecovered", "reads precede applying the recovered slots"),
    simulated("lease", "ExpiryByTimer", "lease expiry is checked only by a timer"),
    simulated("lease", "WallClock", "the lease uses the wall clock"),
    simulated("lease", "StopsInSuspend", "the lease uses a clock that stops in suspend"),
    simulated("lease", "GrantsOfRoundsSummed", "grants of different rounds are summed"),
    simulated("lease", "PromiseDuringGrant", "an acceptor promises during its lease grant"),
    simulated("lease", "HandOverWhileServing", "a leaving master keeps serving reads"),
    simulated("lease", "LeadsWithStuckDisk", "a master with a stuck disk keeps the lease"),
    simulated("log clock", "AnyClockSetsDate", "a single wall clock sets the cluster time"),
    tested(
        "log clock",
        "OnlyMasterTellsTime",
        "a restarted node that cannot reach the master loses the log time",
        "warlock-paxos",
        &["--test", "it", "acceptor::"],
    ),
    tested(
        "log clock",
        "QuorumConfirmsOutage",
        "wrong wall clocks expire locks although an unreachable node kept running",
        "warlock-paxos",
        &["--lib", "clocks::wall::"],
    ),
    tested(
        "log clock",
        "OneClockKnowsTime",
        "a single wall clock measures an outage",
        "warlock-paxos",
        &["--lib", "clocks::wall::"],
    ),
    stored("log clock", "UnconfirmedOutageEndsLocks", "locks get no outage back", OUTAGES),
    tested(
        "log clock",
        "TimeToldToNobody",
        "a master serves before a quorum knows its log clock",
        "warlock-paxos",
        &["--test", "it", "transcripts::"],
    ),
    simulated("read", "ReadIdReused", "a read index request reuses an id"),
    witnessed("LeaseConfirms", "a read that must trust no clock relies on the lease"),
    witnessed("HigherBallotConfirms", "an acceptor with a higher ballot confirms a read"),
    witnessed("ObserverConfirms", "an observer counts towards the quorum of a read"),
    witnessed("OtherViewConfirms", "the voters of another view confirm a read"),
    tested(
        "L7",
        "LostStateConfirms",
        "an acceptor that has lost its state confirms a read",
        "warlock-paxos",
        &["--test", "it", "acceptor::"],
    ),
    simulated("read", "LaterReadsAbsorbed", "a read index covers reads that arrived later"),
    simulated("read", "CompoundReadStale", "a read-only script or transaction needs no read index"),
    stored("read", "CompoundReadTorn", "a read-only script unlocks between commands", COMPOUNDS),
    stored("read", "ReleasedShardNotCompared", "a change of a large value is missed", COMPOUNDS),
    stored("read", "FlushedScriptStillRuns", "a worker keeps a removed script", COMPOUNDS),
    simulated("read", "PendingKeysIgnored", "a holder reads what a pending batch names"),
    stored("read", "PendingTimeIgnored", "a holder shows what a pending batch expires", PENDING),
    simulated("read", "PendingDroppedEarly", "the batch that is next is no longer pending"),
    stored("read", "IndirectEffectsIgnored", "a pending batch changes only what it names", PENDING),
    simulated("front end", "NotExecutedForUnknown", "unknown is reported as not executed"),
    simulated("front end", "WriteRetried", "a write is forwarded again without proof"),
    simulated("front end", "StateKeptAfterEmpty", "an empty request leaves parser state"),
    simulated("front end", "LineEndInError", "an error text keeps its line breaks"),
    simulated("front end", "RepliesOutOfOrder", "reads overtake writes of their connection"),
    simulated(
        "A2",
        "ReadJudgedByStaleUsers",
        "a read is judged by the users that its client last saw",
    ),
    logins("UsersNotComparedAfterRead", "a read shows data that is newer than its users"),
    simulated("A2", "LoginJudgedByStaleUsers", "logins and refusals do not wait for a read index"),
    tested(
        "front end",
        "OutputUnbounded",
        "the output buffer of a client that does not read has no limit",
        "warlock-node",
        &["--lib", "client::"],
    ),
    tested(
        "front end",
        "ResetIsNoHangUp",
        "a command that waits for a master outlives its reset connection",
        "warlock-node",
        &["--lib", "client::"],
    ),
    simulated("election", "PriorityWithoutPatience", "a higher priority takes over at once"),
    elected("YieldToAnyHigher", "hearing of any higher ballot deposes a master"),
    elected("OnlyWhenSilent", "a master without a quorum is not challenged"),
    simulated("election", "OneWayIsAlive", "a received heartbeat counts as a round trip"),
    elected("NoBackOff", "a preempted candidate retries without back-off"),
    tested(
        "election",
        "NoDetour",
        "a node that cannot reach the master refuses clients instead of using a relay",
        "warlock-sim",
        &["--test", "it", "links::clients_are_served"],
    ),
    tested(
        "F5",
        "HeartbeatBehindContent",
        "heartbeats and votes queue behind bulk data",
        "warlock-sim",
        &["--test", "it", "links::a_master_stays"],
    ),
    simulated("membership", "TwoChangesInFlight", "two changes are proposed concurrently"),
    simulated("membership", "NoOldMajority", "a transition needs no majority of the old voters"),
    simulated("membership", "ChangeBeforeHeld", "a view is proposed before the log is held"),
    simulated("membership", "PromotedBehind", "a lagging observer is promoted"),
    simulated("membership", "ObserverCounts", "replies of non-voters count"),
    simulated("membership", "LowerViewAccepted", "a node acts in a superseded view"),
    simulated("membership", "NodeIdReused", "the id of a removed node is reused"),
    simulated("membership", "ViewEndsGrants", "a view change ends an acceptor's grant"),
    simulated("membership", "HigherViewEndsGrant", "a ballot of a higher view ends a grant"),
    simulated("membership", "RetiredKeepsLease", "a removed master keeps its lease"),
    tested(
        "membership",
        "HeardViewBars",
        "hearing of a higher view stops a node from campaigning",
        "warlock-paxos",
        &["--test", "it", "transcripts::"],
    ),
    tested(
        "membership",
        "VoteForPassersBy",
        "a joining node is promoted although the quorum would depend on it",
        "warlock-paxos",
        &["--test", "it", "transcripts::"],
    ),
    simulated("health", "HungDiskCountsAsPresent", "a node with a hung disk counts as present"),
    simulated("health", "AnyStateIsRight", "a digest counts as correct without a majority"),
    simulated(
        "membership",
        "MembershipForgotten",
        "a restart takes the membership from the settings",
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
        "a restored older log is accepted as current",
        "warlock-wal",
        &["--test", "durability", "others::"],
    ),
    tested(
        "F2",
        "SnapshotOfAnyCluster",
        "a snapshot of another cluster is accepted",
        "warlock-wal",
        &["--test", "durability", "others::"],
    ),
    simulated("F1", "FoundedByMajority", "a majority of the initial members can bootstrap"),
    simulated("F1", "FoundsBySettings", "the settings define the members until the first change"),
    simulated("F1", "FoundsUnasked", "a lone node bootstraps although members are dialling it"),
    simulated("P7", "StartsNotCompared", "an older copy of a data directory is accepted"),
    simulated("P7", "AnyStartSpeaks", "a clone's messages count as those of the original"),
    simulated("F2", "ProofNotChecked", "the handshake does not check the cluster secret"),
    tested(
        "P6",
        "LateAcceptIsDecided",
        "an accept below the watermark counts as decided",
        "warlock-wal",
        &["--test", "durability", "log::"],
    ),
    tested(
        "P6",
        "ResetForgetsAll",
        "a reset discards slots that the other nodes are missing",
        "warlock-node",
        &["--test", "it", "reset::"],
    ),
    tested(
        "A11",
        "TokenAdmitsMany",
        "a join token admits a second data directory",
        "warlock-node",
        &["--lib", "admission::"],
    ),
    tested(
        "P6",
        "ResetTogether",
        "several nodes reset at the same time",
        "warlock-store",
        &["--lib", "one_node_may_forget"],
    ),
    tested(
        "P6",
        "LosingCopyWins",
        "a lost slot is filled from a ballot that may have lost",
        "warlock-paxos",
        &["--test", "it", "transcripts::"],
    ),
    tested(
        "P6",
        "ResetCountsAccepted",
        "a reset discards slots that other nodes have only accepted",
        "warlock-node",
        &["--test", "it", "reset::"],
    ),
    simulated("P2", "OwnPromiseNotNeeded", "a leader need not persist its own ballot"),
    simulated("P4", "AcceptedOfAnyBallotIsDecided", "a watermark decides any accepted pvalue"),
    simulated("P6", "UnreadableCounts", "phase 1 ends without a quorum that can read a slot"),
    tested(
        "P2",
        "RemindedOnce",
        "a node that lost acceptor state asks its peers only once",
        "warlock-paxos",
        &["--test", "it", "transcripts::"],
    ),
    tested(
        "L1",
        "RoundsStartAtZero",
        "two processes of a node use the same lease round numbers",
        "warlock-paxos",
        &["--lib", "leader::"],
    ),
    simulated("W1", "BarrierWithoutWindow", "the barrier directly follows the recovered slots"),
    simulated("W1", "WindowByOthersProgress", "decisions of other ballots advance the window"),
    simulated("Fate", "DeclinedAfterTaken", "a leaving master declines what it proposed"),
    tested(
        "election",
        "AnyNumberCounts",
        "an implausibly high ballot is accepted and blocks all later elections",
        "warlock-paxos",
        &["--lib", "horizon::"],
    ),
    simulated("blocking", "GoneStaysParked", "a disconnected client stays in the queue"),
    tested(
        "blocking",
        "AbsentStay",
        "clients of an unreachable node stay in the queue",
        "warlock-node",
        &["--lib", "liveness::"],
    ),
    stored("blocking", "DeadNodeServed", "a client needs no sign of life of its node", OFFERS),
    stored("blocking", "OldAnswerCounts", "a sign of life counts for later elements", OFFERS),
    stored("blocking", "OfferedElementSeen", "a command does not wait for an offer", POSTPONED),
    stored("blocking", "PostponedOvertaken", "a command passes a postponed one", POSTPONED),
    stored(
        "blocking",
        "QueuesOutOfOrder",
        "a queue passes an earlier offer at its keys",
        POSTPONED,
    ),
    simulated("blocking", "OfferTimesOut", "a client times out while it has an offer"),
    simulated("blocking", "ServedStaysParked", "a served client stays in the queue"),
    simulated("blocking", "LastComeFirstServed", "the newest blocked client is served first"),
    simulated("blocking", "WaitCutShort", "a timeout fires after half of its time"),
    simulated("blocking", "ClientsNotRestored", "a restore drops waiters and subscribers"),
    simulated("blocking", "CutOffWaitsForEver", "an isolated node leaves its clients blocked"),
    stored("blocking", "NodesNeverDoubted", "a new master serves a dead node's clients", PARKED),
    stored("blocking", "QueueJumped", "a new client overtakes an unconfirmed one", PARKED),
    simulated("pub/sub", "SkippedStepsUntold", "a snapshot silently skips messages and replies"),
    simulated("pub/sub", "ListenerForgottenSilently", "a dropped subscriber gets no error"),
    simulated("pub/sub", "ExpiryUntracked", "expiry sends no cache invalidation"),
    simulated("pub/sub", "TrackedTooEarly", "a change before a logged read ends its tracking"),
    stored("pub/sub", "UndoneIsTold", "a rolled-back change is published", MESSAGES),
    tested(
        "pub/sub",
        "SlowSubscriberKept",
        "the buffer of a slow subscriber has no limit",
        "warlock-node",
        &["--lib", "client::tests::listening::"],
    ),
    simulated("eviction", "EvictionByNode", "each node picks different keys to evict"),
    simulated("eviction", "VictimsOfNode", "each node evicts by the reads that it has seen"),
    simulated("eviction", "LockNamedAsVictim", "LRU and LFU evict a lock that nobody asks for"),
    simulated("eviction", "LockEvicted", "a key made by SET NX is evicted like any other"),
    simulated("scripts", "HalfScript", "a script over its budget is not rolled back"),
    simulated("scripts", "TrialIsFinal", "a script fails when its trial budget runs out"),
    simulated("scripts", "ScriptChanceOfNode", "random numbers in a script differ between nodes"),
    simulated("scripts", "ScriptInfoOfNode", "INFO in a script tells of the node that runs it"),
    simulated("feeds", "FeedMissesExpiry", "a key expires without an entry in its feed"),
    simulated("feeds", "FeedMissesFlush", "a flush appends no reset to a feed"),
    simulated("locks", "LineJumped", "a new request overtakes the queue of a lock"),
    stored("locks", "TokenOfRequest", "a token is assigned at request, not at grant", LOCKS),
    stored("locks", "TokenOfClock", "a token depends on the clock alone", LOCKS),
    stored("locks", "TokenForgetsLead", "tokens stop following time after a clock jump", LOCKS),
    stored("locks", "CrowdAtOnce", "one step admits any number of waiters", LOCKS),
    stored("locks", "LargeSessionFirst", "closing a large session delays all expiry", LOCKS),
    simulated("locks", "OnePermitTooMany", "a lock has one holder more than it has permits"),
    simulated("locks", "GuardAsksNothing", "a guarded command runs with any token"),
    simulated("once", "OnceRunsAgain", "the newest call of a session is executed again"),
    simulated("once", "OnceRepeatsLastReply", "every repeated call gets the newest reply"),
    simulated("streams", "StreamSkipsEnd", "the end of a forced hold is not pushed"),
    tested(
        "streams",
        "StreamOutlivesGap",
        "a stream stays open when its node skips slots",
        "warlock-sim",
        &["--lib", "run::tests::a_stream_"],
    ),
    simulated("calls", "CallIgnoresAfter", "a call overtakes the one that it must follow"),
    simulated("calls", "CallBelowLowestRuns", "a call below the lowest serial is executed"),
    simulated("calls", "CallRunsAgain", "a repeated call is executed again"),
    simulated("commits", "CommitKeepsWrites", "the writes before a failed one stay"),
    simulated("limits", "WaitOutlastsLimit", "a queued request waits beyond its limit"),
    simulated("limits", "HoldEndsEarly", "a lock is freed at half of its longest hold"),
    simulated("marks", "SuccessUnmarked", "a job that has succeeded leaves no mark"),
    simulated("marks", "FailureMarked", "a job whose commit has failed leaves a mark"),
    simulated("marks", "WaiterIgnoresMark", "a waiter runs a job that has just succeeded"),
    simulated("objects", "OperationRunsAgain", "a repeated operation is executed again"),
    simulated("objects", "EarlyRemovalLost", "a remove that overtakes its add has no effect"),
    stored("locks", "LocksOutliveSession", "the end of a session frees nothing", LOCKS),
    stored("locks", "LateDuplicateGranted", "a released request is granted again", LOCKS),
    stored("locks", "EndingsOutlived", "a request may be older than what is remembered", LOCKS),
    stored("locks", "WaitingRenewalLost", "a session ends while its renewal waits", LOCKS),
    stored("locks", "ReprieveRevives", "an old renewal revives a session that was over", LOCKS),
    stored("locks", "ForceAtOnce", "one step removes any number of forced holders", LOCKS),
    stored("locks", "ForcedHolderLasts", "a forced token holds until it is removed", LOCKS),
    stored("A4", "RevokedClaimQueued", "a lock request stays queued without the right", LOCKS),
    stored("A6", "AnyUserReleases", "a user may end the locks and sessions of another", LOCKS),
    stored("locks", "DeadWaiterGranted", "a waiter with an expired session is granted", LOCKS),
    stored("back ends", "RemovedKeyStaysListed", "the index keeps a deleted key", BACKENDS),
    stored("back ends", "OldDeadlineStays", "an engine keeps a removed deadline", BACKENDS),
    stored("back ends", "OldStubStays", "an engine keeps the stub of an old value", BACKENDS),
    stored("back ends", "StubUndone", "a rollback restores a stub, not its value", BACKENDS),
    stored("back ends", "SpaceOfRestoreSwept", "data is removed during its restore", BACKENDS),
    tested(
        "back ends",
        "LogCutBeforeWriteBack",
        "the log is truncated before the engine holds its changes",
        "warlock-node",
        &["--test", "it", "backends::"],
    ),
    simulated("A2", "WriteJudgedByFrontEnd", "the log does not judge commands"),
    simulated("A4", "WaitSurvivesRevocation", "a client waits without the right"),
    simulated("A4", "SubscriptionSurvivesRevocation", "a client listens without the right"),
    simulated("L6", "PausedIsDead", "the watcher reports a paused process as dead"),
    simulated("L6", "ClosedIsDead", "a closed connection ends the lease"),
    simulated("L6", "AnyStartDies", "a death notice ends the lease of the next boot"),
    stored("T3", "RenewalNeedsRoom", "a full node refuses the renewal of a key", TENANTS),
    stored("T4", "HeadroomForAll", "the largest user takes the headroom too", TENANTS),
    simulated("T8", "QuotaMissesDeletion", "a deleted key stays in the sum of its quota"),
    simulated("S1", "ShortRequestWaits", "a script that was measured as short waits for its turn"),
    simulated("S2", "WorkUnbounded", "a user has any amount of costly work in the log"),
    simulated("S2", "LoneUserPaced", "a user without neighbours is paced"),
    simulated("S3", "DelayedOvertaken", "a request passes a delayed one of its connection"),
    simulated("S3", "PermitLeaks", "a permit stays in the account of its user"),
    simulated("S3", "RestUnbounded", "entries of other nodes prolong a rest without end"),
    simulated("S4", "SlowStepEndsWaits", "the state gives a node up after 2 s of log time"),
    tested(
        "S4",
        "DebtorStays",
        "a node that never answers keeps its offers",
        "warlock-node",
        &["--lib", "liveness::"],
    ),
    simulated("E1", "RevisionPerKey", "each key of a request gets its own revision"),
    simulated("E2", "OnlyFirstComparison", "only the first comparison of a transaction counts"),
    simulated("E3", "OldReadSeesNewest", "a range at an old revision has the newest values"),
    simulated("E4", "CompactedEventsSkipped", "a watch silently skips compacted events"),
    simulated("E5", "ProgressOvertakesEvents", "a page covers a revision without its events"),
    simulated("E6", "KeyOutlivesLease", "a key stays when its lease ends"),
    simulated("E7", "HistoryUnbounded", "the history of etcd keys has no budget"),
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
