//! Examples that show their output.

use std::env;
use std::process::Command;

use warlock_support::needs;
use warlock_tests::{Cluster, DevCluster, Process, run_ok, warlockd};

use super::page::Page;

/// Makes `redis-cli` print as it does in a terminal, except in a command substitution.
const PRELUDE: &str = r#"set -o errexit
redis-cli() {
    if ((BASH_SUBSHELL == 0)); then set -- --no-raw "$@"; fi
    command redis-cli "$@"
}
"#;

#[test]
fn the_first_session_of_the_readme_prints_what_it_shows() {
    needs!("redis-cli");
    run_ok("redis-cli", &["--version"]);
    let cluster = DevCluster::patient(&[]);
    let (mut script, mut shown) = (PRELUDE.to_owned(), String::new());
    for example in Page::read("README.md").section("First session") {
        if !example.starts_with("$ ") {
            script += &format!("{{\n{example}\n}} >/dev/null\n");
            continue;
        }
        for line in example.lines() {
            match line.strip_prefix("$ ") {
                Some(command) => script += &format!("{command}\n"),
                None => shown += &format!("{line}\n"),
            }
        }
    }
    for (port, address) in (7001..).zip(&cluster.ready.clients) {
        script = script.replace(&format!(":{port} "), &format!(":{} ", address.port()));
        script = script.replace(&format!("-p {port} "), &format!("-p {} ", address.port()));
    }
    let programs = warlockd().parent().expect("a program is in a directory").display();
    let path = format!("{programs}:{}", env::var("PATH").expect("PATH is set"));
    let finished = Process::run(Command::new("bash").args(["-c", &script]).env("PATH", path));
    assert_eq!((finished.code, finished.log), (Some(0), shown));
}

/// Each command goes through `redis-cli` to another node. A token on the page stands for the one
/// that was really granted, and ages and times to live may differ.
#[test]
fn the_lock_and_session_examples_print_what_they_show() {
    needs!("redis-cli");
    let cluster = Cluster::steady();
    let page = concat!(
        include_str!("../../../docs/using/native-locks.md"),
        include_str!("../../../docs/using/locks.md"),
        include_str!("../../../docs/using/transactions.md")
    );
    let sessions = page.split("```console\n> ").skip(1).filter_map(|it| it.split("```").next());
    let (mut tokens, mut count) = (Vec::<(String, String)>::new(), 0);
    for (exchange, node) in
        sessions.flat_map(|it| it.split("\n> ")).zip(cluster.nodes.iter().cycle())
    {
        let real =
            tokens.iter().fold(exchange.to_owned(), |text, (shown, is)| text.replace(shown, is));
        let (command, shown) = real.split_once('\n').unwrap();
        let (host, port) = (node.client.ip(), node.client.port());
        let line = format!("set -f; redis-cli --no-raw -h {host} -p {port} {command}");
        let said = run_ok("sh", &["-c", &line]);
        let [shown, said] = [shown, &said].map(|text| text.split_whitespace().collect::<Vec<_>>());
        assert_eq!(shown.len(), said.len(), "{command}: {said:?}");
        for (place, (word, is)) in shown.iter().zip(&said).enumerate().filter(|(_, (a, b))| a != b)
        {
            let is_time = place > 2 && ["\"age\"", "\"ttl\""].contains(&shown[place - 3]);
            assert!(is_time || (place == 1 && word.len() == 16), "{command}: {said:?}");
            tokens.extend((!is_time).then(|| ((*word).to_owned(), (*is).to_owned())));
        }
        count += 1;
    }
    assert_eq!(count, page.matches("\n> ").count());
}
