//! The error codes. A code in capitals is the prefix of its reply.

catalogue! {
    /// An error that a program can tell from others. Its `Display` form is the code.
    #[non_exhaustive]
    ErrorCode: &'static str,
    "Errors that clients receive" {
        /// The node cannot reach a master with a majority, lags too far, or is out of service. The
        /// command was not executed.
        ClusterDown = "CLUSTERDOWN" => "Retry, or use another node. If it persists, run \
            `warlock-admin status` to see which nodes are down or have moved. If a majority is \
            permanently lost, see `warlockd recover --help`.",
        /// The node starts, is closed, or repairs its data. The command was not executed.
        Loading = "LOADING" => "Retry, or use another node.",
        /// The command was not confirmed in time, or its reply was lost. It may or may not take
        /// effect.
        Unknown = "UNKNOWN" => "Check the result, or retry if the command is idempotent. Repeat a \
            call of `SESSION.ONCE`, unless the message says that repeating cannot tell.",
        /// The named disk, memory or quota is full. The command was not executed.
        OutOfMemory = "OOM" => "Free disk space or memory, or raise the quota."
            see "operating/troubleshooting.md#disks-and-memory",
        /// The token does not hold the lock.
        Fenced = "FENCED" => "Stop the protected work.",
        /// The session has ended.
        NoSession = "NOSESSION" => "Stop the protected work and open a new session.",
        /// The call must wait for an earlier one, and was not executed. For `SESSION.ONCE`, the
        /// third word of the reply is the next serial.
        Serial = "SERIAL" => "Send the calls with the missing serials first.",
        /// The serial of the call was used for another command, other arguments or another
        /// database. The command was not executed.
        Mismatch = "MISMATCH" => "Repeat a call unchanged, and give each new call the next serial.",
        /// The reply to a repeated `SESSION.CALL` or `LOCK.COMMIT` is no longer kept. The call may
        /// have been executed, and will not be executed later.
        NoReply = "NOREPLY" => "Check the data. Repeating the call does not help.",
        /// The id of a client of a shared object has expired. Its operations were not executed now,
        /// and the cluster no longer knows whether they were before.
        Expired = "EXPIRED" => "Take a new id, and check the object for those operations.",
        /// A blocking command or a `BLOCK` wait for a lock ended without a result.
        Unblocked = "UNBLOCKED" => "Send the request again.",
        /// The connection has not logged in, and the user `default` is off or has a password.
        NoAuth = "NOAUTH" => "Log in. For warlock-admin, pass --credentials FILE, or --addr \
            redis://USER@HOST:PORT with the password in WARLOCK_PASSWORD.",
        /// The user does not exist or is off, or the password is wrong.
        WrongPass = "WRONGPASS" => "Correct the user or the password. If no administrator can log \
            in, see `warlockd reset-admin --help`.",
        /// The user may not use the command, or one of its keys, channels or databases. The command
        /// was not executed.
        NoPerm = "NOPERM" => "Log in as another user, or grant the right with `ACL SETUSER`.",
        /// The cluster requires TLS, or is in protected mode and the client is on another machine.
        Denied = "DENIED" => "Follow the advice in the message. For warlock-admin, pass \
            --credentials FILE, or --tls-ca FILE and a user.",
        /// The node has reached its limit of client connections.
        TooManyClients = "too-many-clients" => "Close connections (`CLIENT LIST` shows them), or \
            raise the limit that the node's log names.",
        /// Clients are sending large values, or commands that process millions of elements. Every
        /// node must finish such a command before it applies later writes. The command was not
        /// executed.
        ClusterBusy = "cluster-busy" => "Retry later. The condition clears by itself.",
        /// Replicating the command would take too long. It was not executed.
        LinksTooSlow = "links-too-slow" => "Write smaller values or raise \
            `client.request_timeout_ms`. Links must carry at least 10 Mbit/s; below that, the \
            cluster may be unable to elect a master.",
        /// The command needs a newer feature version than the one in force.
        FeatureNotEnabled = "feature-not-enabled" => "Finish the upgrade: see \
            `warlock-admin upgrade status`." see "operating/upgrading.md",
    }
    "Refusals of operator commands" {
        /// The command must go to the master. The reply names the master and its client address.
        NotMaster = "NOTMASTER" => "Send the command to that address.",
        /// A refusal that does not clear by itself, with no code that the reader knows.
        Refused = "REFUSED" => "Nothing was changed. Correct the command.",
        /// A temporary refusal with no code that the reader knows.
        TryAgain = "TRYAGAIN" => "Retry.",
        /// The cluster has no master.
        NoMaster = "no-master" => "Run `warlock-admin status` to see which nodes are up.",
        /// The master was just elected, and is still confirming earlier decisions.
        MasterNotReady = "master-not-ready" => "Retry.",
        /// Another membership change has not finished.
        ChangeInProgress = "change-in-progress" => "Retry.",
        /// The membership changed after the view that the request names.
        ViewChanged = "view-changed" => "Check `warlock-admin members`, and decide again.",
        /// Too few of the new voters are up and healthy to form a majority.
        WouldLoseQuorum = "would-lose-quorum" => "Start the nodes that are down, or first `remove` \
            or `replace` those that are permanently lost.",
        /// The change would remove the last voter.
        LastVoter = "last-voter" => "Add another node first, or stop this one.",
        /// The change exceeds the limit on voters, observers, node ids or address length.
        MembershipLimit = "membership-limit" => "Stay within the limit in the message. Remove \
            members that are no longer needed.",
        /// The cluster is already in the requested state.
        NoChange = "no-change" => "None needed. See `warlock-admin members`.",
        /// The named node is not a member.
        NotAMember = "not-a-member" => "List the members with `warlock-admin members`.",
        /// The named node must be a voter, and is not.
        NotAVoter = "not-a-voter" => "List the voters with `warlock-admin members`.",
        /// The replacement for a voter must be an observer.
        AlreadyAVoter = "already-a-voter" => "Start a node with --cluster.join_as observer, or \
            remove the old voter.",
        /// The node that should join already belongs to a cluster.
        AlreadyInCluster = "already-in-cluster" => "Name a node with an empty data directory with \
            --addr.",
        /// The named node does not respond.
        NodeUnreachable = "node-unreachable" => "Start that node, or name another one.",
        /// The named node responds, but has the fault that the message names.
        NodeUnhealthy = "node-unhealthy" => "Fix that node first, or name another one.",
        /// A node that the request depends on has not caught up with the log.
        NodeLagging = "node-lagging" => "Retry. `warlock-admin members` shows the lag.",
        /// The master did not find the node at its new address.
        NotAtAddress = "not-at-address" => "Start the node there first, and name its peer address \
            (port 7379 by default).",
        /// The master cannot check its own new address.
        MasterReaddress = "master-readdress" => "Run `warlock-admin transfer-master`, and retry.",
        /// No other voter is up and healthy, so none can become the master.
        NoSuccessor = "no-successor" => "Start, fix or add another voter first.",
        /// Too few other voters respond. A reset could lose data that only this node has.
        ResetUnsafe = "reset-unsafe" => "Start the nodes that are down first.",
        /// This node or another one is being reset, or the cluster did not grant the reset in time.
        ResetNotGranted = "reset-not-granted" => "Retry. Reset one node at a time.",
        /// A member is down or does not support the new feature version.
        UpgradeBlocked = "upgrade-blocked" => "Upgrade, start or remove that member. See \
            `warlock-admin upgrade status`." see "operating/upgrading.md",
        /// The node has no data: the cluster is new, or the node has lost its data or not yet
        /// received it.
        NothingToBackUp = "nothing-to-back-up" => "Unless the cluster is new, run \
            `warlock-admin status` to see which nodes have the data, or whether it is lost.",
        /// The node's data differs from that of other nodes, so it takes no snapshot.
        StateDiverged = "state-diverged" => "Use another node, or wait until this one has rebuilt \
            its state.",
        /// The node could not write a snapshot.
        SnapshotFailed = "snapshot-failed" => "Fix the disk error in the message, and retry.",
        /// The node is serving its maximum number of backups.
        TooManyBackups = "too-many-backups" => "Retry when one of them has finished.",
        /// The copy took so long that the node deleted its snapshot.
        BackupExpired = "backup-expired" => "Start the backup again.",
        /// A backup was confirmed to a node that has sent none since its start.
        NoBackupSent = "no-backup-sent" => "Confirm the backup to the node that sent it, or take \
            another one.",
        /// The connection asked for the log or for a base without announcing itself.
        NotFollowing = "not-following" => "Send `WARLOCK BACKUP FOLLOW` first.",
        /// The node no longer has this slot in its log.
        LogTruncated = "log-truncated" => "Ask another node, or begin again with a snapshot.",
        /// The cluster is already being copied to its maximum number of archives.
        TooManyArchives = "too-many-archives" => "Stop the archivers of one of them.",
    }
    "Failures of warlock-archive" {
        /// The store cannot be reached, or has failed a request.
        StoreUnavailable = "store-unavailable" => "Check the URL, the variables of the store, and \
            the network." see "operating/archive.md#name-a-store",
        /// The store has refused the credentials, or the bucket or folder does not exist.
        StoreRefused = "store-refused" => "Create the bucket, and use credentials that may list, \
            read, write and delete its objects." see "operating/archive.md#name-a-store",
        /// The folder is empty, or has other files than those of an archive.
        NotAnArchive = "not-an-archive" => "Check the URL. A new archive needs an empty folder.",
        /// The key or the recipient is not that of the archive.
        WrongArchiveKey = "wrong-archive-key" => "Use the key that `warlock-archive setup` made \
            for this archive, or the recipient that it printed.",
        /// Several clusters have written to the archive around that time.
        SeveralClusters = "several-clusters" => "Choose one with `--cluster`.",
        /// The archive does not have the state of that time.
        TimeNotArchived = "time-not-archived" => "Pass a time from `warlock-archive list` as \
            `--at`.",
        /// An object is missing, damaged or foreign, or the replay differs from the cluster.
        ArchiveDamaged = "archive-damaged" => "Put an intact copy of the object in its place, or \
            pass another time as `--at`.",
    }
    "Failures of warlock-admin" {
        /// The arguments are valid one by one, but do not fit together or do not fit the cluster.
        InvalidUsage = "invalid-usage" => "Correct the command line.",
        /// No node, or the source of an import, can be reached. Nothing was changed.
        CannotConnect = "cannot-connect" => "Check that warlockd runs and listens for clients \
            there, or name another node with --addr or WARLOCK_ADDR. `warlock-admin status` on any \
            node shows which are up.",
        /// `lock` reaches a node, but that node reaches no majority. The program was not started.
        NoMajority = "no-majority" => "Run `warlock-admin status` to see which nodes are down, \
            and start them.",
        /// A credentials file, a certificate or a key cannot be read, or has a mistake.
        InvalidCredentials = "invalid-credentials" => "Correct the file, or name another one. \
            WARLOCK_CREDENTIALS may name one too.",
        /// TLS was asked for, and the server does not offer it. No password was sent.
        TlsUnavailable = "tls-unavailable" => "Run `warlock-admin secure init` first, or connect \
            without rediss://, --tls-ca and --credentials.",
        /// The server's certificate is from another authority, has expired or lacks the name in the
        /// address; or the server refuses the client's certificate.
        CertificateRefused = "certificate-refused" => "Pass the cluster's CA (ca.pem in a data \
            directory) with --tls-ca, use an address that the certificate names, and check the \
            clocks. Renew the server's certificate, or a client's with `warlock-admin cert issue`.",
        /// The server at the address is not Warlock. The default address is also that of Redis.
        NotWarlock = "not-warlock" => "Name a node of the cluster with --addr.",
        /// The node's reply does not have the expected form.
        UnexpectedReply = "unexpected-reply" => "Use the warlock-admin of the node's version.",
        /// The node answered with an ordinary Redis error, such as `ERR` or `WRONGTYPE`.
        CommandRejected = "command-rejected" => "Nothing was changed. Correct the command.",
        /// The operation did not finish within `--timeout`. It may still finish.
        TimedOut = "timed-out" => "Check the progress with `warlock-admin members`, or allow more \
            time with --timeout.",
        /// The question whether the cluster may tolerate fewer failures was not answered with yes.
        NotConfirmed = "not-confirmed" => "Add another node first, or pass --yes.",
        /// After the change, no node could reach a majority of the voters.
        VotersPartitioned = "voters-partitioned" => "Find the broken links with \
            `warlock-admin status`, and fix them first.",
        /// The election after a leadership transfer chose another node than the requested one.
        TransferFailed = "transfer-failed" => "Check with `warlock-admin status` that the node is \
            healthy, and retry.",
        /// `user add` found a user of that name with another password or other rights.
        UserExists = "user-exists" => "Choose another name, or change the user with `ACL SETUSER`. \
            To replace it, run `warlock-admin user remove NAME` first.",
        /// `secure enforce` would lock out connected clients or peers, or cannot ask every node. Or
        /// `cert rotate-ca --finish` would lock out an administrator, or `user rotate --finish` a
        /// client.
        ClientsWouldBeLockedOut = "would-lock-out" => "Move the listed clients to TLS and users, \
            and make every node reachable, or pass --force." see "operating/security.md",
        /// The file to write already exists, or a key on the server that an export copies into.
        FileExists = "file-exists" => "Name another file, or pass --overwrite.",
        /// A file cannot be created or written.
        FileNotWritable = "file-not-writable" => "Use a writable directory with free space.",
        /// The node that provided the backup stopped responding, and no other could take over.
        BackupSourceLost = "backup-source-lost" => "Discard what was written, check the nodes \
            with `warlock-admin status`, and start the backup again.",
        /// The file cannot be read, or is not a backup.
        NotABackup = "not-a-backup" => "Name a file that `warlock-admin backup` wrote. If it is \
            compressed or encrypted, pipe the original into `warlock-admin verify -`.",
        /// The backup failed verification.
        BackupDamaged = "backup-damaged" => "Use another backup.",
        /// A newer version of Warlock wrote the backup.
        BackupTooNew = "backup-too-new" => "Use the programs of that version, or of a newer one.",
        /// The source cannot be read, or the cluster cannot accept its data.
        ImportFailed = "import-failed" => "Follow the advice after the message."
            see "operating/import.md",
        /// Others held the lock for all of `--wait`.
        LockBusy = "lock-busy" => "See the holders with `warlock-admin locks`, or raise --wait.",
        /// The lock was lost or could not be renewed, so the program was stopped.
        LockLost = "lock-lost" => "Check what the program left unfinished. `warlock-admin locks` \
            shows the current holder.",
        /// The program that should run under the lock cannot be started.
        ProgramNotStarted = "program-not-started" => "Check the path and permissions of the \
            program after --. Shell syntax needs sh -c.",
    }
    "Reasons why warlockd does not start, or stops" {
        /// The address in the named setting is in use, or does not belong to this machine.
        CannotListen = "cannot-listen" => "Stop the process that uses the port, which may be this \
            node, or choose another address.",
        /// A file that a `tls` setting names cannot be read, or does not hold what it should.
        CertificateUnusable = "certificate-unusable" => "Correct the file or the setting, and \
            test it with `warlockd check-config`." see "operating/tls.md#use-your-own-certificates",
        /// The limit on open files does not cover the files that a node needs.
        OpenFilesLimit = "open-files-limit" => "Raise it with `ulimit -n`, or with `LimitNOFILE` \
            in the systemd unit."
            see "operating/capacity.md#open-files",
        /// The operating system refused a thread, a socket or another resource.
        SystemResources = "system-resources" => "Raise the limit that the message indicates, and \
            start the node again.",
        /// Another process has locked the data directory.
        DataDirInUse = "data-dir-in-use" => "Stop that node, or correct `data_dir`.",
        /// The node cannot write to its data directory.
        DataDirNotWritable = "data-dir-not-writable" => "Give the directory to the node's user \
            (`chown -R warlock DIR`) or mount it read-write. The systemd units can write only to \
            their own state directory: add any other `data_dir` to `ReadWritePaths=` with `sudo \
            systemctl edit warlockd`.",
        /// The data directory cannot be read, or does not fit the settings.
        DataDirUnusable = "data-dir-unusable" => "Follow the advice in the message."
            see "operating/troubleshooting.md",
        /// The first release wrote the data directory.
        NeedsMigration = "needs-migration" => "Run `warlockd migrate`."
            see "operating/upgrading.md#migrate-from-the-first-release",
        /// The cluster or the data needs a newer version than this node runs.
        NodeTooOld = "node-too-old" => "Upgrade this node." see "operating/upgrading.md",
        /// The node was removed. A removed member cannot use its data directory again.
        NodeRemoved = "node-removed" => "Add the machine as a new node, with an empty directory."
            see "operating/membership.md#add-a-node",
        /// The cluster refused this node's request to join, or the bootstrap cannot finish.
        NotAdmitted = "not-admitted" => "Check that the node's volume is mounted. Then follow the \
            advice in the message."
            see "operating/troubleshooting.md#starting-a-cluster",
        /// The node waits to found or join a cluster, and serves only its own machine until then.
        NoClusterYet = "no-cluster-yet" => "Run `warlock-admin` on the machine of the node.",
        /// A node's request to join has no join token, or one that is not valid.
        TokenRefused = "token-refused" => "Give the node a new token from `warlock-admin token \
            create`." see "operating/by-hand.md#join-tokens",
        /// The only voter is not at its recorded address, and serves no applications.
        Misplaced = "misplaced" => "Run `sudo warlock-admin readdress` on its machine."
            see "operating/membership.md#change-a-nodes-address",
        /// The only voter is a copy of a node that still runs, and serves no applications.
        CopiedNode = "copied-node" => "Stop one of them, or let the copy join as a new member.",
        /// The cluster is more open than the node's settings say, or cannot take an edit of them.
        SettingsConflict = "settings-conflict" => "Change the setting that the message names."
            see "operating/security.md#edit-a-setting",
        /// The node should join a cluster, but its data directory holds a one-node cluster from an
        /// earlier start.
        OwnCluster = "own-cluster" => "To join, move the directory aside and restart. To keep its \
            data, start without `--join`.",
        /// This node was restored, recovered or migrated, but the old cluster is still running, or
        /// another node was restored too.
        RivalCluster = "rival-cluster" => "Decide which cluster to keep, and stop the other one \
            permanently."
            see "operating/troubleshooting.md#two-clusters-have-the-same-origin",
        /// A write or sync of the log failed. The node stopped so that it confirms nothing that is
        /// not durable.
        LogWriteFailed = "log-write-failed" => "Fix the disk error in the message, and start the \
            node. If the directory was deleted, replace the node."
            see "operating/membership.md#replace-a-node-that-lost-its-data",
        /// The `engine` directory of the `disk` backend is unmounted, moved or damaged.
        EngineUnreadable = "engine-unreadable" => "A node with peers fetches the data from them. \
            Otherwise put the directory back, or restore a backup."
            see "operating/troubleshooting.md#the-engine-cannot-be-read",
        /// The disk of the `disk` backend is full or failing. No data is lost, and the node can
        /// still start with its previous backend.
        EngineWriteFailed = "engine-write-failed" => "Free space or repair the disk, then start \
            the node.",
        /// The backing Redis cannot be used, or `backend.kind` does not fit the data directory.
        BackendUnusable = "backend-unusable" => "Follow the advice in the message."
            see "operating/redis-backend.md",
    }
}

impl core::fmt::Display for ErrorCode {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.write_str(self.code())
    }
}
