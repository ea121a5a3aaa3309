//! Actors that use locks as the libraries do: they follow the stream of their session, wait with
//! `QUEUE`, limit their holds with `HOLD`, run jobs with `ONCE`, and end with `LOCK.COMMIT`.
//!
//! A holder also forces locks, abandons sessions as a dead process would, and watches the sessions
//! of other holders, so that one change reaches several streams on different nodes.

mod decode;
mod log;
mod section;

use warlock_resp::Value;

pub(crate) use self::log::{
    Cause, Change, Command, Grant, LockRequest, Message, Origin, Received, Reply, Snapshot,
};
pub use self::log::{HolderLog, HolderTally};
#[cfg(test)]
pub(crate) use self::section::Write;
pub(crate) use self::section::{KEYS, Section};
use super::actor::Expected;
use super::{Actor, Journal};

const LOCKS: usize = 2;

const MILLISECOND: u64 = 1_000_000;

/// How long after its limit a holder cancels a wait that the stream has not ended.
const CANCEL_AFTER_NS: u64 = 300 * MILLISECOND;

/// A session, as its holder knows it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Session {
    id: u64,
    ttl_ms: u64,
    /// The request for a lock that is under way.
    request: Option<(usize, Status)>,
}

#[derive(Clone, Copy, Debug)]
enum Status {
    Waiting { limit: Limit, is_queued: bool },
    Cancelling,
    Holding { token: u64 },
    Committing { section: usize },
}

/// How long a request waits.
#[derive(Clone, Copy, Debug)]
enum Limit {
    SingleTry,
    UntilNs(u64),
    Endless,
}

impl Actor {
    /// Takes the next step with a lock, and renews the session.
    pub(super) fn hold(&mut self, now_ns: u64, log: &mut HolderLog) {
        let Some(session) = self.session else {
            let ttl_ms = self.random.pick(&[1000, 3000, 3000, 10_000]);
            return self.send_command(Command::Open { ttl_ms }, now_ns, log);
        };
        if !self.connection.watched.contains(&session.id) {
            // A cluster that lacks the feature version refuses this, so nothing else is sent yet.
            return self.watch(session.id, now_ns, log);
        }
        match self.random.below(100) {
            0..3 => return self.session = None,
            3..5 => {
                self.session = None;
                return self.send_command(Command::Close { session: session.id }, now_ns, log);
            }
            5..15 if let Some(other) = log.requests.last() => {
                self.watch(other.session, now_ns, log);
            }
            15..23 => self.force(now_ns, log),
            23..40 => {
                let (lock, key) = (self.random.index(LOCKS), self.random.index(KEYS));
                self.send_command(Command::Read { lock, key, token: None }, now_ns, log);
            }
            40..44 => {
                // The new stream replaces the old one.
                self.connection.watched.retain(|watched| *watched != session.id);
                self.watch(session.id, now_ns, log);
            }
            _ => {}
        }
        let (request, status) =
            session.request.unwrap_or_else(|| self.begin_request(session, now_ns, log));
        let status = self.advance(request, status, now_ns, log);
        self.session = Some(Session { request: status.map(|it| (request, it)), ..session });
        self.send_command(Command::Renew { session: session.id }, now_ns, log);
    }

    fn watch(&mut self, session: u64, now_ns: u64, log: &mut HolderLog) {
        if !self.connection.watched.contains(&session) {
            self.connection.watched.push(session);
            let is_noloop = self.random.chance(500);
            self.send_command(Command::Watch { session, is_noloop }, now_ns, log);
        }
    }

    /// Forces the newest grant, or all holders of its lock.
    fn force(&mut self, now_ns: u64, log: &mut HolderLog) {
        let newest = log.received.iter().rev().find_map(|it| it.message.grants().last());
        if let Some(&Grant { request, token, .. }) = newest {
            let (lock, token) =
                (log.requests[request].lock, self.random.pick(&[Some(token), None]));
            self.send_command(Command::Force { lock, token }, now_ns, log);
        }
    }

    fn begin_request(&mut self, own: Session, now_ns: u64, log: &mut HolderLog) -> (usize, Status) {
        log.requests.push(LockRequest {
            session: own.id,
            ttl_ms: own.ttl_ms,
            lock: self.random.index(LOCKS),
            is_shared: self.random.chance(150),
            hold_ms: self.random.pick(&[None, None, Some(30), Some(200), Some(600)]),
        });
        let until = |ms| Limit::UntilNs(now_ns + ms * MILLISECOND);
        let limits = [Limit::SingleTry, Limit::Endless, until(60), until(400), until(1500)];
        let limit = self.random.pick(&limits);
        (log.requests.len() - 1, Status::Waiting { limit, is_queued: false })
    }

    /// Sends what a request needs next. Returns its new status, unless the holder is done with it.
    fn advance(
        &mut self,
        request: usize,
        status: Status,
        now_ns: u64,
        log: &mut HolderLog,
    ) -> Option<Status> {
        let command = match status {
            Status::Waiting { limit: Limit::UntilNs(end_ns), is_queued } if end_ns <= now_ns => {
                if is_queued && now_ns < end_ns + CANCEL_AFTER_NS {
                    return Some(status);
                }
                return self.advance(request, Status::Cancelling, now_ns, log);
            }
            Status::Waiting { is_queued: true, .. } if self.random.chance(100) => {
                return self.advance(request, Status::Cancelling, now_ns, log);
            }
            Status::Waiting { is_queued: true, .. } => return Some(status),
            Status::Waiting { limit, is_queued: false } => {
                let queue_ms = match limit {
                    Limit::SingleTry => None,
                    Limit::UntilNs(end_ns) => Some((end_ns - now_ns).div_ceil(MILLISECOND)),
                    Limit::Endless => Some(0),
                };
                Command::Acquire { request, queue_ms }
            }
            Status::Cancelling => Command::Cancel { request },
            Status::Holding { token } => return self.use_lock(request, token, now_ns, log),
            Status::Committing { section } => Command::Commit { section },
        };
        self.send_command(command, now_ns, log);
        Some(status)
    }

    /// Uses a token, whether or not the stream has ended its hold.
    fn use_lock(
        &mut self,
        request: usize,
        token: u64,
        now_ns: u64,
        log: &mut HolderLog,
    ) -> Option<Status> {
        let LockRequest { session, lock, hold_ms, .. } = log.requests[request];
        let holding = Status::Holding { token };
        let (command, status) = match self.random.below(10) {
            0..2 => return Some(holding),
            2..4 => {
                (Command::Read { lock, key: self.random.index(KEYS), token: Some(token) }, holding)
            }
            4..6 => {
                let session = self.random.chance(700).then_some(session);
                let is_overdue = hold_ms.is_some() && self.random.chance(200);
                (Command::Release { lock, token, session, is_overdue }, holding)
            }
            _ => {
                let section = log.sections.len();
                log.sections.push(Section::drawn(request, token, &mut self.random));
                (Command::Commit { section }, Status::Committing { section })
            }
        };
        if matches!(command, Command::Commit { .. }) && self.random.chance(200) {
            // A duplicate must get the same reply.
            self.send_command(command, now_ns, log);
        }
        self.send_command(command, now_ns, log);
        Some(status)
    }

    fn send_command(&mut self, command: Command, now_ns: u64, log: &mut HolderLog) {
        let sent = log.send(self.origin(), command, now_ns);
        let is_watch = matches!(command, Command::Watch { .. });
        let expected = if is_watch { Expected::Stream(sent) } else { Expected::Holder(sent) };
        self.ask(&encode(command, sent, log), expected);
    }

    /// Takes the reply to the command with the index `sent`.
    pub(super) fn take_holder_reply(
        &mut self,
        sent: usize,
        value: &Value,
        at_ns: u64,
        journal: &mut Journal,
    ) {
        let command = journal.holders.sent[sent].command;
        let Some(reply) = journal.holders.decode_reply(command, value) else {
            self.wonder(&format!("{value:?} for {command:?}"), journal);
            return;
        };
        match (command, &reply) {
            (Command::Open { ttl_ms }, &Reply::Number(id)) => {
                self.session = Some(Session { id, ttl_ms, request: None });
            }
            (Command::Watch { session, .. } | Command::Renew { session }, Reply::NoSession) => {
                self.session.take_if(|own| own.id == session);
            }
            _ => self.session.iter_mut().for_each(|own| own.take_reply(command, &reply)),
        }
        let message = Message::Reply(sent, reply);
        journal.holders.received.push(Received { origin: self.origin(), at_ns, message });
        if let Value::Array(parts) = value
            && journal.holders.note_grant_value(parts).is_none()
        {
            self.wonder(&format!("the values of {value:?}"), journal);
        }
    }

    /// Takes a push. Returns whether the connection is of any use after it.
    pub(super) fn take_change(
        &mut self,
        push: &[Value],
        at_ns: u64,
        journal: &mut Journal,
    ) -> bool {
        let Some((session, change)) = journal.holders.decode_push(push) else {
            return self.wonder(&format!("the push {push:?}"), journal);
        };
        self.session.iter_mut().for_each(|own| own.take_change(change));
        let message = Message::Push(session, change);
        journal.holders.received.push(Received { origin: self.origin(), at_ns, message });
        journal.holders.note_grant_value(push).is_some()
            || self.wonder(&format!("the values of {push:?}"), journal)
    }
}

impl Session {
    fn take_reply(&mut self, command: Command, reply: &Reply) {
        match (command, reply) {
            (Command::Watch { session, .. }, Reply::Snapshot(snapshot)) if session == self.id => {
                self.set_queued(|request| Some(snapshot.waiting.contains(&request)));
                snapshot.holds.iter().for_each(|grant| self.take_grant(*grant));
            }
            (_, Reply::Granted(grant)) => self.take_grant(*grant),
            (_, Reply::Queued) => self.set_queued(|_| Some(true)),
            (Command::Release { .. } | Command::Commit { .. }, _)
            | (_, Reply::Nil | Reply::Skipped) => {
                self.request = None;
            }
            _ => {}
        }
    }

    fn take_change(&mut self, change: Change) {
        if let Change::Granted(grant) = change {
            self.take_grant(grant);
        } else if let Change::Withdrawn { request, cause: Cause::Done } = change {
            self.request.take_if(|it| it.0 == request && matches!(it.1, Status::Waiting { .. }));
        } else if let Change::Withdrawn { request, .. } = change {
            self.set_queued(|own| (own == request).then_some(false));
        }
    }

    fn take_grant(&mut self, Grant { request, token, .. }: Grant) {
        if let Some((own, Status::Waiting { .. } | Status::Cancelling)) = self.request
            && own == request
        {
            self.request = Some((request, Status::Holding { token }));
        }
    }

    /// Notes whether the waiting request is queued, if `news` tells of it.
    fn set_queued(&mut self, news: impl FnOnce(usize) -> Option<bool>) {
        if let Some((request, Status::Waiting { is_queued, .. })) = &mut self.request {
            *is_queued = news(*request).unwrap_or(*is_queued);
        }
    }
}

/// Whether the request with this index requests the string of its lock with the grant.
const fn reads_with_grant(request: usize) -> bool {
    request % 2 == 1
}

/// The arguments of the command with the index `sent`.
fn encode(command: Command, sent: usize, log: &HolderLog) -> String {
    let option = |name, value: Option<u64>| value.map_or_default(|it| format!(" {name} {it}"));
    let flag = |name, is_set: bool| if is_set { name } else { "" };
    match command {
        Command::Open { ttl_ms } => format!("SESSION.OPEN {ttl_ms}"),
        Command::Watch { session, is_noloop } => {
            format!("SESSION.WATCH {session}{}", flag(" NOLOOP", is_noloop))
        }
        Command::Renew { session } => format!("SESSION.RENEW {session} WITHTIME"),
        Command::Close { session } => format!("SESSION.CLOSE {session}"),
        Command::Acquire { request, queue_ms } => {
            let LockRequest { session, lock, is_shared, hold_ms, .. } = log.requests[request];
            let (shared, queue) = (flag(" SHARED", is_shared), option("QUEUE", queue_ms));
            let hold = option("HOLD", hold_ms) + &option("ONCE", log.period_ms(request));
            let read =
                if reads_with_grant(request) { format!(" READ hs{lock}") } else { String::new() };
            format!("LOCK.ACQUIRE h{lock} h{request} SESSION {session}{shared}{queue}{hold}{read}")
        }
        Command::Cancel { request } => {
            format!("LOCK.CANCEL h{} h{request}", log.requests[request].lock)
        }
        Command::Release { lock, token, session, is_overdue } => {
            let (session, overdue) = (option("SESSION", session), flag(" OVERDUE", is_overdue));
            format!("LOCK.RELEASE h{lock} {token}{session}{overdue}")
        }
        Command::Force { lock, token } => {
            format!("LOCK.FORCE h{lock} {sent}{}", option("TOKEN", token))
        }
        Command::Read { lock, key, token } => {
            let guard = token.map_or_default(|token| format!("LOCK.GUARD h{lock} {token} "));
            guard + &section::read_command(lock, key)
        }
        Command::Commit { section: index } => {
            // A holder has one commit at a time, so each is its own lowest serial.
            let (section, serial) = (&log.sections[index], index + 1);
            let LockRequest { session, lock, .. } = log.requests[section.request];
            let (token, writes) = (section.token, section.arguments(lock, index));
            format!("LOCK.COMMIT {session} {serial} {serial} h{lock} {token} {writes}")
        }
    }
}
