//! The `CLIENT` subcommands that list, close, unblock and pause connections, of this node or of
//! the whole cluster.

use warlock_paxos::NodeId;
use warlock_resp::ReplyWriter;
use warlock_store::CommandError;

use super::filter::{Options, Scope};
use crate::api::queries::{Condition, Filter, ID_LENGTH, Query};
use crate::client::commands::call::{
    Call, Next, NodeView, OperationReply, Outcome, SYNTAX, integer, parse_timeout,
};
use crate::client::front::orders::Pause;
use crate::client::limits::PAUSE_MAX;
use crate::limits::QUERY_LENGTH_MAX;
use crate::status::NodeStatus;

const NO_SUCH_CLIENT: &str = "ERR No such client";

pub(super) fn list(call: &mut Call<'_>) -> Outcome {
    let users = &call.connection.login.access().users;
    let Options { mut filter, skips_own, scope } = Options::parse(&mut call.args, users, false)?;
    let own = call.connection.published().id();
    if skips_own == Some(true) {
        filter.add(Condition::Ids([own].into()), true);
    }
    let query = Query::List(filter.clone());
    if needs_others(call.node, scope, &query)? {
        return Ok(ask(query, |text, reply| reply.verbatim("txt", text)));
    }
    let text = call.node.front.list(&filter, call.node.now);
    call.text(&text)
}

pub(super) fn kill(call: &mut Call<'_>) -> Outcome {
    let has_scope = call.args.rest().nth(1).is_some_and(|it| it.eq_ignore_ascii_case(b"SCOPE"));
    let is_old_form = call.args.len() == 1 || (call.args.len() == 3 && has_scope);
    let address = if is_old_form { Some(call.args.next()?) } else { None };
    let users = &call.connection.login.access().users;
    let Options { mut filter, skips_own, scope } = Options::parse(&mut call.args, users, true)?;
    let (own, now) = (call.connection.published(), call.node.now);
    let caller = own.id();
    match address {
        Some(address) => {
            filter.add(Condition::Peer(String::from_utf8_lossy(address).into()), false);
        }
        // A scope alone would close every connection.
        None if filter == Filter::default() && skips_own.is_none() => return Err(SYNTAX),
        None if skips_own == Some(false) => {}
        None => filter.add(Condition::Ids([caller].into()), true),
    }
    let closes = own.matches(&filter, now);
    if call.is_in_transaction() && !closes {
        // Later commands of the transaction may have changed it by the time the query is served.
        filter.add(Condition::Ids([caller].into()), true);
    }
    let query = Query::Kill { filter: filter.clone(), caller };
    if needs_others(call.node, scope, &query)? {
        let reply: OperationReply = if is_old_form { reply_found } else { reply_count };
        return Ok(Next::Query { query: Box::new(query), reply, closes });
    }
    let killed = call.node.front.kill(&filter, caller, now);
    if is_old_form && killed.clients.is_empty() {
        return Err(NO_SUCH_CLIENT.into());
    }
    let replied = if is_old_form { call.ok() } else { call.integer(killed.clients.len()) };
    replied.and(Ok(Next::Kill { blocked: killed.blocked, closes }))
}

pub(super) fn unblock(call: &mut Call<'_>) -> Outcome {
    let id = call.args.next_integer();
    let is_error = !call.args.takes("TIMEOUT") && call.args.takes("ERROR");
    let scope = Scope::parse(&mut call.args)?;
    call.args.end().map_err(|_| "ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR")?;
    let (id, user) = (id?, call.connection.login.user().0);
    let query = Query::Unblock { client: u64::try_from(id).unwrap_or(0), is_error, user };
    if needs_others(call.node, scope, &query)? {
        return Ok(ask(query, reply_unblocked));
    }
    match call.node.front.registry.find(id) {
        Some(client) => Ok(Next::Unblock { connection: client.connection(), is_error }),
        None => call.integer(0),
    }
}

pub(super) fn pause(call: &mut Call<'_>) -> Outcome {
    let timeout = call.args.next()?;
    let all = call.args.takes("ALL") || !call.args.takes("WRITE");
    let scope = Scope::parse(&mut call.args)?;
    call.args.end().map_err(|_| "ERR CLIENT PAUSE mode must be WRITE or ALL")?;
    let span = parse_timeout(timeout)?;
    if span > PAUSE_MAX {
        let limit = format!("ERR a pause lasts at most {} milliseconds", PAUSE_MAX.millis());
        return Err(format!("{limit}: to extend it, repeat the command before it ends").into());
    }
    let query = Query::Pause { millis: span.millis(), all };
    if needs_others(call.node, scope, &query)? {
        return Ok(ask(query, |_, reply| reply.simple("OK")));
    }
    call.ok().and(Ok(Next::Pause(Pause { until: call.node.now.after(span), all })))
}

pub(super) fn unpause(call: &mut Call<'_>) -> Outcome {
    let scope = Scope::parse(&mut call.args)?;
    call.args.end().map_err(|_| "ERR wrong number of arguments for 'client|unpause' command")?;
    if needs_others(call.node, scope, &Query::Unpause)? {
        return Ok(ask(Query::Unpause, |_, reply| reply.simple("OK")));
    }
    call.node.front.orders.end_pause();
    call.ok()
}

/// Whether a query that names no scope goes to the other members.
pub(crate) fn covers_cluster(node: NodeView<'_>, query: &Query) -> bool {
    needs_others(node, None, query).unwrap_or(false)
}

/// Whether other members have to carry out the query, too.
fn needs_others(
    node: NodeView<'_>,
    scope: Option<Scope>,
    query: &Query,
) -> Result<bool, CommandError> {
    // The data and the users belong to the cluster, and so does a command that protects them.
    let is_default = matches!(query, Query::Kill { .. } | Query::Pause { .. } | Query::Unpause)
        || node.front.identity.pose.is_one_server();
    if !scope.map_or(is_default, |scope| scope == Scope::Cluster) {
        return Ok(false);
    }
    let status = node.status();
    let is_concerned =
        |it: &NodeStatus| it.id != status.local && query.concerns(NodeId::new(it.id));
    if !status.nodes.iter().any(is_concerned) {
        Ok(false)
    } else if query.length() > QUERY_LENGTH_MAX {
        let limit =
            format!("ERR the filters for the cluster have at most {QUERY_LENGTH_MAX} bytes");
        Err(format!("{limit}: name fewer clients at once").into())
    } else {
        Ok(true)
    }
}

fn ask(query: Query, reply: OperationReply) -> Next {
    Next::Query { query: Box::new(query), reply, closes: false }
}

fn reply_count(killed: &[u8], reply: &mut ReplyWriter<'_>) {
    reply.integer(integer(killed.len() / ID_LENGTH));
}

fn reply_found(killed: &[u8], reply: &mut ReplyWriter<'_>) {
    if killed.is_empty() { reply.error(NO_SUCH_CLIENT) } else { reply.simple("OK") }
}

/// Passes on the reply that the client's node got from the log.
fn reply_unblocked(result: &[u8], reply: &mut ReplyWriter<'_>) {
    match result.strip_prefix(b"-") {
        Some(error) => reply.error(&String::from_utf8_lossy(error.trim_ascii_end())),
        None => reply.integer((result == b":1\r\n").into()),
    }
}
