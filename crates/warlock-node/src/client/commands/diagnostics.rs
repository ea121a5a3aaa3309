//! `SLOWLOG`, and `LATENCY` as in a Redis whose latency monitor is off.

use super::call::{Call, DONE, Outcome, integer, shown};
use super::row::{Row, family, help, subcommand};

const SLOWLOG: &str = "admin loading stale";
const LATENCY: &str = "admin noscript loading stale";
const OF_ALL_NODES: &str =
    "nondeterministic_output request_policy:all_nodes response_policy:special";

#[rustfmt::skip]
pub(super) const COMMANDS: &[Row] = &[
    family("latency", "", "server")
        .docs("2.8.13", "Depends on subcommand", "A container for latency diagnostics commands"),
    subcommand("latency|doctor", 2, doctor, LATENCY).tips(OF_ALL_NODES)
        .docs("2.8.13", "O(1)", "Say where times are found"),
    subcommand("latency|graph", 3, graph, LATENCY).tips(OF_ALL_NODES)
        .docs("2.8.13", "O(1)", "Draw an event; there are none").usage("event"),
    help("latency|help", "2.8.13"),
    subcommand("latency|histogram", -2, histogram, LATENCY).tips(OF_ALL_NODES)
        .docs("7.0.0", "O(N) for N commands", "Get the distribution of the times of commands")
        .usage("[command [command ...]]"),
    subcommand("latency|history", 3, no_samples, LATENCY).tips(OF_ALL_NODES)
        .docs("2.8.13", "O(1)", "Get the samples of an event; there are none").usage("event"),
    subcommand("latency|latest", 2, no_samples, LATENCY).tips(OF_ALL_NODES)
        .docs("2.8.13", "O(1)", "Get the latest sample of each event; there are none"),
    subcommand("latency|reset", -2, |call| call.integer(0), LATENCY)
        .tips("request_policy:all_nodes response_policy:all_succeeded")
        .docs("2.8.13", "O(1)", "Forget the samples of events; there are none")
        .usage("[event [event ...]]"),
    family("slowlog", "", "server")
        .docs("2.2.12", "Depends on subcommand", "A container for slow log commands"),
    subcommand("slowlog|get", -2, slow_entries, SLOWLOG)
        .tips("request_policy:all_nodes nondeterministic_output")
        .docs("2.2.12", "O(N) for N entries", "Get the slow commands of this node")
        .usage("[count]"),
    help("slowlog|help", "6.2.0"),
    subcommand("slowlog|len", 2, slow_length, SLOWLOG)
        .tips("request_policy:all_nodes response_policy:agg_sum nondeterministic_output")
        .docs("2.2.12", "O(1)", "Get the number of entries in the slow log"),
    subcommand("slowlog|reset", 2, slow_reset, SLOWLOG)
        .tips("request_policy:all_nodes response_policy:all_succeeded")
        .docs("2.2.12", "O(N) for N entries", "Forget the entries of the slow log"),
];

fn doctor(call: &mut Call<'_>) -> Outcome {
    call.text(
        "I'm sorry, Dave, I can't do that. Latency monitoring is disabled in this instance. \
         SLOWLOG GET has slow commands, LATENCY HISTOGRAM what each kind costs, and /metrics the \
         times of the cluster.\n",
    )
}

fn graph(call: &mut Call<'_>) -> Outcome {
    Err(format!("ERR No samples available for event '{}'", shown(call.args.next()?)).into())
}

/// Replies for the commands that are named and their subcommands, or for all.
fn histogram(call: &mut Call<'_>) -> Outcome {
    let mut commands = call.node.front.totals.read(|sums| sums.commands.clone());
    let request = call.request;
    commands.retain(|name, sums| {
        let family = name.split('|').next().unwrap_or(name);
        let is_it =
            |word: &[u8]| [*name, family].iter().any(|it| word.eq_ignore_ascii_case(it.as_bytes()));
        sums.timed() > 0 && (request.len() == 2 || request.args().skip(2).any(is_it))
    });
    let reply = &mut call.reply;
    reply.map(commands.len());
    for (name, sums) in commands {
        let histogram = sums.histogram();
        reply.bulk(name.as_bytes());
        reply.map(2);
        reply.bulk(b"calls");
        reply.integer(integer(sums.timed()));
        reply.bulk(b"histogram_usec");
        reply.map(histogram.len());
        for (microseconds, calls) in histogram {
            reply.integer(integer(microseconds));
            reply.integer(integer(calls));
        }
    }
    DONE
}

fn no_samples(call: &mut Call<'_>) -> Outcome {
    call.reply.array(0);
    DONE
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
