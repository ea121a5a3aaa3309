//! The names of connection commands that the state machine knows. This list is frozen.
//!
//! A script or a guarded command can name a connection command, and its error then depends on
//! whether name and arity are known. That is replicated behaviour, so it must not depend on the
//! commands that a node implements. New connection commands are declared only in `warlock-node`,
//! and remain unknown commands to the state machine.

use crate::commands::spec::ConnectionCommand::{self, Echo, Ping, Select, Unwatch};
use crate::commands::spec::{Class, CommandSpec, Property, Renewal, Row, reserved as name, rows};

#[rustfmt::skip]
pub(super) const COMMANDS: &[CommandSpec] = rows![
    answered("ping", -1, Ping).light(), answered("echo", 2, Echo).light(),
    name("readonly", -1).light(), name("readwrite", 1).light(),
    answered("select", 2, Select).light(), name("hello", -1), name("auth", -2),
    name("quit", -1).with(Property::Quits),
    name("reset", 1), name("multi", 1).with(Property::BeginsTransaction),
    name("exec", 1).with(Property::ExecutesTransaction).with(Property::MovesValue)
        .renews(|_| Renewal::Possible),
    name("discard", 1), name("watch", -2).keys(1, -1, 1, "RO").with(Property::Watches),
    answered("unwatch", 1, Unwatch),
    name("client", -2).with(Property::KeepsCaching).subcommands(rows![
        name("client|setname", 3), name("client|getname", 2), name("client|id", 2),
        name("client|info", 2), name("client|list", -2), name("client|help", 2),
        name("client|setinfo", 4), name("client|kill", -3), name("client|no-evict", 3),
        name("client|no-touch", 3), name("client|pause", -3), name("client|unpause", 2),
        name("client|reply", 3), name("client|unblock", -3), name("client|tracking", -3),
        name("client|caching", 3), name("client|getredir", 2), name("client|trackinginfo", 2),
        name("client|maint_notifications", -3), name("client|close-reason", 3),
    ]),
    name("latency", -2).subcommands(rows![
        name("latency|doctor", 2), name("latency|graph", 3), name("latency|help", 2),
        name("latency|histogram", -2), name("latency|history", 3), name("latency|latest", 2),
        name("latency|reset", -2),
    ]),
    name("slowlog", -2).subcommands(rows![
        name("slowlog|get", -2), name("slowlog|help", 2), name("slowlog|len", 2),
        name("slowlog|reset", 2),
    ]),
    name("asking", 1).light(),
    name("cluster", -2).subcommands(rows![
        name("cluster|help", 2), name("cluster|info", 2), name("cluster|keyslot", 3),
        name("cluster|myid", 2), name("cluster|myshardid", 2), name("cluster|nodes", 2),
        name("cluster|replicas", 3), name("cluster|shards", 2), name("cluster|slaves", 3),
        name("cluster|slots", 2),
    ]),
    name("sentinel", -2).subcommands(rows![
        name("sentinel|ckquorum", 3), name("sentinel|get-master-addr-by-name", 3),
        name("sentinel|help", 2), name("sentinel|master", 3), name("sentinel|masters", 2),
        name("sentinel|myid", 2), name("sentinel|replicas", 3), name("sentinel|sentinels", 3),
        name("sentinel|slaves", 3),
    ]),
    name("command", -1).subcommands(rows![
        name("command|count", 2), name("command|docs", -2), name("command|info", -2),
        name("command|list", -2), name("command|getkeys", -4), name("command|getkeysandflags", -4),
        name("command|help", 2),
    ]),
    name("monitor", 1),
    name("config", -2).subcommands(rows![
        name("config|get", -3), name("config|help", 2), name("config|resetstat", 2),
        name("config|rewrite", 2), name("config|set", -4),
    ]),
    name("info", -1), name("role", 1).light(), name("wait", 3), name("waitaof", 4),
    name("lastsave", 1).light(), name("save", 1), name("bgsave", -1), name("bgrewriteaof", 1),
    name("module", -2).subcommands(rows![
        name("module|help", 2), name("module|list", 2), name("module|load", -3),
        name("module|loadex", -3), name("module|unload", 3),
    ]),
    name("lolwut", -1).light(), name("shutdown", -1), name("debug", -2),
    name("acl", -2).subcommands(rows![
        name("acl|cat", -2), name("acl|deluser", -3), name("acl|dryrun", -4),
        name("acl|genpass", -2), name("acl|getuser", 3), name("acl|help", 2), name("acl|list", 2),
        name("acl|load", 2), name("acl|log", -2), name("acl|save", 2), name("acl|setuser", -3),
        name("acl|users", 2), name("acl|whoami", 2),
    ]),
    name("warlock", -2).subcommands(rows![
        name("warlock|status", 2), name("warlock|members", 2), name("warlock|membership", 2),
        name("warlock|promote", -3), name("warlock|remove", -3), name("warlock|leave", -2),
        name("warlock|replace", -4), name("warlock|voters", -3), name("warlock|readdress", -4),
        name("warlock|transfer", -2), name("warlock|join", -3), name("warlock|digest", 2),
        name("warlock|ready", 2), name("warlock|snapshot", 2), name("warlock|backup", -2),
        name("warlock|reset", 2), name("warlock|drain", 2), name("warlock|upgrade", 3),
        name("warlock|version", 2), name("warlock|help", 2),
    ]),
];

/// A command that the state machine answers in a transaction.
const fn answered(command: &'static str, arity: i8, how: ConnectionCommand) -> Row {
    Row(CommandSpec { class: Class::Connection(how), ..name(command, arity).0 })
}
