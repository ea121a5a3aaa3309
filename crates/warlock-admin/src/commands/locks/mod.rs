//! Locks and sessions: looking at them, stepping in, and running a program under one.

mod run;
mod watch;

use std::ffi::OsString;
use std::process::ExitCode;
use std::time::Duration;

use clap::Subcommand;
use serde_json::json;
use warlock_client::{Claim, Client, LockInfo, SessionInfo};

use crate::cli::duration;
use crate::commands::one_that_serves;
use crate::output::Output;
use crate::output::failure::Failure;

const LOCK_EXAMPLES: &str = "\
Examples:
  warlock-admin lock nightly -- ./report.sh           one after the other
  warlock-admin lock nightly --wait 0 -- ./report.sh  not at all while it runs elsewhere
  warlock-admin lock builds --permits 4 -- make       four at a time

Environment of the program:
  WARLOCK_LOCK   the name of the lock
  WARLOCK_TOKEN  its fencing token, greater with every grant

Standard output belongs to the program. With --json, the grant is a line on standard error:
  {\"lock\":\"nightly\",\"token\":1798250000000001}

Exit status:
  that of the program, or 128 and the number of the signal that ended it
  11   others had the lock for all of --wait; the program did not run
  12   the lock was lost, or could not be renewed; the program was stopped
  127  the program cannot be started
  1 to 4 as for every command, before the program runs";

/// What to do about locks.
#[derive(Debug, Subcommand)]
pub(crate) enum LockAction {
    /// Run a program while a lock is held.
    ///
    /// The program has a process group of its own, which gets the signals that this one gets. If
    /// the lock cannot be renewed, the group gets SIGTERM, and a fifth of the TTL later SIGKILL:
    /// before anybody else can have the lock. It gets SIGKILL at once if the lock is taken away,
    /// if warlock-admin is killed, and when the program itself has ended.
    #[command(after_help = LOCK_EXAMPLES)]
    Lock(Wish),
    /// Show who holds locks, and who waits for them.
    Locks {
        /// Only the names that match, such as 'jobs:*'.
        #[arg(default_value = "*")]
        pattern: String,
    },
    /// Show the sessions, and how much each holds.
    Sessions,
    /// Take a lock from all who hold it.
    ///
    /// The next in line gets it at once, perhaps before the old holder has stopped. A lock that
    /// nobody holds is no error; --json tells how many holders have lost it.
    ForceUnlock {
        /// The lock.
        name: String,
        /// Why; every node logs it.
        #[arg(long, value_name = "TEXT")]
        reason: String,
    },
    /// Kill this process group when the input ends or the time that it names has come.
    #[command(hide = true)]
    LockWatch,
}

/// Which program to run under which lock.
#[derive(Debug, clap::Args)]
pub(crate) struct Wish {
    /// The lock.
    name: String,
    /// Together with all others that say so, and with nobody else.
    #[arg(long, conflicts_with = "permits")]
    shared: bool,
    /// As one of at most so many, which all name this number.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    permits: Option<u32>,
    /// Longest wait in line, such as 5m, or 30 for seconds; 0: none [default: for ever].
    #[arg(long, value_name = "TIME", value_parser = wait)]
    wait: Option<Duration>,
    /// How long the lock stays held if this process dies. It outlasts an outage a third as long.
    #[arg(long, value_name = "TIME", default_value = "15s", value_parser = ttl)]
    ttl: Duration,
    /// The program and its arguments.
    #[arg(last = true, required = true)]
    command: Vec<OsString>,
}

/// Does it, and gives the exit status.
pub(crate) async fn act(
    action: &LockAction,
    client: &Client,
    output: &Output,
) -> Result<ExitCode, Failure> {
    match action {
        LockAction::Lock(wish) => return run::run(wish, client, output).await,
        LockAction::LockWatch => return watch::serve().await.map_err(|it| run::not_started(&it)),
        LockAction::Locks { pattern } => {
            show_locks(&one_that_serves(client).await?.locks(pattern).await?, output);
        }
        LockAction::Sessions => {
            show_sessions(&one_that_serves(client).await?.sessions().await?, output);
        }
        LockAction::ForceUnlock { name, reason } => {
            let forced = one_that_serves(client).await?.force(name, reason).await?;
            match (output.json, forced) {
                (true, _) => output.print_json(&json!({ "forced": forced })),
                (false, 0) => {
                    output.print(b"nobody held it: see the names with `warlock-admin locks`\n");
                }
                (false, 1) => output.print(b"taken from its holder\n"),
                (false, _) => output.print(format!("taken from {forced} holders\n").as_bytes()),
            }
        }
    }
    Ok(ExitCode::SUCCESS)
}

fn show_locks(locks: &[LockInfo], output: &Output) {
    if output.json {
        let object = |lock: &LockInfo| {
            let (holders, waiters) = (objects(&lock.holders), objects(&lock.waiters));
            let name = String::from_utf8_lossy(&lock.name);
            json!({ "name": name, "holders": holders, "waiters": waiters })
        };
        return output.print_json(&json!({ "locks": Vec::from_iter(locks.iter().map(object)) }));
    }
    let mut table = output.table(&["LOCK", "STATE", "MODE", "OWNER", "TOKEN", "AGE", "TTL"]);
    for lock in locks {
        for claim in lock.holders.iter().chain(&lock.waiters) {
            table.add_row([
                printable(&String::from_utf8_lossy(&lock.name)),
                if claim.token.is_some() { "holds" } else { "waits" }.to_owned(),
                match claim.permits {
                    None => "shared".to_owned(),
                    Some(1) => "exclusive".to_owned(),
                    Some(count) => format!("{count} permits"),
                },
                printable(&claim.owner),
                claim.token.map_or_else(|| "-".to_owned(), |token| token.to_string()),
                time(claim.age),
                claim.ttl.map_or_else(|| "-".to_owned(), time),
            ]);
        }
    }
    output.print_table(&table);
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
            printable(&session.name),
            held.to_string(),
            (session.claims.len() - held).to_string(),
            time(session.age),
            time(session.ttl),
            time(session.timeout),
        ]);
    }
    output.print_table(&table);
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
            "names": Vec::from_iter(claim.names.iter().map(|name| String::from_utf8_lossy(name))),
        })
    };
    claims.iter().map(object).collect()
}

/// Names come from any client, which is not to command the terminal.
fn printable(text: &str) -> String {
    text.replace(char::is_control, "?")
}

fn time(time: Duration) -> String {
    match time.as_secs() {
        ..60 => format!("{:.1}s", time.as_secs_f64()),
        seconds @ 60..3600 => format!("{}m{:02}s", seconds / 60, seconds % 60),
        seconds => format!("{}h{:02}m", seconds / 3600, seconds / 60 % 60),
    }
}

fn wait(text: &str) -> Result<Duration, String> {
    if matches!(text, "0" | "0s" | "0ms" | "0m") { Ok(Duration::ZERO) } else { duration(text) }
}

fn ttl(text: &str) -> Result<Duration, String> {
    if text.ends_with(|last: char| last.is_ascii_digit()) {
        return Err(format!("it needs a unit: {text}s or {text}ms"));
    }
    let allowed = Duration::from_secs(1)..=warlock_client::limits::SESSION_TTL_MAX;
    let ttl = Some(duration(text)?).filter(|ttl| allowed.contains(ttl));
    ttl.ok_or_else(|| "it is from 1s to a day".to_owned())
}
