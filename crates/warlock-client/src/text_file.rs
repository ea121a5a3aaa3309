//! Reads a file that a person may have edited: settings, users, tokens, keys and credentials.
//!
//! Each error completes a sentence about the file, and quotes nothing of it.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use encoding_rs_io::DecodeReaderBytesBuilder;

/// The bytes of `source`, without a byte order mark. UTF-16 that has one becomes UTF-8.
///
/// # Errors
/// The source cannot be read, or the result has more than `bytes_max`.
pub fn decode(source: impl Read, bytes_max: usize) -> io::Result<Vec<u8>> {
    let decoder = DecodeReaderBytesBuilder::new().utf8_passthru(true).strip_bom(true).build(source);
    let mut bytes = Vec::new();
    if decoder.take(bytes_max as u64 + 1).read_to_end(&mut bytes)? > bytes_max {
        let message = format!("it is longer than {bytes_max} bytes");
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, message));
    }
    Ok(bytes)
}

/// The text of `source`, with Unix line ends. Bytes that are not UTF-8 stay as they are, because
/// Redis permits them in its files.
///
/// # Errors
/// As for [`decode`], or the source is binary.
pub fn read_from(source: impl Read, bytes_max: usize) -> io::Result<Vec<u8>> {
    let bytes = decode(source, bytes_max)?;
    if bytes.contains(&0) { Err(not_text()) } else { Ok(with_unix_lines(&bytes)) }
}

/// Reads the text of a file with [`read_from`].
///
/// # Errors
/// As for [`read_from`].
pub fn read(path: &Path, bytes_max: usize) -> io::Result<Vec<u8>> {
    read_from(File::open(path)?, bytes_max)
}

/// Reads a file like [`read`], and requires valid Unicode.
///
/// # Errors
/// As for [`read`], or the file is not valid Unicode.
pub fn read_string(path: &Path, bytes_max: usize) -> io::Result<String> {
    String::from_utf8(read(path, bytes_max)?).map_err(|_| not_text())
}

/// Turns each line end into `\n`. Also drops a byte order mark at the start of any line, which
/// remains when files are concatenated.
pub(crate) fn with_unix_lines(text: &[u8]) -> Vec<u8> {
    let lines = text.split(|byte| *byte == b'\n').map(|line| line.trim_suffix(b"\r"));
    let lines = lines.flat_map(|line| line.split(|byte| *byte == b'\r'));
    Vec::from_iter(lines.map(|line| line.trim_prefix("\u{feff}".as_bytes()))).join(&b'\n')
}

fn not_text() -> io::Error {
    let message = "it is not text: save it as UTF-8, and a certificate or key as PEM";
    io::Error::new(io::ErrorKind::InvalidData, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_that_are_not_utf_8_stay_and_lines_keep_their_numbers() {
        let text = read_from(&b"\xef\xbb\xbfa\xe9\r\n\rb\n\xef\xbb\xbfc"[..], 11).unwrap();
        assert_eq!(text, b"a\xe9\n\nb\nc");
        assert_eq!(read_from(&b"abc"[..], 2).unwrap_err().kind(), io::ErrorKind::FileTooLarge);
    }
}
