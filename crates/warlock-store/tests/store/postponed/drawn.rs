//! Random pipelines under small budgets get the replies of the same commands, sent one by one to
//! the node of the blocked clients.

use warlock_store::conformance::Draw;
use warlock_support::needs;
use warlock_support::seeds::seed;

use super::cluster::Cluster;
use crate::generated::backing;
use crate::trio::Who;

/// In each line, `@` stands for the prefix of a connection's keys and `#` for a value. No command
/// adds more than one element to a queue, so no pop finds a surplus.
const LINES: &[&str] = &[
    "LPUSH @a #",
    "RPUSH @a #",
    "RPUSH @b #",
    "LTRIM @a 0 0",
    "LPOP @a",
    "RPOP @c 2",
    "LRANGE @a 0 -1",
    "LLEN @c",
    "DEL @a @b @c",
    "RPOPLPUSH @c @d",
    "ZADD @z 1 #",
    "ZREMRANGEBYRANK @z 0 -1",
    "SET @s # GET",
    "GET @s",
    "GETDEL @s",
    "RPUSH @a #; LLEN @a; GET @s",
    "EVAL return_redis.call('LPUSH',KEYS[1],ARGV[1]) 1 @a #",
    "EVAL return_redis.call('DEL','@b') 0",
    "INCR @n; EVAL for_i=1,2000_do_end_return_redis.call('LLEN',KEYS[1]) 1 @b",
];

/// Scripts that meet an undeclared key after a write. A backing Redis cannot take them back.
const UNDONE: &[&str] = &[
    "EVAL redis.call('INCR','@n')_return_redis.call('LPOP','@a') 0",
    "INCR @n; EVAL return_redis.call('DEL','@a') 0",
];

const WAITS: &[&str] = &["BRPOP @a 0", "BLPOP @b @a 0", "BRPOPLPUSH @a @c 0", "BZPOPMIN @z 0"];

fn compare(mut batched: Cluster, mut single: Cluster, lines: &[&str], rounds: u64) {
    let (mut draw, mut postponing) = (Draw(seed(7)), 0);
    for round in 0..rounds {
        let mut pipelines: Vec<(Who, String)> = Vec::new();
        let line = |draw: &mut Draw, lines: &[&str], owner: Who| {
            let value = format!("{}{}", draw.below(1000), "v".repeat(draw.one(&[0, 70, 900])));
            draw.one(lines).replace('@', &format!("{round}:{owner}:")).replace('#', &value)
        };
        batched.set_budget(draw.one(&[1, 100, 2000, 1 << 21]));
        let clients = Vec::from_iter((0..10).map(|it| it + draw.one::<Who>(&[10, 20, 30])));
        for waiter in &clients[2..] {
            let wait = line(&mut draw, WAITS, waiter % 2);
            batched.send(&[(*waiter, &wait)]);
            single.send(&[(10 + waiter % 10, &wait)]);
        }
        for _ in 0..40 {
            let sender = draw.one(&clients[..2]);
            pipelines.push((sender, line(&mut draw, lines, sender % 2)));
        }
        pipelines.iter().for_each(|(who, line)| single.send(&[(10 + who % 10, line)]));
        for batch in pipelines.chunks(draw.one(&[3, 15, 40])) {
            batched.send(batch);
            postponing +=
                u64::from(!batched.replicas[0].applier.status().clients.postponed.is_empty());
            match draw.below(8) {
                0 if !batched.replicas[0].reader.backend().is_remote() => {
                    batched.restore(draw.below(3));
                }
                1 => batched.replicas.iter_mut().for_each(|it| it.applier.note_new_master()),
                2..5 => _ = batched.answer(),
                _ => {}
            }
        }
        batched.pass(0);
        batched.settle();
        for who in clients {
            let expected = single.replies(10 + who % 10);
            assert_eq!(batched.replies(who), expected, "client {who} of {pipelines:#?}");
        }
    }
    assert!(postponing > rounds, "{postponing}");
}

#[test]
fn batches_are_invisible() {
    compare(Cluster::new(), Cluster::new(), &[LINES, UNDONE].concat(), 60);
}

#[test]
fn batches_are_invisible_beside_a_redis() {
    needs!("redis-server");
    compare(Cluster::of(|_| backing::plain()), Cluster::new(), LINES, 20);
}
