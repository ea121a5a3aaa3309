//! `transfer-master`: moves the leadership to another node.

use std::time::Instant;

use serde_json::json;
use warlock_errors::ErrorCode;

use super::placement;
use crate::cluster::operator::Operator;
use crate::cluster::query::warlock;
use crate::output::Output;
use crate::output::failure::Failure;

/// The most transfers to reach a certain node. They outlast the silence of a node after its start.
const TRANSFERS_MAX: usize = 12;

/// Makes `to`, or any other voter, the master.
pub(super) async fn transfer(
    mut operator: Operator,
    to: Option<u16>,
    output: &Output,
) -> Result<(), Failure> {
    let before = await_master(&operator, output).await?;
    let mut master = match to == Some(before) {
        true => before,
        false => hand_over(&mut operator, to, before).await?,
    };
    for _ in 1..TRANSFERS_MAX {
        if to.is_none_or(|to| to == master) {
            break;
        }
        // The requested node may just have started.
        operator.pause(&format!("n{master} won the election instead")).await?;
        master = hand_over(&mut operator, to, master).await?;
    }
    output.progress_end();
    if to.map_or(master == before, |to| to != master) {
        let wanted = to.map_or("another node".to_owned(), |to| format!("n{to}"));
        let message = format!("n{master} is the master now, and not {wanted}");
        return Err(Failure::new(ErrorCode::TransferFailed, message));
    }
    let mut object = json!({ "master": master, "before": before });
    let mut text = format!("n{master} is the master\n");
    let status = operator.status().await.ok();
    if let Some((next, note)) = status.and_then(|it| placement::preferred_to(&it, master)) {
        object["preferred"] = next.into();
        text.push_str(&format!("{note}. `warlock-admin priority` changes that\n"));
    }
    output.show(&object, &text);
    Ok(())
}

/// Asks the master `before` to transfer the leadership, and returns the next master.
pub(super) async fn hand_over(
    operator: &mut Operator,
    to: Option<u16>,
    before: u16,
) -> Result<u16, Failure> {
    operator.ask_master(&warlock("TRANSFER").args(to.map(|node| node.to_string()))).await?;
    let mut has_ended = false;
    loop {
        match operator.status().await?.master {
            Some(master) if master != before || has_ended => return Ok(master),
            master => has_ended = master.is_none(),
        }
        operator.pause(&format!("n{before} is transferring the leadership")).await?;
    }
}

/// The master, after an election if one is under way.
async fn await_master(operator: &Operator, output: &Output) -> Result<u16, Failure> {
    let began = Instant::now();
    loop {
        if let Some(master) = operator.status().await?.master {
            return Ok(master);
        }
        if operator.is_election_overdue(began) {
            output.progress_end();
            return Err(Failure::new(ErrorCode::NoMaster, "there is no master to transfer from"));
        }
        operator.pause("no master: waiting for an election").await?;
    }
}
