//! How often each fault struck and each thing worth having happened, so that a batch of runs can
//! show that none of them was idle.

use std::fmt;

/// Declares the counters once: field, and the name that reports print.
macro_rules! counters {
    ($($(#[$doc:meta])* $field:ident,)*) => {
        /// Counts of one run or of many.
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
        pub struct Counters {
            $($(#[$doc])* pub $field: u64,)*
        }

        impl Counters {
            /// Adds the counts of another run.
            pub fn add(&mut self, other: &Self) {
                $(self.$field += other.$field;)*
            }

            /// Each counter with its name, in the order of declaration.
            #[must_use]
            pub fn named(&self) -> Vec<(&'static str, u64)> {
                vec![$((stringify!($field), self.$field),)*]
            }
        }
    };
}

counters! {
    /// Frames that vanished on the way.
    loss,
    /// Frames that arrived twice.
    duplication,
    /// Frames that may have overtaken others.
    reordering,
    /// Frames that took much longer than usual.
    delay_spike,
    /// Frames that were held back on a clogged link.
    clog,
    /// Frames that took longer than a lease because of the content on a slow link.
    slow_content,
    /// Commands that went into the log in parts.
    long_commands,
    /// Counters that a client watched and set.
    swapped,
    /// The same where somebody else had touched them.
    swap_refused,
    /// Reads that clients asked for with a script.
    scripted_reads,
    /// Scripts and transactions that a node answered beside the log.
    compound_reads,
    /// Batches that a node applied beside its roles.
    applied_beside,
    /// Links of nodes clogged one by one and opened in another order.
    swizzle_clog,
    /// Links cut in one direction only.
    one_way,
    /// Partitions into two groups.
    partition_halves,
    /// Partitions that leave one node alone.
    partition_isolate,
    /// Partitions that leave a chain, or two groups with one node between them.
    partition_bridge,
    /// Proposals that took a detour, as their node did not reach the master.
    passed_on,
    /// Partitions into a ring, or a random graph.
    partition_graph,
    /// Frames damaged on the way.
    corrupt_frame,
    /// Connections between nodes reset while frames were on the way.
    connection_reset,
    /// Unsynced writes of which a part was there after a power loss.
    disk_torn,
    /// Unsynced writes that were gone after a power loss.
    disk_lost,
    /// Writes that reached another place of their file.
    disk_misdirected,
    /// Bits that turned over on a disk.
    disk_rot,
    /// Parts of files that became zero.
    disk_zeroed,
    /// Parts of files whose reads fail.
    disk_unreadable,
    /// Newest snapshots damaged, of nodes that had more to go on from.
    snapshot_spoilt,
    /// Leases that an operator set for the cluster.
    lease_set,
    /// Small values of `batch-budget` that were proposed.
    budget_set,
    /// Requests that have waited for the scheduler.
    paced,
    /// Runs in which one user has sent slow commands beside another.
    logs_shared,
    /// Replies that a quota was full.
    quota_refusals,
    /// Pipelines of the operator and the visitors of an app.
    app_requests,
    /// Limits of the memory that were proposed below the size of the data.
    memory_limited,
    /// Starts with an edited lease in the settings.
    lease_edited,
    /// Records of another longest grant.
    grant_recorded,
    /// Machines that got the next version of the program.
    upgraded,
    /// Nodes that got the old program back.
    rolled_back,
    /// Times that an operator finished a manual upgrade.
    upgrades_finished,
    /// Replies that a node had no room for.
    replies_refused,
    /// Messages that a node left out because too much waited for its disk.
    content_left_out,
    /// Logs of which the newest files were lost, emptied or cut.
    log_lost,
    /// Logs of an earlier start that were put back among newer files.
    log_older,
    /// Starts of nodes that had lost promises.
    amnesia,
    /// Nodes that were reminded of what they had promised.
    reminded,
    /// Writes or syncs that failed.
    disk_error,
    /// Times that a disk was full.
    disk_full,
    /// Times that a log waited for room.
    log_without_room,
    /// Disks that took up to half a minute for a sync.
    disk_stall,
    /// Disks that said "synced" without doing it.
    disk_lie,
    /// Machines set back to an earlier image of their disk.
    disk_set_back,
    /// Data directories wiped.
    disk_wiped,
    /// Starts of a second process on a copy of a data directory, beside its original.
    second_copy,
    /// Disks of followers that hung for longer than a lease with something to write.
    follower_hung,
    /// Changes refused because a node that answers does not count.
    faulty_refused,
    /// Bits that flipped in the memory of a state machine.
    memory_flip,
    /// Those of a master.
    memory_flip_master,
    /// Times that a node found its state to be wrong, or in doubt.
    wrong_state_found,
    /// Nodes that computed their state anew.
    recomputed,
    /// Processes killed.
    kill,
    /// Machines that lost power.
    power_loss,
    /// Machines that broke for good, of which there is a minority.
    broken_for_good,
    /// Processes killed between two steps of an input or output.
    crash_in_io,
    /// Processes killed while they recovered.
    crash_in_recovery,
    /// Processes paused.
    pause,
    /// Machines frozen in a way that their clocks do not see.
    freeze,
    /// Machines suspended.
    suspend,
    /// Wall clocks moved by up to ten years.
    wall_step,
    /// Wall clocks that a power loss of all machines left wrong, some in 1970.
    wall_lost,
    /// Times that the power of all failed behind a disk that could not take how a clock was set.
    blackout,
    /// Log clocks that went on after no quorum had a running one.
    log_clock_started,
    /// Dates set to what a quorum of wall clocks showed.
    date_stepped,
    /// Clocks whose rate changed within the bound.
    clock_rate,
    /// Masters asked to hand over.
    hand_over,
    /// Memberships that came into force.
    membership_steps,
    /// Changes of the membership asked for, of whomever.
    changes_asked,
    /// Changes of the membership refused.
    changes_refused,
    /// Changes of the membership that nobody knows the fate of.
    changes_unknown,
    /// Nodes added.
    node_added,
    /// Observers that got a vote.
    node_promoted,
    /// Nodes removed.
    node_removed,
    /// Nodes removed that were down.
    removed_dead,
    /// Masters removed.
    removed_master,
    /// Changes that put one node into the place of another.
    replaced_one,
    /// Changes that replaced two nodes or more at once.
    replaced_two,
    /// Nodes that got another address.
    readdressed,
    /// Founders that lost their directory before the cluster was founded.
    founder_emptied,
    /// Starts with another list of founders than before.
    list_edited,
    /// Foundings that failed for good, so that operators began anew.
    founded_anew,
    /// Founders that found their cluster going on without their directory.
    founding_refused,
    /// Members that met a node of another cluster at the address of one of their own, and refused
    /// it.
    stranger_refused,
    /// Founders without others that members of their cluster looked for.
    founder_sought,
    /// Masters asked to hand over to a certain node.
    transfer,
    /// Directories lost, each of a node that is replaced then.
    directory_lost,
    /// Nodes that forgot their state because an operator wanted it.
    reset,
    /// Of these, nodes with a vote.
    reset_voter,
    /// Isolated masters asked to remove everybody else.
    island,
    /// Removed nodes that started with their old disk and did not know.
    zombie,
    /// Removed nodes that found out when they started.
    retired_start,
    /// Nodes told that they were removed.
    retired,
    /// Newcomers that wished for a node id that was used, and got another one.
    id_reuse_refused,
    /// Two operators at once, the second of whom was refused.
    rival_refused,
    /// Times that a membership of seven voters came into force.
    grown_to_seven,
    /// Times that a membership of one voter came into force.
    shrunk_to_one,
    /// Client connections closed by the client in the middle of something.
    client_reset,
    /// Nodes that stopped because their disk failed.
    stopped_by_disk,
    /// Nodes that refused to start with what their disk held.
    refused_start,
    /// Handshakes refused because of another data directory.
    refused_peer,
    /// Handshakes refused because of another start of the same directory.
    refused_copy,
    /// Messages that were dropped because their sender's start did not count.
    not_taken,
    /// Starts of processes.
    starts,
    /// Leases that an acceptor ended because their holder was proven dead.
    proven_deaths,
    /// Nodes that operators wished to hold a read lease.
    holders_added,
    /// Nodes that operators wished to hold none.
    holders_removed,
    /// Read leases that began, without their renewals.
    read_leases,
    /// Read leases that their holder gave up before their end.
    leases_given_up,
    /// Read leases that ran when a new master began to lead.
    leases_inherited,
    /// Read leases that ran out while their holder lacked a slot, which was applied right then.
    leases_waited_out,
    /// Faults aimed at a holder and its master just after a grant.
    aimed_at_holder,
    /// Holders taken from a healthy cluster, to see how long writes wait.
    holders_lost,
    /// Reads that a holder answered at once.
    local_reads,
    /// Times that reads on a holder waited for a pending slot.
    local_waits,
    /// Operations that succeeded while regions were 80 ms or more apart.
    served_far,
    /// Elections begun.
    elections,
    /// Master leases held for the first time.
    masterships,
    /// Transfers that a master began for a higher priority.
    gave_way,
    /// Slots applied, on all nodes together.
    applied,
    /// Snapshots taken.
    snapshots,
    /// Snapshots of a peer installed.
    snapshots_installed,
    /// Times that a peer was told from the log on disk.
    log_reads,
    /// Log segments removed.
    segments_removed,
    /// Operations that succeeded.
    ok,
    /// Operations that certainly were not executed.
    not_executed,
    /// Operations refused because disks were nearly full.
    refused_for_room,
    /// Operations of unknown outcome.
    unknown,
    /// Elements and members that pops took.
    popped,
    /// Entries of a stream that consumers of a group were given.
    delivered_in_group,
    /// Waits whose time was up.
    wait_timed_out,
    /// Waits that were ended as the master did not hear their node.
    wait_unblocked,
    /// Pops that may have taken an element for nobody.
    pop_uncertain,
    /// Messages and notifications that subscribers got.
    messages_heard,
    /// Entries that followers of a feed got.
    feed_entries_read,
    /// Followers that found their position trimmed away.
    feed_positions_gone,
    /// Invalidations that clients got.
    invalidations,
    /// Connections that were closed as they would have missed messages.
    listener_dismissed,
    /// Keys evicted, by the node that has counted most.
    evicted,
    /// Native locks that were granted.
    grants,
    /// Locks and elements that became free while a stream of clients with time limits waited.
    contentions,
    /// Commands that were refused because their token or session was over.
    fenced,
    /// Exactly-once calls that were answered only when they were sent again.
    calls_retried,
    /// Attempts of `SESSION.CALL` that were decided.
    calls_decided,
    /// Attempts that came before the call that they had to follow.
    calls_early,
    /// Attempts that were refused because they were below the lowest serial.
    calls_below_lowest,
    /// Streams of sessions that began with a hold or a wait.
    streams_resumed,
    /// Grants that streams pushed.
    grants_pushed,
    /// Ends of forced holds that streams pushed.
    holds_forced,
    /// Ends of overdue holds that streams pushed.
    holds_overdue,
    /// Grants that brought the value of a key.
    grants_with_values,
    /// Requests that were skipped because their job was done.
    jobs_skipped,
    /// Timeouts of waits that streams pushed.
    lock_waits_ended,
    /// Ends of sessions that streams pushed.
    sessions_over,
    /// Commits that wrote everything.
    commits,
    /// Commits that wrote nothing because a write failed.
    commits_aborted,
    /// Scripts that ran to their end.
    scripts,
    /// Scripts that ran out of their budget.
    scripts_undone,
    /// Changes of users that were acknowledged.
    users_changed,
    /// Requests and messages that were served to clients that had logged in.
    served_to_users,
    /// Logins that were denied.
    logins_denied,
    /// Other requests that were denied.
    requests_denied,
    /// Of these, waits whose user was changed while they lasted.
    waits_revoked,
    /// Waits of clients that had logged in, which timed out.
    user_waits_timed_out,
    /// Published messages that reached such clients.
    heard_by_users,
    /// Revisions of etcd keys that clients saw.
    etcd_revisions,
    /// Those of them that the checker could replay.
    etcd_revisions_replayed,
    /// Reads and compactions of revisions that were compacted.
    etcd_found_compacted,
    /// Calls that were refused because their lease was over.
    etcd_leases_over,
    /// Flushes before the start of a node's log, for which it still had the state.
    flushes_undone,
    /// Nodes with a memory error that were repaired because all others waited for them.
    memory_repaired,
    /// Events of the simulation.
    events,
}

/// Counters that may stay at zero over many runs, each with the reason.
const RARE: [(&str, &str); 2] = [
    ("faulty_refused", "an operator must ask for the change that a faulty node forbids"),
    ("memory_repaired", "all other members must need a snapshot of the damaged node"),
];

impl Counters {
    /// What never happened, though it should have in a batch of runs: nothing was tested of it.
    #[must_use]
    pub fn idle(&self) -> Vec<&'static str> {
        let is_rare = |name: &str| RARE.iter().any(|(rare, _)| *rare == name);
        let idle = self.named().into_iter().filter(|(name, count)| *count == 0 && !is_rare(name));
        idle.map(|(name, _)| name).collect()
    }
}

impl fmt::Display for Counters {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (name, count) in self.named() {
            writeln!(f, "  {name:<20} {count:>12}")?;
        }
        Ok(())
    }
}
