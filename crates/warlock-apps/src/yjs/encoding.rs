//! Numbers, strings and values as lib0, the encoding library of Yjs, writes them.

use serde::de::IgnoredAny;

use crate::limits::VALUE_DEPTH_MAX;

/// What is wrong with some bytes.
pub(super) type Fault = &'static str;

const CUT_SHORT: Fault = "it is cut short";

/// The first byte of a value that is an object.
pub(super) const OBJECT: u8 = 118;

/// The bytes that are not read yet. It allocates nothing for a length that they claim.
#[derive(Clone, Copy)]
pub(super) struct Reader<'a>(pub(super) &'a [u8]);

impl<'a> Reader<'a> {
    pub(super) fn byte(&mut self) -> Result<u8, Fault> {
        self.0.split_off_first().copied().ok_or(CUT_SHORT)
    }

    /// JavaScript takes no number of more than 53 bits.
    pub(super) fn number(&mut self) -> Result<u64, Fault> {
        let digits = self.digits()?.iter().rev();
        let number = digits.fold(0, |high, digit| (high << 7) | u64::from(digit & 0x7f));
        if number < 1 << 53 { Ok(number) } else { Err("a number is too large") }
    }

    /// A clock, or a count of changes.
    pub(super) fn clock(&mut self) -> Result<u32, Fault> {
        self.number()?.try_into().map_err(|_| "a clock is too large")
    }

    pub(super) fn bytes(&mut self) -> Result<&'a [u8], Fault> {
        let length = self.number()?;
        self.take(length.try_into().unwrap_or(usize::MAX))
    }

    pub(super) fn text(&mut self) -> Result<&'a str, Fault> {
        str::from_utf8(self.bytes()?).map_err(|_| "a string is not UTF-8")
    }

    pub(super) fn json(&mut self) -> Result<&'a str, Fault> {
        checked_json(self.text()?)
    }

    /// Moves over a value of any type.
    pub(super) fn skip_value(&mut self) -> Result<(), Fault> {
        // Of each open aggregate: the values that are left, and whether they have names.
        let mut open: Vec<(u64, bool)> = Vec::new();
        loop {
            match self.byte()? {
                // true, false, null and undefined
                120 | 121 | 126 | 127 => {}
                125 => _ = self.digits()?,
                124 => _ = self.take(4)?,
                122 | 123 => _ = self.take(8)?,
                119 => _ = self.text()?,
                116 => _ = self.bytes()?,
                117 | OBJECT if open.len() == VALUE_DEPTH_MAX => return Err("a value is too deep"),
                kind @ (117 | OBJECT) => open.push((self.number()?, kind == OBJECT)),
                _ => return Err("a value has an unknown type"),
            }
            while open.pop_if(|(left, _)| *left == 0).is_some() {}
            let Some((left, has_names)) = open.last_mut() else { return Ok(()) };
            *left -= 1;
            if *has_names {
                self.text()?;
            }
        }
    }

    /// The bytes that it has read since it was `earlier`.
    pub(super) fn since(self, earlier: Self) -> &'a [u8] {
        &earlier.0[..earlier.0.len() - self.0.len()]
    }

    pub(super) const fn finish(self) -> Result<(), Fault> {
        if self.0.is_empty() { Ok(()) } else { Err("bytes follow its end") }
    }

    /// The bytes of a number. All but the last have their highest bit set.
    fn digits(&mut self) -> Result<&'a [u8], Fault> {
        let last = self.0.iter().take(8).position(|byte| *byte < 0x80);
        self.take(last.ok_or("a number is cut short or too large")? + 1)
    }

    fn take(&mut self, length: usize) -> Result<&'a [u8], Fault> {
        self.0.split_off(..length).ok_or(CUT_SHORT)
    }
}

/// Like `JSON.parse`, it takes any depth, and an escape for half of a surrogate pair.
pub(super) fn checked_json(text: &str) -> Result<&str, Fault> {
    serde_json::from_str::<IgnoredAny>(text).map(|_| text).map_err(|_| "a string is not JSON")
}

pub(super) fn write_number(number: impl Into<u64>, out: &mut Vec<u8>) {
    let mut number = number.into();
    while number >= 0x80 {
        out.push(number.to_le_bytes()[0] | 0x80);
        number >>= 7;
    }
    out.push(number.to_le_bytes()[0]);
}

pub(super) fn write_count(count: usize, out: &mut Vec<u8>) {
    write_number(count as u64, out);
}

pub(super) fn write_bytes(bytes: &[u8], out: &mut Vec<u8>) {
    write_count(bytes.len(), out);
    out.extend_from_slice(bytes);
}
