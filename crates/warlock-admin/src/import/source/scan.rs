//! Reads a server key by key, where it cannot or must not send a copy.

use warlock_rdb::{Event, read_dump};
use warlock_resp::Value;

use super::Source;
use crate::import::connection::{Requests, bytes};
use crate::import::endpoint::Endpoint;
use crate::import::load::Loader;
use crate::import::{libraries, now_ms, refusal};
use crate::output::failure::Failure;

/// The number of writes since the last save of a server, and which save that was.
pub(in crate::import) struct WriteCount {
    writes: String,
    save: Vec<String>,
}

impl WriteCount {
    /// `None` if the server does not count them.
    pub(in crate::import) fn of(source: &mut Source) -> Option<Self> {
        let info = [source.info("server").ok()?, source.info("persistence").ok()?].concat();
        let field = |name: &str| info.iter().find(|it| it.0 == name).map(|it| it.1.clone());
        let save = ["run_id", "rdb_last_save_time", "rdb_saves"].into_iter().filter_map(field);
        let writes = field("rdb_changes_since_last_save")?;
        field("warlock_version").is_none().then(|| Self { writes, save: save.collect() })
    }

    /// Whether the server has been written to since then. `None` if a save has reset the count.
    pub(in crate::import) fn has_grown(&self, source: &mut Source) -> Option<bool> {
        Self::of(source).filter(|now| now.save == self.save).map(|now| now.writes != self.writes)
    }
}

/// Reads libraries and keys, for a cluster whose clock is `ahead_ms` ahead of this machine's.
pub(in crate::import) fn scan(
    source: &mut Source,
    ahead_ms: i64,
    loader: &mut Loader<'_>,
) -> Result<(), Failure> {
    match libraries::list(source)? {
        Ok(codes) => codes.values().try_for_each(|code| loader.visit(Event::Library(code)))?,
        Err(reason) => loader.miss_libraries(&reason),
    }
    // A time to live moves the deadline by the time in transit. Redis 7 also tells the date.
    let probe = source.call(&[b"PEXPIRETIME", b""]).unwrap_or(Value::Null);
    let has_dates = matches!(probe, Value::Integer(_)) || bytes(&probe).starts_with(b"MOVED");
    for (database, _) in source.databases()? {
        let mut cursor = 0;
        loop {
            let (keys, mut requests) = (source.page(database, &mut cursor)?, Requests::default());
            for key in &keys {
                requests.push(&[b"DUMP", key]);
                requests.push(&[if has_dates { &b"PEXPIRETIME"[..] } else { b"PTTL" }, key]);
            }
            let replies = source.read(database, &requests)?;
            let since_ms = if has_dates { 0 } else { now_ms().cast_signed() + ahead_ms };
            for (key, replies) in keys.iter().zip(replies.as_chunks::<2>().0) {
                load(database, key, replies, since_ms, loader)?;
            }
            if cursor == 0 {
                break;
            }
        }
    }
    Ok(())
}

/// Loads a key from its payload and its deadline, which counts from `since_ms`.
fn load(
    database: u64,
    key: &[u8],
    replies: &[Value],
    since_ms: i64,
    loader: &mut Loader<'_>,
) -> Result<(), Failure> {
    match replies {
        [Value::Null, _] | [_, Value::Integer(-2)] => Ok(()),
        [Value::Bulk(payload), Value::Integer(ms)] => {
            let deadline_ms = (*ms >= 0).then(|| since_ms.saturating_add(*ms).cast_unsigned());
            loader.visit(Event::Key { database, key, deadline_ms })?;
            read_dump(payload, &mut |event| loader.visit(event))
        }
        _ => {
            let error = replies.iter().find(|reply| matches!(reply, Value::Error(_)));
            let text = String::from_utf8_lossy(error.map(bytes).unwrap_or_default());
            Err(refusal("reading a key", &text))
        }
    }
}
