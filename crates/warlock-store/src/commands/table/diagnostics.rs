//! Commands that tell what a node did, and how long it took.

use super::ConnectionCommand::{Latency, SlowLog};
use super::{CommandSpec, connection};

const ABOUT_THE_NODE: &str = "admin loading stale";
const LATENCY: &str = "admin noscript loading stale";
const OF_ALL_NODES: &str =
    "nondeterministic_output request_policy:all_nodes response_policy:special";
const HELP: &str = "Show helpful text about the different subcommands";

pub(super) const COMMANDS: &[CommandSpec] = &[
    connection("latency", -2, Latency, "", "server")
        .docs("2.8.13", "Depends on subcommand", "A container for latency diagnostics commands")
        .subcommands(&[
            connection("latency|doctor", 2, Latency, LATENCY, "server")
                .categories("admin dangerous")
                .tips(OF_ALL_NODES)
                .docs("2.8.13", "O(1)", "Say where times are found"),
            connection("latency|graph", 3, Latency, LATENCY, "server")
                .categories("admin dangerous")
                .tips(OF_ALL_NODES)
                .docs("2.8.13", "O(1)", "Draw an event; there are none")
                .usage("event"),
            connection("latency|help", 2, Latency, "loading stale", "server")
                .docs("2.8.13", "O(1)", HELP),
            connection("latency|histogram", -2, Latency, LATENCY, "server")
                .categories("admin dangerous")
                .tips(OF_ALL_NODES)
                .docs("7.0.0", "O(1)", "Refused: commands are counted without a distribution")
                .usage("[command [command ...]]"),
            connection("latency|history", 3, Latency, LATENCY, "server")
                .categories("admin dangerous")
                .tips(OF_ALL_NODES)
                .docs("2.8.13", "O(1)", "Get the samples of an event; there are none")
                .usage("event"),
            connection("latency|latest", 2, Latency, LATENCY, "server")
                .categories("admin dangerous")
                .tips(OF_ALL_NODES)
                .docs("2.8.13", "O(1)", "Get the latest sample of each event; there are none"),
            connection("latency|reset", -2, Latency, LATENCY, "server")
                .categories("admin dangerous")
                .tips("request_policy:all_nodes response_policy:all_succeeded")
                .docs("2.8.13", "O(1)", "Forget the samples of events; there are none")
                .usage("[event [event ...]]"),
        ]),
    connection("slowlog", -2, SlowLog, "", "server")
        .docs("2.2.12", "Depends on subcommand", "A container for slow log commands")
        .subcommands(&[
            connection("slowlog|get", -2, SlowLog, ABOUT_THE_NODE, "server")
                .categories("admin dangerous")
                .tips("request_policy:all_nodes nondeterministic_output")
                .docs("2.2.12", "O(N) for N entries", "Get the slow commands of this node")
                .usage("[count]"),
            connection("slowlog|help", 2, SlowLog, "loading stale", "server")
                .docs("6.2.0", "O(1)", HELP),
            connection("slowlog|len", 2, SlowLog, ABOUT_THE_NODE, "server")
                .categories("admin dangerous")
                .tips("request_policy:all_nodes response_policy:agg_sum nondeterministic_output")
                .docs("2.2.12", "O(1)", "Get the number of entries in the slow log"),
            connection("slowlog|reset", 2, SlowLog, ABOUT_THE_NODE, "server")
                .categories("admin dangerous")
                .tips("request_policy:all_nodes response_policy:all_succeeded")
                .docs("2.2.12", "O(N) for N entries", "Forget the entries of the slow log"),
        ]),
];
