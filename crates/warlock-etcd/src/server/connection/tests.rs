//! The windows of an HTTP/2 connection, and the counts that end it.

use bytes::Bytes;
use http_body_util::Empty;
use hyper::Response;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};

use super::*;

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const GOAWAY: u8 = 7;
const WINDOW_UPDATE: u8 = 8;

/// The window of a stream and of a connection until the server announces others.
const FIRST_WINDOW: u32 = 65_535;

const LAST_STREAM: u32 = (1 << 31) - 1;

/// A connection to a server that answers each request with an empty response.
struct Wire(DuplexStream);

impl Wire {
    async fn open() -> Self {
        let (mut client, server) = duplex(4096);
        let service =
            service_fn(|_| async { Ok::<_, Infallible>(Response::<Empty<Bytes>>::default()) });
        let socket = TokioIo::new(AnyAuthority::new(Box::new(server)));
        tokio::spawn(async move { _ = builder().serve_connection(socket, service).await });
        client.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").await.unwrap();
        let mut wire = Self(client);
        wire.send(SETTINGS, 0, 0, &[]).await;
        wire
    }

    async fn send(&mut self, kind: u8, flags: u8, stream: u32, payload: &[u8]) {
        let length = u32::try_from(payload.len()).unwrap().to_be_bytes();
        let frame = [&length[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat();
        self.0.write_all(&frame).await.unwrap();
    }

    /// The kind, the stream and the payload of the next frame.
    async fn frame(&mut self) -> (u8, u32, Vec<u8>) {
        let word = timeout(HANDSHAKE_TIME_MAX, self.0.read_u32()).await.unwrap().unwrap();
        let mut rest = vec![0; 5 + (word >> 8) as usize];
        self.0.read_exact(&mut rest).await.unwrap();
        let stream = u32::from_be_bytes(*rest[1..].first_chunk().unwrap());
        (word.to_be_bytes()[3], stream, rest.split_off(5))
    }

    /// The kind and the stream of the next response, reset or end of the connection.
    async fn receive(&mut self) -> (u8, u32) {
        loop {
            if let (kind @ (HEADERS | RST_STREAM | GOAWAY), stream, _) = self.frame().await {
                return (kind, stream);
            }
        }
    }

    /// The bytes that the server lets one stream send ahead.
    async fn window(&mut self) -> u32 {
        let number = |bytes: &[u8]| u32::from_be_bytes(*bytes.last_chunk().unwrap());
        let (_, _, settings) = self.frame().await;
        let of_stream = settings.chunks(6).find(|it| it.starts_with(&[0, 4])).map(number);
        loop {
            if let (WINDOW_UPDATE, 0, increment) = self.frame().await {
                return of_stream.unwrap_or(FIRST_WINDOW).min(FIRST_WINDOW + number(&increment));
            }
        }
    }

    /// Sends a whole request, and expects its response.
    async fn call(&mut self, stream: u32) {
        self.send(HEADERS, 5, stream, b"\x83\x86\x84\x41\x01a").await;
        assert_eq!(self.receive().await, (HEADERS, stream));
    }
}

#[tokio::test]
async fn the_last_stream_id_is_served_and_one_that_wraps_ends_the_connection() {
    let mut wire = Wire::open().await;
    for stream in [1, LAST_STREAM - 2, LAST_STREAM] {
        wire.call(stream).await;
    }
    wire.send(HEADERS, 5, 3, b"\x83\x86\x84\x41\x01a").await;
    assert_eq!(wire.receive().await, (GOAWAY, 0));
}

#[tokio::test]
async fn a_connection_outlasts_many_messages_for_calls_that_have_ended() {
    let mut wire = Wire::open().await;
    for stream in (1..).step_by(2).take(2000) {
        wire.call(stream).await;
    }
    for stream in (1..).step_by(2).take(2000) {
        wire.send(DATA, 0, stream, b"late").await;
        assert_eq!(wire.receive().await, (RST_STREAM, stream));
    }
    wire.call(4001).await;
}

#[tokio::test]
async fn the_longest_request_takes_fewer_round_trips_than_the_eight_of_etcd() {
    let (length, window) = (3_u32 << 19, Wire::open().await.window().await);
    assert_eq!(1 + (length - FIRST_WINDOW).div_ceil(window), 5, "on a new connection");
}

#[test]
fn a_stream_full_of_the_smallest_messages_is_within_the_budget_of_h2() {
    let (smallest, cost) = (5, 256);
    assert!(STREAM_WINDOW / smallest * (cost - smallest) <= CONNECTION_WINDOW / 2);
}
