//! Pipelines across changes of the master have the replies of their commands one by one.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use warlock_paxos::SplitMix64;
use warlock_support::client::{Client, text};
use warlock_support::seeds::seed;
use warlock_tests::Cluster;

/// `K` stands for one of a few keys of the pipeline, and `N` for a small number.
const LINES: &str = "SET K N; GET K; INCR K; DEL K; INCRBYFLOAT K 0.5; RENAME K K; LPUSH K N N; \
    LTRIM K 0 N; LREM K 1 N; LPOP K N; LRANGE K 0 -1; ZADD K N N; ZREMRANGEBYSCORE K 0 N; \
    SET K LONG; STRLEN K; SELECT 1; SELECT 0; PING; ECHO N; MULTI; MULTI; EXEC; EXEC; EXEC; \
    DISCARD; CLIENT GETNAME; NOSUCH; GET";

/// The commands of a seed, on keys with this prefix.
fn commands(seed: u64, prefix: &str) -> Vec<String> {
    let (mut dice, lines) = (SplitMix64::new(seed), Vec::from_iter(LINES.split("; ")));
    let mut below = |bound: usize| usize::try_from(dice.next_u64() % bound as u64).unwrap_or(0);
    let command = |_| {
        let words = lines[below(lines.len())].split(' ').map(|word| match word {
            "K" => format!("{prefix}:{seed}:{}", below(3)),
            "N" => below(5).to_string(),
            "LONG" => "x".repeat(30_000),
            word => word.to_owned(),
        });
        Vec::from_iter(words).join(" ") + "\r\n"
    };
    (0..120).map(command).collect()
}

fn receive(client: &mut Client) -> String {
    text(&client.receive().expect("the node of the client stays up"))
}

/// Sends the commands of a seed in pieces of random lengths, and returns their replies.
fn pipeline(mut client: Client, seed: u64) -> Vec<String> {
    let (commands, mut dice) = (commands(seed, "pipelined"), SplitMix64::new(!seed));
    let input = commands.concat();
    let mut rest = input.as_bytes();
    while !rest.is_empty() {
        let length = usize::try_from(1 << (dice.next_u64() % 15)).unwrap_or(1).min(rest.len());
        client.send_raw(rest.split_off(..length).unwrap_or_default()).expect("it is connected");
    }
    commands.iter().map(|_| receive(&mut client)).collect()
}

#[test]
fn random_pipelines_keep_their_replies_through_transfers_and_crashes_of_the_master() {
    let mut cluster = Cluster::start();
    let (address, is_over) = (cluster.node(1).client, AtomicBool::new(false));
    cluster.make_master(2);
    let first = seed(0);
    let replies = thread::scope(|scope| {
        let sender = scope.spawn(|| {
            let seeds =
                (first..).take_while(|seed| *seed < first + 10 || !is_over.load(Ordering::Relaxed));
            Vec::from_iter(
                seeds.take(400).map(|it| pipeline(Client::connect(address).unwrap(), it)),
            )
        });
        for master in [1, 3, 2] {
            cluster.make_master(master);
        }
        cluster.node_mut(2).kill();
        cluster.master();
        is_over.store(true, Ordering::Relaxed);
        sender.join().unwrap()
    });
    let is_refused = |it: &String| it.contains("UNKNOWN") || it.contains("CLUSTERDOWN");
    let mut compared = 0;
    for (seed, replies) in (first..).zip(replies).filter(|(_, it)| !it.iter().any(is_refused)) {
        let mut client = cluster.node(1).connect();
        for (place, command) in commands(seed, "alone").iter().enumerate() {
            client.send_raw(command.as_bytes()).unwrap();
            assert!(replies[place] == receive(&mut client), "seed {seed}, command {place}");
        }
        compared += 1;
    }
    assert!(compared >= 5, "{compared}");
}
