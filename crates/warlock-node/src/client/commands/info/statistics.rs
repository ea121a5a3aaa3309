//! The sections of `INFO` that count commands, keys and errors.

use std::sync::atomic::Ordering;

use super::{Page, two_decimals};
use crate::access::logins::DenialKind;
use crate::client::commands::NodeView;
use crate::statistics::tally::Count;

pub(super) fn general(node: NodeView<'_>, page: &mut Page) {
    let NodeView { front, shared, .. } = node;
    let ([commands, input, output], [reads, writes], lookups, errors) =
        front.totals.read(|it| (it.traffic, it.transfers, it.lookups, it.errors.total()));
    let [command_rate, input_rate, output_rate] = front.totals.per_second(node.now);
    let kilobytes = |bytes: u64| two_decimals(u128::from(bytes) * 100 / 1024);
    page.line(
        "total_connections_received",
        shared.counters.connections_total.load(Ordering::Relaxed),
    );
    page.line("total_commands_processed", commands);
    page.line("instantaneous_ops_per_sec", command_rate);
    page.line("total_net_input_bytes", input);
    page.line("total_net_output_bytes", output);
    page.line("instantaneous_input_kbps", kilobytes(input_rate));
    page.line("instantaneous_output_kbps", kilobytes(output_rate));
    page.line("rejected_connections", front.refused.load(Ordering::Relaxed));
    page.line("sync_full", shared.counters.statistics.snapshots_sent.load(Ordering::Relaxed));
    let removals = shared.counters.statistics.removals(&shared.store);
    page.line("expired_subkeys", removals.expired_fields);
    page.line("expired_keys", removals.expired_keys);
    page.line("expired_time_cap_reached_count", removals.full_batches);
    page.line("evicted_keys", removals.evicted);
    page.line("keyspace_hits", lookups.hits);
    page.line("keyspace_misses", lookups.misses);
    page.line("reads_leased", shared.counters.reads_leased.load(Ordering::Relaxed));
    page.line("reads_waited", shared.counters.reads_waited.load(Ordering::Relaxed));
    let [channels, patterns, shard_channels] = shared.store.statistics().clients.topics;
    page.line("pubsub_channels", channels);
    page.line("pubsub_patterns", patterns);
    page.line("pubsubshard_channels", shard_channels);
    let [keys, readers, prefixes] = front.totals.tracked();
    page.line("tracking_total_keys", keys);
    page.line("tracking_total_items", readers);
    page.line("tracking_total_prefixes", prefixes);
    page.line("dismissed_clients", front.dismissed.load(Ordering::Relaxed));
    page.line("total_error_replies", errors);
    page.line("total_reads_processed", reads);
    page.line("total_writes_processed", writes);
    // Only the workers touch the sockets of clients.
    page.line("io_threaded_reads_processed", reads);
    page.line("io_threaded_writes_processed", writes);
    for kind in DenialKind::ALL {
        page.line(kind.counter(), shared.logins.denied(kind));
    }
}

/// The time of a command is that of its execution. The wait for the log is not included, just as
/// Redis omits its disk.
pub(super) fn commands(node: NodeView<'_>, page: &mut Page) {
    let counts: Vec<(&str, Count)> = node
        .front
        .totals
        .read(|sums| sums.commands.iter().map(|(name, it)| (*name, it.count)).collect());
    for (name, Count { calls, nanos, rejected, failed }) in counts {
        let (usec, per_call) = (nanos / 1000, two_decimals((nanos / calls.max(1) / 10).into()));
        let times = format_args!("calls={calls},usec={usec},usec_per_call={per_call}");
        let errors = format_args!("rejected_calls={rejected},failed_calls={failed}");
        page.line(&format!("cmdstat_{name}"), format_args!("{times},{errors}"));
    }
}

pub(super) fn errors(node: NodeView<'_>, page: &mut Page) {
    for (name, count) in node.front.totals.read(|sums| sums.errors.clone()).by_name() {
        page.line(&format!("errorstat_{name}"), format_args!("count={count}"));
    }
}

pub(super) fn latencies(node: NodeView<'_>, page: &mut Page) {
    let commands = node.front.totals.read(|sums| sums.commands.clone());
    for (name, sums) in commands.iter().filter(|(_, sums)| sums.times.count() > 0) {
        let nanos = [500, 990, 999].map(|per_mille| sums.times.percentile(per_mille).unwrap_or(0));
        let [half, most, all] = nanos.map(|nanos| format!("{}.{:03}", nanos / 1000, nanos % 1000));
        let percentiles = format_args!("p50={half},p99={most},p99.9={all}");
        page.line(&format!("latency_percentiles_usec_{name}"), percentiles);
    }
}
