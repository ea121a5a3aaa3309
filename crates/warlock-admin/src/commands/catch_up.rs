//! `join` and `reset`: a node gets all data from its peers.

use std::time::Duration;

use serde_json::json;
use warlock_client::internal::Login;
use warlock_client::{Client, Command, Options};
use warlock_errors::{ErrorCode, split_reply};
use warlock_node::status::MembershipFacts;

use crate::cli::values::peer_address;
use crate::cluster::operator::Operator;
use crate::cluster::query::{describe, warlock};
use crate::cluster::status::{Node, Status};
use crate::cluster::survey::{single_try, try_once};
use crate::output::failure::Failure;
use crate::output::{Output, reply};

/// How long the member behind a URL has to name its peer address. A peer port refuses at once.
const ANSWER_MAX: Duration = Duration::from_secs(15);

/// The peer address of a member. A URL is its client address, where it is asked; if no node serves
/// clients there, it is taken for the peer address.
pub(super) async fn peer_of(
    member: &str,
    login: Login,
    timeout: Duration,
) -> Result<String, Failure> {
    let written = peer_address(member).map_err(|it| Failure::new(ErrorCode::InvalidUsage, it))?;
    if !member.contains("://") {
        return Ok(written);
    }
    let options = try_once(member.to_owned(), &Options::new([member]), timeout.min(ANSWER_MAX));
    let client = Client::with_login(options, login);
    let asked = async {
        let node = describe::<MembershipFacts>(&client, "MEMBERSHIP").await?.node;
        let status = describe::<Status>(&client, "STATUS").await?;
        status.node(node).and_then(|it| it.peer.clone()).ok_or(Failure::unexpected("STATUS"))
    };
    match asked.await {
        Err(failure) if failure.code == ErrorCode::CannotConnect => Ok(written),
        Err(failure) => Err(failure.advise("Name the member's peer address, such as node1:7379.")),
        peer => peer,
    }
}

/// Fails at once if the node that is to join admits no client from here. A node without a cluster
/// has no users and no certificate, so neither waiting nor a login helps.
pub(super) async fn require_open(client: &Client) -> Result<(), Failure> {
    const NEXT: &str = "Run `warlock-admin join` on the machine of that node, without --addr and \
                        --credentials.";
    let [address] = &client.addresses()[..] else { return Ok(()) };
    match single_try(address.clone(), client, None).identify().await.map_err(Failure::from) {
        Err(failure) if ErrorCode::NoClusterYet.is_reported_in(&failure.message) => {
            let message = format!(
                "the node at {address} is protected, and accepts no login from another machine \
                 until it has joined a cluster"
            );
            Err(Failure::new(failure.code, message).advise(NEXT))
        }
        Err(failure) if failure.code == ErrorCode::TlsUnavailable => Err(failure.advise(NEXT)),
        _ => Ok(()),
    }
}

/// Has the node join the cluster of the member at `address`, and waits until it has its seat.
pub(super) async fn join(
    operator: &Operator,
    address: &str,
    observer: bool,
    output: &Output,
) -> Result<(), Failure> {
    operator.ask(&warlock("JOIN").arg(address).args(observer.then_some("OBSERVER"))).await?;
    let (article, seat) = if observer { ("an", "observer") } else { ("a", "voter") };
    loop {
        let membership = match operator.membership().await {
            // It has taken the users and the settings of the cluster.
            Err(failure) if matches!(failure.code, ErrorCode::Denied | ErrorCode::NoAuth) => {
                output.progress_end();
                let text = format!(
                    "the node was admitted, and becomes {article} {seat} by itself. It now needs a \
                     login: follow it with `warlock-admin status`\n"
                );
                output.show(&json!({ "admitted": true }), &text);
                return Ok(());
            }
            membership => membership?,
        };
        let (node, view) = (membership.node, membership.view);
        if membership.seated(seat).contains(&node) && !membership.transitional {
            output.progress_end();
            let object = json!({ "node": node, "view": view, "seat": seat });
            output.show(&object, &format!("n{node} is {article} {seat} as of view v{view}\n"));
            return Ok(());
        }
        let status = operator.status().await.ok();
        let unready = status.as_ref().and_then(|it| it.unready.as_deref());
        if let Some(("REFUSED", reason, Some(_))) = unready.map(split_reply) {
            output.progress_end();
            let next = "Follow the advice in the message, and run this command again.";
            return Err(Failure::new(ErrorCode::NotAdmitted, reason).advise(next));
        }
        let progress = status.and_then(|it| it.node(node).map(Node::progress).or(it.unready));
        let progress = progress.as_deref().unwrap_or("asking to join");
        operator.pause(&format!("n{node}: {progress}")).await?;
    }
}

/// Has the node discard its data, and waits until it has restarted and caught up again.
pub(super) async fn reset(operator: &Operator, output: &Output) -> Result<(), Failure> {
    let node = operator.membership().await?.node;
    let (boot, applied) = loop {
        // The node may restart for another reason while the reset has to wait.
        let boot = run_id(operator).await?;
        let applied = operator.status().await?.node(node).and_then(|own| own.applied);
        if operator.ask_once(&warlock("RESET")).await?.is_some() {
            break (boot, applied);
        }
    };
    while let Some(progress) = refilling(operator, node, &boot, applied).await {
        operator.pause(&format!("n{node} {progress}")).await?;
    }
    output.progress_end();
    let object = json!({ "node": node, "reset": "done" });
    output.show(&object, &format!("n{node} has its data again\n"));
    Ok(())
}

/// What `node` is doing, unless it has left this `boot` and has all that it had `applied` then.
async fn refilling(
    operator: &Operator,
    node: u16,
    boot: &str,
    applied: Option<u64>,
) -> Option<String> {
    if !run_id(operator).await.is_ok_and(|now| now != boot) {
        return Some("is restarting without its data".to_owned());
    }
    let status = operator.status().await.ok();
    let Some(own) = status.as_ref().and_then(|it| it.node(node)) else {
        return Some("is starting".to_owned());
    };
    // The lag is zero until the node has heard from the master. READY is a read that waits for
    // every acknowledged write.
    let is_done = own.applied >= applied
        && own.is_caught_up()
        && operator.client().call(&warlock("READY")).await.is_ok();
    (!is_done).then(|| own.progress())
}

/// The identifier of the node's current boot.
async fn run_id(operator: &Operator) -> Result<String, Failure> {
    let text = reply::raw(&operator.ask(&Command::new("INFO").arg("server")).await?);
    let text = String::from_utf8_lossy(&text);
    let id = text.lines().find_map(|line| line.trim().strip_prefix("run_id:"));
    id.map(str::to_owned).ok_or_else(|| Failure::unexpected("INFO"))
}
