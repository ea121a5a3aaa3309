//! `wait-ready`: waits until a node serves requests.

use std::time::{Duration, Instant};

use serde_json::json;
use tokio::time::sleep;
use warlock_client::{Client, Error, Options, Value};
use warlock_errors::ErrorCode;

use crate::cluster::distance::Distance;
use crate::cluster::query::{describe, warlock};
use crate::cluster::status::Status;
use crate::cluster::survey::survey;
use crate::output::Output;
use crate::output::failure::Failure;

/// How long one attempt may take, on a LAN.
const REQUEST_MAX: Duration = Duration::from_secs(1);
/// Pause between two attempts.
const PAUSE: Duration = Duration::from_millis(100);
/// How long to wait for the other voters, which the node does not need.
const VOTERS_WAIT_MAX: Duration = Duration::from_secs(2);

/// Waits for one of the nodes of `client`, for as long as its call timeout.
pub(super) async fn wait_ready(client: &Client, output: &Output) -> Result<(), Failure> {
    let began = Instant::now();
    let (addresses, timeout) = (&client.options().addresses, client.options().call_timeout);
    // This loop repeats the request. A repetition within the client would forget the node's
    // refusal if the deadline cut it short, so the backoff is too long for one.
    let (backoff_min, backoff_max) = (timeout.saturating_mul(2), timeout.saturating_mul(2));
    let client =
        &client.with_options(Options { backoff_min, backoff_max, ..client.options().clone() });
    let left = || timeout.saturating_sub(began.elapsed());
    let place = addresses.join(",");
    let (mut earlier, mut distance) = (None, Distance::of(client));
    while let Some(reason) = unready(client, left(), &mut distance).await? {
        if left() <= PAUSE {
            output.progress_end();
            // A request that the deadline cut short says nothing about the node.
            let reason = earlier.filter(|_| left().is_zero()).unwrap_or(reason);
            let message = format!("{place} is not ready after {timeout:?}: {reason}");
            let next = "Read the node's log, or allow more time with --timeout.";
            return Err(Failure::new(ErrorCode::TimedOut, message).advise(next));
        }
        output.progress(&format!("waiting for {place}, {} s left: {reason}", left().as_secs()));
        earlier = Some(reason);
        sleep(PAUSE).await;
    }
    // Otherwise the next `status` could report voters as missing that have just started.
    let _ = survey(client, left().min(VOTERS_WAIT_MAX)).await;
    output.progress_end();
    let waited = u64::try_from(began.elapsed().as_millis()).unwrap_or(u64::MAX);
    let which = if addresses.len() > 1 { "one of " } else { "" };
    let object = json!({ "ready": true, "waited_ms": waited });
    output.show(&object, &format!("{which}{place} is ready\n"));
    Ok(())
}

/// Why the node is not ready yet. Fails if waiting cannot help. A status updates the `distance`.
async fn unready(
    client: &Client,
    left: Duration,
    distance: &mut Distance,
) -> Result<Option<String>, Failure> {
    let timeout = left.min(distance.extend(REQUEST_MAX));
    let mut reported = async || {
        let status = describe::<Status>(client, "STATUS").await;
        *distance =
            status.as_ref().map_or(Distance::of(client), |it| Distance::through(client, it));
        status.map(|it| it.unready)
    };
    Ok(match client.call_within(&warlock("READY"), timeout).await {
        // A joining node serves before it has its vote.
        // A user may be allowed to ask only whether it serves.
        Ok(Value::Simple(ok)) if ok == "OK" => {
            reported().await.unwrap_or_else(|it| (!it.is_denied()).then_some(it.message))
        }
        Ok(_) => return Err(Failure::unexpected("READY")),
        Err(error @ Error::Connect { .. }) => match Failure::from(error) {
            failure if failure.code == ErrorCode::CertificateRefused => return Err(failure),
            // A node that starts may not have its certificate yet.
            failure => Some(failure.message),
        },
        // The node is still waiting itself, and its status says for what.
        Err(Error::Unknown(reason)) => reported().await.ok().flatten().or(Some(reason)),
        Err(Error::Refused(reason)) => Some(reason),
        Err(error) => return Err(error.into()),
    })
}
