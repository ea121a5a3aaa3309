//! State that random arguments do not produce. A new kind of state gets a sample here.

use std::net::SocketAddr;
use std::ops::Range;
use std::time::{SystemTime, UNIX_EPOCH};

use warlock_resp::Value;
use warlock_store::Settings;
use warlock_tests::text;

use super::connection::{Connection, words, words_with};
use super::dump::bytes;
use super::generator::{Generator, RANDOM_DBS};

/// No random command reaches this database.
const SAMPLE_DB: usize = RANDOM_DBS;

/// A TTL that outlasts the test, in milliseconds.
const DAY_MS: usize = 24 * 60 * 60 * 1000;

/// The locks and sessions that the last round left for the next one.
#[derive(Default)]
pub(super) struct Holdings {
    /// The session, and the token of the lock `held:ROUND`.
    last: Option<(i64, i64)>,
    /// The same of the user `holder`, and its lock `owned:ROUND`.
    owned: Option<(i64, i64)>,
    /// The session of the calls, and its requests with the replies that their repeats must get.
    calls: Option<(i64, Vec<(String, Value)>)>,
    /// Every later token must be greater.
    highest_token: i64,
}

impl Generator {
    /// Runs the commands that would remove the state of all earlier rounds.
    pub(super) fn start_empty(&mut self) {
        for line in ["FLUSHALL", "SCRIPT FLUSH", "SCRIPT DEBUG NO", "FUNCTION FLUSH"] {
            self.run(line);
        }
        self.node.select(SAMPLE_DB + 1);
        self.run("SET swapped value");
        self.run(&format!("SWAPDB {} {}", SAMPLE_DB + 1, SAMPLE_DB + 2));
        for prefix in ["", "P", "S"] {
            self.run(&format!("{prefix}SUBSCRIBE channel"));
            self.run(&format!("{prefix}UNSUBSCRIBE channel"));
        }
    }

    /// Has feeds follow the samples and the random commands, and reads one in a group.
    pub(super) fn write_feeds(&mut self) {
        self.node.select(0);
        self.run("FEED.CREATE feed:strings PREFIX string VALUES MAXLEN 50");
        self.node.select(SAMPLE_DB);
        self.run(&format!("FEED.CREATE feed:samples PREFIX s MAXAGE {DAY_MS}"));
        self.run("FEED.CREATE feed:dropped PREFIX s");
        self.run("FEED.DROP feed:dropped");
        if self.run("EXISTS feed:samples") == Value::Integer(1) {
            let group = format!("group-{}", self.round);
            self.run(&format!("XGROUP CREATE feed:samples {group} 0"));
            self.run(&format!("XREADGROUP GROUP {group} alice COUNT 5 STREAMS feed:samples >"));
        }
    }

    /// Changes a counter, a small and a large shared set, and removes an add that is yet to come.
    pub(super) fn write_objects(&mut self) {
        self.node.select(SAMPLE_DB);
        let date = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis();
        let [own, other] = [1, 2].map(|it| format!("{}-{it:016x}", date + DAY_MS as u128));
        self.run(&format!("SHARED.APPLY shared:counter {own} 1 INCRBY 5 INCRBY -2"));
        self.run(&format!("SHARED.APPLY shared:small {own} 1 ADD a - REMOVE b {other}:3"));
        let members: String = (0..200).map(|it| format!(" member-{it}")).collect();
        self.run(&format!("SADD shared:large{members}"));
        self.run("SHARED.TAG shared:large");
        self.run(&format!("SREM shared:large member-{}", self.round));
    }

    /// Writes a value of each encoding and layout, and adds to those of an earlier round.
    pub(super) fn write_values(&mut self) {
        self.node.select(SAMPLE_DB);
        let (set, first) = (self.round % 2, 1000 * self.round + self.draw.below(500));
        let lines = [strings(set, first), collections(set, first), stream(set, first)].concat();
        self.run_all(&lines.iter().map(|line| words(line)).collect::<Vec<_>>());
        let dump = bytes(&self.run(&format!("DUMP sorted-set:{set}")));
        self.run_all(&[words_with(
            &format!("RESTORE restored:{set} {DAY_MS}"),
            &[&dump, b"REPLACE"],
        )]);
        // Under these names, random commands change large values too.
        for family in ["string", "list", "set", "sorted-set", "hash", "stream"] {
            let (name, db) = (self.draw.below(4), self.draw.below(RANDOM_DBS));
            self.run(&format!("COPY {family}:{set} {family}{name} DB {db} REPLACE"));
        }
        self.node.select(RANDOM_DBS - 1);
        let last = format!("stream:{}", self.round);
        for line in [
            format!("XADD {last} 1-1 field value"),
            format!("XGROUP CREATE {last} group 0"),
            format!("XREADGROUP GROUP group alice STREAMS {last} >"),
            format!("XCLAIM {last} group bob 0 1-1"),
            format!("XAUTOCLAIM {last} group carol 0 0"),
            format!("XNACK {last} group FAIL IDS 1 1-1"),
            format!("XGROUP SETID {last} group $"),
            format!("XSETID {last} 9-9"),
        ] {
            self.run(&line);
        }
    }

    /// Adds scripts and functions, and writes with them.
    pub(super) fn write_scripts(&mut self) {
        self.node.select(SAMPLE_DB);
        let round = self.round;
        let padding = "-".repeat(self.draw.one(&[2, 2000, 100_000]));
        let loaded = format!("return {round} {padding}");
        let sha = text(&self.run_all(&[words_with("SCRIPT LOAD", &[loaded.as_bytes()])])[0]);
        for name in ["EVALSHA", "EVALSHA_RO"] {
            assert_eq!(text(&self.run(&format!("{name} {sha} 0"))), round.to_string());
        }
        self.run(&format!("SCRIPT EXISTS {sha}"));
        self.run(&format!("SCRIPT SHOW {sha}"));
        let evaluated = format!("return'evaluated:{round}'");
        self.run(&format!("EVAL_RO {evaluated} 0"));
        let other = self.run(&format!("EVAL return(redis.sha1hex(ARGV[1])) 0 {evaluated}"));
        self.scripts.extend([sha, text(&other)]);
        self.run(&format!("EVAL return(redis.call('incr',KEYS[1])) 1 scripted:{round}"));
        let library = |name: &str, code: &str| {
            let source = format!("#!lua name={name}\nredis.register_function{code}");
            words_with("FUNCTION LOAD REPLACE", &[source.as_bytes()])
        };
        let constant = format!(
            "{{function_name='constant', callback=function() return {round} end, \
             flags={{'no-writes'}}, description='round {round}'}}"
        );
        let push = format!("('push{round}', function(k) return redis.call('rpush', k[1], 1) end)");
        self.run_all(&[
            library("constants", &constant),
            library(&format!("round{round}"), &push),
            library("deleted", "('deleted', function() end)"),
            words("FUNCTION DELETE deleted"),
            words(&format!("FCALL push{} 1 called", round / 2)),
            words("FCALL_RO constant 0"),
            words("FUNCTION LIST"),
            words("FUNCTION STATS"),
        ]);
        let dump = bytes(&self.run("FUNCTION DUMP"));
        self.run_all(&[words_with("FUNCTION RESTORE", &[&dump, b"REPLACE"])]);
    }

    /// Takes locks of each mode, with waiters, and hands over those of the last round.
    pub(super) fn write_locks(&mut self) {
        self.node.select(SAMPLE_DB);
        if let Some((session, token)) = self.holdings.last {
            self.hand_over(self.round - 1, session, token);
        }
        let (round, ttl) = (self.round, DAY_MS * (1 + self.draw.below(9)));
        let session = self.new_token(&format!("SESSION.OPEN {ttl} NAME round{round}"));
        let token = self.new_token(&format!("LOCK.ACQUIRE held:{round} first PX {ttl}"));
        self.holdings.last = Some((session, token));
        for line in [
            format!("SET session:{round} value SESSION {session}"),
            format!("SESSION.ONCE {session} 1 INCR once:{round}"),
            format!("LOCK.ACQUIRE held:{round} second PX {ttl} QUEUE 0 NOTIFY grants"),
            format!("LOCK.ACQUIRE held:{round} third SESSION {session} QUEUE {ttl}"),
            format!("LOCK.ACQUIRE held:{round} fourth PX {ttl} QUEUE 0"),
            format!("LOCK.CANCEL held:{round} fourth"),
            format!("LOCK.ACQUIRE both:{round} owner SESSION {session} ALSO other:{round}"),
            format!("LOCK.ACQUIRE both:{round} next PX {ttl} QUEUE 0"),
            format!("LOCK.ACQUIRE forced:{round} owner PX {ttl}"),
        ] {
            self.run(&line);
        }
        // Enough owners for queues that are trees.
        let claims = (0..60).map(|owner| {
            let (name, mode) = self.draw.one(&[("shared", "SHARED"), ("permits", "PERMITS 5")]);
            words(&format!("LOCK.ACQUIRE {name} {round}:{owner:030} PX {ttl} {mode} QUEUE 0"))
        });
        let claims: Vec<_> = claims.collect();
        self.run_all(&claims);
        self.write_locks_of_user(ttl);
    }

    /// Takes a lock as a user, and checks that only this user can end what it took a round ago.
    fn write_locks_of_user(&mut self, ttl: usize) {
        self.run("ACL SETUSER holder on >holds ~owned:* +@all -@admin");
        let (round, mut holder) = (self.round, self.node.logged_in("holder holds"));
        if let Some((session, token)) = self.holdings.owned {
            let release = format!("LOCK.RELEASE owned:{} {token}", round - 1);
            for line in [format!("SESSION.RENEW {session}"), release] {
                let refusal = text(&self.node.pipeline(&[words(&line)])[0]);
                assert!(refusal.contains("belongs to another user"), "{line}: {refusal}");
                let reply = text(&holder.pipeline(&[words(&line)])[0]);
                assert!(reply == "OK" || holder.was_retried, "{line}: {reply}");
            }
        }
        let anonymous = std::mem::replace(&mut self.node, holder);
        let session = self.new_token(&format!("SESSION.OPEN {ttl} NAME holder{round}"));
        let token = self.new_token(&format!("LOCK.ACQUIRE owned:{round} first SESSION {session}"));
        self.run(&format!("LOCK.ACQUIRE owned:{round} second PX {ttl} QUEUE 0"));
        // The grant of a user records its address.
        self.run(&format!("ETCD.LEASE GRANT {} 86400 FROM 192.0.2.{round}", 1000 + round));
        self.run(&format!("ETCD.LEASE REVOKE {}", 1000 + round));
        (self.node, self.holdings.owned) = (anonymous, Some((session, token)));
    }

    /// Leaves a session with gaps in its serials, kept replies, longest holds, jobs and a mark.
    pub(super) fn write_calls(&mut self) {
        self.node.select(SAMPLE_DB);
        if let Some((session, kept)) = self.holdings.calls.take() {
            for (line, reply) in kept {
                assert_eq!(self.run(&line), reply, "{line}");
            }
            self.continue_calls(self.round - 1, session);
        }
        let round = self.round;
        let session = self.new_token(&format!("SESSION.OPEN {} NAME calls{round}", 20 * DAY_MS));
        let token =
            self.new_token(&format!("LOCK.ACQUIRE section:{round} owner SESSION {session}"));
        let (call, key) = (format!("SESSION.CALL {session}"), format!("calls:{round}"));
        let job = format!("LOCK.ACQUIRE job:{round} owner SESSION {session} ONCE {DAY_MS}");
        let job = self.new_token(&job);
        let lines = [
            format!("LOCK.COMMIT {session} 901 2 job:{round} {job}"),
            format!("LOCK.ACQUIRE running:{round} first SESSION {session} ONCE {DAY_MS}"),
            format!("LOCK.ACQUIRE running:{round} second SESSION {session} QUEUE 0 ONCE {DAY_MS}"),
            format!("{call} 7 2 0 INCR {key}"),
            format!("{call} 3 2 0 INCR {key}"),
            format!("{call} 8 2 7 INCRBY {key} x"),
            format!("LOCK.COMMIT {session} 900 2 section:{round} {token} WRITE 2 INCR {key}"),
            format!("LOCK.ACQUIRE limited:{round} first SESSION {session} HOLD {DAY_MS}"),
            format!("LOCK.ACQUIRE limited:{round} second SESSION {session} QUEUE 0 HOLD {DAY_MS}"),
        ];
        let kept = lines.map(|line| (line.clone(), self.run(&line)));
        self.holdings.calls = Some((session, kept.into()));
    }

    /// Checks that the session of an earlier round knows its serials, longest holds and jobs.
    fn continue_calls(&mut self, round: usize, session: i64) {
        let call = |serials| format!("SESSION.CALL {session} {serials} INCR calls:{round}");
        for (serials, code) in [("1 1 0", "-NOREPLY"), ("5 2 4", "-SERIAL")] {
            let refusal = text(&self.node.pipeline(&[words(&call(serials))])[0]);
            assert!(refusal.starts_with(code), "{}: {refusal}", call(serials));
        }
        assert_eq!(self.run(&call("4 2 3")), Value::Array(vec![Value::Integer(4)]));
        for owner in ["first", "second"] {
            let token = text(&self.run(&format!("LOCK.CANCEL limited:{round} {owner}")));
            let left = text(&self.run(&format!("LOCK.CHECK limited:{round} {token}")));
            // The hold, and a tenth of the TTL of the session.
            let days = left.parse::<usize>().map(|ms| ms.div_ceil(DAY_MS));
            assert_eq!(days, Ok(3), "{owner} has {left} ms");
            self.run(&format!("LOCK.RELEASE limited:{round} {token} SESSION {session}"));
        }
        let token = text(&self.run(&format!("LOCK.CANCEL running:{round} first")));
        self.run(&format!("LOCK.COMMIT {session} 902 2 running:{round} {token}"));
        for name in ["job", "running"] {
            let again =
                format!("LOCK.ACQUIRE {name}:{round} second SESSION {session} ONCE {DAY_MS}");
            assert_eq!(self.run(&again), Value::Simple("DONE".into()), "{again}");
        }
        self.run(&format!("SESSION.WATCH {session} NOLOOP"));
    }

    /// Changes the settings that are part of the state. The data is far too small to be evicted.
    pub(super) fn write_settings(&mut self) {
        let knob = self.draw.one(&["hz", "set-max-intset-entries", "hll-sparse-max-bytes"]);
        self.run(&format!("CONFIG SET {knob} {}", 20 + self.round));
        for name in Settings::NAMES.into_iter().filter(|name| *name != Settings::REMEMBERED) {
            let values: &[&str] = match name {
                "notify-keyspace-events" => &["KEA", "Ex", "Kl$"],
                "maxmemory-policy" => {
                    &["volatile-ttl", "allkeys-lru", "volatile-lfu", "noeviction"]
                }
                "maxmemory-samples" | "lfu-log-factor" | "lfu-decay-time" => &["2", "7", "30"],
                "maxmemory-lock-bytes" => &["200", "100"],
                "maxmemory" => &["1gb"],
                "consensus.lease_ms" => &["502", "507", "530"],
                "module-commands" => &["vadd", "ft.add,ft.create"],
                "etcd-history-bytes" => &["20mb", "21mb", "22mb"],
                "batch-budget" => &["3mb", "5mb"],
                "clock-free-reads" => &["yes", "no", "auto"],
                "etcd-renew-by-address" => &["yes", "no"],
                _ => panic!("add values for the setting {name}"),
            };
            let line = format!("CONFIG SET {name} {}", self.draw.one(values));
            let reply = text(&self.node.pipeline(&[words(&line)])[0]);
            let is_refused =
                ["redis evicts nothing", "redis has modules"].map(|it| reply.contains(it));
            assert!(reply == "OK" || is_refused.contains(&true), "{line}: {reply}");
        }
    }

    /// Creates a user with every kind of rule, changes the last one, and deletes the one before.
    /// Each deletion adds to the revoked certificates, which only the digests show.
    pub(super) fn write_users(&mut self) {
        let round = self.round;
        self.run(&format!(
            "ACL SETUSER user{round} reset on >password{round} >other ~round{round}:* %R~*:[0-9] \
             &news:* db=0,{SAMPLE_DB} +@read -@hash +config|get +select|1 (+set %W~written)"
        ));
        self.run("ACL SETUSER leaked on >leaked ~job:* +@lock +select");
        // The name of a deleted user stays while it holds a lock.
        let lock = format!("LOCK.ACQUIRE job:{round} owner PX {}", 20 * DAY_MS);
        let token = text(&self.node.logged_in("leaked leaked").pipeline(&[words(&lock)])[0]);
        assert!(token.parse::<u64>().is_ok(), "{lock}: {token}");
        self.run(&format!("ACL SETUSER job{round}"));
        self.run(&format!("ACL DELUSER job{round} leaked"));
        if let Some(last) = round.checked_sub(1) {
            self.run(&format!("ACL SETUSER user{last} off skip-sanitize-payload -get"));
        }
        if let Some(older) = round.checked_sub(2) {
            self.run(&format!("ACL DELUSER user{older}"));
        }
    }

    /// Checks that a node knows the password and the rights of the newest user, and of no other.
    pub(super) fn check_users(&self, address: SocketAddr) {
        let round = self.round - 1;
        let lines = [
            format!("AUTH user{round} password{round}"),
            format!("GET round{round}:absent"),
            "GET other".to_owned(),
            format!("SET round{round}:absent value"),
            format!("AUTH user{} other", round.wrapping_sub(1)),
        ];
        let replies = Connection::new(address).pipeline(&lines.map(|line| words(&line)));
        let replies: Vec<String> = replies.iter().map(text).collect();
        let kinds: Vec<_> = replies.iter().filter_map(|reply| reply.split(' ').next()).collect();
        assert_eq!(kinds, ["OK", "nil", "-NOPERM", "-NOPERM", "-WRONGPASS"], "{replies:?}");
    }

    /// Fills a new quota, and deletes that of the round before.
    pub(super) fn write_quotas(&mut self) {
        let round = self.round;
        self.node.select(SAMPLE_DB);
        self.run(&format!("SET quota{round}:key value"));
        self.run(&format!("WARLOCK QUOTA DEL quota{}:", round.wrapping_sub(1)));
        self.has_quota = text(&self.run(&format!("WARLOCK QUOTA SET quota{round}: 1"))) == "OK";
    }

    /// Makes a visitor of an app leave a script, a lock and a session.
    pub(super) fn write_app(&mut self, address: SocketAddr) {
        let round = self.round;
        self.run("ACL SETUSER app:life on >visit ~app:life:* %R~app-host:life.local +@lock +eval");
        self.run("WARLOCK QUOTA SET app:life: 1mb");
        let lines = [
            "AUTH app:life visit".to_owned(),
            format!("EVAL return'visited:{round}' 0"),
            format!("LOCK.ACQUIRE app:life:{round} tab PX {DAY_MS}"),
            format!("SESSION.OPEN {DAY_MS}"),
        ];
        let replies = Connection::new(address).pipeline(&lines.map(|line| words(&line)));
        assert!(!replies.iter().any(|reply| text(reply).starts_with('-')), "{replies:?}");
    }

    /// Checks that a node knows the newest quota and its key, and what the app holds, unless the
    /// back end refuses quotas.
    pub(super) fn check_quotas(&self, address: SocketAddr) {
        let mut expected = vec!["app:life:".to_owned(), format!("quota{}:", self.round - 1)];
        expected.retain(|_| self.has_quota);
        warlock_tests::eventually("the quota is full", || {
            let reply = text(&Connection::new(address).call("WARLOCK QUOTA LIST"));
            let list: serde_json::Value = serde_json::from_str(&reply).expect("a list is JSON");
            let all = list["quotas"].as_array().into_iter().flatten();
            let full = all.filter(|it| it["counted"] == true && it["used_bytes"] != 0);
            let is_held = |name| list["quotas"][0]["app_bytes"][name].as_u64() > Some(0);
            let has_app = ["locks", "sessions", "scripts"].map(is_held) == [self.has_quota; 3];
            (full.map(|it| &it["prefix"]).eq(&expected) && has_app).then_some(()).ok_or(reply)
        });
    }

    /// Moves the read lease to the next voter. The priorities are equal, so the master stays.
    pub(super) fn write_placement(&mut self) {
        let (holder, priority) = *self.placement.insert((self.round % 3 + 1, self.round + 1));
        for id in 1..=3 {
            let verb = if id == holder { "ADD" } else { "REMOVE" };
            self.run(&format!("WARLOCK LOCAL-READS {verb} {id}"));
            self.run(&format!("WARLOCK PRIORITY {id} {priority}"));
        }
    }

    /// Checks that a node knows the holder and the priorities, and that a new cluster has none.
    pub(super) fn check_placement(&self, address: SocketAddr) {
        let listed = |line: &str, key: &str| -> Vec<String> {
            let reply = text(&Connection::new(address).call(line));
            let list: serde_json::Value = serde_json::from_str(&reply).expect("a list is JSON");
            list["nodes"].as_array().into_iter().flatten().map(|it| it[key].to_string()).collect()
        };
        let (holder, priority) = self.placement.unzip();
        let holders = Vec::from_iter(holder.map(|it| it.to_string()));
        assert_eq!(listed("WARLOCK LOCAL-READS LIST", "id"), holders);
        let priorities = vec![priority.unwrap_or(0).to_string(); 3];
        assert_eq!(listed("WARLOCK PRIORITY", "priority"), priorities);
    }

    /// Checks that the locks and the session of an earlier round still work.
    fn hand_over(&mut self, round: usize, session: i64, token: i64) {
        for line in [
            format!("SESSION.RENEW {session}"),
            format!("LOCK.EXTEND held:{round} {token} {}", 20 * DAY_MS),
            format!("LOCK.GUARD held:{round} {token} INCR guarded"),
            format!("LOCK.RELEASE held:{round} {token}"),
            format!("LOCK.FORCE forced:{round} test"),
            "LOCK.FORCE permits test".to_owned(),
        ] {
            self.run(&line);
        }
        for serial in [1, 2] {
            let call = format!("SESSION.ONCE {session} {serial} INCR once:{round}");
            assert_eq!(self.run(&call), Value::Integer(serial), "{call}");
        }
        self.new_token(&format!("LOCK.CANCEL held:{round} second"));
        if round.is_multiple_of(2) {
            self.run(&format!("SESSION.CLOSE {session}"));
            assert_eq!(self.run(&format!("GET session:{round}")), Value::Null);
            self.new_token(&format!("LOCK.CANCEL both:{round} next"));
        }
    }

    /// Sends a command that replies with a token or a session id above all earlier ones.
    #[track_caller]
    fn new_token(&mut self, line: &str) -> i64 {
        let reply = self.run(line);
        let Value::Integer(token) = reply else { panic!("{line}: {reply:?}") };
        let highest = std::mem::replace(&mut self.holdings.highest_token, token);
        assert!(token > highest, "{line}: {token} after {highest}");
        token
    }
}

/// The words that `word` makes of some numbers, each behind a space.
fn each(numbers: Range<usize>, word: impl Fn(usize) -> String) -> String {
    numbers.map(|number| format!(" {}", word(number))).collect()
}

fn strings(set: usize, first: usize) -> Vec<String> {
    let digits = |count| each(first..first + count, |it| format!("{it:09}")).replace(' ', ",");
    vec![
        format!("SET short:{set} {first} PX {}", DAY_MS * (1 + first % 9)),
        format!("SET medium:{set} {} PXAT {}", digits(100), 5_000_000_000_000 + first * DAY_MS),
        // Longer than a part of a command.
        format!("SET string:{set} {}", digits(20_000)),
        format!("SET {}:{set} {first} NX PX {DAY_MS}", "long-key".repeat(40)),
        format!("SETRANGE edited:{set} 3 {first}"),
        format!("APPEND edited:{set} {first}"),
        format!("SET edited-large:{set} {first}"),
        format!("SETRANGE edited-large:{set} {} {first}", 20_000 + first),
        format!("PFADD counted:{set}{}", each(first..first + 200, |it| it.to_string())),
    ]
}

fn collections(set: usize, first: usize) -> Vec<String> {
    let (long, mut lines) = ("x".repeat(70), Vec::new());
    // Few short elements are packed. More of them, or a long one, change layout and encoding.
    for (name, count, extra) in
        [("-few", 3, "x"), ("-few-long", 3, &*long), ("-some", 120, "x"), ("", 700, &*long)]
    {
        let numbers = if count == 700 { first..first + count } else { 0..count };
        let members = each(numbers.clone(), |it| format!("member-{it:030}"));
        let scored = each(numbers.clone(), |it| format!("{}.5 member-{it:030}", it % 50));
        let fields = each(numbers.clone(), |it| format!("field-{it} {first:020}"));
        lines.extend([
            format!("RPUSH list{name}:{set}{members}"),
            format!("SADD set{name}:{set}{members} {extra}"),
            format!("SADD integers{name}:{set}{}", each(numbers, |it| format!("1{it:017}"))),
            format!("ZADD sorted-set{name}:{set}{scored} -0 {extra}"),
            format!("HSET hash{name}:{set}{fields} extra {extra}"),
        ]);
    }
    let some = each(0..60, |it| format!("field-{it}"));
    let expiring = each(first..first + 300, |it| format!("field-{it}"));
    lines.extend([
        format!("LTRIM list-few:{set} -5 -1"),
        format!("LTRIM list:{set} 50 -50"),
        format!("PEXPIRE set:{set} {DAY_MS}"),
        format!("HPEXPIRE hash:{set} {} FIELDS 300{expiring}", DAY_MS * (1 + first % 9)),
        format!("SADD integers-many:{set}{}", each(0..200, |it| format!("1{it:017}"))),
        format!("HSETEX expiring:{set} PX {DAY_MS} FIELDS 1 field-{} value", first % 50),
        format!("HPEXPIRE hash-some:{set} {DAY_MS} FIELDS 60{some}"),
        format!("HPEXPIREAT hash:{set} {} FIELDS 1 extra", 4_000_000_000_000 + first),
        format!("GEOADD places:{set} 13.36 38.11 place-{first}"),
    ]);
    lines
}

fn stream(set: usize, first: usize) -> Vec<String> {
    let key = format!("stream:{set}");
    let mut lines = vec![format!("XADD {key} * first {first}")];
    lines.extend((0..100).map(|it| format!("XADD {key} * number {it} text {first:0100}")));
    lines.extend([
        format!("XTRIM {key} MAXLEN 150"),
        format!("XGROUP CREATE {key} group-{first} 0"),
        format!("XGROUP CREATECONSUMER {key} group-{first} idle"),
        format!("XREADGROUP GROUP group-{first} alice COUNT 40 STREAMS {key} >"),
        format!("XREADGROUP GROUP group-{first} bob COUNT 3 STREAMS {key} >"),
        format!("XGROUP CREATE empty-stream:{set} group-{first} $ MKSTREAM"),
    ]);
    lines
}
