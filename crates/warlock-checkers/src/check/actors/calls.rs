//! A call of `SESSION.CALL` runs at most once, after the call that it names, and never once the
//! lowest serial has passed it. Every attempt that is decided gets the same reply.

use std::collections::{BTreeMap, BTreeSet};

use crate::actors::LOCK_MS;
use crate::actors::caller::{Call, CallExchange, CallReply, CallRequest};
use crate::check::{TtlBound, Violation};

/// What the earlier replies of a session have shown. A caller has one connection at a time, so its
/// replies are in the order of their execution.
#[derive(Default)]
struct Session {
    /// The highest lowest serial that the server is known to have.
    lowest: u64,
    /// The reply of each decided call.
    decided: BTreeMap<u64, Option<u64>>,
    /// The serial at each known position of the list.
    serials: BTreeMap<u64, u64>,
    /// The position of each serial that is known to be in the list.
    positions: BTreeMap<u64, u64>,
    /// No further call below this serial may enter the list: it was read after the lowest rose.
    closed_below: u64,
}

pub(super) fn once_and_in_order(
    exchanges: &[CallExchange],
    bound: &TtlBound,
) -> Result<(), Violation> {
    let mut sessions = BTreeMap::<u64, Session>::new();
    let blame = |it: &CallExchange, words: &str| {
        let CallExchange { session, request, reply, node, at_ns, .. } = it;
        let sentence = format!(
            "{request:?} of session {session} on n{node} {words} at {} ms: {reply:?}",
            at_ns / 1_000_000
        );
        Violation::safety("calls", &[], sentence)
    };
    for it in exchanges {
        sessions
            .entry(it.session)
            .or_default()
            .take(it, bound)
            .map_err(|words| blame(it, words))?;
    }
    for it in exchanges {
        let position = |serial| sessions[&it.session].positions.get(&serial);
        if let CallRequest::Attempt(Call { serial, after }, _) = it.request
            && position(after).zip(position(serial)).is_some_and(|(first, own)| first > own)
        {
            return Err(blame(it, "is executed before the call that it must follow"));
        }
    }
    Ok(())
}

impl Session {
    fn take(&mut self, exchange: &CallExchange, bound: &TtlBound) -> Result<(), &'static str> {
        let CallExchange { opened_ns, lowest_sent, at_ns, .. } = *exchange;
        match (exchange.request, &exchange.reply) {
            (_, CallReply::NoSession) if at_ns >= bound.readable_until_ns(opened_ns, LOCK_MS) => {}
            (CallRequest::Raise(lowest), CallReply::Raised) => {
                self.lowest = self.lowest.max(lowest);
            }
            (CallRequest::Read, CallReply::List(serials)) => self.take_list(serials)?,
            (CallRequest::Attempt(Call { serial, .. }, _), CallReply::Decided(_))
                if serial < self.lowest =>
            {
                return Err("is decided below the lowest serial");
            }
            (CallRequest::Attempt(Call { serial, .. }, lowest), &CallReply::Decided(position)) => {
                self.lowest = self.lowest.max(lowest);
                if *self.decided.entry(serial).or_insert(position) != position {
                    return Err("gets another reply than before");
                }
                position.map_or(Ok(()), |position| self.place(serial, position))?;
            }
            (CallRequest::Attempt(Call { serial, after }, lowest), CallReply::Early) => {
                let is_executed = |it| self.decided.contains_key(&it);
                if after < self.lowest.max(lowest) || is_executed(after) || is_executed(serial) {
                    return Err("is refused although no call must come first");
                }
            }
            (CallRequest::Attempt(call, _), CallReply::Dropped) if call.serial < lowest_sent => {}
            _ => return Err("is refused without a reason"),
        }
        Ok(())
    }

    fn take_list(&mut self, serials: &[u64]) -> Result<(), &'static str> {
        (1..).zip(serials).try_for_each(|(position, serial)| self.place(*serial, position))?;
        let listed = BTreeSet::from_iter(serials);
        if self.positions.keys().any(|serial| !listed.contains(serial)) {
            return Err("lacks a call that was executed");
        }
        if listed.iter().any(|serial| self.decided.get(serial) == Some(&None)) {
            return Err("has a call that has failed");
        }
        self.closed_below = self.lowest;
        Ok(())
    }

    /// Notes that a call has this position in the list.
    fn place(&mut self, serial: u64, position: u64) -> Result<(), &'static str> {
        match self.positions.insert(serial, position) {
            Some(known) if known != position => Err("shows a call that was executed twice"),
            None if serial < self.closed_below => Err("shows a call below the lowest serial"),
            _ if *self.serials.entry(position).or_insert(serial) != serial => {
                Err("has the reply of another call")
            }
            Some(_) | None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::story::assert_says;
    use super::*;

    type Step = (CallRequest, CallReply);

    fn attempt(serial: u64, after: u64, reply: CallReply) -> Step {
        (CallRequest::Attempt(Call { serial, after }, 1), reply)
    }

    fn executed(serial: u64, position: u64) -> Step {
        attempt(serial, 0, CallReply::Decided(Some(position)))
    }

    fn list(serials: &[u64]) -> Step {
        (CallRequest::Read, CallReply::List(serials.to_vec()))
    }

    /// Checks these steps after call 5 has become the first of the list.
    fn judged(steps: &[Step]) -> Result<(), Violation> {
        let exchange = |(request, reply): &Step| CallExchange {
            session: 9,
            opened_ns: 0,
            lowest_sent: 4,
            request: *request,
            reply: reply.clone(),
            node: 1,
            at_ns: 1,
        };
        let exchanges = Vec::from_iter([executed(5, 1)].iter().chain(steps).map(exchange));
        once_and_in_order(&exchanges, &TtlBound::default())
    }

    #[test]
    fn a_second_execution_is_found() {
        assert_eq!(judged(&[executed(2, 2), executed(5, 1), list(&[5, 2, 7])]), Ok(()));
        assert_says(judged(&[executed(5, 2)]), "another reply");
        assert_says(judged(&[executed(6, 1)]), "another call");
        assert_says(judged(&[list(&[5, 5])]), "twice");
        assert_says(judged(&[list(&[])]), "lacks a call");
        assert_says(judged(&[attempt(6, 0, CallReply::Decided(None)), list(&[5, 6])]), "failed");
    }

    #[test]
    fn a_call_below_the_lowest_serial_is_found() {
        let raised = || (CallRequest::Raise(4), CallReply::Raised);
        assert_eq!(judged(&[raised(), list(&[5, 3]), attempt(3, 0, CallReply::Dropped)]), Ok(()));
        assert_says(judged(&[raised(), executed(3, 2)]), "decided below");
        assert_says(judged(&[raised(), list(&[5]), list(&[5, 3])]), "a call below");
    }

    #[test]
    fn a_wrong_order_or_refusal_is_found() {
        assert_eq!(judged(&[attempt(7, 6, CallReply::Early)]), Ok(()));
        assert_says(judged(&[attempt(7, 5, CallReply::Early)]), "no call must come first");
        assert_says(judged(&[attempt(5, 0, CallReply::Dropped)]), "without a reason");
        assert_says(judged(&[attempt(6, 0, CallReply::NoSession)]), "without a reason");
        let second = attempt(7, 6, CallReply::Decided(Some(2)));
        assert_says(judged(&[second, executed(6, 3)]), "must follow");
    }
}
