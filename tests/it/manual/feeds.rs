//! The page on feeds.

use std::process::Command;

use warlock_support::needs;
use warlock_tests::{Cluster, Process};

/// Each example goes through `redis-cli` to another node. An ID on the page stands for the one that
/// was really given, which has the same second number. Slots may differ.
#[test]
fn the_feed_examples_print_what_they_show() {
    needs!("redis-cli");
    let cluster = Cluster::start();
    let page = include_str!("../../../docs/using/feeds.md");
    let examples = page.split("```console\n").skip(1).filter_map(|it| it.split("```").next());
    let mut ids = Vec::<(String, String)>::new();
    for (example, node) in examples.zip(cluster.nodes.iter().cycle()) {
        let mut exchanges = example.strip_prefix("> ").unwrap().split("\n> ");
        while let Some(first) = exchanges.next() {
            // A transaction needs one connection.
            let (mut commands, mut shown) = (String::new(), String::new());
            let mut next = Some(first);
            while let Some((command, reply)) = next.and_then(|it| it.split_once('\n')) {
                commands += &format!("{command}\n");
                shown += &format!("{reply}\n");
                let is_open = first.starts_with("MULTI") && command != "EXEC";
                next = is_open.then(|| exchanges.next()).flatten();
            }
            let [commands, shown] = [commands, shown]
                .map(|text| ids.iter().fold(text, |text, (shown, is)| text.replace(shown, is)));
            let (host, port) = (node.client.ip(), node.client.port());
            let line = format!("printf %s \"$0\" | redis-cli --no-raw -h {host} -p {port}");
            let said = Process::run(Command::new("sh").args(["-c", &line, &commands])).log;
            let [shown, said] = [&shown, &said].map(|text| words(text));
            assert_eq!(shown.len(), said.len(), "{commands}: {said:?}");
            for (place, (word, is)) in shown.iter().zip(&said).enumerate() {
                if word == is || (place > 1 && shown[place - 2] == "slot") {
                    continue;
                }
                let [wanted, given] = [word, is].map(|id| id.split_once('-').map(|it| it.1));
                assert!(wanted.is_some() && wanted == given, "{commands}: {said:?}");
                ids.push(((*word).to_owned(), (*is).to_owned()));
            }
        }
    }
    assert_eq!(ids.len(), 4, "{ids:?}");
}

/// Without quotes, and without the time that `redis-cli` adds to a slow reply.
fn words(text: &str) -> Vec<&str> {
    let is_time = |word: &str| word.starts_with('(') && word.ends_with("s)");
    text.split_whitespace().filter(|it| !is_time(it)).map(|it| it.trim_matches('"')).collect()
}
