//! `join` and `reset`: a node gets all data from its peers.

use serde_json::json;
use warlock_client::Command;

use crate::cluster::operator::Operator;
use crate::cluster::query::warlock;
use crate::cluster::status::Node;
use crate::output::failure::Failure;
use crate::output::{Output, reply};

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
        let membership = operator.membership().await?;
        let (node, view) = (membership.node, membership.view);
        if membership.seated(seat).contains(&node) && !membership.transitional {
            output.progress_end();
            let object = json!({ "node": node, "view": view, "seat": seat });
            output.show(&object, &format!("n{node} is {article} {seat} as of view v{view}\n"));
            return Ok(());
        }
        let status = operator.status().await.ok();
        let progress = status.and_then(|it| it.node(node).map(Node::progress).or(it.unready));
        let progress = progress.as_deref().unwrap_or("asking to join");
        operator.pause(&format!("n{node}: {progress}")).await?;
    }
}

/// Has the node discard its data, and waits until it has caught up again.
pub(super) async fn reset(operator: &Operator, output: &Output) -> Result<(), Failure> {
    let node = operator.membership().await?.node;
    let before = run_id(operator).await?;
    operator.ask(&warlock("RESET")).await?;
    loop {
        let progress = if run_id(operator).await.is_ok_and(|now| now != before) {
            let status = operator.status().await.ok();
            let has_master = status.as_ref().is_some_and(|it| it.master.is_some());
            match status.as_ref().and_then(|it| it.node(node)) {
                Some(own) if own.is_caught_up() && has_master => break,
                Some(own) => own.progress(),
                None => "is starting".to_owned(),
            }
        } else {
            "is restarting without its data".to_owned()
        };
        operator.pause(&format!("n{node} {progress}")).await?;
    }
    output.progress_end();
    let object = json!({ "node": node, "reset": "done" });
    output.show(&object, &format!("n{node} has its data again\n"));
    Ok(())
}

/// The identifier of the node's current boot.
async fn run_id(operator: &Operator) -> Result<String, Failure> {
    let text = reply::raw(&operator.ask(&Command::new("INFO").arg("server")).await?);
    let text = String::from_utf8_lossy(&text);
    let id = text.lines().find_map(|line| line.trim().strip_prefix("run_id:"));
    id.map(str::to_owned).ok_or_else(|| Failure::unexpected("INFO"))
}
