//! `ACL`: shows and changes the users. The log applies a change, and a read waits like any other.

mod names;

use std::sync::Arc;

use warlock_resp::text::escape;
use warlock_resp::{ReplyWriter, Request};
use warlock_store::access::{
    Access, Account, Act, CATEGORIES, Change, Denial, REVOKED, Selector, UsersChange,
    without_secrets,
};
use warlock_store::limits::{USERS_LENGTH, USERS_MAX};
use warlock_store::{CommandError, CommandSpec, Reader, acl_categories, authorize, authorize_etcd};

use super::call::{Call, DONE, Outcome, shown};
use super::row::{Needs, Row, family, help, subcommand};
use super::{command_table, find};
use crate::client::worker::conditions::LOADING;

const ANYBODY: &str = "noscript loading stale";
const ADMIN: &str = "admin noscript loading stale";

#[rustfmt::skip]
pub(super) const COMMANDS: &[Row] = &[
    family("acl", "", "server")
        .docs("6.0.0", "Depends on subcommand", "A container for Access List Control commands"),
    subcommand("acl|cat", -2, categories, ANYBODY)
        .docs("6.0.0", "O(N) for N commands", "List the categories, or the commands of one")
        .usage("[category]"),
    subcommand("acl|deluser", -3, delete_users, ADMIN).needs(Needs::FreshState).acts()
        .docs("6.0.0", "O(N) for N users", "Delete users, and close their connections")
        .usage("username [username ...]"),
    subcommand("acl|dryrun", -4, dry_run, ADMIN).needs(Needs::FreshState)
        .docs("7.0.0", "O(1)", "Tell whether a user may run a command")
        .usage("username command [arg [arg ...]]"),
    subcommand("acl|genpass", -2, draw_password, ANYBODY)
        .docs("6.0.0", "O(1)", "Draw a random password").usage("[bits]"),
    subcommand("acl|getuser", 3, describe_user, ADMIN).needs(Needs::FreshState)
        .docs("6.0.0", "O(1)", "Get the rules of a user").usage("username"),
    help("acl|help", "6.0.0"),
    subcommand("acl|list", 2, |call| list(call, Account::line), ADMIN).needs(Needs::FreshState)
        .docs("6.0.0", "O(N) for N users", "List the users with their rules"),
    subcommand("acl|load", 2, load, ADMIN).needs(Needs::FreshState).acts()
        .docs("6.0.0", "O(N) for N users", "Replace all users by those in this node's file"),
    subcommand("acl|save", 2, save, ADMIN).needs(Needs::Quorum)
        .docs("6.0.0", "O(N) for N users", "Write all users to this node's file"),
    subcommand("acl|setuser", -3, set_user, ADMIN).needs(Needs::FreshState).acts()
        .docs("6.0.0", "O(N) for N users", "Create or change a user on all nodes")
        .usage("username [rule [rule ...]]"),
    subcommand("acl|users", 2, |call| list(call, |it| it.name().into()), ADMIN)
        .needs(Needs::FreshState)
        .docs("6.0.0", "O(N) for N users", "List the names of the users"),
];

const DEFAULT: &[u8] = Account::DEFAULT_NAME.as_bytes();
const NO_FILE: &str = "ERR This instance is not configured to use an ACL file: set \
                       security.users_file. Users are replicated and durable without it";

/// The change that loads a users file. `store` knows the commands of a backing Redis' modules.
///
/// # Errors
/// A sentence about the first line that is wrong. It holds no password.
pub fn parse_users_file(bytes: &[u8], store: Option<&Reader>) -> Result<Change, String> {
    UsersChange::of_file(bytes, &|name| names::kind(name, store)).map(Change::Users)
}

fn set_user(call: &mut Call<'_>) -> Outcome {
    let (name, store) = (call.args.next()?, &call.node.shared.store);
    let words: Vec<&[u8]> = call.args.rest().collect();
    let change = UsersChange::set(name, &words, &|name| names::kind(name, Some(store)))?;
    let rules = words.iter().map(|word| without_secrets(word));
    let text: Vec<String> =
        ["ACL SETUSER".to_owned(), shown(name)].into_iter().chain(rules).collect();
    call.act(text.join(" "), vec![Change::Users(change)])
}

fn delete_users(call: &mut Call<'_>) -> Outcome {
    if call.args.rest().any(|name| name == DEFAULT) {
        return Err("ERR The 'default' user cannot be removed".into());
    }
    if call.args.rest().any(|name| name == REVOKED.as_bytes()) {
        return Err(format!("ERR '{REVOKED}' cannot be removed: those would log in again").into());
    }
    let length: usize = call.args.rest().map(<[u8]>::len).sum();
    if call.args.len() > USERS_MAX || length > USERS_LENGTH {
        return Err("ERR no cluster has so many users: delete fewer at once".into());
    }
    let names = call.args.rest().filter_map(|name| String::from_utf8(name.to_vec()).ok());
    let names: Vec<String> = names.collect();
    let text = format!("ACL DELUSER {}", escape(names.join(" ")));
    call.act(text, vec![Change::Users(UsersChange::Delete(names))])
}

fn load(call: &mut Call<'_>) -> Outcome {
    let refused = |why| format!("ERR security.users_file: {why}. No user was changed");
    let secrets = call.node.shared.secrets().map_err(|_| NO_FILE)?;
    let bytes = secrets.users_file().map_err(refused)?.ok_or(NO_FILE)?;
    let change = parse_users_file(&bytes, Some(&call.node.shared.store)).map_err(refused)?;
    let marks = edits_in(&change, false, call);
    call.act("ACL LOAD".to_owned(), [vec![change], marks].concat())
}

/// The marks for the lines of the users file that this node has not declared yet (A17).
fn edits_in(users: &Change, is_saved: bool, call: &Call<'_>) -> Vec<Change> {
    let shared = call.node.shared;
    let known = shared.store.security().declarations();
    let edits = shared.secrets().map(|it| it.note_users(users, &known, is_saved));
    edits.into_iter().flatten().map(Change::Edited).collect()
}

fn save(call: &mut Call<'_>) -> Outcome {
    let secrets = call.node.shared.secrets().map_err(|_| NO_FILE)?;
    if secrets.users_file() == Ok(None) {
        return Err(NO_FILE.into());
    }
    // A node without data does not know the users of its cluster, and must not empty the file.
    if call.node.applied() == 0 {
        return Err(LOADING.into());
    }
    let content = access(call)?.users.to_file();
    secrets.save_users_file(&content).map_err(|why| format!("ERR security.users_file: {why}"))?;
    let users = parse_users_file(&content, Some(&call.node.shared.store));
    let marks = users.map(|it| edits_in(&it, true, call)).unwrap_or_default();
    if !marks.is_empty() {
        call.node.shared.propose(Act::of_node("", marks));
    }
    call.ok()
}

fn categories(call: &mut Call<'_>) -> Outcome {
    let mut names: Vec<&str> = CATEGORIES.into();
    if let Ok(word) = call.args.next() {
        let wanted = names.iter().find(|name| word.eq_ignore_ascii_case(name.as_bytes()));
        let wanted = *wanted.ok_or_else(|| format!("ERR Unknown category '{}'", shown(word)))?;
        let specs = command_table().iter().flat_map(|it| [it].into_iter().chain(it.subcommands));
        let is_in = |spec: &&CommandSpec| acl_categories(spec).any(|it| it == wanted);
        names = specs.filter(is_in).map(|spec| spec.name).collect();
    }
    call.reply.array(names.len());
    names.iter().for_each(|name| call.reply.bulk(name.as_bytes()));
    DONE
}

fn dry_run(call: &mut Call<'_>) -> Outcome {
    let (access, user) = (access(call)?, call.args.next()?);
    let account = access.users.named(user);
    let account = account.ok_or_else(|| format!("ERR User '{}' not found", shown(user)))?;
    match denial(call, Some(account), call.request.skip(3))? {
        None => call.ok(),
        Some(denial) => call.bulk(denial.explanation(account.name())),
    }
}

/// `WARLOCK ALLOWED`: a dry run for the client's own user.
pub(super) fn allowed(call: &mut Call<'_>) -> Outcome {
    let denial = denial(call, call.connection.login.account(), call.request.skip(2))?;
    call.integer(denial.is_none())
}

/// Why the rules of a user deny a request. A cluster without users has no `account`.
fn denial(
    call: &Call<'_>,
    account: Option<&Account>,
    request: Request<'_>,
) -> Result<Option<Denial>, CommandError> {
    let name = request.name();
    let unknown = || format!("ERR Command '{}' not found", shown(name));
    let spec = find(name).or_else(|| call.node.shared.store.lookup(name)).ok_or_else(unknown)?;
    let specific = match spec.subcommands.is_empty() || request.len() == 1 {
        true => spec,
        false => spec.specific(&request).ok_or_else(unknown)?,
    };
    if !specific.accepts_length(request.len()) {
        return Err(CommandError::Arity.text(specific.name).into());
    }
    Ok(account.and_then(|account| {
        let verdict = authorize(account, spec, &request, call.connection.database);
        verdict.and_then(|()| authorize_etcd(account, spec, request)).err()
    }))
}

fn draw_password(call: &mut Call<'_>) -> Outcome {
    const BITS_MAX: usize = 4096;
    let bits = match call.args.len() {
        0 => 256,
        1 => call.args.next_integer()?,
        _ => return Err(too_many_arguments(call)),
    };
    let Some(bits) = usize::try_from(bits).ok().filter(|bits| (1..=BITS_MAX).contains(bits)) else {
        return Err(format!(
            "ERR ACL GENPASS argument must be the number of bits for the output password, a \
             positive number up to {BITS_MAX}"
        )
        .into());
    };
    let (digits, mut password) = (bits.div_ceil(4), String::new());
    while password.len() < digits {
        let random = call.node.shared.secrets()?.random().map_err(|why| format!("ERR {why}"))?;
        password.extend(random.iter().map(|byte| format!("{byte:02x}")));
    }
    call.bulk(&password[..digits])
}

fn describe_user(call: &mut Call<'_>) -> Outcome {
    let access = access(call)?;
    let (name, reply) = (call.args.next()?, &mut call.reply);
    let Some(account) = access.users.named(name) else {
        reply.null();
        return DONE;
    };
    let (own, others) = account.selectors().split_first().expect("a user has its own permissions");
    let (fields, flags) = (own.fields(), account.flags());
    reply.map(3 + fields.len());
    reply.bulk(b"flags");
    reply.set(flags.len());
    flags.iter().for_each(|flag| reply.bulk(flag.as_bytes()));
    reply.bulk(b"passwords");
    reply.array(account.hashes().len());
    account.hashes().for_each(|hash| reply.bulk(hash.as_bytes()));
    write_fields(&fields, reply);
    reply.bulk(b"selectors");
    reply.array(others.len());
    for fields in others.iter().map(Selector::fields) {
        reply.map(fields.len());
        write_fields(&fields, reply);
    }
    DONE
}

fn write_fields(fields: &[(&str, Vec<u8>)], reply: &mut ReplyWriter<'_>) {
    for (name, value) in fields {
        reply.bulk(name.as_bytes());
        reply.bulk(value);
    }
}

fn list(call: &mut Call<'_>, show: fn(&Account) -> Vec<u8>) -> Outcome {
    let access = access(call)?;
    let accounts = access.users.sorted();
    call.reply.array(accounts.len());
    accounts.into_iter().for_each(|account| call.reply.bulk(&show(account)));
    DONE
}

/// The users of a command that needs a quorum. A node that is loading has not waited for one.
fn access(call: &Call<'_>) -> Result<Arc<Access>, &'static str> {
    if call.node.is_loading { Err(LOADING) } else { Ok(call.node.access()) }
}

fn too_many_arguments(call: &Call<'_>) -> CommandError {
    let name = shown(&call.request[1]);
    format!("ERR unknown subcommand or wrong number of arguments for '{name}'. Try ACL HELP.")
        .into()
}
