//! Relations between settings: each value is fine by itself, but together they are not.

use std::net::SocketAddr;

use warlock_paxos::NodeId;

use super::number::plain;
use super::password::Password;
use super::problem::{Place, Problem};
use super::value::Values;
use super::{BackendKind, ClusterStart, Durability, Settings, gateway, security};

/// Heartbeats that must fit into a lease, so that one lost message does not end it.
const HEARTBEATS_PER_LEASE_MIN: u64 = 4;

/// Bytes of the path of a Unix socket that Linux takes.
const SOCKET_PATH_LENGTH_MAX: usize = 107;

/// Bytes of data with which no node is of use: they hold some fifteen short keys.
const DATA_USELESS: u64 = 1024;

/// A limit of memory below so many bytes probably lacks its unit.
const MEMORY_DOUBTFUL: u64 = 1_000_000;

/// Every relation that does not hold. Needs a value for every key, but for the members of a node
/// that is one already: what the settings say of them has no meaning any more.
pub(crate) fn relations(values: &Values, is_member: bool) -> Vec<Problem> {
    let mut problems = Vec::new();
    if !is_member {
        membership(values, &mut problems);
        port_of_app(values, &mut problems);
    }
    listeners(values, &mut problems);
    problems.extend(security::relations(values));
    problems.extend(gateway::relations(values));
    if (1..=DATA_USELESS).contains(&values.number("backend.memory_max")) {
        let complaint = lacks_unit(values, "backend.memory_max");
        let complaint = complaint.unwrap_or_else(|| "write a larger size, such as 512mb".into());
        problems.push(
            values.problem("backend.memory_max", format!("leaves no room for data: {complaint}")),
        );
    }
    let evicts = !["", "noeviction"].contains(&values.text("cluster.eviction"));
    if evicts && values.text("backend.kind") == "redis" {
        let complaint =
            "backend.kind = \"redis\" evicts nothing: choose another backend".to_owned();
        problems.push(values.problem("cluster.eviction", complaint));
    }
    let lease = values.number("consensus.lease_ms");
    let heartbeat = values.number("consensus.heartbeat_ms");
    if heartbeat * HEARTBEATS_PER_LEASE_MIN > lease {
        let most = lease / HEARTBEATS_PER_LEASE_MIN;
        problems.push(values.problem(
            "consensus.heartbeat_ms",
            format!("must be at most {most}, a quarter of consensus.lease_ms = {lease}"),
        ));
    }
    let segment = values.number("wal.segment_bytes");
    if values.number("wal.snapshot_after_bytes") < segment {
        problems.push(values.problem(
            "wal.snapshot_after_bytes",
            format!("must be at least wal.segment_bytes = {segment}: only whole files are dropped"),
        ));
    }
    problems
}

/// What is allowed, but given in a way that is probably not meant.
pub(crate) fn cautions(values: &Values) -> Vec<String> {
    let doubtful = ["backend.memory_max", "client.memory_max"].into_iter();
    let doubtful = doubtful.filter_map(|it| Some(values.problem(it, lacks_unit(values, it)?)));
    let mut cautions: Vec<String> = doubtful.map(|it| it.to_string()).collect();
    let password = values.text("security.password");
    match (Password::parse(password.as_bytes()), values.origin("security.password").1) {
        // A script may have expanded a variable that is not set.
        (None, Place::Flag(_) | Place::Environment(_)) => {
            cautions.push("security.password is empty, so it protects nothing".to_owned());
        }
        (Some(hash), Place::Flag(flag)) if hash.hashed() != password => cautions.push(format!(
            "other users of this machine can read --{flag} in the list of processes: prefer the \
             variable WARLOCK_SECURITY_PASSWORD"
        )),
        _ => {}
    }
    cautions
}

/// A limit of 0 asks for a share of the memory, which always fits.
pub(crate) fn memory_excess(values: &Values, limit: u64, source: &str) -> Option<String> {
    let of_data = match values.text("backend.kind") {
        "disk" => Some("backend.cache_max"),
        "redis" if !values.text("backend.address").is_empty() => None,
        _ => Some("backend.memory_max"),
    };
    let paths = of_data.into_iter().chain(["client.memory_max"]);
    let given: Vec<_> = paths.map(|it| (it, values.number(it))).filter(|it| it.1 > 0).collect();
    let sum = given.iter().fold(0, |sum: u64, it| sum.saturating_add(it.1));
    let named = Vec::from_iter(given.iter().map(|(path, bytes)| format!("{path} = {bytes}")));
    (sum > 0 && sum >= limit).then(|| {
        format!(
            "{} does not fit into the {limit} bytes of {source}: the kernel would kill the node. \
             Give the data at most half of that memory",
            named.join(" plus ")
        )
    })
}

fn lacks_unit(values: &Values, path: &'static str) -> Option<String> {
    let number = plain(values.origin(path).0).filter(|it| (1..MEMORY_DOUBTFUL).contains(it))?;
    Some(format!("a number without a unit is bytes; did you mean {number}mb?"))
}

fn port_of_app(values: &Values, problems: &mut Vec<Problem>) {
    let app = warlock_client::internal::App::new(values.text("gateway.app"), &[]);
    if values.small("gateway.port_of_app") > 0 && app.is_err() {
        let complaint = "must be the name of an app, because gateway.port_of_app is set".to_owned();
        problems.push(values.problem("gateway.app", complaint));
    }
}

fn membership(values: &Values, problems: &mut Vec<Problem>) {
    if values.text("cluster.start") != "join" && !values.text("cluster.join").is_empty() {
        // An operator who names a member does not mean to bootstrap a cluster.
        let complaint = "has an effect only with cluster.start = \"join\"".to_owned();
        problems.push(values.problem("cluster.join", complaint));
    }
    let node = NodeId::new(values.small("node_id"));
    let names_others = || values.members("cluster.initial_members").keys().any(|it| *it != node);
    if values.text("cluster.start") == "bootstrap"
        && values.has("cluster.initial_members")
        && names_others()
    {
        problems.push(values.problem(
            "cluster.start",
            "bootstraps a cluster of this node alone, but cluster.initial_members names others. \
             They would do the same, and each cluster would grant the same locks. To bootstrap \
             together, remove --bootstrap or this line. To begin with this node, delete the list \
             and start the others with --join"
                .to_owned(),
        ));
    }
    if !values.starts_from_members() {
        return advertised(values, problems);
    }
    let members = values.members("cluster.initial_members");
    let Some(own) = members.get(&node) else {
        let known: Vec<String> = members.keys().map(|id| id.number().to_string()).collect();
        problems.push(values.problem(
            "node_id",
            format!("is not in cluster.initial_members, which has {}", known.join(", ")),
        ));
        return;
    };
    let listen = values.socket("peer.listen").to_string();
    if let Some((other, _)) = members.iter().find(|(id, at)| **id != node && **at == listen) {
        let complaint = format!("cluster.initial_members has {other} there, and this is {node}");
        problems.push(values.problem("peer.listen", complaint));
    }
    let advertised = values.text("peer.advertise");
    if !advertised.is_empty() && advertised != own {
        problems.push(values.problem(
            "peer.advertise",
            format!("cluster.initial_members says {own:?} for this node: make them the same"),
        ));
    }
}

/// A node that starts from no list of members is known to others by what it advertises.
fn advertised(values: &Values, problems: &mut Vec<Problem>) {
    let listen = values.socket("peer.listen");
    if values.text("peer.advertise").is_empty() && listen.ip().is_unspecified() {
        problems.push(values.problem(
            "peer.advertise",
            format!(
                "must be the address that others reach, because they cannot connect to peer.listen \
                 = {listen}"
            ),
        ));
    }
}

fn listeners(values: &Values, problems: &mut Vec<Problem>) {
    let length = values.text("client.unix_socket").len();
    if length > SOCKET_PATH_LENGTH_MAX {
        let complaint = format!(
            "has {length} bytes, and the path of a socket at most {SOCKET_PATH_LENGTH_MAX}: choose \
             a shorter one"
        );
        problems.push(values.problem("client.unix_socket", complaint));
    }
    let paths = ["client.listen", "peer.listen", "http.listen", "gateway.listen", "etcd.listen"];
    for (position, later) in paths.iter().enumerate() {
        let Some(own) = values.listen(later).first() else { continue };
        for earlier in &paths[..position] {
            if values.listen(earlier).iter().any(|it| collide(it.address, own.address)) {
                let complaint =
                    format!("{earlier} already takes that address: choose another port");
                problems.push(values.problem(later, complaint));
            }
        }
    }
}

/// Whether two listeners cannot be open at the same time.
fn collide(one: SocketAddr, other: SocketAddr) -> bool {
    let same_ip =
        one.ip() == other.ip() || one.ip().is_unspecified() || other.ip().is_unspecified();
    one.port() == other.port() && same_ip
}

/// Whether each machine finds itself at this address.
fn is_loopback(address: &str) -> bool {
    let parsed = address.parse::<SocketAddr>();
    parsed.is_ok_and(|parsed| parsed.ip().is_loopback()) || address.starts_with("localhost:")
}

/// What is allowed but probably not meant.
pub(crate) fn doubts(settings: &Settings) -> Vec<String> {
    let mut doubts = settings.warnings.clone();
    if settings.data_dir.is_relative() {
        doubts.push(format!(
            "data_dir = {:?} is relative: started from another directory, the node does not find \
             its data. Write the absolute path",
            settings.data_dir.to_string_lossy()
        ));
    }
    let members = &settings.cluster.initial_members;
    match members.len() {
        _ if settings.cluster.start != ClusterStart::Members => {}
        0 => {}
        1 => doubts.push("one node survives no failure: use 3, 5 or 7".to_owned()),
        even if even % 2 == 0 => doubts.push(format!(
            "{even} nodes survive as many failures as {}, and are slower: use one more or less",
            even - 1
        )),
        _ => {}
    }
    if settings.durability != Durability::Fsync {
        doubts.push(format!(
            "durability.mode = \"{}\": a node that loses power loses its last writes; if that \
             happens to a majority at the same time, the cluster is lost",
            settings.durability
        ));
    }
    let backend = &settings.backend;
    let names_server = backend.address.is_some() || backend.program != "redis-server";
    if names_server && backend.kind != BackendKind::Redis {
        doubts.push("no backing Redis is used unless backend.kind = \"redis\"".to_owned());
    }
    if settings.tls.own.is_some() && !settings.tls.names.is_empty() {
        doubts.push("tls.names has no effect: clients get the certificate of tls.cert_file".into());
    }
    doubts.extend(settings.gateway.doubt().map(str::to_owned));
    doubts.extend(settings.etcd.doubt().map(str::to_owned));
    doubts.extend(doubts_about_addresses(settings));
    doubts
}

fn doubts_about_addresses(settings: &Settings) -> Vec<String> {
    let (mut doubts, members) = (Vec::new(), &settings.cluster.initial_members);
    let (here, elsewhere): (Vec<_>, Vec<_>) =
        members.iter().partition(|(_, address)| is_loopback(address));
    if !elsewhere.is_empty() && settings.peer.listen.ip().is_loopback() {
        doubts.push(format!(
            "peer.listen = {}: members on other machines cannot reach it",
            settings.peer.listen
        ));
    }
    if let (Some((node, address)), false) = (here.first(), elsewhere.is_empty()) {
        doubts.push(format!(
            "cluster.initial_members has {node} at {address}, a loopback address that the members \
             on other machines cannot reach"
        ));
    }
    let port = |address: &str| address.rsplit_once(':')?.1.parse::<u16>().ok();
    if let Some(listed) = members.get(&settings.node_id)
        && port(listed) != Some(settings.peer.listen.port())
    {
        doubts.push(format!(
            "peer.listen = {}: the others look for this node at {listed}, as \
             cluster.initial_members has it",
            settings.peer.listen
        ));
    }
    if settings.client.listen.ip().is_unspecified()
        && settings.client.advertise == settings.client.listen.to_string()
    {
        doubts.push(format!(
            "client.advertise is empty, so status shows {}, to which clients cannot connect",
            settings.client.listen
        ));
    }
    doubts
}
