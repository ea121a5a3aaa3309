//! What the function of a connection command gets, and what it returns.

use std::sync::Arc;

use warlock_paxos::{Instant, Span};
use warlock_resp::{ReplyWriter, Request, decimal};
use warlock_store::access::{Access, Account, Act, Change};
use warlock_store::{
    Args, CommandError, CommandSpec, ExportOptions, Glimpse, Settings, Transaction,
};

use super::migrate::Migrate;
use crate::access::openness::{Exposure, Openness};
use crate::api::jobs::Permit;
use crate::api::operations::Operation;
use crate::api::queries::Query;
use crate::api::shared::Shared;
use crate::api::worker::ConnectionId;
use crate::client::front::orders::Pause;
use crate::client::front::{Front, Pose};
use crate::client::state::ConnectionState;
use crate::client::state::agenda::Agenda;
use crate::client::state::tracking::Tracking;
use crate::client::state::transaction::Occasion;
use crate::client::worker::Turn;
use crate::client::worker::batcher::Batcher;
use crate::client::worker::subscribers::Subscribers;
use crate::scheduler::Demand;
use crate::status::Status;

/// One call of a connection command. The number of its arguments has been checked.
pub(super) struct Call<'a> {
    /// The arguments after the name of the command or subcommand.
    pub(super) args: Args<'a>,
    pub(super) reply: ReplyWriter<'a>,
    pub(super) connection: &'a mut ConnectionState,
    pub(super) node: NodeView<'a>,
    pub(super) subscribers: &'a mut Subscribers,
    pub(super) batcher: &'a mut Batcher,
    /// The whole request, including the name.
    pub(super) request: Request<'a>,
    /// The command, or the family of a subcommand.
    pub(super) spec: &'static CommandSpec,
}

impl Call<'_> {
    pub(super) fn ok(&mut self) -> Outcome {
        self.reply.simple("OK");
        DONE
    }

    pub(super) fn integer(&mut self, count: impl TryInto<i64>) -> Outcome {
        self.reply.integer(integer(count));
        DONE
    }

    pub(super) fn bulk(&mut self, bytes: impl AsRef<[u8]>) -> Outcome {
        self.reply.bulk(bytes.as_ref());
        DONE
    }

    /// Has the log apply `changes` for this command's user, and record `text` in the audit trail.
    pub(super) fn act(&self, text: String, changes: Vec<Change>) -> Outcome {
        if self.locks_out(&changes) {
            return Err(LOCKED_OUT.into());
        }
        let command = Some(self.spec.specific(&self.request).unwrap_or(self.spec).name.to_owned());
        let address = self.connection.client.peer().to_string();
        Ok(Next::Act(Box::new(Act { command, address, ..Act::of_node(text, changes) })))
    }

    /// Whether no administrator could log in on this node after these changes. In a transaction, an
    /// earlier command may create one, so only the state machine judges.
    fn locks_out(&self, changes: &[Change]) -> bool {
        let exposure = self.node.shared.exposure.get();
        let Some(exposure) = exposure.filter(|_| !self.is_being_queued()) else { return false };
        let before = self.node.access();
        let mut after = Access::clone(&before);
        for change in changes {
            // The state machine reports a change that is wrong.
            if let Change::Users(change) = change {
                _ = after.users.apply(change.clone());
            } else if let Change::Policy { name, value } = change {
                _ = after.policy.set(name, value.as_bytes());
            }
        }
        // Only the built-in certificates are known to name their user in every field.
        let keeps_field = before.policy.certificate_user == after.policy.certificate_user;
        let takes_certificates = exposure.takes_certificates && keeps_field;
        let later = Exposure { takes_certificates, ..exposure.clone() };
        Openness(&before).admits_administrator(exposure)
            && !Openness(&after).admits_administrator(&later)
    }

    /// The entry of the audit trail for a command that does not go through the log.
    pub(super) fn record(&self, text: String) -> Box<Act> {
        let access = self.node.shared.store.access();
        let user =
            access.users.acting(self.connection.login.user()).map_or("", Account::name).to_owned();
        let address = self.connection.client.peer().to_string();
        Box::new(Act { user, address, ..Act::of_node(text, Vec::new()) })
    }

    /// Ends a command that has replied, and puts it on record.
    pub(super) fn recorded(&self, text: String) -> Next {
        Next::Record(self.record(text))
    }

    /// Whether the command is part of a transaction that has been executed.
    pub(super) const fn is_in_transaction(&self) -> bool {
        matches!(self.connection.transaction.occasion, Occasion::Executed(_))
    }

    /// Whether the command is being queued, so that it may only return its act.
    pub(super) const fn is_being_queued(&self) -> bool {
        matches!(self.connection.transaction.occasion, Occasion::Queued)
    }

    /// Replies with a text for people.
    pub(super) fn text(&mut self, text: &str) -> Outcome {
        self.reply.verbatim("txt", text.as_bytes());
        DONE
    }
}

/// What a function returns. It must return an error before it writes a reply.
pub(super) type Outcome = Result<Next, CommandError>;

/// The reply is written, and nothing is left to do.
pub(super) const DONE: Outcome = Ok(Next::Continue);

/// What the connection does after the function has returned.
#[derive(Debug)]
pub(crate) enum Next {
    /// Takes the next request.
    Continue,
    /// Closes once its replies are sent.
    Close,
    /// Writes no reply, and runs the request again at this time.
    Retry(Instant),
    /// Runs the request again when there is memory for a reply of at least this many bytes. No
    /// function returns it: the caller does, after it has taken the reply back.
    AwaitRoom(usize),
    /// Ends its subscriptions, tracking and monitoring.
    Reset,
    /// Pauses the clients of the node.
    Pause(Pause),
    /// Cancels the `blocked` commands of killed connections, and possibly `closes` itself.
    Kill { blocked: Vec<ConnectionId>, closes: bool },
    /// Has all members carry out a query, then replies, and possibly `closes`.
    Query { query: Box<Query>, reply: OperationReply, closes: bool },
    /// Stops tracking keys.
    Untrack,
    /// Tracks keys once the log has confirmed it. The log gives the reply.
    Track(Box<Tracking>),
    /// Ends the blocked command of another connection. The log gives the reply.
    Unblock { connection: ConnectionId, is_error: bool },
    /// Carries out an administrative act. The log gives the reply.
    Act(Box<Act>),
    /// Sends an entry to the audit trail. The reply is written.
    Record(Box<Act>),
    /// The same, but if the log says `OK`, the client gets this secret text, which is not in it.
    Reveal { act: Box<Act>, reply: String },
    /// Registers these encoded keys of a `WATCH`. The log gives the reply.
    Watch(Vec<u8>),
    /// Executes a transaction. The log gives the reply.
    Execute { transaction: Transaction, agenda: Agenda, demand: Demand },
    /// Waits until so many followers hold the writes, then replies.
    AwaitReplicas { replicas: u64, deadline: Option<Instant>, reply: ReplicasReply },
    /// Has the host carry out an operation, then replies. A success is put on `record`.
    Operate { operation: Operation, reply: OperationReply, record: Option<Box<Act>> },
    /// Sends a new snapshot as an RDB file, puts that on `record`, and closes.
    Export { options: ExportOptions, takes_mark: bool, permit: Permit, record: Box<Act> },
    /// Moves or copies keys to another server, then replies.
    Migrate(Migrate),
}

/// Writes the reply, given the number of followers that hold the writes.
pub(crate) type ReplicasReply = fn(u64, &mut ReplyWriter<'_>);

/// Writes the reply, given the result of a successful operation.
pub(crate) type OperationReply = fn(&[u8], &mut ReplyWriter<'_>);

/// What a connection command can see of its node.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NodeView<'a> {
    /// Limits, identity, clients and statistics.
    pub(crate) front: &'a Front,
    /// The store, and what the host publishes.
    pub(crate) shared: &'a Shared,
    /// When the worker's turn began.
    pub(crate) now: Instant,
    pub(crate) is_loading: bool,
    /// In a transaction: the state at the place of the command.
    pub(crate) glimpse: Option<&'a Glimpse>,
}

impl<'a> NodeView<'a> {
    pub(crate) fn of(turn: &'a Turn) -> Self {
        let is_loading = turn.conditions.is_loading();
        Self { front: &turn.front, shared: &turn.shared, now: turn.now, is_loading, glimpse: None }
    }

    /// The cluster settings.
    pub(super) fn settings(self) -> Settings {
        self.glimpse.map_or_else(|| self.shared.store.settings(), |it| it.settings.clone())
    }

    /// The users and the security policy.
    pub(super) fn access(self) -> Arc<Access> {
        self.glimpse.map_or_else(|| self.shared.store.access(), |it| Arc::clone(&it.access))
    }

    /// How many keys a database has, and how many of them have a deadline.
    pub(super) fn key_counts(self, database: u8) -> (u64, u64) {
        match self.glimpse.and_then(|it| it.key_counts.as_ref()) {
            Some(counts) => counts[usize::from(database)],
            None => {
                let counts = self.shared.store.statistics().databases[usize::from(database)];
                (counts.keys, counts.expiring)
            }
        }
    }

    /// The cluster as the host last described it.
    pub(crate) fn status(self) -> Arc<Status> {
        Arc::clone(&self.shared.status.lock())
    }

    /// Bytes that the data may take: the limit of the cluster, or else that of this node. As in
    /// Redis, 0 means no limit.
    pub(super) fn memory_max(self) -> u64 {
        self.settings().memory_limit(self.front.limits.data).unwrap_or(0)
    }

    /// Whether clients are told that this node is the master.
    pub(super) fn poses_as_master(self) -> bool {
        let status = self.status();
        status.master == Some(status.local) || self.front.identity.pose.is_one_server()
    }

    /// The `redis_mode` that clients are told.
    pub(super) fn mode(self) -> &'static str {
        if self.front.identity.pose == Pose::Cluster { "cluster" } else { "standalone" }
    }

    /// The last slot that this node has applied.
    pub(super) fn applied(self) -> u64 {
        self.shared.store.next_slot().saturating_sub(1)
    }
}

const LOCKED_OUT: &str = "ERR this would leave no user who can log in and run ACL SETUSER: create \
                          another administrator first. Nothing was changed";

pub(super) const SYNTAX: CommandError = CommandError::refused("ERR syntax error");

/// Parses a timeout in milliseconds.
pub(super) fn parse_timeout(text: &[u8]) -> Result<Span, CommandError> {
    let timeout = decimal::parse(text).ok_or("ERR timeout is not an integer or out of range")?;
    Ok(Span::from_millis(u64::try_from(timeout).map_err(|_| "ERR timeout is negative")?))
}

/// A count as a RESP integer.
pub(super) fn integer(count: impl TryInto<i64>) -> i64 {
    count.try_into().unwrap_or(i64::MAX)
}

/// An argument as an error reply repeats it.
pub(super) fn shown(word: &[u8]) -> String {
    String::from_utf8_lossy(word).replace(['\r', '\n'], " ")
}
