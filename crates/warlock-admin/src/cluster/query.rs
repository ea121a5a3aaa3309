//! Single `WARLOCK` queries to one node.

use serde::de::DeserializeOwned;
use warlock_client::{Client, Command, Value};
use warlock_errors::ErrorCode;

use crate::output::failure::Failure;

/// The command `WARLOCK subcommand`.
pub(crate) fn warlock(subcommand: &str) -> Command {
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

/// Parses the JSON reply to `subcommand`.
pub(crate) fn parse<T: DeserializeOwned>(reply: &Value, subcommand: &str) -> Result<T, Failure> {
    let Value::Bulk(text) = reply else { return Err(Failure::unexpected(subcommand)) };
    serde_json::from_slice(text).map_err(|_| Failure::unexpected(subcommand))
}
