//! Carries out the queries that the host passes on, for a client of any member.

use bytes::Bytes;
use warlock_paxos::{Instant, Span};
use warlock_resp::Protocol;
use warlock_store::Directive;
use warlock_store::entry::{Head, Kind, User};

use super::Turn;
use crate::api::queries::{Query, QueryId};
use crate::api::worker::{Caller, ConnectionId, WorkerRequest};
use crate::client::front::orders::Pause;

/// Stands for the sender of a query in the log. No connection has this id.
const SENDER: Caller = Caller { connection: ConnectionId(u64::MAX), protocol: Protocol::Resp2 };

impl Turn {
    /// Carries out a query that the host took `at` this time. The layer of the commands knows the
    /// parameters, and provides `configure`.
    pub(in crate::client) fn serve(
        &mut self,
        (id, query, at): (Option<QueryId>, &Query, Instant),
        configure: impl FnOnce(&Self, &[(String, String)]) -> Result<(), String>,
    ) {
        match *query {
            Query::List(ref filter) => {
                self.served(id, self.front.list(filter, self.now).into(), false);
            }
            Query::Kill { ref filter, caller } => {
                let killed = self.front.kill(filter, caller, self.now);
                self.cancel_killed(&killed.blocked);
                let ids = killed.clients.iter().flat_map(|id| id.to_le_bytes()).collect();
                self.served(id, ids, !killed.blocked.is_empty());
            }
            Query::Unblock { client, is_error, user } => {
                self.unblock(id, client, is_error, User(user));
            }
            Query::Pause { millis, all } => {
                self.begin_pause(Pause { until: at.after(Span::from_millis(millis)), all });
                // The sender must find no write that takes effect after its reply.
                self.batcher.flush(self.now);
                self.served(id, Bytes::new(), true);
            }
            Query::Configure(ref pairs) => {
                let refusal = configure(self, pairs).err().unwrap_or_default();
                self.served(id, refusal.into(), false);
            }
            Query::Unpause => {
                self.front.orders.end_pause();
                self.served(id, Bytes::new(), false);
            }
        }
    }

    /// Takes a reply from the log that is for no open connection.
    #[cold]
    pub(in crate::client) fn take_stray_reply(&mut self, connection: ConnectionId, reply: &[u8]) {
        if connection == SENDER.connection {
            let id = self.unblocks.pop_front().flatten();
            self.served(id, Bytes::copy_from_slice(reply), false);
        }
    }

    /// Pauses the clients of the node. This worker follows at once.
    pub(in crate::client) fn begin_pause(&mut self, pause: Pause) {
        self.orders.begin_pause(&self.front.orders, pause, self.now);
    }

    /// Removes killed clients from the queues of the state machine.
    pub(in crate::client) fn cancel_killed(&mut self, blocked: &[ConnectionId]) {
        for &id in blocked {
            self.batcher.flush(self.now);
            self.batcher.ask(|_| WorkerRequest::Cancel(id));
        }
    }

    fn unblock(&mut self, id: Option<QueryId>, client: u64, is_error: bool, user: User) {
        let Some(client) = self.front.registry.find(client.cast_signed()) else {
            return self.served(id, Bytes::from_static(b":0\r\n"), false);
        };
        let blocked = client.connection().0.to_le_bytes();
        let how =
            if is_error { Directive::Unblock(&blocked) } else { Directive::TimeOut(&blocked) };
        let head = Head { user, caller: Some(SENDER), ..Head::of(Kind::Directive) };
        let length = self.batcher.submit(SENDER, head, how.words().into_iter(), false, self.now);
        self.batcher.window.abandon(length, length);
        self.unblocks.push_back(id);
    }

    fn served(&mut self, id: Option<QueryId>, result: Bytes, awaits_log: bool) {
        if let Some(id) = id {
            self.batcher.ask(|_| WorkerRequest::Served { id, result, awaits_log });
        }
    }
}
