//! Commands that operate a Redis server, mapped to snapshots or refused with the reason.

use std::sync::atomic::Ordering;

use warlock_store::{CommandError, Remote};

use super::call::{Call, DONE, Next, Outcome};
use super::info::last_save;
use super::row::{Needs, Row, command, family, help, subcommand};
use crate::api::operations::Operation;

const SNAPSHOT: &str = "admin noscript no_async_loading";

#[rustfmt::skip]
pub(super) const COMMANDS: &[Row] = &[
    command("lastsave", 1, last_save_time, "loading stale fast", "server")
        .categories("admin dangerous").tips("nondeterministic_output")
        .docs("1.0.0", "O(1)", "Get the Unix time of the last snapshot of this node"),
    command("save", 1, save, "admin noscript no_async_loading no_multi", "server")
        .needs(Needs::Host)
        .docs("1.0.0", "O(N) for N keys", "Take a snapshot, and wait until it is complete"),
    command("bgsave", -1, save_in_background, SNAPSHOT, "server")
        .docs("1.0.0", "O(1)", "Have this node take a snapshot").usage("[SCHEDULE]"),
    command("bgrewriteaof", 1, rewrite_log, SNAPSHOT, "server")
        .docs("1.0.0", "O(1)", "Have a snapshot take the place of the log of this node"),
    family("module", "", "server")
        .docs("4.0.0", "Depends on subcommand", "A container for module commands"),
    help("module|help", "5.0.0"),
    subcommand("module|list", 2, module_list, "admin noscript")
        .tips("nondeterministic_output_order")
        .docs("4.0.0", "O(1)", "List the loaded modules; there are none"),
    subcommand("module|load", -3, refuse_module, SNAPSHOT)
        .docs("4.0.0", "O(1)", "Refused: there are no modules").usage("path [arg [arg ...]]"),
    subcommand("module|loadex", -3, refuse_module, SNAPSHOT)
        .docs("7.0.0", "O(1)", "Refused: there are no modules").usage("path [arg [arg ...]]"),
    subcommand("module|unload", 3, refuse_module, SNAPSHOT)
        .docs("4.0.0", "O(1)", "Refused: there are no modules").usage("name"),
    command("lolwut", -1, lolwut, "readonly fast", "server")
        .docs("5.0.0", "O(1)", "Tell the version").usage("[VERSION version]"),
    command("shutdown", -1, shutdown, "admin noscript loading stale no_multi allow_busy", "server")
        .docs("1.0.0", "O(1)", "Refused: whoever started the node stops it")
        .usage("[NOSAVE | SAVE] [NOW] [FORCE] [ABORT]"),
    command("debug", -2, debug, "admin noscript loading stale", "server")
        .docs("1.0.0", "O(1)", "Refused: there are no debug commands")
        .usage("subcommand [arg [arg ...]]"),
];

fn last_save_time(call: &mut Call<'_>) -> Outcome {
    call.integer(last_save(call.node))
}

fn save(_: &mut Call<'_>) -> Outcome {
    Ok(Next::Operate {
        operation: Operation::Save,
        reply: |_, reply| reply.simple("OK"),
        record: None,
    })
}

fn save_in_background(call: &mut Call<'_>) -> Outcome {
    let is_scheduled = call.args.takes("SCHEDULE");
    call.args.end()?;
    match (is_taking_snapshot(call), is_scheduled) {
        (true, false) => Err("ERR Background save already in progress".into()),
        (false, _) if !call.is_in_transaction() => {
            request_snapshot(call, "Background saving started")
        }
        _ => request_snapshot(call, "Background saving scheduled"),
    }
}

/// A snapshot is what shortens the log.
fn rewrite_log(call: &mut Call<'_>) -> Outcome {
    let is_scheduled = is_taking_snapshot(call) || call.is_in_transaction();
    let state = if is_scheduled { "scheduled" } else { "started" };
    request_snapshot(call, &format!("Background append only file rewriting {state}"))
}

pub(super) fn request_snapshot(call: &mut Call<'_>, reply: &str) -> Outcome {
    call.node.shared.snapshot_wanted.store(true, Ordering::Relaxed);
    call.reply.simple(reply);
    DONE
}

fn is_taking_snapshot(call: &Call<'_>) -> bool {
    call.node.shared.snapshots.lock().running.is_some()
}

/// Lists the modules of the backing Redis, if there is one.
pub(super) fn module_list(call: &mut Call<'_>) -> Outcome {
    let (store, reply) = (&call.node.shared.store, &mut call.reply);
    let modules = Vec::from_iter(store.remote().into_iter().flat_map(Remote::modules));
    reply.array(modules.len());
    for (name, version) in modules {
        reply.map(2);
        [b"name", name.as_bytes(), b"ver"].into_iter().for_each(|word| reply.bulk(word));
        reply.integer(version);
    }
    DONE
}

fn refuse_module(_: &mut Call<'_>) -> Outcome {
    Err("ERR MODULE command not allowed: a side server loads them (backend.program)".into())
}

fn lolwut(call: &mut Call<'_>) -> Outcome {
    let (redis, version) =
        (call.node.shared.store.redis_version(), &call.node.front.identity.version);
    call.text(&format!("Redis ver. {redis}, as spoken by Warlock {version}\n"))
}

fn shutdown(_: &mut Call<'_>) -> Outcome {
    Err(CommandError::refused(
        "ERR clients cannot stop this node: stop its process, such as with systemctl stop \
         warlockd; warlock-admin leave takes it out of the cluster",
    ))
}

fn debug(_: &mut Call<'_>) -> Outcome {
    Err("ERR DEBUG command not allowed: there are no debug commands".into())
}
