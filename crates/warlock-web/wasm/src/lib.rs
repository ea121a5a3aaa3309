//! A [`Room`] for `src/room/engine.ts`. Only numbers pass the boundary, and bytes in two buffers.
//!
//! Times are milliseconds. The caller writes a packet, an entry or a snapshot to the address that
//! [`input`] returns, and then calls the function that takes it.

use std::cell::RefCell;
use std::mem::take;

use warlock_paxos::Instant;
use warlock_room::{End, Event, Kind, Malformed, PeerId, Phase, Room, Settings, Status};

struct Host {
    room: Room,
    input: Vec<u8>,
    output: Vec<u8>,
    /// The last status that the caller has got.
    status: Option<Status>,
}

thread_local!(static HOST: RefCell<Option<Host>> = const { RefCell::new(None) });

fn with<T>(act: impl FnOnce(&mut Host) -> T) -> T {
    HOST.with_borrow_mut(|host| act(host.as_mut().expect("`start` comes first")))
}

fn instant(milliseconds: f64) -> Instant {
    Instant::from_nanos((milliseconds * 1e6) as u64)
}

/// Creates a room with so many voters, or joins one if that is no number of voters.
#[unsafe(no_mangle)]
extern "C" fn start(now: f64, own: u64, voters: u8) {
    let room = match Settings::DEFAULT.with_voters(voters) {
        Some(settings) => Room::create(instant(now), PeerId(own), settings),
        None => Room::join(instant(now), PeerId(own), Kind::Tab),
    };
    HOST.set(Some(Host { room, input: Vec::new(), output: Vec::new(), status: None }));
}

#[unsafe(no_mangle)]
extern "C" fn input(length: usize) -> *mut u8 {
    with(|host| {
        host.input = vec![0; length];
        host.input.as_mut_ptr()
    })
}

#[unsafe(no_mangle)]
extern "C" fn link_opened(now: f64, peer: u64) -> bool {
    with(|host| host.room.link_opened(instant(now), PeerId(peer)))
}

#[unsafe(no_mangle)]
extern "C" fn link_closed(now: f64, peer: u64) {
    with(|host| host.room.link_closed(instant(now), PeerId(peer)));
}

/// Returns 0, or 1 for a malformed packet and 2 for one of another version.
#[unsafe(no_mangle)]
extern "C" fn receive(now: f64, peer: u64) -> u8 {
    with(|host| match host.room.receive(instant(now), PeerId(peer), &take(&mut host.input)) {
        Ok(()) => 0,
        Err(Malformed::Content) => 1,
        Err(Malformed::Version) => 2,
    })
}

#[unsafe(no_mangle)]
extern "C" fn append() -> bool {
    with(|host| host.room.append(take(&mut host.input).into()).is_ok())
}

#[unsafe(no_mangle)]
extern "C" fn snapshot(through: u64) -> bool {
    with(|host| host.room.snapshot(through, take(&mut host.input).into()).is_ok())
}

#[unsafe(no_mangle)]
extern "C" fn next_timeout() -> f64 {
    with(|host| host.room.next_timeout().nanos() as f64 / 1e6)
}

/// Returns the address of the events. Each is a kind (`u8`), a number (`u64`), an author (`u16`),
/// a length (`u32`) and that many bytes, all little endian. The kind 0 ends them.
#[unsafe(no_mangle)]
extern "C" fn turn(now: f64) -> *const u8 {
    with(|Host { room, output, status, .. }| {
        output.clear();
        let mut put = |kind: u8, number: u64, author: u16, bytes: &[u8]| {
            output.push(kind);
            output.extend(number.to_le_bytes());
            output.extend(author.to_le_bytes());
            output.extend((bytes.len() as u32).to_le_bytes());
            output.extend(bytes);
        };
        for event in room.turn(instant(now)) {
            match event {
                Event::Send { to, packet } => put(1, to.0, 0, &packet),
                Event::Farewell(packet) => put(2, 0, 0, &packet),
                Event::Entry { index, author, bytes } => put(3, index, author.number(), &bytes),
                Event::Snapshot { through, bytes } => put(4, through, 0, &bytes),
                Event::Appended(serial) => put(5, serial, 0, &[]),
                Event::SnapshotDue { trim_to } => put(6, trim_to, 0, &[]),
            }
        }
        let next = room.status(instant(now));
        if status.as_ref() != Some(&next) {
            put(7, 0, 0, json(status.insert(next)).as_bytes());
        }
        output.push(0);
        output.as_ptr()
    })
}

/// `View` of `src/room/engine.ts`.
fn json(Status { phase, author, master, members }: &Status) -> String {
    let (phase, heard) = match phase {
        Phase::Joining => ("joining", 0),
        Phase::Ready => ("ready", 0),
        Phase::Electing => ("electing", 0),
        Phase::NoMajority(heard) => ("no-majority", *heard),
        Phase::Ended(End::Full) => ("room-full", 0),
        Phase::Ended(End::NoIdLeft) => ("no-id-left", 0),
    };
    let members = members.iter().map(|it| {
        let (peer, id, votes, is_server) = (it.peer.0, it.node.number(), it.votes, it.is_server);
        format!(
            r#"{{"peer":"{peer:016x}","id":{id},"author":{},"votes":{votes},
            "isServer":{is_server}}}"#,
            it.author.number()
        )
    });
    let (author, members) = (author.map_or(0, |it| it.number()), Vec::from_iter(members).join(","));
    let (master, ballot) = master.map(|it| (it.node.number(), it.to_string())).unwrap_or_default();
    format!(
        r#"{{"phase":"{phase}","heard":{heard},"author":{author},"master":{master},
        "ballot":"{ballot}","members":[{members}]}}"#
    )
}
