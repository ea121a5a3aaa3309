//! The jobs whose work is counted.

/// What a group of clients does. In a line, `@` stands for the prefix of the group, `#` for the
/// number of a client, and `+` for the next number. A line without `#` is sent once.
#[derive(Debug)]
pub(super) struct Job {
    pub(super) name: &'static str,
    /// The data that exists at the start.
    pub(super) prepares: &'static [&'static str],
    /// What each client sends in order to wait or listen. A wait ends after ten seconds.
    pub(super) waits: &'static str,
    /// What the producers send.
    pub(super) feeds: &'static [&'static str],
    /// A postponed push stores the keys to which clients would move its element, up to a limit.
    /// Pushes of many connections therefore need more than linear work.
    pub(super) stores_targets: bool,
}

const fn job(name: &'static str, waits: &'static str, feeds: &'static [&'static str]) -> Job {
    Job { name, prepares: &[], waits, feeds, stores_targets: false }
}

impl Job {
    const fn after(self, prepares: &'static [&'static str]) -> Self {
        Self { prepares, ..self }
    }

    const fn storing_targets(self) -> Self {
        Self { stores_targets: true, ..self }
    }
}

const PUSHES: &[&str] = &["LPUSH @# job"];
const CHAIN: &str = "BLMOVE @# @+ LEFT RIGHT 10";
const HOLDS: &[&str] = &["LOCK.ACQUIRE @lock first PX 60000"];

pub(super) const JOBS: &[Job] = &[
    job("own lists", "BRPOP @# 10", PUSHES),
    job("one list", "BRPOP @all 10", &["LPUSH @all #"]),
    job("own and common list", "BRPOP @# @all 10", PUSHES),
    job("common and own list", "BLMPOP 10 2 @all @# LEFT COUNT 2", PUSHES),
    job("both lists filled", "BRPOP @# @all 10", &["LPUSH @# job", "LPUSH @all job"]),
    job("own and common sorted set", "BZPOPMIN @# @all 10", &["ZADD @# 1 job"]),
    job("ring of lists", "BLPOP @# @+ 10", PUSHES),
    job("moves to one list", "BLMOVE @# @all LEFT RIGHT 10", PUSHES),
    job("moves from one list", "BLMOVE @all @# LEFT RIGHT 10", &["LPUSH @all #"]).storing_targets(),
    job("full chain of moves", CHAIN, PUSHES).storing_targets(),
    job("one element in a chain", CHAIN, &["LPUSH @0 job"]),
    job("readers of a stream", "XREAD BLOCK 10000 STREAMS @all 0", &["XADD @all * f v"]),
    job("one group", "XREADGROUP GROUP g c# BLOCK 10000 STREAMS @all >", &["XADD @all * f #"])
        .after(&["XGROUP CREATE @all g $ MKSTREAM"]),
    job("many groups", "XREADGROUP GROUP g# c BLOCK 10000 STREAMS @all >", &["XADD @all * f v"])
        .after(&["XGROUP CREATE @all g# $ MKSTREAM"]),
    job(
        "own and common stream",
        "XREADGROUP GROUP g c# BLOCK 10000 STREAMS @# @all > >",
        &["XADD @# * f v"],
    )
    .after(&["XGROUP CREATE @all g $ MKSTREAM", "XGROUP CREATE @# g $ MKSTREAM"]),
    job(
        "own locks",
        "LOCK.ACQUIRE @# next PX 60000 BLOCK 10000",
        &["LOCK.FORCE @# test", "LOCK.ACQUIRE @free# other PX 60000"],
    )
    .after(&["LOCK.ACQUIRE @# first PX 60000"]),
    job(
        "one lock",
        "LOCK.ACQUIRE @lock c# PX 60000 BLOCK 10000",
        &["LOCK.FORCE @lock test", "LOCK.ACQUIRE @lock other# PX 60000"],
    )
    .after(HOLDS),
    job(
        "shared lock",
        "LOCK.ACQUIRE @lock c# PX 60000 SHARED BLOCK 10000",
        &["LOCK.FORCE @lock test"],
    )
    .after(HOLDS),
    job("keys", "SET @# old PX 10000", &["GETSET @# new", "RENAME @# @new#"]),
    job("own channels", "SUBSCRIBE @#", &["PUBLISH @# news"]),
    job("one channel", "SUBSCRIBE @all", &["PUBLISH @all news"]),
    job("patterns", "PSUBSCRIBE @#:*", &["PUBLISH @#:topic news"]),
    job("tracking", "TRACK", &["SET @# new"]),
    job("own watches", "WATCH @#", &["SET @# new"]),
    job("one watched key", "WATCH @all", &["SET @all #"]),
];

/// The lines for this many clients, client by client.
pub(super) fn expand(lines: &[&str], prefix: &str, clients: usize) -> Vec<String> {
    let of_client = |number: usize| {
        let sent = lines.iter().filter(move |line| number == 0 || line.contains('#'));
        sent.map(move |line| fill(line, prefix, number))
    };
    (0..clients).flat_map(of_client).collect()
}

pub(super) fn fill(line: &str, prefix: &str, number: usize) -> String {
    let line = line.replace('@', prefix).replace('#', &number.to_string());
    line.replace('+', &(number + 1).to_string())
}
