//! `CLIENT`: the subcommands about the connection itself, and the rows of those about others.

mod filter;
mod others;

pub(super) use self::others::covers_cluster;
use self::others::{kill, list, pause, unblock, unpause};
use super::call::{Call, DONE, Outcome, SYNTAX};
use super::row::{Kind, Row, family, help, subcommand};
use crate::client::front::registry::Mark;
use crate::client::state::Replies;

pub(super) const CLIENT: &str = "noscript loading stale";
const CLIENT_ADMIN: &str = "admin noscript loading stale";

#[rustfmt::skip]
pub(super) const COMMANDS: &[Row] = &[
    family("client", "", "connection")
        .docs("2.4.0", "Depends on subcommand", "A container for client connection commands"),
    subcommand("client|setname", 3, set_name, CLIENT).kind(Kind::Joining)
        .docs("2.6.9", "O(1)", "Set the current connection name").usage("connection-name"),
    subcommand("client|getname", 2, name, CLIENT)
        .docs("2.6.9", "O(1)", "Get the current connection name"),
    subcommand("client|id", 2, id, CLIENT)
        .docs("5.0.0", "O(1)", "Returns the client ID for the current connection"),
    subcommand("client|info", 2, info, CLIENT).tips("nondeterministic_output")
        .docs("6.2.0", "O(1)", "Returns information about the current client connection"),
    subcommand("client|list", -2, list, CLIENT_ADMIN)
        .kind(Kind::Diagnostic).tips("nondeterministic_output")
        .docs("2.4.0", "O(N) for N clients", "Get the list of client connections")
        .usage("[ID client-id [client-id ...]] [TYPE <NORMAL | MASTER | REPLICA | PUBSUB>] \
                [USER username] [ADDR addr] [LADDR laddr] [SKIPME <YES | NO>] [MAXAGE maxage] \
                [IDLE idle] [NAME name] [FLAGS flags] [LIB-NAME libname] [LIB-VER libver] \
                [DB db] [IP ip] [SCOPE <NODE | CLUSTER>]"),
    help("client|help", "5.0.0"),
    subcommand("client|setinfo", 4, set_info, CLIENT).kind(Kind::Joining)
        .docs("7.2.0", "O(1)", "Set information specific to the client or connection")
        .usage("<LIB-NAME libname | LIB-VER libver>"),
    subcommand("client|kill", -3, kill, CLIENT_ADMIN).kind(Kind::EndingWaits)
        .docs("2.4.0", "O(N) for N clients", "Close connections of clients")
        .usage("<ip:port | <ID client-id | TYPE <NORMAL | MASTER | SLAVE | REPLICA | PUBSUB> | \
                USER username | ADDR addr | LADDR laddr | SKIPME <YES | NO> | MAXAGE maxage | \
                IDLE idle | NAME name | FLAGS flags | LIB-NAME libname | LIB-VER libver | DB db | \
                IP ip>> [SCOPE <NODE | CLUSTER>]"),
    subcommand("client|no-evict", 3, |call| switch(call, Mark::NoEvict), CLIENT_ADMIN)
        .docs("7.0.0", "O(1)", "Accepted, as no connection is closed to make room for data")
        .usage("<ON | OFF>"),
    subcommand("client|no-touch", 3, |call| switch(call, Mark::NoTouch), CLIENT)
        .docs("7.2.0", "O(1)", "Keep reads from counting as uses of keys").usage("<ON | OFF>"),
    subcommand("client|pause", -3, pause, CLIENT_ADMIN)
        .docs("3.0.0", "O(1)", "Let commands on data wait, on all connections")
        .usage("timeout [WRITE | ALL] [SCOPE <NODE | CLUSTER>]"),
    subcommand("client|unpause", -2, unpause, CLIENT_ADMIN)
        .docs("6.2.0", "O(N) for N paused clients", "End what CLIENT PAUSE began")
        .usage("[SCOPE <NODE | CLUSTER>]"),
    subcommand("client|reply", 3, reply, CLIENT).kind(Kind::Muting)
        .docs("3.2.0", "O(1)", "Choose which commands get a reply").usage("<ON | OFF | SKIP>"),
    subcommand("client|unblock", -3, unblock, CLIENT_ADMIN).kind(Kind::EndingWaits)
        .docs("5.0.0", "O(log(N)) for N clients", "End the wait of a blocked client")
        .usage("client-id [TIMEOUT | ERROR] [SCOPE <NODE | CLUSTER>]"),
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

fn switch(call: &mut Call<'_>, mark: Mark) -> Outcome {
    let is_on = call.args.takes("ON");
    if !is_on && !call.args.takes("OFF") {
        return Err(SYNTAX);
    }
    call.connection.marks = call.connection.marks.with(mark, is_on);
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
