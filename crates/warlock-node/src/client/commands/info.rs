//! `INFO` and `ROLE`: the state of this node under the names that Redis uses.

mod statistics;

use std::fmt::{Display, Write as _};
use std::sync::atomic::Ordering;

use warlock_paxos::Span;
use warlock_resp::Request;
use warlock_store::human;

use super::call::{Call, DONE, NodeView, Outcome, integer};
use super::row::{Kind, Row, command};
use crate::client::state::DATABASES;
use crate::status::{NodeStatus, State, Status};
use crate::util::address::split_address;

#[rustfmt::skip]
pub(super) const COMMANDS: &[Row] = &[
    command("info", -1, info, "loading stale", "server")
        .kind(Kind::Joining).kind(Kind::Counting).categories("dangerous")
        .tips("nondeterministic_output request_policy:all_shards response_policy:special")
        .docs("1.0.0", "O(1)", "Get information and statistics about the server")
        .usage("[section [section ...]]"),
    command("role", 1, role, "noscript loading stale fast", "server").categories("admin dangerous")
        .docs("2.8.12", "O(1)", "Return the role of the instance in the context of replication"),
];

/// A section: its title, and what writes its lines.
type Section = (&'static str, fn(NodeView<'_>, &mut Page));

/// In Redis's order. Unknown fields are omitted, so that dashboards show a gap, not a false zero.
const SECTIONS: &[Section] = &[
    ("Server", server),
    ("Clients", clients),
    ("Memory", memory),
    ("Persistence", persistence),
    ("Stats", statistics::general),
    ("Replication", replication),
    ("CPU", cpu),
    ("Modules", |_, _| ()),
    ("Commandstats", statistics::commands),
    ("Errorstats", statistics::errors),
    ("Latencystats", statistics::latencies),
    ("Cluster", |node, page| page.line("cluster_enabled", u8::from(node.mode() == "cluster"))),
    ("Keyspace", keyspace),
    ("Warlock", warlock),
];

/// The sections that are too long to be included by default.
const LONG_SECTIONS: [&str; 2] = ["Commandstats", "Latencystats"];

fn info(call: &mut Call<'_>) -> Outcome {
    let mut page = Page(String::with_capacity(4096));
    for (title, write) in SECTIONS.iter().filter(|(title, _)| is_wanted(title, call.request)) {
        page.title(title);
        write(call.node, &mut page);
    }
    call.text(&page.0)
}

fn role(call: &mut Call<'_>) -> Outcome {
    let (status, applied) = (call.node.status(), integer(call.node.applied()));
    let reply = &mut call.reply;
    if call.node.poses_as_master() {
        let followers: Vec<_> = others(&status).collect();
        reply.array(3);
        reply.bulk(b"master");
        reply.integer(applied);
        reply.array(followers.len());
        for (host, port, node) in followers {
            reply.array(3);
            reply.bulk(host.as_bytes());
            reply.bulk(port.to_string().as_bytes());
            reply.bulk(node.applied.to_string().as_bytes());
        }
        return DONE;
    }
    let master = master_address(&status);
    let (host, port) = master.unwrap_or(("", 0));
    reply.array(5);
    reply.bulk(b"slave");
    reply.bulk(host.as_bytes());
    reply.integer(i64::from(port));
    reply.bulk(if master.is_some() { b"connected" } else { b"connect" });
    reply.integer(applied);
    DONE
}

/// The other nodes that are reachable, with their client addresses.
fn others(status: &Status) -> impl Iterator<Item = (&str, u16, &NodeStatus)> {
    let followers =
        status.nodes.iter().filter(|node| node.id != status.local && node.state != State::Down);
    followers.map(|node| {
        let (host, port) = split_address(&node.addr);
        (host, port, node)
    })
}

/// The master's client address, if one is known.
fn master_address(status: &Status) -> Option<(&str, u16)> {
    let master = status.nodes.iter().find(|node| Some(node.id) == status.master)?;
    Some(split_address(&master.addr))
}

fn is_wanted(title: &str, request: Request<'_>) -> bool {
    let is_default = !LONG_SECTIONS.contains(&title);
    request.len() == 1 && is_default
        || request.args().skip(1).any(|word| {
            let is = |name: &str| word.eq_ignore_ascii_case(name.as_bytes());
            is(title) || is("all") || is("everything") || is_default && is("default")
        })
}

/// The text of a reply to `INFO`.
struct Page(String);

impl Page {
    fn title(&mut self, title: &str) {
        let gap = if self.0.is_empty() { "" } else { "\r\n" };
        write!(self.0, "{gap}# {title}\r\n").expect("writing to a string does not fail");
    }

    fn line(&mut self, name: &str, value: impl Display) {
        write!(self.0, "{name}:{value}\r\n").expect("writing to a string does not fail");
    }

    /// A size in bytes, also in the form for people.
    fn size(&mut self, name: &str, bytes: u64) {
        self.line(name, bytes);
        self.line(&format!("{name}_human"), human(bytes));
    }
}

fn server(node: NodeView<'_>, page: &mut Page) {
    let identity = &node.front.identity;
    let process = node.front.surroundings.process();
    let uptime = node.now.since(identity.started).millis() / 1000;
    let file = identity.settings_file.as_ref().map(|path| path.display().to_string());
    page.line("redis_version", node.shared.store.redis_version());
    page.line("warlock_version", &identity.version);
    page.line("warlock_feature_version", node.shared.store.feature_version());
    page.line("warlock_backend", node.shared.store.backend_name());
    page.line("redis_mode", node.mode());
    page.line("os", format_args!("{} {}", std::env::consts::OS, std::env::consts::ARCH));
    page.line("arch_bits", usize::BITS);
    page.line("monotonic_clock", "POSIX clock_gettime");
    page.line("multiplexing_api", "epoll");
    page.line("process_id", process.id);
    page.line("run_id", &identity.run_id);
    page.line("tcp_port", node.front.port);
    page.line("server_time_usec", node.front.surroundings.wall().micros());
    page.line("uptime_in_seconds", uptime);
    page.line("uptime_in_days", uptime / 86_400);
    page.line("hz", 10);
    page.line("configured_hz", 10);
    page.line("executable", process.executable.display());
    page.line("config_file", file.unwrap_or_default());
    page.line("io_threads_active", u8::from(node.front.workers > 1));
}

fn clients(node: NodeView<'_>, page: &mut Page) {
    page.line("connected_clients", node.shared.connections.load(Ordering::Relaxed));
    page.line("cluster_connections", 0);
    page.line("maxclients", node.front.tuning.connections_max());
    let clients = node.front.registry.all();
    let buffered = || clients.iter().map(|client| client.buffered());
    let input = buffered().map(|(input, _)| input).max();
    let output = buffered().map(|(_, output)| output).max();
    page.line("client_recent_max_input_buffer", input.unwrap_or(0));
    page.line("client_recent_max_output_buffer", output.unwrap_or(0));
    page.line("blocked_clients", node.front.blocked.load(Ordering::Relaxed));
    let summaries: Vec<_> = node.front.registry.all().iter().map(|it| it.summary()).collect();
    page.line("tracking_clients", summaries.iter().filter(|it| it.redirection >= 0).count());
    page.line("pubsub_clients", summaries.iter().filter(|it| it.is_subscribed()).count());
    let counts = node.shared.store.statistics().clients;
    page.line("clients_in_timeout_table", counts.own_with_timeout);
    page.line("total_blocking_keys", counts.keys[0]);
    page.line("total_blocking_keys_on_nokey", counts.keys[1]);
    page.line("cluster_blocked_clients", counts.blocked);
}

fn memory(node: NodeView<'_>, page: &mut Page) {
    let process = node.front.surroundings.process();
    let resident = process.resident_bytes;
    let dataset = node.shared.store.used_bytes();
    let peak = node.shared.counters.used_bytes_peak.load(Ordering::Relaxed).max(dataset);
    page.size("used_memory", dataset);
    page.size("used_memory_rss", resident);
    page.size("used_memory_peak", peak);
    page.line("used_memory_peak_perc", percent(dataset, peak));
    page.line("used_memory_overhead", resident.saturating_sub(dataset));
    page.line("used_memory_dataset", dataset);
    page.line("used_memory_dataset_perc", percent(dataset, resident));
    page.size("total_system_memory", process.machine_bytes);
    page.line("mem_clients_normal", super::memory::buffered(node));
    page.size("maxmemory", node.memory_max());
    page.line("maxmemory_policy", node.settings().get("maxmemory-policy"));
    let heap = node.front.surroundings.heap();
    page.line("mem_allocator", heap.as_ref().map_or("libc", |heap| &heap.allocator));
    excess(page, "mem_fragmentation", resident, dataset);
    if let Some(heap) = heap {
        page.line("allocator_allocated", heap.allocated_bytes);
        page.line("allocator_active", heap.active_bytes);
        page.line("allocator_resident", heap.resident_bytes);
        excess(page, "allocator_frag", heap.active_bytes, heap.allocated_bytes);
        excess(page, "allocator_rss", heap.resident_bytes, heap.active_bytes);
        excess(page, "rss_overhead", resident, heap.resident_bytes);
    }
    // All of `used_memory` counts towards `maxmemory`.
    page.line("mem_not_counted_for_evict", 0);
    scripts(node, page);
}

/// Writes the ratio and the difference of two sizes.
fn excess(page: &mut Page, name: &str, whole: u64, part: u64) {
    let hundredths = u128::from(whole) * 100 / u128::from(part.max(1));
    page.line(&format!("{name}_ratio"), two_decimals(hundredths));
    page.line(&format!("{name}_bytes"), i128::from(whole) - i128::from(part));
}

fn scripts(node: NodeView<'_>, page: &mut Page) {
    let counts = node.shared.store.script_counts();
    page.line("number_of_cached_scripts", counts.scripts);
    page.line("number_of_functions", counts.functions);
    page.line("number_of_libraries", counts.libraries);
    page.line("used_memory_scripts_eval", counts.script_bytes);
    page.line("used_memory_functions", counts.function_bytes);
    page.size("used_memory_scripts", counts.script_bytes + counts.function_bytes);
    page.size("used_memory_vm_total", node.shared.store.statistics().compiled_bytes);
}

fn persistence(node: NodeView<'_>, page: &mut Page) {
    let loading = u8::from(node.is_loading);
    page.line("loading", loading);
    page.line("async_loading", 0);
    if loading == 1 {
        // Clients wait at least this long before they look again.
        page.line("loading_eta_seconds", 1);
    }
    snapshots(node, page);
    page.line("aof_enabled", 1);
    // A node whose log cannot be written stops.
    page.line("aof_last_write_status", "ok");
    page.line("aof_current_size", node.shared.counters.log_bytes.load(Ordering::Relaxed));
}

/// The Unix time in seconds of the last snapshot or, as in Redis, of the start if there is none.
pub(super) fn last_save(node: NodeView<'_>) -> u64 {
    let last = node.shared.snapshots.lock().last;
    let saved = last.map_or(node.front.identity.started, |(ended, _)| ended);
    let wall = node.front.surroundings.wall().micros() / 1_000_000;
    wall.saturating_sub(node.now.since(saved).millis() / 1000)
}

/// Snapshots, as Redis tells of its RDB files. They are also what makes the log shorter, which
/// Redis calls a rewrite of its append-only file.
fn snapshots(node: NodeView<'_>, page: &mut Page) {
    let history = *node.shared.snapshots.lock();
    let applied = node.shared.counters.commands_applied.load(Ordering::Relaxed);
    let seconds = |span: Option<Span>| span.map_or(-1, |span| integer(span.millis() / 1000));
    let running = history.running.map(|(since, _)| node.now.since(since));
    page.line("rdb_changes_since_last_save", applied.saturating_sub(history.commands));
    page.line("rdb_bgsave_in_progress", u8::from(running.is_some()));
    page.line("rdb_last_save_time", last_save(node));
    let status = if history.has_failed { "err" } else { "ok" };
    let last = seconds(history.last.map(|(_, took)| took));
    page.line("rdb_last_bgsave_status", status);
    page.line("rdb_last_bgsave_time_sec", last);
    page.line("rdb_current_bgsave_time_sec", seconds(running));
    page.line("rdb_saves", node.shared.counters.snapshots.load(Ordering::Relaxed));
    let is_wanted = node.shared.snapshot_wanted.load(Ordering::Relaxed);
    page.line("aof_rewrite_in_progress", u8::from(running.is_some()));
    page.line("aof_rewrite_scheduled", u8::from(is_wanted));
    page.line("aof_last_rewrite_time_sec", last);
    page.line("aof_current_rewrite_time_sec", seconds(running));
    page.line("aof_last_bgrewrite_status", status);
}

fn replication(node: NodeView<'_>, page: &mut Page) {
    let status = node.status();
    let applied = node.applied();
    if node.poses_as_master() {
        let followers: Vec<_> = others(&status).collect();
        page.line("role", "master");
        page.line("connected_slaves", followers.len());
        for (index, (host, port, node)) in followers.into_iter().enumerate() {
            let (state, offset) = (link_state(node), node.applied);
            let link = format_args!("ip={host},port={port},state={state},offset={offset},lag=0");
            page.line(&format!("slave{index}"), link);
        }
    } else {
        let master = master_address(&status);
        let (host, port) = master.unwrap_or(("", 0));
        page.line("role", "slave");
        page.line("master_host", host);
        page.line("master_port", port);
        page.line("master_link_status", if master.is_some() { "up" } else { "down" });
        // A master is known for as long as it was heard of within its lease.
        page.line("master_last_io_seconds_ago", if master.is_some() { 0 } else { -1 });
        page.line("master_sync_in_progress", u8::from(node.is_loading));
        page.line("slave_repl_offset", applied);
        page.line("slave_priority", 100);
        page.line("slave_read_only", 0);
        page.line("connected_slaves", 0);
    }
    page.line("master_failover_state", "no-failover");
    page.line("master_repl_offset", applied);
}

/// The state of a follower in the words of Redis.
fn link_state(node: &NodeStatus) -> &'static str {
    match node.state {
        State::Up => "online",
        State::Recovering => "send_bulk",
        State::Down | State::Faulty => "wait_bgsave",
    }
}

fn cpu(node: NodeView<'_>, page: &mut Page) {
    let process = node.front.surroundings.process();
    let seconds = |ticks: u64| format!("{}.{:02}0000", ticks / TICKS, ticks % TICKS);
    page.line("used_cpu_sys", seconds(process.system_ticks));
    page.line("used_cpu_user", seconds(process.user_ticks));
    // There are none.
    page.line("used_cpu_sys_children", seconds(0));
    page.line("used_cpu_user_children", seconds(0));
    page.line("used_cpu_sys_main_thread", seconds(process.core_ticks.1));
    page.line("used_cpu_user_main_thread", seconds(process.core_ticks.0));
}

fn keyspace(node: NodeView<'_>, page: &mut Page) {
    let store = &node.shared.store;
    let estimate = node.shared.log_clock.at(node.now).map_or(0, |time| time.micros());
    let now_us = estimate.max(store.clock().log_time_us);
    for database in 0..DATABASES {
        let (keys, expires) = node.key_counts(database);
        if keys > 0 {
            let due_ms = store.statistics().databases[usize::from(database)].mean_due_ms;
            let ttl = due_ms.saturating_sub(now_us / 1000);
            // Without `subexpiry`: Debian's exporter drops a line that has a fourth part.
            let counts = format_args!("keys={keys},expires={expires},avg_ttl={ttl}");
            page.line(&format!("db{database}"), counts);
        }
    }
}

fn warlock(node: NodeView<'_>, page: &mut Page) {
    let status = node.status();
    page.line("cluster", &node.front.identity.cluster);
    page.line("node", node.front.identity.node);
    page.line("view", status.view);
    page.line("master", status.master.map_or("none".to_owned(), |master| master.to_string()));
    page.line("ballot", &status.ballot);
    page.line("members", status.nodes.len());
    page.line("applied", node.applied());
    page.line("log_time_us", node.shared.store.clock().log_time_us);
    let own = status.nodes.iter().find(|it| it.id == status.local);
    let own = own.map(|it| it.placement).unwrap_or_default();
    page.line("priority", own.priority);
    page.line("local_reads", u8::from(own.local_reads));
    page.line("read_lease", u8::from(own.read_lease));
}

/// `part` of `whole` in the form of Redis.
fn percent(part: u64, whole: u64) -> String {
    two_decimals(u128::from(part) * 10_000 / u128::from(whole.max(1))) + "%"
}

fn two_decimals(hundredths: u128) -> String {
    format!("{}.{:02}", hundredths / 100, hundredths % 100)
}

/// Ticks per second of processor time.
const TICKS: u64 = 100;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_read_as_in_redis() {
        for (bytes, text) in [
            (0, "0B"),
            (1023, "1023B"),
            (1024, "1.00K"),
            (916_912, "895.42K"),
            (25_276_510_208, "23.54G"),
        ] {
            assert_eq!(human(bytes), text);
        }
    }
}
