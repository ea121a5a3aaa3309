//! What a feed costs its writers, and how soon its followers have a change.

use std::thread;
use std::time::{Duration, Instant};

use super::contests::Contest;
use crate::Result;
use crate::client::Client;
use crate::crowd::Crowd;
use crate::pairs::Plan;
use crate::report::{Bar, Floor, Spread, Unit};
use crate::system::System as _;
use crate::system::warlock::{Node, Warlock};
use crate::workload::{Recorder, Workload};

/// `SET` on `fed` beside a feed of other keys and then under one, against `plain` without feeds.
pub fn writes(fed: &mut Warlock, plain: &Warlock, plan: Plan) -> Result<Vec<Bar>> {
    let feeds = [
        ("other:", 0.95, ["SET beside a feed", "SET, 16 in flight, beside a feed"]),
        ("key:", 0.6, ["SET under a feed", "SET, 16 in flight, under a feed"]),
    ];
    let mut all = Vec::new();
    for (prefix, floor, names) in feeds {
        create(fed, &format!("feed:{prefix}"), prefix)?;
        for (name, pipeline) in names.into_iter().zip([1, 16]) {
            let workload = Workload { pipeline, ..Workload::default() };
            let contest = Contest { case: "feeds", name, workload, floor: Floor::AtLeast(floor) };
            all.extend(contest.run(fed, plain, plan)?.0);
        }
    }
    Ok(all)
}

/// The time from sending a write until the last follower has it, for both ways to follow.
pub fn followers(warlock: &mut Warlock, plan: Plan) -> Result<Vec<Bar>> {
    let mut writer = create(warlock, "feed", "key:")?;
    let nodes = || warlock.nodes().iter().cycle().take(FOLLOWERS);
    let bar = |way: &str, p99| {
        let figure = format!("a write until {FOLLOWERS} followers have it, {way}: p99");
        Bar::measured("feeds", figure, Unit::Milliseconds, Floor::AtMost(20.0), p99)
            .on(warlock.description())
    };

    let mut crowd = Crowd::connect(nodes().map(Node::gateway))?;
    let request = "GET /v1/feeds/feed HTTP/1.1\r\nHost: localhost\r\n";
    (0..FOLLOWERS).try_for_each(|number| crowd.send(number, request))?;
    crowd.await_text("id:")?;
    let events = deliveries(&mut writer, plan, &mut crowd, |_, _| Ok(()))?;

    let mut crowd = Crowd::connect(nodes().map(|node| node.client))?;
    let reads = deliveries(&mut writer, plan, &mut crowd, |crowd, writer| {
        let last = "return redis.call('XREVRANGE', 'feed', '+', '-', 'COUNT', 1)[1][1]";
        let id = writer.request(&[b"EVAL", last.as_bytes(), b"0"])?.unwrap_or_default();
        let read = format!("XREAD BLOCK 0 STREAMS feed {id}");
        (0..FOLLOWERS).try_for_each(|number| crowd.send(number, &read))?;
        thread::sleep(PAUSE * 3);
        Ok(())
    })?;
    Ok(vec![bar("by server-sent events", events), bar("by XREAD", reads)])
}

/// The p99 in milliseconds of each of several rounds. `prepare` runs before each write.
fn deliveries(
    writer: &mut Client,
    plan: Plan,
    crowd: &mut Crowd,
    prepare: impl Fn(&mut Crowd, &mut Client) -> Result<()>,
) -> Result<Spread> {
    let mut rounds = Vec::new();
    for round in 0..plan.pairs {
        let mut recorder = Recorder::start()?;
        for number in 0..WRITES {
            prepare(crowd, writer)?;
            thread::sleep(PAUSE);
            let (key, sent) = (format!("key:{round}:{number}."), Instant::now());
            writer.request(&[b"SET", key.as_bytes(), &[b'v'; 64]])?;
            crowd.await_text(&key)?;
            recorder.record(sent.elapsed(), 1);
        }
        rounds.push(recorder.finish().latency_us(99.0) / 1e3);
    }
    Spread::of(rounds)
}

/// Creates a feed with values, and returns the connection to the master.
fn create(warlock: &mut Warlock, name: &str, prefix: &str) -> Result<Client> {
    let master = warlock.master()?;
    let mut client = Client::connect(warlock.nodes()[master].client, Duration::from_secs(30))?;
    client.request(&["FEED.CREATE", name, "PREFIX", prefix, "VALUES"].map(str::as_bytes))?;
    Ok(client)
}

/// Spread evenly over the nodes.
const FOLLOWERS: usize = 1_000;

/// Writes in a round.
const WRITES: usize = 200;

const PAUSE: Duration = Duration::from_millis(10);
