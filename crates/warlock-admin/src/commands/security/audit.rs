//! `audit`: shows the newest administrative acts.

use serde::{Deserialize, Serialize};
use serde_json::json;
use warlock_client::Client;

use crate::cluster::query::{parse, warlock};
use crate::output::failure::Failure;
use crate::output::{Output, render};

/// One act. Its JSON form is a public interface.
#[derive(Debug, Deserialize, Serialize)]
struct Record {
    number: u64,
    slot: u64,
    date: String,
    date_us: u64,
    node: u64,
    user: Option<String>,
    address: Option<String>,
    act: String,
}

pub(in crate::commands) async fn audit(
    client: &Client,
    last: Option<u32>,
    output: &Output,
) -> Result<(), Failure> {
    let command = last.iter().fold(warlock("AUDIT"), |it, last| it.arg(last.to_string()));
    let records: Vec<Record> = parse(&client.call(&command).await?, "AUDIT")?;
    let mut table = output.table(&["DATE", "SLOT", "NODE", "USER", "ADDRESS", "ACT"]);
    for Record { slot, date, node, user, address, act, .. } in &records {
        let [user, address] = [user, address].map(|it| it.as_deref().unwrap_or("-"));
        let (slot, node) = (format!("s{slot}"), format!("n{node}"));
        table.add_row([date, &slot, &node, user, address, act]);
    }
    let text = if records.is_empty() { "no act is on record\n".to_owned() } else { render(&table) };
    output.show(&json!({ "records": records }), &text);
    Ok(())
}

/// The slots and texts of all acts on record, oldest first.
pub(in crate::commands) async fn acts(client: &Client) -> Result<Vec<(u64, String)>, Failure> {
    let records: Vec<Record> = parse(&client.call(&warlock("AUDIT")).await?, "AUDIT")?;
    Ok(records.into_iter().map(|it| (it.slot, it.act)).collect())
}
