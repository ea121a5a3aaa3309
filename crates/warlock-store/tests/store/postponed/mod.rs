//! A command has the same result in any batch (B1 to B3).

mod cluster;
mod drawn;
mod order;

use warlock_store::Directive;
use warlock_store::limits::{OFFER_WAIT_MS, PRESENCE_LATE_MS, PRESENCE_PATIENCE_MS};

use self::cluster::Cluster;
use crate::trio::NOTHING;

/// The master gives up the second node.
const GIVEN_UP: Directive<'_> = Directive::Overdue(&2_u16.to_le_bytes());

/// A cluster in which `q` has these elements, and a client of the silent second node waits there.
fn with_offer(elements: &str) -> Cluster {
    let mut cluster = Cluster::new();
    cluster.silent = vec![2];
    cluster.send(&[(21, "BLPOP q 0"), (10, &format!("RPUSH q {elements}"))]);
    cluster
}

#[test]
fn one_answer_settles_a_whole_pipeline_for_idle_workers() {
    let mut cluster = Cluster::new();
    cluster.send(&Vec::from_iter((20..30).map(|who| (who, "BRPOP q 0"))));
    let jobs = (20..30).flat_map(|job| [format!("LPUSH q {job}"), "LTRIM q 0 2".to_owned()]);
    cluster.send(&Vec::from_iter(jobs.map(|line| (11, line))));
    assert_eq!(cluster.settle(), 1);
    assert_eq!(cluster.replies(11), ["1", "OK"].repeat(10));
    (20..30).for_each(|who| assert_eq!(cluster.replies(who), [format!("[q {who}]")]));
}

#[test]
fn only_the_commands_that_depend_on_an_offer_wait() {
    let mut cluster = with_offer("a b c");
    cluster.send(&[(11, "FLUSHDB"), (12, "LPOP q"), (12, "BLPOP q 0"), (12, "INCR n")]);
    cluster.send(&[(12, "LPOP q"), (12, "INCR n")]);
    assert_eq!(cluster.replies(12), ["a", "[q b]", "1"]);
    cluster.silent.clear();
    cluster.settle();
    assert_eq!(cluster.replies(21), ["[q c]"]);
    assert_eq!(cluster.replies(12), ["nil", "1"]);
}

#[test]
fn a_push_waits_for_an_offer_at_the_key_to_which_it_would_be_moved() {
    let mut cluster = Cluster::new();
    cluster.silent = vec![2];
    cluster.send(&[(21, "BLMPOP 0 1 far LEFT COUNT 2"), (12, "BLMOVE near far LEFT RIGHT 0")]);
    cluster.send(&[(13, "BLMOVE q near LEFT RIGHT 0"), (11, "RPUSH far a")]);
    cluster.send(&[(11, "RPUSH q b"), (14, "LLEN q")]);
    assert_eq!((cluster.replies(11), cluster.replies(13)), (vec!["1".to_owned()], vec![]));
    cluster.silent.clear();
    cluster.settle();
    assert_eq!(cluster.replies(21), ["[far [a]]"]);
    assert_eq!(cluster.replies(12), ["b"]);
}

#[test]
fn moved_elements_arrive_in_the_order_of_their_pushes() {
    let mut cluster = Cluster::new();
    cluster.send(&[(21, "BLMOVE p done LEFT RIGHT 0"), (12, "BLMOVE q done LEFT RIGHT 0")]);
    cluster.send(&[(11, "RPUSH p first"), (11, "RPUSH q second"), (11, "LRANGE done 0 -1")]);
    cluster.settle();
    assert_eq!(cluster.replies(11), ["1", "1", "[first second]"]);
}

#[test]
fn a_dead_waiter_delays_commands_for_a_bounded_time_and_takes_nothing() {
    let mut cluster = with_offer("a");
    cluster.send(&[(11, "RPUSH q b"), (11, "LTRIM q 0 9"), (11, "LRANGE q 0 -1")]);
    cluster.pass(PRESENCE_LATE_MS - 1);
    assert_eq!(cluster.replies(11), NOTHING);
    cluster.pass(1);
    assert_eq!(cluster.replies(11), ["2"]);
    cluster.pass(PRESENCE_PATIENCE_MS - PRESENCE_LATE_MS);
    cluster.direct(1, GIVEN_UP);
    assert_eq!(cluster.replies(11), ["OK", "[a b]"]);
}

#[test]
fn the_wait_ends_although_the_master_still_awaits_the_node() {
    let mut cluster = with_offer("a");
    cluster.send(&[(11, "DEL q")]);
    for _ in 0..OFFER_WAIT_MS / 1000 {
        assert_eq!(cluster.replies(11), NOTHING);
        cluster.pass(1000);
    }
    assert_eq!(cluster.replies(11), ["1"]);
}

#[test]
fn a_lock_that_is_being_handed_over_is_shown_with_its_new_holder() {
    let mut cluster = Cluster::new();
    cluster.send(&[(11, "LOCK.ACQUIRE l one PX 9000"), (21, "LOCK.ACQUIRE l two PX 9000 BLOCK 0")]);
    let release = format!("LOCK.RELEASE l {}", cluster.replies(11)[0]);
    cluster.send(&[(11, &*release), (12, "LOCK.INFO l")]);
    cluster.settle();
    let info = cluster.replies(12).concat();
    assert!(info.contains("two") && info.ends_with("waiters []]"), "{info}");
}

#[test]
fn long_replies_pause_their_connection_and_no_other() {
    let mut cluster = Cluster::new();
    cluster.send(&[(10, "SETRANGE k 599 v")]);
    cluster.set_budget(1000);
    for line in ["GET k", "GETEX k", "GET k; INCR m", "EVAL return_redis.call('GET','k') 0"] {
        cluster.send(&[[(11, line); 6].as_slice(), &[(12, "INCR n")]].concat());
        assert_eq!(cluster.replies(12).len(), 1);
        for _ in 0..3 {
            cluster.pass(60_000);
            assert_eq!(cluster.replies(11).len(), 2, "{line}");
            cluster.answer();
        }
    }
}

#[test]
fn every_replica_counts_all_members_of_a_pop() {
    let mut cluster = Cluster::new();
    cluster.send(&[(10, format!("ZADD z 1 short 2 {}", "m".repeat(2000)))]);
    cluster.set_budget(1000);
    cluster.send(&[(11, "ZPOPMIN z 2"), (11, "INCR n")]);
    assert_eq!(cluster.replies(11).len(), 1);
    cluster.settle();
    assert_eq!(cluster.replies(11), ["1"]);
}

#[test]
fn the_long_reply_of_a_script_pauses_its_connection() {
    for reply in ["a", "{ok=a}"] {
        let mut cluster = Cluster::new();
        cluster.set_budget(2000);
        let script = format!("EVAL local_a=('x'):rep(3000)_return_{reply} 0");
        cluster.send(&[(11, &script), (11, &script)]);
        assert_eq!(cluster.replies(11).len(), 1, "{reply}");
        cluster.settle();
        assert!(cluster.replies(11)[0].len() >= 3000, "{reply}");
    }
}

#[test]
fn slow_scripts_take_turns_and_let_a_quick_one_pass() {
    let mut cluster = Cluster::new();
    cluster.set_budget(1000);
    let slow = "EVAL for_i=1,200000_do_end_return_1 0";
    cluster.send(&[(11, slow), (11, slow), (11, slow), (12, slow), (13, "EVAL return_2 0")]);
    for expected in [[1, 0, 1], [1, 0, 0], [0, 1, 0], [1, 0, 0]] {
        assert_eq!([11, 12, 13].map(|who| cluster.replies(who).len()), expected);
        cluster.answer();
    }
}

#[test]
fn a_cache_evicts_between_commands_that_outgrow_it() {
    let mut cluster = Cluster::of(|_| crate::small());
    cluster.direct(1, Directive::Configure(b"maxmemory\n20mb\nmaxmemory-policy\nallkeys-random\n"));
    cluster.send(&Vec::from_iter((0..12).map(|key| (11, format!("SETRANGE {key} 9999999 v")))));
    cluster.settle();
    assert_eq!(cluster.replies(11), ["10000000"; 12]);
}

#[test]
fn a_postponed_renewal_keeps_its_lease() {
    let mut cluster = with_offer("a");
    cluster.send(&[(11, "LOCK.ACQUIRE l one PX 500")]);
    let renewal = format!("LOCK.EXTEND l {} 500", cluster.replies(11)[0]);
    cluster.send(&[(11, "DEL q"), (11, &renewal)]);
    (0..PRESENCE_PATIENCE_MS / 100).for_each(|_| cluster.pass(100));
    cluster.direct(1, GIVEN_UP);
    assert_eq!(cluster.replies(11), ["1", "OK"]);
}

#[test]
fn a_postponed_pop_takes_nothing_for_a_client_that_is_gone() {
    let (connection, node) = (31_u64.to_le_bytes(), 3_u16.to_le_bytes());
    for (from, end) in [(3, Directive::Cancel(&connection)), (1, Directive::Absent(&node))] {
        let mut cluster = with_offer("a");
        cluster.send(&[(31, "LLEN q"), (31, "BLPOP other 0")]);
        cluster.silent = vec![3];
        cluster.send(&[(11, "RPUSH other job")]);
        cluster.settle();
        cluster.direct(from, end);
        cluster.pass(PRESENCE_PATIENCE_MS);
        cluster.direct(1, Directive::Overdue(&node));
        cluster.send(&[(11, "LLEN other")]);
        assert_eq!(cluster.replies(31), ["0", "dropped"]);
        assert_eq!(cluster.replies(11), ["1", "1"]);
        assert!(cluster.replicas[0].applier.status().clients.postponed.is_empty());
    }
}

#[test]
fn nothing_is_taken_behind_a_command_that_blocks() {
    let mut cluster = Cluster::new();
    cluster.send(&[(11, "RPUSH q a b c"), (11, "LOCK.ACQUIRE held one PX 9000")]);
    let [held, free] = ["held", "free"].map(|it| format!("LOCK.ACQUIRE {it} two PX 9000 BLOCK 0"));
    let tentative = [(21, "BLPOP q 0"), (21, &held), (21, &free), (21, "BLPOP q 0")];
    cluster.send(&[&tentative[..], &[(22, "BLPOP q 0"), (22, "LOCK.INFO free")]].concat());
    assert_eq!(cluster.replies(21), ["[q a]", "-ERR", "-ERR"]);
    assert_eq!(cluster.replies(22), ["[q b]", "[holders [] waiters []]"]);
}

#[test]
fn a_postponed_command_that_blocks_drops_those_behind_it() {
    let mut cluster = with_offer("a");
    cluster.send(&[(11, "RPUSH full x y")]);
    let tentative = ["LLEN q", "BLPOP full 0", "BLPOP empty 0", "BLPOP full 0"];
    cluster.send(&tentative.map(|line| (31, line)));
    cluster.restore(2);
    cluster.replicas.iter_mut().for_each(|it| it.applier.note_new_master());
    cluster.silent.clear();
    cluster.pass(0);
    cluster.settle();
    assert_eq!(cluster.replies(31), ["0", "[full x]", "dropped"]);
    cluster.send(&[(31, "BLPOP full 0")]);
    assert_eq!(cluster.replies(31), ["[full y]"]);
}

#[test]
fn feature_version_3_postpones_nothing() {
    let mut cluster = Cluster::new();
    cluster.replicas.iter_mut().for_each(|it| it.applier.request_feature_version(3));
    cluster.send(&[(21, "BLPOP q 0"), (11, "RPUSH q a"), (11, "DEL q")]);
    assert_eq!(cluster.replies(11), ["1", "1"]);
}
