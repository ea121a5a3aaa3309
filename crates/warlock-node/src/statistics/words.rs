//! The words of a command as monitors and the slow log show them: cut, and without secrets.

use std::fmt::Display;
use std::io::Write as _;

use warlock_resp::Request;

use crate::limits::{MONITORED_LENGTH_MAX, SLOW_LOG_ARGUMENTS, SLOW_LOG_WORD};

/// The line of a monitor for a request from `source` in database `db`, without its time.
pub(crate) fn monitor_line(db: usize, source: &dyn Display, request: Request<'_>) -> Vec<u8> {
    let mut line = format!("[{db} {source}]").into_bytes();
    let secrets = first_secret(request);
    for (index, word) in request.args().enumerate() {
        let word = if index >= secrets { b"(redacted)" } else { word };
        let room = MONITORED_LENGTH_MAX.saturating_sub(line.len());
        line.extend_from_slice(b" \"");
        word.iter().take(room).for_each(|byte| escape(*byte, &mut line));
        if word.len() >= room {
            line.extend_from_slice(b"...\"");
            break;
        }
        line.push(b'"');
    }
    line
}

/// What the slow log keeps of a request: as much as Redis keeps, and no secrets.
pub(crate) fn slow_words(request: Request<'_>) -> Vec<Vec<u8>> {
    let secrets = first_secret(request);
    let is_cut = request.len() > SLOW_LOG_ARGUMENTS;
    let kept = if is_cut { SLOW_LOG_ARGUMENTS - 1 } else { request.len() };
    let shown = request.args().take(kept).enumerate().map(|(index, word)| {
        if index >= secrets {
            return b"(redacted)".to_vec();
        }
        let mut shown = word[..word.len().min(SLOW_LOG_WORD)].to_vec();
        if word.len() > SLOW_LOG_WORD {
            let more = format!("... ({} more bytes)", word.len() - SLOW_LOG_WORD);
            shown.extend_from_slice(more.as_bytes());
        }
        shown
    });
    let mut words: Vec<Vec<u8>> = shown.collect();
    if is_cut {
        words.push(format!("... ({} more arguments)", request.len() - kept).into_bytes());
    }
    words
}

/// The parameters of Redis and Valkey whose values are secret, whether Warlock has them or not.
const SECRET_PARAMETERS: &[&[u8]] = &[
    b"requirepass",
    b"masterauth",
    b"masteruser",
    b"primaryauth",
    b"primaryuser",
    b"tls-key-file-pass",
    b"tls-client-key-file-pass",
];

/// The index of the first argument that may be a password.
pub(crate) fn first_secret(request: Request<'_>) -> usize {
    let behind = |secrets: &[&[u8]]| {
        let is_one = |word: &[u8]| secrets.iter().any(|secret| word.eq_ignore_ascii_case(secret));
        request.args().position(is_one).map_or(usize::MAX, |index| index + 1)
    };
    match request.name() {
        name if name.eq_ignore_ascii_case(b"auth") => 1,
        name if name.eq_ignore_ascii_case(b"hello") => {
            behind(&[b"auth", b"bearer", b"issue", b"find", b"end"])
        }
        name if name.eq_ignore_ascii_case(b"acl") => behind(&[b"setuser", b"dryrun"]),
        name if name.eq_ignore_ascii_case(b"warlock") => behind(&[b"init", b"join", b"token"]),
        name if name.eq_ignore_ascii_case(b"config") => behind(SECRET_PARAMETERS),
        name if name.eq_ignore_ascii_case(b"migrate") => behind(&[b"auth", b"auth2"]),
        _ => usize::MAX,
    }
}

fn escape(byte: u8, line: &mut Vec<u8>) {
    match byte {
        b'\\' | b'"' => line.extend_from_slice(&[b'\\', byte]),
        b'\n' => line.extend_from_slice(b"\\n"),
        b'\r' => line.extend_from_slice(b"\\r"),
        b'\t' => line.extend_from_slice(b"\\t"),
        0x07 => line.extend_from_slice(b"\\a"),
        0x08 => line.extend_from_slice(b"\\b"),
        b' '..=b'~' => line.push(byte),
        _ => write!(line, "\\x{byte:02x}").expect("memory takes every byte"),
    }
}
