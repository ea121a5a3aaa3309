//! Cost of one command: applied in a batch, and read beside the applier.

use std::hint::black_box;

use divan::{AllocProfiler, Bencher};
use warlock_resp::{Protocol, ReplyWriter, RequestSpans};
use warlock_store::conformance::with_request;
use warlock_store::entry::{self, Entries, Head};
use warlock_store::limits::SHARDS;
use warlock_store::{Applier, ReadOutcome, Reader};

#[global_allocator]
static ALLOCATOR: AllocProfiler = AllocProfiler::system();

const NOW_US: u64 = 1_700_000_000_000_000;
const KEYS: u64 = 100_000;
/// Commands of one batch, and reads of one round.
const BATCH: u64 = 50;
/// Batches that differ: each key comes twice.
const ROUNDS: u64 = 2 * KEYS / BATCH;
const VALUE: [u8; 64] = [b'v'; 64];

fn main() {
    divan::main();
}

fn key(number: u64) -> Vec<u8> {
    format!("key:{:012}", number % KEYS).into_bytes()
}

fn filled() -> (Applier, Reader) {
    filled_with(&VALUE)
}

fn filled_with(value: &[u8]) -> (Applier, Reader) {
    let (mut applier, reader) = warlock_store::new(SHARDS);
    let mut out = Vec::new();
    applier.begin_batch(1, NOW_US, 1);
    for number in 0..KEYS {
        with_request(&[b"SET", &key(number), value], |request| {
            applier.apply(
                Head::command(0),
                request,
                &mut ReplyWriter::new(&mut out, Protocol::Resp2),
            );
            out.clear();
        });
    }
    applier.end_batch();
    (applier, reader)
}

fn batch(round: u64, words: impl Fn(u64) -> Vec<Vec<u8>>) -> Vec<u8> {
    let mut batch = Vec::new();
    for number in 0..BATCH {
        let words = words(round * BATCH * 7919 + number * 7919);
        entry::encode(Head::command(0), words.iter().map(Vec::as_slice), &mut batch);
    }
    batch
}

/// Applies batches of [`BATCH`] commands; the time shown is that of a whole batch.
fn bench_batches(bencher: Bencher<'_, '_>, words: impl Fn(u64) -> Vec<Vec<u8>>) {
    let (mut applier, reader) = filled();
    let batches: Vec<_> = (0..ROUNDS).map(|round| batch(round, &words)).collect();
    let mut spans = RequestSpans::default();
    let mut out = Vec::with_capacity(64 * 1024);
    bencher.counter(BATCH).bench_local(|| {
        let slot = reader.next_slot();
        applier.begin_batch(slot, NOW_US, slot);
        let mut entries = Entries::new(&batches[usize::try_from(slot % ROUNDS).expect("small")]);
        while let Some(entry) = entries.next(&mut spans) {
            let (head, request) = entry.expect("encoded above");
            applier.apply(head, &request, &mut ReplyWriter::new(&mut out, Protocol::Resp2));
        }
        applier.end_batch();
        black_box(&out);
        out.clear();
    });
}

#[divan::bench]
fn apply_50_set(bencher: Bencher<'_, '_>) {
    bench_batches(bencher, |number| vec![b"SET".to_vec(), key(number), VALUE.to_vec()]);
}

#[divan::bench]
fn apply_50_set_of_another_length(bencher: Bencher<'_, '_>) {
    bench_batches(bencher, |number| {
        let length = usize::try_from(number % 64).expect("small");
        vec![b"SET".to_vec(), key(number), VALUE[..length].to_vec()]
    });
}

#[divan::bench]
fn apply_50_set_px(bencher: Bencher<'_, '_>) {
    bench_batches(bencher, |number| {
        let words = [&b"SET"[..], &key(number), &VALUE, b"PX", b"30000"];
        words.map(<[u8]>::to_vec).to_vec()
    });
}

/// Each on a key of its own, but for the sorted set, which has all members.
#[divan::bench(args = ["LPUSH", "HSET", "SADD", "ZADD", "XADD"])]
fn apply_50_of_type(bencher: Bencher<'_, '_>, name: &str) {
    bench_batches(bencher, |number| {
        let key = [name.as_bytes(), &key(number)].concat();
        let words: &[&[u8]] = match name {
            "HSET" => &[b"HSET", &key, b"field", &VALUE],
            "XADD" => &[b"XADD", &key, b"*", b"field", &VALUE],
            "ZADD" => &[b"ZADD", b"board", &score(number), &key],
            _ => &[name.as_bytes(), &key, &VALUE],
        };
        words.iter().map(|word| word.to_vec()).collect()
    });
}

fn score(number: u64) -> Vec<u8> {
    (number.wrapping_mul(0x9e37_79b9) % 1_000_000).to_string().into_bytes()
}

/// Takes 25 locks as libraries do, and releases them.
#[divan::bench]
fn apply_50_of_locks_by_script(bencher: Bencher<'_, '_>) {
    const RELEASE: &[u8] = b"if redis.call('get', KEYS[1]) == ARGV[1] then \
                             return redis.call('del', KEYS[1]) end return 0";
    bench_locks(bencher, &[b"SCRIPT", b"LOAD", RELEASE], |name, taken, sha| match taken {
        None => [b"SET", name, b"me", b"NX", b"PX", b"30000"].map(<[u8]>::to_vec).to_vec(),
        Some(_) => [b"EVALSHA", sha, b"1", name, b"me"].map(<[u8]>::to_vec).to_vec(),
    });
}

#[divan::bench]
fn apply_50_of_native_locks(bencher: Bencher<'_, '_>) {
    bench_locks(bencher, &[b"ECHO", b""], |name, taken, _| match taken {
        None => [b"LOCK.ACQUIRE", name, b"me", b"PX", b"30000"].map(<[u8]>::to_vec).to_vec(),
        Some(token) => [b"LOCK.RELEASE", name, token].map(<[u8]>::to_vec).to_vec(),
    });
}

/// The words of a command on the lock of a name: from the reply that took it, if one has, and that
/// to the first command of all.
type Locking = fn(&[u8], Option<&[u8]>, &[u8]) -> Vec<Vec<u8>>;

fn bench_locks(bencher: Bencher<'_, '_>, first: &[&[u8]], words: Locking) {
    let (mut applier, reader) = filled();
    let apply = |applier: &mut Applier, words: &[&[u8]]| {
        let mut out = Vec::new();
        let mut reply = ReplyWriter::new(&mut out, Protocol::Resp2);
        with_request(words, |request| applier.apply(Head::command(0), request, &mut reply));
        let line = out.trim_ascii_end().rsplit(|byte| matches!(byte, b'\n' | b':')).next();
        line.unwrap_or_default().to_vec()
    };
    applier.begin_batch(reader.next_slot(), NOW_US, 1);
    let prepared = apply(&mut applier, first);
    applier.end_batch();
    let names: Vec<_> = (0..BATCH / 2).map(|number| format!("lock:{number}")).collect();
    bencher.counter(BATCH).bench_local(|| {
        applier.begin_batch(reader.next_slot(), NOW_US, 1);
        let mut send = |name: &String, taken: Option<&[u8]>| {
            let words = words(name.as_bytes(), taken, &prepared);
            apply(&mut applier, &words.iter().map(Vec::as_slice).collect::<Vec<_>>())
        };
        let taken: Vec<_> = names.iter().map(|name| send(name, None)).collect();
        for (name, taken) in names.iter().zip(&taken) {
            assert!(matches!(&send(name, Some(taken))[..], b"1" | b"+OK"));
        }
        applier.end_batch();
    });
}

#[divan::bench]
fn apply_50_get(bencher: Bencher<'_, '_>) {
    bench_batches(bencher, |number| vec![b"GET".to_vec(), key(number)]);
}

#[divan::bench]
fn read_50_get(bencher: Bencher<'_, '_>) {
    let (_applier, reader) = filled();
    let batches: Vec<_> =
        (0..64).map(|round| batch(round, |number| vec![b"GET".to_vec(), key(number)])).collect();
    let mut spans = RequestSpans::default();
    let mut out = Vec::with_capacity(64 * 1024);
    let mut round = 0;
    bencher.counter(BATCH).bench_local(|| {
        round += 1;
        let mut entries = Entries::new(&batches[round % 64]);
        while let Some(entry) = entries.next(&mut spans) {
            let (_, request) = entry.expect("encoded above");
            let mut reply = ReplyWriter::new(&mut out, Protocol::Resp2);
            assert_eq!(reader.read(0, &request, NOW_US, &mut reply), ReadOutcome::Done);
        }
        black_box(&out);
        out.clear();
    });
}

#[divan::bench]
fn snapshot_of_100_000_keys(bencher: Bencher<'_, '_>) {
    let (mut applier, _reader) = filled();
    bencher.bench_local(|| applier.snapshot().map(|chunk| chunk.len()).sum::<usize>());
}

/// On a thread of its own, as where a node gets a snapshot, with values of 1 KiB.
#[divan::bench(sample_count = 20)]
fn restore_of_100_000_keys_on_another_thread(bencher: Bencher<'_, '_>) {
    let (mut applier, _reader) = filled_with(&[b'v'; 1024]);
    let chunks: Vec<Vec<u8>> = applier.snapshot().collect();
    let (applier, chunks) = (&applier, &chunks);
    bencher.bench_local(|| {
        let restore = applier.restore();
        let work = || {
            chunks.iter().for_each(|chunk| restore.chunk(chunk).expect("taken above"));
            restore.finish().expect("taken above")
        };
        std::thread::scope(|scope| scope.spawn(work).join().expect("no panic"))
    });
}

#[divan::bench]
fn scan_of_100_000_keys_by_1000(bencher: Bencher<'_, '_>) {
    let (_applier, reader) = filled();
    let mut out = Vec::new();
    bencher.bench_local(|| {
        let words: [&[u8]; 4] = [b"SCAN", b"0", b"COUNT", b"1000"];
        out.clear();
        with_request(&words, |request| {
            let mut reply = ReplyWriter::new(&mut out, Protocol::Resp2);
            black_box(reader.read(0, request, NOW_US, &mut reply))
        })
    });
}
