//! Every shape in which the links of small clusters can be cut, from every master that they may
//! have had: a master serves soon if and only if some node is quorum-connected, and then stays.

use std::collections::VecDeque;

use warlock_paxos::Span;
use warlock_sim::links::{Links, Mesh, Reply, election_timeout};
use warlock_support::seeds::size;

/// Election timeouts within which a master must serve.
const SOON: u64 = 4;
/// Election timeouts for which nothing may change afterwards.
const STABLE: u64 = 4;
/// Times that another node may become master after the links were cut.
const CHANGES_MAX: usize = 2;

fn election_timeouts(number: u64) -> Span {
    Span::from_nanos(election_timeout().nanos() * number)
}

/// A cluster with all links whose master is `first`, or a new one if that is zero, whose links are
/// then cut.
fn cut(links: &Links, first: u16, seed: u64) -> Mesh {
    if first == 0 {
        return Mesh::new(links.clone(), seed);
    }
    let nodes = links.nodes().max().expect("a cluster has nodes");
    let mut mesh = Mesh::new(Links::all(nodes), seed);
    mesh.elect(first);
    assert_eq!(mesh.master(), Some(first), "nothing hinders the first election");
    mesh.cut(links.clone());
    mesh
}

/// What is wrong with how a cluster takes to these links.
fn judge(links: &Links, first: u16, seed: u64) -> Result<(), String> {
    let connected = links.nodes().any(|node| links.is_quorum_connected(node));
    let mut mesh = cut(links, first, seed);
    mesh.run(election_timeouts(SOON));
    let reigns = mesh.reigns().len();
    let soon = mesh.master();
    mesh.run(election_timeouts(STABLE));
    let later = mesh.master();
    let mut masters: Vec<u16> =
        mesh.reigns().iter().map(|(_, ballot)| ballot.node.number()).collect();
    masters.insert(0, first);
    let changes = masters.windows(2).filter(|pair| pair[0] != pair[1]).count();
    let good = soon.is_some() == connected
        && soon == later
        && reigns == mesh.reigns().len()
        && changes <= CHANGES_MAX
        && later.is_none_or(|master| links.is_quorum_connected(master));
    if good {
        return Ok(());
    }
    Err(format!(
        "{links} after n{first}, seed {seed}: soon {soon:?}, later {later:?}, {changes} changes, \
         masters since the cut {:?}",
        mesh.reigns()
    ))
}

#[test]
fn directed_graphs_of_three_nodes_have_a_master_iff_one_can_be() {
    for first in 0..=3 {
        for number in 0..64 {
            judge(&Links::directed(3, number), first, number).unwrap();
        }
    }
}

#[test]
fn undirected_graphs_of_five_nodes_have_a_master_iff_one_can_be() {
    for number in 0..1024 {
        // The short form takes each graph from one of the masters.
        for first in (0..=5).filter(|first| size(number % 6 == u64::from(*first), true)) {
            judge(&Links::undirected(5, number), first, number).unwrap();
        }
    }
}

#[test]
fn graphs_are_numbered_by_their_links() {
    let none = Links::directed(3, 0);
    assert!(none.nodes().all(|node| !none.is_quorum_connected(node)));
    assert_eq!(Links::directed(3, 63), Links::all(3));
    assert_eq!(Links::undirected(5, 1023), Links::all(5));
    let one_way = Links::directed(3, 1);
    assert!(one_way.carries(1, 2) && !one_way.carries(2, 1));
    assert!(!one_way.is_quorum_connected(1));
    let chain = Links::undirected(3, 0b011);
    assert!(chain.is_quorum_connected(1) && !chain.round_trip(2, 3));
}

/// How long a client waits for its reply.
const PATIENCE: Span = Span::from_millis(2000);
/// What a client that is served waits at most: to learn what is missing takes two heartbeats.
const SERVED_WITHIN: Span = Span::from_millis(500);

/// Clients of every node, after the cluster has taken to the links: who makes round trips with the
/// master, or with a node that does, is served soon; nobody is told that the outcome is unknown.
fn judge_clients(links: &Links, first: u16) -> Result<(), String> {
    let mut mesh = cut(links, first, 1);
    mesh.run(election_timeouts(SOON));
    let Some(master) = mesh.master() else { return judge_refusals(links, first, &mut mesh) };
    let asked = mesh.time();
    let asks: Vec<(u16, [u64; 2])> = links
        .nodes()
        .map(|node| (node, [mesh.write(node, PATIENCE), mesh.read(node, PATIENCE)]))
        .collect();
    mesh.run(PATIENCE.plus(PATIENCE));
    for (node, tickets) in asks {
        let near = links.is_served(node, master);
        for ticket in tickets {
            let Some((at, reply)) = mesh.reply(ticket) else {
                return Err(format!("{links}, master n{master}: no reply of n{node}"));
            };
            let waited = Span::from_nanos(at.nanos() - asked.nanos());
            let good = match reply {
                Reply::Done => waited <= SERVED_WITHIN || !near,
                Reply::Refused => !near,
                Reply::Unknown => false,
            };
            if !good {
                let waited = waited.millis();
                let text = format!("n{node} says {reply:?} after {waited} ms");
                return Err(format!("{links} after n{first}, master n{master}: {text}"));
            }
        }
    }
    Ok(())
}

/// Without a master every client is refused for certain.
fn judge_refusals(links: &Links, first: u16, mesh: &mut Mesh) -> Result<(), String> {
    let asks: Vec<u64> = links
        .nodes()
        .flat_map(|node| [mesh.write(node, PATIENCE), mesh.read(node, PATIENCE)])
        .collect();
    mesh.run(PATIENCE.plus(PATIENCE));
    let refused = asks
        .iter()
        .all(|&ticket| mesh.reply(ticket).is_some_and(|(_, reply)| reply == Reply::Refused));
    if refused { Ok(()) } else { Err(format!("{links} after n{first}: served without a master")) }
}

#[test]
fn clients_are_served_by_who_reaches_the_master_and_refused_by_all_others() {
    for first in 0..=3 {
        for number in 0..64 {
            if let Err(text) = judge_clients(&Links::directed(3, number), first) {
                panic!("{text}");
            }
        }
    }
}

#[test]
fn clients_in_undirected_graphs_of_five_nodes_need_one_node_between_them_and_the_master() {
    for number in 0..1024 {
        if let Err(text) = judge_clients(&Links::undirected(5, number), 1) {
            panic!("{text}");
        }
    }
}

/// How many milliseconds, and so messages in a row, a write and a read of n3 take under n1.
fn hops(links: &Links) -> [u64; 2] {
    let mut mesh = cut(links, 1, 1);
    mesh.run(election_timeouts(1));
    let asked = mesh.time();
    [Mesh::write, Mesh::read].map(|ask| {
        let ticket = ask(&mut mesh, 3, PATIENCE);
        mesh.run(PATIENCE);
        let (at, reply) = mesh.reply(ticket).expect("a reply");
        assert_eq!(reply, Reply::Done, "{links}");
        at.nanos().saturating_sub(asked.nanos()) / 1_000_000 % PATIENCE.millis()
    })
}

#[test]
fn a_detour_costs_one_hop_each_way() {
    assert_eq!(hops(&Links::all(3)), [4, 2]);
    assert_eq!(hops(&Links::undirected(3, 0b101)), [6, 4]);
    // Only n1 to n3 is cut, and then only n3 to n1.
    for number in [0b11_1101, 0b10_1111] {
        let [write, read] = hops(&Links::directed(3, number));
        assert!(write <= 6 && read <= 4, "{number:b}: {write} and {read} hops");
    }
}

/// A command of a part's length takes a second to each node, twice the lease.
#[test]
fn a_master_stays_while_content_takes_longer_than_its_lease() {
    let length = 32 * 1024;
    for writer in 1..=3 {
        let mut mesh = cut(&Links::all(3), 1, 1);
        mesh.slow_down(length as u64);
        let long = mesh.write_long(writer, length, election_timeouts(9));
        mesh.run(election_timeouts(9));
        assert_eq!(mesh.reigns().len(), 1, "after a long command of n{writer}");
        let reply = mesh.reply(long).map(|(_, reply)| reply);
        assert_eq!(reply, Some(Reply::Done), "to a long command of n{writer}");
    }
}

#[test]
fn who_has_a_round_trip_to_nobody_sees_no_master() {
    for number in 0..64 {
        let links = Links::directed(3, number);
        let mut mesh = cut(&links, 1, 1);
        mesh.run(election_timeouts(SOON));
        for node in links.nodes() {
            let alone =
                links.nodes().filter(|&other| other != node).all(|o| !links.round_trip(node, o));
            let believed = mesh.believed_master(node);
            assert!(!alone || believed.is_none(), "{links}: n{node} believes in {believed:?}");
        }
    }
}

/// Three nodes with 80 ms of round trip between them; n1 leads.
fn far_apart() -> Mesh {
    let mut mesh = Mesh::new(Links::all(3), 1);
    mesh.elect(1);
    mesh.set_apart(Span::from_millis(40));
    mesh.run(Span::from_millis(1500));
    mesh
}

#[test]
fn steady_writes_far_apart_wait_an_eighth_of_a_round_for_a_slot_at_most() {
    let (mut mesh, mut writes) = (far_apart(), Vec::new());
    for _ in 0..2000 {
        writes.push((mesh.time(), mesh.write(1, election_timeout())));
        mesh.run(Span::from_millis(1));
    }
    mesh.run(election_timeout());
    for (sent, ticket) in &writes[1000..] {
        let (at, reply) = mesh.reply(*ticket).expect("it is answered");
        let took = at.millis() - sent.millis();
        assert!(reply == Reply::Done && (80..=91).contains(&took), "{reply:?} after {took} ms");
    }
}

/// The percentage of links of 400 Mbit/s that a node uses with 12 MB in flight.
fn share_of_fast_links(writer: u16) -> u64 {
    const RATE: u64 = 50_000_000;
    const LENGTH: usize = 100_000;
    let (mut mesh, mut tickets, mut done) = (far_apart(), VecDeque::new(), 0);
    mesh.slow_down(RATE);
    for step in 0..1000 {
        while tickets.len() < 120 {
            tickets.push_back(mesh.write_long(writer, LENGTH, election_timeouts(9)));
        }
        mesh.run(Span::from_millis(2));
        while tickets.pop_front_if(|ticket| mesh.reply(*ticket).is_some()).is_some() {
            done += if step >= 500 { LENGTH as u64 } else { 0 };
        }
    }
    assert_eq!(mesh.reigns().len(), 1);
    100 * done / RATE
}

#[test]
fn batches_far_apart_grow_to_fill_the_links() {
    for writer in [1, 2] {
        let share = share_of_fast_links(writer);
        assert!(share >= 90, "through n{writer}: {share} %");
    }
}
