//! Every limit holds at its value and bites one past it.

use std::io::ErrorKind;

use warlock_node::client::limits::{CONNECTIONS_SPARE, TOO_MANY_CONNECTIONS};

use super::*;

const KIB: usize = 1024;
const MIB: usize = 1024 * KIB;

#[test]
fn one_connection_more_than_the_limit_is_refused() {
    let node = Node::with_limits(Limits { connections: 3, ..Limits::DEFAULT });
    let mut clients: Vec<_> = (0..3).map(|_| node.client()).collect();
    for client in &mut clients {
        client.send("PING\r\n").expect("+PONG\r\n");
    }
    let refusal = format!("-{TOO_MANY_CONNECTIONS}\r\n");
    node.client().send(pipeline(&["PING", "GET k"])).expect("+PONG\r\n").expect(&refusal);
    node.wait_until("it is closed", |shared| shared.connections.load(Ordering::Relaxed) == 3);
    // Who only asks how the node is gets in, until there are too many of them as well.
    let mut operators: Vec<_> = (0..CONNECTIONS_SPARE).map(|_| node.client()).collect();
    for operator in &mut operators {
        operator.send(pipeline(&["WARLOCK READY"])).expect("+OK\r\n");
    }
    node.client().expect(&refusal).expect_end();
    drop(operators);
    drop(clients.pop());
    node.wait_until("there is room again", |shared| {
        shared.connections.load(Ordering::Relaxed) == 2
    });
    node.client().send("PING\r\n").expect("+PONG\r\n");
}

#[test]
fn a_request_of_the_permitted_length_passes_and_one_longer_is_a_protocol_error() {
    let mut limits = Limits::DEFAULT;
    limits.request.argument_length = 100;
    let node = Node::with_limits(limits);
    let mut client = node.client();
    client.send(request(&["ECHO", &"x".repeat(100)])).expect("$100\r\n").expect("x".repeat(100));
    client.expect("\r\n");
    client.send(request(&["ECHO", &"x".repeat(101)]));
    let allowed = "at most 100 bytes are allowed (client.request_bytes_max)\r\n";
    client.expect("-ERR Protocol error: invalid bulk length: ").expect(allowed).expect_end();
    let mut limits = Limits::DEFAULT;
    limits.request.arguments = 3;
    let node = Node::with_limits(limits);
    let mut client = node.client();
    client.send(request(&["EXISTS", "a", "b"])).expect(":0\r\n");
    client.send(request(&["EXISTS", "a", "b", "c"]));
    client.expect("-ERR Protocol error: invalid multibulk length\r\n").expect_end();
}

#[test]
fn a_client_that_sends_too_much_gets_the_reason_and_no_reset() {
    let mut limits = Limits::DEFAULT;
    limits.request.argument_length = 100;
    let node = Node::with_limits(limits);
    let mut client = node.client();
    // More than the buffers of both sockets hold: it is read to the end.
    client.send(request(&["SET", "k", &"x".repeat(32 * MIB)]));
    client.expect("-ERR Protocol error: invalid bulk length: ");
    client.expect("at most 100 bytes are allowed (client.request_bytes_max)\r\n").expect_end();
    drop(client);
    node.wait_until("the connection is closed", |shared| {
        shared.connections.load(Ordering::Relaxed) == 0
    });
}

#[test]
fn a_protocol_error_waits_for_the_replies_before_it() {
    for node in [Node::master(), Node::follower()] {
        node.core(|core| core.hold_writes = true);
        let mut client = node.client();
        let mut input = pipeline(&["SET k v", "GET k"]);
        input.extend_from_slice(b"*1\r\n!3\r\nfoo\r\n");
        client.send(input);
        node.wait_for("the write", |core| core.commands == 1);
        node.release();
        client.expect("+OK\r\n$1\r\nv\r\n-ERR Protocol error: expected '$', got '!'\r\n");
        client.expect_end();
    }
}

#[test]
fn a_pipeline_deeper_than_the_limit_waits_outside() {
    let node = Node::with_limits(Limits { pipeline_depth: 10, ..Limits::DEFAULT });
    node.core(|core| core.hold_writes = true);
    let mut client = node.client();
    client.send(pipeline(&["INCR k"]).repeat(11));
    node.wait_for("as many as the limit", |core| core.commands == 10);
    node.client().send("PING\r\n").expect("+PONG\r\n");
    node.client().send("PING\r\n").expect("+PONG\r\n");
    assert_eq!(node.core(|core| core.commands), 10);
    node.release();
    for number in 1..=11 {
        client.expect(format!(":{number}\r\n"));
    }
}

#[test]
fn held_commands_count_as_well() {
    let node = Node::with_limits(Limits { pipeline_depth: 10, ..Limits::DEFAULT });
    node.core(|core| core.hold_writes = true);
    let mut client = node.client();
    client.send(pipeline(&["SET k v"])).send(pipeline(&["PING"]).repeat(9));
    client.send(pipeline(&["SET k w"]));
    node.wait_for("the first write", |core| core.commands == 1);
    node.release();
    client.expect("+OK\r\n").expect("+PONG\r\n".repeat(9)).expect("+OK\r\n");
}

#[test]
fn bytes_in_flight_are_limited_however_few_the_commands() {
    let limits = Limits { pipeline_bytes: 64 * KIB, ..Limits::DEFAULT };
    let node = Node::with_limits(limits);
    node.core(|core| core.hold_writes = true);
    let mut client = node.client();
    let value = "x".repeat(20 * KIB);
    let mut sender = client.stream.try_clone().unwrap();
    let input = request(&["SET", "k", &value]).repeat(100);
    let sending = std::thread::spawn(move || sender.write_all(&input).unwrap());
    node.wait_for("the limit", |core| core.commands == 4);
    node.client().send("PING\r\n").expect("+PONG\r\n");
    node.client().send("PING\r\n").expect("+PONG\r\n");
    assert_eq!(node.core(|core| core.commands), 4, "a fifth command passed the limit");
    node.release();
    client.expect("+OK\r\n".repeat(100));
    sending.join().unwrap();
}

#[test]
fn bytes_in_flight_of_all_connections_are_limited() {
    let limits = Limits { in_flight_total: 128 * KIB, ..Limits::DEFAULT };
    let node = Node::with_workers(limits, 1);
    node.core(|core| core.hold_writes = true);
    let mut clients: Vec<_> = (0..3).map(|_| node.client()).collect();
    for client in &mut clients {
        client.send(request(&["SET", "k", &"x".repeat(20 * KIB)]).repeat(4));
    }
    node.wait_for("the limit", |core| core.commands >= 7);
    assert_eq!(node.core(|core| core.commands), 7);
    node.release();
    node.wait_for("the rest", |core| core.commands == 12);
    for client in &mut clients {
        client.expect("+OK\r\n".repeat(4));
    }
}

#[test]
fn a_flood_of_a_client_that_left_is_over() {
    let limits = Limits { in_flight_total: 64 * KIB, ..Limits::DEFAULT };
    let node = Node::with_workers(limits, 1);
    node.core(|core| core.hold_writes = true);
    let mut client = node.client();
    client.send(request(&["SET", "k", &"x".repeat(64 * KIB)]));
    node.wait_for("the limit", |core| core.commands == 1);
    let mut other = node.client();
    other.send("PING\r\n");
    client.stream.shutdown(std::net::Shutdown::Both).unwrap();
    node.release();
    other.expect("+PONG\r\n");
}

#[test]
fn a_client_that_does_not_read_is_not_read_either() {
    let limits = Limits { output_soft: MIB, output_hard: 8 * MIB, ..Limits::DEFAULT };
    let node = Node::with_limits(limits);
    let mut client = node.client();
    let value = "x".repeat(512 * KIB);
    client.send(request(&["SET", "k", &value])).expect("+OK\r\n");
    // Far more than the sockets of both sides hold.
    client.send(pipeline(&["GET k"]).repeat(200));
    let mut other = node.client();
    let deadline = Deadline::now() + PATIENCE;
    let mut last = 0;
    loop {
        // Settled when two looks, many turns of the workers apart, see the same.
        for _ in 0..10 {
            other.send(pipeline(&["ECHO x"])).expect("$1\r\nx\r\n");
        }
        let now = most_unsent(&mut other);
        if now == last && now > 0 {
            break;
        }
        last = now;
        assert!(Deadline::now() < deadline, "never settles; {now} bytes are unsent");
    }
    assert!(last < 2 * MIB, "{last} bytes of replies are held");
    // It reads after all, and misses nothing.
    let reply = format!("${}\r\n{value}\r\n", value.len());
    for _ in 0..200 {
        client.expect(&reply);
    }
}

/// The most that any connection has unsent, as `CLIENT LIST` shows it.
fn most_unsent(client: &mut Client) -> usize {
    let list = client.send(pipeline(&["CLIENT LIST"])).text();
    let outputs = list.split(" omem=").skip(1).map(|rest| rest.split(' ').next().unwrap());
    outputs.map(|text| text.parse::<usize>().unwrap()).max().unwrap_or(0)
}

#[test]
fn replies_past_the_hard_limit_close_the_connection() {
    let limits = Limits { output_soft: 64 * KIB, output_hard: 16 * MIB, ..Limits::DEFAULT };
    let node = Node::with_limits(limits);
    let mut client = node.client();
    node.core(|core| core.hold_writes = true);
    // Writes that return a value: when they are sent nobody knows yet that it is long.
    node.client().send(request(&["SET", "k", &"x".repeat(MIB)]));
    node.wait_for("the value", |core| core.commands == 1);
    client.send(pipeline(&["GETEX k PERSIST"]).repeat(64));
    node.wait_for("all in flight", |core| core.commands == 65);
    node.release();
    node.wait_until("the connection is closed", |shared| {
        shared.connections.load(Ordering::Relaxed) == 0
    });
}

#[test]
fn a_stalled_client_is_closed_after_a_while() {
    let limits =
        Limits { output_soft: 64 * KIB, output_stall: Span::from_millis(200), ..Limits::DEFAULT };
    let node = Node::with_limits(limits);
    let mut client = node.client();
    let value = "x".repeat(MIB);
    client.send(request(&["SET", "k", &value])).expect("+OK\r\n");
    client.send(pipeline(&["GET k"]).repeat(64));
    node.wait_until("the connection is closed", |shared| {
        shared.connections.load(Ordering::Relaxed) == 0
    });
}

#[test]
fn an_idle_client_is_closed_if_the_limit_says_so() {
    let node = Node::with_limits(Limits { idle: Some(Span::from_millis(100)), ..Limits::DEFAULT });
    node.client().expect_end();
    // One that waits for a reply is not idle.
    let node = Node::master();
    node.core(|core| core.hold_waits = true);
    let mut waiting = node.client();
    waiting.send(pipeline(&["WAIT 1 0"]));
    node.wait_for("the wait", |core| core.waits == 1);
    node.client().send("CONFIG SET timeout 1\r\n").expect("+OK\r\n").expect_end();
    node.release();
    waiting.expect(":1\r\n");
}

#[test]
fn a_new_timeout_closes_the_idle_clients_of_every_worker() {
    let node = Node::master();
    let mut clients = [node.client(), node.client()];
    for client in &mut clients {
        client.send("PING\r\n").expect("+PONG\r\n");
    }
    node.client().send("CONFIG SET timeout 1\r\n").expect("+OK\r\n");
    clients.iter_mut().for_each(Client::expect_end);
}

#[test]
fn a_new_limit_of_clients_holds_for_those_that_come() {
    let node = Node::master();
    let mut first = node.client();
    first.send("CONFIG SET maxclients 1\r\n").expect("+OK\r\n");
    let mut spare = node.client();
    spare.send("GET k\r\n").expect("-ERR max number of clients");
    first.send("CONFIG SET maxclients 3\r\n").expect("+OK\r\n");
    node.client().send("GET k\r\n").expect("$-1\r\n");
}

#[test]
fn unfinished_requests_have_a_budget_and_the_largest_goes_first() {
    let mut limits = Limits { memory: 8 * MIB, ..Limits::DEFAULT };
    limits.request.request_length = 4 * MIB;
    let node = Node::with_workers(limits, 1);
    let begin = |length: usize| {
        let mut client = node.client();
        client.send(format!("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n${length}\r\n"));
        // The node may make room by closing this connection while it still sends.
        if let Err(error) = client.stream.write_all("x".repeat(length - 1).as_bytes()) {
            let kind = error.kind();
            assert!(matches!(kind, ErrorKind::ConnectionReset | ErrorKind::BrokenPipe), "{error}");
        }
        client
    };
    let mut small = begin(KIB);
    let mut large: Vec<Client> = (0..8).map(|_| begin(3 * MIB)).collect();
    node.wait_until("room is made", |shared| shared.connections.load(Ordering::Relaxed) <= 4);
    let ended = |client: &mut Client| matches!(client.stream.read(&mut [0]), Ok(0) | Err(_));
    assert!(large.iter_mut().any(ended), "some of the large ones had to go");
    // It goes on undisturbed, and so do others.
    small.send("x\r\n").expect("+OK\r\n");
    node.client().send("PING\r\n").expect("+PONG\r\n");
}

#[test]
fn what_a_command_took_out_is_delivered_however_long_it_is() {
    let limits = Limits { output_soft: 64 * KIB, output_hard: MIB, ..Limits::DEFAULT };
    let node = Node::with_limits(limits);
    let mut client = node.client();
    let value = "x".repeat(8 * MIB);
    client.send(request(&["SET", "job", &value])).expect("+OK\r\n");
    client.send("GETDEL job\r\n").expect(format!("${}\r\n{value}\r\n", value.len()));
}

#[test]
fn a_client_may_send_its_whole_pipeline_before_it_reads() {
    let node = Node::with_limits(Limits { output_soft: 64 * KIB, ..Limits::DEFAULT });
    let mut client = node.client();
    let words = "x".repeat(KIB);
    // More than the sockets of both sides hold, in both directions.
    client.send(format!("ECHO {words}\r\n").repeat(32 * KIB));
    let reply = format!("$1024\r\n{words}\r\n");
    for _ in 0..32 * KIB {
        client.expect(&reply);
    }
}

#[test]
fn a_client_whose_commands_take_long_lets_others_have_their_turn() {
    const COMMANDS: usize = 2000;
    let node = Node::with_workers(Limits::DEFAULT, 1);
    let mut heavy = node.client();
    let keys = (0..10_000).map(|n| request(&["SET", &format!("{n}{}", "a".repeat(60)), ""]));
    heavy.send(keys.collect::<Vec<_>>().concat()).expect("+OK\r\n".repeat(10_000));
    heavy.send(request(&["KEYS", &format!("{}*b", "*a".repeat(30))]).repeat(COMMANDS));
    heavy.expect("*0\r\n");
    let stats = node.client().send("INFO commandstats\r\n").text();
    let calls = stats.split("cmdstat_keys:calls=").nth(1).unwrap().split(',').next().unwrap();
    assert!(calls.parse::<usize>().unwrap() < COMMANDS, "the other client waited for all of them");
}
