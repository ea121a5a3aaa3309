//! The checks of what a backing Redis may execute, of what the digest notices, and of dates. They
//! use the modules that the server happens to have.

use warlock_data::base::version::FEATURE_VERSION;
use warlock_data::log::directive::Directive;
use warlock_data::log::entry::{Head, Kind};
use warlock_data::log::transaction::Transaction;
use warlock_data::storage::redis::exchange::Exchange;

use super::{Replica, SHARDS, with_request};
use crate::apply::applier::Applier;
use crate::apply::backend::new;
use crate::apply::reader::Reader;

pub(super) fn check(make: &impl Fn() -> (Applier, Reader)) {
    an_unknown_option_is_refused_on_every_path(make);
    a_new_cluster_names_its_module_commands(make);
    an_upgraded_cluster_inherits_its_module_commands(make);
    servers_that_reply_other_strings_have_other_digests(make);
    a_date_stays_when_log_time_is_shifted(make);
}

const REFUSED: &str = "ERR the back end redis refuses";

/// A write of each module that the tests know.
const MODULE_WRITES: [(&str, &str); 2] =
    [("vadd", "VADD vectors VALUES 2 1 0 east"), ("ft.sugadd", "FT.SUGADD words east 1")];

fn an_unknown_option_is_refused_on_every_path(make: &impl Fn() -> (Applier, Reader)) {
    let mut replica = Replica::new(make());
    for line in [
        "XADD s IDMP producer message * f v",
        "XADD s MAXLEN ~ 5 idmpauto\0 producer * f v",
        "XREADGROUP GROUP g c CLAIM 5 STREAMS s >",
        "SET s v FUTURE",
    ] {
        for reply in on_every_path(&mut replica, line) {
            assert!(reply.contains(REFUSED), "{line}: {reply}");
        }
    }
    replica.expect("EXISTS s", ":0\r\n");
    at_version_1(make).expect("SET s v FUTURE", "-ERR syntax error\r\n");
}

fn a_new_cluster_names_its_module_commands(make: &impl Fn() -> (Applier, Reader)) {
    let mut replica = Replica::new(make());
    for (name, line) in module_writes(&replica) {
        for reply in on_every_path(&mut replica, line) {
            assert!(reply.contains("CONFIG SET module-commands"), "{line}: {reply}");
        }
        let setting = format!("module-commands\n{name}\n");
        assert_eq!(direct(&mut replica, Directive::Configure(setting.as_bytes())), b"+OK\r\n");
        let mut copy = Replica::new(make());
        copy.restore(&replica.applier.snapshot().collect::<Vec<_>>()).expect("a whole snapshot");
        for reply in on_every_path(&mut copy, line) {
            assert!(!reply.contains("ERR"), "{line}: {reply}");
        }
    }
    assert_eq!(replica.reader.remote().and_then(|it| it.unnamed_module_commands()), None);
}

fn an_upgraded_cluster_inherits_its_module_commands(make: &impl Fn() -> (Applier, Reader)) {
    let mut replica = at_version_1(make);
    let setting = |replica: &Replica| replica.reader.settings().get("module-commands");
    let works = |replica: &mut Replica| {
        for (_, line) in module_writes(replica) {
            assert!(replica.text(line).starts_with(':'), "{line}");
        }
    };
    let random = "EVAL return(redis.call('vrandmember','vectors')) 0";
    let has_vectors = replica.reader.lookup(b"vrandmember").is_some();
    works(&mut replica);
    assert_eq!(replica.text(random).contains("east"), has_vectors);
    assert_eq!(replica.reader.remote().and_then(|it| it.unnamed_module_commands()), None);
    replica.applier.request_feature_version(FEATURE_VERSION);
    works(&mut replica);
    assert_eq!(replica.text(random).contains(REFUSED), has_vectors);
    assert_eq!(setting(&replica), "*");
    let names = replica
        .reader
        .remote()
        .and_then(|it| it.unnamed_module_commands())
        .expect("the master names them");
    direct(&mut replica, Directive::Modules(names.as_bytes()));
    direct(&mut replica, Directive::Modules(b"late"));
    assert_eq!(setting(&replica), names.trim());
    works(&mut replica);
    assert_eq!(replica.text(random).contains(REFUSED), has_vectors);
}

fn servers_that_reply_other_strings_have_other_digests(make: &impl Fn() -> (Applier, Reader)) {
    let differ = |mut both: [Replica; 2]| {
        for (replica, value) in both.iter_mut().zip([b"one", b"two"]) {
            replica.text("SET k v");
            let mut exchange = Exchange::default();
            exchange.slot = Some(1);
            exchange.push_plain(0, &[b"SET", b"k", value]);
            replica.reader.shared.redis.as_ref().expect("it has one").execute(exchange);
            replica.text("GETDEL k");
        }
        both[0].reader.digest() != both[1].reader.digest()
    };
    assert!(differ([make(), make()].map(Replica::new)));
    assert!(!differ([at_version_1(make), at_version_1(make)]));
}

fn a_date_stays_when_log_time_is_shifted(make: &impl Fn() -> (Applier, Reader)) {
    let [own, expected] = [make(), new(SHARDS)].map(Replica::new).map(|mut replica| {
        let date = replica.log_time_us / 1000 + 10_000;
        let (seconds, earlier, later) = (date / 1000, date - 500, date + 500);
        let setting = format!(
            "MSET c v d v e v far v last v;SET a v PXAT {date};SET b v EXAT {seconds};\
             PEXPIREAT c {date};GETEX d PXAT {date};EXPIREAT e {seconds};RENAME e moved;\
             SET ttl v PX 10000;PEXPIREAT far 2000000000000000;PEXPIREAT last 9223372036854775807"
        );
        let comparing = format!(
            "PEXPIRE a 5000 GT;PEXPIRE b 60000 LT;PEXPIRE c 5000 XX LT;PEXPIREAT ttl {earlier} LT;\
             PEXPIREAT ttl {earlier} GT;PEXPIREAT ttl {later} GT;PEXPIREAT none {later} LT"
        );
        let keys = ["a", "b", "c", "d", "moved", "ttl", "far", "last", "restored"];
        let showing = keys.map(|key| format!("PEXPIRETIME {key}")).join(";");
        let mut replies = all(&mut replica, &setting);
        let payload = b"\0\x01v\n\0\x91\x08\xce\xb2\x19\x38\x8a\xce";
        replica.apply(&[b"RESTORE", b"restored", date.to_string().as_bytes(), payload, b"ABSTTL"]);
        assert_eq!(replica.text("PEXPIRETIME restored"), format!(":{date}\r\n"));
        // As after a restart, and then as after a wall clock was set back.
        for (ahead_us, lines) in [(200_000, &showing), (200_000, &comparing), (-700_000, &showing)]
        {
            replica.applier.set_date_ahead(ahead_us);
            replies.extend(all(&mut replica, lines));
        }
        for ms in [10_699, 1] {
            replica.advance_ms(ms);
            replies.extend(all(&mut replica, &showing));
        }
        replies
    });
    assert_eq!(own, expected);
    let mut old = at_version_1(make);
    old.text("SET k v PXAT 5000000000000");
    old.applier.set_date_ahead(200_000);
    old.expect("PEXPIRETIME k", ":5000000000200\r\n");
}

fn at_version_1(make: &impl Fn() -> (Applier, Reader)) -> Replica {
    let mut replica = Replica::new(make());
    replica.applier.request_feature_version(1);
    replica.batch(|_| ());
    replica
}

fn module_writes(replica: &Replica) -> Vec<(&'static str, &'static str)> {
    let is_loaded = |(name, _): &(&str, &str)| replica.reader.lookup(name.as_bytes()).is_some();
    MODULE_WRITES.into_iter().filter(is_loaded).collect()
}

fn direct(replica: &mut Replica, directive: Directive<'_>) -> Vec<u8> {
    replica.apply_entry(Head::of(Kind::Directive), &directive.words())
}

/// Each of these commands, which have semicolons between them, with its reply.
fn all(replica: &mut Replica, lines: &str) -> Vec<String> {
    lines.split(';').map(|line| format!("{line} {}", replica.text(line))).collect()
}

/// The replies to a command: alone, in a transaction, under a guard, in a script and in a function.
fn on_every_path(replica: &mut Replica, line: &str) -> [String; 5] {
    let library = b"#!lua name=paths\nredis.register_function('pass', \
                    function(_, words) return redis.pcall(unpack(words)) end)";
    replica.apply(&[b"FUNCTION", b"LOAD", b"REPLACE", library]);
    let token = replica.text("LOCK.ACQUIRE guard me PX 9000");
    let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
    let mut transaction = Transaction::default();
    with_request(&words, |request| transaction.push(0, request));
    let queued: Vec<&[u8]> = transaction.words().collect();
    let executed = replica.apply_entry(Head::of(Kind::Transaction), &queued);
    [
        replica.text(line),
        String::from_utf8_lossy(&executed).into_owned(),
        replica.text(&format!("LOCK.GUARD guard {} {line}", token[1..].trim())),
        replica.text(&format!("EVAL return(redis.pcall(unpack(ARGV))) 0 {line}")),
        replica.text(&format!("FCALL pass 0 {line}")),
    ]
}
