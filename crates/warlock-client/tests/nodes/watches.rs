//! Watches: what takes too long to bring about in a real cluster.

use std::sync::atomic::{AtomicBool, Ordering};

use crate::node::{Node, client, reply};

/// A feed in the reply to `FEED.LIST`.
fn feed(name: &str, prefix: &str) -> String {
    let (values, length, last) = ("1".to_owned(), "0".to_owned(), "5-0".to_owned());
    let (name, prefix) = (name.to_owned(), prefix.to_owned());
    let field = |(name, value): (&str, String)| {
        let kind = if ["values", "length"].contains(&name) { ':' } else { '+' };
        format!("${}\r\n{name}\r\n{kind}{value}\r\n", name.len())
    };
    let names = ["name", "prefix", "values", "length", "last-id"].into_iter();
    format!(
        "%5\r\n{}",
        String::from_iter(names.zip([name, prefix, values, length, last]).map(field))
    )
}

#[tokio::test]
async fn a_new_feed_replaces_only_those_of_watches_that_nobody_has_made_for_an_hour() {
    let is_created = AtomicBool::new(false);
    let node = Node::start(move |arguments| match arguments[0].as_slice() {
        b"FEED.LIST" if is_created.load(Ordering::Relaxed) => {
            reply(&format!("*1\r\n{}", feed("__watch__:new", "new")))
        }
        b"FEED.LIST" => {
            let feeds =
                [feed("__watch__:old", "old"), feed("__watch__:used", "u"), feed("old", "o")];
            reply(&format!("*3\r\n{}", feeds.concat()))
        }
        b"XINFO" => {
            let idle = if arguments[2].ends_with(b"old") { 3_600_001 } else { 3_600_000 };
            reply(&format!("*1\r\n%1\r\n$4\r\nidle\r\n:{idle}\r\n"))
        }
        name => {
            is_created.fetch_or(name == b"FEED.CREATE", Ordering::Relaxed);
            reply("+OK\r\n")
        }
    });
    let node = node.await;
    let watcher = client(&[&node]).watch("new").start().await.unwrap();
    assert_eq!(watcher.position().to_string(), "5-0@__watch__:new");
    let dropped = node.requests().into_iter().filter(|it| it.starts_with("FEED.DROP"));
    assert_eq!(Vec::from_iter(dropped), ["FEED.DROP __watch__:old"]);
}
