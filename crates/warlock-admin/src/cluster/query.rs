//! Single `WARLOCK` queries to one node.

use std::time::Duration;

use serde::de::DeserializeOwned;
use warlock_client::{Client, Command, Value};
use warlock_errors::ErrorCode;

use super::status::Status;
use crate::output::failure::Failure;

/// How long a command that has failed may take to find out why, besides connecting anew.
const EXPLANATION_MAX: Duration = Duration::from_millis(300);

/// The command `WARLOCK subcommand`.
pub fn warlock(subcommand: &str) -> Command {
    Command::new("WARLOCK").arg(subcommand)
}

/// Sends a subcommand that every Warlock node supports.
pub(crate) async fn ask(client: &Client, subcommand: &str) -> Result<Value, Failure> {
    client.call(&warlock(subcommand)).await.map_err(|error| match Failure::from(error) {
        failure if failure.code == ErrorCode::CommandRejected => {
            failure.advise("Check that a Warlock of this version runs there.")
        }
        failure => failure,
    })
}

/// Sends a subcommand whose reply is JSON.
pub(crate) async fn describe<T: DeserializeOwned>(
    client: &Client,
    subcommand: &str,
) -> Result<T, Failure> {
    parse(&ask(client, subcommand).await?, subcommand)
}

/// Adds to a timeout why the node does not serve, if it says so. A node without a majority holds
/// requests back for a while, which looks like a node that is down.
pub(crate) async fn explain(failure: Failure, client: &Client) -> Failure {
    if !matches!(failure.code, ErrorCode::Unknown | ErrorCode::TimedOut) {
        return failure;
    }
    let patience = EXPLANATION_MAX + 4 * client.round_trip();
    let reply = client.call_within(&warlock("STATUS"), patience).await.ok();
    match reply.and_then(|reply| parse::<Status>(&reply, "STATUS").ok()?.unready) {
        Some(reason) => Failure {
            message: format!("{}; the node reports: {reason}", failure.message),
            ..failure
        },
        None => failure,
    }
}

/// Parses the JSON reply to `subcommand`.
pub fn parse<T: DeserializeOwned>(reply: &Value, subcommand: &str) -> Result<T, Failure> {
    let Value::Bulk(text) = reply else { return Err(Failure::unexpected(subcommand)) };
    serde_json::from_slice(text).map_err(|_| Failure::unexpected(subcommand))
}
