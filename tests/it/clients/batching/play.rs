//! Sends the commands of a plan, and records what its clients receive.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hasher as _};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use warlock_resp::Value;
use warlock_tests::{Client, PATIENCE, text};

use super::plan::{Oracle, Plan};
use crate::clients::conversations::await_parked;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Pace {
    OneByOne,
    Pipelined,
}

/// What the clients of a plan have received.
#[derive(Default)]
pub(super) struct Transcript {
    /// Commands with their replies.
    lines: Vec<String>,
    /// How many jobs were taken.
    pub(super) jobs: usize,
    /// From the first command of the pipeline to the last reply of a waiter.
    pub(super) duration: Duration,
}

impl Transcript {
    fn record(&mut self, command: &str, reply: &Value) {
        // It describes the server.
        let reply = if command == "HELLO 3" { String::new() } else { brief(reply) };
        self.jobs += if command.starts_with('!') { reply.matches("job").count() } else { 0 };
        self.lines.push(format!("{command} -> {reply}"));
    }

    /// Tokens and session ids come from the clock, so they are numbered as they first appear.
    fn number_tokens(&mut self) {
        const DIGITS: usize = 16;
        let mut tokens: Vec<String> = Vec::new();
        for line in &mut self.lines {
            for number in line.split(|it: char| !it.is_ascii_digit()) {
                if number.len() == DIGITS && !tokens.iter().any(|it| it == number) {
                    tokens.push(number.to_owned());
                }
            }
            for (index, token) in tokens.iter().enumerate() {
                *line = line.replace(token, &format!("token{index}"));
            }
        }
    }

    /// The lines up to the first that differs, if one does.
    pub(super) fn difference(&self, expected: &Self) -> Option<String> {
        let (seen, expected) = (&self.lines, &expected.lines);
        assert_eq!(seen.len(), expected.len(), "the plan fixes the number of lines");
        let at = seen.iter().zip(expected).position(|(seen, expected)| seen != expected)?;
        Some(format!(
            "{}\nexpected: {}\nreceived: {}",
            seen[..at].join("\n"),
            expected[at],
            seen[at]
        ))
    }
}

pub(super) fn play(plan: &Plan, nodes: &[SocketAddr], pace: Pace) -> Transcript {
    let (mut transcript, mut setup) = (Transcript::default(), Vec::new());
    for command in &plan.setup {
        let reply = Connection::open(plan, nodes[plan.node], &setup).call(command);
        assert!(!matches!(reply, Value::Error(_)), "{plan}\n{command}: {reply:?}");
        setup.push(text(&reply));
    }
    let open = |node: usize| Connection::open(plan, nodes[node], &setup);
    let (mut sender, mut listener) = (open(plan.node), open(plan.listener));
    listener.call("SUBSCRIBE @news");
    let waiters = Vec::from_iter(plan.waiters.iter().map(|(node, command)| {
        let mut waiter = open(*node);
        let id = text(&waiter.call("CLIENT ID"));
        waiter.queue(command);
        waiter.flush();
        await_parked(nodes[*node], &id);
        (waiter, command)
    }));
    let began = Instant::now();
    for commands in plan.pipeline.chunks(if pace == Pace::OneByOne { 1 } else { usize::MAX }) {
        commands.iter().for_each(|command| sender.queue(command));
        sender.flush();
        commands.iter().for_each(|command| transcript.record(command, &sender.receive(command)));
    }
    for (mut waiter, command) in waiters {
        transcript.record(command, &waiter.receive(command));
    }
    transcript.duration = began.elapsed();
    let mut other = open(plan.listener);
    other.call("PUBLISH @news end");
    transcript.record("the subscriber", &listener.messages());
    if plan.tracks {
        // What the pipeline itself has invalidated comes before this message.
        other.call("PUBLISH @written end");
        sender.messages();
        sender.invalidated.clear();
        other.call("MSET @s0 new @s1 new @s2 new");
        other.call("PUBLISH @written end");
        sender.messages();
        transcript.lines.push(format!("invalidated: {:?}", sender.invalidated));
    }
    plan.cleanup.iter().for_each(|command| transcript.record(command, &other.call(command)));
    if plan.oracle == Oracle::SingleNode {
        transcript.number_tokens();
    }
    transcript
}

/// A client that speaks the notation of a plan, and names the plan when it fails.
struct Connection<'p> {
    client: Client,
    plan: &'p Plan,
    /// The replies to the setup.
    setup: &'p [String],
    invalidated: BTreeSet<String>,
}

impl<'p> Connection<'p> {
    fn open(plan: &'p Plan, node: SocketAddr, setup: &'p [String]) -> Self {
        let mut client = Client::connect(node).expect("the server listens");
        client.set_timeout(PATIENCE);
        client.ok(&["SELECT", &plan.db.to_string()]);
        Self { client, plan, setup, invalidated: BTreeSet::new() }
    }

    fn call(&mut self, command: &str) -> Value {
        self.queue(command);
        self.flush();
        self.receive(command)
    }

    fn queue(&mut self, command: &str) {
        let number = |digits: &str| digits.parse::<usize>().expect("a number follows the mark");
        let expand = |word: &str| match (word.strip_prefix('$'), word.split_once('|')) {
            (Some(index), _) => self.setup[number(index)].clone(),
            (None, Some((start, length))) => start.to_owned() + &".".repeat(number(length)),
            (None, None) => word.replace('~', " "),
        };
        let command = self.plan.named(command.trim_start_matches('!'));
        let words = Vec::from_iter(command.split(' ').map(expand));
        self.client.queue(&Vec::from_iter(words.iter().map(String::as_str)));
    }

    fn flush(&mut self) {
        self.client.flush().unwrap_or_else(|lost| panic!("{}\n{lost}", self.plan));
    }

    /// The next reply or message. Invalidations before it are set aside.
    fn receive(&mut self, awaited: &str) -> Value {
        loop {
            match self.client.receive() {
                Ok(Value::Push(parts)) if text(&parts[0]) == "invalidate" => {
                    self.invalidated.insert(text(&parts[1]));
                }
                Ok(reply) => return reply,
                Err(lost) => panic!("{}\n{awaited}: {lost}", self.plan),
            }
        }
    }

    /// The messages before the next that says `end`.
    fn messages(&mut self) -> Value {
        let all = std::iter::repeat_with(|| self.receive("a message"));
        Value::Array(all.take_while(|it| !text(it).ends_with(" end]")).collect())
    }
}

/// A reply with its types. A long string is shown by its start, length and hash.
fn brief(value: &Value) -> String {
    if let Value::Array(all) | Value::Push(all) = value {
        return format!("[{}]", Vec::from_iter(all.iter().map(brief)).join(" "));
    }
    let Value::Bulk(bytes) = value else { return format!("{value:?}") };
    if bytes.len() <= 32 {
        return text(value);
    }
    let mut hasher = DefaultHasher::new();
    hasher.write(bytes);
    format!("{}|{}|{:x}", bytes[..10].escape_ascii(), bytes.len(), hasher.finish() >> 32)
}
