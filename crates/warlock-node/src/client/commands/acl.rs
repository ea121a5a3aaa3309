//! `ACL`. There is one user, `default`, who needs no password and may do everything.

use warlock_store::{CATEGORIES, CommandSpec};

use super::call::{Call, DONE, Outcome, shown};
use super::row::{Row, family, help, subcommand};
use super::{command_table, find};

const ANYBODY: &str = "noscript loading stale";
const ADMIN: &str = "admin noscript loading stale";

#[rustfmt::skip]
pub(super) const COMMANDS: &[Row] = &[
    family("acl", "", "server")
        .docs("6.0.0", "Depends on subcommand", "A container for Access List Control commands"),
    subcommand("acl|cat", -2, categories, ANYBODY)
        .docs("6.0.0", "O(N) for N commands", "List the categories, or the commands of one")
        .usage("[category]"),
    subcommand("acl|deluser", -3, delete_user, ADMIN)
        .docs("6.0.0", "O(N) for N users", "Delete users; the only one stays")
        .usage("username [username ...]"),
    subcommand("acl|dryrun", -4, dry_run, ADMIN)
        .docs("7.0.0", "O(1)", "Tell whether a user may run a command")
        .usage("username command [arg [arg ...]]"),
    subcommand("acl|genpass", -2, |_| Err(NO_PASSWORDS.into()), ANYBODY)
        .docs("6.0.0", "O(1)", "Refused: there is no use for passwords").usage("[bits]"),
    subcommand("acl|getuser", 3, describe_user, ADMIN)
        .docs("6.0.0", "O(1)", "Get the rules of a user").usage("username"),
    help("acl|help", "6.0.0"),
    subcommand("acl|list", 2, |call| list_one(call, RULES), ADMIN)
        .docs("6.0.0", "O(1)", "List the users with their rules"),
    subcommand("acl|load", 2, |_| Err(NO_FILE.into()), ADMIN)
        .docs("6.0.0", "O(1)", "Refused: there is no file with users"),
    subcommand("acl|save", 2, |_| Err(NO_FILE.into()), ADMIN)
        .docs("6.0.0", "O(1)", "Refused: there is no file with users"),
    subcommand("acl|setuser", -3, |_| Err(NO_USERS.into()), ADMIN)
        .docs("6.0.0", "O(1)", "Refused: there is one user, who may do everything")
        .usage("username [rule [rule ...]]"),
    subcommand("acl|users", 2, |call| list_one(call, DEFAULT), ADMIN)
        .docs("6.0.0", "O(1)", "List the names of the users"),
];

const DEFAULT: &[u8] = b"default";
const RULES: &[u8] = b"user default on nopass ~* &* +@all";
const NO_PASSWORDS: &str =
    "ERR this node draws no passwords, as it has no use for them: try openssl rand -hex 32";
const NO_FILE: &str =
    "ERR This instance is not configured to use an ACL file: there is only the user 'default'";
const NO_USERS: &str =
    "ERR users cannot be added or changed: there is only 'default', who may do everything";

fn categories(call: &mut Call<'_>) -> Outcome {
    let mut names: Vec<&str> = CATEGORIES.split_whitespace().collect();
    if let Ok(word) = call.args.next() {
        let wanted = names.iter().find(|name| word.eq_ignore_ascii_case(name.as_bytes()));
        let wanted = *wanted.ok_or_else(|| format!("ERR Unknown category '{}'", shown(word)))?;
        let specs = command_table().iter().flat_map(|it| [it].into_iter().chain(it.subcommands));
        let is_in = |spec: &&CommandSpec| spec.all_categories().any(|it| it == wanted);
        names = specs.filter(is_in).map(|spec| spec.name).collect();
    }
    call.reply.array(names.len());
    names.iter().for_each(|name| call.reply.bulk(name.as_bytes()));
    DONE
}

fn delete_user(call: &mut Call<'_>) -> Outcome {
    if call.args.rest().any(|name| name == DEFAULT) {
        return Err("ERR The 'default' user cannot be removed".into());
    }
    call.integer(0)
}

fn dry_run(call: &mut Call<'_>) -> Outcome {
    let (user, name) = (call.args.next()?, call.args.next()?);
    if user != DEFAULT {
        return Err(format!("ERR User '{}' not found", shown(user)).into());
    }
    let spec = find(name).ok_or_else(|| format!("ERR Command '{}' not found", shown(name)))?;
    if !spec.accepts_length(1 + call.args.len()) {
        return Err(format!("ERR wrong number of arguments for '{}' command", spec.name).into());
    }
    call.ok()
}

fn describe_user(call: &mut Call<'_>) -> Outcome {
    let reply = &mut call.reply;
    if call.args.next()? != DEFAULT {
        reply.null();
        return DONE;
    }
    reply.map(6);
    reply.bulk(b"flags");
    reply.set(2);
    ["on", "nopass", "passwords"].iter().for_each(|word| reply.bulk(word.as_bytes()));
    reply.array(0);
    for word in ["commands", "+@all", "keys", "~*", "channels", "&*", "selectors"] {
        reply.bulk(word.as_bytes());
    }
    reply.array(0);
    DONE
}

fn list_one(call: &mut Call<'_>, element: &[u8]) -> Outcome {
    call.reply.array(1);
    call.bulk(element)
}
