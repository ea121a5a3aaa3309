//! Commands that test or set up the connection itself.

use warlock_resp::{Protocol, decimal};
use warlock_store::CommandError;

use super::call::{Call, DONE, Next, Outcome, integer};
use super::client::parse_name;
use super::login::log_in;
use super::passes;
use super::row::{Kind, Row, command};
use super::server::module_list;
use crate::client::front::registry::Marks;
use crate::client::state::login::Bar;
use crate::client::state::{ReadLevel, Replies};
use crate::status::Role;

pub(super) const GREETING: &str = "noscript loading stale fast no_auth allow_busy";

const HELLO_WITHOUT_LOGIN: &str = "NOAUTH HELLO must be called with the client already \
    authenticated, otherwise the HELLO <proto> AUTH <user> <pass> option can be used to \
    authenticate the client and select the RESP protocol version at the same time";

#[rustfmt::skip]
pub(super) const COMMANDS: &[Row] = &[
    command("ping", -1, ping, "fast", "connection")
        .kind(Kind::Joining).for_subscribers().immediate()
        .tips("request_policy:all_shards response_policy:all_succeeded")
        .docs("1.0.0", "O(1)", "Ping the server").usage("[message]"),
    command("echo", 2, echo, "loading stale fast", "connection").immediate()
        .docs("1.0.0", "O(1)", "Echo the given string").usage("message"),
    command("readonly", -1, read_only, "loading stale fast", "cluster").categories("connection")
        .docs("3.0.0", "O(1)", "Let reads of this connection show a state that may be old")
        .usage("[ANY]"),
    command("readwrite", 1, read_write, "loading stale fast", "cluster").categories("connection")
        .docs("3.0.0", "O(1)", "End what READONLY began"),
    command("select", 2, select, "loading stale fast", "connection").immediate()
        .docs("1.0.0", "O(1)", "Change the selected database for the current connection")
        .usage("index"),
    command("hello", -1, hello, GREETING, "connection").kind(Kind::Greeting)
        .docs("6.0.0", "O(1)", "Choose the protocol, and perhaps log in")
        .usage("[protover [AUTH username password] [SETNAME clientname] [IDENTIFY library]]"),
    command("quit", -1, quit, GREETING, "connection")
        .kind(Kind::Preparatory).kind(Kind::Joining).never_queued().for_subscribers()
        .docs("1.0.0", "O(1)", "Close the connection"),
    command("reset", 1, reset, GREETING, "connection")
        .kind(Kind::Preparatory).never_queued().for_subscribers()
        .docs("6.2.0", "O(1)", "Reset the connection"),
];

fn ping(call: &mut Call<'_>) -> Outcome {
    let message = call.args.next().ok();
    if !call.args.is_empty() {
        return Err(CommandError::Arity);
    }
    match message {
        _ if call.connection.is_resp2_subscriber() => {
            call.reply.array(2);
            call.reply.bulk(b"pong");
            call.reply.bulk(message.unwrap_or_default());
        }
        Some(message) => call.reply.bulk(message),
        None => call.reply.simple("PONG"),
    }
    DONE
}

fn echo(call: &mut Call<'_>) -> Outcome {
    let message = call.args.next()?;
    call.bulk(message)
}

fn read_only(call: &mut Call<'_>) -> Outcome {
    let is_any = call.args.takes("ANY");
    call.args.end().map_err(|_| "ERR syntax error. READONLY takes nothing, or ANY")?;
    call.connection.reads = if is_any { ReadLevel::Any } else { ReadLevel::Bounded };
    call.ok()
}

fn read_write(call: &mut Call<'_>) -> Outcome {
    call.connection.reads = ReadLevel::Linearizable;
    call.ok()
}

fn select(call: &mut Call<'_>) -> Outcome {
    call.connection.database = warlock_store::parse_database(call.args.next()?)?;
    call.ok()
}

fn hello(call: &mut Call<'_>) -> Outcome {
    let protocol = match call.args.next().ok().map(decimal::parse) {
        None => call.connection.protocol,
        Some(Some(2)) => Protocol::Resp2,
        Some(Some(3)) => Protocol::Resp3,
        Some(Some(_)) => return Err("NOPROTO unsupported protocol version".into()),
        Some(None) => return Err("ERR Protocol version is not an integer or out of range".into()),
    };
    let (mut login, mut name, mut library, mut job) = (None, None, None, None);
    let (is_gateway, mut is_repeated) = (call.connection.login.origin().is_gateway, false);
    let length_max = call.node.front.limits.name_length;
    while let Ok(option) = call.args.next() {
        if option.eq_ignore_ascii_case(b"AUTH") && call.args.len() >= 2 {
            login = Some((call.args.next()?, call.args.next()?));
        } else if option.eq_ignore_ascii_case(b"SETNAME") && !call.args.is_empty() {
            name = Some(parse_name(call.args.next()?, "Client names", length_max)?);
        } else if option.eq_ignore_ascii_case(b"IDENTIFY") && !call.args.is_empty() {
            library = Some(parse_name(call.args.next()?, "lib-name", length_max)?);
        } else if option == b"AGAIN" && is_gateway {
            is_repeated = true;
        } else if option == b"STALE" && is_gateway {
            call.connection.reads = ReadLevel::Any;
        } else if option == b"BEARER" && is_gateway {
            passes::log_in(call)?;
        } else if passes::is_option(option) && is_gateway {
            job = Some(option);
            break;
        } else {
            let option = String::from_utf8_lossy(option);
            return Err(format!("ERR Syntax error in HELLO option '{option}'").into());
        }
    }
    if let Some((user, password)) = login
        && let Some(until) = log_in(call, user, password, is_repeated)?
    {
        return Ok(Next::Retry(until));
    }
    if let Some(option) = job {
        return passes::run(option, call);
    }
    match call.connection.login.bar() {
        None => {}
        Some(Bar::NoLogin) => return Err(HELLO_WITHOUT_LOGIN.into()),
        Some(bar @ (Bar::Protected | Bar::NoTls | Bar::Ended)) => return Err(bar.text().into()),
    }
    if let Some(name) = name {
        call.connection.client.rename(|names| names.name = name);
    }
    call.connection.protocol = protocol;
    greet(call, library)
}

/// The reply of `HELLO`.
fn greet(call: &mut Call<'_>, library: Option<String>) -> Outcome {
    let (protocol, is_gateway) =
        (call.connection.protocol, call.connection.login.origin().is_gateway);
    call.reply.set_protocol(protocol);
    call.reply.map(if library.is_some() { 13 } else { 7 } + usize::from(is_gateway));
    if is_gateway {
        call.reply.bulk(b"stamp");
        call.reply.bulk(call.connection.login.stamp().as_bytes());
    }
    if let Some(library) = library {
        call.connection.client.rename(|names| names.library = library);
        identify(call);
    }
    for word in ["server", "redis", "version", call.node.shared.store.redis_version(), "proto"] {
        call.reply.bulk(word.as_bytes());
    }
    call.reply.integer(if protocol == Protocol::Resp2 { 2 } else { 3 });
    call.reply.bulk(b"id");
    call.reply.integer(integer(call.connection.client.id()));
    let role = if call.node.poses_as_master() { "master" } else { "replica" };
    for word in ["mode", call.node.mode(), "role", role, "modules"] {
        call.reply.bulk(word.as_bytes());
    }
    module_list(call)
}

/// Six more fields of `HELLO`. A client needs them to keep to one cluster and to find its other
/// nodes, and its user may lack the right to `WARLOCK`.
fn identify(call: &mut Call<'_>) {
    let (shared, reply) = (&call.node.shared, &mut call.reply);
    reply.bulk(b"node");
    reply.integer(call.node.front.identity.node.into());
    reply.bulk(b"cluster_id");
    match shared.cluster.get().filter(|_| !shared.membership.lock().members().is_empty()) {
        Some(cluster) => reply.bulk(cluster.to_string().as_bytes()),
        None => reply.null(),
    }
    reply.bulk(b"feature_version");
    reply.integer(shared.served_version().into());
    reply.bulk(b"user");
    reply.bulk(call.connection.login.name().as_bytes());
    let status = call.node.status();
    reply.bulk(b"view");
    reply.integer(integer(status.view));
    // Behind a load balancer, clients keep to the address that they were given.
    let is_direct = !call.node.front.identity.pose.is_one_server();
    let voters = status.nodes.iter().filter(|it| is_direct && it.role != Role::Observer);
    reply.bulk(b"voters");
    reply.map(voters.clone().count());
    for voter in voters {
        reply.integer(voter.id.into());
        reply.bulk(voter.addr.as_bytes());
    }
}

fn quit(call: &mut Call<'_>) -> Outcome {
    call.ok().and(Ok(Next::Close))
}

fn reset(call: &mut Call<'_>) -> Outcome {
    let state = &mut *call.connection;
    (state.protocol, state.database, state.reads) = (Protocol::Resp2, 0, ReadLevel::Linearizable);
    if state.replies != Replies::Skip {
        state.replies = Replies::All;
    }
    (state.wants_close_reason, state.marks) = (false, Marks::default());
    state.transaction.discard();
    state.login.reset(call.node.now);
    state.publish_login();
    state.client.rename(|names| names.name.clear());
    call.reply.simple("RESET");
    Ok(Next::Reset)
}
