//! Reads the stream of a session: the reply to `SESSION.WATCH`, and the events behind it.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};

use tokio::sync::Notify;
use warlock_resp::Value;
use warlock_resp::text::escape;

use super::lease::Lease;
use super::requests::{End, Grant, GrantValues, Requests};
use crate::claims::{SessionId, Token};
use crate::command::Command;
use crate::error::{Error, Loss};
use crate::reply::{Fields, FromValue, mismatch};
use crate::subscriber::Subscriber;

/// The number of elements in every event. The values of a grant may follow them.
const EVENT_PARTS: usize = 9;

/// What the cluster has reported about a session.
pub(crate) struct Stream {
    id: SessionId,
    pub(crate) lease: Lease,
    pub(crate) requests: Requests,
    /// Notified when the stream must begin again.
    pub(super) broken: Notify,
    /// Whether the stream must also report the grants that a reply has announced.
    needs_all: AtomicBool,
}

impl Stream {
    pub(super) fn new(id: SessionId, lease: Lease) -> Self {
        let (requests, broken, needs_all) = Default::default();
        Self { id, lease, requests, broken, needs_all }
    }

    /// Records that a lock request may be executed although nobody reads its reply. Only a stream
    /// without `NOLOOP` reports such a grant, so that the session can release it.
    pub(crate) fn expect_late_grant(&self) {
        if !self.needs_all.swap(true, Ordering::SeqCst) {
            self.broken.notify_one();
        }
    }

    fn read_snapshot(&self, reply: Value) -> Result<(), Error> {
        let mut fields = Fields(FromValue::from_value(reply)?);
        let mut listed = HashMap::new();
        for request in fields.take::<Vec<Vec<Value>>>("requests")? {
            let [owner, token, time] = request.try_into().map_err(|_| mismatch("a request"))?;
            let grant = Some(Grant::read(token, time)?).filter(|grant| grant.token != Token(0));
            listed.insert(text(owner)?, grant);
        }
        self.requests.snapshot(fields.take("last-token")?, &listed);
        Ok(())
    }

    fn read_event(&self, mut parts: Vec<Value>) -> Result<(), Error> {
        let values = parts.drain(EVENT_PARTS.min(parts.len())..).next();
        let [kind, id, event, owner, token, time, cause, by, reason] =
            parts.try_into().map_err(|_| mismatch("an event of a session"))?;
        if text(kind)? != "session" || SessionId::from_value(id)? != self.id {
            return Ok(());
        }
        let (owner, grant, cause) = (text(owner)?, Grant::read(token, time)?, text(cause)?);
        match text(event)?.as_str() {
            "granted" => self.requests.granted(
                &owner,
                grant,
                values.map(GrantValues::read).unwrap_or_default(),
            ),
            "withdrawn" if cause == "done" => self.requests.skipped(&owner),
            "withdrawn" => self.requests.ended(&owner, None),
            "ended" => {
                let (loss, cause) = describe(&cause, &text(by)?, &text(reason)?);
                self.requests.ended(&owner, Some(End { token: grant.token, loss, cause }));
            }
            "over" => self.lease.end(Loss::Ended, &describe(&cause, "", "").1),
            _ => {}
        }
        Ok(())
    }
}

impl Subscriber for Stream {
    fn command(&self) -> Command {
        let quiet = (!self.needs_all.load(Ordering::SeqCst)).then_some("NOLOOP");
        Command::new("SESSION.WATCH").arg(self.id.to_string()).args(quiet)
    }

    fn begin(&self, command: &Command, reply: Result<Value, Error>) -> Result<(), Error> {
        if *command != self.command() {
            self.broken.notify_one();
        }
        match reply.map_err(Error::or_loss) {
            // The renewal that follows gets the same error.
            Err(Error::Lost(Loss::Ended)) => Ok(()),
            reply => self.read_snapshot(reply?),
        }
    }

    fn push(&self, parts: Vec<Value>) {
        let _of_another_kind = self.read_event(parts);
    }

    fn end(&self) {
        self.broken.notify_one();
    }
}

fn text(value: Value) -> Result<String, Error> {
    Vec::<u8>::from_value(value).map(String::from_utf8_lossy_owned)
}

/// The loss that the cause of an event stands for, and a text for people.
fn describe(cause: &str, user: &str, reason: &str) -> (Loss, String) {
    let (loss, mut text) = match cause {
        "overdue" => (Loss::HeldTooLong, "the cluster has freed the lock".to_owned()),
        "session-expired" => (Loss::Ended, "the session has expired".to_owned()),
        "session-closed" => (Loss::Ended, "the session was closed".to_owned()),
        other => (Loss::Revoked, escape(other)),
    };
    for (prefix, detail) in [(" by ", user), (": ", reason)] {
        if !detail.is_empty() {
            text = format!("{text}{prefix}{}", escape(detail));
        }
    }
    (loss, text)
}
