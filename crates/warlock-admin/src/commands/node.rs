//! `digest`, `snapshot`, `version` and `exec`: one request to one node.

use serde_json::json;
use warlock_client::{Client, Command, Error};
use warlock_errors::{ErrorCode, Phrase};

use crate::cluster::query::{ask, describe, warlock};
use crate::cluster::status::{Node, Status};
use crate::output::failure::Failure;
use crate::output::{Output, known, reply};

pub(super) async fn digest(client: &Client, output: &Output) -> Result<(), Failure> {
    let object = reply::json(&ask(client, "DIGEST").await?);
    let fields = object["applied"].as_u64().zip(object["digest"].as_str());
    let (applied, digest) = fields.ok_or_else(|| Failure::unexpected("DIGEST"))?;
    let object = json!({ "applied": applied, "digest": digest });
    output.show(&object, &format!("s{applied} {digest}\n"));
    Ok(())
}

pub(super) async fn snapshot(client: &Client, output: &Output) -> Result<(), Failure> {
    ask(client, "SNAPSHOT").await?;
    output.show(&json!({ "snapshot": "begun" }), "the node is taking a snapshot\n");
    Ok(())
}

pub(super) async fn version(client: &Client, output: &Output) -> Result<(), Failure> {
    let own = env!("CARGO_PKG_VERSION");
    let nodes = describe::<Status>(client, "STATUS").await?.nodes;
    let versions = nodes.iter().map(|node| json!({ "id": node.id, "version": node.version }));
    let line = |node: &Node| format!("n{} {}\n", node.id, known(&node.version));
    let lines: String = nodes.iter().map(line).collect();
    let object = json!({ "admin": own, "nodes": Vec::from_iter(versions) });
    output.show(&object, &format!("warlock-admin {own}\n{lines}"));
    Ok(())
}

pub(super) async fn exec(
    client: &Client,
    words: &[String],
    output: &Output,
) -> Result<(), Failure> {
    let (name, arguments) = words.split_first().expect("clap requires a command");
    // The default address is also that of Redis, which has no code for an unknown command.
    let is_stranger = match client.identify().await {
        Err(error) if !error.is_unknown() => return Err(error.into()),
        identity => !matches!(identity, Ok(Some(_))),
    };
    if is_stranger
        && let Err(Error::Server(text)) = client.call(&warlock("HELP")).await
        && Phrase::UnknownCommand.is_in(&text)
    {
        let message = "the server at this address is not Warlock; the command was not sent";
        return Err(Failure::new(ErrorCode::NotWarlock, message));
    }
    let value = client.call(&Command::new(name).args(arguments)).await;
    let value = value.map_err(|error| of_command(error.into(), words))?;
    match (output.json, output.terminal) {
        (true, _) => output.print_json(&json!({ "reply": reply::json(&value) })),
        (false, true) => output.print(reply::typed(&value).as_bytes()),
        (false, false) => output.print(&reply::raw(&value)),
    }
    Ok(())
}

/// Unlike other commands, a script that fails may have written before.
fn of_command(failure: Failure, words: &[String]) -> Failure {
    let is_guarded = words.first().is_some_and(|it| it.eq_ignore_ascii_case("LOCK.GUARD"));
    let name = words.get(if is_guarded { 3 } else { 0 }).map(|it| it.to_ascii_uppercase());
    let may_have_written = matches!(name.as_deref(), Some("EVAL" | "EVALSHA" | "FCALL"));
    if Phrase::DeniedInScript.is_in(&failure.message) {
        Failure::new(ErrorCode::NoPerm, failure.message).advise(
            "Log in as another user, or grant the right with `ACL SETUSER`. What the script wrote \
             before the denial remains.",
        )
    } else if may_have_written
        && matches!(failure.code, ErrorCode::CommandRejected | ErrorCode::Refused)
    {
        failure.advise("Correct the command. What the script wrote before the error remains.")
    } else {
        failure
    }
}
