//! The packets of a room, of which one is damaged on its way or replaced: no peer panics.
//!
//! The input is the number of that packet, a position in it, and the bytes to put there.
#![no_main]

use std::collections::VecDeque;

use libfuzzer_sys::fuzz_target;
use warlock_paxos::{Instant, Span};
use warlock_room::{Event, Kind, PeerId, Room, Settings};

fuzz_target!(|bytes: &[u8]| {
    let [high, low, position, patch @ ..] = bytes else { return };
    let (mut left, position) =
        (usize::from(*high % 2) << 8 | usize::from(*low), usize::from(*position));
    let mut now = Instant::from_nanos(0);
    let mut rooms = vec![Room::create(now, PeerId(0), Settings::DEFAULT.with_history(1000))];
    rooms.extend([1, 2].map(|id| Room::join(now, PeerId(id), Kind::Tab)));
    for step in 0..40_u64 {
        now = now.after(Span::from_millis(50));
        // The third tab comes late, and gets the state.
        let present = if step < 15 { 2 } else { 3 };
        let mut turns = VecDeque::from_iter((0..present).map(|at| (at, None)));
        for (own, room) in (0..).zip(&mut rooms[..present]) {
            (0..present as u64)
                .filter(|it| *it != own)
                .for_each(|it| _ = room.link_opened(now, PeerId(it)));
        }
        _ = rooms[step as usize % present].append("a line".into());
        // Peers that have been lied to may never agree.
        for _ in 0..200 {
            let Some((at, arrival)) = turns.pop_front() else { break };
            if let Some((from, packet)) = arrival {
                let mut packet: Vec<u8> = packet;
                if left == 0 {
                    let start = position.min(packet.len());
                    packet.splice(
                        start..packet.len().min(start + patch.len()),
                        patch.iter().copied(),
                    );
                }
                left = left.wrapping_sub(1);
                if rooms[at].receive(now, from, &packet).is_err() {
                    rooms[at].link_closed(now, from);
                }
            }
            for event in rooms[at].turn(now) {
                match event {
                    Event::Send { to, packet } if to.0 < present as u64 => {
                        turns.push_back((to.0 as usize, Some((PeerId(at as u64), packet))));
                    }
                    Event::SnapshotDue { trim_to } => {
                        _ = rooms[at].snapshot(trim_to, "state".into())
                    }
                    _ => {}
                }
            }
            _ = rooms[at].status(now);
        }
    }
});
