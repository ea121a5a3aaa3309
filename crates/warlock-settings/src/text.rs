//! Reads a file of settings as editors save it: with a byte order mark, in UTF-16, with any line
//! ends.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;

/// The longest file, in bytes. The redis.conf that Redis ships has 120,000.
pub(crate) const FILE_LENGTH_MAX: usize = 4 << 20;

/// The text of a file. Bytes that are no text become [`char::REPLACEMENT_CHARACTER`].
pub(crate) fn read(path: &Path) -> io::Result<Text> {
    let mut bytes = Vec::new();
    File::open(path)?.take(FILE_LENGTH_MAX as u64 + 1).read_to_end(&mut bytes)?;
    if bytes.starts_with(b"REDIS0") || bytes.starts_with(b"VALKEY0") {
        return Err(io::Error::other("it holds data of Redis, for `warlock-admin import`"));
    }
    if bytes.len() > FILE_LENGTH_MAX {
        return Err(io::Error::other("it is longer than 4 MiB"));
    }
    Ok(Text::decode(&bytes))
}

pub(crate) struct Text {
    pub text: String,
    /// Some bytes were replaced.
    pub is_damaged: bool,
}

impl Text {
    fn decode(bytes: &[u8]) -> Self {
        let wide = |bytes: &[u8], unit: fn([u8; 2]) -> u16| {
            let units: Vec<u16> = bytes.as_chunks().0.iter().copied().map(unit).collect();
            (String::from_utf16_lossy(&units), String::from_utf16(&units).is_err())
        };
        let (text, is_damaged) = match bytes {
            [0xff, 0xfe, rest @ ..] => wide(rest, u16::from_le_bytes),
            [0xfe, 0xff, rest @ ..] => wide(rest, u16::from_be_bytes),
            [0xef, 0xbb, 0xbf, rest @ ..] | rest => {
                (String::from_utf8_lossy(rest).into_owned(), str::from_utf8(rest).is_err())
            }
        };
        Self { text: text.replace("\r\n", "\n").replace('\r', "\n"), is_damaged }
    }
}
