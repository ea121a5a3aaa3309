//! A Yjs document that the gateway has compacted once, and that has an update behind the merger.

use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;

use crate::{Node, PATIENCE, eventually};

/// How the y-websocket messages begin.
const SYNC_REQUEST: [u8; 2] = [0, 0];
const SYNC_REPLY: [u8; 2] = [0, 1];
const UPDATE: [u8; 2] = [0, 2];
const SAVED: u8 = 102;

/// What three authors insert. The first two together exceed the threshold for a compaction.
fn insertions() -> [String; 3] {
    ["first ".repeat(7000), "second ".repeat(6000), "third".to_owned()]
}

pub(super) fn fill(node: &Node, part: &str) {
    let name = format!("{part}:document");
    let mut editor = Editor::open(node, &name).expect("the gateway opens the document");
    editor.load().expect("the gateway sends the document");
    let [first, second, third] = insertions();
    editor.insert(1, &first).expect("the gateway saves an update");
    editor.insert(2, &second).expect("the gateway saves an update");
    // The first write to a document that is known to be large starts the compaction.
    editor.load().expect("the gateway sends the document");
    editor.insert(4, "trigger").expect("the gateway saves an update");
    let mut client = node.connect();
    eventually("the document is compacted", || {
        let is_merged = client.text(&["XRANGE", &name, "-", "+"]).contains("merged");
        let locks = client.text(&["LOCK.LIST", &format!("{name}:compaction")]);
        if is_merged && locks == "[]" { Ok(()) } else { Err(format!("locks {locks}")) }
    });
    editor.insert(3, &third).expect("the gateway saves an update");
}

/// Tells which insertions a new client receives.
pub(super) fn contents(node: &Node, part: &str) -> String {
    let name = format!("{part}:document");
    let loaded = Editor::open(node, &name).and_then(|mut editor| editor.load());
    let loaded = loaded.expect("the gateway sends the document");
    let loaded = String::from_utf8_lossy(&loaded);
    format!("Yjs {name}: has insertions {:?}", insertions().map(|text| loaded.contains(&text)))
}

/// A y-websocket client.
struct Editor(BufReader<TcpStream>);

impl Editor {
    fn open(node: &Node, document: &str) -> io::Result<Self> {
        let address = node.gateway_address();
        let mut stream = node.try_stream(address)?;
        stream.set_read_timeout(Some(PATIENCE))?;
        write!(
            stream,
            "GET /v1/yjs/{document} HTTP/1.1\r\nHost: {address}\r\nConnection: Upgrade\r\n\
             Upgrade: websocket\r\nSec-WebSocket-Version: 13\r\n\
             Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n"
        )?;
        let mut stream = BufReader::new(stream);
        let mut head = String::new();
        while stream.read_line(&mut head)? > "\r\n".len() {}
        assert!(head.starts_with("HTTP/1.1 101"), "{head}");
        Ok(Self(stream))
    }

    /// Sends an empty state vector, and returns all messages up to the reply.
    fn load(&mut self) -> io::Result<Vec<u8>> {
        self.send(&[&SYNC_REQUEST[..], &with_length(&[0])].concat())?;
        self.receive_through(&SYNC_REPLY)
    }

    /// Inserts `text` into the text `body` as the first change of `author`.
    fn insert(&mut self, author: u8, text: &str) -> io::Result<()> {
        // One author with one item at clock 0: a string (4) whose parent has a name (1).
        let item = [1, 1, author, 0, 4, 1];
        let no_deletions = [0];
        let update =
            [&item[..], &with_length(b"body"), &with_length(text.as_bytes()), &no_deletions];
        self.send(&[&UPDATE[..], &with_length(&update.concat())].concat())?;
        self.send(&[SAVED, author])?;
        let received = self.receive_through(&[SAVED, author])?;
        assert_eq!(received.last(), Some(&1), "the update is refused");
        Ok(())
    }

    /// Sends one binary frame, with a mask of zeros.
    fn send(&mut self, message: &[u8]) -> io::Result<()> {
        let head = match u16::try_from(message.len()).map_err(io::Error::other)?.to_be_bytes() {
            [0, length @ ..126] => vec![0x82, 0x80 | length],
            [high, low] => vec![0x82, 0xfe, high, low],
        };
        self.0.get_mut().write_all(&[&head[..], &[0; 4], message].concat())
    }

    /// Joins the payloads of all frames, up to the end of the message that begins with `start`.
    fn receive_through(&mut self, start: &[u8]) -> io::Result<Vec<u8>> {
        let mut received = Vec::new();
        let mut message_at = 0;
        loop {
            let is_final = self.number(1)? & 0x80 != 0;
            let length = match self.number(1)? {
                126 => self.number(2)?,
                127 => self.number(8)?,
                length => length,
            };
            (&mut self.0).take(length).read_to_end(&mut received)?;
            if is_final {
                if received[message_at..].starts_with(start) {
                    return Ok(received);
                }
                message_at = received.len();
            }
        }
    }

    fn number(&mut self, length: usize) -> io::Result<u64> {
        let mut bytes = [0; 8];
        self.0.read_exact(&mut bytes[8 - length..])?;
        Ok(u64::from_be_bytes(bytes))
    }
}

/// The bytes behind their length as a variable-length integer.
fn with_length(bytes: &[u8]) -> Vec<u8> {
    let mut encoded = Vec::new();
    let mut length = bytes.len();
    while length >= 0x80 {
        encoded.push(length.to_le_bytes()[0] | 0x80);
        length >>= 7;
    }
    encoded.push(length.to_le_bytes()[0]);
    encoded.extend(bytes);
    encoded
}
