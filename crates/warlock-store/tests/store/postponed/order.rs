//! Blocked clients at several keys get the same elements in whichever order their nodes answer.

use warlock_store::Directive;
use warlock_store::conformance::Draw;
use warlock_store::limits::PRESENCE_LATE_MS;
use warlock_support::needs;
use warlock_support::seeds::{seed, size};

use super::cluster::Cluster;
use crate::generated::backing;
use crate::trio::{NOTHING, Who};

/// Two lists feed a third one. The client of the list that is filled first is on a silent node.
fn with_two_movers() -> Cluster {
    let mut cluster = Cluster::new();
    cluster.silent = vec![2];
    cluster.send(&[(21, "BLMOVE z done LEFT RIGHT 0"), (12, "BLMOVE a done LEFT RIGHT 0")]);
    cluster.send(&[(13, "BLPOP other 0")]);
    cluster.send(&[(11, "RPUSH z first; RPUSH a second; RPUSH other third")]);
    cluster.settle();
    cluster
}

#[test]
fn queues_at_the_same_keys_are_served_in_the_order_of_their_pushes() {
    let mut cluster = with_two_movers();
    assert_eq!(cluster.replies(12), NOTHING);
    assert_eq!(cluster.replies(13), ["[other third]"]);
    (0..3).for_each(|index| cluster.restore(index));
    cluster.send(&[(14, "LRANGE done 0 -1")]);
    cluster.silent.clear();
    cluster.settle();
    assert_eq!(cluster.replies(14), ["[first second]"]);
}

#[test]
fn a_late_node_holds_up_no_other_queue() {
    let mut cluster = with_two_movers();
    cluster.pass(PRESENCE_LATE_MS - 1);
    assert_eq!(cluster.replies(12), NOTHING);
    cluster.restore(1);
    cluster.pass(1);
    assert_eq!((cluster.replies(12), cluster.replies(21)), (vec!["second".to_owned()], vec![]));
}

#[test]
fn an_offer_that_expires_holds_up_no_other_queue() {
    let mut cluster = Cluster::new();
    cluster.silent = vec![2];
    cluster.send(&[(21, "BLMOVE z done LEFT RIGHT 0"), (12, "BLMOVE a done LEFT RIGHT 0")]);
    cluster.send(&[(11, "RPUSH z first; RPUSH a second; PEXPIRE z 10")]);
    cluster.settle();
    cluster.pass(20);
    cluster.send(&[(14, "LRANGE done 0 -1")]);
    assert_eq!(cluster.replies(14), ["[first second]"]);
}

/// In each line, `@` stands for any key and `#` for a new value.
const WAITS: &[&str] = &[
    "BLPOP @ 0",
    "BLPOP @ @ 0",
    "BLMPOP 0 1 @ LEFT COUNT 2",
    "BLMOVE @ @ LEFT RIGHT 0",
    "BRPOPLPUSH @ @ 0",
];
const PUSHES: &[&str] = &["LPUSH @ #", "RPUSH @ #", "RPUSH @ # # #"];
const KEYS: [&str; 4] = ["a", "b", "c", "d"];

fn line(draw: &mut Draw, lines: &[&str], round: u64) -> String {
    let words = draw.one(lines).split(' ').map(|word| match word {
        "@" => format!("{round}:{}", draw.one(&KEYS)),
        "#" => draw.below(1000).to_string(),
        _ => word.to_owned(),
    });
    Vec::from_iter(words).join(" ")
}

/// Compares clients on three nodes with the same clients on the node that pushes.
fn compare(mut spread: Cluster, rounds: u64) {
    let (mut draw, mut single) = (Draw(seed(7)), Cluster::new());
    for round in 0..rounds {
        let mut sent: Vec<(Who, String)> = Vec::new();
        for number in 1..draw.one::<Who>(&[3, 6, 10]) {
            sent.push((draw.one::<Who>(&[10, 20, 30]) + number, line(&mut draw, WAITS, round)));
        }
        let pushes = Vec::from_iter((0..=draw.below(3)).map(|_| line(&mut draw, PUSHES, round)));
        sent.push((10, pushes.join("; ")));
        sent.extend(KEYS.map(|key| (10, format!("LRANGE {round}:{key} 0 -1"))));
        for (who, line) in &sent {
            spread.send(&[(*who, line)]);
            single.send(&[(10 + who % 10, line)]);
        }
        for _ in 0..6 {
            spread.silent = vec![draw.one(&[1, 2, 3]), draw.one(&[1, 2, 3])];
            spread.answer();
            if draw.below(8) == 0 && !spread.replicas[0].reader.backend().is_remote() {
                spread.restore(draw.below(3));
            }
        }
        spread.silent.clear();
        spread.settle();
        for (who, _) in &sent {
            assert_eq!(spread.replies(*who), single.replies(10 + who % 10), "{who} of {sent:#?}");
        }
        for cluster in [&mut spread, &mut single] {
            (1..=3_u16).for_each(|it| cluster.direct(1, Directive::Absent(&it.to_le_bytes())));
            cluster.send(&[(10, format!("DEL {round}:a {round}:b {round}:c {round}:d"))]);
            (10..40).for_each(|who| drop(cluster.replies(who)));
        }
    }
}

#[test]
fn nodes_are_invisible() {
    compare(Cluster::new(), size(300, 10_000));
}

#[test]
fn nodes_are_invisible_beside_a_redis() {
    needs!("redis-server");
    compare(Cluster::of(|_| backing::plain()), size(50, 1000));
}
