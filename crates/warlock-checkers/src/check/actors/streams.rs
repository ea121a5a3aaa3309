//! The stream of a session begins with a true snapshot, and then tells every change once, in order
//! and with its cause.
//!
//! Each reply and each push is evidence that a token was granted or has ended. When the reply to a
//! renewal arrives, every stream on that connection must have told all that any holder had evidence
//! of before the renewal was sent. A stream that has skipped a change cannot pass that point.

mod causes;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use self::causes::Causes;
use crate::actors::HolderLog;
use crate::actors::holder::{Cause, Change, Command, Grant, Message, Origin, Reply, Snapshot};
use crate::check::Violation;

/// What one stream has told.
#[derive(Default)]
struct Stream {
    is_noloop: bool,
    /// The last token of its snapshot.
    last_token: u64,
    granted: BTreeSet<u64>,
    ended: BTreeSet<u64>,
    /// The requests that wait, each with the index of the message that says so.
    waiting: BTreeMap<usize, usize>,
    is_over: bool,
}

/// The state after some messages. Evidence is the index of the first message that gives it.
struct Replay<'a> {
    log: &'a HolderLog,
    causes: Causes<'a>,
    /// The grants of the run, by session and token.
    grants: BTreeMap<(u64, u64), Grant>,
    /// The evidence of each grant, by token.
    granted: BTreeMap<u64, usize>,
    ended: BTreeMap<u64, usize>,
    end_causes: BTreeMap<u64, Cause>,
    /// The evidence that a session is over, by session.
    over: BTreeMap<u64, usize>,
    /// The evidence that a request waits no more, and the command that has cancelled it, by
    /// request.
    cancelled: BTreeMap<usize, (usize, usize)>,
    streams: BTreeMap<(Origin, u64), Stream>,
}

pub(super) fn complete_and_ordered(log: &HolderLog) -> Result<(), Violation> {
    let grants = log.grants().into_values();
    let mut replay = Replay {
        log,
        causes: Causes::new(log),
        grants: grants.map(|it| ((log.requests[it.request].session, it.token), it)).collect(),
        granted: BTreeMap::new(),
        ended: BTreeMap::new(),
        end_causes: BTreeMap::new(),
        over: BTreeMap::new(),
        cancelled: BTreeMap::new(),
        streams: BTreeMap::new(),
    };
    for (index, received) in log.received.iter().enumerate() {
        let verdict = match &received.message {
            Message::Reply(sent, reply) => replay.take_reply(index, *sent, reply),
            Message::Push(session, change) => replay.take_push(index, *session, *change),
        };
        verdict.map_err(|words| {
            Violation::safety("session streams", &[], format!("{} {words}", log.describe(index)))
        })?;
    }
    Ok(())
}

impl Replay<'_> {
    fn take_reply(&mut self, index: usize, sent: usize, reply: &Reply) -> Result<(), String> {
        let (log, origin) = (self.log, self.log.sent[sent].origin);
        match (log.sent[sent].command, reply) {
            (Command::Watch { session, is_noloop }, Reply::Snapshot(snapshot)) => {
                let stream = self.take_snapshot(index, sent, session, snapshot)?;
                self.streams.insert((origin, session), Stream { is_noloop, ..stream });
            }
            (Command::Renew { .. }, Reply::Number(_)) => {
                let streams = self.streams.range((origin, 0)..=(origin, u64::MAX));
                for ((_, session), stream) in streams {
                    self.require_told(*session, stream, |it| log.precedes(it, sent))?;
                }
            }
            (Command::Watch { session, .. } | Command::Renew { session }, Reply::NoSession)
            | (Command::Close { session }, _) => self.note_over(session, index),
            (Command::Acquire { request, .. }, Reply::Queued) => {
                let stream = self.streams.get_mut(&(origin, log.requests[request].session));
                stream.into_iter().for_each(|stream| _ = stream.waiting.insert(request, index));
            }
            (Command::Cancel { request }, Reply::Nil) => {
                self.cancelled.insert(request, (index, sent));
            }
            (_, Reply::Granted(Grant { token, .. })) => self.note_held(*token, index, sent)?,
            (Command::Read { token: Some(token), .. }, Reply::Marks(_)) => {
                self.note_held(token, index, sent)?;
            }
            (Command::Read { token: Some(token), .. }, _) => self.note_ended(token, index),
            (Command::Release { token, .. } | Command::Force { token: Some(token), .. }, _) => {
                if matches!(reply, Reply::Done | Reply::Number(_)) {
                    self.note_held(token, index, sent)?;
                }
                self.note_ended(token, index);
            }
            (command @ Command::Commit { section }, _) if *reply != Reply::NoSession => {
                let token = log.sections[section].token;
                if *reply != Reply::Fenced {
                    // The reply may be that of the first attempt.
                    let first = log.sent.iter().position(|it| it.command == command);
                    self.note_held(token, index, first.unwrap_or(sent))?;
                }
                self.note_ended(token, index);
            }
            _ => {}
        }
        Ok(())
    }

    fn take_snapshot(
        &mut self,
        index: usize,
        sent: usize,
        session: u64,
        snapshot: &Snapshot,
    ) -> Result<Stream, String> {
        let granted = BTreeSet::from_iter(snapshot.holds.iter().map(|grant| grant.token));
        let mut listed = snapshot.holds.iter().map(|it| &it.request).chain(&snapshot.waiting);
        if listed.any(|request| self.log.requests[*request].session != session) {
            return Err(String::from("lists a request of another session"));
        }
        for token in Vec::from_iter(self.grants_of(session).map(|grant| grant.token)) {
            let is_known = self.granted.get(&token).is_some_and(|it| self.log.precedes(*it, sent));
            match (token <= snapshot.last_token, granted.contains(&token)) {
                (true, true) => self.note_held(token, index, sent)?,
                (true, false) => self.note_ended(token, index),
                (false, false) if !is_known => {}
                (false, _) => return Err(format!("has a last token below {token}")),
            }
        }
        let waiting = snapshot.waiting.iter().map(|request| (*request, index)).collect();
        Ok(Stream { last_token: snapshot.last_token, granted, waiting, ..Stream::default() })
    }

    fn take_push(&mut self, index: usize, session: u64, change: Change) -> Result<(), String> {
        let key = (self.log.received[index].origin, session);
        let stream = self.streams.remove(&key).filter(|stream| !stream.is_over);
        let mut stream = stream.ok_or("is outside of a stream")?;
        self.causes.require_possible(session, change, stream.is_noloop)?;
        match change {
            Change::Granted(Grant { request, token, .. }) => {
                if token <= stream.granted.last().map_or(0, |it| *it).max(stream.last_token) {
                    return Err(String::from("is repeated or out of order"));
                }
                stream.granted.insert(token);
                stream.waiting.remove(&request);
                self.granted.entry(token).or_insert(index);
            }
            Change::Withdrawn { request, .. } => _ = stream.waiting.remove(&request),
            Change::Ended { request, token, cause } => {
                let is_omitted = stream.is_noloop && token > stream.last_token;
                if !(stream.granted.contains(&token) || is_omitted) || !stream.ended.insert(token) {
                    return Err(String::from("ends a hold that the stream does not have"));
                } else if *self.end_causes.entry(token).or_insert(cause) != cause {
                    return Err(String::from("has another cause in another stream"));
                }
                stream.waiting.remove(&request);
                self.note_ended(token, index);
            }
            Change::Over(_) => {
                self.note_over(session, index);
                stream.is_over = true;
                self.require_told(session, &stream, |_| true)?;
            }
        }
        self.streams.insert(key, stream);
        Ok(())
    }

    /// Requires that a stream has told each change whose evidence `is_due`.
    fn require_told(
        &self,
        session: u64,
        stream: &Stream,
        is_due: impl Fn(usize) -> bool,
    ) -> Result<(), String> {
        let missed = |what: String, evidence| {
            let evidence = self.log.describe(evidence);
            Err(format!("although the stream of session {session} lacks {what}; see {evidence}"))
        };
        for &Grant { request, token, .. } in self.grants_of(session) {
            let due =
                |all: &BTreeMap<u64, usize>| all.get(&token).copied().filter(|it| is_due(*it));
            let (is_new, is_told) = (token > stream.last_token, stream.granted.contains(&token));
            if let Some(evidence) = due(&self.granted).filter(|_| is_new && !is_told)
                && !(stream.is_noloop && self.causes.may_reply_with_grant(request))
            {
                return missed(format!("the grant of {token}"), evidence);
            }
            if let Some(evidence) = due(&self.ended).filter(|_| is_new || is_told)
                && !stream.ended.contains(&token)
                && !(stream.is_noloop && self.causes.may_reply_with_end(token))
            {
                return missed(format!("the end of {token}"), evidence);
            }
        }
        for (request, since) in &stream.waiting {
            if let Some(&(evidence, sent)) = self.cancelled.get(request)
                && self.log.precedes(*since, sent)
                && is_due(evidence)
            {
                return missed(format!("the withdrawal of request {request}"), evidence);
            }
        }
        match self.over.get(&session).filter(|it| is_due(**it) && !stream.is_over) {
            Some(evidence) => missed(String::from("its last push"), *evidence),
            None => Ok(()),
        }
    }

    fn grants_of(&self, session: u64) -> impl Iterator<Item = &Grant> {
        self.grants.range((session, 0)..=(session, u64::MAX)).map(|(_, grant)| grant)
    }

    /// Notes that a token held its lock when the command `sent` was executed.
    fn note_held(&mut self, token: u64, index: usize, sent: usize) -> Result<(), String> {
        self.granted.entry(token).or_insert(index);
        match self.ended.get(&token).filter(|end| self.log.precedes(**end, sent)) {
            Some(end) => Err(format!("finds {token} held after {}", self.log.describe(*end))),
            None => Ok(()),
        }
    }

    fn note_over(&mut self, session: u64, index: usize) {
        self.over.entry(session).or_insert(index);
        for token in Vec::from_iter(self.grants_of(session).map(|grant| grant.token)) {
            self.note_ended(token, index);
        }
    }

    fn note_ended(&mut self, token: u64, index: usize) {
        self.granted.entry(token).or_insert(index);
        self.ended.entry(token).or_insert(index);
    }
}
