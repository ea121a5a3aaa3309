//! What one client asks of its own replies, and of the other connections of the node.

use super::*;

#[test]
fn a_client_gets_only_the_replies_that_it_wants() {
    let node = Node::master();
    let mut client = node.client();
    client.send(pipeline(&["CLIENT REPLY SKIP", "SET k 1", "INCR k", "GET k"]));
    client.expect(":2\r\n$1\r\n2\r\n");
    client.send(pipeline(&["CLIENT REPLY SKIP", "GET k", "CLIENT REPLY SKIP", "PING", "PING"]));
    client.expect("+PONG\r\n");
    client.send(pipeline(&[
        "CLIENT REPLY OFF",
        "INCR k",
        "GET k",
        "nosuch",
        "WAIT 1 0",
        "CLIENT REPLY SKIP",
        "CLIENT REPLY ON",
        "GET k",
    ]));
    client.expect("+OK\r\n$1\r\n3\r\n");
    client.send(pipeline(&["CLIENT REPLY OFF", "RESET", "PING"])).expect("+RESET\r\n+PONG\r\n");
    client.send(pipeline(&["CLIENT REPLY SKIP", "CLIENT REPLY ON"])).expect("+OK\r\n");
}

#[test]
fn connections_of_every_worker_are_killed_by_what_is_known_of_them() {
    let node = Node::with_workers(Limits::DEFAULT, 3).alone();
    let mut clients: Vec<_> = (0..6).map(|_| node.client()).collect();
    let mut ids = Vec::new();
    for client in &mut clients {
        ids.push(client.send(pipeline(&["CLIENT ID"])).line()[1..].to_owned());
    }
    let mut killer = clients.remove(0);
    let address = clients[0].stream.local_addr().unwrap();
    killer.send(pipeline(&[&format!("CLIENT KILL {address}")])).expect("+OK\r\n");
    clients.remove(0).expect_end();
    killer.send(pipeline(&[&format!("CLIENT KILL ID {} TYPE normal", ids[2])])).expect(":1\r\n");
    clients.remove(0).expect_end();
    killer.send(pipeline(&[&format!("CLIENT KILL ID {} SKIPME yes", ids[0])])).expect(":0\r\n");
    let local = node.address;
    killer.send(pipeline(&[&format!("CLIENT KILL LADDR {local} USER default")])).expect(":3\r\n");
    clients.iter_mut().for_each(Client::expect_end);
    // The own connection gets its reply first, and nothing that came behind is executed.
    killer.send(pipeline(&["CLIENT KILL SKIPME no", "SET k v"])).expect(":1\r\n").expect_end();
    assert_eq!(node.core(|core| core.commands), 0);
}

#[test]
fn a_pause_holds_writes_or_all_data_and_no_operator() {
    let node = Node::with_workers(Limits::DEFAULT, 2).alone();
    let (mut one, mut other) = (node.client(), node.client());
    one.send(pipeline(&["SET k 1", "CLIENT PAUSE 600000 WRITE", "GET k", "INCR k", "GET k"]));
    one.expect("+OK\r\n+OK\r\n$1\r\n1\r\n");
    other.send(pipeline(&["GET k", "PING", "WARLOCK READY"])).expect("$1\r\n1\r\n+PONG\r\n+OK\r\n");
    other.send(pipeline(&["CLIENT PAUSE 1 ALL", "PING", "GET k"])).expect("+OK\r\n+PONG\r\n");
    assert_eq!(node.core(|core| core.commands), 1, "the pause was not made shorter");
    node.client().send(pipeline(&["INFO server", "CLIENT UNPAUSE"])).text();
    one.expect(":2\r\n$1\r\n2\r\n");
    assert!(["1", "2"].contains(&other.text().as_str()));
}

#[test]
fn a_pause_ends_by_itself_and_when_the_node_stops() {
    let mut node = Node::master().alone();
    let mut client = node.client();
    client.send(pipeline(&["CLIENT PAUSE 20", "SET k v", "GET k"]));
    client.expect("+OK\r\n+OK\r\n$1\r\nv\r\n");
    client.send(pipeline(&["CLIENT PAUSE 600000", "SET k w"])).expect("+OK\r\n");
    node.front.take().unwrap().stop(Span::from_millis(20_000));
    client.expect("+OK\r\n").expect_end();
}
