//! `CLIENT MAINT_NOTIFICATIONS`: pushes by which a client knows that it has to wait, or to move.

use std::sync::atomic::Ordering;

use warlock_resp::{ReplyWriter, Request};

use crate::api::status::{Role, State};
use crate::api::worker::{ConnectionId, Maintenance};
use crate::client::Pose;
use crate::client::commands::topology::{integer, status};
use crate::client::connection::state::Session;
use crate::client::worker::Turn;

/// Answers the command.
pub(crate) fn ask(session: &Session, turn: &mut Turn, request: Request<'_>) -> Result<(), String> {
    let connection = session.client.connection();
    turn.stop_notifying(connection);
    if request[2].eq_ignore_ascii_case(b"OFF") {
        return Ok(());
    } else if !request[2].eq_ignore_ascii_case(b"ON") {
        return Err("ERR syntax error".to_owned());
    }
    // RESP2 has no pushes.
    if session.protocol == warlock_resp::Protocol::Resp3 {
        // Behind one address, clients may be unable to reach the nodes by their own.
        let wants_address = turn.front.identity.pose != Pose::Master
            && !request.args().any(|word| word.eq_ignore_ascii_case(b"none"));
        turn.notified.insert(connection, wants_address);
        turn.shared.notified.fetch_add(1, Ordering::Relaxed);
    }
    Ok(())
}

impl Turn {
    pub(crate) fn stop_notifying(&mut self, connection: ConnectionId) {
        if self.notified.remove(&connection).is_some() {
            self.shared.notified.fetch_sub(1, Ordering::Relaxed);
        }
    }

    /// The push for a client that `wants_address`, or connects again by the name that it knows.
    pub(crate) fn notice(&self, notice: Maintenance, wants_address: bool) -> Vec<u8> {
        let mut bytes = Vec::new();
        let mut reply = ReplyWriter::new(&mut bytes, warlock_resp::Protocol::Resp3);
        let (name, number, length) = match notice {
            Maintenance::FailingOver(number) => ("FAILING_OVER", number, 3),
            Maintenance::FailedOver(number) => ("FAILED_OVER", number, 2),
            Maintenance::Moving => ("MOVING", self.front.identity.started.nanos() % (1 << 30), 4),
        };
        reply.push(length);
        reply.simple(name);
        reply.integer(integer(number));
        if length > 2 {
            reply.integer(LASTS_SECONDS);
        }
        if notice == Maintenance::Moving {
            let status = status(self);
            let others =
                status.nodes.iter().filter(|it| it.id != status.local && it.state == State::Up);
            match others.max_by_key(|node| node.role == Role::Master).filter(|_| wants_address) {
                Some(node) => reply.bulk(node.addr.as_bytes()),
                None => reply.null(),
            }
        }
        bytes
    }
}

/// For so long a client is patient, or stays at the other node: enough for a restart.
const LASTS_SECONDS: i64 = 15;
