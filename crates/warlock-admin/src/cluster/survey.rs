//! Collects the status from every node that responds. One node alone does not know which peers the
//! others can reach.

use std::time::{Duration, Instant};

use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use warlock_client::{Client, Options};
use warlock_errors::ErrorCode;
use warlock_node::status::MembershipFacts;

use super::distance::Distance;
use super::health::Survey;
use super::query::describe;
use super::status::{Node, Status};
use crate::output::failure::Failure;

/// How long the others may take to hear a node that has just started.
pub(crate) const SETTLING_MAX: Duration = Duration::from_millis(500);
/// Pause between two surveys.
const PAUSE: Duration = Duration::from_millis(100);
/// How long the other nodes have to reply, on a LAN.
const ANSWER_MAX: Duration = Duration::from_secs(1);

/// Asks a node, and then the others that it names. Repeats this for `patience` while a voter is
/// missing.
pub(crate) async fn survey(
    client: &Client,
    patience: Duration,
) -> Result<(MembershipFacts, Survey), Failure> {
    let began = Instant::now();
    loop {
        let (membership, mut status) = report(client).await?;
        let (mut others, mut outdated, mut silent) = (Vec::new(), Vec::new(), Vec::new());
        for (node, answer) in ask_others(membership.node, &status, client).await {
            match answer {
                Err(failure) if failure.code == ErrorCode::TimedOut => silent.push(node),
                Ok(status) => others.push((node, status)),
                Err(failure) if is_outdated(&failure) => outdated.push((node, failure.message)),
                Err(_) => {}
            }
        }
        if let Some(etcd) = &mut status.etcd {
            etcd.watches +=
                others.iter().filter_map(|(_, it)| it.etcd).map(|it| it.watches).sum::<u64>();
        }
        let mut survey = Survey::new(membership.node, status, others);
        outdated.into_iter().for_each(|(node, why)| survey.note_refused_certificate(node, why));
        silent.into_iter().for_each(|node| survey.note_silence(node));
        if !survey.lacks_voter() || began.elapsed() > patience {
            return Ok((membership, survey));
        }
        sleep(PAUSE).await;
    }
}

/// Whether a certificate was refused for its dates. Any other refusal may be due to the flags.
fn is_outdated(failure: &Failure) -> bool {
    let reasons = ["certificate expired", "certificate not valid yet"];
    failure.code == ErrorCode::CertificateRefused
        && reasons.iter().any(|it| failure.message.contains(it))
}

/// A client of one of the addresses of `client`, preferring a node that is ready.
pub(crate) async fn ready_node(client: &Client) -> Result<Client, Failure> {
    let options = client.options();
    let is_ready = |status: Status| status.unready.is_none();
    if options.addresses.len() == 1 {
        return Ok(client.clone());
    }
    match describe(client, "STATUS").await.map(is_ready) {
        Ok(false) => {}
        // The command itself may need no right to the status.
        Err(failure) if failure.code != ErrorCode::NoPerm => return Err(failure),
        Ok(true) | Err(_) => return Ok(client.clone()),
    }
    for address in &options.addresses {
        if describe(&single_try(address.clone(), client, None), "STATUS").await.is_ok_and(is_ready)
        {
            let addresses = vec![address.clone()];
            return Ok(client.with_options(Options { addresses, ..options.clone() }));
        }
    }
    Ok(client.clone())
}

async fn report(client: &Client) -> Result<(MembershipFacts, Status), Failure> {
    Ok((describe(client, "MEMBERSHIP").await?, describe(client, "STATUS").await?))
}

/// Every failure that takes all of the `patience` is a timeout.
async fn report_within(
    client: &Client,
    patience: Duration,
) -> Result<(MembershipFacts, Status), Failure> {
    let began = Instant::now();
    match timeout(patience, report(client)).await {
        Ok(answer) if answer.is_ok() || began.elapsed() < patience => answer,
        Ok(_) | Err(_) => Err(Failure::new(ErrorCode::TimedOut, "no answer")),
    }
}

/// A client of one node that tries to connect only once. `node` is that node in a status.
pub(crate) fn single_try(address: String, client: &Client, node: Option<&Node>) -> Client {
    let distance = Distance::of(client).and_on(node.and_then(|node| node.round_trip_ms));
    client.with_options(try_once(address, client.options(), distance.within(client, ANSWER_MAX)))
}

/// Options for one node, with a backoff so long that a client tries to connect only once.
pub(crate) fn try_once(address: String, options: &Options, patience: Duration) -> Options {
    Options {
        addresses: vec![address],
        connect_timeout: patience,
        call_timeout: patience,
        backoff_min: 2 * patience,
        backoff_max: 2 * patience,
        ..options.clone()
    }
}

/// Asks all nodes but `asked` concurrently, and returns the replies by node.
async fn ask_others(
    asked: u16,
    status: &Status,
    client: &Client,
) -> Vec<(u16, Result<Status, Failure>)> {
    let mut answers = JoinSet::new();
    for node in status.members().iter().filter(|node| node.id != asked) {
        let Some(address) = node.addr.clone() else { continue };
        let client = single_try(address, client, Some(node));
        let (id, is_up, patience) = (node.id, !node.is_down(), client.options().call_timeout);
        answers.spawn(async move {
            let mut answer = report_within(&client, patience).await;
            // The others may not have noticed yet that it hangs. Or it is only slow.
            if is_up && answer.as_ref().is_err_and(|it| it.code == ErrorCode::TimedOut) {
                answer =
                    report_within(&client.with_options(client.options().clone()), patience).await;
            }
            // From here, an address such as 127.0.0.1 may lead to a different node.
            let is_other = answer.as_ref().is_ok_and(|(membership, _)| membership.node != id);
            (!is_other).then(|| (id, answer.map(|(_, status)| status)))
        });
    }
    answers.join_all().await.into_iter().flatten().collect()
}
