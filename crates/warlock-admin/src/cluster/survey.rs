//! The cluster as all nodes see it that answer: one alone does not know whom the others reach.

use std::time::{Duration, Instant};

use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use warlock_client::{Client, Options};

use crate::cluster::status::Status;
use crate::commands::describe;
use crate::commands::membership::Membership;
use crate::output::failure::Failure;

/// A node that has just started may not have been heard by the others for so long.
pub(crate) const SETTLING_MAX: Duration = Duration::from_millis(500);
/// Pause between two looks.
const PAUSE: Duration = Duration::from_millis(100);
/// So long the others have for their answers.
const ANSWER_MAX: Duration = Duration::from_secs(1);

/// Asks a node, and then the others that it names. Looks again for `patience` before it says that a
/// voter is missing.
pub(crate) async fn survey(
    client: &Client,
    patience: Duration,
) -> Result<(Membership, Status), Failure> {
    let began = Instant::now();
    loop {
        let (membership, mut status) = look(client).await?;
        status.others = ask_others(&status, client.options()).await;
        if !status.lacks_voter() || began.elapsed() > patience {
            return Ok((membership, status));
        }
        sleep(PAUSE).await;
    }
}

/// The cluster as one node sees it.
async fn look(client: &Client) -> Result<(Membership, Status), Failure> {
    let membership: Membership = describe(client, "MEMBERSHIP").await?;
    let mut status: Status = describe(client, "STATUS").await?;
    status.local = membership.node;
    Ok((membership, status))
}

/// A client of one node that does not wait for it: who is not there is not asked twice.
pub(crate) fn brief(address: String, options: &Options) -> Client {
    let backoff = 2 * ANSWER_MAX;
    Client::new(Options {
        addresses: vec![address],
        call_timeout: ANSWER_MAX.min(options.call_timeout),
        backoff_min: backoff,
        backoff_max: backoff,
        ..options.clone()
    })
}

/// What the other nodes say, all asked at the same time.
async fn ask_others(status: &Status, options: &Options) -> Vec<Status> {
    let mut answers = JoinSet::new();
    for node in status.nodes.iter().filter(|node| node.id != status.local) {
        let Some(address) = node.addr.clone() else { continue };
        let client = brief(address, options);
        let (id, cluster) = (node.id, status.cluster.clone());
        answers.spawn(async move {
            let (_, answer) = timeout(ANSWER_MAX, look(&client)).await.ok()?.ok()?;
            // An address such as 127.0.0.1 leads to another node from here.
            (answer.local == id && answer.cluster == cluster).then_some(answer)
        });
    }
    answers.join_all().await.into_iter().flatten().collect()
}
