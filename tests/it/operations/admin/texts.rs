//! Every output of both programs shows the texts of users in the same way.

use std::fs;

use serde_json::Value as Json;
use warlock_resp::Value;
use warlock_tests::{Client, Cluster, Node, done, eventually, operate};

/// A text, and how it is shown. The empty text stands for the text itself.
const TEXTS: [(&[u8], &str); 11] = [
    ("<\u{417}\u{430}\u{301}'s>".as_bytes(), ""),
    ("<\u{928}\u{92e}\u{938}\u{94d}\u{924}\u{947}>".as_bytes(), ""),
    ("<\u{9375}\u{1f511}>".as_bytes(), ""),
    (b"<\x1b[2J>", r"<\x1b[2J>"),
    (b"<a\nb>", r"<a\nb>"),
    ("<\u{9b}>".as_bytes(), r"<\u{9b}>"),
    ("<\u{202e}>".as_bytes(), r"<\u{202e}>"),
    ("<\u{2028}>".as_bytes(), r"<\u{2028}>"),
    ("<\u{200b}>".as_bytes(), r"<\u{200b}>"),
    ("<\u{e0041}>".as_bytes(), r"<\u{e0041}>"),
    (b"<\xc3\xa9\xff>", "<\u{e9}\\xff>"),
];

/// What those texts have and no output may have. The last replaces bytes that are not UTF-8.
const HIDDEN: [char; 7] =
    ['\x1b', '\u{9b}', '\u{202e}', '\u{2028}', '\u{200b}', '\u{e0041}', '\u{fffd}'];

/// The texts as a terminal shows them.
fn shown() -> [&'static str; TEXTS.len()] {
    TEXTS.map(|(text, shown)| if shown.is_empty() { str::from_utf8(text).unwrap() } else { shown })
}

/// The texts as a JSON parser returns them.
fn values() -> [&'static str; TEXTS.len()] {
    TEXTS.map(|(text, shown)| str::from_utf8(text).unwrap_or(shown))
}

/// Checks that `output` has each of the `expected` texts behind `lead`, and nothing hidden.
fn check_text(output: &str, lead: &str, expected: &[&str]) -> Result<(), String> {
    assert!(!output.contains(HIDDEN), "{output:?}");
    let missing = expected.iter().find(|it| !output.contains(&format!("{lead}{it}")));
    missing.map_or(Ok(()), |it| Err(format!("{lead}{it} is not in {output}")))
}

/// Checks the strings in lines of JSON, as [`check_text`] checks text.
fn check_json(output: &str, lead: &str, expected: &[&str]) -> Result<(), String> {
    assert!(!output.contains(HIDDEN), "{output:?}");
    let objects = output.lines().filter(|line| line.starts_with('{'));
    let parsed = String::from_iter(objects.map(|it| it.parse::<Json>().unwrap().to_string()));
    let encoded = |text: &str| Json::from(text).to_string().trim_matches('"').to_owned();
    let missing = expected.iter().find(|it| !parsed.contains(&encoded(&format!("{lead}{it}"))));
    missing.map_or(Ok(()), |it| Err(format!("{lead}{it:?} is not in {output}")))
}

/// Sends a command with `text` substituted for each `%`.
#[track_caller]
fn send(client: &mut Client, command: &str, text: &[u8]) {
    let fill = |word: &str| Vec::from_iter(word.split('%').map(str::as_bytes)).join(text);
    let words = Vec::from_iter(command.split(' ').map(fill));
    client.queue_bytes(&Vec::from_iter(words.iter().map(Vec::as_slice)));
    client.flush().unwrap();
    let reply = client.receive().unwrap();
    assert!(!matches!(reply, Value::Error(_)), "{command}: {reply:?}");
}

fn start(log_format: &str) -> Cluster {
    let mut cluster = Cluster::builder().nodes(1).set("log.format", log_format).prepare();
    let audit = cluster.directory().join("audit").display().to_string();
    cluster.node_mut(1).start_with(&["--audit.file", &audit]);
    cluster.await_ready();
    let mut client = cluster.node(1).connect();
    for (text, _) in TEXTS {
        for command in [
            "LOCK.ACQUIRE held% owner PX 900000",
            "LOCK.ACQUIRE held% waiter PX 900000 QUEUE 0",
            "LOCK.ACQUIRE forced% owner PX 900000",
            "LOCK.FORCE forced% reason%",
            "SESSION.OPEN 900000 NAME session%",
            "WARLOCK QUOTA SET prefix% 1mb",
            "FEED.CREATE feed% PREFIX watched%",
            "EVAL redis.log(redis.LOG_WARNING,ARGV[1]) 0 script%",
        ] {
            send(&mut client, command, text);
        }
    }
    cluster
}

/// Checks the messages that repeat an argument or the reply of a node.
fn check_failures(node: &Node) {
    let stderr = |arguments: &[&str]| String::from_utf8(operate(node, arguments).stderr).unwrap();
    for (text, shown) in values().into_iter().zip(shown()) {
        if text.contains(['\n', '\\']) {
            continue;
        }
        let name = format!("held{text}");
        let busy = stderr(&["lock", &name, "--wait", "0", "--", "true"]);
        check_text(&busy, "held", &[shown]).unwrap();
        let script = ["--json", "exec", "EVAL", "return {err='ERR '..ARGV[1]}", "0", text];
        check_text(&stderr(&script[1..]), "", &[shown]).unwrap();
        check_json(&stderr(&script), "", &[text]).unwrap();
    }
    let flag = format!("--{}", values()[6]);
    check_text(&stderr(&[&flag]), "--", &shown()[6..7]).unwrap();
    check_text(&node.run_another(&[&flag]).log, "--", &shown()[6..7]).unwrap();
}

#[test]
fn every_table_message_and_json_output_shows_the_same_texts() {
    let mut cluster = start("\"text\"");
    let node = cluster.node(1);
    for (arguments, leads) in [
        (&["locks"][..], &["held"][..]),
        (&["history", "forced*"], &["forced", "reason"]),
        (&["sessions"], &["session"]),
        (&["quota"], &["prefix"]),
        (&["usage"], &["prefix"]),
    ] {
        eventually(arguments[0], || {
            let (text, json) =
                (done(node, arguments), done(node, &[&["--json"], arguments].concat()));
            leads.iter().try_for_each(|lead| {
                check_text(&text, lead, &shown()).and(check_json(&json, lead, &values()))
            })
        });
    }
    eventually("top", || check_text(&done(node, &["top", "--once"]), "held", &shown()));
    // The JSON of these two has bytes that are not UTF-8 in hexadecimal.
    eventually("top", || check_json(&done(node, &["--json", "top"]), "held", &values()[..10]));
    check_text(&done(node, &["feeds"]), "watched", &shown()).unwrap();
    check_json(&done(node, &["--json", "feeds"]), "watched", &values()[..10]).unwrap();
    // These have sentences that quote the texts.
    check_text(&done(node, &["audit"]), "reason", &shown()).unwrap();
    check_json(&done(node, &["--json", "audit"]), "prefix", &values()).unwrap();
    eventually("the audit file is written", || {
        let file = fs::read_to_string(cluster.directory().join("audit")).unwrap_or_default();
        check_json(&file, "prefix", &values())
    });
    check_failures(node);

    cluster.node_mut(1).terminate();
    check_text(&cluster.node(1).run_another(&["log"]).log, "held", &shown()).unwrap();
    check_json(&cluster.node(1).run_another(&["log", "--json"]).log, "held", &values()).unwrap();
}

#[test]
fn both_formats_of_the_log_show_the_same_texts() {
    for (format, check) in
        [("\"text\"", check_text as fn(&str, &str, &[&str]) -> _), ("\"json\"", check_json)]
    {
        let cluster = start(format);
        let (node, key) = (cluster.node(1), values().concat());
        let mut client = node.connect();
        client.ok(&["ACL", "SETUSER", "keyless", "on", ">password", "+get"]);
        client.ok(&["AUTH", "keyless", "password"]);
        assert!(matches!(client.call(&["GET", &key]), Ok(Value::Error(_))));
        node.await_log("denied a client");
        // In both formats, a field is a string of JSON.
        assert!(node.log_text().contains(r"<\u009b><\u202e><\u2028><\u200b><\udb40\udc41>"));
        for lead in ["lock \"forced", "): reason", "says: script"] {
            eventually(lead, || check(&node.log_text(), lead, &shown()));
        }
        let losses = shown().map(|it| format!("{it}\" was lost"));
        let losses = losses.each_ref().map(String::as_str);
        eventually("the losses are logged", || check(&node.log_text(), "forced", &losses));
    }
}
