//! TLS and plain clients on the same port.

use std::net::Shutdown;

use rustls::AlertDescription;
use rustls::version::{TLS12, TLS13};
use warlock_node::client::limits::{CONNECTIONS_SPARE, TOO_MANY_CONNECTIONS};

use super::*;
use crate::resp::limits::{REFUSALS_MAX, SESSION_MEMORY};
use crate::tls::testing::{TlsClient, client, connect};

/// A node with a built-in authority, and the certificate of that.
fn secured(limits: Limits) -> (Node, String) {
    let node = Node::with_workers(limits, 1);
    let (authority, _) = node.core(|core| node.tls.add_authority(&mut core.applier));
    (node, authority.pem)
}

fn tls_client(node: &Node, bundle: &str) -> Client<TlsClient> {
    Client { stream: connect(node.address, client(bundle, None, &TLS13)) }
}

fn await_connections(node: &Node, count: u64) {
    node.wait_until("the connections are closed", |_| node.connections() == count);
}

#[test]
fn both_versions_share_the_port_with_plain_clients() {
    let (node, bundle) = secured(Limits::DEFAULT);
    node.client().send("SET k 1\r\n").expect("+OK\r\n");
    for (version, reply) in [(&TLS12, ":2\r\n"), (&TLS13, ":3\r\n")] {
        let mut client = Client { stream: connect(node.address, client(&bundle, None, version)) };
        // Without close_notify, the end would be an error.
        client.send(pipeline(&["INCR k", "QUIT"])).expect(reply).expect("+OK\r\n").expect_end();
    }
    node.client().send("GET k\r\n").expect("$1\r\n3\r\n");
}

#[test]
fn a_request_may_come_with_the_end_of_the_handshake() {
    let (node, bundle) = secured(Limits::DEFAULT);
    let mut client = tls_client(&node, &bundle);
    client.stream.conn.writer().write_all(&b"PING\r\n".repeat(2000)).unwrap();
    client.expect("+PONG\r\n".repeat(2000));
}

#[test]
fn a_node_without_a_certificate_ends_the_handshake_with_an_alert() {
    let node = Node::master();
    let error = tls_client(&node, "").stream.write_all(b"PING\r\n").unwrap_err();
    let alert = rustls::Error::AlertReceived(AlertDescription::AccessDenied);
    assert_eq!(error.downcast::<rustls::Error>().unwrap(), alert);
    let (authority, _) = node.core(|core| node.tls.add_authority(&mut core.applier));
    tls_client(&node, &authority.pem).send("PING\r\n").expect("+PONG\r\n");
}

#[test]
fn a_node_that_may_find_its_authority_in_its_log_closes_the_connection() {
    let node = Node::master();
    node.shared.recovered.store(false, Ordering::Release);
    let error = tls_client(&node, "").stream.write_all(b"PING\r\n").unwrap_err();
    assert!(error.downcast::<rustls::Error>().is_err());
    let (authority, _) = node.core(|core| node.tls.add_authority(&mut core.applier));
    tls_client(&node, &authority.pem).send("QUIT\r\n").expect("+OK\r\n");
}

#[test]
fn large_values_and_long_pipelines_arrive_whole() {
    let (node, bundle) = secured(Limits::DEFAULT);
    let (mut client, value) = (tls_client(&node, &bundle), "0123456789".repeat(10_000));
    client.send(request(&["SET", "k", &value])).expect("+OK\r\n");
    // More than both sockets hold, and the connection closes right behind it.
    client.send([pipeline(&["GET k"]).repeat(200), b"PING\r\n".repeat(30_000)].concat());
    client.send("QUIT\r\n");
    client.expect(format!("$100000\r\n{value}\r\n").repeat(200));
    client.expect("+PONG\r\n".repeat(30_000)).expect("+OK\r\n").expect_end();
}

#[test]
fn a_client_that_has_closed_its_side_still_gets_its_replies() {
    let (node, bundle) = secured(Limits::DEFAULT);
    for (count, (notifies, shuts_down)) in (1..).zip([(true, false), (false, true), (true, true)]) {
        node.core(|core| core.hold_writes = true);
        let mut client = tls_client(&node, &bundle);
        client.send("INCR k\r\n");
        if notifies {
            client.stream.conn.send_close_notify();
            client.stream.flush().unwrap();
        }
        if shuts_down {
            client.stream.sock.shutdown(Shutdown::Write).unwrap();
        }
        node.wait_for("the write", |core| core.commands == count);
        node.release();
        client.expect(format!(":{count}\r\n")).expect_end();
    }
}

#[test]
fn a_blocked_client_that_hangs_up_is_closed() {
    let (node, bundle) = secured(Limits::DEFAULT);
    node.core(|core| core.hold_waits = true);
    for (count, notifies) in (1..).zip([true, false]) {
        let mut client = tls_client(&node, &bundle);
        client.send(pipeline(&["SET k v", "WAIT 2 0"])).expect("+OK\r\n");
        node.wait_for("the wait", |core| core.waits == count);
        match notifies {
            true => client.stream.conn.send_close_notify(),
            false => client.stream.sock.shutdown(Shutdown::Write).unwrap(),
        }
        client.stream.flush().unwrap();
        await_connections(&node, 0);
    }
}

#[test]
fn a_protocol_error_arrives_although_the_client_keeps_sending() {
    let (node, bundle) = secured(Limits::DEFAULT);
    let mut client = tls_client(&node, &bundle);
    client.send([&b"*1\r\n!3\r\n"[..], &vec![b'x'; 8 << 20]].concat());
    client.expect("-ERR Protocol error: expected '$', got '!'\r\n").expect_end();
}

#[test]
fn damaged_and_unfinished_handshakes_disturb_nobody() {
    let (node, bundle) = secured(Limits::DEFAULT);
    let mut unfinished = node.client();
    unfinished.send([0x16, 3, 1, 2]);
    let mut alert = Vec::new();
    node.client().send([0x16, 3, 1, 0, 4, 9, 0, 0, 0]).stream.read_to_end(&mut alert).unwrap();
    assert_eq!(alert[0], 0x15);
    let mut client = tls_client(&node, &bundle);
    client.send("PING\r\n").expect("+PONG\r\n");
    client.stream.sock.write_all(&[&[0x17, 3, 3, 0, 32][..], &[0; 32]].concat()).unwrap();
    assert!(client.stream.read(&mut [0]).is_err());
    await_connections(&node, 1);
    drop(unfinished);
    await_connections(&node, 0);
}

#[test]
fn sessions_and_handshakes_count_as_memory() {
    let mut limits = Limits { memory: 5 * SESSION_MEMORY, ..Limits::DEFAULT };
    limits.request.request_length = 1024;
    let (node, bundle) = secured(limits);
    let mut established = tls_client(&node, &bundle);
    established.send("PING\r\n").expect("+PONG\r\n");
    let mut unfinished = [node.client(), node.client()];
    unfinished.iter_mut().for_each(|client| _ = client.send([0x16]));
    node.wait_until("all have come", |shared| {
        shared.counters.connections_total.load(Ordering::Relaxed) == 3
    });
    await_connections(&node, 2);
    established.send("PING\r\n").expect("+PONG\r\n");
}

#[test]
fn every_client_beyond_the_limit_can_read_its_refusal() {
    let (node, bundle) = secured(Limits { connections: 1, ..Limits::DEFAULT });
    let refusal = format!("-{TOO_MANY_CONNECTIONS}\r\n");
    let mut first = node.client();
    first.send("PING\r\n").expect("+PONG\r\n");
    tls_client(&node, &bundle).send("GET k\r\n").expect(&refusal);
    await_connections(&node, 1);
    // As if the spare connections were taken, which would end after a while.
    node.shared.connections.fetch_add(CONNECTIONS_SPARE as u64, Ordering::Relaxed);
    std::thread::scope(|scope| {
        for _ in 0..2 * REFUSALS_MAX {
            scope.spawn(|| {
                tls_client(&node, &bundle).send("GET k\r\n").expect(&refusal).expect_end();
            });
        }
    });
    node.client().send("GET k\r\n").expect(&refusal).expect_end();
    node.client().expect(&refusal).expect_end();
}
