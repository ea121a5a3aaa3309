//! Logs of holders made by hand. Times are in milliseconds, and each actor has one connection.

use super::story::MILLISECOND;
use crate::actors::HolderLog;
use crate::actors::holder::{
    Change, Command, Grant, LockRequest, Message, Origin, Received, Reply,
};

pub(super) const SESSION: u64 = 3;

impl HolderLog {
    /// A log whose request is for an exclusive hold that the server ends after 300 ms.
    pub(super) fn of_one_request() -> Self {
        let (session, hold_ms) = (SESSION, Some(200));
        let request = LockRequest { session, ttl_ms: 1000, lock: 0, is_shared: false, hold_ms };
        Self { requests: vec![request], ..Self::default() }
    }

    pub(super) fn exchange(&mut self, actor: usize, ms: u64, command: Command, reply: Reply) {
        let sent = self.send(origin(actor), command, ms * MILLISECOND);
        self.receive(actor, ms, Message::Reply(sent, reply));
    }

    pub(super) fn push(&mut self, actor: usize, ms: u64, change: Change) {
        self.receive(actor, ms, Message::Push(SESSION, change));
    }

    fn receive(&mut self, actor: usize, ms: u64, message: Message) {
        self.received.push(Received { origin: origin(actor), at_ns: ms * MILLISECOND, message });
    }
}

pub(super) const fn granted(token: u64, time_ms: u64) -> Change {
    Change::Granted(Grant { request: 0, token, time_ms: Some(time_ms) })
}

const fn origin(actor: usize) -> Origin {
    Origin { actor, node: 1, opened_ns: 0 }
}
