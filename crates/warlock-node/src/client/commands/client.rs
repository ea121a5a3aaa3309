//! `CLIENT` and its subcommands.

use std::collections::BTreeSet;

use warlock_resp::{ReplyWriter, Request};
use warlock_store::CommandSpec;

use crate::client::connection::state::{self as session, After, Replies, Session, Wish};
use crate::client::connection::tracking::Tracking;
use crate::client::limits::PAUSE_MAX;
use crate::client::worker::Turn;
use crate::client::worker::orders::Pause;
use crate::client::worker::registry::Client;

pub(crate) fn run(
    session: &mut Session,
    turn: &mut Turn,
    spec: &'static CommandSpec,
    request: Request<'_>,
    reply: &mut ReplyWriter<'_>,
) -> After {
    match session::specific(spec, request).short_name() {
        "id" => reply.integer(i64::try_from(session.client.id()).unwrap_or(i64::MAX)),
        "getname" => match session.client.names().name {
            name if name.is_empty() => reply.null(),
            name => reply.bulk(name.as_bytes()),
        },
        "setname" => answer(set_name(session, turn, &request[2]), reply),
        "setinfo" => answer(set_info(session, turn, request), reply),
        "info" => {
            session.publish();
            let mut text = String::new();
            session.client.describe(turn.now, &mut text);
            reply.verbatim("txt", text.as_bytes());
        }
        "list" => {
            session.publish();
            match list(turn, request) {
                Ok(text) => reply.verbatim("txt", text.as_bytes()),
                Err(text) => reply.error(&text),
            }
        }
        "maint_notifications" => {
            answer(crate::client::commands::maintenance::ask(session, turn, request), reply)
        }
        // No connection is evicted and no access time is kept, as the client wants it.
        "no-evict" | "no-touch" => answer(parse_switch(&request[2]), reply),
        "reply" => match parse_replies(&request[2]) {
            Some(Replies::SkipNext) if session.replies == Replies::None => {}
            Some(replies) => {
                session.replies = replies;
                if replies == Replies::All {
                    reply.simple("OK");
                }
            }
            None => reply.error("ERR syntax error"),
        },
        "kill" => match kill(session, turn, request, reply) {
            Ok(after) => return after,
            Err(text) => reply.error(&text),
        },
        "pause" => answer(pause(turn, request), reply),
        "unpause" => {
            turn.front.orders.end_pause();
            reply.simple("OK");
        }
        "unblock" | "tracking" => match wish(session, turn, request, reply) {
            Ok(wish) => return wish.map_or(After::Continue, After::Ask),
            Err(text) => reply.error(&text),
        },
        "caching" => answer(session.make_exception(&request[2]).map_err(str::to_owned), reply),
        "getredir" => reply.integer(session.redirection()),
        "trackinginfo" => session.describe_tracking(reply),
        "help" => warlock_store::help_reply(spec, reply),
        other => reply.error(&format!("ERR unknown subcommand '{other}'. Try CLIENT HELP.")),
    }
    After::Continue
}

/// `CLIENT TRACKING` and `CLIENT UNBLOCK`: what the log has to do, unless there is a reply already.
fn wish(
    session: &mut Session,
    turn: &mut Turn,
    request: Request<'_>,
    reply: &mut ReplyWriter<'_>,
) -> Result<Option<Wish>, String> {
    if request[1].eq_ignore_ascii_case(b"TRACKING") {
        let tracking = Tracking::parse(request, session.tracking.as_deref(), turn)?;
        if tracking.is_none() {
            session.track(None, turn);
            reply.simple("OK");
        }
        return Ok(tracking.map(Box::new).map(Wish::Track));
    }
    let is_error = match (request.len(), request.arg(3).map(<[u8]>::to_ascii_uppercase).as_deref())
    {
        (3, _) | (4, Some(b"TIMEOUT")) => false,
        (4, Some(b"ERROR")) => true,
        _ => return Err("ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR".to_owned()),
    };
    let id = session::parse_integer(&request[2]).ok_or(session::NOT_AN_INTEGER)?;
    let client = u64::try_from(id).ok().and_then(|id| turn.front.registry.find(id));
    if client.is_none() {
        reply.integer(0);
    }
    Ok(client.map(|client| Wish::Unblock { connection: client.connection(), is_error }))
}

/// A name as Redis permits it: nothing that could break a line of `CLIENT LIST`.
///
/// # Errors
/// The text of the error reply; `what` is its subject.
pub(crate) fn parse_name(name: &[u8], what: &str, length_max: usize) -> Result<String, String> {
    if !name.iter().all(u8::is_ascii_graphic) {
        return Err(format!("ERR {what} cannot contain spaces, newlines or special characters."));
    }
    if name.len() > length_max {
        return Err(format!("ERR {what} cannot be longer than {length_max} bytes."));
    }
    Ok(String::from_utf8_lossy(name).into_owned())
}

fn answer(outcome: Result<(), String>, reply: &mut ReplyWriter<'_>) {
    match outcome {
        Ok(()) => reply.simple("OK"),
        Err(text) => reply.error(&text),
    }
}

fn set_name(session: &Session, turn: &Turn, name: &[u8]) -> Result<(), String> {
    let name = parse_name(name, "Client names", turn.front.limits.name_length)?;
    session.client.rename(|names| names.name = name);
    Ok(())
}

fn set_info(session: &Session, turn: &Turn, request: Request<'_>) -> Result<(), String> {
    let option = &request[2];
    let length_max = turn.front.limits.name_length;
    if option.eq_ignore_ascii_case(b"LIB-NAME") {
        let value = parse_name(&request[3], "lib-name", length_max)?;
        session.client.rename(|names| names.library = value);
    } else if option.eq_ignore_ascii_case(b"LIB-VER") {
        let value = parse_name(&request[3], "lib-ver", length_max)?;
        session.client.rename(|names| names.library_version = value);
    } else {
        return Err(format!("ERR Unrecognized option '{}'", String::from_utf8_lossy(option)));
    }
    Ok(())
}

fn parse_switch(word: &[u8]) -> Result<(), String> {
    if word.eq_ignore_ascii_case(b"ON") || word.eq_ignore_ascii_case(b"OFF") {
        return Ok(());
    }
    Err("ERR syntax error".to_owned())
}

fn parse_replies(word: &[u8]) -> Option<Replies> {
    let words: [(&[u8], Replies); 3] =
        [(b"ON", Replies::All), (b"OFF", Replies::None), (b"SKIP", Replies::SkipNext)];
    let found = words.iter().find(|(name, _)| word.eq_ignore_ascii_case(name))?;
    Some(found.1)
}

/// `CLIENT PAUSE milliseconds [WRITE | ALL]`
fn pause(turn: &mut Turn, request: Request<'_>) -> Result<(), String> {
    let all = match (request.len(), request.arg(3)) {
        (3, _) => true,
        (4, Some(word)) if word.eq_ignore_ascii_case(b"ALL") => true,
        (4, Some(word)) if word.eq_ignore_ascii_case(b"WRITE") => false,
        _ => return Err("ERR CLIENT PAUSE mode must be WRITE or ALL".to_owned()),
    };
    let span = session::parse_timeout(&request[2])?.min(PAUSE_MAX);
    tracing::warn!(all, milliseconds = span.millis(), "clients of this node wait: CLIENT PAUSE");
    turn.begin_pause(Pause { until: turn.now.after(span), all });
    Ok(())
}

/// `CLIENT KILL address`, or `CLIENT KILL [ID id] [TYPE type] [USER name] [ADDR address]
/// [LADDR address] [SKIPME yes | no]`
fn kill(
    session: &Session,
    turn: &mut Turn,
    request: Request<'_>,
    reply: &mut ReplyWriter<'_>,
) -> Result<After, String> {
    let is_old_form = request.len() == 3;
    let victims = match is_old_form {
        true => Victims { peer: Some(&request[2]), ..Victims::default() },
        false => Victims::parse(request)?,
    };
    let is_own = |client: &Client| client.id() == session.client.id();
    let mut clients = turn.front.registry.all();
    clients.retain(|client| victims.contain(client) && !(victims.spare_own && is_own(client)));
    if is_old_form && clients.is_empty() {
        return Err("ERR No such client".to_owned());
    }
    // The own connection ends as soon as it has its reply.
    let ends_own = clients.iter().any(|client| is_own(client));
    for client in clients.iter().filter(|client| !is_own(client)) {
        client.kill();
        // What the caller pushes next must not go to one whose worker has not closed it yet.
        if client.standing().is_parked {
            turn.cancel(client.connection());
        }
    }
    turn.front.orders.issue();
    match is_old_form {
        true => reply.simple("OK"),
        false => reply.integer(i64::try_from(clients.len()).unwrap_or(i64::MAX)),
    }
    Ok(if ends_own { After::Close } else { After::Continue })
}

/// The connections that `CLIENT KILL` means: all that fit everything that is said.
#[derive(Default)]
struct Victims<'a> {
    id: Option<u64>,
    kind: Option<Type>,
    peer: Option<&'a [u8]>,
    local: Option<&'a [u8]>,
    spare_own: bool,
}

impl<'a> Victims<'a> {
    fn parse(request: Request<'a>) -> Result<Self, String> {
        let mut victims = Self { spare_own: true, ..Self::default() };
        let mut words = request.args().skip(2);
        while let Some(option) = words.next() {
            let value = words.next().ok_or("ERR syntax error")?;
            match option.to_ascii_uppercase().as_slice() {
                b"ID" => victims.id = Some(parse_id(value)?),
                b"TYPE" => victims.kind = Some(Type::parse(value)?),
                b"USER" if value == b"default" => {}
                b"USER" => {
                    return Err(format!("ERR No such user '{}'", String::from_utf8_lossy(value)));
                }
                b"ADDR" => victims.peer = Some(value),
                b"LADDR" => victims.local = Some(value),
                b"SKIPME" if value.eq_ignore_ascii_case(b"yes") => victims.spare_own = true,
                b"SKIPME" if value.eq_ignore_ascii_case(b"no") => victims.spare_own = false,
                _ => return Err("ERR syntax error".to_owned()),
            }
        }
        Ok(victims)
    }

    fn contain(&self, client: &Client) -> bool {
        self.kind.is_none_or(|kind| kind == Type::of(client))
            && self.id.is_none_or(|id| id == client.id())
            && self.peer.is_none_or(|peer| peer == client.peer().to_string().as_bytes())
            && self.local.is_none_or(|local| local == client.local().to_string().as_bytes())
    }
}

fn parse_id(text: &[u8]) -> Result<u64, &'static str> {
    let id = session::parse_integer(text).and_then(|id| u64::try_from(id).ok());
    id.filter(|id| *id > 0).ok_or("ERR client-id should be greater than 0")
}

/// A type of client.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Type {
    Normal,
    Subscriber,
    /// A master or a replica of Redis: known by name only.
    Server,
}

impl Type {
    fn of(client: &Client) -> Self {
        if client.standing().is_subscribed() { Self::Subscriber } else { Self::Normal }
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

fn list(turn: &Turn, request: Request<'_>) -> Result<String, String> {
    let registry = &turn.front.registry;
    let now = turn.now;
    match (request.len(), request.arg(2)) {
        (2, _) => Ok(registry.describe(now, |_| true)),
        (4, Some(option)) if option.eq_ignore_ascii_case(b"TYPE") => {
            let kind = Type::parse(&request[3])?;
            Ok(registry.describe(now, |client| Type::of(client) == kind))
        }
        (4.., Some(option)) if option.eq_ignore_ascii_case(b"ID") => {
            let parse = |text| session::parse_integer(text).and_then(|id| u64::try_from(id).ok());
            let ids: Option<BTreeSet<u64>> = request.args().skip(3).map(parse).collect();
            let ids = ids.ok_or("ERR Invalid client ID")?;
            Ok(registry.describe(now, |client| ids.contains(&client.id())))
        }
        _ => Err("ERR syntax error".to_owned()),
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
