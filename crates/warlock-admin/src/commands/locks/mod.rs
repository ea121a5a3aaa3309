//! `lock`, `locks`, `history`, `sessions` and `force-unlock`.

mod channel;
mod etcd;
mod family;
mod force;
mod history;
mod hold;
mod holder;
mod legacy;
mod listing;
mod marks;
mod program;
mod run;
mod start;
mod watchdog;

use std::process::ExitCode;
use std::time::Duration;

use serde_json::json;
use warlock_client::{Claim, Client, LockInfo, SessionInfo};
use warlock_resp::text::decode;

use self::listing::Listing;
use crate::cli::LockAction;
use crate::cluster::locks::{Kind, describe_deadlock};
use crate::cluster::survey::ready_node;
use crate::output::failure::Failure;
use crate::output::{Output, render, render_by_first};

pub(super) async fn run(
    action: &LockAction,
    client: &Client,
    output: &Output,
) -> Result<ExitCode, Failure> {
    match action {
        LockAction::Lock(request) => return run::run(request, client, output).await,
        LockAction::LockWatch => {
            return watchdog::serve().await.map_err(|it| run::not_started(&it));
        }
        LockAction::LockStart => {
            return start::become_program().await.map_err(|it| run::not_started(&it));
        }
        LockAction::Locks { pattern } => {
            let client = ready_node(client).await?;
            let listing = Listing::of(&client, pattern, output).await?;
            show_locks(&listing, &marks::list(&client, pattern).await?, output);
        }
        LockAction::History(request) => {
            history::run(request, &ready_node(client).await?, output).await?;
        }
        LockAction::Sessions => show_sessions(&ready_node(client).await?.sessions().await?, output),
        LockAction::ForceUnlock { name, reason, mark: true, .. } => {
            marks::clear(&ready_node(client).await?, name, reason, output).await?;
        }
        LockAction::ForceUnlock { name, reason, token, mark: false, native, etcd } => {
            let kind = etcd.then_some(Kind::Etcd).or(native.then_some(Kind::Native));
            let client = ready_node(client).await?;
            return force::force(&client, (name, kind), (reason, *token), output).await;
        }
    }
    Ok(ExitCode::SUCCESS)
}

fn show_locks(listing: &Listing, marked: &[LockInfo], output: &Output) {
    let Listing { native: locks, etcd: of_etcd, deadlocks } = listing;
    if output.json {
        let object = |lock: &LockInfo| {
            let (holders, waiters) = (objects(&lock.holders), objects(&lock.waiters));
            let name = decode(&lock.name);
            json!({ "name": name, "holders": holders, "waiters": waiters })
        };
        let mut all = json!({ "locks": Vec::from_iter(locks.iter().map(object)) });
        if !of_etcd.is_empty() {
            all["etcd_locks"] = json!(of_etcd);
        }
        if !deadlocks.is_empty() {
            all["deadlocks"] = json!(deadlocks);
        }
        if !marked.is_empty() {
            all["marks"] = marked.iter().filter_map(marks::object).collect();
        }
        return output.print_json(&all);
    }
    let mut table = output.table(&["LOCK", "STATE", "MODE", "OWNER", "TOKEN", "AGE", "TTL"]);
    for lock in locks {
        for claim in lock.holders.iter().chain(&lock.waiters) {
            table.add_row([
                decode(&lock.name),
                if claim.token.is_some() { "holds" } else { "waits" }.to_owned(),
                match claim.permits {
                    None => "shared".to_owned(),
                    Some(1) => "exclusive".to_owned(),
                    Some(count) => format!("{count} permits"),
                },
                claim.owner.clone(),
                claim.token.map_or_else(|| "-".to_owned(), |token| token.to_string()),
                time(claim.age),
                claim.ttl.map_or_else(|| "-".to_owned(), time),
            ]);
        }
    }
    for lock in of_etcd {
        for (place, contender) in [&lock.holder].into_iter().chain(&lock.waiters).enumerate() {
            table.add_row([
                lock.name.clone(),
                if place == 0 { "holds" } else { "waits" }.to_owned(),
                "etcd".to_owned(),
                contender.owner.clone(),
                if place == 0 { contender.revision.to_string() } else { "-".to_owned() },
                contender.age_ms.map_or_else(|| "-".into(), |ms| time(Duration::from_millis(ms))),
                time(Duration::from_millis(contender.ttl_ms)),
            ]);
        }
    }
    marked.iter().filter_map(marks::row).for_each(|row| table.add_row(row));
    output.print_text(&render_by_first(&table, &["TTL", "MODE"]));
    for cycle in deadlocks {
        output.print_text(&format!("{}\n", describe_deadlock(cycle)));
    }
}

fn show_sessions(sessions: &[SessionInfo], output: &Output) {
    if output.json {
        let object = |session: &SessionInfo| {
            json!({
                "id": session.id.0,
                "name": session.name,
                "timeout_ms": session.timeout.as_millis(),
                "age_ms": session.age.as_millis(),
                "ttl_ms": session.ttl.as_millis(),
                "locks": objects(&session.claims),
            })
        };
        let sessions = Vec::from_iter(sessions.iter().map(object));
        return output.print_json(&json!({ "sessions": sessions }));
    }
    let mut table = output.table(&["SESSION", "NAME", "HOLDS", "WAITS", "AGE", "TTL", "TIMEOUT"]);
    for session in sessions {
        let held = session.claims.iter().filter(|claim| claim.token.is_some()).count();
        table.add_row([
            session.id.to_string(),
            session.name.clone(),
            held.to_string(),
            (session.claims.len() - held).to_string(),
            time(session.age),
            time(session.ttl),
            time(session.timeout),
        ]);
    }
    output.print_text(&render(&table));
}

fn objects(claims: &[Claim]) -> Vec<serde_json::Value> {
    let object = |claim: &Claim| {
        json!({
            "owner": claim.owner,
            "token": claim.token.map(|token| token.0),
            "permits": claim.permits,
            "session": claim.session.map(|id| id.0),
            "age_ms": claim.age.as_millis(),
            "ttl_ms": claim.ttl.map(|ttl| ttl.as_millis()),
            "names": Vec::from_iter(claim.names.iter().map(|name| decode(name))),
        })
    };
    claims.iter().map(object).collect()
}

fn time(time: Duration) -> String {
    match time.as_secs() {
        ..60 => format!("{:.1}s", time.as_secs_f64()),
        seconds @ 60..3600 => format!("{}m{:02}s", seconds / 60, seconds % 60),
        seconds => format!("{}h{:02}m", seconds / 3600, seconds / 60 % 60),
    }
}
