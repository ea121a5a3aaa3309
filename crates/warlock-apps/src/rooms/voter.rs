//! The voter of one room, in a process of its own. The gateway passes it the packets of the tabs.

use std::io::{self, BufWriter, Read, Write as _};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use rustix::process::Resource;
use warlock_paxos::Instant;
use warlock_room::{Event, Kind, PeerId, Room};

use super::Record;
use crate::process::limit_memory;

/// Makes this program a voter. Its id follows.
pub const FLAG: &str = "--room-voter";

/// Memory of a voter. A room that keeps the rules needs less than half of it.
const MEMORY_MAX: u64 = 128 * 1024 * 1024;

/// Votes until the gateway is gone.
///
/// # Errors
/// The gateway has closed a pipe, or no thread can be started.
pub fn run(id: u64, clock: fn() -> Instant) -> io::Result<()> {
    limit_memory(Resource::Data, MEMORY_MAX);
    let (sender, records) = mpsc::sync_channel(4);
    std::thread::Builder::new().spawn(move || {
        while read(&mut io::stdin().lock()).is_ok_and(|record| sender.send(record).is_ok()) {}
    })?;
    let mut room = Room::join(clock(), PeerId(id), Kind::Server);
    let mut output = BufWriter::new(io::stdout().lock());
    loop {
        let wait = Duration::from_nanos(room.next_timeout().since(clock()).nanos());
        let (received, now) = (records.recv_timeout(wait), clock());
        let refused = match received {
            Ok((peer, Record::Opened)) => (!room.link_opened(now, peer)).then_some(peer),
            Ok((peer, Record::Packet(it))) => room.receive(now, peer, &it).err().map(|_| peer),
            Ok((peer, Record::Closed)) => {
                room.link_closed(now, peer);
                None
            }
            Err(RecvTimeoutError::Timeout) => None,
            Err(RecvTimeoutError::Disconnected) => return Ok(()),
        };
        refused.map_or(Ok(()), |peer| output.write_all(&Record::Closed.encode(peer.0)))?;
        // It cannot read the entries, and makes none.
        for event in room.turn(now) {
            if let Event::Send { to, packet } = event {
                output.write_all(&Record::Packet(packet).encode(to.0))?;
            }
        }
        output.flush()?;
    }
}

fn read(input: &mut impl Read) -> io::Result<(PeerId, Record)> {
    let (mut peer, mut length) = ([0; 8], [0; 4]);
    input.read_exact(&mut peer)?;
    input.read_exact(&mut length)?;
    let mut record = Record::of_length(u32::from_le_bytes(length));
    if let Record::Packet(bytes) = &mut record {
        input.read_exact(bytes)?;
    }
    Ok((PeerId(u64::from_le_bytes(peer)), record))
}
