//! Decodes the replies and pushes that holders get. `None` is a message that no node may send.

use warlock_resp::Value;

use super::{Cause, Change, Command, Grant, HolderLog, Reply, Snapshot, reads_with_grant};

impl HolderLog {
    pub(super) fn decode_reply(&self, command: Command, value: &Value) -> Option<Reply> {
        Some(match (command, value) {
            (_, Value::Error(text)) if text.starts_with("NOSESSION ") => Reply::NoSession,
            (Command::Commit { .. }, Value::Array(outcome)) => decode_outcome(outcome)?,
            (Command::Commit { .. }, _) => return None,
            (_, Value::Error(text)) if text.starts_with("FENCED ") => Reply::Fenced,
            (Command::Watch { .. }, Value::Map(fields)) => {
                Reply::Snapshot(self.decode_snapshot(fields)?)
            }
            (Command::Acquire { .. }, Value::Simple(text)) if text == "QUEUED" => Reply::Queued,
            (Command::Acquire { .. }, Value::Simple(text)) if text == "DONE" => Reply::Skipped,
            (Command::Acquire { .. } | Command::Cancel { .. }, Value::Null) => Reply::Nil,
            (Command::Acquire { request, .. }, _)
                if self.requests[request].hold_ms.is_some() || reads_with_grant(request) =>
            {
                let Value::Array(parts) = value else { return None };
                let has_all = parts.len() == 2 + usize::from(reads_with_grant(request));
                let [token, time] = parts.first_chunk().filter(|_| has_all)?;
                let (token, time_ms) = (integer(token)?, Some(integer(time)?));
                Reply::Granted(Grant { request, token, time_ms })
            }
            (Command::Acquire { request, .. } | Command::Cancel { request }, _) => {
                Reply::Granted(Grant { request, token: integer(value)?, time_ms: None })
            }
            (Command::Release { .. }, Value::Simple(_)) => Reply::Done,
            (Command::Read { .. }, _) => Reply::Marks(self.decode_marks(value)?),
            (Command::Watch { .. } | Command::Release { .. }, _) => return None,
            _ => Reply::Number(integer(value)?),
        })
    }

    /// The session and the change of a push.
    pub(super) fn decode_push(&self, push: &[Value]) -> Option<(u64, Change)> {
        let [_, session, event, owner, token, time, cause, by, reason] = push.first_chunk()?;
        let (token, time_ms) = (integer(token)?, Some(integer(time)?));
        let cause = match text(cause)? {
            "timeout" => Some(Cause::Timeout),
            "cancelled" => Some(Cause::Cancelled),
            "done" => Some(Cause::Done),
            "released" => Some(Cause::Released),
            "overdue" => Some(Cause::Overdue),
            "forced" if !text(by)?.is_empty() => text(reason)?.parse().ok().map(Cause::Forced),
            "session-expired" => Some(Cause::SessionExpired),
            "session-closed" => Some(Cause::SessionClosed),
            _ => None,
        };
        let change = match (text(event)?, self.decode_owner(owner)) {
            ("granted", Some(request)) => Change::Granted(Grant { request, token, time_ms }),
            ("withdrawn", Some(request)) => Change::Withdrawn { request, cause: cause? },
            ("ended", Some(request)) => Change::Ended { request, token, cause: cause? },
            ("over", None) => Change::Over(cause?),
            _ => return None,
        };
        Some((integer(session)?, change))
    }

    /// Records the value at the end of the newest message, if that is a grant and has one.
    pub(super) fn note_grant_value(&mut self, parts: &[Value]) -> Option<()> {
        let index = self.received.len() - 1;
        if let (Some(Value::Array(pairs)), [_]) =
            (parts.last(), self.received[index].message.grants())
            && !pairs.is_empty()
        {
            let [_key, value] = pairs.as_array()?;
            self.grant_values.insert(index, self.decode_marks(value)?);
        }
        Some(())
    }

    fn decode_snapshot(&self, fields: &[(Value, Value)]) -> Option<Snapshot> {
        let field = |name| Some(&fields.iter().find(|(key, _)| text(key) == Some(name))?.1);
        let (time_ms, last_token) = (integer(field("time")?)?, integer(field("last-token")?)?);
        let mut snapshot = Snapshot { time_ms, last_token, ..Snapshot::default() };
        let Value::Array(requests) = field("requests")? else { return None };
        for request in requests {
            let [owner, token, time] = elements(request)?;
            let (request, time_ms) = (self.decode_owner(owner)?, Some(integer(time)?));
            match integer(token)? {
                0 => snapshot.waiting.push(request),
                token => snapshot.holds.push(Grant { request, token, time_ms }),
            }
        }
        Some(snapshot)
    }

    fn decode_owner(&self, owner: &Value) -> Option<usize> {
        text(owner)?.strip_prefix('h')?.parse().ok().filter(|it| *it < self.requests.len())
    }

    fn decode_marks(&self, value: &Value) -> Option<Vec<usize>> {
        let section = |mark: &str| mark.parse().ok().filter(|it| *it < self.sections.len());
        if let Value::Array(marks) = value {
            marks.iter().map(|mark| section(text(mark)?)).collect()
        } else if *value == Value::Null {
            Some(Vec::new())
        } else {
            text(value)?.split_terminator(',').map(section).collect()
        }
    }
}

fn decode_outcome(outcome: &[Value]) -> Option<Reply> {
    let [Value::Simple(status), details @ ..] = outcome else { return None };
    Some(match (status.as_str(), details) {
        ("COMMITTED", [Value::Array(replies)]) => Reply::Committed(replies.len()),
        ("ABORTED", [_, Value::Error(error)]) if error.contains("OOM ") => Reply::Aborted(None),
        ("ABORTED", [Value::Integer(write), Value::Error(_)]) => {
            Reply::Aborted(Some(usize::try_from(*write).ok()?))
        }
        ("FENCED", []) => Reply::Fenced,
        _ => return None,
    })
}

fn elements<const N: usize>(value: &Value) -> Option<&[Value; N]> {
    if let Value::Array(elements) = value { elements.as_array() } else { None }
}

fn integer(value: &Value) -> Option<u64> {
    if let Value::Integer(number) = value { u64::try_from(*number).ok() } else { None }
}

fn text(value: &Value) -> Option<&str> {
    if let Value::Bulk(bytes) = value { std::str::from_utf8(bytes).ok() } else { None }
}
