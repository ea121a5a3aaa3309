//! The sockets of one worker, and the lists of those that have work to do.

use std::mem;

use warlock_node::api::worker::ConnectionId;
use warlock_node::client::limits::BUFFER_RETAINED;
use warlock_node::client::{Connection, Connections, Turn};

use super::socket::Socket;

/// The low bits of a [`ConnectionId`] hold its place in the table; the others make it unique.
const PLACE_BITS: u32 = 24;

/// A kind of work that a socket can be listed for.
#[derive(Clone, Copy, Debug)]
pub(super) enum Work {
    /// Read and parse, in this turn or, at its end, in the next.
    Serve,
    /// Send replies at the end of this turn.
    Flush,
    /// Send pushes, after the commands of this turn have left.
    Push,
    /// Go on with a TLS handshake, after everything else of this turn.
    Handshake,
    /// Close in a later turn, because this one has closed its share.
    Close,
}

/// A table of sockets. A socket keeps its place, which is also its `mio` token.
#[derive(Default)]
pub(super) struct Sockets {
    entries: Vec<Option<Box<Entry>>>,
    free: Vec<usize>,
    /// The places that are listed for each kind of [`Work`], in order.
    lists: [Vec<usize>; 5],
    /// The bytes that all sockets held when each was last counted.
    memory: usize,
    /// The part of those bytes that the links of the gateway and the etcd API held.
    memory_of_links: usize,
}

struct Entry {
    socket: Socket,
    is_listed: [bool; 5],
    is_link: bool,
    memory: usize,
}

impl Sockets {
    /// The place of the next socket, and the id of its connection given a unique `number`.
    pub(super) fn vacancy(&self) -> (usize, impl Fn(u64) -> ConnectionId + use<>) {
        let place = self.free.last().copied().unwrap_or(self.entries.len());
        assert!(place < 1 << PLACE_BITS, "the connection limit is far lower");
        (place, move |number| ConnectionId(number << PLACE_BITS | place as u64))
    }

    /// Puts a socket into the [vacancy](Self::vacancy).
    pub(super) fn insert(&mut self, socket: Socket) {
        let is_link = socket.connection.is_link();
        let entry = Some(Box::new(Entry { socket, is_listed: [false; 5], is_link, memory: 0 }));
        match self.free.pop() {
            Some(place) => self.entries[place] = entry,
            None => self.entries.push(entry),
        }
    }

    pub(super) fn remove(&mut self, place: usize) -> Option<Socket> {
        let entry = self.entries[place].take()?;
        self.memory -= entry.memory;
        self.memory_of_links -= if entry.is_link { entry.memory } else { 0 };
        self.free.push(place);
        Some(entry.socket)
    }

    pub(super) fn get(&mut self, place: usize) -> Option<&mut Socket> {
        Some(&mut self.entries.get_mut(place)?.as_mut()?.socket)
    }

    /// The connection with this id, if it is still open.
    pub(super) fn find(&mut self, id: ConnectionId) -> Option<&mut Connection> {
        self.get(place(id)).map(|socket| &mut socket.connection).filter(|it| it.id() == id)
    }

    /// Lists a socket for `work`, unless it is listed already.
    pub(super) fn list(&mut self, work: Work, place: usize) {
        if let Some(entry) = &mut self.entries[place]
            && !mem::replace(&mut entry.is_listed[work as usize], true)
        {
            self.lists[work as usize].push(place);
        }
    }

    /// Lists a socket to be served if the reason for which it stopped is gone.
    pub(super) fn resume(&mut self, place: usize, turn: &Turn) {
        if self.get(place).is_some_and(|socket| socket.connection.may_resume(turn)) {
            self.list(Work::Serve, place);
        }
    }

    /// Swaps the list for `work` with an empty one, whose memory is reused. The caller then
    /// [starts](Self::start) the work at each place.
    pub(super) const fn swap_list(&mut self, work: Work, empty: &mut Vec<usize>) {
        mem::swap(&mut self.lists[work as usize], empty);
    }

    /// The socket at `place`, which from now on can be listed for `work` again.
    pub(super) fn start(&mut self, work: Work, place: usize) -> Option<&mut Socket> {
        let entry = self.entries[place].as_mut()?;
        entry.is_listed[work as usize] = false;
        Some(&mut entry.socket)
    }

    pub(super) fn count(&mut self, place: usize) {
        if let Some(entry) = &mut self.entries[place] {
            let before = mem::replace(&mut entry.memory, entry.socket.memory());
            self.memory = self.memory - before + entry.memory;
            if entry.is_link {
                self.memory_of_links = self.memory_of_links - before + entry.memory;
            }
        }
    }

    /// Counts the sockets that have got something from the host.
    pub(super) fn count_touched(&mut self) {
        for work in [Work::Flush, Work::Push] {
            for index in 0..self.listed(work).len() {
                self.count(self.listed(work)[index]);
            }
        }
    }

    /// Frees the spare capacity of all large buffers.
    fn release_memory(&mut self) {
        for place in self.places() {
            if let Some(entry) = &mut self.entries[place]
                && entry.memory > BUFFER_RETAINED
            {
                entry.socket.connection.release_memory();
                self.count(place);
            }
        }
    }

    /// The socket to close if all together hold too much memory: one that is stuck in the middle of
    /// a request, or else the one that holds most.
    pub(super) fn victim(&mut self, turn: &mut Turn) -> Option<usize> {
        if !turn.note_memory(self.memory) {
            return None;
        }
        self.release_memory();
        turn.note_memory(self.memory);
        let draining = |it: &Entry| it.socket.connection.draining(turn).min(it.memory);
        let all = self.entries.iter().flatten().map(|it| draining(it)).sum();
        if !turn.must_free_memory(self.memory, all) {
            return None;
        }
        // Replies that are being read do not count while other memory is too much by itself.
        let is_spared = turn.must_free_memory(self.memory - all, 0);
        let held = |it: &Entry| it.memory - if is_spared { draining(it) } else { 0 };
        let rank = |it: &Entry| (it.socket.connection.is_stuck(turn), held(it));
        self.places().max_by_key(|place| self.entries[*place].as_deref().map(rank))
    }

    /// The bytes that the connections of Redis clients held when each was last counted.
    pub(super) const fn memory_of_clients(&self) -> usize {
        self.memory - self.memory_of_links
    }

    pub(super) fn listed(&self, work: Work) -> &[usize] {
        &self.lists[work as usize]
    }

    /// All places, including the vacant ones.
    pub(super) const fn places(&self) -> std::ops::Range<usize> {
        0..self.entries.len()
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.free.len() == self.entries.len()
    }
}

impl Connections for Sockets {
    fn touch(&mut self, id: ConnectionId, is_asked: bool) -> Option<&mut Connection> {
        self.find(id)?;
        self.list(if is_asked { Work::Flush } else { Work::Push }, place(id));
        self.find(id)
    }
}

fn place(id: ConnectionId) -> usize {
    usize::try_from(id.0 & ((1 << PLACE_BITS) - 1)).expect("a place fits a usize")
}
