//! `local-reads` and `priority`: where reads are answered, and which voter should be the master.

use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};
use serde_json::json;
use warlock_client::{Command, Value};
use warlock_errors::ErrorCode;
use warlock_node::status::Role;

use super::repeatable;
use crate::cli::placement::{LocalReadsAction, Priority, Subject};
use crate::cluster::operator::Operator;
use crate::cluster::query::{parse, warlock};
use crate::cluster::status::{Node, Status};
use crate::cluster::survey::survey;
use crate::output::failure::Failure;
use crate::output::{Output, render};

/// How long `add` waits for a node that is up to take its lease.
const GRANT_MAX: Duration = Duration::from_secs(5);

/// The reply to a listing. Its JSON form is a public interface.
#[derive(Debug, Deserialize, Serialize)]
struct Listed<T> {
    nodes: Vec<T>,
}

/// A node that should hold a read lease.
#[derive(Debug, Deserialize, Serialize)]
struct Holder {
    id: u16,
    read_lease: bool,
    /// Why it does not hold its lease now.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    reason: Option<String>,
}

#[derive(Debug, Deserialize, Serialize)]
struct Ranked {
    id: u16,
    priority: u32,
}

pub(super) async fn local_reads(
    action: LocalReadsAction,
    operator: &Operator,
    output: &Output,
) -> Result<(), Failure> {
    let command = warlock("LOCAL-READS");
    match action {
        LocalReadsAction::Add { node } => {
            ask(operator, &command.args(["ADD", &node.to_string()]), output).await?;
            let reason = await_lease(operator, node).await;
            output.progress_end();
            let mut object =
                json!({ "node": node, "local_reads": true, "read_lease": reason.is_none() });
            let mut text = format!("n{node} answers reads locally\n");
            if let Some(reason) = reason {
                text = format!("n{node} is added, and holds no read lease yet: {reason}\n");
                object["reason"] = reason.into();
            }
            output.show(&object, &text);
        }
        LocalReadsAction::Remove { node } => {
            ask(operator, &command.args(["REMOVE", &node.to_string()]), output).await?;
            let object = json!({ "node": node, "local_reads": false, "read_lease": false });
            output.show(&object, &format!("local reads are off on n{node}\n"));
        }
        LocalReadsAction::List => {
            let listed = parse(&ask(operator, &command.arg("LIST"), output).await?, "LOCAL-READS")?;
            list_holders(listed, operator, output).await?;
        }
    }
    Ok(())
}

pub(super) async fn priority(
    Priority { node, priority }: Priority,
    operator: &Operator,
    output: &Output,
) -> Result<(), Failure> {
    let command = warlock("PRIORITY");
    let node = if let Subject::Voter(node) = node { Some(node) } else { None };
    if let Some(priority) = priority {
        let unnamed = || Failure::new(ErrorCode::InvalidUsage, "name the voter, as n3 or 3");
        let node = node.ok_or_else(unnamed)?;
        ask(operator, &command.args([node.to_string(), priority.to_string()]), output).await?;
        let mut text = format!("n{node} has the priority {priority}\n");
        let status = operator.status().await.ok();
        text.extend(status.as_ref().and_then(pending_move).map(|note| note + "\n"));
        output.show(&json!({ "node": node, "priority": priority }), &text);
        return Ok(());
    }
    let listed: Listed<Ranked> = parse(&ask(operator, &command, output).await?, "PRIORITY")?;
    let Some(node) = node else {
        let mut table = output.table(&["NODE", "PRIORITY"]);
        for Ranked { id, priority } in &listed.nodes {
            table.add_row([format!("n{id}"), priority.to_string()]);
        }
        output.show(&listed, &render(&table));
        return Ok(());
    };
    let Some(Ranked { priority, .. }) = listed.nodes.iter().find(|it| it.id == node) else {
        return Err(Failure::new(ErrorCode::NotAVoter, format!("n{node} is not a voter")));
    };
    let text = format!("n{node} has the priority {priority}\n");
    output.show(&json!({ "node": node, "priority": priority }), &text);
    Ok(())
}

/// The paragraph of `status` about read leases and priorities. It is empty without any.
pub(super) fn summary(status: &Status) -> String {
    let holder = |node: &Node| match obstacle(status, node.id) {
        None => format!("n{}", node.id),
        Some(reason) => format!("n{} (no read lease now: {reason})", node.id),
    };
    let ranked = |node: &Node| format!("n{} {}", node.id, node.priority);
    let holders = Vec::from_iter(status.nodes.iter().filter(|it| it.local_reads).map(holder));
    let ranked = Vec::from_iter(status.nodes.iter().filter(|it| it.priority > 0).map(ranked));
    let lists = [("local reads", holders), ("priority", ranked)].into_iter();
    let lines = lists.filter(|(_, it)| !it.is_empty());
    let lines = lines.map(|(title, nodes)| format!("{title}: {}", nodes.join(", ")));
    let text: String = lines.chain(pending_move(status)).map(|line| line + "\n").collect();
    if text.is_empty() { text } else { format!("\n{text}") }
}

/// The voter that has a higher priority than `master`, healthy ones first, and a sentence on it.
pub(super) fn preferred_to(status: &Status, master: u16) -> Option<(u16, String)> {
    let least = status.node(master)?.priority;
    let higher = status.nodes.iter().filter(|it| it.role != Role::Observer && it.priority > least);
    let Node { id, .. } = higher.max_by_key(|it| (it.is_healthy(), it.priority, it.id))?;
    let note = format!(
        "n{id} has a higher priority than n{master}: the leadership moves to it once it has been \
         stable for 10 s, or for longer if it keeps losing it"
    );
    Some((*id, note))
}

fn pending_move(status: &Status) -> Option<String> {
    preferred_to(status, status.master?).map(|(_, note)| note)
}

async fn list_holders(
    mut listed: Listed<Holder>,
    operator: &Operator,
    output: &Output,
) -> Result<(), Failure> {
    if listed.nodes.is_empty() {
        output.show(&listed, "local reads are off on all nodes\n");
        return Ok(());
    }
    let (_, survey) = survey(operator.client(), Duration::ZERO).await?;
    let mut table = output.table(&["NODE", "READ LEASE"]);
    for holder in &mut listed.nodes {
        holder.reason = obstacle(survey.status(), holder.id);
        holder.read_lease = holder.reason.is_none();
        let lease = match &holder.reason {
            None if survey.status().master == Some(holder.id) => "held, as the master".to_owned(),
            None => "held".to_owned(),
            Some(reason) => format!("waiting: {reason}"),
        };
        table.add_row([format!("n{}", holder.id), lease]);
    }
    output.show(&listed, &render(&table));
    Ok(())
}

/// Waits until `node` holds its read lease, or returns why it does not.
async fn await_lease(operator: &Operator, node: u16) -> Option<String> {
    let began = Instant::now();
    loop {
        let seen = match survey(operator.client(), Duration::ZERO).await {
            Ok((_, survey)) => survey,
            Err(failure) => return Some(format!("its state is unknown: {}", failure.message)),
        };
        let reason = obstacle(seen.status(), node)?;
        let is_down = seen.reports().all(|it| it.node(node).is_none_or(Node::is_down));
        let progress = format!("waiting for the read lease of n{node}: {reason}");
        if is_down || began.elapsed() > GRANT_MAX || operator.pause(&progress).await.is_err() {
            return Some(reason);
        }
    }
}

/// Why a node holds no read lease; `None` if it holds one.
fn obstacle(status: &Status, id: u16) -> Option<String> {
    let Some(node) = status.node(id) else { return Some("it is no member".to_owned()) };
    Some(match &node.trouble {
        _ if node.read_lease => return None,
        Some(trouble) => trouble.reason.clone(),
        None if status.master.is_none() => "there is no master".to_owned(),
        None if !node.is_healthy() => format!("it {}", node.progress()),
        None => "the master grants it once the node keeps up with the writes".to_owned(),
    })
}

/// Sends a command that may be repeated, until a node has answered it or the time is up.
async fn ask(operator: &Operator, command: &Command, output: &Output) -> Result<Value, Failure> {
    repeatable::ask(operator, command, output).await
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(nodes: &[serde_json::Value]) -> Status {
        let node = |(id, more): (u16, &serde_json::Value)| {
            let role = if id == 1 { "master" } else { "follower" };
            let mut node = json!({
                "id": id, "addr": "", "peer": "", "role": role, "state": "up", "applied": 1,
                "lag": 0, "version": "",
            });
            node.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
            node
        };
        let nodes = Vec::from_iter((1..).zip(nodes).map(node));
        let status =
            json!({ "cluster": "c", "view": 1, "master": 1, "reads": "lease", "nodes": nodes });
        serde_json::from_value(status).unwrap()
    }

    #[test]
    fn status_shows_holders_and_priorities_only_if_there_are_any() {
        assert_eq!(summary(&status(&[json!({}), json!({})])), "");
        let down = json!({
            "local_reads": true, "state": "down", "trouble": { "reason": "it does not answer" },
        });
        let holds = json!({ "local_reads": true, "read_lease": true, "priority": 5 });
        assert_eq!(
            summary(&status(&[json!({ "priority": 5 }), holds, down])),
            "\nlocal reads: n2, n3 (no read lease now: it does not answer)\npriority: n1 5, n2 5\n"
        );
    }

    #[test]
    fn the_next_master_is_the_highest_healthy_voter() {
        let down = json!({ "priority": 9, "state": "down" });
        let status = status(&[json!({ "priority": 1 }), json!({ "priority": 2 }), down]);
        let next = |master| preferred_to(&status, master).map(|(node, _)| node);
        assert_eq!([1, 2, 3].map(next), [Some(2), Some(3), None]);
    }
}
