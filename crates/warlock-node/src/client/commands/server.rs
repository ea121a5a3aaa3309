//! Commands that operate a Redis server: what they mean for a node, or why they mean nothing.

use std::sync::atomic::Ordering;

use warlock_resp::{ReplyWriter, Request};

use crate::client::commands::info::{self, REDIS_VERSION};
use crate::client::commands::topology::integer;
use crate::client::worker::Turn;

/// Answers `LASTSAVE`.
pub(crate) fn last_save(turn: &Turn, reply: &mut ReplyWriter<'_>) {
    reply.integer(integer(info::last_save(turn)));
}

/// Answers `BGREWRITEAOF`: a snapshot takes the place of the log.
pub(crate) fn rewrite_log(turn: &Turn, reply: &mut ReplyWriter<'_>) {
    if is_taking_snapshot(turn) {
        return reply.error("ERR Background append only file rewriting already in progress");
    }
    turn.shared.snapshot_wanted.store(true, Ordering::Relaxed);
    reply.simple("Background append only file rewriting started");
}

/// Answers `BGSAVE`.
pub(crate) fn save(turn: &Turn, request: Request<'_>, reply: &mut ReplyWriter<'_>) {
    match begin_snapshot(turn, request) {
        Ok(text) => reply.simple(text),
        Err(text) => reply.error(text),
    }
}

/// `BGSAVE [SCHEDULE]`
fn begin_snapshot(turn: &Turn, request: Request<'_>) -> Result<&'static str, &'static str> {
    let is_scheduled = match (request.len(), request.arg(1)) {
        (1, _) => false,
        (2, Some(word)) if word.eq_ignore_ascii_case(b"SCHEDULE") => true,
        _ => return Err("ERR syntax error"),
    };
    let is_busy = is_taking_snapshot(turn);
    if is_busy && !is_scheduled {
        return Err("ERR Background save already in progress");
    }
    turn.shared.snapshot_wanted.store(true, Ordering::Relaxed);
    Ok(if is_busy { "Background saving scheduled" } else { "Background saving started" })
}

fn is_taking_snapshot(turn: &Turn) -> bool {
    turn.shared.snapshots.lock().running.is_some()
}

/// Answers `LATENCY` as a Redis that monitors none.
pub(crate) fn latency(request: Request<'_>, reply: &mut ReplyWriter<'_>) {
    match request.arg(1).unwrap_or_default().to_ascii_lowercase().as_slice() {
        b"latest" | b"history" => reply.array(0),
        b"reset" => reply.integer(0),
        b"graph" => {
            let event = String::from_utf8_lossy(&request[2]).replace(['\r', '\n'], " ");
            reply.error(&format!("ERR No samples available for event '{event}'"));
        }
        b"histogram" => reply.error(
            "ERR no distribution is kept of how long commands take: INFO commandstats has averages",
        ),
        b"doctor" => reply.verbatim(
            "txt",
            b"I'm sorry, Dave, I can't do that. Latency monitoring is disabled in this instance. \
              SLOWLOG GET has slow commands, INFO commandstats what each kind costs, and /metrics \
              the times of the cluster.\n",
        ),
        _ => help(b"latency", reply),
    }
}

/// Answers `MODULE`.
pub(crate) fn module(turn: &Turn, request: Request<'_>, reply: &mut ReplyWriter<'_>) {
    match request.arg(1).unwrap_or_default().to_ascii_lowercase().as_slice() {
        b"list" => list_modules(turn, reply),
        b"help" => help(b"module", reply),
        _ => reply
            .error("ERR MODULE command not allowed: a side server loads them (backend.program)"),
    }
}

/// Those of the side server, if there is one.
pub(crate) fn list_modules(turn: &Turn, reply: &mut ReplyWriter<'_>) {
    reply.array(turn.shared.store.modules().count());
    for (name, version) in turn.shared.store.modules() {
        reply.map(2);
        [b"name", name.as_bytes(), b"ver"].into_iter().for_each(|word| reply.bulk(word));
        reply.integer(version);
    }
}

/// Answers `LOLWUT`.
pub(crate) fn lolwut(turn: &Turn, reply: &mut ReplyWriter<'_>) {
    let version = &turn.front.identity.version;
    let text = format!("Redis ver. {REDIS_VERSION}, as spoken by Warlock {version}\n");
    reply.verbatim("txt", text.as_bytes());
}

fn help(name: &[u8], reply: &mut ReplyWriter<'_>) {
    if let Some(spec) = warlock_store::lookup(name) {
        warlock_store::help_reply(spec, reply);
    }
}

/// The refusal of `DEBUG`.
pub(crate) const NO_DEBUG: &str = "ERR DEBUG command not allowed: there are no debug commands";

/// The refusal of `SHUTDOWN`.
pub(crate) const NO_SHUTDOWN: &str = "ERR clients cannot stop this node: stop its process, such as \
                                      with systemctl stop warlockd; warlock-admin leave takes it \
                                      out of the cluster";
