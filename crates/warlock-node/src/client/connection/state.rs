//! What a connection is set to, and the commands that concern it or the node and not the data.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use warlock_paxos::Span;
use warlock_resp::{Protocol, ReplyWriter, Request};
use warlock_store::entry::{ConnectionId, User};
use warlock_store::{Bond, Class, CommandSpec, ConnectionCommand, Reader};

use crate::client::commands::acl as users;
use crate::client::commands::client;
use crate::client::commands::config as parameters;
use crate::client::commands::discovery;
use crate::client::commands::info;
use crate::client::commands::memory;
use crate::client::commands::server;
use crate::client::commands::slow_log;
use crate::client::commands::topology;
use crate::client::connection::output::Output;
use crate::client::connection::tracking::Tracking;
use crate::client::connection::transaction::{self, Transactions};
use crate::client::worker::Turn;
use crate::client::worker::registry::{Client, Standing};

/// Settings of one connection.
#[derive(Debug)]
pub(crate) struct Session {
    /// What others see of this connection.
    pub(crate) client: Arc<Client>,
    /// Protocol of replies.
    pub(crate) protocol: Protocol,
    /// Selected database, below [`DATABASES`].
    pub(crate) database: u8,
    /// Whether the client may run commands on data. True from the start while there are no
    /// passwords.
    pub(crate) authenticated: bool,
    /// The last command, as the command table spells it.
    pub(crate) command: &'static str,
    /// How old the state may be that reads show.
    pub(crate) reads: ReadLevel,
    /// Which replies the client wants.
    pub(crate) replies: Replies,
    pub(crate) transactions: Transactions,
    /// In whose name its commands are executed.
    pub(crate) user: User,
    /// How many channels, patterns and shard channels it listens to.
    pub(crate) subscriptions: [usize; 3],
    pub(crate) tracking: Option<Box<Tracking>>,
    pub(crate) is_monitor: bool,
}

/// How old the state may be that the reads of a connection show.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReadLevel {
    /// Not at all: every read sees what was acknowledged before it came.
    Linearizable,
    /// As old as [`Limits::staleness`](crate::client::limits::Limits::staleness) (`READONLY`).
    Bounded,
    /// As old as this node's copy is (`READONLY ANY`).
    Any,
}

/// Which replies a client wants (`CLIENT REPLY`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Replies {
    /// All.
    All,
    /// None, until it says otherwise.
    None,
    /// All but that to the next command.
    SkipNext,
    /// All but that to the command that is being run.
    Skip,
}

impl Replies {
    /// A command is about to be answered.
    pub(crate) fn begin(&mut self) {
        if *self == Self::SkipNext {
            *self = Self::Skip;
        }
    }

    /// The command was not answered: it will be later.
    pub(crate) fn postpone(&mut self) {
        if *self == Self::Skip {
            *self = Self::SkipNext;
        }
    }

    /// The command was answered. Says whether the client wants the reply.
    pub(crate) fn end(&mut self) -> bool {
        let is_wanted = matches!(self, Self::All | Self::SkipNext);
        if *self == Self::Skip {
            *self = Self::All;
        }
        is_wanted
    }
}

/// What follows after a command.
#[derive(Debug)]
pub(crate) enum After {
    /// The next command.
    Continue,
    /// Nothing: the connection closes when its replies are out.
    Close,
    /// The connection stops to listen.
    Reset,
    /// There is no reply yet: the log gives it.
    Ask(Wish),
}

/// What a command about the connection or the cluster wants of the log.
#[derive(Debug)]
pub(crate) enum Wish {
    /// To be told of changes, and then to track keys so.
    Track(Box<Tracking>),
    /// To end the wait of another connection of this node.
    Unblock { connection: ConnectionId, is_error: bool },
    /// These changes of the settings of the cluster.
    Configure(Vec<u8>),
}

impl Session {
    pub(crate) fn new(client: Arc<Client>) -> Self {
        Self {
            client,
            protocol: Protocol::Resp2,
            database: 0,
            authenticated: true,
            command: "",
            reads: ReadLevel::Linearizable,
            replies: Replies::All,
            transactions: Transactions::default(),
            user: User::DEFAULT,
            subscriptions: [0; 3],
            tracking: None,
            is_monitor: false,
        }
    }

    /// Publishes settings, for a client that is about to look at itself.
    pub(crate) fn publish(&self) {
        self.client.publish_standing(self.standing(false));
    }

    /// What others may see of it.
    pub(crate) fn standing(&self, is_parked: bool) -> Standing {
        let Self { command, database, protocol, subscriptions, is_monitor, .. } = *self;
        let redirection = self.redirection();
        Standing { command, database, protocol, subscriptions, redirection, is_parked, is_monitor }
    }

    pub(crate) fn is_subscribed(&self) -> bool {
        self.subscriptions != [0; 3]
    }

    /// Whether a reply could not be told from a message: RESP2 has no pushes.
    fn only_listens(&self) -> bool {
        self.protocol == Protocol::Resp2 && self.is_subscribed()
    }

    /// Remembers the last command, for `CLIENT LIST`.
    pub(crate) fn note(&mut self, spec: &'static CommandSpec, request: Request<'_>) {
        self.command = specific(spec, request).name;
    }
}

/// Finds the command, and refuses what may not run at all.
///
/// # Errors
/// The text of the error reply, without the leading `-`.
pub(crate) fn check(
    session: &Session,
    request: Request<'_>,
    store: &Reader,
    loading: bool,
) -> Result<&'static CommandSpec, String> {
    let spec = store.check(&request)?;
    if !session.authenticated && !spec.has_flag("no_auth") {
        return Err("NOAUTH Authentication required.".to_owned());
    }
    if session.only_listens() && !suits_subscribers(spec, request) {
        return Err(format!(
            "ERR Can't execute '{}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET \
             are allowed in this context",
            specific(spec, request).name
        ));
    }
    let needs_data = || {
        !matches!(spec.class_of(&request), Class::Connection(_))
            || !specific(spec, request).has_flag("loading")
    };
    if loading && needs_data() {
        return Err(LOADING.to_owned());
    }
    Ok(spec)
}

fn suits_subscribers(spec: &CommandSpec, request: Request<'_>) -> bool {
    use ConnectionCommand::{Ping, Quit, Reset};
    matches!(spec.class, Class::Connection(Ping | Quit | Reset))
        || spec.bond(&request) == Some(Bond::Listens)
}

/// Runs a command of class [`Class::Connection`] that needs nothing but this node.
pub(crate) fn run(
    session: &mut Session,
    turn: &mut Turn,
    spec: &'static CommandSpec,
    request: Request<'_>,
    output: &mut Output,
) -> After {
    let out = output.buffer();
    let ends_transaction = matches!(
        spec.class,
        Class::Connection(
            ConnectionCommand::Discard | ConnectionCommand::Reset | ConnectionCommand::Quit
        )
    );
    if session.has_transaction() && !ends_transaction {
        let mut reply = ReplyWriter::new(out, session.protocol);
        transaction::gather(session, spec, request, turn, &mut reply);
        return After::Continue;
    }
    let Class::Connection(command) = spec.class_of(&request) else {
        unreachable!("{} is executed by replicas", spec.name)
    };
    if command == ConnectionCommand::Hello {
        return hello(session, turn, request, out);
    }
    if command == ConnectionCommand::Reset {
        reset(session);
    }
    let mut reply = ReplyWriter::new(out, session.protocol);
    answer(session, turn, (spec, command), request, &mut reply)
}

fn answer(
    session: &mut Session,
    turn: &mut Turn,
    (spec, command): (&'static CommandSpec, ConnectionCommand),
    request: Request<'_>,
    reply: &mut ReplyWriter<'_>,
) -> After {
    match command {
        ConnectionCommand::Ping => ping(session, request, reply),
        ConnectionCommand::Echo => reply.bulk(&request[1]),
        ConnectionCommand::Select => select(session, request, reply),
        ConnectionCommand::Auth => auth(session, request, reply),
        ConnectionCommand::Reset => {
            reply.simple("RESET");
            return After::Reset;
        }
        ConnectionCommand::Monitor => monitor(session, turn, reply),
        ConnectionCommand::ReadOnly => read_only(session, request, reply),
        ConnectionCommand::ReadWrite => {
            session.reads = ReadLevel::Linearizable;
            reply.simple("OK");
        }
        ConnectionCommand::Client => return client::run(session, turn, spec, request, reply),
        ConnectionCommand::Command => warlock_store::command_reply(&request, reply),
        ConnectionCommand::Config => return parameters::run(turn, request, reply),
        ConnectionCommand::Acl => users::run(request, reply),
        ConnectionCommand::LastSave => server::last_save(turn, reply),
        ConnectionCommand::BgSave => server::save(turn, request, reply),
        ConnectionCommand::BgRewriteAof => server::rewrite_log(turn, reply),
        ConnectionCommand::Latency => server::latency(request, reply),
        ConnectionCommand::Lolwut => server::lolwut(turn, reply),
        ConnectionCommand::Memory => memory::run(turn, request, reply),
        ConnectionCommand::Module => server::module(turn, request, reply),
        ConnectionCommand::SlowLog => slow_log::run(&turn.front, request, reply),
        ConnectionCommand::Debug => reply.error(server::NO_DEBUG),
        ConnectionCommand::Shutdown => reply.error(server::NO_SHUTDOWN),
        ConnectionCommand::Asking => reply.simple("OK"),
        ConnectionCommand::Cluster => discovery::cluster(session, turn, spec, request, reply),
        ConnectionCommand::Sentinel => discovery::sentinel(turn, spec, request, reply),
        ConnectionCommand::Info => info::run(turn, request, reply),
        ConnectionCommand::Role => topology::role(turn, reply),
        ConnectionCommand::Warlock => topology::run(turn, request, reply),
        ConnectionCommand::Quit => {
            reply.simple("OK");
            return After::Close;
        }
        ConnectionCommand::Multi
        | ConnectionCommand::Discard
        | ConnectionCommand::Watch
        | ConnectionCommand::Unwatch => {
            transaction::run(session, turn, command, request, reply);
        }
        ConnectionCommand::Hello
        | ConnectionCommand::Wait
        | ConnectionCommand::WaitAof
        | ConnectionCommand::Save
        | ConnectionCommand::Exec => {
            reply.error("ERR command is not available on this connection");
        }
    }
    After::Continue
}

/// The arguments of `WAIT` and `WAITAOF`: how many followers, and how long to wait, with zero for
/// ever.
///
/// # Errors
/// The text of the error reply, without the leading `-`.
pub(crate) fn parse_wait(request: Request<'_>) -> Result<(u64, Span), &'static str> {
    if request.len() == WAITAOF_LENGTH {
        let local = parse_integer(&request[1]).ok_or(NOT_AN_INTEGER)?;
        if !(0..=1).contains(&local) {
            return Err("ERR value is out of range, must be between 0 and 1");
        }
        let replicas = parse_integer(&request[2]).ok_or(NOT_AN_INTEGER)?;
        let replicas = u64::try_from(replicas);
        let replicas = replicas.map_err(|_| "ERR value is out of range, must be positive")?;
        return Ok((replicas, parse_timeout(&request[3])?));
    }
    let replicas = parse_integer(&request[1]).ok_or(NOT_AN_INTEGER)?;
    // A count below zero is reached at once, as in Redis.
    Ok((u64::try_from(replicas).unwrap_or(0), parse_timeout(&request[2])?))
}

/// Words of `WAITAOF`, which says first whether this node counts: it always does.
const WAITAOF_LENGTH: usize = 4;

/// A timeout in milliseconds.
///
/// # Errors
/// The text of the error reply, without the leading `-`.
pub(crate) fn parse_timeout(text: &[u8]) -> Result<Span, &'static str> {
    let timeout = parse_integer(text).ok_or("ERR timeout is not an integer or out of range")?;
    let milliseconds = u64::try_from(timeout).map_err(|_| "ERR timeout is negative")?;
    Ok(Span::from_millis(milliseconds))
}

/// The integer that `text` spells, as strictly as Redis reads it.
pub(crate) fn parse_integer(text: &[u8]) -> Option<i64> {
    warlock_resp::decimal::parse(text)
}

/// The subcommand's entry of the command table, or the command's if it has none.
pub(crate) fn specific(spec: &'static CommandSpec, request: Request<'_>) -> &'static CommandSpec {
    spec.specific(&request).unwrap_or(spec)
}

fn monitor(session: &mut Session, turn: &mut Turn, reply: &mut ReplyWriter<'_>) {
    if turn.monitors.insert(session.client.connection()) {
        turn.front.monitors.fetch_add(1, Ordering::Relaxed);
    }
    session.is_monitor = true;
    reply.simple("OK");
}

fn ping(session: &Session, request: Request<'_>, reply: &mut ReplyWriter<'_>) {
    match (request.len(), request.arg(1)) {
        (1 | 2, message) if session.only_listens() => {
            reply.array(2);
            reply.bulk(b"pong");
            reply.bulk(message.unwrap_or_default());
        }
        (_, None) => reply.simple("PONG"),
        (2, Some(message)) => reply.bulk(message),
        (_, Some(_)) => reply.error("ERR wrong number of arguments for 'ping' command"),
    }
}

fn select(session: &mut Session, request: Request<'_>, reply: &mut ReplyWriter<'_>) {
    match warlock_store::parse_database(&request[1]) {
        Ok(database) => {
            session.database = database;
            reply.simple("OK");
        }
        Err(text) => reply.error(text),
    }
}

fn reset(session: &mut Session) {
    session.protocol = Protocol::Resp2;
    session.database = 0;
    session.reads = ReadLevel::Linearizable;
    if session.replies != Replies::Skip {
        session.replies = Replies::All;
    }
    session.forget_transaction();
    session.client.rename(|names| names.name.clear());
}

fn read_only(session: &mut Session, request: Request<'_>, reply: &mut ReplyWriter<'_>) {
    session.reads = match request.arg(1) {
        None => ReadLevel::Bounded,
        Some(word) if request.len() == 2 && word.eq_ignore_ascii_case(b"ANY") => ReadLevel::Any,
        Some(_) => return reply.error("ERR syntax error. READONLY takes nothing, or ANY"),
    };
    reply.simple("OK");
}

fn auth(session: &mut Session, request: Request<'_>, reply: &mut ReplyWriter<'_>) {
    match (request.len(), request.arg(1)) {
        (2, _) => reply.error(
            "ERR AUTH <password> called without any password configured for the default user. \
             Are you sure your configuration is correct?",
        ),
        (3, Some(user)) if authenticates(user) => {
            session.authenticated = true;
            reply.simple("OK");
        }
        (3, _) => reply.error(WRONG_PASSWORD),
        _ => reply.error("ERR syntax error"),
    }
}

/// Whether `user` may log in: there is only `default`, and it has no password, so any is right.
fn authenticates(user: &[u8]) -> bool {
    user == b"default"
}

/// What `HELLO` asks for.
#[derive(Default)]
struct Greeting {
    protocol: Option<Protocol>,
    /// Whether the user may log in, if one was named.
    login: Option<bool>,
    name: Option<String>,
}

fn parse_greeting(request: Request<'_>, turn: &Turn) -> Result<Greeting, String> {
    let mut greeting = Greeting::default();
    let mut words = request.args().skip(1);
    if let Some(version) = words.next() {
        greeting.protocol = Some(match parse_integer(version) {
            Some(2) => Protocol::Resp2,
            Some(3) => Protocol::Resp3,
            Some(_) => return Err("NOPROTO unsupported protocol version".to_owned()),
            None => {
                return Err("ERR Protocol version is not an integer or out of range".to_owned());
            }
        });
    }
    while let Some(word) = words.next() {
        if word.eq_ignore_ascii_case(b"AUTH") && words.len() >= 2 {
            let user = words.next().unwrap_or_default();
            greeting.login = Some(authenticates(user));
            words.next();
        } else if word.eq_ignore_ascii_case(b"SETNAME") && words.len() >= 1 {
            greeting.name = Some(client::parse_name(
                words.next().unwrap_or_default(),
                "Client names",
                turn.front.limits.name_length,
            )?);
        } else {
            let word = String::from_utf8_lossy(word);
            return Err(format!("ERR Syntax error in HELLO option '{word}'"));
        }
    }
    if greeting.login == Some(false) {
        return Err(WRONG_PASSWORD.to_owned());
    }
    Ok(greeting)
}

fn hello(session: &mut Session, turn: &Turn, request: Request<'_>, out: &mut Vec<u8>) -> After {
    let greeting = match parse_greeting(request, turn) {
        Ok(greeting) => greeting,
        Err(text) => {
            ReplyWriter::new(out, session.protocol).error(&text);
            return After::Continue;
        }
    };
    session.authenticated |= greeting.login.is_some();
    if !session.authenticated {
        ReplyWriter::new(out, session.protocol).error(
            "NOAUTH HELLO must be called with the client already authenticated, otherwise the \
             HELLO <proto> AUTH <user> <pass> option can be used to authenticate the client and \
             select the RESP protocol version at the same time",
        );
        return After::Continue;
    }
    if let Some(name) = greeting.name {
        session.client.rename(|names| names.name = name);
    }
    session.protocol = greeting.protocol.unwrap_or(session.protocol);
    let mut reply = ReplyWriter::new(out, session.protocol);
    reply.map(7);
    reply.bulk(b"server");
    reply.bulk(b"redis");
    reply.bulk(b"version");
    reply.bulk(info::REDIS_VERSION.as_bytes());
    reply.bulk(b"proto");
    reply.integer(match session.protocol {
        Protocol::Resp2 => 2,
        Protocol::Resp3 => 3,
    });
    reply.bulk(b"id");
    reply.integer(i64::try_from(session.client.id()).unwrap_or(i64::MAX));
    reply.bulk(b"mode");
    reply.bulk(topology::mode(turn).as_bytes());
    reply.bulk(b"role");
    reply.bulk(if topology::poses_as_master(turn) { b"master" } else { b"replica" });
    reply.bulk(b"modules");
    server::list_modules(turn, &mut reply);
    After::Continue
}

/// Databases of a cluster.
pub(crate) const DATABASES: u8 = 16;

/// The refusal of commands on data while the node recovers, or lacks what others have decided.
/// Clients retry it by themselves.
pub(crate) const LOADING: &str =
    "LOADING this node does not have all data yet: try again, or use another node";

pub(crate) const NOT_AN_INTEGER: &str = "ERR value is not an integer or out of range";
const WRONG_PASSWORD: &str = "WRONGPASS invalid username-password pair or user is disabled.";

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, SocketAddr};

    use warlock_paxos::Instant;
    use warlock_resp::{Progress, RequestLimits, RequestParser, RequestSpans};

    use super::*;

    fn checked(session: &Session, line: &str) -> Result<&'static str, String> {
        let mut spans = RequestSpans::default();
        let input = format!("{line}\r\n");
        let mut parser = RequestParser::new(RequestLimits::AUTHENTICATED);
        let progress = parser.parse(input.as_bytes(), &mut spans);
        assert!(matches!(progress, Ok(Progress::Complete { .. })), "{line}");
        check(session, spans.request(input.as_bytes()), &warlock_store::new(1).1, false)
            .map(|spec| spec.name)
    }

    #[test]
    fn strangers_may_only_introduce_themselves() {
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, 1));
        let client = Client::new(1, address, address, 0, Instant::from_nanos(0));
        let mut session = Session::new(Arc::new(client));
        session.authenticated = false;
        for line in ["HELLO 3", "AUTH x", "QUIT", "RESET"] {
            assert!(checked(&session, line).is_ok(), "{line}");
        }
        for line in ["GET k", "SET k v", "PING", "CLIENT LIST", "INFO", "WARLOCK READY"] {
            let refusal = Err("NOAUTH Authentication required.".to_owned());
            assert_eq!(checked(&session, line), refusal, "{line}");
        }
        session.authenticated = true;
        assert_eq!(checked(&session, "GET k"), Ok("get"));
    }
}
