//! Asks each node once a second. Each has a task of its own, so one that hangs delays nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::Deserialize;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};
use warlock_client::{Client, Command, Error, FromValue, Options};
use warlock_errors::ErrorCode;
use warlock_node::statistics::report::Report;

use super::model::{Event, LockTotals, Model};
use crate::cluster::distance::Distance;
use crate::cluster::locks::{BOTH_KINDS, Lock, LockId, lacks_option};
use crate::cluster::query::{describe, parse, warlock};
use crate::output::failure::Failure;

const PERIOD: Duration = Duration::from_secs(1);

/// The period while a node knows no master, so that its successor is shown at once.
const HASTE: Duration = Duration::from_millis(200);

/// How long a node on the LAN has to answer.
const ANSWER_MAX: Duration = Duration::from_secs(2);

/// The most locks that are fetched, and the most pages in which they are looked for.
pub(super) const LOCKS_MAX: usize = 100;
const PAGES_MAX: usize = 10;

/// The reply to `WARLOCK OVERVIEW`.
#[derive(Debug, Deserialize)]
pub(super) struct Overview {
    pub(super) node: u16,
    /// It is parsed for each sample, because a survey consumes it.
    pub(super) status: serde_json::Value,
    pub(super) reports: BTreeMap<u16, Report>,
    pub(super) locks: Option<LockTotals>,
    pub(super) events: Vec<Event>,
}

impl Overview {
    pub(super) fn master(&self) -> Option<u16> {
        self.status["master"].as_u64()?.try_into().ok()
    }
}

/// What one node has answered.
#[derive(Debug)]
pub(super) struct Answer {
    pub(super) at: Instant,
    pub(super) overview: Overview,
    /// Calls per second of each command, from the second answer on.
    pub(super) commands: Option<BTreeMap<String, f64>>,
}

/// Which locks the user wants to see.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Question {
    /// A part of their names.
    pub(super) filter: String,
    /// The one whose queue is shown.
    pub(super) open: Option<LockId>,
}

#[derive(Debug)]
pub(super) enum Update {
    Node(Box<Answer>),
    /// The locks for a [`Question`], or why there are none.
    Locks(Result<Vec<Lock>, String>),
}

/// The tasks that ask.
pub(super) struct Pollers {
    client: Client,
    tasks: JoinSet<()>,
    addresses: BTreeSet<String>,
    sender: mpsc::Sender<Update>,
    updates: mpsc::Receiver<Update>,
    question: watch::Sender<Question>,
}

/// The first answer, whose failure ends the program.
pub(super) async fn first(client: &Client) -> Result<Answer, Failure> {
    Ok(Answer { overview: describe(client, "OVERVIEW").await?, at: Instant::now(), commands: None })
}

impl Pollers {
    /// Begins with the addresses of `client`: those that the members advertise may be out of reach.
    pub(super) fn start(client: &Client) -> Self {
        let ((sender, updates), (question, asked)) =
            (mpsc::channel(16), watch::channel(Question::default()));
        let mut tasks = JoinSet::new();
        tasks.spawn(poll_locks(client.clone().with_discovery(true), asked, sender.clone()));
        let addresses = BTreeSet::new();
        let mut pollers =
            Self { client: client.clone(), tasks, addresses, sender, updates, question };
        client.options().addresses.iter().for_each(|address| pollers.add(address));
        pollers
    }

    /// Asks the members that are new in `model` too.
    pub(super) fn follow(&mut self, model: &Model) {
        model.addresses().iter().for_each(|address| self.add(address));
    }

    pub(super) fn ask(&self, question: Question) {
        self.question.send_replace(question);
    }

    pub(super) async fn next(&mut self) -> Option<Update> {
        self.updates.recv().await
    }

    fn add(&mut self, address: &str) {
        if self.addresses.insert(address.to_owned()) {
            let options =
                Options { addresses: vec![address.to_owned()], ..self.client.options().clone() };
            let client = self.client.with_options(options).with_discovery(false);
            self.tasks.spawn(poll_node(client, self.sender.clone()));
        }
    }
}

async fn poll_node(client: Client, updates: mpsc::Sender<Update>) {
    let mut last: Option<(u16, Instant, BTreeMap<String, u64>)> = None;
    loop {
        let (began, patience) = (Instant::now(), Distance::of(&client).extend(ANSWER_MAX));
        let reply = client.call_within(&warlock("OVERVIEW"), patience).await;
        let Some(overview) = reply.ok().and_then(|it| parse::<Overview>(&it, "OVERVIEW").ok())
        else {
            sleep_until(began + PERIOD).await;
            continue;
        };
        let (at, has_master) = (Instant::now(), !overview.status["master"].is_null());
        // Without a master, `INFO` may wait for one.
        let calls = if has_master {
            calls(&client, PERIOD.max(4 * client.round_trip())).await
        } else {
            None
        };
        let before = last.as_ref().filter(|(node, ..)| *node == overview.node);
        let commands = before.zip(calls.as_ref()).map(|((_, then, before), calls)| {
            let rate = |(name, count): (&String, &u64)| {
                let more = count.saturating_sub(before.get(name).copied().unwrap_or(0));
                (name.clone(), more as f64 / (at - *then).as_secs_f64())
            };
            calls.iter().map(rate).collect()
        });
        last = calls.map(|calls| (overview.node, at, calls));
        if updates.send(Update::Node(Box::new(Answer { at, overview, commands }))).await.is_err() {
            return;
        }
        sleep_until(began + if has_master { PERIOD } else { HASTE }).await;
    }
}

/// How often the node's clients have sent each command.
async fn calls(client: &Client, patience: Duration) -> Option<BTreeMap<String, u64>> {
    let reply = client.call_within(&Command::new("INFO").arg("commandstats"), patience).await;
    let text = String::from_value(reply.ok()?).ok()?;
    let count = |line: &str| {
        let (name, rest) = line.strip_prefix("cmdstat_")?.split_once(":calls=")?;
        Some((name.to_owned(), rest.split(',').next()?.parse().ok()?))
    };
    Some(text.lines().filter_map(count).collect())
}

async fn poll_locks(
    client: Client,
    mut asked: watch::Receiver<Question>,
    updates: mpsc::Sender<Update>,
) {
    loop {
        let (began, question) = (Instant::now(), asked.borrow_and_update().clone());
        let locks = locks(&client, &question).await.map_err(Failure::from).map_err(|failure| {
            let is_late = failure.code == ErrorCode::Unknown;
            if is_late { "no reply in time".to_owned() } else { failure.message }
        });
        if !asked.has_changed().unwrap_or(false)
            && updates.send(Update::Locks(locks)).await.is_err()
        {
            return;
        }
        tokio::select! {
            () = sleep_until(began + PERIOD) => {}
            Ok(()) = asked.changed() => {}
        }
    }
}

async fn locks(client: &Client, question: &Question) -> Result<Vec<Lock>, Error> {
    if let Some(id) = &question.open {
        return Ok(vec![ask(client, id.queue(), &["WITHCHAIN"]).await?]);
    }
    let escaped: String = question.filter.chars().flat_map(|it| ['\\', it]).collect();
    let (pattern, count) = (format!("*{escaped}*"), LOCKS_MAX.to_string());
    let (mut cursor, mut all) = ("0".to_owned(), Vec::new());
    for _ in 0..PAGES_MAX {
        let words = [&cursor, "WAITING", "WITHINFO", "MATCH", &pattern, "COUNT", &count];
        let (next, rows): (String, Vec<Lock>) =
            ask(client, Command::new("LOCK.SCAN").args(words), &BOTH_KINDS).await?;
        all.extend(rows);
        if next == "0" || all.len() >= LOCKS_MAX {
            break;
        }
        cursor = next;
    }
    all.truncate(LOCKS_MAX);
    Ok(all)
}

/// Sends a command with `options`, or without them to a cluster that lacks them.
async fn ask<T: FromValue>(
    client: &Client,
    command: Command,
    options: &[&str],
) -> Result<T, Error> {
    let patience = Distance::of(client).extend(ANSWER_MAX);
    T::from_value(match client.call_within(&command.clone().args(options), patience).await {
        Err(error) if lacks_option(&error) => client.call_within(&command, patience).await?,
        reply => reply?,
    })
}
