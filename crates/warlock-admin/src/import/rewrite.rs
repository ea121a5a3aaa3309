//! Turns the elements of a decoded value into the commands that recreate them.
//!
//! Values are not sent with `RESTORE`, which needs them in one request. Streams are rewritten as
//! in the append-only file of Redis: a deleted entry is no longer pending, and consumers count as
//! seen at the time of the import.

use warlock_rdb::{Event, Score};

/// A command without its key.
pub(super) enum Piece<'a> {
    /// The arguments for one element, and a command that accepts any number of them.
    Element(&'static str, &'a [&'a [u8]]),
    /// A whole command: the arguments before the key, and those after it.
    Command(&'static [&'static str], &'a [&'a [u8]]),
}

/// Passes the pieces for `event` to `emit`. Only the elements of collections have any.
pub(super) fn rewrite(event: &Event<'_>, mut emit: impl FnMut(Piece<'_>)) {
    #[expect(clippy::wildcard_enum_match_arm, reason = "the loader handles the other events")]
    match *event {
        Event::ListElement(element) => emit(Piece::Element("RPUSH", &[element])),
        Event::SetMember(member) => emit(Piece::Element("SADD", &[member])),
        Event::ScoredMember { member, score: Score::Text(score) } => {
            emit(Piece::Element("ZADD", &[score, member]));
        }
        Event::ScoredMember { member, score: Score::Binary(score) } => {
            emit(Piece::Element("ZADD", &[format!("{score:?}").as_bytes(), member]));
        }
        Event::HashField { field, value, deadline_ms } => {
            emit(Piece::Element("HSET", &[field, value]));
            if let Some(ms) = deadline_ms {
                emit(Piece::Command(&["HPEXPIREAT"], &[&text(ms), b"FIELDS", b"1", field]));
            }
        }
        Event::StreamEntry { id, fields } => {
            emit(Piece::Command(&["XADD"], &[&[&text(id)[..]], fields].concat()));
        }
        Event::StreamHead(head) => {
            if head.length == 0 {
                // No other command creates a stream without counting an entry as added.
                emit(Piece::Command(&["XGROUP", "CREATE"], &[b"new", b"0", b"MKSTREAM"]));
                emit(Piece::Command(&["XGROUP", "DESTROY"], &[b"new"]));
            }
            let (added, deleted) = (text(head.entries_added), text(head.max_deleted));
            let last = &text(head.last);
            emit(Piece::Command(
                &["XSETID"],
                &[last, b"ENTRIESADDED", &added, b"MAXDELETEDID", &deleted],
            ));
        }
        Event::Group { name, last_delivered, entries_read } => {
            let (id, read) =
                (text(last_delivered), text(entries_read.map_or(-1, u64::cast_signed)));
            emit(Piece::Command(&["XGROUP", "CREATE"], &[name, &id, b"ENTRIESREAD", &read]));
        }
        Event::Consumer { group, name, .. } => {
            emit(Piece::Command(&["XGROUP", "CREATECONSUMER"], &[group, name]));
        }
        Event::Pending { group, consumer, id, delivered_ms, count } => {
            let (id, ms, count) = (text(id), text(delivered_ms), text(count));
            let options: [&[u8]; 6] = [b"TIME", &ms, b"RETRYCOUNT", &count, b"JUSTID", b"FORCE"];
            emit(Piece::Command(
                &["XCLAIM"],
                &[&[group, consumer, b"0", &id], &options[..]].concat(),
            ));
        }
        _ => {}
    }
}

fn text(value: impl ToString) -> Vec<u8> {
    value.to_string().into_bytes()
}

#[cfg(test)]
mod tests {
    use warlock_rdb::Error;

    use super::{Piece, rewrite};

    fn commands(value: &[u8]) -> String {
        let (payload, mut text) = ([value, &[0; 10]].concat(), String::new());
        let mut show = |piece: Piece<'_>| {
            let (name, arguments) = match piece {
                Piece::Element(name, arguments) => (name.to_owned(), arguments),
                Piece::Command(name, arguments) => (name.join(" "), arguments),
            };
            text += &format!("{name} {}; ", arguments.join(&b' ').escape_ascii());
        };
        let result = warlock_rdb::read_dump::<Error>(&payload, &mut |event| {
            rewrite(&event, &mut show);
            Ok(())
        });
        result.map(|()| text).unwrap()
    }

    #[test]
    fn values_become_the_commands_that_recreate_them() {
        assert_eq!(commands(b"\x03\x02\x01m\x031.5\x01n\xff"), "ZADD 1.5 m; ZADD -inf n; ");
        assert_eq!(
            commands(b"\x18\x64\0\0\0\0\0\0\0\x02\x03\x01f\x01v\0\x01g\x01w"),
            "HSET f v; HPEXPIREAT 102 FIELDS 1 f; HSET g w; "
        );
        let stream = b"\x0f\x01\x10\0\0\0\0\0\0\0\x05\0\0\0\0\0\0\0\0\x1d......\x01\x01\0\x01\x01\
            \x01\x81f\x02\0\x01\x02\x01\x01\x01\0\x01\x81v\x02\x04\x01\xff\
            \x01\x06\0\x01\x01g\x06\0\0\0";
        assert_eq!(
            commands(stream),
            "XADD 6-0 f v; XSETID 6-0 ENTRIESADDED 1 MAXDELETEDID 0-0; \
             XGROUP CREATE g 6-0 ENTRIESREAD -1; "
        );
    }
}
