//! The keys that an operation concerns.

/// One key, or those from `key` up to `end`. An `end` of one zero byte means all that follow.
#[derive(Clone, Copy, Debug)]
pub struct Span<'a> {
    pub key: &'a [u8],
    pub end: Option<&'a [u8]>,
}

impl<'a> Span<'a> {
    pub const fn one(key: &'a [u8]) -> Self {
        Self { key, end: None }
    }

    pub(super) fn contains(self, key: &[u8]) -> bool {
        match self.end {
            None => key == self.key,
            Some([0]) => key >= self.key,
            Some(end) => key >= self.key && key < end,
        }
    }

    /// The longest prefix that all its keys have, unless it has at most one key.
    pub fn prefix(self) -> Option<&'a [u8]> {
        let (key, end) = (self.key, self.end?);
        let common = key.iter().zip(end).take_while(|(one, other)| one == other).count();
        let certain = match (&key[common..], &end[common..]) {
            _ if end == [0] => 0,
            _ if end <= key => return None,
            ([], [0]) => return None,
            ([last, ..], [next]) if *next == last + 1 => common + 1,
            _ => return Some(&key[..common]),
        };
        // No byte follows 0xff, so the keys cannot leave a run of those.
        let run = key[certain..].iter().take_while(|byte| **byte == u8::MAX).count();
        Some(&key[..certain + run])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_key_of_a_span_has_its_prefix() {
        let mut keys = vec![Vec::new()];
        for shorter in 0..21 {
            keys.extend([0, 1, 2, u8::MAX].map(|byte| [&keys[shorter][..], &[byte]].concat()));
        }
        for (key, end) in keys[1..].iter().flat_map(|key| keys.iter().map(move |end| (key, end))) {
            let span = Span { key, end: Some(end) };
            for inside in keys.iter().filter(|it| span.contains(it)) {
                assert!(
                    span.prefix().map_or(inside == key, |it| inside.starts_with(it)),
                    "{span:?}"
                );
            }
        }
        assert_eq!(Span { key: b"/app/m", end: Some(b"/app0") }.prefix(), Some(&b"/app/"[..]));
    }
}
