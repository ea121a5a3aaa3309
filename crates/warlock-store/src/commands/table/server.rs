//! Commands about the server.

use super::ConnectionCommand::{
    BgRewriteAof, BgSave, Command, Config, Debug, Info, LastSave, Lolwut, Module, Monitor, Role,
    Save, Shutdown, Wait, WaitAof,
};
use super::{CommandSpec, connection};

const ABOUT_COMMANDS: &str = "loading stale";
const SETTINGS: &str = "admin noscript loading stale";
const SNAPSHOT: &str = "admin noscript no_async_loading";

pub(super) const COMMANDS: &[CommandSpec] = &[
    connection("command", -1, Command, ABOUT_COMMANDS, "server")
        .categories("connection")
        .tips("nondeterministic_output_order")
        .docs("2.8.13", "O(N) for N commands", "Get array of Redis command details")
        .subcommands(&[
            connection("command|count", 2, Command, ABOUT_COMMANDS, "server")
                .categories("connection")
                .docs("2.8.13", "O(1)", "Get total number of Redis commands"),
            connection("command|docs", -2, Command, ABOUT_COMMANDS, "server")
                .categories("connection")
                .tips("nondeterministic_output_order")
                .docs("7.0.0", "O(N) for N commands", "Get the documentation of commands")
                .usage("[command-name [command-name ...]]"),
            connection("command|info", -2, Command, ABOUT_COMMANDS, "server")
                .categories("connection")
                .tips("nondeterministic_output_order")
                .docs("2.8.13", "O(N) for N commands", "Get details of commands")
                .usage("[command-name [command-name ...]]"),
            connection("command|list", -2, Command, ABOUT_COMMANDS, "server")
                .categories("connection")
                .tips("nondeterministic_output_order")
                .docs("7.0.0", "O(N) for N commands", "Get an array of Redis command names")
                .usage("[FILTERBY <MODULE module-name | ACLCAT category | PATTERN pattern>]"),
            connection("command|getkeys", -4, Command, ABOUT_COMMANDS, "server")
                .categories("connection")
                .docs("2.8.13", "O(N) for N words", "Extract keys given a full Redis command")
                .usage("command arg [arg ...]"),
            connection("command|getkeysandflags", -4, Command, ABOUT_COMMANDS, "server")
                .categories("connection")
                .docs("7.0.0", "O(N) for N words", "Extract keys, and what is done with each")
                .usage("command arg [arg ...]"),
            connection("command|help", 2, Command, ABOUT_COMMANDS, "server")
                .categories("connection")
                .docs("5.0.0", "O(1)", "Show helpful text about the different subcommands"),
        ]),
    connection("monitor", 1, Monitor, SETTINGS, "server").categories("admin dangerous").docs(
        "1.0.0",
        "O(1)",
        "Be told of every command that clients send to this node",
    ),
    connection("config", -2, Config, "", "server")
        .docs("2.0.0", "Depends on subcommand", "A container for server configuration commands")
        .subcommands(&[
            connection("config|get", -3, Config, SETTINGS, "server")
                .categories("admin dangerous")
                .docs("2.0.0", "O(N) for N settings", "Get the values of settings")
                .usage("parameter [parameter ...]"),
            connection("config|help", 2, Config, "loading stale", "server").docs(
                "5.0.0",
                "O(1)",
                "Show helpful text about the different subcommands",
            ),
            connection("config|resetstat", 2, Config, SETTINGS, "server")
                .categories("admin dangerous")
                .docs("2.0.0", "O(1)", "Reset the statistics that INFO reports"),
            connection("config|rewrite", 2, Config, SETTINGS, "server")
                .categories("admin dangerous")
                .docs("2.8.0", "O(1)", "Refused: people write the settings file"),
            connection("config|set", -4, Config, SETTINGS, "server")
                .categories("admin dangerous")
                .tips("request_policy:all_nodes response_policy:all_succeeded")
                .docs("2.0.0", "O(N) for N settings", "Change what a running node can change")
                .usage("parameter value [parameter value ...]"),
        ]),
    connection("info", -1, Info, "loading stale", "server")
        .categories("dangerous")
        .tips("nondeterministic_output request_policy:all_shards response_policy:special")
        .docs("1.0.0", "O(1)", "Get information and statistics about the server")
        .usage("[section [section ...]]"),
    connection("role", 1, Role, "noscript loading stale fast", "server")
        .categories("admin dangerous")
        .docs("2.8.12", "O(1)", "Return the role of the instance in the context of replication"),
    connection("wait", 3, Wait, "noscript", "generic")
        .categories("connection")
        .tips("request_policy:all_shards response_policy:agg_min")
        .docs("3.0.0", "O(1)", "Wait until other nodes hold the writes of this connection")
        .usage("numreplicas timeout"),
    connection("waitaof", 4, WaitAof, "noscript", "generic")
        .categories("connection")
        .tips("request_policy:all_shards response_policy:agg_min")
        .docs("7.2.0", "O(1)", "Wait until the writes of this connection are on so many disks")
        .usage("numlocal numreplicas timeout"),
    connection("lastsave", 1, LastSave, "loading stale fast", "server")
        .categories("admin dangerous")
        .tips("nondeterministic_output")
        .docs("1.0.0", "O(1)", "Get the Unix time of the last snapshot of this node"),
    connection("save", 1, Save, "admin noscript no_async_loading no_multi", "server")
        .categories("admin dangerous")
        .docs("1.0.0", "O(N) for N keys", "Take a snapshot, and wait until it is complete"),
    connection("bgsave", -1, BgSave, SNAPSHOT, "server")
        .categories("admin dangerous")
        .docs("1.0.0", "O(1)", "Have this node take a snapshot")
        .usage("[SCHEDULE]"),
    connection("bgrewriteaof", 1, BgRewriteAof, SNAPSHOT, "server")
        .categories("admin dangerous")
        .docs("1.0.0", "O(1)", "Have a snapshot take the place of the log of this node"),
    connection("module", -2, Module, "", "server")
        .docs("4.0.0", "Depends on subcommand", "A container for module commands")
        .subcommands(&[
            connection("module|help", 2, Module, "loading stale", "server").docs(
                "5.0.0",
                "O(1)",
                "Show helpful text about the different subcommands",
            ),
            connection("module|list", 2, Module, "admin noscript", "server")
                .categories("admin dangerous")
                .tips("nondeterministic_output_order")
                .docs("4.0.0", "O(1)", "List the loaded modules; there are none"),
            connection("module|load", -3, Module, SNAPSHOT, "server")
                .categories("admin dangerous")
                .docs("4.0.0", "O(1)", "Refused: there are no modules")
                .usage("path [arg [arg ...]]"),
            connection("module|loadex", -3, Module, SNAPSHOT, "server")
                .categories("admin dangerous")
                .docs("7.0.0", "O(1)", "Refused: there are no modules")
                .usage("path [arg [arg ...]]"),
            connection("module|unload", 3, Module, SNAPSHOT, "server")
                .categories("admin dangerous")
                .docs("4.0.0", "O(1)", "Refused: there are no modules")
                .usage("name"),
        ]),
    connection("lolwut", -1, Lolwut, "readonly fast", "server")
        .docs("5.0.0", "O(1)", "Tell the version")
        .usage("[VERSION version]"),
    connection(
        "shutdown",
        -1,
        Shutdown,
        "admin noscript loading stale no_multi allow_busy",
        "server",
    )
    .categories("admin dangerous")
    .docs("1.0.0", "O(1)", "Refused: whoever started the node stops it")
    .usage("[NOSAVE | SAVE] [NOW] [FORCE] [ABORT]"),
    connection("debug", -2, Debug, "admin noscript loading stale", "server")
        .categories("admin dangerous")
        .docs("1.0.0", "O(1)", "Refused: there are no debug commands")
        .usage("subcommand [arg [arg ...]]"),
];
