//! Compares the forecast of every command with what it really changes and reads. A read that does
//! not wait for a pending batch must get the same reply before and after that batch.

use warlock_resp::{Protocol, ReplyWriter};
use warlock_store::conformance::{Draw, Words, with_request};
use warlock_store::entry::{Entries, User};
use warlock_store::{
    Applier, Class, Directive, FEATURE_VERSION, Forecast, Lookups, Pending, ReadOutcome, Reader,
};
use warlock_support::needs;
use warlock_support::seeds::seed;

use super::backing;
use super::node::{Log, Node};
use super::workload::{self, Client, HEAD, Wrapper, encode, slices, words};

/// The name of the only part of a long command.
const PART: &[u8] = b"part";

/// The replies of these reads depend on chance or on a clock, so only their types are compared.
const UNSTEADY: &[&str] =
    &["hrandfield", "object", "randomkey", "srandmember", "xinfo", "xpending", "zrandmember"];

/// Writes to the state beside the keys.
const BESIDE_KEYS: &[&str] = &[
    "SESSION.RENEW ID",
    "SESSION.CLOSE ID",
    "SESSION.OPEN 1000",
    "LOCK.RELEASE held TOKEN",
    "LOCK.CANCEL queued waiter",
    "LOCK.ACQUIRE free me PX 100",
    "SUBSCRIBE a0",
    "FEED.DROP stream3",
    "SWAPDB 0 1",
];

/// The holder of a read lease.
struct Holder {
    node: Node,
    forecast: Forecast,
    /// How many reads were answered beside a pending batch.
    answered: usize,
}

impl Holder {
    fn new(store: (Applier, Reader)) -> Self {
        let forecast = Forecast::new(store.1.clone(), PART.len());
        Self { node: Node::of_client(store), forecast, answered: 0 }
    }

    /// Restores the data, and lets enough time pass for a renewal to show in seconds.
    fn reset(&mut self) -> Client {
        workload::fill(&mut self.node);
        let client = Client::new(&mut self.node, User::ANONYMOUS);
        self.node.replica.log_time_us += 2_000_000;
        self.node.apply(&[]);
        client
    }

    fn check(&mut self, entry: &[u8], reads: &[Words]) {
        self.announce(entry);
        self.compare_around(entry, reads);
    }

    /// The same for a command that enters the log in parts.
    fn check_long(&mut self, entry: &[u8], reads: &[Words]) {
        self.node.replica.batch(|applier| applier.keep_part(PART, entry));
        let mut directive = Vec::new();
        Directive::Run(PART).encode(&mut directive);
        self.announce(&directive);
        self.compare_around(entry, reads);
        self.node.replica.batch(|applier| drop(applier.take_parts([PART].into_iter())));
    }

    fn announce(&mut self, entry: &[u8]) {
        let replica = &self.node.replica;
        let batch = Pending {
            slot: replica.reader.next_slot(),
            log_time_us: replica.log_time_us,
            date_ahead_us: 0,
            feature_version: FEATURE_VERSION,
        };
        self.forecast.add(batch, [Entries::new(entry)].into_iter(), Some(&replica.applier));
    }

    /// Applies the pending entry, and repeats the reads that did not wait for it.
    fn compare_around(&mut self, entry: &[u8], reads: &[Words]) {
        let before = self.answer(reads.iter());
        self.node.apply(entry);
        self.forecast.settle(&self.node.replica.applier);
        let after = self.answer(before.iter().map(|(read, _)| *read));
        assert_eq!(before.len(), after.len(), "{}", entry.escape_ascii());
        for ((read, before), (_, after)) in before.iter().zip(&after) {
            // A backing Redis reorders its keys while it resizes its table.
            let is_reordered = self.node.replica.reader.backend().is_remote()
                && matches!(&read[0][..], b"keys" | b"scan");
            let is_unsteady =
                || is_reordered || UNSTEADY.iter().any(|name| name.as_bytes() == read[0]);
            // It also reorders the elements of one value.
            let has_same_elements = || {
                self.node.replica.reader.backend().is_remote()
                    && matches!(&read[0][..], b"hscan" | b"sscan" | b"zscan")
                    && sorted_lines(before) == sorted_lines(after)
            };
            assert!(
                before == after || has_same_elements() || (is_unsteady() && before[0] == after[0]),
                "{} did not wait for {}, which changed {} to {}",
                read.join(&b' ').escape_ascii(),
                entry.escape_ascii(),
                before.escape_ascii(),
                after.escape_ascii(),
            );
        }
        self.answered += before.len();
    }

    /// The reads that a node answers at once, with their replies.
    fn answer<'r>(&self, reads: impl Iterator<Item = &'r Words>) -> Vec<(&'r Words, Vec<u8>)> {
        let reader = &self.node.replica.reader;
        let now_us = self.node.replica.log_time_us;
        let mut answered = Vec::new();
        let mut proxied = Vec::new();
        for read in reads {
            with_request(&slices(read), |request| {
                let spec = reader.check(request).unwrap();
                let outlook = reader.outlook(u64::MAX);
                let is_proxied = reader.remote().is_some_and(|it| it.may_answer(spec, 0, now_us));
                let (by_words, by_lookups) = match is_proxied || spec.is_listing() {
                    true => (outlook.as_ref(), None),
                    false => (None, outlook.as_ref()),
                };
                by_words.inspect(|outlook| reader.judge_words(spec, *request, outlook));
                if by_words.is_some_and(|outlook| outlook.awaited().is_some()) {
                    return;
                }
                if is_proxied {
                    return proxied.push(read);
                }
                let mut out = Vec::new();
                let reply = &mut ReplyWriter::new(&mut out, Protocol::Resp2);
                let asker = (User::ANONYMOUS, 0);
                let lookups = &mut Lookups::default();
                let outcome =
                    reader.read_beside(spec, asker, request, (now_us, by_lookups), reply, lookups);
                answered.extend((outcome == ReadOutcome::Done).then_some((read, out)));
            });
        }
        if !proxied.is_empty() {
            let entries: Vec<u8> = proxied.iter().flat_map(|read| encode(HEAD, read)).collect();
            let mut reads = proxied.into_iter();
            reader
                .remote()
                .expect("the backend is redis")
                .answer(&entries, now_us, |it| answered.push((reads.next().unwrap(), it.into())));
        }
        answered
    }
}

/// Reads that together show every key, deadline and lock.
fn whole_state() -> Vec<Words> {
    let keys = workload::keys().chain(["after".to_owned(), "seen".to_owned()]);
    let keys = keys.flat_map(|key| [format!("DUMP {key}"), format!("PEXPIRETIME {key}")]);
    let locks = ["held", "queued", "free", "second"].map(|name| format!("LOCK.INFO {name}"));
    keys.chain(locks).map(|line| words(&line)).collect()
}

/// Checks a write in each of `wrappers`, and as a long command.
fn check_write(holder: &mut Holder, wrappers: &[Wrapper], mut write: impl FnMut(&Client) -> Words) {
    let reads = whole_state();
    for &wrapper in wrappers {
        let client = holder.reset();
        let entry = client.wrap(&mut holder.node, wrapper, &write(&client));
        holder.check(&entry, &reads);
    }
    let entry = encode(HEAD, &write(&holder.reset()));
    holder.check_long(&entry, &reads);
}

fn check_all_writes(store: (Applier, Reader), wrappers: &[Wrapper]) {
    let mut draw = Draw(seed(1));
    let commands = workload::commands(&store.1);
    let mut holder = Holder::new(store);
    for spec in commands.into_iter().filter(|spec| spec.class == Class::Write) {
        let mut is_fitting = false;
        check_write(&mut holder, wrappers, |client| {
            is_fitting = !is_fitting;
            let fitting = client.fitting(spec).filter(|_| is_fitting);
            fitting.unwrap_or_else(|| workload::request(spec, &mut draw))
        });
    }
    assert!(holder.answered > 10_000, "only {} reads did not wait", holder.answered);
}

/// Checks all reads against a change of each key, and of each other part of the state.
fn check_all_reads(store: (Applier, Reader)) {
    let mut draw = Draw(seed(1));
    let mut commands = workload::commands(&store.1);
    commands.retain(|spec| spec.class == Class::Read);
    let drawn: Vec<Words> =
        commands.repeat(4).iter().map(|spec| workload::request(spec, &mut draw)).collect();
    let mut holder = Holder::new(store);
    let of_keys = workload::keys().map(|key| format!("SET {key} other"));
    for write in of_keys.chain(BESIDE_KEYS.iter().map(|line| (*line).to_owned())) {
        let client = holder.reset();
        let mut reads = drawn.clone();
        reads.extend(commands.iter().filter_map(|spec| client.fitting(spec)));
        holder.check(&encode(HEAD, &client.words(&write)), &reads);
    }
    assert!(holder.answered > 10_000, "only {} reads did not wait", holder.answered);
}

#[test]
fn every_write_marks_what_it_changes() {
    check_all_writes(crate::small(), &Wrapper::ALL);
}

#[test]
fn every_write_marks_what_it_changes_in_a_backing_redis() {
    needs!("redis-server");
    check_all_writes(backing::plain(), &[Wrapper::Alone, Wrapper::OnceTransaction]);
}

#[test]
fn every_read_waits_for_what_it_reads() {
    check_all_reads(crate::small());
}

#[test]
fn every_read_waits_for_what_it_reads_in_a_backing_redis() {
    needs!("redis-server");
    check_all_reads(backing::plain());
}

#[test]
fn reads_wait_for_the_keys_that_a_module_does_not_declare() {
    needs!("redis-server");
    let mut holder = Holder::new(backing::with_quirks());
    workload::allow_quirks(&mut holder.node);
    check_write(&mut holder, &Wrapper::ALL, |_| words("QUIRK.WRITE key regular"));
    assert_eq!(workload::run(&mut holder.node, "GET string0"), "$1\r\n6\r\n");
    holder.check(&encode(HEAD, &words("INCR string0")), &[words("QUIRK.READ key hidden")]);
}

#[test]
fn reads_wait_for_the_keys_that_a_module_changes_after_an_ordinary_write() {
    needs!("redis-server");
    let mut holder = Holder::new(backing::with_trigger());
    check_write(&mut holder, &[Wrapper::Alone], |_| words("RPUSH list3 v"));
    assert_eq!(workload::run(&mut holder.node, "GET string1"), "$1\r\n6\r\n");
}

fn sorted_lines(reply: &[u8]) -> Vec<&[u8]> {
    let mut lines = Vec::from_iter(reply.split(|byte| *byte == b'\n'));
    lines.sort_unstable();
    lines
}
