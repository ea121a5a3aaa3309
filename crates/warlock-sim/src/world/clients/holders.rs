//! What clients do in runs with read leases.
//!
//! The last [`READERS`] clients only read, and on holders. They are never held up by a write of
//! their own, so they still ask a holder that is cut off. They read what others have just written
//! or seen.

use warlock_checkers::history::{Key, OpId};

use super::super::World;
use super::super::profile::{MILLISECOND, READERS};
use super::super::queue::NodeIndex;
use super::workload::{Asked, Shape, request};

impl World {
    pub(super) const fn is_reader(&self, client: usize) -> bool {
        self.profile.holders.share > 0 && client + READERS >= self.clients.len()
    }

    /// A reader goes to a holder, and reads one of the keys that were written last.
    pub(super) fn read_on_holder(&mut self, reader: usize) {
        let holders = self.holders();
        let client = &self.clients[reader];
        if client.is_idle() && !holders.is_empty() && !holders.contains(&client.node) {
            let holder = self.random.pick(&holders);
            self.hang_up(reader);
            self.connect_with(reader, holder);
        }
        let back = self.random.index(3);
        let operations = self.history.operations().iter().rev();
        match operations.filter_map(|it| it.command.writes()).nth(back) {
            Some(key) => self.read_key(reader, key),
            None => self.wake_client(reader, 100 * MILLISECOND),
        }
    }

    /// A client has its reply, so no reader may now find the key in an earlier state.
    pub(super) fn tell_readers(&mut self, client: usize, op: OpId) {
        if self.profile.holders.share == 0 || self.is_closing || self.is_reader(client) {
            return;
        }
        let keys = self.history.operation(op).command.keys();
        for reader in self.clients.len() - READERS..self.clients.len() {
            if self.may_ask_more(reader) && self.random.chance(300) {
                let key = self.random.pick(&keys);
                self.clients[reader].asks_more = false;
                self.read_key(reader, key);
            }
        }
    }

    /// Some client asks that a node hold a read lease, or that it hold none.
    pub(in super::super) fn wish_holder(&mut self, index: NodeIndex, holds: bool) {
        let client = self.random.index(self.clients.len() - READERS);
        if self.may_ask_more(client) {
            self.wish_through(client, index, holds);
        }
    }

    /// The same through a certain client, which is connected.
    pub(in super::super) fn wish_through(&mut self, client: usize, index: NodeIndex, holds: bool) {
        let (verb, id) = (if holds { "ADD" } else { "REMOVE" }, self.nodes[index].id.number());
        let words =
            request(&[b"WARLOCK", b"LOCAL-READS", verb.as_bytes(), id.to_string().as_bytes()]);
        self.clients[client].asks_more = false;
        self.ask(client, vec![Asked::aside(Shape::Placed(holds), words)]);
    }

    /// A client that is connected writes a key that nobody reads.
    pub(in super::super) fn write_aside(&mut self, client: usize) {
        self.ask(client, vec![Asked::aside(Shape::Done, request(&[b"SET", b"aside", b"1"]))]);
    }

    fn read_key(&mut self, reader: usize, key: Key) {
        let name = String::from_utf8_lossy(self.history.key_bytes(key)).into_owned();
        let asked = self.draw_get(key, &name);
        self.ask(reader, vec![asked]);
    }
}
