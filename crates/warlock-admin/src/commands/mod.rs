//! What each action asks the node, and how it shows the answer.

mod backup;
pub(crate) mod locks;
pub(crate) mod membership;
pub(crate) mod upgrade;

use std::path::Path;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use clap::CommandFactory;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::json;
use tokio::time::sleep;
use warlock_client::{Client, Command, Error, Options, Value};

use crate::cli::{Action, Arguments};
use crate::cluster::status::{Health, Judged, Members, Node, Status, known};
use crate::cluster::survey::{SETTLING_MAX, brief, survey};
use crate::commands::backup::{backup, verify};
use crate::commands::membership::{Membership, Operator};
use crate::import::import;
use crate::manual::{self, completions};
use crate::output::Output;
use crate::output::failure::{Failure, Kind};
use crate::output::reply;

/// Longest wait for one node to accept a connection: within one question, others have their chance.
const CONNECT_TIMEOUT_MAX: Duration = Duration::from_millis(500);
/// How long one question of `wait-ready` may take.
const READY_QUESTION_MAX: Duration = Duration::from_secs(1);
/// Pause between two questions of `wait-ready`.
const READY_PAUSE: Duration = Duration::from_millis(100);

/// So long `wait-ready` waits for voters that do not answer: the node can do without them.
const COMPANY_MAX: Duration = Duration::from_secs(2);

/// Exit status of `check`: something is wrong with a voter, and yet the node may be stopped.
const DEGRADED: u8 = 5;
/// Exit status of `check`: without the node the cluster would stop.
const NEEDED: u8 = 6;
/// Exit status of `check`, `status` and `backup`: the cluster has no master.
const STOPPED: u8 = 7;
/// Exit status of `check`: the cluster takes no writes, as too few voters can.
const FULL: u8 = 8;

/// Does what the arguments say, and gives the exit status.
pub(crate) async fn run(arguments: &Arguments, output: &Output) -> Result<ExitCode, Failure> {
    let mut options = Options::new(arguments.addr.clone());
    options.name = Some("warlock-admin".to_owned());
    options.call_timeout = arguments.timeout();
    options.connect_timeout = arguments.timeout().min(CONNECT_TIMEOUT_MAX);
    let mut operator = Operator::new(options.clone(), output, arguments.timeout());
    let client = Client::new(options.clone());
    let action = &arguments.action;
    if matches!(action, Action::Leave { .. } | Action::Remove { .. } | Action::Replace { .. }) {
        upgrade::warn_of_removal(options.clone(), output).await;
    }
    match action {
        Action::Join { member, observer } => operator.join(member, *observer).await?,
        Action::Leave { consent } => operator.leave(*consent).await?,
        Action::Remove { node, consent } => {
            operator.change(&["REMOVE".to_owned(), node.to_string()], *consent).await?;
        }
        Action::Replace { old, new, consent } => {
            let words = ["REPLACE".to_owned(), old.to_string(), new.to_string()];
            operator.change(&words, *consent).await?;
        }
        Action::Promote { node, consent } => {
            operator.change(&["PROMOTE".to_owned(), node.to_string()], *consent).await?;
        }
        Action::Readdress { node, peer, consent } => {
            let words = ["READDRESS".to_owned(), node.to_string(), peer.clone()];
            operator.readdress(u64::from(*node), &words, *consent).await?;
            if !output.json {
                let is = if consent.dry_run { "would be" } else { "is" };
                output.print(format!("n{node} {is} reached at {peer}\n").as_bytes());
            }
        }
        Action::Reset => operator.reset().await?,
        Action::TransferMaster { node } => operator.transfer(node.map(u64::from)).await?,
        Action::Status => return status(&client, output).await,
        Action::Check { node } => return check(&client, *node, output).await,
        Action::Members => {
            let status: Status = describe(&client, "STATUS").await?;
            let members = Members { nodes: status.nodes };
            show(output, &members, || members.print(output));
        }
        Action::WaitReady => wait_ready(arguments, &client, output).await?,
        Action::Digest => digest(&client, output).await?,
        Action::Snapshot => snapshot(&client, output).await?,
        Action::Backup { file, overwrite } => {
            if !backup(options, file, *overwrite, output).await? {
                return Ok(ExitCode::from(STOPPED));
            }
        }
        Action::Verify { file } => verify(file, output)?,
        Action::Import(wish) => return import(arguments, wish, output).await,
        Action::Locks(action) => return locks::act(action, &client, output).await,
        Action::Upgrade(action) => upgrade::act(*action, &client, operator, output).await?,
        Action::Version => version(&client, output).await?,
        Action::Exec { command } => exec(&client, command, output).await?,
        Action::Completions { shell } => output.print(&completions(Arguments::command(), *shell)),
        Action::Man { directory } => write_manual(directory)?,
    }
    Ok(ExitCode::SUCCESS)
}

/// Shows the cluster as all nodes see it.
async fn status(client: &Client, output: &Output) -> Result<ExitCode, Failure> {
    let (_, status) = survey(&one_that_serves(client).await?, SETTLING_MAX).await?;
    let health = status.health();
    show(output, &Judged { verdict: status.verdict(), health, status: &status }, || {
        status.print(output);
        let upgrade = upgrade::Progress::of(&status);
        if upgrade.is_pending() {
            output.print(format!("\n{}\n", upgrade.summary()).as_bytes());
        }
    });
    Ok(if health == Health::Stopped { ExitCode::from(STOPPED) } else { ExitCode::SUCCESS })
}

/// One of the nodes that were named: one that serves, if there is one.
pub(crate) async fn one_that_serves(client: &Client) -> Result<Client, Failure> {
    let options = client.options();
    let serves = |status: &Status| status.unready.is_none();
    if options.addresses.len() == 1 || serves(&describe(client, "STATUS").await?) {
        return Ok(client.clone());
    }
    for address in &options.addresses {
        let one = brief(address.clone(), options);
        if describe(&one, "STATUS").await.is_ok_and(|status| serves(&status)) {
            let addresses = vec![address.clone()];
            return Ok(Client::new(Options { addresses, ..options.clone() }));
        }
    }
    Ok(client.clone())
}

/// Says whether the cluster is well, and whether it would go on without a node: the one that is
/// named, or the one that is asked.
async fn check(client: &Client, node: Option<u16>, output: &Output) -> Result<ExitCode, Failure> {
    let asked = describe::<Membership>(client, "MEMBERSHIP").await?.node;
    let (membership, status) = survey(&one_that_serves(client).await?, SETTLING_MAX).await?;
    let node = node.map_or(asked, u64::from);
    if node != asked && status.nodes.iter().all(|known| known.id != node) {
        return Err(Failure {
            kind: Kind::Usage,
            message: format!("n{node} is no member"),
            next: "see who is with `warlock-admin members`",
        });
    }
    let health = status.health();
    // While the membership changes, a majority of the new voters is needed too.
    let can_stop = health != Health::Stopped && !membership.transitional && status.can_spare(node);
    let verdict = status.verdict();
    let object =
        json!({ "health": health, "verdict": verdict, "node": node, "can_stop": can_stop });
    show(output, &object, || {
        let end = match (health, can_stop) {
            (Health::Stopped, _) => String::new(),
            (Health::Healthy | Health::Degraded, true) => {
                format!("if n{node} stops, the cluster goes on\n")
            }
            (Health::Healthy | Health::Degraded, false) => {
                format!("if n{node} stops, the cluster stops\n")
            }
        };
        output.print(format!("{verdict}\n{end}").as_bytes());
    });
    Ok(match health {
        Health::Stopped => ExitCode::from(STOPPED),
        _ if status.shortage(None).is_some() => ExitCode::from(FULL),
        _ if !can_stop => ExitCode::from(NEEDED),
        Health::Degraded => ExitCode::from(DEGRADED),
        Health::Healthy => ExitCode::SUCCESS,
    })
}

fn write_manual(directory: &Path) -> Result<(), Failure> {
    manual::write_pages(Arguments::command(), directory).map_err(|error| Failure {
        kind: Kind::Refused,
        message: format!("cannot write manual pages into {}: {error}", directory.display()),
        next: "name a directory that you may write",
    })
}

/// The object for programs, or the text for people.
fn show(output: &Output, object: &impl Serialize, text: impl FnOnce()) {
    if output.json { output.print_json(object) } else { text() }
}

/// Asks for something that a node describes in JSON.
pub(crate) async fn describe<T: DeserializeOwned>(
    client: &Client,
    what: &str,
) -> Result<T, Failure> {
    let Value::Bulk(text) = ask(client, what).await? else {
        return Err(Failure::not_understood(what));
    };
    serde_json::from_slice(&text).map_err(|_| Failure::not_understood(what))
}

/// Asks something that every Warlock answers.
async fn ask(client: &Client, what: &str) -> Result<Value, Failure> {
    client.call(&warlock(what)).await.map_err(|error| {
        let refused = matches!(error, Error::Server(_));
        let failure = Failure::from(error);
        match refused {
            true => Failure { next: "check that a Warlock of this version runs there", ..failure },
            false => failure,
        }
    })
}

fn warlock(what: &str) -> Command {
    Command::new("WARLOCK").arg(what)
}

async fn wait_ready(
    arguments: &Arguments,
    client: &Client,
    output: &Output,
) -> Result<(), Failure> {
    let began = Instant::now();
    let timeout = arguments.timeout();
    let place = arguments.addr.join(",");
    loop {
        let left = timeout.saturating_sub(began.elapsed());
        let reason = match client.call_within(&warlock("READY"), left.min(READY_QUESTION_MAX)).await
        {
            Ok(Value::Simple(ready)) if ready == "OK" => {
                // It serves, but one that joins is not all there before it has its vote.
                match describe::<Status>(client, "STATUS").await {
                    Ok(Status { unready: None, .. }) => break,
                    Ok(Status { unready: Some(reason), .. }) => reason,
                    Err(failure) => failure.message,
                }
            }
            Ok(_) => return Err(Failure::not_understood("READY")),
            Err(error) => reason(client, error).await?,
        };
        let left = timeout.saturating_sub(began.elapsed());
        if left <= READY_PAUSE {
            output.progress_end();
            return Err(Failure {
                kind: Kind::TimedOut,
                message: format!("{place} is not ready after {timeout:?}: {reason}"),
                next: "look at the log of the node, or give it more time with --timeout",
            });
        }
        output.progress(&format!("waiting for {place}, {} s left: {reason}", left.as_secs()));
        sleep(READY_PAUSE).await;
    }
    // Voters that have just started were not heard yet, and would be said to be missing.
    let left = timeout.saturating_sub(began.elapsed());
    let _ = survey(client, left.min(COMPANY_MAX)).await;
    output.progress_end();
    let waited = u64::try_from(began.elapsed().as_millis()).unwrap_or(u64::MAX);
    let object = json!({ "ready": true, "waited_ms": waited });
    let who = if arguments.addr.len() > 1 { "one of " } else { "" };
    show(output, &object, || output.print(format!("{who}{place} is ready\n").as_bytes()));
    Ok(())
}

/// Why a node is not ready yet; the failure if it never will be.
async fn reason(client: &Client, error: Error) -> Result<String, Failure> {
    match error {
        Error::Connect { .. } => Ok(error.to_string()),
        // The node still hopes for an answer, and knows what it waits for.
        Error::Unknown(text) => Ok(match describe::<Status>(client, "STATUS").await {
            Ok(Status { unready: Some(reason), .. }) => reason,
            Ok(_) | Err(_) => text,
        }),
        Error::Refused(text) => Ok(text),
        Error::Server(_)
        | Error::Protocol(_)
        | Error::Usage(_)
        | Error::Mismatch(_)
        | Error::Lost(_) => Err(error.into()),
    }
}

async fn digest(client: &Client, output: &Output) -> Result<(), Failure> {
    let object = reply::json(&ask(client, "DIGEST").await?);
    let (Some(applied), Some(digest)) = (object["applied"].as_u64(), object["digest"].as_str())
    else {
        return Err(Failure::not_understood("DIGEST"));
    };
    let object = json!({ "applied": applied, "digest": digest });
    show(output, &object, || output.print(format!("s{applied} {digest}\n").as_bytes()));
    Ok(())
}

async fn snapshot(client: &Client, output: &Output) -> Result<(), Failure> {
    ask(client, "SNAPSHOT").await?;
    let object = json!({ "snapshot": "begun" });
    show(output, &object, || output.print(b"the node takes a snapshot\n"));
    Ok(())
}

async fn version(client: &Client, output: &Output) -> Result<(), Failure> {
    let own = env!("CARGO_PKG_VERSION");
    let status: Status = describe(client, "STATUS").await?;
    let nodes = &status.nodes;
    let versions: Vec<_> =
        nodes.iter().map(|node| json!({ "id": node.id, "version": node.version })).collect();
    let object = json!({ "admin": own, "nodes": versions });
    show(output, &object, || {
        let line = |node: &Node| format!("n{} {}\n", node.id, known(node.version.as_ref()));
        let lines: String = nodes.iter().map(line).collect();
        output.print(format!("warlock-admin {own}\n{lines}").as_bytes());
    });
    Ok(())
}

async fn exec(client: &Client, words: &[String], output: &Output) -> Result<(), Failure> {
    let (name, arguments) = words.split_first().expect("clap requires a command");
    // The default address is also that of the Redis which somebody is moving from.
    if let Err(Error::Server(text)) = client.call(&Command::new("WARLOCK").args(["HELP"])).await
        && text.contains("unknown command")
    {
        return Err(Failure {
            kind: Kind::CannotConnect,
            message: "what answers there is no Warlock; nothing was sent to it".to_owned(),
            next: "name a node of the cluster with --addr",
        });
    }
    let value = client.call(&Command::new(name).args(arguments)).await?;
    show(output, &json!({ "reply": reply::json(&value) }), || match output.terminal {
        true => output.print(reply::typed(&value).as_bytes()),
        false => output.print(&reply::raw(&value)),
    });
    Ok(())
}
