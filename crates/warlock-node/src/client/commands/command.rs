//! `COMMAND`: describes the commands of this node to clients.

use super::call::{Call, DONE, Outcome};
use super::command_table;
use super::row::{Row, command, help, subcommand};

#[rustfmt::skip]
pub(super) const COMMANDS: &[Row] = &[
    command("command", -1, describe, "loading stale", "server").categories("connection")
        .tips("nondeterministic_output_order")
        .docs("2.8.13", "O(N) for N commands", "Get array of Redis command details"),
    subcommand("command|count", 2, describe, "loading stale").categories("connection")
        .docs("2.8.13", "O(1)", "Get total number of Redis commands"),
    subcommand("command|docs", -2, describe, "loading stale").categories("connection")
        .tips("nondeterministic_output_order")
        .docs("7.0.0", "O(N) for N commands", "Get the documentation of commands")
        .usage("[command-name [command-name ...]]"),
    subcommand("command|info", -2, describe, "loading stale").categories("connection")
        .tips("nondeterministic_output_order")
        .docs("2.8.13", "O(N) for N commands", "Get details of commands")
        .usage("[command-name [command-name ...]]"),
    subcommand("command|list", -2, describe, "loading stale").categories("connection")
        .tips("nondeterministic_output_order")
        .docs("7.0.0", "O(N) for N commands", "Get an array of Redis command names")
        .usage("[FILTERBY <MODULE module-name | ACLCAT category | PATTERN pattern>]"),
    subcommand("command|getkeys", -4, describe, "loading stale").categories("connection")
        .docs("2.8.13", "O(N) for N words", "Extract keys given a full Redis command")
        .usage("command arg [arg ...]"),
    subcommand("command|getkeysandflags", -4, describe, "loading stale").categories("connection")
        .docs("7.0.0", "O(N) for N words", "Extract keys, and what is done with each")
        .usage("command arg [arg ...]"),
    help("command|help", "5.0.0").categories("connection"),
];

fn describe(call: &mut Call<'_>) -> Outcome {
    warlock_store::command_reply(command_table(), &call.request, &mut call.reply);
    DONE
}
