//! The link against a node that the test plays.

use std::sync::Arc;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::task::{JoinHandle, yield_now};
use warlock_errors::{ErrorCode, HttpError};

use super::command::Request;
use super::*;
use crate::budget::{Budget, Purpose};
use crate::limits::{REPLY_DEPTH_MAX, SHARED_REQUEST_BYTES_MAX};
use crate::problem::Problem;

const FAREWELL: &str = ">1\r\n+farewell\r\n";
const BUDGET: usize = 1 << 20;

pub(super) struct Door(pub(super) UnboundedSender<std::os::unix::net::UnixStream>);

/// A pool, and the node's ends of its connections.
struct Stage {
    pool: Arc<Pool>,
    arrivals: UnboundedReceiver<std::os::unix::net::UnixStream>,
}

pub(super) struct End(pub(super) UnixStream);

type Call = JoinHandle<Result<Vec<Reply>, Problem>>;

impl Node for Door {
    fn connect(&self, _: &Peer) -> io::Result<std::os::unix::net::UnixStream> {
        let (near, far) = std::os::unix::net::UnixStream::pair()?;
        self.0.send(far).map_err(io::Error::other)?;
        Ok(near)
    }

    fn connect_shared(&self, first: &Peer) -> io::Result<std::os::unix::net::UnixStream> {
        self.connect(first)
    }

    fn may_pace(&self, _: &str, commands: &[u8]) -> bool {
        commands.ends_with(b"paced\r\n")
    }
}

impl Stage {
    fn new() -> Self {
        Self::with_links(400)
    }

    fn with_links(most: usize) -> Self {
        let (tx, arrivals) = unbounded_channel();
        let peer = Peer {
            is_local: false,
            address: ([127, 0, 0, 1], 1).into(),
            is_tls: false,
            certificate: None,
            app: None,
        };
        let links = Arc::new(Links::new(
            Arc::new(Door(tx)),
            most,
            Budget::new(BUDGET),
            Sharing::ByIdentity,
        ));
        Self { pool: links.pool(Identity::new(&peer, Arc::default()), &peer), arrivals }
    }

    /// Sends commands, which have semicolons between them.
    fn call(&self, access: Access, line: &str) -> Call {
        let (pool, commands) = (Arc::clone(&self.pool), commands(line));
        tokio::spawn(async move { pool.send(access, &commands).await })
    }

    /// The next connection, after its greeting.
    async fn accept(&mut self) -> End {
        let stream = self.arrivals.recv().await.unwrap();
        stream.set_nonblocking(true).unwrap();
        let mut end = End(UnixStream::from_std(stream).unwrap());
        end.expect("HELLO 3 IDENTIFY warlock-gateway").await;
        end.say("%2\r\n+user\r\n+default\r\n+stamp\r\n+0.0\r\n").await;
        end
    }
}

impl End {
    pub(super) async fn expect(&mut self, line: &str) {
        let expected = Request::new(Access::Read, &commands(line)).bytes;
        let mut found = vec![0; expected.len()];
        self.0.read_exact(&mut found).await.unwrap();
        assert_eq!(found.escape_ascii().to_string(), expected.escape_ascii().to_string());
    }

    pub(super) async fn say(&mut self, replies: &str) {
        self.0.write_all(replies.as_bytes()).await.unwrap();
    }
}

fn commands(line: &str) -> Vec<Command> {
    let command = |text: &str| {
        let mut words = text.split(' ');
        Command::new(words.next().unwrap()).args(words)
    };
    line.split("; ").map(command).collect()
}

async fn number(call: Call) -> i64 {
    call.await.unwrap().unwrap().last().and_then(Reply::as_integer).unwrap()
}

async fn problem(call: Call) -> (u16, String) {
    let problem = call.await.unwrap().unwrap_err();
    (problem.status().as_u16(), problem.code().to_owned())
}

#[tokio::test]
async fn the_requests_of_one_turn_share_a_write_and_a_cancelled_one_shifts_no_reply() {
    let mut stage = Stage::new();
    let first = stage.call(Access::Read, "GET first");
    let mut end = stage.accept().await;
    end.expect("GET first").await;
    end.say(":0\r\n").await;
    assert_eq!(number(first).await, 0);
    let [a, b, c] = ["GET a", "GET b; GET b", "GET c"].map(|it| stage.call(Access::Read, it));
    let mut bytes = [0; 1024];
    let length = end.0.read(&mut bytes).await.unwrap();
    assert_eq!(
        bytes[..length],
        Request::new(Access::Read, &commands("GET a; GET b; GET b; GET c")).bytes
    );
    b.abort();
    yield_now().await;
    end.say(":1\r\n:2\r\n>1\r\n+other\r\n:2\r\n:3\r\n").await;
    assert_eq!((number(a).await, number(c).await), (1, 3));
}

#[tokio::test]
async fn a_lost_connection_leaves_a_write_in_doubt_and_repeats_a_read() {
    let mut stage = Stage::new();
    let write = stage.call(Access::Write, "INCR a");
    let mut writes = stage.accept().await;
    writes.expect("INCR a").await;
    let read = stage.call(Access::Read, "GET a");
    stage.accept().await.expect("GET a").await;
    stage.accept().await.expect("GET a").await;
    stage.accept().await.expect("GET a").await;
    drop(writes);
    assert_eq!(problem(write).await, (504, "UNKNOWN".to_owned()));
    assert_eq!(problem(read).await, (503, "node-unavailable".to_owned()));
}

#[tokio::test]
async fn a_write_that_the_node_did_not_get_is_sent_again() {
    let mut stage = Stage::new();
    let mut call = stage.call(Access::Write, "INCR a");
    for round in 0..2 {
        let mut end = stage.accept().await;
        end.expect("INCR a").await;
        end.say(&format!(":{round}\r\n")).await;
        assert_eq!(number(call).await, round);
        // The lane does not run in between, so it finds the connection closed only when it writes.
        drop(end);
        call = stage.call(Access::Write, "INCR a");
    }
}

#[tokio::test]
async fn after_a_farewell_only_the_command_at_fault_fails() {
    let mut stage = Stage::new();
    let lines = ["INCR a", "MULTI; SET long x; EXEC", "INCR c"];
    let [a, long, c] = lines.map(|it| stage.call(Access::Write, it));
    let mut end = stage.accept().await;
    end.expect(&lines.join("; ")).await;
    end.say(&format!(":1\r\n+OK\r\n-ERR Protocol error: too big request\r\n{FAREWELL}")).await;
    let mut next = stage.accept().await;
    next.expect("INCR c").await;
    next.say(":3\r\n").await;
    assert_eq!((number(a).await, number(c).await), (1, 3));
    assert_eq!(problem(long).await, (413, "command-too-large".to_owned()));

    let half_done = stage.call(Access::Write, "INCR a; INCR b");
    next.expect("INCR a; INCR b").await;
    next.say(&format!(":2\r\n{FAREWELL}")).await;
    assert_eq!(problem(half_done).await.0, 504);
}

#[tokio::test]
async fn commands_behind_a_transaction_of_a_session_are_not_sent_again() {
    let mut stage = Stage::new();
    let line = "MULTI; SESSION.CALL 1 1 1 0 EXEC; INCR a; INCR b";
    let call = stage.call(Access::Write, line);
    let mut end = stage.accept().await;
    end.expect(line).await;
    end.say(&format!("+OK\r\n*1\r\n*0\r\n:1\r\n{FAREWELL}")).await;
    assert_eq!(problem(call).await.0, 504);
}

#[tokio::test]
async fn a_subscription_delivers_all_that_arrived_before_its_connection_ended() {
    let mut stage = Stage::new();
    let pool = Arc::clone(&stage.pool);
    let opening = tokio::spawn(async move { pool.subscribe(Command::new("WATCH")).await });
    let mut end = stage.accept().await;
    end.expect("WATCH").await;
    end.say("+OK\r\n>1\r\n:1\r\n").await;
    let (mut subscription, _) = opening.await.unwrap().unwrap();
    [(); 2].into_iter().for_each(|()| subscription.send(Command::new("RENEW")));
    let subscriber = tokio::spawn(async move {
        let mut all = Vec::new();
        while let Ok(Delivery::Push(it) | Delivery::Reply(it)) = subscription.next().await {
            all.push(it);
        }
        all
    });
    end.expect("RENEW; RENEW").await;
    let deep = "*1\r\n".repeat(REPLY_DEPTH_MAX);
    end.say(&format!(">1\r\n{deep}:2\r\n:3\r\n{FAREWELL}")).await;
    let expected = [Reply::Push(vec![Reply::Integer(1)]), Reply::Null, Reply::Integer(3)];
    assert_eq!(subscriber.await.unwrap(), expected);
}

#[tokio::test]
async fn an_oversized_reply_or_command_concerns_only_its_own_request() {
    let mut stage = Stage::new();
    let deep = "*1\r\n".repeat(REPLY_DEPTH_MAX + 1) + ":1\r\n";
    let mut ends = Vec::new();
    for (access, status) in [(Access::Read, 422), (Access::Write, 504)] {
        let [large, small] = ["EVAL deep; PING", "GET a"].map(|it| stage.call(access, it));
        let mut end = stage.accept().await;
        end.expect("EVAL deep; PING; GET a").await;
        end.say(&format!("{deep}+PONG\r\n:7\r\n")).await;
        assert_eq!((problem(large).await.0, number(small).await), (status, 7));
        ends.push(end);
    }
    let line = format!("SET a {}", "x".repeat(SHARED_REQUEST_BYTES_MAX));
    let long = stage.call(Access::Write, &line);
    let mut own = stage.accept().await;
    own.expect(&line).await;
    own.say(":1\r\n").await;
    assert_eq!(number(long).await, 1);
}

#[tokio::test]
async fn a_reply_without_memory_is_dropped_and_a_small_one_is_not() {
    let (mut stage, text) = (Stage::new(), "x".repeat(BUDGET / 8));
    let _taken = stage.pool.budget().reserve(BUDGET, Purpose::Other).unwrap();
    let mut ends = Vec::new();
    for (access, status) in [(Access::Read, 503), (Access::Write, 504)] {
        let [large, small] = ["GET large", "GET a"].map(|it| stage.call(access, it));
        let mut end = stage.accept().await;
        end.expect("GET large; GET a").await;
        end.say(&format!("${}\r\n{text}\r\n:7\r\n", text.len())).await;
        assert_eq!((problem(large).await.0, number(small).await), (status, 7));
        ends.push(end);
    }
    let long = stage.call(Access::Write, &format!("SET a {text}"));
    assert_eq!(problem(long).await, (503, "gateway-busy".to_owned()));
    assert_eq!(stage.pool.budget().reserved(), BUDGET);
}

#[tokio::test]
async fn a_paced_request_holds_up_no_renewal_and_ends_with_its_client() {
    let mut stage = Stage::new();
    let (pool, (tell, mut told)) = (Arc::clone(&stage.pool), unbounded_channel());
    let script = tokio::spawn(async move {
        let on_hold = || tell.send(()).unwrap();
        pool.send_noting_hold(Access::Write, &commands("FCALL paced"), on_hold).await
    });
    let mut held = stage.accept().await;
    held.expect("FCALL paced").await;
    let renewal = stage.call(Access::Write, "SESSION.RENEW 1");
    let mut free = stage.accept().await;
    free.expect("SESSION.RENEW 1").await;
    free.say(":1\r\n").await;
    assert_eq!(number(renewal).await, 1);
    assert_eq!(told.recv().await, Some(()));
    script.abort();
    assert_eq!(held.0.read(&mut [0]).await.unwrap(), 0);
}

#[tokio::test]
async fn waiters_leave_connections_for_other_commands() {
    let mut stage = Stage::with_links(8);
    let pool = Arc::clone(&stage.pool);
    let wait = || {
        let pool = Arc::clone(&pool);
        tokio::spawn(async move { pool.wait(&commands("BLPOP a 0")).await })
    };
    let mut waiters = Vec::new();
    for _ in 0..6 {
        waiters.push((wait(), stage.accept().await));
    }
    assert_eq!(problem(wait()).await, (503, "gateway-busy".to_owned()));
    assert!(pool.exclusive().is_ok());
}

#[tokio::test]
async fn a_read_that_times_out_in_the_log_is_not_in_doubt() {
    let mut stage = Stage::new();
    let read = stage.call(Access::Read, "GET a");
    let mut end = stage.accept().await;
    end.expect("GET a").await;
    end.say("-UNKNOWN the command was proposed\r\n").await;
    assert_eq!(problem(read).await, (503, ErrorCode::Unknown.code().to_owned()));
}

#[tokio::test]
async fn waits_are_limited_and_a_dropped_one_closes_its_connection() {
    let mut stage = Stage::new();
    let mut all: Vec<_> = (0..350).map(|_| stage.pool.exclusive().unwrap()).collect();
    assert!(stage.pool.exclusive().is_err_and(|it| it.is(HttpError::GatewayBusy)));
    let mut last = all.pop().unwrap();
    let wait = tokio::spawn(async move { last.send(Access::Write, &commands("BLPOP a 0")).await });
    let mut end = stage.accept().await;
    end.expect("BLPOP a 0").await;
    wait.abort();
    assert_eq!(end.0.read(&mut [0]).await.unwrap(), 0);
    assert!(stage.pool.exclusive().is_ok());
}

#[tokio::test]
async fn an_idle_connection_makes_room_and_a_busy_one_does_not() {
    let mut stage = Stage::with_links(1);
    let read = stage.call(Access::Read, "GET a");
    let mut reads = stage.accept().await;
    reads.expect("GET a").await;
    let refused = problem(stage.call(Access::Write, "INCR a")).await;
    assert_eq!(refused, (503, "gateway-busy".to_owned()));
    reads.say(":1\r\n").await;
    assert_eq!(number(read).await, 1);
    let write = stage.call(Access::Write, "INCR a");
    let mut writes = stage.accept().await;
    assert_eq!(reads.0.read(&mut [0]).await.unwrap(), 0);
    writes.expect("INCR a").await;
    writes.say(":2\r\n").await;
    assert_eq!(number(write).await, 2);
}
