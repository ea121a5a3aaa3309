//! Prepares a cluster that has keys for the commands of a file.
//!
//! `INCR` or `RPUSH` would build on what the cluster holds under the same name. Every key that a
//! command names is therefore deleted before anything is loaded. The cluster says which words are
//! keys.

use crate::import::connection::{Requests, bytes, items, parse};
use crate::import::endpoint::Endpoint;
use crate::import::files::Files;
use crate::import::limits::{BATCH_COMMANDS, BATCH_LENGTH, DATABASES};
use crate::import::writer::{Purpose, Writer};
use crate::output::failure::Failure;

/// Commands whose keys are still to be asked for.
#[derive(Default)]
struct Batch {
    requests: Requests,
    databases: Vec<u64>,
}

/// Deletes the keys that the commands of `files` name.
pub(in crate::import) fn clear_named_keys(
    files: &Files,
    writer: &mut Writer,
) -> Result<(), Failure> {
    let mut batch = Batch::default();
    files.read_commands(|database, unit| {
        for words in unit {
            let words: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
            match words[..] {
                [b"SELECT", number] => *database = parse(number).unwrap_or(*database),
                [b"MOVE", key, other] => {
                    delete(writer, Some(*database), key);
                    delete(writer, parse(other), key);
                }
                [b"COPY", from, to, ref options @ ..] => {
                    let other = options.windows(2).rfind(|it| it[0].eq_ignore_ascii_case(b"DB"));
                    delete(writer, Some(*database), from);
                    delete(writer, other.map_or(Some(*database), |it| parse(it[1])), to);
                }
                _ => batch.add(writer, *database, &words),
            }
            if batch.requests.length() >= BATCH_LENGTH
                || batch.databases.len() >= BATCH_COMMANDS
                || writer.fills(1)
            {
                std::mem::take(&mut batch).clear(writer)?;
            }
        }
        Ok(())
    })?;
    batch.clear(writer)
}

impl Batch {
    fn add(&mut self, writer: &Writer, database: u64, words: &[&[u8]]) {
        let request = Requests::of(&[&[&b"COMMAND"[..], b"GETKEYS"][..], words].concat());
        // A longer one is reported when it is replayed.
        if request.length() <= writer.request_length_max {
            self.requests.append(&request);
            self.databases.push(database);
        }
    }

    fn clear(self, writer: &mut Writer) -> Result<(), Failure> {
        let replies = writer.cluster.exchange(&self.requests)?;
        for (database, keys) in self.databases.into_iter().zip(&replies) {
            items(keys).iter().for_each(|key| delete(writer, Some(database), bytes(key)));
        }
        writer.flush()
    }
}

fn delete(writer: &mut Writer, database: Option<u64>, key: &[u8]) {
    if let Some(database) = database.filter(|database| *database < DATABASES.into()) {
        writer.push(database, Purpose::Write, [b"DEL", key].into_iter());
    }
}
