//! Checks that the addresses in `--addr` lead to one cluster. Otherwise the cluster that a command
//! acts on would depend on which node responds.

use std::time::Duration;

use tokio::task::JoinSet;
use warlock_client::internal::Login;
use warlock_client::{Client, Options};
use warlock_errors::ErrorCode;

use crate::output::failure::Failure;

/// Asks all listed nodes at once, and fails if two belong to different clusters. A node that does
/// not respond within the connect timeout, or a quarter of the call timeout, is left out.
pub(crate) async fn require_one_cluster(options: &Options, login: &Login) -> Result<(), Failure> {
    if options.addresses.len() < 2 {
        return Ok(());
    }
    let patience = options.connect_timeout.min(options.call_timeout / 4);
    let mut answers = JoinSet::new();
    for (index, address) in options.addresses.iter().enumerate() {
        let client = Client::with_login(single_try(address, options, patience), login.clone());
        answers.spawn(async move { Some((index, client.identify().await.ok()??)) });
    }
    let mut found = Vec::from_iter(answers.join_all().await.into_iter().flatten());
    found.sort_by_key(|(index, _)| *index);
    let Some(((first, home), others)) = found.split_first() else { return Ok(()) };
    let Some((other, _)) = others.iter().find(|(_, it)| !home.shares_cluster(it)) else {
        return Ok(());
    };
    let (first, other) = (&options.addresses[*first], &options.addresses[*other]);
    let message = format!("{first} and {other} belong to different clusters; nothing was done");
    Err(Failure::new(ErrorCode::InvalidUsage, message)
        .advise("List only nodes of one cluster in --addr or WARLOCK_ADDR."))
}

/// Options with a backoff so long that a client tries to connect only once.
fn single_try(address: &str, options: &Options, patience: Duration) -> Options {
    Options {
        addresses: vec![address.to_owned()],
        call_timeout: patience,
        backoff_min: 2 * patience,
        backoff_max: 2 * patience,
        ..options.clone()
    }
}
