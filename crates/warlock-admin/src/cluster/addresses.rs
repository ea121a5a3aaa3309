//! Checks that the addresses in `--addr` lead to one cluster. Otherwise the cluster that a command
//! acts on would depend on which node responds.

use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};
use warlock_client::internal::Login;
use warlock_client::{Client, Options};
use warlock_errors::ErrorCode;

use super::survey::try_once;
use crate::output::failure::Failure;

/// The longest wait for the first answer.
const ANSWER_MAX: Duration = Duration::from_secs(10);

/// Asks all listed nodes at once, and fails if two belong to different clusters. A node is left out
/// if it takes longer than the connect timeout, and twice as long as the first that responds.
pub(crate) async fn require_one_cluster(options: &Options, login: &Login) -> Result<(), Failure> {
    if options.addresses.len() < 2 {
        return Ok(());
    }
    let (began, patience) = (Instant::now(), ANSWER_MAX.min(options.call_timeout / 4));
    let mut answers = JoinSet::new();
    for (index, address) in options.addresses.iter().enumerate() {
        let options = try_once(address.clone(), options, patience);
        let client = Client::with_login(options, login.clone());
        answers.spawn(async move { Some((index, client.identify().await.ok()??)) });
    }
    let (mut found, mut end) = (Vec::new(), began + patience);
    while let Ok(Some(answer)) = timeout_at(end, answers.join_next()).await {
        let Ok(Some(answer)) = answer else { continue };
        found.push(answer);
        end = end.min(began + options.connect_timeout.max(2 * began.elapsed()));
    }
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
