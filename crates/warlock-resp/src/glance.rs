//! A quick look at requests that are about to be parsed.

use core::iter;

use crate::parser::take_number;

/// The first three words of each simple request in `input`. Only a hint, for prefetching.
pub fn glance(mut input: &[u8]) -> impl Iterator<Item = [&[u8]; 3]> + Clone {
    iter::from_fn(move || {
        let count = take_number(&mut input, b'*').filter(|count| *count <= GLANCED_ARGUMENTS)?;
        let mut first = [&[][..]; 3];
        for index in 0..count {
            let length = take_number(&mut input, b'$')?;
            let (argument, rest) = input.split_at_checked(length)?;
            input = rest.get(2..)?;
            if let Some(place) = first.get_mut(index) {
                *place = argument;
            }
        }
        Some(first)
    })
}

/// More arguments than that are too many to pass over.
const GLANCED_ARGUMENTS: usize = 8;

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;

    #[test]
    fn it_sees_what_stands_there_in_the_usual_form() {
        let input = b"*2\r\n$3\r\nGET\r\n$1\r\nk\r\n*1\r\n$4\r\nPING\r\n\
            *4\r\n$3\r\nSET\r\n$2\r\nab\r\n$0\r\n\r\n$2\r\nNX\r\n*2\r\n$3\r\nGET\r\n$9\r\ncut";
        let seen: Vec<_> = glance(input).collect();
        assert_eq!(seen, [[&b"GET"[..], b"k", b""], [b"PING", b"", b""], [b"SET", b"ab", b""]]);
        for end in 0..input.len() {
            assert!(glance(&input[..end]).count() <= 3);
        }
    }

    #[test]
    fn it_stops_at_anything_else() {
        let long = b"*9\r\n$4\r\nMGET\r\n$1\r\na\r\n";
        let odd = [b"GET k\r\n", &b"*-1\r\n"[..], b"*1\r\n:3\r\n", b"\r\n", b"", long];
        for input in odd {
            assert_eq!(glance(input).count(), 0, "{}", input.escape_ascii());
        }
    }
}
