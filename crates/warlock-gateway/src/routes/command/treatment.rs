//! Which commands may share a connection (G1).
//!
//! Commands on data change no connection, so only the others are named here. A test compares the
//! names with the command table of the node, and fails for a new command that is missing.

/// They change the state of their connection, or take it over. The node takes `POST` for HTTP, and
/// closes the connection.
const REFUSED: &str = "asking auth discard exec hello host: monitor multi post psubscribe psync \
    punsubscribe quit readonly readwrite replconf reset select ssubscribe subscribe sunsubscribe \
    sync unsubscribe unwatch watch etcd.subscribe session.watch";

/// The subcommands of `CLIENT` that set nothing on their own connection.
const OF_CLIENT: &str = "help kill list pause unblock unpause";

/// They may wait for other clients.
const WAITING: &str = "blmove blmpop blpop brpop brpoplpush bzmpop bzpopmax bzpopmin wait waitaof";
const WAITING_WITH_BLOCK: &str = "lock.acquire xread xreadgroup";

/// They may take long, or concern the node.
const ALONE: &str = "acl bgrewriteaof bgsave client cluster command config debug info key.prefix \
    key.range keys lastsave latency lock.force lock.history lock.list lolwut memory migrate module \
    randomkey role save sentinel session.close session.list shutdown slowlog warlock";
const ALONE_WITH_COUNT: &str = "hscan scan sscan zscan";

/// The commands that run another one, each with the number of its arguments, including its name,
/// that precede that command.
const WRAPPERS: [(&str, usize); 3] =
    [("lock.guard", GUARD_LENGTH), ("session.once", 3), ("session.call", SESSION_CALL_LENGTH)];
const GUARD_LENGTH: usize = 3;
pub(super) const SESSION_CALL_LENGTH: usize = 5;

/// How the gateway sends a command of `POST /v1/command`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Treatment {
    /// On a connection that other requests use too.
    Shared,
    /// On a connection that is closed afterwards.
    Alone,
    /// The same, and it counts towards the limit on waits.
    Waiting,
    /// Not at all.
    Refused,
}

impl Treatment {
    /// That of the command with these words.
    pub fn of(words: &[impl AsRef<[u8]>]) -> Self {
        let [name, arguments @ ..] = innermost(words) else { return Self::Refused };
        let has = |option| arguments.iter().any(|it| is_among(it, option));
        let sets_client =
            is_among(name, "client") && !arguments.first().is_none_or(|it| is_among(it, OF_CLIENT));
        let watches =
            is_among(name, "warlock") && arguments.first().is_some_and(|it| is_among(it, "watch"));
        if is_among(name, REFUSED) || sets_client || watches {
            return Self::Refused;
        }
        if is_among(name, WAITING) || (is_among(name, WAITING_WITH_BLOCK) && has("block")) {
            return Self::Waiting;
        }
        let is_alone = is_among(name, ALONE) || (is_among(name, ALONE_WITH_COUNT) && has("count"));
        if is_alone { Self::Alone } else { Self::Shared }
    }
}

/// The command without its wrappers.
pub(super) fn innermost<W: AsRef<[u8]>>(mut words: &[W]) -> &[W] {
    while let Some((_, length)) =
        WRAPPERS.iter().find(|(name, length)| words.len() > *length && is_among(&words[0], name))
    {
        words = &words[*length..];
    }
    words
}

/// The command inside a `LOCK.GUARD`, or else the command itself.
pub(super) fn unguarded<W: AsRef<[u8]>>(words: &[W]) -> &[W] {
    let is_guard = words.len() > GUARD_LENGTH && is_among(&words[0], "lock.guard");
    if is_guard { &words[GUARD_LENGTH..] } else { words }
}

/// Whether `word` is one of the names in a list, in any case.
pub(super) fn is_among(word: impl AsRef<[u8]>, names: &str) -> bool {
    names.split(' ').any(|name| name.as_bytes().eq_ignore_ascii_case(word.as_ref()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_is_judged_without_its_wrappers() {
        for (line, treatment) in [
            ("SET select multi", Treatment::Shared),
            ("XREAD STREAMS s 0", Treatment::Shared),
            ("LOCK.GUARD auth 1 GET k", Treatment::Shared),
            ("LOCK.GUARD a 1", Treatment::Shared),
            ("xread Block 0 STREAMS s 0", Treatment::Waiting),
            ("CLIENT list", Treatment::Alone),
            ("SESSION.ONCE 1 1 BLPOP k 0", Treatment::Waiting),
            ("SeLeCt 1", Treatment::Refused),
            ("CLIENT REPLY OFF", Treatment::Refused),
            ("CLIENT NEWER", Treatment::Refused),
            ("WARLOCK watch *", Treatment::Refused),
            ("SESSION.WATCH 1", Treatment::Refused),
            ("SESSION.CALL 1 2 1 0 SET select multi", Treatment::Shared),
            ("SESSION.CALL 1 2 1 0 EXEC", Treatment::Refused),
            ("SESSION.CALL 1 2 1 0 LOCK.GUARD a 1 SELECT 1", Treatment::Refused),
            ("SESSION.ONCE 1 1 EXEC", Treatment::Refused),
            ("SESSION.ONCE 1 1 lock.guard a 1 SUBSCRIBE c", Treatment::Refused),
        ] {
            assert_eq!(Treatment::of(&line.split(' ').collect::<Vec<_>>()), treatment, "{line}");
        }
    }
}
