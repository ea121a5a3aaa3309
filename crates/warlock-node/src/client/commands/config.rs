//! `CONFIG`: the parameters that clients and tools ask for, under their names in redis.conf.

mod knobs;
mod local;
mod names;
mod parameters;
mod security;
mod set;

use std::sync::atomic::Ordering;

use warlock_resp::Request;

pub use self::names::has_no_effect;
use self::names::matching;
pub(crate) use self::set::configure_node;
use self::set::set;
use super::call::{Call, DONE, NodeView, Outcome};
use super::row::{Kind, Needs, Row, family, help, subcommand};

const SETTINGS: &str = "admin noscript loading stale";

#[rustfmt::skip]
pub(super) const COMMANDS: &[Row] = &[
    family("config", "", "server")
        .docs("2.0.0", "Depends on subcommand", "A container for server configuration commands"),
    subcommand("config|get", -3, get, SETTINGS).kind(Kind::Diagnostic)
        .needs_if(Needs::FreshStateIfReady, names_cluster_setting)
        .docs("2.0.0", "O(N) for N settings", "Get the values of settings")
        .usage("parameter [parameter ...]"),
    help("config|help", "5.0.0"),
    subcommand("config|resetstat", 2, reset_stats, SETTINGS)
        .docs("2.0.0", "O(1)", "Reset the statistics that INFO reports"),
    subcommand("config|rewrite", 2, rewrite, SETTINGS)
        .docs("2.8.0", "O(1)", "Refused: people write the settings file"),
    subcommand("config|set", -4, set, SETTINGS)
        .kind(Kind::AfterBootstrap).kind(Kind::Configuring).acts()
        .needs_if(Needs::FreshState, security::is_named)
        .tips("request_policy:all_nodes response_policy:all_succeeded")
        .docs("2.0.0", "O(N) for N settings", "Change what a running node can change")
        .usage("parameter value [parameter value ...]"),
];

fn get(call: &mut Call<'_>) -> Outcome {
    let found = matching(call.request);
    call.reply.map(found.len());
    for (name, entry) in found {
        call.reply.bulk(name.as_bytes());
        call.reply.bulk(entry.value(call.node).as_bytes());
    }
    DONE
}

fn names_cluster_setting(request: Request<'_>) -> bool {
    matching(request).iter().any(|(_, entry)| entry.is_replicated())
}

fn refusal(name: &str, why: &str) -> String {
    format!("ERR CONFIG SET failed (possibly related to argument '{name}') - {why}")
}

/// Never writes the settings file. It succeeds if a restart would lose nothing that was set.
fn rewrite(call: &mut Call<'_>) -> Outcome {
    let NodeView { front, shared, .. } = call.node;
    let file = front.identity.settings_file.as_ref();
    let file = file.ok_or("ERR The server is running without a config file")?.display();
    let mut lost = front.tuning.changed_names();
    lost.retain(|name| shared.store.setting(|it| it.remembered(name)).is_none());
    if lost.is_empty() {
        return call.ok();
    }
    Err(format!(
        "ERR Rewriting config file: the node never writes {file}, so a restart sets back {}",
        lost.join(", ")
    )
    .into())
}

fn reset_stats(call: &mut Call<'_>) -> Outcome {
    let NodeView { front, shared, .. } = call.node;
    let totals = [
        &shared.counters.commands_total,
        &shared.counters.connections_total,
        &front.refused,
        &front.dismissed,
    ];
    totals.into_iter().for_each(|total| total.store(0, Ordering::Relaxed));
    front.totals.reset();
    shared.counters.statistics.reset(&shared.store);
    shared.logins.reset_counts();
    call.ok()
}
