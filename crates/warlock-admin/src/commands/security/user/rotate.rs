//! `user rotate`: gives a user a second password, and later removes the first.
//!
//! Clients read a changed credentials file at once, so the cluster must have the new password
//! before the file does. Until then the password is in `FILE.next`, where a repeated command finds
//! it.

use std::fs;
use std::path::{self, Path};
use std::time::Duration;

use serde::Deserialize;
use serde_json::json;
use warlock_client::{Client, Command, Credentials};
use warlock_errors::ErrorCode;
use warlock_resp::text::escape;

use super::{await_turn, file, hash};
use crate::cli::Arguments;
use crate::cli::user::Rotation;
use crate::cluster::locks::{Kind, Request, scan};
use crate::cluster::operator::Operator;
use crate::cluster::query::{parse, warlock};
use crate::cluster::survey::single_try;
use crate::commands::security::account::Account;
use crate::commands::security::cert::authority_for_clients;
use crate::commands::security::init::draw_password;
use crate::commands::security::report::Report;
use crate::output::Output;
use crate::output::failure::Failure;

const REPEAT: &str = "Run the same command again to finish.";

/// The reply to `WARLOCK SECURE LOGINS`.
#[derive(Deserialize)]
struct PasswordUse {
    node: u16,
    uptime_ms: u64,
    clients: Vec<PasswordClient>,
}

#[derive(Deserialize)]
struct PasswordClient {
    address: Option<String>,
    name: Option<String>,
    /// The time since the client last used the password; `None` while it is connected.
    ago_ms: Option<u64>,
}

pub(super) async fn rotate(
    request: &Rotation,
    arguments: &Arguments,
    operator: &Operator,
    output: &Output,
) -> Result<(), Failure> {
    let path = path::absolute(&request.out)
        .map_err(|it| Failure::new(ErrorCode::InvalidUsage, format!("--out: {it}")))?;
    let turn = await_turn(&request.name, &path, operator).await?;
    let changed = match request.finish {
        true => finish(request, &path, operator).await,
        false => begin(&request.name, &path, arguments, operator).await,
    };
    if let Some(release) = turn {
        let _expires = operator.client().call(&release).await;
    }
    output.progress_end();
    let (name, file, is_changed) = (&request.name, path.display().to_string(), changed?);
    let text = match request.finish {
        true => format!("The user {name} has only the password in {file}\n"),
        false => format!(
            "The new password of {name} is in {file}, and the old one still works. Give the file \
             to every client, and then repeat this command with --finish\n"
        ),
    };
    let object = json!({
        "user": name,
        "credentials": file,
        "changed": is_changed,
        "finished": request.finish,
    });
    output.show(&object, &text);
    Ok(())
}

/// Adds the new password and writes its file, unless that is done already. Returns whether anything
/// had to be done.
async fn begin(
    name: &str,
    path: &Path,
    arguments: &Arguments,
    operator: &Operator,
) -> Result<bool, Failure> {
    let (client, draft_path) = (operator.client(), path.with_added_extension("next"));
    let (hashes, found) = (passwords(name, client).await?, file::read(path, name)?);
    let own = found.as_ref().map(hash);
    if own.as_ref().is_some_and(|it| !hashes.contains(it)) {
        return Err(file::exists(path, &format!("the password in it is not one of {name}")));
    }
    let mut draft = file::read(&draft_path, name)?;
    if draft.take_if(|it| Some(hash(it)) == own).is_some() {
        fs::remove_file(&draft_path).map_err(unwritable)?;
    }
    match &hashes[..] {
        [_] => {}
        [_, new] if own.as_ref() == Some(new) => return Ok(false),
        [_, new] if draft.as_ref().map(hash).as_ref() == Some(new) => {}
        _ => return Err(several(name, hashes.len())),
    }
    let is_new_file = found.is_none();
    let mut next = match found {
        Some(found) => found,
        None => {
            let mut new = Credentials::new(name, "");
            new.ca = authority_for_clients(&Report::of(client).await?, arguments, client).await?;
            new
        }
    };
    if let Some(draft) = draft {
        file::require_unfinished(&draft_path, &draft, next.ca.as_deref())?;
        next.password = draft.password;
    } else {
        next.password = Some(draw_password()?);
        file::create(&draft_path, &next)?;
    }
    let addition = Command::new("ACL").args(["SETUSER", name, &format!("#{}", hash(&next))]);
    operator.ask(&addition).await.map_err(repeatable)?;
    match is_new_file {
        true => file::create(path, &next)?,
        false => next.write(path).map_err(unwritable)?,
    }
    fs::remove_file(&draft_path).map_err(unwritable).map(|()| true)
}

/// Removes the old password. Returns whether it was still there.
async fn finish(request: &Rotation, path: &Path, operator: &Operator) -> Result<bool, Failure> {
    let name = &request.name;
    let hashes = passwords(name, operator.client()).await?;
    let old = match (&hashes[..], file::read(path, name)?.as_ref().map(hash)) {
        ([only], Some(own)) if *only == own => return Ok(false),
        ([old, new], Some(own)) if *new == own => old,
        ([_] | [_, _], _) => {
            let message = format!("{} lacks the newest password of {name}", path.display());
            return Err(Failure::new(ErrorCode::Refused, message).advise(
                "Nothing was changed. Name the file that `warlock-admin user rotate` has written, \
                 or run this command without --finish first.",
            ));
        }
        _ => return Err(several(name, hashes.len())),
    };
    let obstacles = match request.force {
        true => Vec::new(),
        false => obstacles((name, old), request.unused_for, path, operator).await?,
    };
    if !obstacles.is_empty() {
        let message = format!(
            "the old password of {name} may be in use; nothing was changed:\n  {}",
            obstacles.join("\n  ")
        );
        return Err(Failure::new(ErrorCode::ClientsWouldBeLockedOut, message).advise(
            "Make every node reachable. Give each named client the new file, and let it connect \
             again: restart it, or send `CLIENT KILL USER name`. Wait for the time of \
             --unused-for, and repeat the command. Or pass --force.",
        ));
    }
    let removal = Command::new("ACL").args(["SETUSER", name, &format!("!{old}")]);
    operator.ask(&removal).await.map(|_| true).map_err(repeatable)
}

/// Describes the clients that still use a password, and the members that cannot report theirs.
async fn obstacles(
    (name, hash): (&str, &str),
    unused_for: Duration,
    path: &Path,
    operator: &Operator,
) -> Result<Vec<String>, Failure> {
    // Nodes record the logins with a password from the time that it has a successor.
    let written = fs::metadata(path).and_then(|it| it.modified()).ok();
    let period = written.and_then(|it| it.elapsed().ok()).unwrap_or(unused_for).min(unused_for);
    let (status, mut lines) = (operator.status().await?, Vec::new());
    let question = warlock("SECURE").args(["LOGINS", name, hash]);
    let ask = async |client: &Client| -> Result<PasswordUse, Failure> {
        parse(&client.call(&question).await?, "SECURE LOGINS")
    };
    // The address that the current node advertises may be out of reach.
    let mut current = ask(operator.client()).await.ok();
    for node in status.members() {
        let answer = match (current.take_if(|it| it.node == node.id), node.addr.clone()) {
            (Some(answer), _) => Ok(answer),
            (None, Some(address)) => {
                let client = single_try(address, operator.client(), Some(node));
                ask(&client).await.map_err(|it| it.message)
            }
            (None, None) => Err("its address is unknown".to_owned()),
        };
        let found = match answer {
            Ok(answer) if answer.node == node.id => {
                let clients = answer.clients.iter().filter_map(|it| it.describe(unused_for));
                clients.chain(answer.describe_restart(period)).collect()
            }
            Ok(_) => vec!["cannot be asked: its address leads to another node".to_owned()],
            Err(why) => vec![format!("cannot be asked: {why}")],
        };
        lines.extend(found.into_iter().map(|it| escape(format!("n{}: {it}", node.id))));
    }
    lines.extend(silent_holders(name, unused_for, operator.client()).await?);
    Ok(lines)
}

/// The etcd locks of a user whose lease was not renewed lately. An etcd client shows its password
/// only with a request, so such a holder may have either.
async fn silent_holders(
    name: &str,
    unused_for: Duration,
    client: &Client,
) -> Result<Vec<String>, Failure> {
    let (mut locks, mut lines) = (scan(client, "*").await?, Vec::new());
    let is_own = |holder: &Request| holder.user.as_deref() == Some(name);
    locks.retain(|lock| lock.id.kind == Kind::Etcd && lock.holders.iter().any(is_own));
    let sessions = if locks.is_empty() { Vec::new() } else { client.sessions().await? };
    for session in sessions.iter().filter(|it| it.timeout.saturating_sub(it.ttl) >= unused_for) {
        for lock in locks.iter().filter(|it| it.holders[0].session == Some(session.id.0)) {
            let owner = escape(&lock.holders[0].owner);
            lines.push(format!("{owner} holds {}, and has sent no renewal lately", lock.id));
        }
    }
    Ok(lines)
}

impl PasswordUse {
    /// Describes the last start of the node, if the node has therefore missed a part of `period`.
    fn describe_restart(&self, period: Duration) -> Option<String> {
        let uptime = Duration::from_millis(self.uptime_ms);
        (uptime < period)
            .then(|| format!("has started {} s ago, and knows no earlier logins", uptime.as_secs()))
    }
}

impl PasswordClient {
    /// Describes the client, or returns `None` if it has not used the password for `unused_for`.
    fn describe(&self, unused_for: Duration) -> Option<String> {
        let address = self.address.as_deref().unwrap_or("another address");
        let name = self.name.as_ref().map(|it| format!(" ({it})")).unwrap_or_default();
        match self.ago_ms.map(Duration::from_millis) {
            None => Some(format!("{address}{name} is logged in with it")),
            Some(ago) if ago < unused_for => {
                Some(format!("{address} has used it {} s ago", ago.as_secs()))
            }
            Some(_) => None,
        }
    }
}

/// The hashes of the passwords of a user, the oldest first. There is at least one.
async fn passwords(name: &str, client: &Client) -> Result<Vec<String>, Failure> {
    let message = match Account::of(client, name).await? {
        Some(account) if !account.hashes.is_empty() => return Ok(account.hashes),
        Some(_) => format!("the user {name} has no password to rotate"),
        None => format!("there is no user {name}"),
    };
    Err(Failure::new(ErrorCode::Refused, message)
        .advise("Nothing was changed. List the users with `warlock-admin user list`."))
}

fn several(name: &str, count: usize) -> Failure {
    Failure::new(ErrorCode::Refused, format!("the user {name} has {count} passwords")).advise(
        "Nothing was changed. Finish the earlier rotation with its file, or remove a password \
         with `warlock-admin exec ACL SETUSER NAME '!HASH'`. `ACL GETUSER NAME` lists the hashes.",
    )
}

fn repeatable(failure: Failure) -> Failure {
    let is_open = matches!(failure.code, ErrorCode::Unknown | ErrorCode::TimedOut);
    if is_open { failure.advise(REPEAT) } else { failure }
}

fn unwritable(error: impl std::fmt::Display) -> Failure {
    Failure::new(ErrorCode::FileNotWritable, error.to_string()).advise(REPEAT)
}
