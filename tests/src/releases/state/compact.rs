//! Values in each compact form: at its limit, and just past it.

use super::{DATE, Kinds};
use crate::Client;

/// A command, the name of its key, the words for member `#`, and the most members of the form.
const FORMS: [(&str, &str, &str, usize); 6] = [
    ("HSET", "hash", "element-# #", 128),
    ("SADD", "set", "element-#", 128),
    ("ZADD", "sorted", "#.5 element-#", 128),
    ("SADD", "integers-2", "#", 512),
    ("SADD", "integers-4", "-#00000", 512),
    ("SADD", "integers-8", "#0000000000", 512),
];

/// The lists of field names that a stream shares between its entries.
const STREAM_LISTS: usize = 16;

pub(super) fn fill(client: &mut Client, part: &str, kinds: Kinds) {
    let mut commands = Vec::new();
    for (command, name, member, limit) in FORMS {
        for (form, count) in [("compact", limit), ("outgrown", limit + 1)] {
            commands.push(format!("{command} {part}:{form}:{name} {}", members(member, count)));
        }
    }
    for id in 1..=2 * (STREAM_LISTS + 1) {
        let list = id % (STREAM_LISTS + 1);
        commands.push(format!("XADD {part}:compact:stream {}-{id} a 1 f{list} 2", 1_u64 << id));
    }
    for (form, count) in [("compact", 8), ("outgrown", 64)].into_iter().filter(|_| kinds.is_native)
    {
        let (key, fields) = (format!("{part}:{form}:expiring"), members("element-#", count));
        commands.push(format!("HSET {key} a lasting {}", members("element-# #", count)));
        commands.push(format!("HEXPIREAT {key} {DATE} FIELDS {count} {fields}"));
    }
    for command in commands {
        client.ok(&Vec::from_iter(command.split(' ')));
    }
}

fn members(words: &str, count: usize) -> String {
    Vec::from_iter((1..=count).map(|number| words.replace('#', &number.to_string()))).join(" ")
}
