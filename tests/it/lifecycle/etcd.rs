//! Writes and reads the key space of the etcd API.

use warlock_resp::Value;
use warlock_tests::text;

use super::connection::Connection;
use super::generator::Generator;

/// The etcd keys as a client can read them.
#[derive(Debug, PartialEq)]
pub(super) struct EtcdDump {
    /// The keys and the leases, which a restore keeps.
    present: Vec<Value>,
    /// The keys at the floor, and the later changes.
    history: Vec<Value>,
    newest: i64,
    floor: i64,
}

impl EtcdDump {
    pub(super) fn read(node: &mut Connection) -> Self {
        let mut ask = |line: &str| elements(node.call(line));
        let [_, _, Value::Integer(newest), Value::Integer(floor), _] = ask("ETCD.CHANGES 0")[..]
        else {
            panic!("ETCD.CHANGES replies no revisions")
        };
        let mut present = ask("ETCD.TXN_RO GET \0 TO \0")[..2].to_vec();
        for id in elements(ask("ETCD.LEASE_RO LIST").remove(0)) {
            let lease = ask(&format!("ETCD.LEASE_RO TTL {} KEYS", text(&id)));
            present.extend([id, lease[0].clone(), lease[2].clone()]);
        }
        let mut history = ask(&format!("ETCD.TXN_RO GET \0 TO \0 REV {floor}"));
        let mut covered = floor;
        while covered < newest {
            let mut page = ask(&format!("ETCD.CHANGES {} PREV", covered + 1));
            covered = text(&page[1]).parse().expect("a revision");
            history.extend(elements(page.remove(0)));
        }
        Self { present, history, newest, floor }
    }

    /// Checks that a new cluster has raised the revision and compacted (E8), and expects the same
    /// of its other nodes.
    pub(super) fn follow_restore(&mut self, node: &mut Connection) {
        let Self { history, newest, floor, .. } = Self::read(node);
        assert!(newest > self.newest.max(1_000_000_000), "{newest} after {}", self.newest);
        assert_eq!(floor, newest);
        (self.history, self.newest, self.floor) = (history, newest, floor);
    }

    /// The kinds of state that this compaction removes.
    pub(super) const HISTORY_KINDS: [&str; 2] = ["etcd: past", "etcd: changes"];
}

impl Generator {
    /// Fills every tree of the record. The first round begins with an import.
    pub(super) fn write_etcd(&mut self) {
        let (round, lease) = (self.round, self.round + 2);
        if round == 0 {
            for step in ["BEGIN 7 50", "KEYS 7 imported value 3 40 5 1", "LEASE 7 1 86400", "END 7"]
            {
                self.run(&format!("ETCD.IMPORT {step}"));
            }
            self.run("ETCD.SUBSCRIBE");
            self.run("UNSUBSCRIBE __etcd__");
        }
        let put = elements(self.run(&format!("ETCD.TXN PUT long {round:020000}")));
        if round.is_multiple_of(3) {
            self.run(&format!("ETCD.COMPACT {}", text(&put[3])));
        }
        let first = self.draw.below(100);
        let put = |it| format!("PUT key\0{it:03} {round:050} LEASE {} ", lease * (it % 2));
        let puts: String = (first..first + 150).map(put).collect();
        for line in [
            format!("ETCD.LEASE GRANT {lease} {} FROM 192.0.2.1", 86_400 * lease),
            format!("ETCD.TXN IF THEN {puts}ELSE END"),
            format!("ETCD.TXN DEL key\0{first:03} TO key\0{:03}", first + 20),
            format!("ETCD.LEASE {} {}", self.draw.one(&["RENEW", "REVOKE"]), lease - 1),
        ] {
            self.run(&line);
        }
    }
}

#[track_caller]
fn elements(reply: Value) -> Vec<Value> {
    let Value::Array(values) = reply else { panic!("not an array: {reply:?}") };
    values
}
