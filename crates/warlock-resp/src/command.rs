//! The command builder of clients.

use alloc::string::ToString;
use alloc::vec::Vec;
use core::fmt;

use crate::encode::{append_bulk, append_header};

/// The capacity of a new command. Most commands then need one allocation.
const INITIAL_BYTES: usize = 128;

/// The most bytes that a header takes, together with the line end behind a string.
const FRAMING_BYTES: usize = 25;

/// A command: a name and arguments of any bytes, which are encoded as they are added.
#[derive(Clone, PartialEq, Eq)]
pub struct Command {
    /// The number of arguments, including the name.
    count: usize,
    /// The name and the arguments as bulk strings.
    encoded: Vec<u8>,
}

impl Command {
    /// A command without arguments yet.
    #[must_use]
    pub fn new(name: impl AsRef<[u8]>) -> Self {
        Self { count: 0, encoded: Vec::with_capacity(INITIAL_BYTES) }.arg(name)
    }

    /// Adds an argument.
    #[must_use]
    pub fn arg(mut self, argument: impl AsRef<[u8]>) -> Self {
        let argument = argument.as_ref();
        self.encoded.reserve(argument.len() + FRAMING_BYTES);
        append_bulk(b'$', argument, &mut self.encoded);
        self.count += 1;
        self
    }

    /// Adds arguments in their order.
    #[must_use]
    pub fn args<A: AsRef<[u8]>>(self, arguments: impl IntoIterator<Item = A>) -> Self {
        arguments.into_iter().fold(self, Self::arg)
    }

    /// Adds the name and the arguments of another command.
    #[must_use]
    pub fn append(mut self, other: &Self) -> Self {
        self.encoded.extend_from_slice(&other.encoded);
        self.count += other.count;
        self
    }

    /// Adds a number in decimal.
    #[must_use]
    pub fn number(self, number: impl fmt::Display) -> Self {
        self.arg(number.to_string())
    }

    /// The name, as given.
    #[must_use]
    pub fn name(&self) -> &[u8] {
        split_word(&self.encoded).0
    }

    /// The name and the arguments.
    pub fn words(&self) -> impl ExactSizeIterator<Item = &[u8]> {
        let mut rest = &self.encoded[..];
        (0..self.count).map(move |_| {
            let word;
            (word, rest) = split_word(rest);
            word
        })
    }

    /// An upper bound of the bytes that [`Self::encode`] appends.
    #[must_use]
    pub const fn encoded_length_max(&self) -> usize {
        self.encoded.len() + FRAMING_BYTES
    }

    /// Appends the command as it goes over the wire.
    pub fn encode(&self, out: &mut Vec<u8>) {
        append_header(b'*', self.count, out);
        out.extend_from_slice(&self.encoded);
    }
}

/// Arguments can be secrets: only their number is shown.
impl fmt::Debug for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({} arguments)", self.name().escape_ascii(), self.count - 1)
    }
}

/// The first of the `encoded` bulk strings, and the bytes behind it.
fn split_word(encoded: &[u8]) -> (&[u8], &[u8]) {
    let digits = encoded[1..].iter().take_while(|it| it.is_ascii_digit());
    let (start, length) = digits.fold(("$\r\n".len(), 0), |(start, length), digit| {
        (start + 1, 10 * length + usize::from(digit - b'0'))
    });
    (&encoded[start..start + length], &encoded[start + length + 2..])
}
