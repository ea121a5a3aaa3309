//! Writes every kind of state: the random commands of the differential test, and the
//! [samples](super::samples) that random arguments do not produce.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use warlock_resp::Value;
use warlock_store::conformance::{Draw, Words, with_request};
use warlock_store::{COMMANDS, Class, CommandSpec, Flag, Group, lookup};

use super::connection::{Connection, abridged, words};
use super::samples::Holdings;

/// Random commands use the databases below this one.
pub(super) const RANDOM_DBS: usize = 3;

/// Random commands and transactions of one round, in each of those databases.
const DRAWS_PER_DB: usize = 150;

/// Batches of extra draws in each round, for the commands that have not succeeded yet.
const RETRIES_MAX: usize = 10;

/// Commands of the log that cannot succeed here: no script is running when they are applied.
const ALWAYS_REFUSED: [&str; 2] = ["script|kill", "function|kill"];

/// The source of all lasting state.
pub(super) struct Generator {
    pub(super) draw: Draw,
    pub(super) node: Connection,
    /// Rounds completed.
    pub(super) round: usize,
    /// The SHA-1 of every script that the cluster was given.
    pub(super) scripts: Vec<String>,
    pub(super) holdings: Holdings,
    /// The node that should hold a read lease, and the priority of all voters.
    pub(super) placement: Option<(usize, usize)>,
    /// The back end has taken the last quota.
    pub(super) has_quota: bool,
    /// Write commands that have neither succeeded nor been refused by the back end.
    unused: BTreeSet<&'static str>,
}

impl Generator {
    pub(super) fn new(seed: u64, node: SocketAddr) -> Self {
        let leaves = COMMANDS.iter().flat_map(|spec| match spec.subcommands {
            [] => std::slice::from_ref(spec),
            subcommands => subcommands,
        });
        let writes =
            leaves.filter(|spec| spec.class == Class::Write && spec.short_name() != "help");
        let unused = writes.map(|spec| spec.name).filter(|name| !ALWAYS_REFUSED.contains(name));
        Self {
            draw: Draw(seed),
            node: Connection::new(node),
            round: 0,
            scripts: Vec::new(),
            holdings: Holdings::default(),
            placement: None,
            has_quota: false,
            unused: unused.collect(),
        }
    }

    /// Changes the state through the node at `address`. Afterwards it has every lasting kind.
    pub(super) fn write_round(&mut self, address: SocketAddr) {
        self.node = Connection::new(address);
        if self.round == 0 {
            self.start_empty();
        }
        self.write_feeds();
        self.write_objects();
        self.write_values();
        self.write_scripts();
        self.write_locks();
        self.write_calls();
        self.write_etcd();
        self.write_settings();
        self.write_users();
        self.write_placement();
        self.write_quotas();
        self.write_app(address);
        let specs = drawable(|spec| spec.name != "flushall");
        for db in 0..RANDOM_DBS {
            self.node.select(db);
            let items = (0..DRAWS_PER_DB).map(|_| draw_item(&mut self.draw, &specs)).collect();
            self.send_items(items);
        }
        self.draw_unused();
        self.round += 1;
    }

    /// Fails if a write command of the command table has never succeeded.
    pub(super) fn assert_all_commands_used(&self) {
        let unused = &self.unused;
        assert!(unused.is_empty(), "never succeeded: {unused:?}; add them to samples.rs");
    }

    /// Sends a line that must succeed, unless the back end refuses the command.
    #[track_caller]
    pub(super) fn run(&mut self, line: &str) -> Value {
        self.run_all(&[words(line)]).remove(0)
    }

    /// The same for several commands.
    #[track_caller]
    pub(super) fn run_all(&mut self, commands: &[Words]) -> Vec<Value> {
        let replies = self.node.pipeline(commands);
        for (command, reply) in commands.iter().zip(&replies) {
            // A command that is executed twice may fail the second time.
            let is_done = is_accepted(reply) || self.node.was_retried;
            assert!(is_done, "round {}: {}: {reply:?}", self.round, abridged(command));
            self.note_used(command);
        }
        replies
    }

    /// Draws the commands that rarely get valid arguments until they have succeeded.
    fn draw_unused(&mut self) {
        // These make the keys that the others need.
        let writers = drawable(|spec| spec.has_flag(Flag::DenyOom));
        for _ in 0..RETRIES_MAX {
            let is_unused = |spec: &CommandSpec| {
                self.unused.iter().any(|name| name.split('|').next() == Some(spec.name))
            };
            let specs = drawable(is_unused);
            if specs.is_empty() {
                return;
            }
            let choices = [&writers, &specs].into_iter().cycle().take(200);
            let items = choices.map(|specs| draw_item(&mut self.draw, specs)).collect();
            self.send_items(items);
        }
    }

    fn send_items(&mut self, items: Vec<Vec<Words>>) {
        let commands: Vec<Words> = items.iter().flat_map(|item| on_the_wire(item)).collect();
        let mut replies = self.node.pipeline(&commands).into_iter();
        for item in &items {
            let last = replies.by_ref().take(on_the_wire(item).len()).last();
            let results = match &last {
                Some(Value::Array(results)) if item.len() > 1 => results,
                Some(_) | None => last.as_slice(),
            };
            for (command, _) in item.iter().zip(results).filter(|(_, it)| is_accepted(it)) {
                self.note_used(command);
            }
        }
    }

    fn note_used(&mut self, command: &Words) {
        let command: Vec<&[u8]> = command.iter().map(Vec::as_slice).collect();
        // The log does not know the commands of a node, such as `LOCK.COMMIT`.
        let Some(spec) = lookup(command[0]) else { return };
        let spec = with_request(&command, |request| spec.specific(request)).unwrap_or(spec);
        self.unused.remove(spec.name);
    }
}

/// The commands on keys that pass `filter`. Random words are no scripts, tokens or dumps.
pub(super) fn drawable(filter: impl Fn(&CommandSpec) -> bool) -> Vec<&'static CommandSpec> {
    let specs = COMMANDS.iter().filter(|spec| {
        let has_writes = spec.subcommands.iter().chain([*spec]).any(|it| it.class == Class::Write);
        has_writes
            && ![Group::Etcd, Group::Feed, Group::Scripting, Group::Lock, Group::Shared]
                .contains(&spec.group)
    });
    specs.filter(|spec| !spec.name.ends_with("subscribe") && filter(spec)).collect()
}

/// A command or a transaction whose keys outlast the test.
pub(super) fn draw_item(draw: &mut Draw, specs: &[&CommandSpec]) -> Vec<Words> {
    let mut item = draw.commands(specs);
    // As milliseconds, the TTLs that are drawn would end within minutes.
    let ttls = item.iter_mut().flatten().filter(|word| matches!(&word[..], b"100000" | b"200000"));
    ttls.for_each(|ttl| ttl.extend(b"000"));
    item
}

/// The commands that a client sends for a command or a transaction.
pub(super) fn on_the_wire(item: &[Words]) -> Vec<Words> {
    match item {
        [only] => vec![only.clone()],
        all => [&[words("MULTI")], all, &[words("EXEC")]].concat(),
    }
}

fn is_accepted(reply: &Value) -> bool {
    !matches!(reply, Value::Error(error) if !error.starts_with("ERR the back end redis refuses"))
}
