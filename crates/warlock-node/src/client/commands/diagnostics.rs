//! `SLOWLOG` and `LATENCY`.

use std::mem;

use super::call::{Call, DONE, Outcome, integer, shown};
use super::row::{Kind, Row, family, help, subcommand};
use crate::client::front::spikes::History;

/// The one event of the latency monitor.
const EVENT: &str = "command";

const SLOWLOG: &str = "admin loading stale";
const LATENCY: &str = "admin noscript loading stale";
const OF_ALL_NODES: &str =
    "nondeterministic_output request_policy:all_nodes response_policy:special";

#[rustfmt::skip]
pub(super) const COMMANDS: &[Row] = &[
    family("latency", "", "server")
        .docs("2.8.13", "Depends on subcommand", "A container for latency diagnostics commands"),
    subcommand("latency|doctor", 2, doctor, LATENCY).kind(Kind::Diagnostic).tips(OF_ALL_NODES)
        .docs("2.8.13", "O(1)", "Say whether commands were slow"),
    subcommand("latency|graph", 3, graph, LATENCY).kind(Kind::Diagnostic).tips(OF_ALL_NODES)
        .docs("2.8.13", "O(1)", "Draw the samples of an event").usage("event"),
    help("latency|help", "2.8.13"),
    subcommand("latency|histogram", -2, histogram, LATENCY)
        .kind(Kind::Diagnostic).tips(OF_ALL_NODES)
        .docs("7.0.0", "O(N) for N commands", "Get the distribution of the times of commands")
        .usage("[command [command ...]]"),
    subcommand("latency|history", 3, history, LATENCY).kind(Kind::Diagnostic).tips(OF_ALL_NODES)
        .docs("2.8.13", "O(1)", "Get the samples of an event").usage("event"),
    subcommand("latency|latest", 2, latest, LATENCY).kind(Kind::Diagnostic).tips(OF_ALL_NODES)
        .docs("2.8.13", "O(1)", "Get the latest sample of each event"),
    subcommand("latency|reset", -2, reset, LATENCY)
        .tips("request_policy:all_nodes response_policy:all_succeeded")
        .docs("2.8.13", "O(1)", "Forget the samples of events")
        .usage("[event [event ...]]"),
    family("slowlog", "", "server")
        .docs("2.2.12", "Depends on subcommand", "A container for slow log commands"),
    subcommand("slowlog|get", -2, slow_entries, SLOWLOG)
        .tips("request_policy:all_nodes nondeterministic_output")
        .docs("2.2.12", "O(N) for N entries", "Get the slow commands of this node")
        .usage("[count]"),
    help("slowlog|help", "6.2.0"),
    subcommand("slowlog|len", 2, slow_length, SLOWLOG).kind(Kind::Diagnostic)
        .tips("request_policy:all_nodes response_policy:agg_sum nondeterministic_output")
        .docs("2.2.12", "O(1)", "Get the number of entries in the slow log"),
    subcommand("slowlog|reset", 2, slow_reset, SLOWLOG)
        .tips("request_policy:all_nodes response_policy:all_succeeded")
        .docs("2.2.12", "O(N) for N entries", "Forget the entries of the slow log"),
];

fn doctor(call: &mut Call<'_>) -> Outcome {
    let History { samples, longest_ms } = history_of(call, EVENT.as_bytes());
    let finding = match (samples.len(), call.node.front.slow_log.spikes.threshold_ms()) {
        (0, 0) => "I'm sorry, Dave, I can't do that. Latency monitoring is disabled in this \
                   instance: see CONFIG SET latency-monitor-threshold."
            .to_owned(),
        (0, least) => format!("No command has taken {least} ms or more."),
        (count, _) => format!("Latency spikes of commands: {count}, the longest {longest_ms} ms."),
    };
    call.text(&format!(
        "{finding} SLOWLOG GET has slow commands, LATENCY HISTOGRAM what each kind costs, and \
         /metrics the times of the cluster.\n"
    ))
}

/// The samples of an event. Others than [`EVENT`] have none.
fn history_of(call: &Call<'_>, event: &[u8]) -> History {
    let spikes = &call.node.front.slow_log.spikes;
    if event == EVENT.as_bytes() { spikes.history().clone() } else { History::default() }
}

/// Draws a bar for each sample.
fn graph(call: &mut Call<'_>) -> Outcome {
    const WIDTH: u64 = 50;
    let event = call.args.next()?;
    let History { samples, longest_ms } = history_of(call, event);
    let times = || samples.iter().map(|[_, ms]| *ms);
    let (Some(low), Some(high)) = (times().min(), times().max()) else {
        return Err(format!("ERR No samples available for event '{}'", shown(event)).into());
    };
    let now = call.node.front.surroundings.wall().micros() / 1_000_000;
    let mut text =
        format!("{EVENT} - high {high} ms, low {low} ms (all time high {longest_ms} ms)\n");
    for [second, ms] in samples {
        let bar: String = (0..(ms * WIDTH).div_ceil(high.max(1))).map(|_| '#').collect();
        text += &format!("{:>7} s ago {ms:>6} ms {bar}\n", now.saturating_sub(second));
    }
    call.text(&text)
}

/// Replies for the commands that are named and their subcommands, or for all.
fn histogram(call: &mut Call<'_>) -> Outcome {
    let mut commands = call.node.front.totals.read(|sums| sums.commands.clone());
    let request = call.request;
    commands.retain(|name, sums| {
        let family = name.split('|').next().unwrap_or(name);
        let is_it =
            |word: &[u8]| [*name, family].iter().any(|it| word.eq_ignore_ascii_case(it.as_bytes()));
        sums.times.count() > 0 && (request.len() == 2 || request.args().skip(2).any(is_it))
    });
    let reply = &mut call.reply;
    reply.map(commands.len());
    for (name, sums) in commands {
        let histogram = sums.times.by_powers_of_two();
        reply.bulk(name.as_bytes());
        reply.map(2);
        reply.bulk(b"calls");
        reply.integer(integer(sums.times.count()));
        reply.bulk(b"histogram_usec");
        reply.map(histogram.len());
        for (microseconds, calls) in histogram {
            reply.integer(integer(microseconds));
            reply.integer(integer(calls));
        }
    }
    DONE
}

fn history(call: &mut Call<'_>) -> Outcome {
    let event = call.args.next()?;
    let samples = history_of(call, event).samples;
    call.reply.array(samples.len());
    for sample in samples {
        call.reply.array(2);
        sample.into_iter().for_each(|number| call.reply.integer(integer(number)));
    }
    DONE
}

fn latest(call: &mut Call<'_>) -> Outcome {
    let History { samples, longest_ms } = history_of(call, EVENT.as_bytes());
    call.reply.array(samples.len().min(1));
    if let Some(&[second, ms]) = samples.back() {
        call.reply.array(4);
        call.reply.bulk(EVENT.as_bytes());
        [second, ms, longest_ms].into_iter().for_each(|it| call.reply.integer(integer(it)));
    }
    DONE
}

fn reset(call: &mut Call<'_>) -> Outcome {
    let mut events = call.request.args().skip(2);
    let is_meant = events.len() == 0 || events.any(|event| event == EVENT.as_bytes());
    let spikes = &call.node.front.slow_log.spikes;
    let had_samples = is_meant && !mem::take(&mut *spikes.history()).samples.is_empty();
    call.integer(had_samples)
}

fn slow_entries(call: &mut Call<'_>) -> Outcome {
    let count = if call.args.is_empty() { Some(10) } else { call.args.next_integer().ok() };
    call.args.end().map_err(
        |_| "ERR unknown subcommand or wrong number of arguments for 'get'. Try SLOWLOG HELP.",
    )?;
    let count = count.filter(|count| *count >= -1);
    let count = count.ok_or("ERR count should be greater than or equal to -1")?;
    let (entries, reply) = (call.node.front.slow_log.entries(), &mut call.reply);
    // A count of -1 means all entries.
    let count = usize::try_from(count).unwrap_or(usize::MAX).min(entries.len());
    reply.array(count);
    for entry in entries.iter().take(count) {
        reply.array(6);
        for number in [entry.number, entry.time, entry.took.nanos() / 1000] {
            reply.integer(integer(number));
        }
        reply.array(entry.words.len());
        entry.words.iter().for_each(|word| reply.bulk(word));
        reply.bulk(entry.peer.as_bytes());
        reply.bulk(entry.name.as_bytes());
    }
    DONE
}

fn slow_length(call: &mut Call<'_>) -> Outcome {
    let length = call.node.front.slow_log.entries().len();
    call.integer(length)
}

fn slow_reset(call: &mut Call<'_>) -> Outcome {
    call.node.front.slow_log.entries().clear();
    call.ok()
}
