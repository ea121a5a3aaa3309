//! Commands about the connection itself, answered by the front end.

use super::ConnectionCommand::{
    Auth, Client, Discard, Echo, Exec, Hello, Multi, Ping, Quit, ReadOnly, ReadWrite, Reset,
    Select, Unwatch, Watch,
};
use super::{CommandSpec, connection};

const GREETING: &str = "noscript loading stale fast no_auth allow_busy";
const TRANSACTION: &str = "noscript loading stale fast allow_busy";
const CLIENT: &str = "noscript loading stale";
const CLIENT_ADMIN: &str = "admin noscript loading stale";

pub(super) const COMMANDS: &[CommandSpec] = &[
    connection("ping", -1, Ping, "fast", "connection")
        .tips("request_policy:all_shards response_policy:all_succeeded")
        .docs("1.0.0", "O(1)", "Ping the server")
        .usage("[message]"),
    connection("echo", 2, Echo, "loading stale fast", "connection")
        .docs("1.0.0", "O(1)", "Echo the given string")
        .usage("message"),
    connection("readonly", -1, ReadOnly, "loading stale fast", "cluster")
        .categories("connection")
        .docs("3.0.0", "O(1)", "Let reads of this connection show a state that may be old")
        .usage("[ANY]"),
    connection("readwrite", 1, ReadWrite, "loading stale fast", "cluster")
        .categories("connection")
        .docs("3.0.0", "O(1)", "End what READONLY began"),
    connection("select", 2, Select, "loading stale fast", "connection")
        .docs("1.0.0", "O(1)", "Change the selected database for the current connection")
        .usage("index"),
    connection("hello", -1, Hello, GREETING, "connection")
        .docs("6.0.0", "O(1)", "Choose the protocol, and perhaps log in")
        .usage("[protover [AUTH username password] [SETNAME clientname]]"),
    connection("auth", -2, Auth, GREETING, "connection")
        .docs("1.0.0", "O(1)", "Authenticate to the server")
        .usage("[username] password"),
    connection("quit", -1, Quit, GREETING, "connection").docs(
        "1.0.0",
        "O(1)",
        "Close the connection",
    ),
    connection("reset", 1, Reset, GREETING, "connection").docs(
        "6.2.0",
        "O(1)",
        "Reset the connection",
    ),
    connection("multi", 1, Multi, TRANSACTION, "transactions").docs(
        "1.2.0",
        "O(1)",
        "Begin a transaction",
    ),
    connection("exec", 1, Exec, "noscript loading stale skip_slowlog", "transactions").docs(
        "1.2.0",
        "O(N) for N commands",
        "Execute the commands of a transaction",
    ),
    connection("discard", 1, Discard, TRANSACTION, "transactions").docs(
        "2.0.0",
        "O(N) for N commands",
        "Give a transaction up",
    ),
    connection("watch", -2, Watch, TRANSACTION, "transactions")
        .keys(1, -1, 1, "RO")
        .docs("2.2.0", "O(N) for N keys", "Have a transaction fail if others touch these keys")
        .usage("key [key ...]"),
    connection("unwatch", 1, Unwatch, TRANSACTION, "transactions").docs(
        "2.2.0",
        "O(1)",
        "Forget what WATCH said",
    ),
    connection("client", -2, Client, "", "connection")
        .docs("2.4.0", "Depends on subcommand", "A container for client connection commands")
        .subcommands(&[
            connection("client|setname", 3, Client, CLIENT, "connection")
                .docs("2.6.9", "O(1)", "Set the current connection name")
                .usage("connection-name"),
            connection("client|getname", 2, Client, CLIENT, "connection").docs(
                "2.6.9",
                "O(1)",
                "Get the current connection name",
            ),
            connection("client|id", 2, Client, CLIENT, "connection").docs(
                "5.0.0",
                "O(1)",
                "Returns the client ID for the current connection",
            ),
            connection("client|info", 2, Client, CLIENT, "connection")
                .tips("nondeterministic_output")
                .docs("6.2.0", "O(1)", "Returns information about the current client connection"),
            connection("client|list", -2, Client, CLIENT_ADMIN, "connection")
                .categories("admin dangerous")
                .tips("nondeterministic_output")
                .docs("2.4.0", "O(N) for N clients", "Get the list of client connections")
                .usage(
                    "[TYPE <NORMAL | MASTER | REPLICA | PUBSUB>] [ID client-id [client-id ...]]",
                ),
            connection("client|help", 2, Client, "loading stale", "connection").docs(
                "5.0.0",
                "O(1)",
                "Show helpful text about the different subcommands",
            ),
            connection("client|setinfo", 4, Client, CLIENT, "connection")
                .docs("7.2.0", "O(1)", "Set information specific to the client or connection")
                .usage("<LIB-NAME libname | LIB-VER libver>"),
            connection("client|kill", -3, Client, CLIENT_ADMIN, "connection")
                .categories("admin dangerous")
                .docs("2.4.0", "O(N) for N clients", "Close connections of clients to this node")
                .usage(
                    "<ip:port | <ID client-id | TYPE <NORMAL | MASTER | SLAVE | REPLICA | PUBSUB> \
                     | USER username | ADDR addr | LADDR laddr | SKIPME <YES | NO>>>",
                ),
            connection("client|no-evict", 3, Client, CLIENT_ADMIN, "connection")
                .categories("admin dangerous")
                .docs("7.0.0", "O(1)", "Accepted, as no connection is closed to make room for data")
                .usage("<ON | OFF>"),
            connection("client|no-touch", 3, Client, CLIENT, "connection")
                .docs("7.2.0", "O(1)", "Accepted, as no access times are kept")
                .usage("<ON | OFF>"),
            connection("client|pause", -3, Client, CLIENT_ADMIN, "connection")
                .categories("admin dangerous")
                .docs("3.0.0", "O(1)", "Let commands on data wait, on all connections to this node")
                .usage("timeout [WRITE | ALL]"),
            connection("client|unpause", 2, Client, CLIENT_ADMIN, "connection")
                .categories("admin dangerous")
                .docs("6.2.0", "O(N) for N paused clients", "End what CLIENT PAUSE began"),
            connection("client|reply", 3, Client, CLIENT, "connection")
                .docs("3.2.0", "O(1)", "Choose which commands get a reply")
                .usage("<ON | OFF | SKIP>"),
            connection("client|unblock", -3, Client, CLIENT_ADMIN, "connection")
                .categories("admin dangerous")
                .docs("5.0.0", "O(log(N)) for N clients", "End the wait of a client of this node")
                .usage("client-id [TIMEOUT | ERROR]"),
            connection("client|tracking", -3, Client, CLIENT, "connection")
                .docs("6.0.0", "O(1)", "Be told when keys change that this connection has read")
                .usage(
                    "<ON | OFF> [REDIRECT client-id] [PREFIX prefix [prefix ...]] [BCAST] [OPTIN] \
                     [OPTOUT] [NOLOOP]",
                ),
            connection("client|caching", 3, Client, CLIENT, "connection")
                .docs("6.0.0", "O(1)", "Say whether the keys of the next command are tracked")
                .usage("<YES | NO>"),
            connection("client|getredir", 2, Client, CLIENT, "connection").docs(
                "6.0.0",
                "O(1)",
                "Get the ID of the client that is told of tracked keys",
            ),
            connection("client|trackinginfo", 2, Client, CLIENT, "connection").docs(
                "6.2.0",
                "O(1)",
                "Describe how this connection tracks keys",
            ),
            connection("client|maint_notifications", -3, Client, CLIENT, "connection")
                .docs("8.2.0", "O(1)", "Ask for notices of maintenance of the server")
                .usage("<ON | OFF> [name value [name value ...]]"),
        ]),
];
