//! `warlock-admin top`, and the figures that it shares with the console and the metrics.

use std::path::PathBuf;
use std::process::Command;

use serde_json::Value as Json;
use warlock_support::needs;
use warlock_tests::{Cluster, Node, admin, done, eventually};

/// It would set the title of a terminal, clear it, and reverse the text.
const HOSTILE: &str = "<b>\x1b]0;owned\x07\x1b[2J\u{202e}";

/// A terminal of 80 columns and 24 rows, in which `top` runs.
struct Terminal(PathBuf);

impl Terminal {
    fn start(cluster: &Cluster, node: &Node) -> Self {
        let terminal = Self(cluster.directory().join("tmux"));
        let top =
            format!("{} --addr {} top; echo status $?; read _", admin().display(), node.client);
        terminal.tmux(&["new-session", "-d", "-x", "80", "-y", "24", "sh", "-c", &top]);
        terminal
    }

    fn tmux(&self, words: &[&str]) -> String {
        let output =
            Command::new("tmux").args(["-f", "/dev/null", "-S"]).arg(&self.0).args(words).output();
        let output = output.expect("there is no tmux: run scripts/setup");
        String::from_utf8_lossy(&output.stdout).into_owned()
    }

    /// Waits until the screen has these texts, in this order.
    #[track_caller]
    fn shows(&self, texts: &[&str]) -> String {
        eventually(&format!("the screen has {texts:?}"), || {
            let screen = self.tmux(&["capture-pane", "-p"]);
            let rest =
                texts.iter().try_fold(&screen[..], |rest, text| Some(rest.split_once(text)?.1));
            if rest.is_some() { Ok(screen) } else { Err(screen) }
        })
    }

    fn press(&self, keys: &[&str]) {
        self.tmux(&[&["send-keys"], keys].concat());
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        let _ = Command::new("tmux").arg("-S").arg(&self.0).arg("kill-server").output();
    }
}

fn contend(node: &Node, name: &str, owners: &[&str]) {
    for owner in owners {
        node.connect().ok(&["LOCK.ACQUIRE", name, owner, "PX", "600000", "QUEUE", "0"]);
    }
}

#[test]
fn the_screen_sorts_filters_opens_a_lock_and_follows_a_failover() {
    needs!("tmux");
    let mut cluster = Cluster::start();
    let master = cluster.master();
    contend(cluster.node(1), "oldest", &["holder", "waiter"]);
    contend(cluster.node(1), "crowded", &["one", "two", "three", "four"]);
    contend(cluster.node(1), HOSTILE, &["<i>", "other"]);
    let terminal = Terminal::start(&cluster, cluster.node(master));
    terminal.shows(&[
        "healthy, survives 1 failure",
        "n3",
        "oldest",
        "crowded",
        r"<b>\x1b]0;",
        "q quit",
    ]);
    assert!(!terminal.tmux(&["display-message", "-p", "#{pane_title}"]).contains("owned"));
    terminal.press(&["s"]);
    terminal.shows(&["crowded", "oldest", "sort: waiters"]);
    terminal.press(&["/", "r", "o", "w", "Enter"]);
    eventually("only one lock is left", || {
        let screen = terminal.shows(&["crowded", "filter: row"]);
        if screen.contains("oldest") { Err(screen) } else { Ok(()) }
    });
    terminal.press(&["Enter"]);
    terminal.shows(&["1 holder, 3 waiters", "holds", "one", "waits 1", "two", "three", "four"]);
    cluster.node_mut(master).kill();
    let successor = format!("master n{}", cluster.master());
    terminal.shows(&[&successor, "degraded", "down", "waits 3", "is elected master"]);
    terminal.press(&["q"]);
    terminal.shows(&["status 0"]);
}

#[test]
fn one_sample_is_text_or_json_without_control_characters() {
    let cluster = Cluster::start();
    contend(cluster.node(1), HOSTILE, &["holder", "waiter"]);
    let text = done(cluster.node(2), &["top", "--once"]);
    assert!(text.chars().all(|it| it == '\n' || (' '..='~').contains(&it)), "{text:?}");
    assert!(text.contains("Locks: 1 held, 1 waiting") && text.contains("holder"), "{text}");
    let sample: Json = serde_json::from_str(&done(cluster.node(2), &["--json", "top"])).unwrap();
    assert_eq!(sample["nodes"].as_array().unwrap().len(), 3);
    assert_eq!(sample["locks"][0]["name"], HOSTILE);
    assert_eq!(sample["locks"][0]["waiters"][0]["owner"], "waiter");
}

#[test]
fn metrics_count_latencies_locks_failovers_and_backups_and_name_no_key() {
    let mut cluster = Cluster::start();
    let (first, follower) = (cluster.master(), cluster.follower());
    let mut resp = cluster.node(follower).connect();
    contend(cluster.node(follower), "secret-lock", &["secret-holder", "secret-waiter", "third"]);
    resp.ok(&["LOCK.ACQUIRE", "secret-brief", "me", "PX", "1"]);
    resp.ok(&["LOCK.FORCE", "secret-lock", "stuck"]);
    resp.ok(&["SESSION.OPEN", "600000", "NAME", "secret-session"]);
    (0..5).for_each(|_| drop(resp.ok(&["GET", "secret-key"])));
    let backup = cluster.directory().join("backup");
    done(cluster.node(follower), &["backup", backup.to_str().unwrap()]);
    let expect = |node: &Node, values: &[(&str, f64)]| {
        for (name, value) in values {
            eventually(name, || {
                let seen = node.metric(&format!("warlock_{name}"))?;
                (seen == *value).then_some(()).ok_or(seen.to_string())
            });
        }
    };
    let state = [("locks_held", 1.0), ("locks_waiting", 1.0), ("sessions", 1.0)];
    expect(cluster.node(follower), &state);
    expect(
        cluster.node(follower),
        &[
            ("locks_granted_total", 3.0),
            ("locks_expired_total", 1.0),
            ("locks_forced_total", 1.0),
            ("locks_wait_seconds_count", 1.0),
            ("command_latency_seconds_count{kind=\"read\"}", 5.0),
        ],
    );
    let node = cluster.node(follower);
    assert!(node.metric("warlock_command_latency_seconds_count{kind=\"write\"}").unwrap() >= 6.0);
    assert!(node.metric("warlock_locks_longest_wait_seconds").unwrap() > 0.0);
    assert!(
        cluster.nodes.iter().any(|it| it.metric("warlock_last_backup_timestamp_seconds").is_ok())
    );
    for path in ["/", "/metrics", "/readyz"] {
        assert!(!node.page(path).unwrap().body.contains("secret-"), "{path}");
    }
    let failovers =
        |cluster: &Cluster, id| cluster.node(id).metric("warlock_failovers_total").unwrap();
    let before = failovers(&cluster, follower);
    done(cluster.node(first), &["transfer-master", &format!("n{follower}")]);
    assert_eq!(failovers(&cluster, follower), before, "a transfer is planned");
    cluster.node_mut(follower).kill();
    let successor = cluster.master();
    assert!(failovers(&cluster, successor) >= 1.0);
    cluster.node_mut(follower).start();
    expect(cluster.node(follower), &state);
    expect(cluster.node(follower), &[("locks_forced_total", 0.0)]);
}

#[test]
fn the_overview_has_the_reports_of_all_members_and_the_remedy_for_one_that_is_down() {
    let mut cluster = Cluster::start();
    let (follower, master) = (cluster.follower(), cluster.master());
    let mut resp = cluster.node(master).connect();
    let mut overview =
        || serde_json::from_str::<Json>(&resp.text(&["WARLOCK", "OVERVIEW"])).unwrap();
    eventually("each member has reported both its links", || {
        let it = overview();
        let links = |id: &str| it["reports"][id]["round_trip_ms"].as_object().map(|it| it.len());
        let is_whole = ["1", "2", "3"].map(links) == [Some(2); 3] && it["survives"] == 1;
        is_whole.then_some(()).ok_or(it.to_string())
    });
    cluster.node_mut(follower).kill();
    eventually("the dead member is a problem", || {
        let it = overview();
        let is_told = it["problems"][0]["node"] == follower
            && it["problems"][0]["remedy"].as_str().is_some_and(|it| it.starts_with("Start"))
            && it["events"][0]["text"] == format!("n{follower} is down")
            && it["reports"][follower.to_string()].is_null()
            && it["survives"] == 0;
        is_told.then_some(()).ok_or(it.to_string())
    });
}
