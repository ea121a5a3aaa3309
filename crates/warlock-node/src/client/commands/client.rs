//! `CLIENT`: names, lists, kills and pauses the connections of this node.

use std::collections::BTreeSet;

use warlock_resp::decimal;
use warlock_store::access::Users;
use warlock_store::{Args, CommandError};

use super::call::{Call, DONE, Next, Outcome, SYNTAX, parse_timeout};
use super::row::{Row, family, help, subcommand};
use crate::client::front::orders::Pause;
use crate::client::front::registry::Client;
use crate::client::limits::PAUSE_MAX;
use crate::client::state::Replies;

pub(super) const CLIENT: &str = "noscript loading stale";
const CLIENT_ADMIN: &str = "admin noscript loading stale";

#[rustfmt::skip]
pub(super) const COMMANDS: &[Row] = &[
    family("client", "", "connection")
        .docs("2.4.0", "Depends on subcommand", "A container for client connection commands"),
    subcommand("client|setname", 3, set_name, CLIENT)
        .docs("2.6.9", "O(1)", "Set the current connection name").usage("connection-name"),
    subcommand("client|getname", 2, name, CLIENT)
        .docs("2.6.9", "O(1)", "Get the current connection name"),
    subcommand("client|id", 2, id, CLIENT)
        .docs("5.0.0", "O(1)", "Returns the client ID for the current connection"),
    subcommand("client|info", 2, info, CLIENT).tips("nondeterministic_output")
        .docs("6.2.0", "O(1)", "Returns information about the current client connection"),
    subcommand("client|list", -2, list, CLIENT_ADMIN).tips("nondeterministic_output")
        .docs("2.4.0", "O(N) for N clients", "Get the list of client connections")
        .usage("[TYPE <NORMAL | MASTER | REPLICA | PUBSUB>] [ID client-id [client-id ...]]"),
    help("client|help", "5.0.0"),
    subcommand("client|setinfo", 4, set_info, CLIENT)
        .docs("7.2.0", "O(1)", "Set information specific to the client or connection")
        .usage("<LIB-NAME libname | LIB-VER libver>"),
    subcommand("client|kill", -3, kill, CLIENT_ADMIN)
        .docs("2.4.0", "O(N) for N clients", "Close connections of clients to this node")
        .usage("<ip:port | <ID client-id | TYPE <NORMAL | MASTER | SLAVE | REPLICA | PUBSUB> | \
                USER username | ADDR addr | LADDR laddr | SKIPME <YES | NO>>>"),
    subcommand("client|no-evict", 3, accept_switch, CLIENT_ADMIN)
        .docs("7.0.0", "O(1)", "Accepted, as no connection is closed to make room for data")
        .usage("<ON | OFF>"),
    subcommand("client|no-touch", 3, no_touch, CLIENT)
        .docs("7.2.0", "O(1)", "Keep reads from counting as uses of keys").usage("<ON | OFF>"),
    subcommand("client|pause", -3, pause, CLIENT_ADMIN)
        .docs("3.0.0", "O(1)", "Let commands on data wait, on all connections to this node")
        .usage("timeout [WRITE | ALL]"),
    subcommand("client|unpause", 2, unpause, CLIENT_ADMIN)
        .docs("6.2.0", "O(N) for N paused clients", "End what CLIENT PAUSE began"),
    subcommand("client|reply", 3, reply, CLIENT)
        .docs("3.2.0", "O(1)", "Choose which commands get a reply").usage("<ON | OFF | SKIP>"),
    subcommand("client|unblock", -3, unblock, CLIENT_ADMIN)
        .docs("5.0.0", "O(log(N)) for N clients", "End the wait of a client of this node")
        .usage("client-id [TIMEOUT | ERROR]"),
    subcommand("client|close-reason", 3, close_reason, CLIENT)
        .docs("0.2.0", "O(1)", "Get an error reply when the node ends a wait or a subscription")
        .usage("<ON | OFF>"),
];

fn set_name(call: &mut Call<'_>) -> Outcome {
    let name = parse_name(call.args.next()?, "Client names", call.node.front.limits.name_length)?;
    call.connection.client.rename(|names| names.name = name);
    call.ok()
}

fn name(call: &mut Call<'_>) -> Outcome {
    match call.connection.client.names().name {
        name if name.is_empty() => call.reply.null(),
        name => call.reply.bulk(name.as_bytes()),
    }
    DONE
}

fn id(call: &mut Call<'_>) -> Outcome {
    call.integer(call.connection.client.id())
}

fn info(call: &mut Call<'_>) -> Outcome {
    let mut text = String::new();
    call.connection.client.publish_summary(call.connection.summary(false));
    call.connection.client.describe(call.node.now, &mut text);
    call.text(&text)
}

fn list(call: &mut Call<'_>) -> Outcome {
    call.connection.client.publish_summary(call.connection.summary(false));
    let mut clients = call.node.front.registry.all();
    if call.args.len() == 2 && call.args.takes("TYPE") {
        let kind = Type::parse(call.args.next()?)?;
        clients.retain(|client| Type::of(client) == kind);
    } else if call.args.len() >= 2 && call.args.takes("ID") {
        let ids: Option<BTreeSet<u64>> = call.args.rest().map(parse_id).collect();
        let ids = ids.ok_or("ERR Invalid client ID")?;
        clients.retain(|client| ids.contains(&client.id()));
    } else {
        call.args.end()?;
    }
    let mut text = String::new();
    clients.iter().for_each(|client| client.describe(call.node.now, &mut text));
    call.text(&text)
}

fn set_info(call: &mut Call<'_>) -> Outcome {
    let (option, value) = (call.args.next()?, call.args.next()?);
    let length_max = call.node.front.limits.name_length;
    if option.eq_ignore_ascii_case(b"LIB-NAME") {
        let value = parse_name(value, "lib-name", length_max)?;
        call.connection.client.rename(|names| names.library = value);
    } else if option.eq_ignore_ascii_case(b"LIB-VER") {
        let value = parse_name(value, "lib-ver", length_max)?;
        call.connection.client.rename(|names| names.library_version = value);
    } else {
        return Err(format!("ERR Unrecognized option '{}'", String::from_utf8_lossy(option)).into());
    }
    call.ok()
}

fn kill(call: &mut Call<'_>) -> Outcome {
    let is_old_form = call.args.len() == 1;
    let filter = match is_old_form {
        true => KillFilter { peer: Some(call.args.next()?), ..KillFilter::default() },
        false => KillFilter::parse(&mut call.args, &call.connection.login.access().users)?,
    };
    let own_id = call.connection.client.id();
    let mut clients = call.node.front.registry.all();
    clients.retain(|client| filter.matches(client) && !(filter.skips_own && client.id() == own_id));
    if is_old_form && clients.is_empty() {
        return Err("ERR No such client".into());
    }
    let mut blocked = Vec::new();
    for client in clients.iter().filter(|client| client.id() != own_id) {
        client.kill();
        // The caller's next push must not go to a client that its worker has not closed yet.
        blocked.extend(client.summary().is_blocked.then(|| client.connection()));
    }
    call.node.front.orders.issue();
    let replied = if is_old_form { call.ok() } else { call.integer(clients.len()) };
    replied.and(Ok(Next::Kill { blocked, closes: clients.iter().any(|it| it.id() == own_id) }))
}

fn no_touch(call: &mut Call<'_>) -> Outcome {
    let is_on = call.args.takes("ON");
    if !is_on && !call.args.takes("OFF") {
        return Err(SYNTAX);
    }
    call.connection.is_no_touch = is_on;
    call.ok()
}

/// Warlock evicts no connections, so this switch changes nothing.
fn accept_switch(call: &mut Call<'_>) -> Outcome {
    if call.args.takes("ON") || call.args.takes("OFF") { call.ok() } else { Err(SYNTAX) }
}

fn pause(call: &mut Call<'_>) -> Outcome {
    let timeout = call.args.next()?;
    let all = call.args.takes("ALL") || !call.args.takes("WRITE");
    call.args.end().map_err(|_| "ERR CLIENT PAUSE mode must be WRITE or ALL")?;
    let span = parse_timeout(timeout)?.min(PAUSE_MAX);
    tracing::warn!(all, milliseconds = span.millis(), "CLIENT PAUSE: pausing this node's clients");
    call.ok().and(Ok(Next::Pause(Pause { until: call.node.now.after(span), all })))
}

fn unpause(call: &mut Call<'_>) -> Outcome {
    call.node.front.orders.end_pause();
    call.ok()
}

fn reply(call: &mut Call<'_>) -> Outcome {
    let replies = &mut call.connection.replies;
    match &call.args.next()?.to_ascii_uppercase()[..] {
        b"ON" => *replies = Replies::All,
        b"OFF" => *replies = Replies::None,
        b"SKIP" if *replies == Replies::None => {}
        b"SKIP" => *replies = Replies::SkipNext,
        _ => return Err(SYNTAX),
    }
    if *replies == Replies::All { call.ok() } else { DONE }
}

fn close_reason(call: &mut Call<'_>) -> Outcome {
    let is_on = call.args.takes("ON");
    if !is_on && !call.args.takes("OFF") {
        return Err(SYNTAX);
    }
    call.connection.wants_close_reason = is_on;
    call.ok()
}

fn unblock(call: &mut Call<'_>) -> Outcome {
    let id = call.args.next_integer();
    let is_error = !call.args.takes("TIMEOUT") && call.args.takes("ERROR");
    call.args.end().map_err(|_| "ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR")?;
    match call.node.front.registry.find(id?) {
        Some(client) => Ok(Next::Unblock { connection: client.connection(), is_error }),
        None => call.integer(0),
    }
}

/// Accepts a name as Redis does: nothing in it can break a line of `CLIENT LIST`. `what` is the
/// subject of the error reply.
pub(super) fn parse_name(name: &[u8], what: &str, length_max: usize) -> Result<String, String> {
    if !name.iter().all(u8::is_ascii_graphic) {
        return Err(format!("ERR {what} cannot contain spaces, newlines or special characters."));
    }
    if name.len() > length_max {
        return Err(format!("ERR {what} cannot be longer than {length_max} bytes."));
    }
    Ok(String::from_utf8_lossy(name).into_owned())
}

fn parse_id(text: &[u8]) -> Option<u64> {
    u64::try_from(decimal::parse(text)?).ok()
}

/// The conditions of `CLIENT KILL`. A connection must meet all of them.
#[derive(Default)]
struct KillFilter<'a> {
    id: Option<u64>,
    kind: Option<Type>,
    user: Option<&'a [u8]>,
    peer: Option<&'a [u8]>,
    local: Option<&'a [u8]>,
    skips_own: bool,
}

impl<'a> KillFilter<'a> {
    fn parse(args: &mut Args<'a>, users: &Users) -> Result<Self, CommandError> {
        let mut filter = Self { skips_own: true, ..Self::default() };
        while let Ok(option) = args.next() {
            let value = args.next()?;
            match option.to_ascii_uppercase().as_slice() {
                b"ID" => {
                    let id = parse_id(value).filter(|id| *id > 0);
                    filter.id = Some(id.ok_or("ERR client-id should be greater than 0")?);
                }
                b"TYPE" => filter.kind = Some(Type::parse(value)?),
                b"USER" if users.named(value).is_some() => filter.user = Some(value),
                b"USER" => {
                    let user = String::from_utf8_lossy(value);
                    return Err(format!("ERR No such user '{user}'").into());
                }
                b"ADDR" => filter.peer = Some(value),
                b"LADDR" => filter.local = Some(value),
                b"SKIPME" if value.eq_ignore_ascii_case(b"yes") => filter.skips_own = true,
                b"SKIPME" if value.eq_ignore_ascii_case(b"no") => filter.skips_own = false,
                _ => return Err(SYNTAX),
            }
        }
        Ok(filter)
    }

    fn matches(&self, client: &Client) -> bool {
        self.kind.is_none_or(|kind| kind == Type::of(client))
            && self.user.is_none_or(|user| user == client.names().user().as_bytes())
            && self.id.is_none_or(|id| id == client.id())
            && self.peer.is_none_or(|peer| peer == client.peer().to_string().as_bytes())
            && self.local.is_none_or(|local| local == client.local().to_string().as_bytes())
    }
}

/// A type of client.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Type {
    Normal,
    Subscriber,
    /// A Redis master or replica. No connection has this type.
    Server,
}

impl Type {
    fn of(client: &Client) -> Self {
        if client.summary().is_subscribed() { Self::Subscriber } else { Self::Normal }
    }

    fn parse(name: &[u8]) -> Result<Self, String> {
        match &name.to_ascii_lowercase()[..] {
            b"normal" => Ok(Self::Normal),
            b"pubsub" => Ok(Self::Subscriber),
            b"master" | b"replica" | b"slave" => Ok(Self::Server),
            _ => Err(format!("ERR Unknown client type '{}'", String::from_utf8_lossy(name))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_may_be_as_long_as_the_limit_and_no_longer() {
        let name = [b'n'; 9];
        assert_eq!(parse_name(&name[..8], "Client names", 8), Ok("nnnnnnnn".to_owned()));
        let error = parse_name(&name, "Client names", 8).unwrap_err();
        assert_eq!(error, "ERR Client names cannot be longer than 8 bytes.");
    }

    #[test]
    fn a_name_cannot_forge_a_line_of_client_list() {
        for name in ["a b", "a\nid=1", "a\r", "\u{e9}", "\0"] {
            let error = parse_name(name.as_bytes(), "Client names", 256).unwrap_err();
            assert_eq!(
                error, "ERR Client names cannot contain spaces, newlines or special characters.",
                "{name:?}"
            );
        }
    }
}
