//! A lane that sends more records than one TLS key may seal.

use std::io::IoSlice;

use bytes::BytesMut;
use rustls::version::TLS13;
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::{TlsAcceptor, TlsConnector, TlsStream};
use warlock_support::ports::free_address;

use super::super::secure::{Incoming, Outgoing, Session, Stream, Watched};
use super::soon;
use crate::tls::testing::{RECORDS_PER_KEY, with_short_keys};

fn stream(tls: TlsStream<Watched>) -> Stream {
    let session = Session { binding: [0; 32], chain: Vec::new(), is_verified: false };
    Stream::Tls(Box::new((tls, session)))
}

#[tokio::test(flavor = "current_thread")]
async fn a_lane_changes_its_tls_keys_although_its_listener_never_writes() {
    let (server, client) = with_short_keys(&TLS13);
    let listener = TcpListener::bind(free_address().unwrap()).await.unwrap();
    let socket = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    socket.set_nodelay(true).unwrap();
    let (socket, other) = (Watched::new(socket), Watched::new(listener.accept().await.unwrap().0));
    let dialed = TlsConnector::from(client).connect("localhost".try_into().unwrap(), socket);
    let accepted = TlsAcceptor::from(server).accept(other);
    let (dialed, accepted) = tokio::try_join!(dialed, accepted).unwrap();
    let outgoing = Outgoing::new(stream(dialed.into()));
    let mut incoming = Incoming::new(stream(accepted.into()));
    let exchange = async {
        for number in 0..100 * RECORDS_PER_KEY {
            let (message, mut received) = (number.to_be_bytes(), BytesMut::new());
            let taken = outgoing.try_write(&mut &mut [IoSlice::new(&message)][..]).unwrap();
            assert_eq!((taken, outgoing.has_unsent()), (message.len(), false));
            incoming.read(&mut received).await.unwrap();
            assert_eq!(received[..], message);
        }
    };
    tokio::select! {
        reason = outgoing.closed() => panic!("{reason}"),
        () = soon("all messages", exchange) => {}
    }
}
