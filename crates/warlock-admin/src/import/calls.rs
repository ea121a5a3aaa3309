//! Executes transactions exactly once, even if nodes fail, as calls of a session of the cluster.

use std::time::Instant;

use warlock_errors::ErrorCode;
use warlock_resp::Value;

use super::cluster::Cluster;
use super::connection::{Requests, bytes};
use super::endpoint::Endpoint;
use crate::output::failure::Failure;

/// The first feature version that has `SESSION.CALL`.
const FEATURE_VERSION: u32 = 7;

/// A session of the cluster, and the serial of its last call. One call runs at a time.
pub(super) struct Calls {
    session: u64,
    serial: u64,
}

/// The result of a call.
pub(super) enum CallOutcome {
    /// The reply to `EXEC`, and the replies to the commands when they were queued.
    Decided(Value, Vec<Value>),
    /// The session or the reply is gone. The transaction may have been executed, and will not be
    /// executed later.
    Forgotten,
}

impl Calls {
    /// Opens a session that outlasts the retries of a call.
    pub(super) fn open(cluster: &mut Cluster) -> Result<Self, Failure> {
        const MARGIN_MS: u128 = 60_000;
        if cluster.feature_version()? < FEATURE_VERSION {
            let message =
                format!("this command needs feature version {FEATURE_VERSION} on the cluster");
            return Err(Failure::new(ErrorCode::FeatureNotEnabled, message));
        }
        let ttl = (2 * cluster.timeout().as_millis() + MARGIN_MS).to_string();
        let reply = cluster.call(&[b"SESSION.OPEN", ttl.as_bytes(), b"NAME", b"warlock-admin"])?;
        if let Value::Integer(session) = reply {
            return Ok(Self { session: session.cast_unsigned(), serial: 0 });
        }
        super::marker::refuse_full(std::slice::from_ref(&reply))?;
        Err(super::refusal("SESSION.OPEN", &String::from_utf8_lossy(bytes(&reply))))
    }

    pub(super) const fn session(&self) -> u64 {
        self.session
    }

    /// Repeats a transaction until it has an outcome. It begins and ends in `database`.
    pub(super) fn transact(
        &mut self,
        cluster: &mut Cluster,
        database: u64,
        commands: &Requests,
    ) -> Result<CallOutcome, Failure> {
        self.serial += 1;
        let [session, serial] = [self.session, self.serial].map(|it| it.to_string().into_bytes());
        let mut requests = Requests::default();
        requests.select(database);
        requests.push(&[b"MULTI"]);
        let first = requests.count();
        requests.append(commands);
        requests.push(&[b"SESSION.CALL", &session, &serial, &serial, b"0", b"EXEC"]);
        requests.push(&[b"SESSION.RENEW", &session]);
        let began = Instant::now();
        let mut queued = loop {
            match cluster.attempt(&requests) {
                Ok(replies) => break replies,
                Err(reason) => cluster.recover(began, &reason)?,
            }
        }
        .split_off(first);
        let reply = queued.split_off(commands.count()).swap_remove(0);
        if let Value::Array(mut decided) = reply {
            return Ok(CallOutcome::Decided(decided.remove(0), queued));
        }
        Ok(match ErrorCode::of_reply(&String::from_utf8_lossy(bytes(&reply))) {
            Some(ErrorCode::NoSession | ErrorCode::NoReply) => CallOutcome::Forgotten,
            Some(_) | None => CallOutcome::Decided(reply, queued),
        })
    }

    /// Ends a session, so that none of its calls is executed later. If the cluster refuses that,
    /// the session ends with its TTL.
    pub(super) fn close(cluster: &mut Cluster, session: u64) {
        _ = cluster.call(&[b"SESSION.CLOSE", session.to_string().as_bytes()]);
    }
}
