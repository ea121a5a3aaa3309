//! `/v1/rooms/{channel}`: the links between the tabs of a room and its voter on this node.
//!
//! Each voter is a process of its own, because tabs that know the room's key are its peers.
//! Whatever they make it do ends only their room. The gateway passes packets on, and understands
//! none.

pub mod voter;

use std::collections::HashMap;
use std::convert::Infallible;
use std::io;
use std::process::Stdio;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use sha2::{Digest as _, Sha256};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::process::{ChildStdin, ChildStdout};
use tokio::sync::{Notify, Semaphore, mpsc};
use tokio::time::{Instant, timeout};
use tokio_tungstenite::tungstenite::protocol::frame::coding::Data;
use warlock_bridge::link::Interest;
use warlock_bridge::problem::Problem;
use warlock_errors::HttpError;

use crate::limits::{ROOM_IDLE_MAX, ROOM_LINKS_MAX, ROOM_PACKET_BYTES_MAX, SOCKET_SILENCE_MAX};
use crate::process::WorkerCommand;
use crate::sockets::{End, Socket, Turn, malformed};

/// What passes between the gateway and a voter: the id of a peer, a length, and that many bytes.
///
/// Numbers are little endian. The last argument of the voter's command line is its own id.
#[derive(Debug)]
pub enum Record {
    /// The link to the peer is new.
    Opened,
    /// A packet from or for the peer. It is not empty.
    Packet(Vec<u8>),
    /// The link has ended, or is to be ended.
    Closed,
}

impl Record {
    /// The length that stands for [`Self::Closed`]. That of [`Self::Opened`] is 0.
    const CLOSED: u32 = u32::MAX;

    /// The bytes of the record for a peer.
    #[must_use]
    pub fn encode(&self, peer: u64) -> Vec<u8> {
        let (length, bytes) = match self {
            Self::Opened => (0, &[][..]),
            Self::Packet(bytes) => (u32::try_from(bytes.len()).unwrap_or(Self::CLOSED), &bytes[..]),
            Self::Closed => (Self::CLOSED, &[][..]),
        };
        [&peer.to_le_bytes()[..], &length.to_le_bytes(), bytes].concat()
    }

    /// The record with this length. The bytes of a packet are yet to be read into it.
    #[must_use]
    pub fn of_length(length: u32) -> Self {
        match length {
            0 => Self::Opened,
            Self::CLOSED => Self::Closed,
            length => Self::Packet(vec![0; length as usize]),
        }
    }
}

/// The voters of a gateway, by the digest of their room's channel and key.
pub struct Voters {
    command: WorkerCommand,
    most: usize,
    all: Mutex<HashMap<[u8; 32], Arc<Voter>>>,
}

struct Voter {
    id: u64,
    input: tokio::sync::Mutex<ChildStdin>,
    links: Mutex<Links>,
    /// Makes it give way to another room.
    evicted: Notify,
}

struct Links {
    by_peer: HashMap<u64, Outlet>,
    changed: Instant,
}

/// The packets that a socket has yet to send, and the bytes that more of them may have.
struct Outlet(mpsc::UnboundedSender<Bytes>, Arc<Semaphore>);

impl Voters {
    /// For up to `most` rooms. `command` starts a process that reads and writes [`Record`]s.
    #[must_use]
    pub fn new(command: WorkerCommand, most: usize) -> Self {
        Self { command, most, all: Mutex::default() }
    }

    fn open(self: &Arc<Self>, name: [u8; 32]) -> Result<Arc<Voter>, Problem> {
        let mut all = self.all.lock();
        if let Some(voter) = all.get(&name) {
            return Ok(Arc::clone(voter));
        } else if self.most == 0 {
            let detail = "this node votes in no rooms: set gateway.rooms_max";
            return Err(Problem::new(HttpError::NotFound, detail));
        } else if all.len() >= self.most {
            let idle = all.iter().filter_map(|(name, voter)| Some((voter.idle_since()?, *name)));
            let (_, oldest) = idle.min().ok_or_else(|| Problem::busy(self.most, "rooms"))?;
            all.remove(&oldest).inspect(|voter| voter.evicted.notify_one());
        }
        let voter = self.start(name).map_err(|error| {
            Problem::new(HttpError::Internal, format!("cannot start the voter of a room: {error}"))
        })?;
        all.insert(name, Arc::clone(&voter));
        Ok(voter)
    }

    fn start(self: &Arc<Self>, name: [u8; 32]) -> io::Result<Arc<Voter>> {
        let mut command = tokio::process::Command::from((self.command)());
        command.arg(voter::FLAG).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
        let id = getrandom::u64().map_err(io::Error::other)?;
        let mut process =
            command.arg(id.to_string()).process_group(0).kill_on_drop(true).spawn()?;
        let (input, output) =
            process.stdin.take().zip(process.stdout.take()).expect("both are pipes");
        let links = Mutex::new(Links { by_peer: HashMap::new(), changed: Instant::now() });
        let voter = Arc::new(Voter { id, input: input.into(), links, evicted: Notify::new() });
        let (voters, running) = (Arc::clone(self), Arc::clone(&voter));
        tokio::spawn(async move {
            tokio::select! {
                Err(error) = running.pass_on(output) => {
                    tracing::warn!(%error, "the voter of a room has ended");
                }
                () = running.expiry() => {}
            }
            voters.all.lock().retain(|known, it| *known != name || !Arc::ptr_eq(it, &running));
            running.links.lock().by_peer.clear();
            drop(process);
        });
        Ok(voter)
    }
}

impl Voter {
    fn idle_since(&self) -> Option<Instant> {
        let links = self.links.lock();
        links.by_peer.is_empty().then_some(links.changed)
    }

    async fn expiry(&self) {
        while self.idle_since().is_none_or(|since| since.elapsed() < ROOM_IDLE_MAX) {
            if timeout(ROOM_IDLE_MAX / 10, self.evicted.notified()).await.is_ok() {
                return;
            }
        }
    }

    /// Hands each packet to its socket. A tab that does not keep up loses its link.
    async fn pass_on(&self, output: ChildStdout) -> io::Result<Infallible> {
        let mut output = BufReader::new(output);
        loop {
            let peer = output.read_u64_le().await?;
            let Record::Packet(mut packet) = Record::of_length(output.read_u32_le().await?) else {
                self.links.lock().by_peer.remove(&peer);
                continue;
            };
            output.read_exact(&mut packet).await?;
            let mut links = self.links.lock();
            let Some(Outlet(packets, room)) = links.by_peer.get(&peer) else { continue };
            let has_room = room.forget_permits(packet.len()) == packet.len();
            if !has_room || packets.send(packet.into()).is_err() {
                links.by_peer.remove(&peer);
            }
        }
    }

    async fn write(&self, peer: u64, record: &Record) -> Result<(), Problem> {
        let write = async { self.input.lock().await.write_all(&record.encode(peer)).await };
        if matches!(timeout(SOCKET_SILENCE_MAX, write).await, Ok(Ok(()))) {
            return Ok(());
        }
        // A part of the record may have been written.
        self.evicted.notify_one();
        Err(ended())
    }
}

pub(crate) async fn serve(mut socket: Socket, channel: Bytes, voters: Arc<Voters>) {
    let Err(end) = link(&mut socket, &channel, &voters).await;
    socket.close(end).await;
}

/// The first message of a tab is the key of the links and its id, and the answer is the voter's id.
async fn link(
    socket: &mut Socket,
    channel: &Bytes,
    voters: &Arc<Voters>,
) -> Result<Infallible, End> {
    // Whoever may signal in a room may have a voter for it. The subscription stays, so that the
    // link ends with that right.
    let mut interest = socket.caller.pool().interest()?;
    interest.subscribe(channel).await?;
    let greeting = next_message(socket, &interest).await?;
    let parts = greeting.split_last_chunk().filter(|(key, _)| key.len() == 32);
    let (key, peer) = parts.ok_or_else(|| malformed("the first message is a key and an id"))?;
    let voter =
        voters.open(Sha256::new_with_prefix(key).chain_update(channel).finalize().into())?;
    let (peer, (sender, mut packets)) = (u64::from_le_bytes(*peer), mpsc::unbounded_channel());
    let room = Arc::new(Semaphore::new(2 * ROOM_PACKET_BYTES_MAX));
    {
        let mut links = voter.links.lock();
        if links.by_peer.len() >= ROOM_LINKS_MAX {
            return Err(Problem::busy(ROOM_LINKS_MAX, "links of a room").into());
        }
        links.by_peer.insert(peer, Outlet(sender, Arc::clone(&room)));
    }
    let relay = async {
        socket.send(Data::Binary, Bytes::copy_from_slice(&voter.id.to_le_bytes())).await?;
        voter.write(peer, &Record::Opened).await?;
        loop {
            tokio::select! {
                message = next_message(socket, &interest) => {
                    voter.write(peer, &Record::Packet(message?.into())).await?;
                }
                packet = packets.recv() => {
                    let packet = packet.ok_or_else(ended)?;
                    room.add_permits(packet.len());
                    socket.send(Data::Binary, packet).await?;
                }
            }
        }
    };
    let Err(end): Result<Infallible, End> = relay.await;
    // A later socket of the same tab may have taken its place.
    let is_last = {
        let mut links = voter.links.lock();
        links.changed = Instant::now();
        links.by_peer.retain(|_, Outlet(_, other)| !Arc::ptr_eq(other, &room));
        !links.by_peer.contains_key(&peer)
    };
    if is_last {
        _ = voter.write(peer, &Record::Closed).await;
    }
    Err(end)
}

async fn next_message(socket: &mut Socket, interest: &Interest) -> Result<Bytes, End> {
    loop {
        match socket.next(interest).await? {
            Turn::Message(message) if message.is_empty() => {
                return Err(malformed("a packet is empty").into());
            }
            Turn::Message(message) => return Ok(message),
            Turn::News(_) | Turn::Pulse => {}
        }
    }
}

fn ended() -> Problem {
    let detail = "the voter has ended, has refused a packet, or has waited too long for this tab";
    Problem::new(HttpError::NodeUnavailable, detail)
}
