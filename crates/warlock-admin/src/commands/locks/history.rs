//! `history`: asks every node who held a lock, and merges what they have recorded.

use serde_json::json;
use tokio::task::JoinSet;
use warlock_client::{Client, Command};
use warlock_errors::ErrorCode;
use warlock_node::limits::HISTORY_COUNT_MAX;
use warlock_node::statistics::lock_history::answer::{Answer, Gap, GapReason, Hold, HoldKind};
use warlock_resp::text::escape;

use crate::cli::history::HistoryRequest;
use crate::cluster::query::{describe, parse};
use crate::cluster::status::{Node, Status};
use crate::cluster::survey::single_try;
use crate::output::failure::Failure;
use crate::output::{Output, known, render};

/// Holds that a terminal gets, unless `--last` says otherwise.
const SCREEN_COUNT: usize = 50;

pub(super) async fn run(
    request: &HistoryRequest,
    client: &Client,
    output: &Output,
) -> Result<(), Failure> {
    let usual = if output.terminal && !output.json { SCREEN_COUNT } else { HISTORY_COUNT_MAX };
    let (count, name) = (request.last.unwrap_or(usual), request.name.as_encoded_bytes());
    let (prefix, name) = (name.strip_suffix(b"*"), name.strip_suffix(b"*").unwrap_or(name));
    let command = Command::new("LOCK.HISTORY")
        .arg(name)
        .args(["COUNT", &count.to_string()])
        .args(prefix.map(|_| "PREFIX"))
        .args(request.lost.then_some("LOST"))
        .args(request.since.iter().flat_map(|time| ["SINCE", time]))
        .args(request.until.iter().flat_map(|time| ["UNTIL", time]));
    // A cursor is valid only for the record of one node.
    let answer = Answer { next: None, ..gather(client, &command, output).await? };
    let answer = answer.finish(count, HoldKind::asked(request.lost));
    // A gap that may hide the newest holds comes first, so that no older hold passes for the last.
    let newest = answer.holds.iter().filter_map(|it| it.ended_at.as_ref()).max();
    let (above, below): (Vec<_>, Vec<_>) =
        answer.gaps.iter().partition(|it| it.reason != GapReason::Count && Some(&it.to) > newest);
    let mut text = String::from_iter(above.into_iter().map(note));
    text += &table(&answer.holds, prefix.is_some(), output);
    if answer.holds.is_empty() && name.contains(&b'*') {
        text += "only a * at the end is a wildcard: name a prefix, such as 'jobs:*'\n";
    } else if answer.holds.is_empty() && prefix.is_some() && !request.lost {
        text += "a prefix leaves out present holders: see `warlock-admin locks`\n";
    }
    if answer.holds.is_empty() && is_etcd_hidden(client).await {
        text += "this user may not see the holds of etcd clients: it needs +etcd.lease_ro\n";
    }
    text.extend(below.into_iter().map(note));
    output.show(&answer, &text);
    Ok(())
}

async fn is_etcd_hidden(client: &Client) -> bool {
    let trial = Command::new("WARLOCK").args(["ALLOWED", "ETCD.LEASE_RO", "TTL", "0"]);
    client.query::<u64>(&trial).await.is_ok_and(|it| it == 0)
}

/// Merges the answer of the given address with those of all members. One answer is enough, because
/// it names its own gaps.
async fn gather(client: &Client, command: &Command, output: &Output) -> Result<Answer, Failure> {
    let (own, mut others) = (ask(client, command).await, JoinSet::new());
    if own.as_ref().is_err_and(|it| it.code != ErrorCode::CommandRejected) {
        return own;
    }
    let remark = |text: String| output.remark(&format!("note: {text}"), &json!({ "note": text }));
    match members(client).await {
        Ok(members) => members.into_iter().for_each(|(id, node)| {
            let command = command.clone();
            others.spawn(async move { (id, ask(&node, &command).await) });
        }),
        Err(failure) => remark(format!("only one node was asked: {}", escape(&failure.message))),
    }
    let (mut merged, mut notes) = (own, Vec::new());
    for (id, answer) in others.join_all().await {
        merged = match (merged, answer) {
            (Ok(merged), Ok(answer)) => Ok(merged.merge(answer)),
            (Err(_), Ok(answer)) => Ok(answer),
            (merged, Err(failure)) => {
                notes.push(format!("n{id} has not given its record: {}", escape(&failure.message)));
                merged
            }
        };
    }
    // If all nodes refuse, the request is at fault and no node is.
    merged.inspect(|_| notes.into_iter().for_each(remark))
}

/// A client of each member.
async fn members(client: &Client) -> Result<Vec<(u16, Client)>, Failure> {
    let status: Status = describe(client, "STATUS").await?;
    let of = |node: &Node| Some((node.id, single_try(node.addr.clone()?, client, Some(node))));
    Ok(status.members().iter().filter_map(of).collect())
}

async fn ask(client: &Client, command: &Command) -> Result<Answer, Failure> {
    parse(&client.call(command).await?, "LOCK.HISTORY")
}

fn table(holds: &[Hold], has_names: bool, output: &Output) -> String {
    const TITLES: [&str; 8] =
        ["LOCK", "GRANTED", "HELD", "WAITED", "OWNER", "USER", "TOKEN", "ENDED"];
    if holds.is_empty() {
        return "no such hold is on record\n".to_owned();
    }
    let first = usize::from(!has_names);
    let mut table = output.table(&TITLES[first..]);
    for hold in holds {
        let [held, waited] = [hold.held_ms, hold.waited_ms].map(|it| it.map_or("?".into(), span));
        let (granted, token) = (seconds(known(&hold.granted)), hold.token.to_string());
        let cells =
            [&hold.name, &granted, &held, &waited, &hold.owner, &hold.user, &token, &ending(hold)];
        table.add_row(&cells[first..]);
    }
    render(&table)
}

fn ending(hold: &Hold) -> String {
    let Some(ended) = &hold.ended else { return "still held".to_owned() };
    let mut text = ended.replace('-', " ");
    if let Some((day, time)) =
        hold.renewed.as_deref().map(seconds).as_ref().and_then(|it| it.split_once(' '))
    {
        let is_same_day = hold.granted.as_ref().is_some_and(|it| it.starts_with(day));
        text += &format!(
            "; last renewed at {}",
            if is_same_day { time.into() } else { format!("{day} {time}") }
        );
    }
    text.extend(hold.by.iter().map(|by| format!(" by {by}")));
    text.extend(hold.reason.iter().map(|reason| format!(": {reason}")));
    text
}

fn note(gap: &Gap) -> String {
    let what = match gap.missing[..] {
        [HoldKind::ShortReleased] => "holds that were released within a second",
        [HoldKind::LongReleased] | [HoldKind::ShortReleased, HoldKind::LongReleased] => {
            "released holds"
        }
        [HoldKind::ShortLost] => "holds that were lost within a second",
        _ => "holds",
    };
    let when = match &gap.from {
        Some(from) => format!("from {} to {}", seconds(from), seconds(&gap.to)),
        None => format!("up to {}", seconds(&gap.to)),
    };
    let why = match gap.reason {
        GapReason::Away => "no node that answered has a record of that time",
        GapReason::Dropped => "the nodes have dropped them",
        GapReason::Count => "ask for more with --last, or narrow the time with --since and --until",
    };
    format!("gap: {what} may be missing {}: {why}\n", escape(&when))
}

/// A date without its fraction, as in `2027-01-04 02:00:00`.
fn seconds(date: &str) -> String {
    date.split('.').next().unwrap_or(date).replace('T', " ")
}

fn span(ms: u64) -> String {
    match ms / 1000 {
        0 => format!("{ms} ms"),
        seconds @ 1..60 => format!("{seconds}.{} s", ms / 100 % 10),
        seconds @ 60..3600 => format!("{} min {} s", seconds / 60, seconds % 60),
        seconds => format!("{} h {} min", seconds / 3600, seconds / 60 % 60),
    }
}
