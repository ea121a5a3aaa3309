//! What the clients of a round send, drawn from a seed.
//!
//! Commands are written with `; ` between them and spaces between their words. These marks are
//! replaced when a command is drawn:
//!
//! - `^` by 0, 1 or 2, and `#` by a number that rises with each use;
//! - `%` by a value of a random size, and `JOB` by the next job of a queue.
//!
//! These are replaced when it is [sent](super::play):
//!
//! - `@` by the prefix of the plan's keys, channels and locks;
//! - `~` by a space, and `|N` at the end of a word by N bytes;
//! - `$N` by the reply to command N of the setup.
//!
//! A command that begins with `!` takes the jobs in its reply for good.

use std::fmt;

use warlock_tests::chaos::Random;

/// Plans that run at the same time.
pub(super) struct Round {
    pub(super) budget: u64,
    pub(super) plans: Vec<Plan>,
}

/// One pipeline, and the clients that see its effects. No other plan of the round has its keys.
pub(super) struct Plan {
    seed: u64,
    pub(super) oracle: Oracle,
    pub(super) db: u64,
    /// The index of the node that gets the pipeline.
    pub(super) node: usize,
    pub(super) setup: Vec<String>,
    /// Nodes and commands of the clients that block before the pipeline, in this order.
    pub(super) waiters: Vec<(usize, String)>,
    /// The node of a client that subscribes to `@news`.
    pub(super) listener: usize,
    /// The pipeline's connection tracks keys, and reads `@s0` to `@s2` last.
    pub(super) tracks: bool,
    /// It ends the wait of all waiters.
    pub(super) pipeline: Vec<String>,
    /// Leaves nothing of the plan behind.
    pub(super) cleanup: Vec<String>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Oracle {
    Redis,
    SingleNode,
}

/// A kind of queue with its commands.
///
/// A late offer may change which client gets which job. The commands of one queue are chosen so
/// that it cannot change how many jobs are taken.
struct Queue {
    setup: &'static str,
    waits: &'static [&'static str],
    commands: &'static [&'static str],
    /// Takes the jobs that are left.
    drain: &'static str,
    /// Serves at least one waiter, with something that is no job.
    release: &'static str,
}

const DATA: &[&str] = &[
    "SET @s^ %",
    "SET @s^ % GET",
    "MSET @s^ % @s^ %",
    "APPEND @s^ %",
    "GET @s^",
    "MGET @s0 @s1 @s2",
    "GETDEL @s^",
    "GETEX @s^ PERSIST",
    "COPY @s^ @copy REPLACE",
    "INCR @count",
    "RPUSH @list % % %",
    "LPOP @list ^",
    "LRANGE @list -3 -1",
    "LLEN @s^",
    "HSET @hash f^ %",
    "HMGET @hash f0 f1 f2",
    "ZADD @sorted # %",
    "ZPOPMAX @sorted 2",
    "PUBLISH @news %",
    "EVAL for~i=1,^0000~do~end~return~redis.call('INCR',KEYS[1]) 1 @count",
    "EVAL return~{redis.call('GET',KEYS[1]),redis.call('SET',KEYS[1],ARGV[1])} 1 @s^ %",
    "EVAL return~redis.call('PUBLISH',ARGV[1],redis.call('INCR',KEYS[1])) 1 @count @news",
    "EVAL_RO return~redis.call('GET',KEYS[1]) 1 @s^",
];

/// What cannot be wrapped in a transaction or a guard.
const SEQUENCES: &[&str] = &[
    "GET @s0; DEL @s0",
    "GET @copy; UNLINK @copy",
    "RPUSH @list %; BLPOP @none @list 0",
    "BLPOP @none 0.001",
    "WATCH @s^; SET @s^ %; MULTI; INCR @count; GET @s^; EXEC",
    "SET @s^ % GET; WATCH @s^; MULTI; GETDEL @s^; EXEC",
    "MULTI; SET @s^ %; DISCARD",
    "SUBSCRIBE @other; UNSUBSCRIBE @other",
    "ECHO %",
];

const CAPPED_LIST: Queue = Queue {
    setup: "",
    waits: &["!BLPOP @q0 0", "!BRPOP @none @q0 0", "BLMOVE @q0 @done RIGHT LEFT 0"],
    commands: &[
        "LPUSH @q0 JOB; LTRIM @q0 0 ^",
        "RPUSH @q0 JOB JOB JOB; LTRIM @q0 -1 -1",
        "RPUSH @q0 JOB; DEL @q0",
        "RPUSH @q0 JOB; PEXPIRE @q0 0",
        "RPUSH @q0 JOB; RENAME @q0 @q1",
        "RPUSH @q0 JOB; SET @q0 x; UNLINK @q0",
        "RPUSH @q0 JOB; EVAL return~redis.call('DEL',KEYS[1]) 1 @q0",
        "RPUSH @q0 JOB; DEL @done",
        "MULTI; LPUSH @q0 JOB JOB; LTRIM @q0 0 ^; EXEC",
        "LPUSH @q0 JOB",
        "LRANGE @q0 0 -1",
        "LLEN @done",
    ],
    ..LISTS
};

/// No step fills two keys of one waiter, where Redis lets it pass an earlier one: see `BLPOP` in
/// `docs/reference/compatibility.md`.
const LISTS: Queue = Queue {
    setup: "",
    waits: &[
        "!BLPOP @q^ 0",
        "!BRPOP @q^ @q^ 0",
        "!BLMPOP 0 2 @q^ @q^ LEFT COUNT 2",
        "BLMOVE @q^ @done LEFT RIGHT 0",
    ],
    commands: &[
        "LPUSH @q^ JOB",
        "RPUSH @q^ JOB",
        "RPUSH @q^ JOB JOB JOB",
        "RPUSH @done JOB",
        "LLEN @q^",
        "EXISTS @q0 @q1 @q2",
        "LRANGE @q^ 0 -1",
        "LRANGE @done 0 -1",
        "MULTI; RPUSH @q1 JOB; LPUSH @q1 JOB; LLEN @q^; EXEC",
        "RPUSH @q0 JOB; WATCH @q0 @done; MULTI; LLEN @q0; EXEC",
        "EVAL return~redis.call('LPUSH',KEYS[1],ARGV[1]) 1 @q^ JOB",
        "EVAL_RO return~redis.call('LLEN',KEYS[1]) 1 @q^",
    ],
    drain: "MULTI; LRANGE @q0 0 -1; LRANGE @q1 0 -1; LRANGE @q2 0 -1; LRANGE @done 0 -1; \
            DEL @q0 @q1 @q2 @done; !EXEC",
    release: "RPUSH @q0 end; RPUSH @q1 end; RPUSH @q2 end",
};

/// One step fills several keys, and waiters feed each other.
const MOVED_LISTS: Queue = Queue {
    waits: &[
        "!BLPOP @q^ 0",
        "!BLMPOP 0 1 @q^ LEFT COUNT 2",
        "BLMOVE @q^ @done LEFT RIGHT 0",
        "BRPOPLPUSH @q0 @q1 0",
    ],
    commands: &[
        "LPUSH @q^ JOB",
        "RPUSH @q^ JOB JOB JOB",
        "EXISTS @q0 @q1 @q2",
        "LRANGE @q^ 0 -1",
        "LRANGE @done 0 -1",
        "MULTI; RPUSH @q^ JOB; LPUSH @q^ JOB; LLEN @q^; EXEC",
        "RPUSH @q0 JOB; WATCH @q0 @done; MULTI; LLEN @q0; EXEC",
        "EVAL return~redis.call('LPUSH',KEYS[1],ARGV[1]) 1 @q^ JOB",
    ],
    ..LISTS
};

/// A pop may take the surplus before the waiters are served, so all of these jobs are alike.
const POPPED_LISTS: Queue = Queue {
    commands: &[
        "RPUSH @q^ job",
        "LPUSH @q^ job job job",
        "RPUSH @q0 job job; !LPOP @q0",
        "RPUSH @q1 job job job; !RPOP @q1 2",
        "!LPOP @q^",
        "!LMPOP 2 @q^ @q^ RIGHT COUNT 2",
        "LMOVE @q^ @done LEFT LEFT",
        "!EVAL return~redis.call('RPOP',KEYS[1]) 1 @q^",
        "LLEN @q^",
    ],
    ..LISTS
};

const MOVED_AND_POPPED: Queue = Queue { waits: MOVED_LISTS.waits, ..POPPED_LISTS };

const SORTED_SET: Queue = Queue {
    setup: "",
    waits: &["!BZPOPMIN @q0 0", "!BZPOPMAX @none @q0 0", "!BZMPOP 0 1 @q0 MIN"],
    commands: &[
        "ZADD @q0 ^ JOB",
        "ZADD @q0 ^ JOB ^ JOB; ZREMRANGEBYRANK @q0 ^ -1",
        "ZADD @q0 ^ JOB; ZREMRANGEBYSCORE @q0 -inf +inf",
        "ZADD @q0 ^ JOB; ZUNIONSTORE @q0 1 @none",
        "ZRANGE @q0 0 -1",
        "ZCARD @q0",
    ],
    drain: "MULTI; ZRANGE @q0 0 -1; DEL @q0; !EXEC",
    release: "ZADD @q0 0 end#",
};

const STREAM: Queue = Queue {
    setup: "XGROUP CREATE @q0 g 0 MKSTREAM",
    waits: &[
        "!XREADGROUP GROUP g c# COUNT 1 BLOCK 0 STREAMS @q0 >",
        "!XREADGROUP GROUP g c# COUNT 1 BLOCK 0 NOACK STREAMS @q0 >",
        "!XREAD COUNT 1 BLOCK 0 STREAMS @q0 0",
    ],
    commands: &[
        "XADD @q0 # f JOB",
        "XADD @q0 MAXLEN 1 # f JOB",
        "XADD @q0 # f JOB; XTRIM @q0 MAXLEN 0",
        "XPENDING @q0 g",
        "XLEN @q0",
    ],
    drain: "MULTI; XRANGE @q0 - +; XTRIM @q0 MAXLEN 0; !EXEC",
    release: "XADD @q0 # f end",
};

const CLEANUP: &str = "DEL @s0 @s1 @s2 @copy @count @list @hash @sorted @q0 @q1 @q2 @done";

impl Round {
    pub(super) fn draw(seed: u64) -> Self {
        let mut random = Random::new(seed, 0);
        let budget = [1, 1, 30, 1000, 20_000, 300_000][random.index(6)];
        // A flush invalidates the tracked keys of all plans.
        let flushes = random.percent(30);
        let draw = |db| Draw::new(seed, db);
        let lists = [&LISTS, &POPPED_LISTS, &MOVED_LISTS, &MOVED_AND_POPPED];
        let plans = vec![
            draw(1).data(false),
            draw(2).data(!flushes),
            draw(3).queue(&CAPPED_LIST, flushes),
            draw(4).queue(lists[random.index(lists.len())], false),
            draw(5).queue([&SORTED_SET, &STREAM][random.index(2)], false),
            draw(6).locks(),
        ];
        Self { budget, plans }
    }
}

impl Plan {
    /// Gives the names in a command the prefix of this plan.
    pub(super) fn named(&self, command: &str) -> String {
        command.replace('@', &format!("{}:{}:", self.seed, self.db))
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "WARLOCK_SEED={}, plan {}, on n{}", self.seed, self.db, self.node + 1)?;
        self.waiters.iter().try_for_each(|(node, it)| write!(f, "\nwaits on n{}: {it}", node + 1))
    }
}

/// A plan in the making.
struct Draw {
    plan: Plan,
    random: Random,
    serial: u64,
}

impl Draw {
    fn new(seed: u64, db: u64) -> Self {
        let mut random = Random::new(seed, db);
        let plan = Plan {
            seed,
            oracle: Oracle::Redis,
            db,
            node: random.index(3),
            setup: Vec::new(),
            waiters: Vec::new(),
            listener: random.index(3),
            tracks: false,
            pipeline: Vec::new(),
            cleanup: vec![CLEANUP.to_owned()],
        };
        Self { plan, random, serial: 0 }
    }

    fn data(mut self, tracks: bool) -> Plan {
        if tracks {
            self.plan.tracks = true;
            self.send("HELLO 3; CLIENT TRACKING ON; SUBSCRIBE @written");
        }
        for _ in 0..self.random.within(20, 60) {
            match self.random.index(8) {
                0 => {
                    self.send("MULTI");
                    (0..self.random.within(1, 4)).for_each(|_| self.send_any(DATA));
                    self.send("EXEC");
                }
                1 | 2 => self.send_any(SEQUENCES),
                _ => self.send_any(DATA),
            }
        }
        self.send("LRANGE @list 0 -1; HMGET @hash f0 f1 f2; ZRANGE @sorted 0 -1; INCR @count");
        self.send("GET @s0; MGET @s1 @copy; MULTI; GET @s2; INCR @count; EXEC");
        self.plan
    }

    fn queue(mut self, queue: &Queue, flushes: bool) -> Plan {
        self.plan.setup = self.commands(queue.setup);
        for _ in 0..self.random.within(1, 8) {
            let wait = self.any(queue.waits);
            self.wait(wait);
        }
        for _ in 0..self.random.within(4, 16) {
            match self.random.index(8) {
                0 if flushes => self.send("RPUSH @q0 JOB; FLUSHDB"),
                1 => self.send_any(DATA),
                _ => self.send_any(queue.commands),
            }
        }
        self.send(queue.drain);
        (0..self.plan.waiters.len()).for_each(|_| self.send(queue.release));
        self.plan
    }

    /// A lock goes from one waiter to the next, between commands that need a session or a token.
    fn locks(mut self) -> Plan {
        self.plan.oracle = Oracle::SingleNode;
        self.plan.setup = self.commands(
            "SESSION.OPEN 600000; LOCK.ACQUIRE @guard me SESSION $0; \
             LOCK.ACQUIRE @lock owner0 SESSION $0",
        );
        self.plan.cleanup.push("SESSION.CLOSE $0".to_owned());
        let (waiters, mut calls) = (self.random.within(1, 4), 0);
        for owner in 1..=waiters {
            self.wait(&format!("LOCK.ACQUIRE @lock owner{owner} SESSION $0 BLOCK 0"));
        }
        for owner in 0..=waiters {
            for _ in 0..self.random.within(0, 6) {
                let command = self.any(DATA);
                match self.random.index(7) {
                    0 => self.send(&format!("LOCK.GUARD @guard $1 {command}")),
                    1 => self.send(&format!("LOCK.GUARD @lock $2 {command}")),
                    2 => {
                        calls += 1;
                        self.send(&format!("SESSION.ONCE $0 {calls} {command}"));
                        self.plan.pipeline.extend_from_within(self.plan.pipeline.len() - 1..);
                    }
                    3 => self.send("LOCK.CHECK @lock 1"),
                    4 => self.send("LOCK.ACQUIRE @lock late SESSION $0; SESSION.RENEW $0"),
                    5 => self.send("LOCK.ACQUIRE @pool o^ SESSION $0 PERMITS 2"),
                    _ => self.send("LOCK.CANCEL @pool o^"),
                }
            }
            self.send(&format!("LOCK.CANCEL @lock owner{owner}"));
        }
        self.plan
    }

    fn wait(&mut self, template: &str) {
        let waiter = (self.random.index(3), self.command(template));
        self.plan.waiters.push(waiter);
    }

    fn send_any(&mut self, choices: &[&str]) {
        let templates = self.any(choices);
        self.send(templates);
    }

    fn send(&mut self, templates: &str) {
        let commands = self.commands(templates);
        self.plan.pipeline.extend(commands);
    }

    fn any<'c>(&mut self, choices: &[&'c str]) -> &'c str {
        choices[self.random.index(choices.len())]
    }

    fn commands(&mut self, templates: &str) -> Vec<String> {
        templates.split_terminator("; ").map(|it| self.command(it)).collect()
    }

    fn command(&mut self, template: &str) -> String {
        let replace = |mark| {
            self.serial += u64::from(matches!(mark, '#' | '%'));
            match mark {
                '^' => self.random.index(3).to_string(),
                '#' => self.serial.to_string(),
                '%' => {
                    let most = [0, 0, 10, 10, 100, 100, 3000, 3000, 20_000, 150_000];
                    let most = most[self.random.index(most.len())];
                    format!("v{}|{}", self.serial, self.random.within(0, most))
                }
                _ => mark.to_string(),
            }
        };
        template.replace("JOB", "job-%").chars().map(replace).collect()
    }
}
