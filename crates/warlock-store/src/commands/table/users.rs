//! `ACL`: there is one user, who may do everything.

use super::ConnectionCommand::Acl;
use super::{CommandSpec, connection};

const ANYBODY: &str = "noscript loading stale";
const ADMIN: &str = "admin noscript loading stale";

pub(super) const COMMANDS: &[CommandSpec] = &[connection("acl", -2, Acl, "", "server")
    .docs("6.0.0", "Depends on subcommand", "A container for Access List Control commands")
    .subcommands(&[
        connection("acl|cat", -2, Acl, ANYBODY, "server")
            .docs("6.0.0", "O(N) for N commands", "List the categories, or the commands of one")
            .usage("[category]"),
        connection("acl|deluser", -3, Acl, ADMIN, "server")
            .categories("admin dangerous")
            .docs("6.0.0", "O(N) for N users", "Delete users; the only one stays")
            .usage("username [username ...]"),
        connection("acl|dryrun", -4, Acl, ADMIN, "server")
            .categories("admin dangerous")
            .docs("7.0.0", "O(1)", "Tell whether a user may run a command")
            .usage("username command [arg [arg ...]]"),
        connection("acl|genpass", -2, Acl, ANYBODY, "server")
            .docs("6.0.0", "O(1)", "Refused: there is no use for passwords")
            .usage("[bits]"),
        connection("acl|getuser", 3, Acl, ADMIN, "server")
            .categories("admin dangerous")
            .docs("6.0.0", "O(1)", "Get the rules of a user")
            .usage("username"),
        connection("acl|help", 2, Acl, "loading stale", "server").docs(
            "6.0.0",
            "O(1)",
            "Show helpful text about the different subcommands",
        ),
        connection("acl|list", 2, Acl, ADMIN, "server").categories("admin dangerous").docs(
            "6.0.0",
            "O(1)",
            "List the users with their rules",
        ),
        connection("acl|load", 2, Acl, ADMIN, "server").categories("admin dangerous").docs(
            "6.0.0",
            "O(1)",
            "Refused: there is no file with users",
        ),
        connection("acl|log", -2, Acl, ADMIN, "server")
            .categories("admin dangerous")
            .docs("6.0.0", "O(1)", "Refused: nothing is denied to anybody")
            .usage("[count | RESET]"),
        connection("acl|save", 2, Acl, ADMIN, "server").categories("admin dangerous").docs(
            "6.0.0",
            "O(1)",
            "Refused: there is no file with users",
        ),
        connection("acl|setuser", -3, Acl, ADMIN, "server")
            .categories("admin dangerous")
            .docs("6.0.0", "O(1)", "Refused: there is one user, who may do everything")
            .usage("username [rule [rule ...]]"),
        connection("acl|users", 2, Acl, ADMIN, "server").categories("admin dangerous").docs(
            "6.0.0",
            "O(1)",
            "List the names of the users",
        ),
        connection("acl|whoami", 2, Acl, ANYBODY, "server").docs(
            "6.0.0",
            "O(1)",
            "Get the name of the user of this connection",
        ),
    ])];
