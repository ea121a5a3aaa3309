//! `warlock-client` with one address of a real cluster: exactly-once calls and watches.

mod admin;
#[expect(dead_code, reason = "the test passes the address that `main` would read")]
#[path = "../../../../crates/warlock-client/examples/nightly.rs"]
mod nightly;

use std::cell::Cell;
use std::time::Duration;

use tokio::runtime::Builder;
use tokio::task::JoinSet;
use tokio::time::timeout;
use warlock_client::{
    Change, ChangeKind, Client, Command, Credentials, Error, Event, Options, Position, Reset,
    Section, State, Value, Watcher,
};
use warlock_tests::{Cluster, PATIENCE, Secured};

fn run<T>(test: impl Future<Output = T>) -> T {
    let runtime = Builder::new_current_thread().enable_all().build().expect("there is a runtime");
    runtime.block_on(async { timeout(PATIENCE, test).await }).expect("the test ends in time")
}

fn options(cluster: &Cluster, node: u16) -> Options {
    Options { call_timeout: PATIENCE, ..Options::new([cluster.node(node).client.to_string()]) }
}

fn command(words: &str) -> Command {
    let mut words = words.split(' ');
    Command::new(words.next().expect("there is a word")).args(words)
}

async fn send(client: &Client, commands: &str) {
    for words in commands.split("; ") {
        client.call(&command(words)).await.expect("the command is executed");
    }
}

async fn change(watcher: &mut Watcher) -> Change {
    match watcher.next().await.expect("a node serves") {
        Event::Change(change) => change,
        Event::Reset(reset) => panic!("{reset:?}"),
    }
}

#[test]
fn a_user_with_one_address_counts_once_and_sees_each_change_through_a_kill_of_the_master() {
    const TASKS: u64 = 8;
    const EACH: u64 = 25;
    let mut secured = Secured::new(Cluster::start());
    secured.exec("ACL SETUSER app on >secret ~app:* ~__watch__:* +@lock +@stream +incr");
    let credentials = Credentials::new("app", "secret").with_ca_file(&secured.ca).unwrap();
    let status: serde_json::Value = secured.done(&["--json", "status"]).parse().unwrap();
    let master = u16::try_from(status["master"].as_u64().unwrap()).unwrap();
    let client = Client::with_credentials(options(&secured.cluster, master), &credentials).unwrap();
    run(async {
        let mut watcher = client.watch("app:").with_values().start().await.unwrap();
        assert_eq!(client.addresses().len(), 3);
        let mut tasks = JoinSet::new();
        for _ in 0..TASKS {
            let client = client.clone();
            tasks.spawn(async move {
                let mut counts = Vec::<u64>::new();
                for _ in 0..EACH {
                    counts.push(client.query_once(&command("INCR app:n")).await.unwrap());
                }
                counts
            });
        }
        for count in 1..=TASKS * EACH {
            assert_eq!(change(&mut watcher).await.value, Some(count.to_string().into_bytes()));
            if count == 2 * TASKS {
                secured.cluster.node_mut(master).kill();
            } else if count == 10 * TASKS {
                let saved = watcher.position().to_string().parse().unwrap();
                watcher = client.watch("app:").after(saved).start().await.unwrap();
            }
        }
        let mut counts = tasks.join_all().await.concat();
        counts.sort_unstable();
        assert_eq!(counts, Vec::from_iter(1..=TASKS * EACH));
    });
}

#[test]
fn the_example_of_a_nightly_job_runs_on_one_of_three_machines() {
    let cluster = Cluster::start();
    let [a, b, c] = [1, 2, 3].map(|node| cluster.node(node).client.to_string());
    run(async {
        tokio::try_join!(nightly::run(&a), nightly::run(&b), nightly::run(&c)).unwrap();
        let client = Client::new(options(&cluster, 1));
        assert_eq!(client.query(&command("GET reports")).await, Ok(1));
    });
}

#[test]
fn a_value_of_a_grant_is_not_used_after_a_guarded_write_or_a_loss() {
    let cluster = Cluster::start();
    let (client, get) = (Client::new(options(&cluster, 1)), command("GET n"));
    run(async {
        send(&client, "SET n 1").await;
        let lock = client.session(PATIENCE).await.unwrap().lock("l").reads("n");
        let twice = async |section: &mut Section| {
            send(&client, "SET n 2").await;
            Ok::<[u64; 2], Error>([section.read(&get).await?, section.read(&get).await?])
        };
        assert_eq!(lock.wait().await.unwrap().section(twice).await, Ok([1, 2]));
        let after_write = async |section: &mut Section| {
            section.guard().query_once::<()>(&command("SET n 3")).await?;
            section.read::<u64>(&get).await
        };
        assert_eq!(lock.wait().await.unwrap().section(after_write).await, Ok(3));
        let after_loss = async |section: &mut Section| {
            send(&client, "LOCK.FORCE l test").await;
            let loss = section.guard().lost().await;
            assert_eq!(section.read::<u64>(&get).await, Err(Error::Lost(loss)));
            Ok::<_, Error>(())
        };
        assert!(lock.wait().await.unwrap().section(after_loss).await.is_err());
    });
}

#[test]
fn a_watch_says_when_it_cannot_tell_the_changes_and_gives_the_state() {
    let cluster = Cluster::start();
    let client = Client::new(options(&cluster, 1));
    let (gone, flushed) = (Event::Reset(Reset::PositionGone), Event::Reset(Reset::Flushed));
    run(async {
        send(&client, "FEED.CREATE all PREFIX a VALUES MAXLEN 4; SET a:1 x").await;
        let mut watcher = client.watch("a:").start().await.unwrap();
        let first = watcher.position().clone();
        send(&client, "RPUSH a:2 y").await;
        let keys = [(b"a:1".to_vec(), Some(b"x".to_vec())), (b"a:2".to_vec(), None)];
        assert_eq!(watcher.state().await, Ok(State::from(keys)));

        assert!(timeout(Duration::from_millis(1), watcher.next()).await.is_err());
        send(&client, "SET ab z; DEL a:1").await;
        let Change { key, kind, .. } = change(&mut watcher).await;
        assert_eq!((&key[..], kind), (&b"a:1"[..], ChangeKind::Deleted));
        let mut oldest = client.watch("a:").after(Position::OLDEST).start().await.unwrap();
        assert_eq!(change(&mut oldest).await.event, "set");
        send(&client, "FLUSHALL").await;
        assert_eq!(watcher.next().await, Ok(flushed));

        send(&client, "MSET a:1 1 a:2 2 a:3 3 a:4 4 a:5 5").await;
        assert_eq!(watcher.next().await.as_ref(), Ok(&gone));
        let mut late = client.watch("a:").after(first.clone()).start().await.unwrap();
        assert_eq!(late.position(), &first);
        assert_eq!(late.next().await.as_ref(), Ok(&gone));
        assert_eq!(late.position(), watcher.position());

        send(&client, "FEED.DROP all").await;
        assert_eq!(watcher.next().await, Ok(gone));
        send(&client, "SET a:6 6").await;
        assert_eq!(change(&mut watcher).await.key, b"a:6");
        let watchers = command("XINFO CONSUMERS __watch__:a: watchers");
        assert_eq!(client.query::<Vec<()>>(&watchers).await, Ok(vec![()]));
    });
}

#[test]
fn exactly_once_calls_outlast_their_session_and_work_under_a_lock() {
    let cluster = Cluster::start();
    let client = Client::new(options(&cluster, 1));
    let (count, counted) = (command("INCR n"), Cell::new(0));
    let next = || Ok(counted.replace(counted.get() + 1) + 1_u64);
    run(async {
        assert_eq!(client.query_once(&count).await, next());
        let session = client.sessions().await.unwrap()[0].id;
        send(&client, &format!("SESSION.CLOSE {session}")).await;
        assert_eq!(client.query_once(&count).await, next());
        let error = client.call_once(&command("LPOP n")).await.unwrap_err();
        assert!(error.to_string().starts_with("WRONGTYPE"), "{error}");
        let lock = client.session(PATIENCE).await.unwrap().lock("job");
        let take = async || lock.try_acquire().await.unwrap().expect("the lock is free");
        assert_eq!(take().await.release_after(&count).await, next());
        let error = take().await.release_after::<()>(&command("LPOP n")).await.unwrap_err();
        assert!(error.to_string().starts_with("WRONGTYPE"), "{error}");
        let guard = take().await;
        assert_eq!(guard.query_once(&count).await, next());
        client.force("job", "a test").await.unwrap();
        for lost in [guard.query_once::<u64>(&count).await, guard.release_after(&count).await] {
            assert!(matches!(lost, Err(Error::Lost(_))), "{lost:?}");
        }
        assert_eq!(client.query_once(&count).await, next());
    });
}

#[test]
fn a_section_commits_its_writes_with_the_release_or_not_at_all() {
    let cluster = Cluster::builder().nodes(1).start();
    let client = Client::new(options(&cluster, 1));
    run(async {
        let lock = client.session(PATIENCE).await.unwrap().lock("job");
        let section = async |lines: &[&str], is_forced| {
            let body = async |section: &mut Section| {
                for line in lines.iter().map(|it| command(it)) {
                    match client.is_read(&line).await? {
                        true => drop(section.read::<Value>(&line).await?),
                        false => section.write(line),
                    }
                }
                if is_forced { client.force("job", "a test").await.map(drop) } else { Ok(()) }
            };
            lock.wait().await.unwrap().section(body).await
        };
        assert_eq!(section(&["GET n", "INCR n", "HSET a f v", "HGET b f"], false).await, Ok(()));
        assert!(matches!(section(&["INCR n", "MGET a n"], false).await, Err(Error::Usage(_))));
        assert!(matches!(section(&["INCR n"], true).await, Err(Error::Lost(_))));
        assert!(matches!(section(&["INCR n", "SET"], false).await, Err(Error::Server(_))));
        let error = section(&["INCR n", "INCR a"], false).await.unwrap_err().to_string();
        assert!(error.starts_with("WRONGTYPE") && error.contains("(write 2, INCR;"), "{error}");
        assert_eq!(client.query(&command("GET n")).await, Ok(1_u64));

        lock.wait().await.unwrap().release_with_reason("all done").await.unwrap();
        let history = command("LOCK.HISTORY job");
        while !client.query::<String>(&history).await.unwrap().contains("all done") {
            tokio::task::yield_now().await;
        }
    });
}

#[test]
fn a_watch_reads_a_string_that_is_too_long_for_its_feed() {
    let cluster = Cluster::builder().nodes(1).start();
    let (client, long) = (Client::new(options(&cluster, 1)), vec![b'x'; 64 * 1024 + 1]);
    run(async {
        let mut watcher = client.watch("a:").with_values().start().await.unwrap();
        client.call(&command("SET a:long").arg(&long)).await.unwrap();
        send(&client, "EXPIRE a:long 600; RPUSH a:list x; SET a:short 1; DEL a:short").await;
        for value in [Some(&long[..]), Some(&long[..]), None, Some(&b"1"[..]), None] {
            assert_eq!(change(&mut watcher).await.value.as_deref(), value);
        }
    });
}
