//! The commands and options that are known to do the same on every backing Redis.
//!
//! Writes, and everything that a script calls, are executed by all servers, and must be listed
//! here or in the cluster setting `module-commands`. A server may have more than Warlock knows, so
//! whatever is not listed is refused. The lists decide what a log entry does: a change needs a new
//! feature version.

use smallvec::SmallVec;
use warlock_data::base::error::Outcome;
use warlock_data::base::number::parse_double;
use warlock_keyspace::keyspace::scope::Scope;
use warlock_keyspace::keyspace::settings::ModuleCommands;
use warlock_resp::{Request, decimal};

use super::catalog::{BY_CHANCE, Catalog};
use super::rewrite::{NO_ORDER, is_option, option};
use crate::commands::spec::{Class, CommandSpec};

/// Refuses a request that all servers would execute, unless they are known to agree on it.
pub(super) fn admit(
    spec: &CommandSpec,
    request: &Request<'_>,
    is_scripted: bool,
    scope: &Scope<'_>,
) -> Outcome {
    if spec.class == Class::Read && !is_scripted {
        return Ok(());
    }
    let admitted = match spec.is_of_module() {
        true => of_module(spec.name, request, &scope.state().settings.module_commands),
        false => of_server(spec.name, request, is_scripted),
    };
    admitted.map_err(|why| Catalog::refused(spec, &why))
}

/// Whether this command of a module is known to depend on chance, a clock or the server's memory.
pub(super) fn is_random(name: &str) -> bool {
    const RANDOM: &str = "ft._list ft.config ft.cursor ft.debug ft.info ft.profile json.debug \
                          topk.add topk.incrby ts.info vinfo vlinks vrandmember vsim";
    RANDOM.split(' ').any(|it| it == name)
}

pub(crate) fn of_module(
    name: &str,
    request: &Request<'_>,
    allowed: &ModuleCommands,
) -> Result<(), String> {
    let is_allowed = match allowed {
        ModuleCommands::Loaded => !is_random(name),
        ModuleCommands::Named(names) => names.contains(name),
    };
    let is_now = |word: &[u8]| is_option(word, "*");
    let asks_clock = match name {
        "ts.add" | "ts.madd" => request.args().skip(2).step_by(3).any(is_now),
        "ts.incrby" | "ts.decrby" => {
            let mut words = request.args().skip(3).skip_while(|it| !is_option(it, "TIMESTAMP"));
            words.nth(1).is_none_or(is_now)
        }
        _ => false,
    };
    let why = match is_allowed {
        true if asks_clock => "each side server would ask its own clock: give a timestamp",
        true => return Ok(()),
        false if is_random(name) => BY_CHANCE,
        false => NOT_NAMED,
    };
    Err(why.to_owned())
}

pub(crate) fn of_server(
    name: &str,
    request: &Request<'_>,
    is_scripted: bool,
) -> Result<(), String> {
    let options = Syntax::of(name).ok_or(UNKNOWN)?.options_of(request).map_err(|word| {
        let word = word[..word.len().min(SHOWN_LENGTH)].escape_ascii();
        format!("'{word}' is a syntax error, or an option that is not known to be deterministic")
    })?;
    let has = |option| options.contains(&option);
    let shows_order = is_scripted && !has("STORE") && (has("BY") || has("ALPHA"));
    if shows_order { Err(NO_ORDER.to_owned()) } else { Ok(()) }
}

/// Where a command has its options, and which are known.
#[derive(Clone, Copy, Debug)]
struct Syntax {
    start: Start,
    /// `NAME`, `NAME:2` if two words follow it, or `NAME:*` if no option does.
    options: &'static str,
    /// If not 0: the options end at the first number or id, where so many words or more are left.
    operands: usize,
}

#[derive(Clone, Copy, Debug)]
enum Start {
    At(usize),
    /// Behind the keys whose number is at this place.
    BehindKeys(usize),
    /// The same with a value behind each key.
    BehindPairs(usize),
}

impl Syntax {
    /// `None` for a command that is not known to be deterministic.
    fn of(name: &str) -> Option<Self> {
        let at = |place, options| Self { start: Start::At(place), options, operands: 0 };
        let behind_keys =
            |place, options| Self { start: Start::BehindKeys(place), options, operands: 0 };
        Some(match name {
            "bitcount" => at(4, "BIT BYTE"),
            "bitfield" | "bitfield_ro" => at(2, "GET:2 INCRBY:3 OVERFLOW:1 SET:3"),
            "bitop" => at(1, "AND:* ANDOR:* DIFF:* DIFF1:* NOT:* ONE:* OR:* XOR:*"),
            "bitpos" => at(5, "BIT BYTE"),
            "blmpop" | "bzmpop" => behind_keys(2, POP),
            "copy" => at(3, "DB:1 REPLACE"),
            "delex" => at(2, "IFDEQ:1 IFDNE:1 IFEQ:1 IFNE:1"),
            "geoadd" => Self { operands: 3, ..at(2, "CH NX XX") },
            "geodist" => at(5, ""),
            "georadius" | "georadius_ro" => at(6, RADIUS),
            "georadiusbymember" | "georadiusbymember_ro" => at(5, RADIUS),
            "geosearch" => at(2, SEARCH),
            "geosearchstore" => at(3, SEARCH),
            "getex" => at(2, "EX:1 EXAT:1 PERSIST PX:1 PXAT:1"),
            "hexpiretime" | "hgetdel" | "hpersist" | "hpexpiretime" | "hpttl" | "httl" => {
                at(2, "FIELDS:*")
            }
            "increx" => at(2, INCREX),
            "lcs" => at(3, "IDX LEN MINMATCHLEN:1 WITHMATCHLEN"),
            "lmpop" | "zmpop" => behind_keys(1, POP),
            "lpop" | "rpop" | "zpopmax" | "zpopmin" => at(3, ""),
            "lpos" => at(3, "COUNT:1 MAXLEN:1 RANK:1"),
            "msetex" => Self { start: Start::BehindPairs(1), ..at(0, MSETEX) },
            "restore" => at(4, "ABSTTL FREQ:1 IDLETIME:1 REPLACE"),
            "set" => at(3, SET),
            "sintercard" | "zintercard" => behind_keys(1, "LIMIT:1"),
            "sort" | "sort_ro" => at(2, "ALPHA ASC BY:1 DESC GET:1 LIMIT:2 STORE:1"),
            "xackdel" => at(3, DELETION),
            "xadd" => Self { operands: 3, ..at(2, TRIM) },
            "xautoclaim" => at(6, "COUNT:1 JUSTID"),
            "xclaim" => at(6, "FORCE IDLE:1 JUSTID LASTID:1 RETRYCOUNT:1 TIME:1"),
            "xdelex" => at(2, DELETION),
            "xgroup" => at(5, "ENTRIESREAD:1 MKSTREAM"),
            "xnack" => at(3, "FAIL FATAL FORCE IDS RETRYCOUNT:1 SILENT"),
            "xrange" | "xrevrange" => at(4, "COUNT:1"),
            "xread" | "xreadgroup" => at(1, "BLOCK:1 COUNT:1 GROUP:2 NOACK STREAMS:*"),
            "xsetid" => at(3, "ENTRIESADDED:1 MAXDELETEDID:1"),
            "xtrim" => at(2, TRIM),
            "zadd" => Self { operands: 2, ..at(2, "CH GT INCR LT NX XX") },
            "zdiff" | "zinter" | "zunion" => behind_keys(1, ALGEBRA),
            "zdiffstore" | "zinterstore" | "zunionstore" => behind_keys(2, ALGEBRA),
            "zrange" | "zrangebylex" | "zrangebyscore" | "zrevrange" | "zrevrangebylex"
            | "zrevrangebyscore" => at(4, RANGE),
            "zrangestore" => at(5, RANGE),
            "zrank" | "zrevrank" => at(3, "WITHSCORE"),
            _ => return is_without_options(name).then(|| at(usize::MAX, "")),
        })
    }

    /// The options of `request`, or the first word that may be an option and is not known. Numbers
    /// and ids are left for the server to judge.
    fn options_of<'r>(self, request: &Request<'r>) -> Result<Options, &'r [u8]> {
        let behind = |place: usize, width: usize| {
            let keys = request.arg(place).and_then(decimal::parse);
            let keys = keys.and_then(|keys| usize::try_from(keys).ok());
            keys.map_or(usize::MAX, |keys| keys.saturating_mul(width).saturating_add(place + 1))
        };
        let mut place = match self.start {
            Start::At(place) => place,
            Start::BehindKeys(place) => behind(place, 1),
            Start::BehindPairs(place) => behind(place, 2),
        };
        let mut found = Options::new();
        while let Some(word) = request.arg(place)
            && request.len() - place > self.operands
        {
            let spelled = option(word);
            let mut known = self.options.split_terminator(' ');
            let known = known.find_map(|it| {
                let (name, words) = it.split_once(':').unwrap_or((it, "0"));
                (spelled[..] == *name.as_bytes()).then_some((name, words))
            });
            let Some((name, words)) = known else {
                let is_name = word.first().is_some_and(u8::is_ascii_alphabetic);
                match is_name && parse_double(word).is_none() {
                    true => return Err(word),
                    false if self.operands > 0 => break,
                    false => place += 1,
                }
                continue;
            };
            let Ok(words) = words.parse::<usize>() else { break };
            let is_sign = |word: &[u8]| is_option(word, "=") || is_option(word, "~");
            let has_sign =
                matches!(name, "MAXLEN" | "MINID") && request.arg(place + 1).is_some_and(is_sign);
            place += 1 + words + usize::from(has_sign);
            found.extend((!found.contains(&name)).then_some(name));
        }
        Ok(found)
    }
}

type Options = SmallVec<[&'static str; 4]>;

/// Whether the command is deterministic, and has only options that Warlock itself parses, if any.
#[rustfmt::skip]
fn is_without_options(name: &str) -> bool {
    matches!(
        name,
        "append" | "blmove" | "blpop" | "brpop" | "brpoplpush" | "bzpopmax" | "bzpopmin" | "dbsize"
            | "decr" | "decrby" | "del" | "delifeq" | "digest" | "exists" | "expire" | "expireat"
            | "expiretime" | "flushall" | "flushdb" | "geohash" | "geopos" | "get" | "getbit"
            | "getdel" | "getrange" | "getset" | "hdel" | "hexists" | "hget" | "hgetall"
            | "hincrby" | "hincrbyfloat" | "hkeys" | "hlen" | "hmget" | "hmset" | "hset"
            | "hsetnx" | "hstrlen" | "hvals" | "incr" | "incrby" | "incrbyfloat" | "keys"
            | "lindex" | "linsert" | "llen" | "lmove" | "lpush" | "lpushx" | "lrange" | "lrem"
            | "lset" | "ltrim" | "mget" | "move" | "mset" | "msetnx" | "persist" | "pexpire"
            | "pexpireat" | "pexpiretime" | "pfadd" | "pfcount" | "pfmerge" | "psetex" | "pttl"
            | "rename" | "renamenx" | "rpoplpush" | "rpush" | "rpushx" | "sadd" | "scard"
            | "sdiff" | "sdiffstore" | "setbit" | "setex" | "setnx" | "setrange" | "sinter"
            | "sinterstore" | "sismember" | "smembers" | "smismember" | "smove" | "srem"
            | "strlen" | "substr" | "sunion" | "sunionstore" | "swapdb" | "touch" | "ttl"
            | "type" | "unlink" | "xack" | "xdel" | "xlen" | "zcard" | "zcount" | "zincrby"
            | "zlexcount" | "zmscore" | "zrem" | "zremrangebylex" | "zremrangebyrank"
            | "zremrangebyscore" | "zscore"
    )
}

const ALGEBRA: &str = "AGGREGATE COUNT MAX MIN SUM WEIGHTS WITHSCORES";
const DELETION: &str = "ACKED DELREF IDS KEEPREF";
const INCREX: &str =
    "BYFLOAT:1 BYINT:1 ENX EX:1 EXAT:1 LBOUND:1 PERSIST PX:1 PXAT:1 SATURATE UBOUND:1";
const MSETEX: &str = "EX:1 EXAT:1 KEEPTTL NX PX:1 PXAT:1 XX";
const POP: &str = "COUNT:1 LEFT MAX MIN RIGHT";
const RADIUS: &str = "ANY ASC COUNT:1 DESC STORE:1 STOREDIST:1 WITHCOORD WITHDIST WITHHASH";
const RANGE: &str = "BYLEX BYSCORE LIMIT:2 REV WITHSCORES";
const SEARCH: &str = "ANY ASC BYBOX:3 BYPOLYGON BYRADIUS:2 COUNT:1 DESC FROMLONLAT:2 FROMMEMBER:1 \
                      STOREDIST WITHCOORD WITHDIST WITHHASH";
const SET: &str =
    "EX:1 EXAT:1 GET IFDEQ:1 IFDNE:1 IFEQ:1 IFNE:1 KEEPTTL NX PX:1 PXAT:1 SESSION:1 XX";
const TRIM: &str = "ACKED DELREF KEEPREF LIMIT:1 MAXLEN:1 MINID:1 NOMKSTREAM";

/// Bytes of a word that an error repeats.
const SHOWN_LENGTH: usize = 32;

const UNKNOWN: &str = "it is not known to be deterministic";
const NOT_NAMED: &str = "it is not known to be deterministic. If it is, add it to the cluster \
                         setting: CONFIG SET module-commands";
