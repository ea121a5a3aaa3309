use std::collections::VecDeque;
use std::io::IoSlice;

use rustls::version::{TLS12, TLS13};
use rustls::{ClientConnection, SupportedProtocolVersion};
use warlock_paxos::Span;

use super::*;
use crate::resp::limits::READ_LENGTH;
use crate::tls::testing::{Fixture, RECORDS_PER_KEY, client, with_short_keys};

const START: Instant = Instant::from_nanos(0);

/// A socket whose capacity a test decides.
#[derive(Default)]
struct Wire {
    incoming: VecDeque<u8>,
    outgoing: Vec<u8>,
    room: usize,
    writes: usize,
}

impl Read for Wire {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.incoming.make_contiguous();
        match self.incoming.read(buffer)? {
            0 => Err(ErrorKind::WouldBlock.into()),
            length => Ok(length),
        }
    }
}

impl Write for Wire {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.write_vectored(&[IoSlice::new(bytes)])
    }

    fn write_vectored(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        let before = self.outgoing.len();
        self.outgoing.extend(slices.iter().flat_map(|it| it.iter()).take(self.room));
        let taken = self.outgoing.len() - before;
        (self.room, self.writes) = (self.room - taken, self.writes + 1);
        if taken == 0 { Err(ErrorKind::WouldBlock.into()) } else { Ok(taken) }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Wire {
    /// Hands the client what was sent to it, and returns the plaintext.
    fn deliver(&mut self, client: &mut ClientConnection) -> Vec<u8> {
        let (sent, mut plain) = (mem::take(&mut self.outgoing), Vec::new());
        let mut rest = &sent[..];
        while !rest.is_empty() {
            client.read_tls(&mut rest).unwrap();
            client.process_new_packets().unwrap();
            let _ = client.reader().read_to_end(&mut plain);
        }
        plain
    }
}

fn ciphertext(client: &mut ClientConnection) -> Vec<u8> {
    let mut bytes = Vec::new();
    while client.write_tls(&mut bytes).unwrap() > 0 {}
    bytes
}

/// A handshake that begins, and the certificate of its authority.
fn handshake() -> (Handshake, String) {
    let (mut applier, store) = warlock_store::new(1);
    let shared = warlock_node::Shared { store, ..crate::process::readiness::tests::shared() };
    let node = Fixture::new(&Arc::new(shared), &[]);
    let (authority, _) = node.add_authority(&mut applier);
    (Handshake::new(node.certificates.current(), START).unwrap(), authority.pem)
}

/// Completes a handshake. Its messages leave a few bytes at a time.
fn established(
    mut handshake: Handshake,
    mut client: ClientConnection,
) -> (Session, ClientConnection, Wire) {
    let mut wire = Wire::default();
    client.set_buffer_limit(None);
    while !handshake.step(&mut wire, START).unwrap() {
        wire.deliver(&mut client);
        wire.incoming.extend(ciphertext(&mut client));
        wire.room = 20;
    }
    wire.deliver(&mut client);
    assert!(!client.is_handshaking());
    (handshake.finish().0, client, wire)
}

/// Sessions of both versions.
fn sessions() -> [(Session, ClientConnection, Wire); 2] {
    [&TLS12, &TLS13].map(|version| {
        let (handshake, bundle) = handshake();
        established(handshake, client(&bundle, None, version))
    })
}

fn session_with_short_keys(
    version: &'static SupportedProtocolVersion,
) -> (Session, ClientConnection, Wire) {
    let (server, client) = with_short_keys(version);
    let mut tls = ServerConnection::new(server).unwrap();
    tls.set_buffer_limit(Some(SEALED_MAX));
    let client = ClientConnection::new(client, "localhost".try_into().unwrap()).unwrap();
    established(Handshake { tls: tls.into(), ..handshake().0 }, client)
}

fn pattern(length: usize) -> Vec<u8> {
    (0..=250).cycle().take(length).collect()
}

#[test]
fn input_is_complete_whenever_a_read_says_that_there_is_no_more() {
    let (request, mut scratch) = (pattern(200_000), vec![0; READ_LENGTH]);
    for (mut session, mut client, mut wire) in sessions() {
        for piece in [7, 4096, 16_405, READ_LENGTH - RECORD_LENGTH_MAX, 1 << 20] {
            let mut received = Vec::<u8>::new();
            client.writer().write_all(&request).unwrap();
            for arrival in ciphertext(&mut client).chunks(piece) {
                wire.incoming.extend(arrival);
                let mut has_more = true;
                while has_more {
                    match session.read(&mut wire, &mut scratch) {
                        Ok((length, more)) => {
                            assert_ne!(length, 0, "the stream has not ended");
                            received.extend(&scratch[..length]);
                            has_more = more;
                        }
                        Err(error) => has_more = error.kind() == ErrorKind::Interrupted,
                    }
                }
                assert!(wire.incoming.is_empty());
            }
            assert!(received == request, "pieces of {piece}: {} bytes", received.len());
        }
        client.writer().write_all(b"last").unwrap();
        client.send_close_notify();
        wire.incoming.extend(ciphertext(&mut client));
        assert_eq!(session.read(&mut wire, &mut scratch).unwrap(), (4, true));
        assert_eq!(session.read(&mut wire, &mut scratch).unwrap().0, 0);
    }
}

#[test]
fn a_reply_is_taken_only_when_its_ciphertext_has_left() {
    let reply = pattern(SEALED_MAX * SEALINGS_PER_TURN + 1);
    for (mut session, mut client, mut wire) in sessions() {
        for room in [3001, SEALED_MAX, usize::MAX] {
            let (mut taken, mut received) = (0, Vec::new());
            while taken < reply.len() {
                wire.room = room;
                taken += session.write(&mut wire, &reply[taken..]).unwrap_or(0);
                received.extend(wire.deliver(&mut client));
                assert!(taken <= received.len());
                assert_eq!(session.has_yielded(), taken < reply.len() && wire.room > 0);
                assert!(session.memory() <= 2 * SESSION_MEMORY + SEALED_MAX);
            }
            assert!(received == reply, "room for {room}: {} bytes", received.len());
        }
    }
}

#[test]
fn the_replies_of_a_turn_are_one_record_and_one_write() {
    for (mut session, _, mut wire) in sessions() {
        (wire.room, wire.writes) = (usize::MAX, 0);
        assert_eq!(session.write(&mut wire, &b"+OK\r\n".repeat(100)).unwrap(), 500);
        let record = 5 + usize::from(u16::from_be_bytes([wire.outgoing[3], wire.outgoing[4]]));
        assert_eq!((wire.writes, wire.outgoing.len()), (1, record));
    }
}

#[test]
fn a_handshake_is_limited_in_time_and_length() {
    let (mut silent, mut wire) = (handshake().0, Wire { room: usize::MAX, ..Wire::default() });
    let limit = START.after(Span::from_millis(10_000));
    assert!(!silent.step(&mut wire, limit).unwrap());
    assert!(silent.step(&mut wire, limit.after(Span::from_nanos(1))).is_err());
    for (received, is_refused) in [(HANDSHAKE_LENGTH_MAX, false), (HANDSHAKE_LENGTH_MAX + 1, true)]
    {
        silent.received = received;
        assert_eq!(silent.step(&mut wire, START).is_err(), is_refused);
    }
}

#[test]
fn a_tls_1_3_session_changes_its_keys_and_loses_no_byte() {
    let (mut session, mut client, mut wire) = session_with_short_keys(&TLS13);
    let mut scratch = vec![0; READ_LENGTH];
    // In the second half, the client only listens, as a subscriber does.
    for turn in 0..100 * RECORDS_PER_KEY {
        if turn < 50 * RECORDS_PER_KEY {
            client.writer().write_all(&turn.to_be_bytes()).unwrap();
            wire.incoming.extend(ciphertext(&mut client));
            let (length, _) = session.read(&mut wire, &mut scratch).unwrap();
            assert_eq!(scratch[..length], turn.to_be_bytes());
        }
        let reply = pattern(if turn % 67 == 0 { 2 * SEALED_MAX } else { 5 });
        let (mut taken, mut received) = (0, Vec::new());
        while taken < reply.len() {
            wire.room = if turn % 2 == 0 { usize::MAX } else { reply.len() };
            match session.write(&mut wire, &reply[taken..]) {
                Ok(length) => taken += length,
                Err(error) => assert_eq!(error.kind(), ErrorKind::WouldBlock),
            }
            received.extend(wire.deliver(&mut client));
        }
        assert!(received == reply, "turn {turn}: {} bytes", received.len());
    }
}

#[test]
fn a_tls_1_2_session_ends_with_its_key_and_counts_no_unsent_reply() {
    let (mut session, mut client, mut wire) = session_with_short_keys(&TLS12);
    wire.room = usize::MAX;
    // The end of the handshake has taken one record.
    for _ in 1..RECORDS_PER_KEY {
        assert_eq!(session.write(&mut wire, b"+OK\r\n").unwrap(), 5);
        assert_eq!(wire.deliver(&mut client), b"+OK\r\n");
    }
    assert_eq!(session.write(&mut wire, b"+OK\r\n").unwrap_err().kind(), ErrorKind::InvalidData);
    session.conclude(&mut wire);
    assert_eq!(wire.deliver(&mut client), b"");
    assert!(client.process_new_packets().unwrap().peer_has_closed());
}
