//! Checks that the blocked clients of a silent node reserve only what they can take.

use warlock_data::base::deadline::MICROSECONDS;
use warlock_data::base::limits::PRESENCE_LATE_MS;
use warlock_data::log::directive::Directive;
use warlock_data::log::entry::{Caller, ConnectionId, Head, Kind};
use warlock_keyspace::keyspace::clients::Process;
use warlock_resp::Protocol;

use super::Replica;
use crate::apply::applier::Applier;
use crate::apply::reader::Reader;

const LIVE: Process = Process { node: 1, start: 1 };
const SILENT: Process = Process { node: 2, start: 1 };

pub(super) fn check(make: &impl Fn() -> (Applier, Reader)) {
    for [wait, fill, count] in [
        ["BLMPOP 0 2 none k LEFT COUNT 3", "RPUSH k a b c d e", "LLEN k"],
        ["BZMPOP 0 2 none k MIN COUNT 3", "ZADD k 1 a 2 b 3 c 4 d 5 e", "ZCARD k"],
    ] {
        for order in [[fill, wait], [wait, fill]] {
            let mut replica = Replica::new(make());
            send(&mut replica, SILENT, wait);
            for line in order {
                send(&mut replica, LIVE, line);
            }
            answer_alone(&mut replica);
            assert_eq!(send(&mut replica, LIVE, count), ":3\r\n", "{order:?}");
        }
    }
    let mut replica = Replica::new(make());
    send(&mut replica, LIVE, "XGROUP CREATE k g 0 MKSTREAM");
    send(&mut replica, SILENT, "XREADGROUP GROUP g first BLOCK 0 STREAMS k >");
    send(&mut replica, LIVE, "XREADGROUP GROUP g second BLOCK 100 STREAMS k >");
    send(&mut replica, LIVE, "XADD k 1 f v");
    answer_alone(&mut replica);
    assert_eq!(send(&mut replica, LIVE, "XGROUP DELCONSUMER k g second"), ":1\r\n");
}

/// Applies a command of a new connection, and returns its reply.
fn send(replica: &mut Replica, origin: Process, line: &str) -> String {
    let connection = ConnectionId(replica.reader.next_slot());
    let caller = Some(Caller { connection, protocol: Protocol::Resp2 });
    let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
    replica.applier.begin_proposal(origin, origin == LIVE);
    let reply = replica.apply_entry(Head { caller, ..Head::command(0) }, &words);
    String::from_utf8_lossy(&reply).into_owned()
}

/// Lets the silent node become late, while the live node answers.
fn answer_alone(replica: &mut Replica) {
    let head = Head { kind: Kind::Directive, ..Head::command(0) };
    for delay_ms in [0, PRESENCE_LATE_MS, 0] {
        replica.log_time_us += delay_ms * MICROSECONDS;
        let slot = replica.reader.next_slot().to_le_bytes();
        replica.apply_entry(head, &Directive::Alive(&slot).words());
    }
}
