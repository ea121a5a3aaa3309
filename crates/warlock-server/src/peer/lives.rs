//! What the handshake says of the starts of data directories, as bytes.

use bytes::{Buf, BufMut};
use warlock_node::{Rejection, StartRejection};
use warlock_paxos::{Ballot, BootReport, Boots, Durable, NodeId, Slot, View};

use super::handshake::{put_string, take_string};

pub(super) fn put_life(body: &mut Vec<u8>, life: &BootReport) {
    let (numbers, memory) = (life.starts.numbers(), life.memory);
    body.put_u64_le(life.starts.dropped());
    body.put_u16_le(u16::try_from(numbers.len()).expect("the list of starts is limited"));
    numbers.iter().for_each(|number| body.put_u64_le(*number));
    body.put_u64_le(memory.ballot.view.number());
    body.put_u64_le(memory.ballot.round);
    body.put_u16_le(memory.ballot.node.number());
    body.put_u64_le(memory.slot.position());
    body.put_u8(life.state_lost.into());
}

pub(super) fn take_life(body: &mut &[u8]) -> Option<BootReport> {
    let dropped = body.try_get_u64_le().ok()?;
    let count = body.try_get_u16_le().ok()?;
    let numbers = (0..count).map(|_| body.try_get_u64_le().ok()).collect::<Option<_>>()?;
    let starts = Boots::new(dropped, numbers)?;
    let (view, round) = (View::new(body.try_get_u64_le().ok()?), body.try_get_u64_le().ok()?);
    let ballot = Ballot { view, round, node: NodeId::new(body.try_get_u16_le().ok()?) };
    let slot = Slot::new(body.try_get_u64_le().ok()?);
    let state_lost = body.try_get_u8().ok()? != 0;
    Some(BootReport { starts, memory: Durable { ballot, slot }, state_lost })
}

pub(super) fn put_rejection(body: &mut Vec<u8>, rejection: Option<&Rejection>) {
    let Some(Rejection { misfit, is_final }) = rejection else { return body.put_u8(0) };
    match misfit {
        StartRejection::OlderCopy | StartRejection::Barred => body.put_u8(1),
        StartRejection::SecondCopy(address) => {
            body.put_u8(2);
            put_string(body, address);
        }
        StartRejection::Ended(address) => {
            body.put_u8(3);
            put_string(body, address);
        }
    }
    body.put_u8((*is_final).into());
}

/// `None` if it is malformed.
#[expect(clippy::option_option, reason = "there may be none, and it may be malformed")]
pub(super) fn take_rejection(body: &mut &[u8]) -> Option<Option<Rejection>> {
    let misfit = match body.try_get_u8().ok()? {
        0 => return Some(None),
        1 => StartRejection::OlderCopy,
        2 => StartRejection::SecondCopy(take_string(body)?),
        3 => StartRejection::Ended(take_string(body)?),
        _ => return None,
    };
    Some(Some(Rejection { misfit, is_final: body.try_get_u8().ok()? != 0 }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_said_of_starts_is_read_back() {
        let ballot = Ballot { view: View::new(3), round: 5, node: NodeId::new(7) };
        let starts = Boots::new(9, vec![11, 12]).unwrap();
        let life = BootReport {
            starts,
            memory: Durable { ballot, slot: Slot::new(13) },
            state_lost: true,
        };
        let mut body = Vec::new();
        put_life(&mut body, &life);
        assert_eq!(take_life(&mut &body[..]), Some(life));
        assert_eq!(take_life(&mut &body[..body.len() - 1]), None);
        let (second, ended) =
            (StartRejection::SecondCopy("a:1".into()), StartRejection::Ended("a:1".into()));
        for misfit in [None, Some(StartRejection::OlderCopy), Some(second), Some(ended)] {
            let rejection = misfit.map(|misfit| Rejection { misfit, is_final: true });
            let mut body = Vec::new();
            put_rejection(&mut body, rejection.as_ref());
            assert_eq!(take_rejection(&mut &body[..]), Some(rejection));
        }
    }
}
