//! `user`. This file has `user add`, which creates a user and its credentials file.

pub(crate) mod file;
mod list;
mod recipe;
mod redis_cli;
mod rotate;

use std::fs;
use std::net::SocketAddr;
use std::path::{self, Path};

use serde_json::json;
use sha2::{Digest, Sha256};
use warlock_client::internal::Login;
use warlock_client::{Client, Command, Credentials, Error, Value};
use warlock_errors::ErrorCode;
use warlock_node::status::MembershipFacts;

use self::recipe::Recipe;
use super::account::Account;
use super::cert::{authority_for_clients, certificates};
use super::init::draw_password;
use super::report::Report;
use crate::cli::Arguments;
use crate::cli::user::{NewUser, PREFIXES_MAX, UserAction};
use crate::cluster::login::{login, unusable};
use crate::cluster::operator::Operator;
use crate::cluster::query::describe;
use crate::cluster::status::Status;
use crate::output::Output;
use crate::output::failure::Failure;

/// Milliseconds for which a killed command keeps others from changing the same user.
const TURN_MS: &str = "15000";

/// What a run has done.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Outcome {
    Created,
    /// The file was there, and the user was not.
    Completed,
    /// The user was there, and its file trusted other authorities than the cluster has.
    Refreshed,
    Unchanged,
}

pub(in crate::commands) async fn user(
    action: &UserAction,
    arguments: &Arguments,
    operator: &Operator,
    output: &Output,
) -> Result<(), Failure> {
    match action {
        UserAction::Add(user) => add_and_report(user, arguments, operator, output).await,
        UserAction::List => list::list(operator.client(), output).await,
        UserAction::Remove { name } => list::remove(name, operator, output).await,
        UserAction::Rotate(request) => rotate::rotate(request, arguments, operator, output).await,
    }
}

async fn add_and_report(
    user: &NewUser,
    arguments: &Arguments,
    operator: &Operator,
    output: &Output,
) -> Result<(), Failure> {
    let invalid = |message: String| Failure::new(ErrorCode::InvalidUsage, message);
    if user.prefix.len() > PREFIXES_MAX {
        return Err(invalid(format!("a user gets at most {PREFIXES_MAX} prefixes")));
    }
    let path = path::absolute(&user.out).map_err(|it| invalid(format!("--out: {it}")))?;
    let client = operator.client();
    let ca = authority_for_clients(&Report::of(client).await?, arguments, client).await?;
    let turn = await_turn(&user.name, &path, operator).await?;
    let added = add(user, &path, ca, operator).await;
    if let Some(release) = turn {
        let _expires = client.call(&release).await;
    }
    output.progress_end();
    let (credentials, outcome) = added?;

    let note = |text: String| output.remark(&format!("note: {text}"), &json!({ "note": text }));
    let node = client.current_node().await?.addresses().swap_remove(0);
    let has_tls = login(arguments)?.tls_for(&node).is_some();
    if has_tls && credentials.ca.is_none() {
        note(
            "the file has no CA: its clients need TLS, and must trust the CA of tls.cert_file"
                .to_owned(),
        );
    } else if let Err(failure) = try_login(&credentials, &node, client).await {
        note(format!("the file does not log in at {node}: {}", failure.message));
    }
    let node = for_other_machines(node, client).await;
    let line = redis_cli::line(&node, &path, &credentials, has_tls);
    let url = redis_cli::url(&node, &path, &credentials, has_tls);
    let (name, file) = (&user.name, path.display().to_string());
    let text = match outcome {
        Outcome::Created => format!("Created the user {name}. Its credentials are in {file}"),
        Outcome::Completed => format!("Created the user {name}, with the password in {file}"),
        Outcome::Refreshed => format!("The user {name} exists. {file} now has the current CA"),
        Outcome::Unchanged => format!("The user {name} exists. Its credentials are in {file}"),
    };
    let object = json!({
        "user": name,
        "credentials": file,
        "created": matches!(outcome, Outcome::Created | Outcome::Completed),
        "rules": Recipe::of(user).rules(),
        "redis_cli": line,
        "redis_url": url,
    });
    let trust = if credentials.ca.is_some() { ", with the same file as its CA" } else { "" };
    output.show(&object, &format!("{text}\nFor an application{trust}:\n"));
    if !output.json {
        // A line that is wrapped could not be copied.
        output.print(format!("  {url}\nTo connect with redis-cli:\n  {line}\n").as_bytes());
    }
    Ok(())
}

/// Creates what is missing of the file and the user, and returns the contents of the file.
async fn add(
    user: &NewUser,
    path: &Path,
    ca: Option<String>,
    operator: &Operator,
) -> Result<(Credentials, Outcome), Failure> {
    let (name, recipe) = (&user.name, Recipe::of(user));
    let found = file::read(path, name)?;
    if let Some(account) = Account::of(operator.client(), name).await? {
        let mut found = require_same(user, &account, found)?;
        let is_stale =
            |ca: &String| found.ca.as_deref().map(certificates) != Some(certificates(ca));
        let Some(ca) = ca.filter(is_stale) else { return Ok((found, Outcome::Unchanged)) };
        found.ca = Some(ca);
        found.write(path).map_err(|it| Failure::new(ErrorCode::FileNotWritable, it.to_string()))?;
        return Ok((found, Outcome::Refreshed));
    }
    let (credentials, outcome) = if let Some(found) = found {
        file::require_unfinished(path, &found, ca.as_deref())?;
        (found, Outcome::Completed)
    } else {
        let mut drawn = Credentials::new(name, draw_password()?);
        drawn.ca = ca;
        file::create(path, &drawn)?;
        (drawn, Outcome::Created)
    };
    let command = Command::new("ACL").args(["SETUSER", name, "on"]);
    let command = command.arg(format!("#{}", hash(&credentials))).args(recipe.rules());
    match operator.ask(&command).await {
        Ok(_) => Ok((credentials, outcome)),
        Err(failure) if matches!(failure.code, ErrorCode::Unknown | ErrorCode::TimedOut) => {
            Err(failure.advise("Keep the file, and run the same command again to finish."))
        }
        Err(failure) => {
            if outcome == Outcome::Created {
                let _is_harmless = fs::remove_file(path);
            }
            Err(failure)
        }
    }
}

/// Accepts an existing user only if it is what this command makes, with the password in the file.
fn require_same(
    user: &NewUser,
    account: &Account,
    found: Option<Credentials>,
) -> Result<Credentials, Failure> {
    let difference = match found {
        Some(found) if account.hashes.contains(&hash(&found)) => {
            if !account.is_enabled {
                "is off".to_owned()
            } else if !Recipe::described(&account.fields)
                .is_some_and(|it| it.is_like(&Recipe::of(user)))
            {
                "has other rights".to_owned()
            } else {
                return Ok(found);
            }
        }
        _ => format!("its password is not in {}", user.out.display()),
    };
    let message = format!("the user {} exists, and {difference}; nothing was changed", user.name);
    Err(Failure::new(ErrorCode::UserExists, message))
}

/// `ACL SETUSER` would merge two users of one name, so concurrent commands take turns by a lock.
/// A repeated command has the same owner, and does not wait. Returns the command that releases it.
async fn await_turn(
    name: &str,
    path: &Path,
    operator: &Operator,
) -> Result<Option<Command>, Failure> {
    let (lock, machine) = (format!("__user__:{name}"), rustix::system::uname());
    let place = [machine.nodename().to_bytes(), path.as_os_str().as_encoded_bytes()].concat();
    let owner = hex::encode(&Sha256::digest(place)[..16]);
    let acquire = Command::new("LOCK.ACQUIRE").args([&lock, &owner, "PX", TURN_MS]);
    loop {
        match operator.client().call(&acquire).await {
            Ok(Value::Integer(token)) => {
                return Ok(Some(Command::new("LOCK.RELEASE").arg(&lock).arg(token.to_string())));
            }
            Ok(_) => operator.pause(&format!("another command is changing {name}")).await?,
            // Users can be added without the right to locks, and when the memory is full.
            Err(Error::Server(_)) => return Ok(None),
            Err(error) => return Err(error.into()),
        }
    }
}

/// The address that `node` advertises, if this command has reached it on loopback.
async fn for_other_machines(node: String, client: &Client) -> String {
    let is_local = |it: SocketAddr| it.ip().is_loopback() || it.ip().is_unspecified();
    if !node.parse().is_ok_and(is_local) {
        return node;
    }
    let advertised = async {
        let facts: MembershipFacts = describe(client, "MEMBERSHIP").await.ok()?;
        let status: Status = describe(client, "STATUS").await.ok()?;
        status.node(facts.node)?.addr.clone()
    };
    advertised.await.filter(|it| !it.is_empty() && !it.parse().is_ok_and(is_local)).unwrap_or(node)
}

async fn try_login(credentials: &Credentials, node: &str, admin: &Client) -> Result<(), Failure> {
    let mut options = admin.options().clone();
    options.addresses = vec![node.to_owned()];
    let login = Login::new(credentials).map_err(unusable)?;
    Ok(Client::with_login(options, login).identify().await.map(drop)?)
}

fn hash(credentials: &Credentials) -> String {
    hex::encode(Sha256::digest(credentials.password.as_deref().unwrap_or_default()))
}
