//! Queries that work on both the source and the cluster.

use warlock_resp::Value;

use super::connection::{Requests, bytes, items, parse};
use super::limits::PAGE_KEYS;
use crate::output::failure::Failure;

/// The source or the cluster.
pub(crate) trait Endpoint {
    /// Returns a reply for each request. The requests may be executed more than once.
    fn exchange(&mut self, requests: &Requests) -> Result<Vec<Value>, Failure>;

    /// Like [`exchange`](Self::exchange), within a database.
    fn read(&mut self, database: u64, requests: &Requests) -> Result<Vec<Value>, Failure> {
        let mut all = Requests::default();
        all.select(database);
        all.append(requests);
        let mut replies = self.exchange(&all)?;
        // Servers that have only one database may refuse to select even that.
        if let (Value::Error(text), 1..) = (replies.remove(0), database) {
            return Err(super::refusal("SELECT", &text));
        }
        Ok(replies)
    }

    /// The reply to one command.
    fn call(&mut self, words: &[&[u8]]) -> Result<Value, Failure> {
        Ok(self.exchange(&Requests::of(words))?.remove(0))
    }

    /// Names and values of a section of `INFO`.
    fn info(&mut self, section: &str) -> Result<Vec<(String, String)>, Failure> {
        let reply = self.call(&[b"INFO", section.as_bytes()])?;
        if let Value::Error(text) = &reply {
            return Err(super::refusal("INFO", text));
        }
        let text = String::from_utf8_lossy(bytes(&reply));
        let pairs = text.lines().filter_map(|line| line.split_once(':'));
        Ok(pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect())
    }

    /// The databases that hold keys, and how many. The first is always among them: a proxy may
    /// have keys and count none.
    fn databases(&mut self) -> Result<Vec<(u64, u64)>, Failure> {
        let database = |(name, value): &(String, String)| {
            let keys = value.strip_prefix("keys=")?.split(',').next()?.parse().ok()?;
            Some((name.strip_prefix("db")?.parse().ok()?, keys))
        };
        let mut databases: Vec<_> = self.info("keyspace")?.iter().filter_map(database).collect();
        if databases.iter().all(|(database, _)| *database != 0) {
            databases.insert(0, (0, 0));
        }
        Ok(databases)
    }

    /// The number of keys in all databases.
    fn keys(&mut self) -> Result<u64, Failure> {
        Ok(self.databases()?.iter().map(|(_, keys)| keys).sum())
    }

    /// The next keys of a database. The cursor is 0 at the beginning, and again at the end.
    fn page(&mut self, database: u64, cursor: &mut u64) -> Result<Vec<Vec<u8>>, Failure> {
        let from = cursor.to_string();
        let scan = Requests::of(&[b"SCAN", from.as_bytes(), b"COUNT", PAGE_KEYS.as_bytes()]);
        let reply = self.read(database, &scan)?.remove(0);
        if let [next, keys] = items(&reply)
            && let Some(next) = parse(bytes(next))
        {
            *cursor = next;
            return Ok(items(keys).iter().map(|key| bytes(key).to_vec()).collect());
        }
        Err(super::refusal("SCAN", &String::from_utf8_lossy(bytes(&reply))))
    }

    /// Milliseconds by which its clock is ahead of that of this machine, if it answers `TIME`.
    fn clock_ahead_ms(&mut self) -> Result<Option<i64>, Failure> {
        let before = super::now_ms();
        let reply = self.call(&[b"TIME"])?;
        let here = before.midpoint(super::now_ms()).cast_signed();
        let [seconds, micros] = items(&reply) else { return Ok(None) };
        let time = parse::<u32>(bytes(seconds)).zip(parse::<u32>(bytes(micros)));
        Ok(time
            .map(|(seconds, micros)| i64::from(seconds) * 1000 + i64::from(micros) / 1000 - here))
    }
}
