//! The exit statuses of the two programs, other than 0.

catalogue! {
    /// Why `warlockd` exited.
    DaemonExit: u8,
    "Exit status of warlockd" {
        /// The node failed.
        Failed = 1 => "Read the reason on standard error.",
        /// The command line or the settings are invalid, or do not fit the cluster.
        Usage = 2 => "Correct them. `warlockd check-config FILE` explains a settings file.",
        /// The node was removed from its cluster or is too old for it, or its engine keeps failing.
        Permanent = 3 => "Restarting does not help. Upgrade the node, add it as a new node, or \
            replace its disk.",
    }
}

catalogue! {
    /// Why `warlock-admin` exited. A cause starts with the subcommands to which it is limited.
    AdminExit: u8,
    "Exit status of warlock-admin" {
        /// The command was refused. Nothing was changed, unless a script failed midway.
        Refused = 1 => "Follow the advice after the message.",
        /// The command line is invalid.
        Usage = 2 => "See `warlock-admin --help`.",
        /// No node can be reached, or none with a majority for a lock. Nothing was changed.
        CannotConnect = 3 => "Check `--addr`, and that the nodes run.",
        /// The command timed out or is unfinished, or its outcome is unknown.
        Unknown = 4 => "Check whether it took effect before you repeat it.",
        /// `check`: A voter or a link has a problem, but the node can be stopped.
        Degraded = 5 => "Find the problem with `warlock-admin status`.",
        /// `check`: The cluster would stop without this node.
        NodeNeeded = 6 => "Keep the node running until the other voters are healthy.",
        /// `check`, `status`, `backup`, `export`: The cluster has no master.
        NoMaster = 7 => "Start the nodes that are down.",
        /// `check`: The cluster rejects writes. Too few nodes have free space or working disks.
        RejectsWrites = 8 => "Free space, or repair the disks.",
        /// `import`, `export`, `undo`, `force-unlock`: Something was left out.
        LeftOut = 9 => "The summary lists what was left out and why.",
        /// `import`: The source has changed meanwhile, or verification found differences.
        ImportDiffers = 10 => "The summary lists the differences.",
        /// `lock`: Others held the lock for all of `--wait`. The program did not run.
        LockBusy = 11 => "Retry, or raise `--wait`.",
        /// `lock`: The lock was lost or could not be renewed. The program was stopped.
        LockLost = 12 => "Check what the program left unfinished.",
        /// The login was refused, or the user lacks a right. The refused command changed nothing.
        Denied = 13 => "Pass `--credentials`, or correct the user, its password or its rights.",
        /// `lock`: The program cannot be started.
        ProgramNotStarted = 127 => "Check its path and permissions.",
    }
}
