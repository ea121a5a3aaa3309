//! Commands of Warlock itself, answered by the front end.

use super::{CommandSpec, ConnectionCommand, connection};

pub(super) const COMMANDS: &[CommandSpec] =
    &[connection("warlock", -2, ConnectionCommand::Warlock, "loading stale", "warlock")
        .categories("admin dangerous")
        .docs("0.1.0", "Depends on subcommand", "A container for cluster commands")
        .subcommands(&[
            subcommand("warlock|status", "Return the state of every node as JSON"),
            subcommand("warlock|members", "Return the state of every member as JSON"),
            subcommand("warlock|membership", "Return the membership in force as JSON"),
            operation("warlock|promote", -3, "Give an observer a vote")
                .usage("node [VIEW view] [DRYRUN]"),
            operation("warlock|remove", -3, "Remove a node from the cluster")
                .usage("node [VIEW view] [DRYRUN]"),
            operation("warlock|leave", -2, "Remove this node from the cluster")
                .usage("[VIEW view] [DRYRUN]"),
            operation("warlock|replace", -4, "Give the vote of a node to another, and remove it")
                .usage("old-node new-node [VIEW view] [DRYRUN]"),
            operation("warlock|voters", -3, "Let exactly these nodes vote, and remove the others")
                .usage("node [node ...] [VIEW view] [DRYRUN]"),
            operation("warlock|readdress", -4, "Have the others reach a node at another address")
                .usage("node address [VIEW view] [DRYRUN]"),
            operation("warlock|transfer", -2, "Make another node the master").usage("[node]"),
            operation("warlock|join", -3, "Have this node join the cluster of the node named")
                .usage("address [OBSERVER]"),
            subcommand("warlock|digest", "Return applied slot and state digest of this node"),
            subcommand("warlock|ready", "Return OK if linearizable requests are served"),
            subcommand("warlock|snapshot", "Have this node take a snapshot, and do not wait"),
            operation("warlock|backup", -2, "Take a snapshot to be copied, or return a part of it")
                .usage("[slot offset]"),
            subcommand(
                "warlock|reset",
                "Have this node forget its data and get it from the others",
            ),
            subcommand(
                "warlock|drain",
                "Ask the clients of this node to move, and count those told",
            ),
            operation("warlock|upgrade", 3, "Put the newest feature version into force")
                .docs("0.2.0", "O(1)", "Put the newest feature version into force")
                .usage("FINISH"),
            subcommand("warlock|version", "Return the version of this node"),
            subcommand("warlock|help", "Print this help"),
        ])];

const fn operation(name: &'static str, arity: i8, summary: &'static str) -> CommandSpec {
    CommandSpec { arity, ..subcommand(name, summary) }
}

const fn subcommand(name: &'static str, summary: &'static str) -> CommandSpec {
    connection(name, 2, ConnectionCommand::Warlock, "loading stale", "warlock")
        .categories("admin dangerous")
        .docs("0.1.0", "O(1)", summary)
}
