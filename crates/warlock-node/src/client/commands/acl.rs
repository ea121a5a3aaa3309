//! `ACL`: there is one user, `default`, who needs no password and may do everything.

use warlock_resp::{ReplyWriter, Request};
use warlock_store::{CATEGORIES, COMMANDS, CommandSpec};

/// Answers `ACL`.
pub(crate) fn run(request: Request<'_>, reply: &mut ReplyWriter<'_>) {
    match request.arg(1).unwrap_or_default().to_ascii_lowercase().as_slice() {
        b"whoami" => reply.bulk(DEFAULT),
        b"users" => {
            reply.array(1);
            reply.bulk(DEFAULT);
        }
        b"list" => {
            reply.array(1);
            reply.bulk(b"user default on nopass ~* &* +@all");
        }
        b"getuser" if &request[2] == DEFAULT => describe(reply),
        b"getuser" => reply.null(),
        b"cat" => categories(request, reply),
        b"dryrun" => match dry_run(request) {
            Ok(()) => reply.simple("OK"),
            Err(text) => reply.error(&text),
        },
        b"deluser" if request.args().skip(2).any(|name| name == DEFAULT) => {
            reply.error("ERR The 'default' user cannot be removed");
        }
        b"deluser" => reply.integer(0),
        b"setuser" => reply.error(
            "ERR users cannot be added or changed: there is only 'default', who may do everything",
        ),
        b"load" | b"save" => reply.error(
            "ERR This instance is not configured to use an ACL file: there is only the user \
             'default'",
        ),
        b"log" => reply.error("ERR no record is kept of what was denied: nothing is"),
        b"genpass" => reply.error(
            "ERR this node draws no passwords, as it has no use for them: try openssl rand -hex 32",
        ),
        _ => {
            if let Some(spec) = warlock_store::lookup(b"acl") {
                warlock_store::help_reply(spec, reply);
            }
        }
    }
}

fn describe(reply: &mut ReplyWriter<'_>) {
    reply.map(6);
    reply.bulk(b"flags");
    reply.set(2);
    reply.bulk(b"on");
    reply.bulk(b"nopass");
    reply.bulk(b"passwords");
    reply.array(0);
    for (name, rules) in [("commands", "+@all"), ("keys", "~*"), ("channels", "&*")] {
        reply.bulk(name.as_bytes());
        reply.bulk(rules.as_bytes());
    }
    reply.bulk(b"selectors");
    reply.array(0);
}

/// `ACL CAT [category]`
fn categories(request: Request<'_>, reply: &mut ReplyWriter<'_>) {
    let all = || CATEGORIES.split_whitespace();
    let Some(wanted) = request.arg(2) else {
        reply.array(all().count());
        return all().for_each(|category| reply.bulk(category.as_bytes()));
    };
    let Some(wanted) = all().find(|category| wanted.eq_ignore_ascii_case(category.as_bytes()))
    else {
        let wanted = String::from_utf8_lossy(wanted).replace(['\r', '\n'], " ");
        return reply.error(&format!("ERR Unknown category '{wanted}'"));
    };
    let specs = COMMANDS.iter().flat_map(|spec| [spec].into_iter().chain(spec.subcommands));
    let is_in = |spec: &&CommandSpec| spec.all_categories().any(|category| category == wanted);
    let found: Vec<_> = specs.filter(is_in).collect();
    reply.array(found.len());
    found.iter().for_each(|spec| reply.bulk(spec.name.as_bytes()));
}

/// `ACL DRYRUN username command [arg ...]`
fn dry_run(request: Request<'_>) -> Result<(), String> {
    let shown = |word: &[u8]| String::from_utf8_lossy(word).replace(['\r', '\n'], " ");
    if &request[2] != DEFAULT {
        return Err(format!("ERR User '{}' not found", shown(&request[2])));
    }
    let Some(spec) = warlock_store::lookup(&request[3]) else {
        return Err(format!("ERR Command '{}' not found", shown(&request[3])));
    };
    if !spec.accepts_length(request.len() - 3) {
        return Err(format!("ERR wrong number of arguments for '{}' command", spec.name));
    }
    Ok(())
}

const DEFAULT: &[u8] = b"default";
