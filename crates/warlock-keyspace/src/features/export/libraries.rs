//! Makes function libraries load in Redis, which lacks the name `server` that Valkey has.

use std::borrow::Cow;

/// Defines `server` in front of a library. Redis has a smaller `redis` while it loads a library
/// than when it calls a function, so each call looks it up again. It has no line break, so errors
/// keep their line numbers.
const PRELUDE: &str = "local server = { SERVER_NAME = 'redis', VALKEY_VERSION = '7.2.5', \
    VALKEY_VERSION_NUM = 0x070205, REDIS_VERSION = redis.REDIS_VERSION, \
    REDIS_VERSION_NUM = redis.REDIS_VERSION_NUM, LOG_DEBUG = 0, LOG_VERBOSE = 1, LOG_NOTICE = 2, \
    LOG_WARNING = 3, REPL_NONE = 0, REPL_AOF = 1, REPL_SLAVE = 2, REPL_REPLICA = 2, REPL_ALL = 3 } \
    do local names = { 'acl_check_cmd', 'call', 'error_reply', 'log', 'pcall', \
    'register_function', 'set_repl', 'setresp', 'sha1hex', 'status_reply' } for place = 1, #names \
    do local name = names[place] server[name] = function(...) return redis[name](...) end end end ";

/// The source that Redis needs for a library.
pub(super) fn for_redis(source: &[u8]) -> Cow<'_, [u8]> {
    let (head, code) = split(source);
    match warlock_lua::compile("", code).is_ok_and(|chunk| chunk.reads_global(b"server")) {
        true => [head, PRELUDE.as_bytes(), code].concat().into(),
        false => source.into(),
    }
}

/// The source of a library without what an export has added to it.
#[must_use]
pub fn library_as_written(source: &[u8]) -> Vec<u8> {
    let (head, code) = split(source);
    [head, code.strip_prefix(PRELUDE.as_bytes()).unwrap_or(code)].concat()
}

/// The line that names the library, and the rest.
fn split(source: &[u8]) -> (&[u8], &[u8]) {
    source.split_at(source.iter().position(|byte| *byte == b'\n').map_or(0, |end| end + 1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_library_that_reads_the_global_server_is_changed() {
        for (code, is_changed) in [
            ("local s = server s.log(1, 'a')", true),
            ("local function f() return server['call']('PING') end", true),
            ("local server = redis server.log(1, 'the server. ') -- server.call", false),
        ] {
            let source = format!("#!lua name=a\n{code}").into_bytes();
            let exported = for_redis(&source);
            assert_eq!(*exported != source, is_changed, "{code}");
            assert_eq!(for_redis(&exported), exported, "a second export adds nothing");
            assert_eq!(library_as_written(&exported), source);
        }
    }
}
