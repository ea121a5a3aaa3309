//! What clients make of replies: the class of each, and whether it can be a reply to what was
//! asked.

use warlock_checkers::history::{Key, OpId, Outcome, Reply};
use warlock_resp::Value;

use super::super::World;
use super::workload::Shape;

/// The property that a wrong reply breaks.
const PROPERTY: &str = "replies";

impl World {
    /// Bytes of its node reach a client.
    pub(in super::super) fn reach_client(&mut self, index: usize, connection: u32, bytes: &[u8]) {
        let client = &mut self.clients[index];
        if client.connection != connection || !client.is_connected {
            return;
        }
        client.input.extend_from_slice(bytes);
        loop {
            let client = &mut self.clients[index];
            match client.parser.parse(&client.input) {
                Ok(None) => break,
                Ok(Some((value, consumed))) => {
                    client.input.drain(..consumed);
                    self.reply(index, value);
                }
                Err(error) => {
                    let sentence = format!("client {index} cannot read what it is sent: {error:?}");
                    return self.violate(PROPERTY, &[], sentence);
                }
            }
        }
        if self.clients[index].is_idle() && !self.is_closing {
            let think = self.profile.think;
            let pause = self.random.around(think);
            self.wake_client(index, pause);
        }
    }

    fn reply(&mut self, index: usize, value: Value) {
        let Some(expected) = self.clients[index].outstanding.pop_front() else {
            let sentence = format!("client {index} gets {value:?} though it asked nothing");
            return self.violate(PROPERTY, &[], sentence);
        };
        let node = self.nodes[self.clients[index].node].id;
        let (form, command) = expected.form;
        let value = form.reply(command.as_bytes(), value);
        if matches!((&expected.shape, &value), (Shape::Swapped(_), Value::Null))
            && let Some(key) = self.unchanged_since_watch(index, expected.op)
        {
            let key = self.history.key_text(key);
            let sentence = format!("{node} aborts the EXEC of client {index}: nobody wrote {key}");
            return self.violate(PROPERTY, &[node], sentence);
        }
        let outcome = match self.judge(&expected.shape, value) {
            Ok(outcome) => outcome,
            Err(text) => {
                let sentence = format!("{node} answers client {index} with {text}");
                return self.violate(PROPERTY, &[node], sentence);
            }
        };
        if self.is_auditing {
            self.audited += u64::from(matches!(outcome, Outcome::Ok(_)));
        }
        self.note_lock(index, &expected.shape, &outcome);
        self.note_watched(index, &expected.shape, &outcome);
        match &outcome {
            Outcome::Ok(_) => self.counters.ok += 1,
            Outcome::NotExecuted(_) => self.counters.not_executed += 1,
            Outcome::Unknown => self.counters.unknown += 1,
        }
        if let Some(op) = expected.op {
            self.trace_answer(index, op, &outcome);
            let is_done = matches!(outcome, Outcome::Ok(_));
            self.respond(op, outcome);
            let written = self.history.operation(op).command.writes().filter(|_| is_done);
            if let Some(key) = written {
                self.spread(index, key);
            }
            if is_done {
                self.counters.served_far += u64::from(self.is_far());
                self.tell_readers(index, op);
            }
        }
    }

    fn respond(&mut self, op: OpId, outcome: Outcome) {
        let time = self.time;
        if let Some(served) = matches!(outcome, Outcome::Ok(_)).then(|| self.history.operation(op))
        {
            self.served = Some(served.node);
        }
        self.history.respond(op, time, outcome);
    }

    /// The outcome that a reply means.
    ///
    /// # Errors
    /// The reply, in words, if nothing that was asked can have it.
    fn judge(&mut self, shape: &Shape, value: Value) -> Result<Outcome, String> {
        if has_no_room(&value) {
            self.counters.replies_refused += 1;
            return Ok(Outcome::NotExecuted("the node had no room for the reply".into()));
        }
        if let Value::Error(text) = &value {
            return match text.split(' ').next() {
                Some("UNKNOWN") => Ok(Outcome::Unknown),
                Some("ERR") if *shape == Shape::Refused => Ok(Outcome::Ok(Reply::Done)),
                Some("WRONGTYPE") if *shape == Shape::Unchanged => Ok(Outcome::Ok(Reply::Done)),
                Some("ERR" | "REFUSED" | "TRYAGAIN") if matches!(shape, Shape::Placed(_)) => {
                    Ok(Outcome::NotExecuted(text.as_str().into()))
                }
                Some("OOM") => {
                    self.counters.refused_for_room += 1;
                    Ok(Outcome::NotExecuted(text.as_str().into()))
                }
                Some("CLUSTERDOWN" | "LOADING" | "EXECABORT") => {
                    Ok(Outcome::NotExecuted(text.as_str().into()))
                }
                // A long command that would take too long, or took it.
                Some("ERR") if text.contains("it was not executed") => {
                    Ok(Outcome::NotExecuted(text.as_str().into()))
                }
                _ => Err(format!("{text:?} to {shape:?}")),
            };
        }
        let reply = match (shape, value) {
            (Shape::Done | Shape::Watching(..), Value::Simple(text)) if text == "OK" => Reply::Done,
            (Shape::Any, _) | (Shape::Unchanged, Value::Integer(0)) => Reply::Done,
            (Shape::Placed(holds), _) => self.count_placed(*holds),
            (Shape::Hello, Value::Map(_) | Value::Array(_)) => Reply::Done,
            (Shape::Pong, Value::Simple(text)) if text == "PONG" => Reply::Done,
            (Shape::Queued, Value::Simple(text)) if text == "QUEUED" => Reply::Done,
            (Shape::Written(count), Value::Array(items)) if items.len() == *count => Reply::Done,
            (Shape::Swapped(number), Value::Array(items)) if items.len() == 1 => {
                self.counters.swapped += 1;
                Reply::Number(*number)
            }
            (Shape::Swapped(_), Value::Null) => {
                self.counters.swap_refused += 1;
                return Ok(Outcome::NotExecuted("somebody else touched it".into()));
            }
            (Shape::Value | Shape::Watched(_), Value::Null) => Reply::Value(None),
            (Shape::Value | Shape::Watched(_), Value::Bulk(bytes)) => {
                Reply::Value(Some(self.history.value(&bytes)))
            }
            (Shape::Values(count), Value::Array(items)) if items.len() == *count => {
                let mut values = Vec::with_capacity(items.len());
                for item in items {
                    values.push(if let Value::Bulk(bytes) = item {
                        Some(self.history.value(&bytes))
                    } else if item == Value::Null {
                        None
                    } else {
                        return Err(format!("{item:?} in an array of values"));
                    });
                }
                Reply::Values(values.into())
            }
            (Shape::Number | Shape::Lock(_), Value::Integer(number)) => Reply::Number(number),
            (Shape::SetNx | Shape::Lock(_), Value::Simple(text)) if text == "OK" => {
                Reply::Number(1)
            }
            (Shape::SetNx | Shape::Lock(_), Value::Null) => Reply::Number(0),
            (Shape::Wait, Value::Integer(number)) if self.may_hold(number) => Reply::Number(number),
            (shape, value) => return Err(format!("{value:?} to {shape:?}")),
        };
        Ok(Outcome::Ok(reply))
    }

    fn count_placed(&mut self, holds: bool) -> Reply {
        self.counters.holders_added += u64::from(holds);
        self.counters.holders_removed += u64::from(!holds);
        Reply::Done
    }

    /// Whether so many followers can hold something.
    fn may_hold(&self, followers: i64) -> bool {
        let most = i64::try_from(self.nodes.len()).expect("few nodes") - 1;
        (0..=most).contains(&followers)
    }

    /// The counter that a client watches, if nothing but its own `transaction` can have changed it.
    fn unchanged_since_watch(&self, index: usize, transaction: Option<OpId>) -> Option<Key> {
        let (key, since) = self.clients[index].registered?;
        let may_have_changed = self.history.iter().any(|(id, other)| {
            let is_write = Some(id) != transaction && other.command.writes() == Some(key);
            is_write && !other.is_refused() && other.effect_by_ns() >= since
        });
        (!may_have_changed).then_some(key)
    }

    /// A client that watches a counter will set it to the next number.
    fn note_watched(&mut self, index: usize, shape: &Shape, outcome: &Outcome) {
        if let Shape::Watching(key, time) = shape {
            self.clients[index].registered =
                matches!(outcome, Outcome::Ok(_)).then_some((*key, *time));
        }
        if let (Shape::Watched(key), Outcome::Ok(Reply::Value(value))) = (shape, outcome) {
            let text = value.map_or(&b"0"[..], |value| self.history.value_bytes(value));
            let count = std::str::from_utf8(text).ok().and_then(|text| text.parse().ok());
            self.clients[index].watched = count.map(|count| (*key, count));
        }
    }

    fn note_lock(&mut self, index: usize, shape: &Shape, outcome: &Outcome) {
        if let (Shape::Lock(lock), Outcome::Ok(Reply::Number(1))) = (shape, outcome) {
            self.clients[index].locks.push(*lock);
        }
    }
}

/// Whether a read, or one in a transaction of reads, was refused by a limit of its node.
fn has_no_room(reply: &Value) -> bool {
    if let Value::Array(items) = reply {
        return items.iter().any(has_no_room);
    }
    matches!(reply, Value::Error(text) if text.starts_with("ERR the reply is longer"))
}
