//! The writes of a commit. Each lock protects a string and a list, and a write appends the index of
//! its section to one of them or to both.

use crate::random::Random;

/// The keys of a lock: the string is 0, and the list is 1.
pub(crate) const KEYS: usize = 2;

/// The script of a write. It has no spaces, because they separate arguments. The error that it
/// catches is no failure.
const SCRIPT: &str = "redis.call('append',KEYS[1],ARGV[1]..',')redis.pcall('incr',KEYS[1])\
                      for\ti=1,ARGV[2]+0\tdo\tend\tredis.call('rpush',KEYS[2],ARGV[1])\
                      return\tARGV[3]and\tredis.call('incr',KEYS[2])";

/// A commit, however often it is sent.
#[derive(Clone, Debug)]
pub(crate) struct Section {
    pub(crate) request: usize,
    pub(crate) token: u64,
    pub(crate) writes: Vec<Write>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Write {
    Append,
    Push,
    Script,
    /// A script that needs more than a node tries beside its roles.
    LongScript,
    /// A script that fails after it has written.
    FailingScript,
    BadNumber,
    BadArity,
    UnknownCommand,
    UnknownScript,
}

impl Section {
    /// Draws one to four writes, and for some sections a further one that fails.
    pub(super) fn drawn(request: usize, token: u64, random: &mut Random) -> Self {
        let good = [Write::Append, Write::Append, Write::Push, Write::Script, Write::LongScript];
        let mut writes = Vec::from_iter((0..random.between(1, 4)).map(|_| random.pick(&good)));
        if random.chance(400) {
            writes.insert(random.index(writes.len() + 1), random.pick(&Write::FAILING));
        }
        Self { request, token, writes }
    }

    /// The number of the write that fails, from 1.
    pub(crate) fn failing_write(&self) -> Option<usize> {
        Some(1 + self.writes.iter().position(|write| Write::FAILING.contains(write))?)
    }

    /// How many marks the section leaves in a key if it commits.
    pub(crate) fn marks(&self, key: usize) -> usize {
        let marks = [Write::Append, Write::Push];
        let all = [marks[key], Write::Script, Write::LongScript];
        self.writes.iter().filter(|write| all.contains(write)).count()
    }

    /// The arguments of `LOCK.COMMIT` behind the token.
    pub(super) fn arguments(&self, lock: usize, index: usize) -> String {
        let script = format!("EVAL {SCRIPT} 2 hs{lock} hl{lock} {index}");
        let writes = self.writes.iter().map(|write| {
            let command = match write {
                Write::Append => format!("APPEND hs{lock} {index},"),
                Write::Push => format!("RPUSH hl{lock} {index}"),
                Write::Script => format!("{script} 0"),
                Write::LongScript => format!("{script} 5000"),
                Write::FailingScript => format!("{script} 0 fail"),
                Write::BadNumber => format!("INCRBY hs{lock} x"),
                Write::BadArity => format!("APPEND hs{lock}"),
                Write::UnknownCommand => format!("PREPEND hs{lock} x"),
                Write::UnknownScript => format!("EVALSHA {} 0", "0".repeat(40)),
            };
            format!("WRITE {} {command}", command.split(' ').count())
        });
        writes.collect::<Vec<_>>().join(" ")
    }
}

impl Write {
    const FAILING: [Self; 5] = [
        Self::FailingScript,
        Self::BadNumber,
        Self::BadArity,
        Self::UnknownCommand,
        Self::UnknownScript,
    ];
}

/// The command that reads the marks in a key of a lock.
pub(super) fn read_command(lock: usize, key: usize) -> String {
    if key == 0 { format!("GET hs{lock}") } else { format!("LRANGE hl{lock} 0 -1") }
}
