//! The settings of one connection, which connection commands read and change.

pub(super) mod agenda;
pub(super) mod login;
pub(super) mod origin;
pub(super) mod tracking;
pub(super) mod transaction;
pub(super) mod watch;

use std::borrow::Cow;
use std::sync::Arc;

use warlock_paxos::Instant;
use warlock_resp::{Protocol, Request};
use warlock_store::entry::User;
use warlock_store::entry::{Caller, ConnectionId};
use warlock_store::{CommandSpec, Reader};

use self::login::Login;
use self::tracking::{Mode, Tracking};
use self::transaction::TransactionState;
use super::front::registry::{Client, Mark, Marks, Summary};
use super::worker::tracked_keys::TrackedKeys;
use crate::access::logins::Logins;

/// The number of databases of a cluster.
pub(super) const DATABASES: u8 = 16;

/// What a client has selected, enabled and begun on its connection.
#[derive(Debug)]
pub(crate) struct ConnectionState {
    pub(super) id: ConnectionId,
    /// What other connections can see of this one.
    pub(super) client: Arc<Client>,
    pub(super) login: Login,
    /// A master has confirmed the users for the login that is running.
    pub(super) has_proof: bool,
    pub(super) protocol: Protocol,
    /// The selected database, below [`DATABASES`].
    pub(super) database: u8,
    command: &'static str,
    pub(super) reads: ReadLevel,
    pub(super) replies: Replies,
    pub(super) transaction: TransactionState,
    /// The numbers of subscribed channels, patterns and shard channels.
    pub(super) subscriptions: [usize; 3],
    pub(super) tracking: Option<Box<Tracking>>,
    pub(super) is_monitor: bool,
    pub(super) watch: Option<Box<watch::Watch>>,
    /// The user who has sent `SESSION.WATCH`.
    pub(super) stream_user: Option<User>,
    /// The switches `CLIENT NO-EVICT` and `CLIENT NO-TOUCH`.
    pub(super) marks: Marks,
    /// The connection is over the connection limit, and may run only connection commands.
    pub(super) is_spare: bool,
    /// It gets an error reply when the node has to end its wait or its subscriptions.
    pub(super) wants_close_reason: bool,
    pub(super) sync: SyncOptions,
}

/// What a client has told with `REPLCONF` and `PSYNC` about the `SYNC` that follows.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct SyncOptions {
    /// It takes a mark behind the file in place of a length before it.
    pub(super) takes_mark: bool,
    pub(super) is_functions_only: bool,
    /// It expects the later writes too.
    pub(super) is_replica: bool,
}

impl ConnectionState {
    pub(super) fn new(client: Arc<Client>, login: Login) -> Self {
        Self {
            id: client.connection(),
            client,
            login,
            has_proof: false,
            protocol: Protocol::Resp2,
            database: 0,
            command: "",
            reads: ReadLevel::Linearizable,
            replies: Replies::All,
            transaction: TransactionState::default(),
            subscriptions: [0; 3],
            tracking: None,
            is_monitor: false,
            watch: None,
            stream_user: None,
            marks: Marks::default(),
            is_spare: false,
            wants_close_reason: false,
            sync: SyncOptions::default(),
        }
    }

    /// How stale a read with this command may be. A guard ignores `READONLY`.
    pub(super) fn level_for(&self, spec: &CommandSpec) -> ReadLevel {
        if spec.is_guard() { ReadLevel::Linearizable } else { self.reads }
    }

    /// Whether the connection gets changes by `WARLOCK WATCH` or `SESSION.WATCH`.
    pub(super) const fn is_watching(&self) -> bool {
        self.watch.is_some() || self.stream_user.is_some()
    }

    /// Whether the client is one of Warlock's libraries.
    pub(super) fn is_own_client(&self) -> bool {
        self.client.names().library.starts_with("warlock-")
    }

    /// Remembers the last command, for `CLIENT LIST`.
    pub(super) fn note_command(&mut self, spec: &'static CommandSpec, request: Request<'_>) {
        self.command = spec.specific(&request).unwrap_or(spec).name;
    }

    /// The same for a command whose subcommand is known.
    pub(super) const fn note_named(&mut self, spec: &CommandSpec) {
        self.command = spec.name;
    }

    /// Replaces the tracking options; `None` turns tracking off.
    pub(super) fn track(&mut self, tracking: Option<Box<Tracking>>, tracked: &mut TrackedKeys) {
        let id = self.id;
        for prefix in self.tracking.iter().flat_map(|old| &old.prefixes) {
            tracked.remove_prefix(prefix, id);
        }
        for prefix in tracking.iter().flat_map(|new| &new.prefixes) {
            tracked.add_prefix(prefix.clone(), id);
        }
        self.tracking = tracking;
    }

    pub(super) const fn caller(&self) -> Caller {
        Caller { connection: self.id, protocol: self.protocol }
    }

    /// The connection that gets the invalidations of this one.
    pub(super) fn listener(&self) -> ConnectionId {
        let redirect = self.tracking.as_ref().and_then(|it| it.redirect.as_ref());
        redirect.map_or(self.id, |client| client.connection())
    }

    /// Whether the keys of the next read are tracked.
    pub(super) fn tracks_next(&self) -> bool {
        self.tracking.as_ref().is_some_and(|tracking| tracking.tracks_next())
    }

    /// Lets other connections see who this one is.
    pub(super) fn publish_login(&self) {
        let login = &self.login;
        let user = (!login.is_anonymous()).then(|| login.name().to_owned());
        self.client.move_seat(login.user());
        self.client.rename(|names| {
            (names.user, names.password) = (user, login.password());
            (names.is_tls, names.is_shared) = (login.origin().is_tls, login.origin().is_shared);
        });
    }

    /// Publishes a login that the client has just made, and records the use of an old password.
    pub(super) fn publish_new_login(&self, logins: &Logins, now: Instant) {
        self.publish_login();
        if let Some((account, password)) = self.login.account().zip(self.login.password()) {
            logins.old_passwords.note(account, password, self.client.peer().ip(), now);
        }
    }

    /// What others can see of the connection, brought up to date while a command of it runs.
    pub(super) fn published(&self) -> &Client {
        self.client.publish_summary(self.summary(false));
        &self.client
    }

    /// What `CLIENT LIST` shows of these settings.
    pub(super) fn summary(&self, is_blocked: bool) -> Summary {
        let Self { command, database, protocol, subscriptions, .. } = *self;
        let tracking = self.tracking.as_deref();
        let marks = self
            .marks
            .with(Mark::Monitor, self.is_monitor)
            .with(Mark::ReadOnly, self.reads != ReadLevel::Linearizable)
            .with(Mark::Broadcast, tracking.is_some_and(|it| it.mode == Mode::Broadcast))
            .with(Mark::BrokenRedirect, tracking.is_some_and(Tracking::is_broken));
        Summary {
            command,
            database,
            protocol,
            subscriptions,
            redirection: self.redirection(),
            queued: self.transaction.queued(),
            watched: self.transaction.watched(),
            is_blocked,
            marks,
        }
    }

    /// The id of the client that gets the invalidations: 0 for this one, -1 without tracking.
    pub(super) fn redirection(&self) -> i64 {
        let Some(tracking) = &self.tracking else { return -1 };
        tracking.redirect.as_ref().map_or(0, |it| i64::try_from(it.id()).unwrap_or(i64::MAX))
    }

    /// The handle through which this connection reads `store`.
    #[inline]
    pub(super) fn reader<'s>(&self, store: &'s Reader) -> Cow<'s, Reader> {
        if self.marks.has(Mark::NoTouch) {
            Cow::Owned(store.without_uses())
        } else {
            Cow::Borrowed(store)
        }
    }

    pub(super) fn is_subscribed(&self) -> bool {
        self.subscriptions != [0; 3]
    }

    /// Whether the client could not tell a reply from a message, because RESP2 has no pushes.
    pub(super) fn is_resp2_subscriber(&self) -> bool {
        self.protocol == Protocol::Resp2 && self.is_subscribed()
    }
}

/// How stale the reads of a connection may be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReadLevel {
    /// Not at all: a read sees every write that was acknowledged before it arrived.
    Linearizable,
    /// Up to the length of the lease in force (`READONLY`), unless the node has been the master
    /// during the connection.
    Bounded,
    /// As stale as this node's state is (`READONLY ANY`).
    Any,
}

/// Which replies a client wants (`CLIENT REPLY`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Replies {
    All,
    None,
    /// All but the reply to the next command.
    SkipNext,
    /// All but the reply to the command that is running.
    Skip,
}

impl Replies {
    /// A command is about to be answered.
    pub(super) fn begin(&mut self) {
        if *self == Self::SkipNext {
            *self = Self::Skip;
        }
    }

    /// The command will be answered later instead.
    pub(super) fn postpone(&mut self) {
        if *self == Self::Skip {
            *self = Self::SkipNext;
        }
    }

    /// The command was answered. Returns whether the client wants the reply.
    pub(super) fn end(&mut self) -> bool {
        let is_wanted = matches!(self, Self::All | Self::SkipNext);
        if *self == Self::Skip {
            *self = Self::All;
        }
        is_wanted
    }
}
