//! Properties of the algebra below the roles: ballots, quorums, leases, bytes.

use bytes::Bytes;
use proptest::collection::vec;
use proptest::prelude::*;
use warlock_paxos::limits::{HOLDERS_MAX, NUMBERS_END};
use warlock_paxos::{
    Ack, Ballot, Batch, Claim, Decision, Declined, Fault, FeatureVersion, HandOver, Heartbeat,
    Holder, Holding, InForce, Incarnation, Instant, Learn, Learned, LeaseLengths, LogTime, Member,
    Membership, MembershipRecord, Message, Named, NodeId, Origin, P1a, P1b, P2a, P2aView, P2b,
    P2bView, PValue, Proposal, Propose, ReadIndex, ReadIndexed, ReadLease, Reconfiguration,
    Release, Seat, Slot, SlotRange, SnapshotChunk, SnapshotFetch, Span, Stamp, Standing, Tally,
    Timing, UsedIds, View, decode, decode_membership, encode, encode_membership,
};

fn ballots() -> impl Strategy<Value = Ballot> {
    (0..4_u64, 0..5_u64, 0..8_u16).prop_map(|(view, round, node)| Ballot {
        view: View::new(view),
        round,
        node: NodeId::new(node),
    })
}

fn slots() -> impl Strategy<Value = Slot> {
    (0..NUMBERS_END).prop_map(Slot::new)
}

fn log_times() -> impl Strategy<Value = LogTime> {
    let micros = || 0..NUMBERS_END;
    (micros(), micros()).prop_map(|(time, date)| LogTime::from_micros(time).dated(date))
}

fn commands() -> impl Strategy<Value = Bytes> {
    vec(any::<u8>(), 0..40).prop_map(Bytes::from)
}

fn origins() -> impl Strategy<Value = Origin> {
    (any::<u16>(), any::<u128>(), any::<u64>()).prop_map(|(node, bits, sequence)| Origin {
        node: NodeId::new(node),
        incarnation: Incarnation::new(bits),
        sequence,
    })
}

fn proposals() -> impl Strategy<Value = Vec<Proposal>> {
    let proposal = (origins(), commands());
    vec(proposal.prop_map(|(origin, commands)| Proposal { origin, commands }), 0..5)
}

fn batches() -> impl Strategy<Value = Batch> {
    (log_times(), any::<u64>(), proposals()).prop_map(|(log_time, seed, proposals)| {
        Batch::new(Stamp { feature_version: FeatureVersion::FIRST, log_time, seed }, &proposals)
    })
}

fn pvalues() -> impl Strategy<Value = PValue> {
    (ballots(), slots(), batches()).prop_map(|(ballot, slot, batch)| PValue { ballot, slot, batch })
}

fn read_indexes() -> impl Strategy<Value = ReadIndex> {
    (any::<u16>().prop_map(NodeId::new), any::<u64>())
        .prop_map(|(asker, id)| ReadIndex { asker, id })
}

fn standings() -> impl Strategy<Value = Standing> {
    prop_oneof![
        (ballots(), slots()).prop_map(|(ballot, barrier)| Standing::Master { ballot, barrier }),
        (ballots(), proptest::option::of(slots()))
            .prop_map(|(ballot, barrier)| Standing::Follower { ballot, barrier }),
        Just(Standing::NoMaster),
    ]
}

fn members(transitional: bool) -> impl Strategy<Value = Vec<Member>> {
    let seats = proptest::sample::select(vec![Seat::Voter, Seat::Observer, Seat::Leaving]);
    let member = (seats, any::<bool>(), "[a-z]{0,9}", any::<u128>());
    vec(member, 1..7).prop_map(move |members| {
        let number = |(index, (seat, voted, address, incarnation))| {
            let voted = transitional && (voted || seat == Seat::Leaving);
            let seat = if transitional || seat != Seat::Leaving { seat } else { Seat::Voter };
            let incarnation = Incarnation::new(incarnation);
            let node = NodeId::new(u16::try_from(index).expect("few") * 3 + 1);
            Member { node, seat, voted, address, incarnation }
        };
        members.into_iter().enumerate().map(number).collect()
    })
}

fn charters() -> impl Strategy<Value = MembershipRecord> {
    let parts = any::<bool>()
        .prop_flat_map(|transitional| (1..9_u64, Just(transitional), members(transitional)));
    let record = parts.prop_map(|(view, transitional, members)| {
        let used = UsedIds::of((1..99).map(NodeId::new));
        MembershipRecord { view: View::new(view), transitional, used, members }
    });
    record.prop_filter("no membership", |record| Membership::from_record(record.clone()).is_ok())
}

fn reconfigurations() -> impl Strategy<Value = Reconfiguration> {
    (ballots(), charters()).prop_map(|(ballot, record)| Reconfiguration { ballot, record })
}

fn holders(count: u64) -> impl Iterator<Item = Holder> {
    (0..count).map(|boot| Holder { node: NodeId::new(2), boot })
}

fn read_leases() -> impl Strategy<Value = Message> {
    let claims =
        prop_oneof![any::<u64>().prop_map(Claim::Ask), any::<u64>().prop_map(Claim::Return)];
    prop_oneof![
        (ballots(), any::<u64>(), slots(), proptest::option::of(claims)).prop_map(
            |(ballot, boot, held, claim)| Message::Holding(Holding { ballot, boot, held, claim })
        ),
        (ballots(), any::<[u64; 3]>(), slots()).prop_map(|(ballot, [boot, asked, span], floor)| {
            let span = Span::from_nanos(span);
            Message::ReadLease(ReadLease { ballot, boot, asked, span, floor })
        }),
    ]
}

fn heartbeats() -> impl Strategy<Value = Message> {
    let first = (any::<u64>(), ballots(), any::<bool>(), standings(), slots(), slots());
    let held = vec((any::<u16>().prop_map(NodeId::new), slots()), 0..4);
    let rest = (held, proptest::option::of(log_times()), proptest::option::of(log_times()));
    (first, rest, proptest::option::of((slots(), any::<u64>()))).prop_map(
        |((round, ballot, lease, standing, applied, decided), (held, log_time, wall), digest)| {
            Message::Heartbeat(Box::new(Heartbeat {
                round,
                view: ballot.view,
                ballot,
                lease,
                standing,
                applied,
                decided,
                held,
                log_time,
                wall,
                digest,
                feature_version: FeatureVersion::FIRST,
                shortage: None,
                is_upgrade_manual: round % 2 == 0,
                priority: u32::from(round % 3 == 0),
                lengths: digest.map(|(_, nanos)| LeaseLengths {
                    wished: Span::from_nanos(nanos),
                    in_force: Span::from_nanos(round),
                }),
                holders: holders(round % 3)
                    .map(|holder| Named { holder, is_leased: lease })
                    .collect(),
            }))
        },
    )
}

fn answers() -> impl Strategy<Value = Message> {
    let unknown = vec((slots(), slots()), 0..3).prop_map(|ranges| {
        ranges.into_iter().map(|(first, last)| SlotRange { first, last }).collect()
    });
    let parts = (ballots(), ballots(), slots(), vec(pvalues(), 0..4), unknown);
    let bounds = (slots(), slots(), proptest::option::of(slots()));
    let accepted = proptest::option::of(reconfigurations());
    (parts, bounds, proptest::option::of(log_times()), accepted).prop_map(
        |((asked, promised, decided, pvalues, unknown), bounds, log_time, reconfiguration)| {
            let (known, first, rest) = bounds;
            let view = promised.view;
            Message::P1b(Box::new(P1b {
                asked,
                promised,
                decided,
                pvalues,
                unknown,
                log_time,
                view,
                known,
                reconfiguration,
                first,
                rest,
                holders: holders(asked.round % 3)
                    .map(|it| (it, Span::from_nanos(it.boot)))
                    .collect(),
            }))
        },
    )
}

fn decisions() -> impl Strategy<Value = Decision> {
    (ballots(), slots()).prop_map(|(ballot, decided)| Decision { ballot, decided })
}

fn messages() -> impl Strategy<Value = Message> {
    let previous = proptest::option::of(any::<u64>());
    let phases = prop_oneof![
        (ballots(), slots(), proptest::option::of(slots()))
            .prop_map(|(ballot, decided, rest)| Message::P1a(P1a { ballot, decided, rest })),
        answers(),
        (ballots(), slots(), batches(), slots()).prop_map(|(ballot, slot, batch, decided)| {
            Message::P2a(P2a { ballot, slot, batch, decided })
        }),
        (ballots(), ballots(), slots(), slots()).prop_map(|(asked, promised, slot, held)| {
            Message::P2b(P2b { asked, promised, slot, held })
        }),
        (ballots(), charters())
            .prop_map(|(ballot, record)| Message::P2aView(P2aView { ballot, record })),
        (ballots(), ballots(), 0..9_u64).prop_map(|(asked, promised, view)| {
            Message::P2bView(P2bView { asked, promised, view: View::new(view) })
        }),
        charters().prop_map(|record| Message::InForce(InForce { record })),
        decisions().prop_map(Message::Decision),
        (ballots(), origins(), previous, commands()).prop_map(
            |(ballot, origin, previous, commands)| {
                Message::Propose(Propose { ballot, origin, previous, commands })
            }
        ),
        (ballots(), any::<u64>()).prop_map(|(ballot, from_sequence)| {
            Message::Declined(Declined { ballot, from_sequence })
        }),
    ];
    let others = prop_oneof![
        heartbeats(),
        (any::<u64>(), ballots(), slots(), slots(), any::<[bool; 3]>()).prop_map(
            |(round, promised, held, recorded, [granted, faulty, silent])| {
                let view = promised.view;
                let fault = faulty.then_some((Fault::Disk, Span::from_nanos(round)));
                let length = granted.then_some(Span::from_nanos(round));
                Message::Ack(Ack {
                    round,
                    view,
                    promised,
                    held,
                    recorded,
                    granted,
                    fault,
                    silent,
                    length,
                })
            }
        ),
        (slots(), any::<bool>()).prop_map(|(from, wait)| Message::Learn(Learn { from, wait })),
        (slots(), vec(batches(), 0..4), slots(), proptest::option::of(slots())).prop_map(
            |(from, batches, decided, snapshot)| {
                Message::Learned(Learned { from, batches, decided, snapshot })
            }
        ),
        read_indexes().prop_map(Message::ReadIndex),
        (read_indexes(), proptest::option::of(decisions()), slots()).prop_map(
            |(ask, index, applied)| { Message::ReadIndexed(ReadIndexed { ask, index, applied }) }
        ),
        ballots().prop_map(|ballot| Message::Release(Release { ballot })),
        ballots().prop_map(|ballot| Message::HandOver(HandOver { ballot })),
        (proptest::option::of(slots()), 0..NUMBERS_END)
            .prop_map(|(slot, offset)| { Message::SnapshotFetch(SnapshotFetch { slot, offset }) }),
        (slots(), 0..NUMBERS_END, 0..NUMBERS_END, commands()).prop_map(
            |(slot, offset, total, bytes)| {
                Message::SnapshotChunk(SnapshotChunk { slot, offset, total, bytes })
            }
        ),
    ];
    prop_oneof![phases, others]
}

/// A clock that drifts: its rate changes from stretch to stretch, within the bound.
fn drifting_clock() -> impl Strategy<Value = (u64, Vec<u64>)> {
    (0..1_u64 << 40, vec(950..=1050_u64, 40))
}

/// What a clock shows at `truth`, in nanoseconds, when its rate changes every 25 ms.
fn shown((origin, rates): &(u64, Vec<u64>), truth: u64) -> Instant {
    const STRETCH: u64 = 25_000_000;
    let mut local = *origin;
    let mut left = truth;
    for rate in rates.iter().cycle() {
        let stretch = left.min(STRETCH);
        local += stretch * rate / 1000;
        left -= stretch;
        if left == 0 {
            break;
        }
    }
    Instant::from_nanos(local)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(256))]

    #[test]
    fn next_ballot_is_higher_and_the_nodes_own(
        ballot in ballots(), view in 0..4_u64, node in 1..8_u16,
    ) {
        let (view, node) = (View::new(view), NodeId::new(node));
        prop_assume!(view >= ballot.view);
        let next = ballot.next_for(view, node);
        prop_assert!(next > ballot);
        prop_assert!(next > Ballot::ZERO);
        prop_assert_eq!((next.view, next.node), (view, node));
    }

    #[test]
    fn ballots_are_ordered_by_view_then_round_then_node(a in ballots(), b in ballots()) {
        let key = |ballot: Ballot| (ballot.view.number(), ballot.round, ballot.node.number());
        prop_assert_eq!(a.cmp(&b), key(a).cmp(&key(b)));
    }

    #[test]
    fn a_tally_counts_voters_once_and_nobody_else(
        size in 1..=7_u16, answers in vec(1..12_u16, 0..30),
    ) {
        let membership = Membership::new(View::new(1), (1..=size).map(NodeId::new));
        let mut tally = Tally::default();
        for answer in &answers {
            tally.add(&membership, NodeId::new(*answer));
        }
        let distinct: std::collections::BTreeSet<u16> =
            answers.into_iter().filter(|answer| *answer <= size).collect();
        let majority = distinct.len() * 2 > usize::from(size);
        prop_assert_eq!(tally.is_quorum(&membership), majority);
        prop_assert_eq!(tally.is_complete(&membership), distinct.len() == usize::from(size));
    }

    /// L1: whatever the clocks do within rho, the master stops before any grantor lets another in.
    #[test]
    fn a_lease_ends_for_the_master_before_it_ends_for_any_grantor(
        master in drifting_clock(),
        grantor in drifting_clock(),
        sent in 0..2_000_000_000_u64,
        delay in 0..300_000_000_u64,
        late in 0..1_000_000_000_u64,
    ) {
        let timing = Timing::DEFAULT;
        let end = timing.lease_end(shown(&master, sent));
        let grant_end = shown(&grantor, sent + delay).after(timing.grant());
        let truth = sent + late;
        if shown(&master, truth) < end {
            prop_assert!(shown(&grantor, truth) < grant_end);
        }
    }

    #[test]
    fn messages_survive_the_wire(message in messages()) {
        let mut bytes = Vec::new();
        encode(&message, warlock_paxos::MESSAGE_VERSION, &mut bytes);
        prop_assert_eq!(decode(&bytes), Ok(message));
    }

    #[test]
    fn read_leases_survive_the_wire(message in read_leases()) {
        let mut bytes = Vec::new();
        encode(&message, warlock_paxos::MESSAGE_VERSION, &mut bytes);
        prop_assert_eq!(decode(&bytes), Ok(message));
    }

    #[test]
    fn charters_survive_the_disk(record in charters(), cut in any::<prop::sample::Index>()) {
        let bytes = encode_membership(&record);
        prop_assert_eq!(decode_membership(&bytes), Ok(record));
        prop_assert!(decode_membership(&bytes[..cut.index(bytes.len())]).is_err());
    }

    #[test]
    fn a_cut_or_lengthened_message_is_refused(
        message in messages(),
        cut in any::<prop::sample::Index>(),
    ) {
        let mut bytes = Vec::new();
        encode(&message, warlock_paxos::MESSAGE_VERSION, &mut bytes);
        let length = cut.index(bytes.len());
        prop_assert!(decode(&bytes[..length]).is_err());
        bytes.push(0);
        prop_assert!(decode(&bytes).is_err());
    }

    #[test]
    fn arbitrary_bytes_never_panic(bytes in vec(any::<u8>(), 0..200), version in 0_u8..3) {
        let mut framed = if version > 0 { vec![version] } else { Vec::new() };
        framed.extend(bytes);
        if let Ok(message) = decode(&framed) {
            let mut again = Vec::new();
            encode(&message, framed[0], &mut again);
            prop_assert_eq!(again, framed);
            prop_assert!(!message.to_string().is_empty());
        }
    }

    #[test]
    fn a_batch_holds_what_was_put_into_it(
        time in log_times(), seed in any::<u64>(), proposals in proposals(),
    ) {
        let stamp = Stamp { feature_version: FeatureVersion::FIRST, log_time: time, seed };
        let batch = Batch::new(stamp, &proposals);
        prop_assert_eq!(batch.stamp(), stamp);
        prop_assert_eq!(batch.proposals(), proposals);
        let again = Batch::from_bytes(batch.as_bytes().clone());
        prop_assert_eq!(again, Ok(batch));
    }

    #[test]
    fn bytes_are_a_batch_or_refused(bytes in vec(any::<u8>(), 0..120)) {
        if let Ok(batch) = Batch::from_bytes(Bytes::from(bytes.clone())) {
            let whole = Batch::new(batch.stamp(), &batch.proposals());
            prop_assert_eq!(whole.as_bytes().as_ref(), bytes.as_slice());
        }
    }
}

#[test]
fn numbers_that_could_overflow_are_refused() {
    let slot = |number| Message::Learn(Learn { from: Slot::new(number), wait: false });
    let view = |number| {
        Message::Release(Release { ballot: Ballot { view: View::new(number), ..Ballot::ZERO } })
    };
    let time = |number| {
        let stamp = Stamp {
            log_time: LogTime::from_micros(number),
            seed: 0,
            feature_version: FeatureVersion::FIRST,
        };
        let (ballot, slot) = (Ballot::ZERO, Slot::FIRST);
        Message::P2a(P2a { ballot, slot, batch: Batch::no_op(stamp), decided: slot })
    };
    let passes = |message| {
        let mut bytes = Vec::new();
        encode(&message, warlock_paxos::MESSAGE_VERSION, &mut bytes);
        decode(&bytes).is_ok()
    };
    for message in [slot, view, time] as [fn(u64) -> Message; 3] {
        assert!(passes(message(NUMBERS_END - 1)));
        assert!(!passes(message(NUMBERS_END)));
    }
}

#[test]
fn any_two_quorums_of_any_membership_share_a_voter() {
    for size in 1..=7_u16 {
        let membership = Membership::new(View::new(1), (1..=size).map(NodeId::new));
        let quorums: Vec<u32> = (0..1_u32 << size)
            .filter(|set| usize::try_from(set.count_ones()) == Ok(membership.quorum()))
            .collect();
        for a in &quorums {
            assert!(quorums.iter().all(|b| a & b != 0), "{size} nodes: {a:b}");
        }
        let minority = usize::from(size) - membership.quorum();
        assert!(minority < membership.quorum(), "the rest of {size} nodes is no quorum");
    }
}

#[test]
fn spans_that_do_not_fit_together_are_refused() {
    use warlock_paxos::TimingError;
    let timing = |lease, heartbeat, error| {
        Timing::new(Span::from_millis(lease), Span::from_millis(heartbeat), error)
    };
    assert_eq!(timing(500, 100, 50), Ok(Timing::DEFAULT));
    assert!(timing(300, 100, 50).is_ok());
    assert_eq!(timing(299, 100, 50), Err(TimingError::LeaseTooShort));
    assert!(timing(3, 1, 199).is_ok());
    assert_eq!(timing(3, 0, 50), Err(TimingError::NoHeartbeat));
    assert_eq!(timing(500, 100, 200), Err(TimingError::ClockErrorTooLarge));
}

#[test]
fn a_heartbeat_names_a_limited_number_of_holders() {
    for (count, is_taken) in [(HOLDERS_MAX, true), (HOLDERS_MAX + 1, false)] {
        let named = holders(count as u64).map(|holder| Named { holder, is_leased: false });
        let heartbeat = Heartbeat { holders: named.collect(), ..Heartbeat::first(View::new(1)) };
        let mut bytes = Vec::new();
        encode(&Message::Heartbeat(Box::new(heartbeat)), 2, &mut bytes);
        assert_eq!(decode(&bytes).is_ok(), is_taken, "{count}");
    }
}

#[test]
fn a_note_has_a_limit() {
    let most = warlock_paxos::limits::NOTE_LENGTH_MAX;
    for (length, is_taken) in [(most, true), (most + 1, false)] {
        let (note, mut bytes) = (Message::Note(vec![7; length].into()), Vec::new());
        encode(&note, warlock_paxos::MESSAGE_VERSION, &mut bytes);
        assert_eq!(decode(&bytes).ok(), is_taken.then_some(note), "{length}");
    }
}
