//! Pages of keys.
//!
//! `SCAN` is the one listing that every backend has and whose work is bounded. Its `COUNT` limits
//! the keys that it looks at and not those that match, so a page takes several steps.
//!
//! A node that finds the prefix in an index returns thousands of keys in each step, whatever the
//! count. There `KEY.PREFIX` is cheap and exact, and the listing changes to it.

use std::mem;

use axum::http::Uri;
use axum::response::Response;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use serde::Serialize;
use warlock_bridge::auth::Caller;
use warlock_bridge::link::{Access, Command, Reply};
use warlock_bridge::problem::Problem;

use super::{invalid, respond_at_length};
use crate::limits::{PAGE_BYTES_MAX, PAGE_KEYS, PAGE_KEYS_MAX, SCAN_COUNT_MAX, SCAN_STEPS_MAX};
use crate::parameters::{DATABASE, Given, Kind, Parameter};
use crate::text::{Text, shown};

/// Starts a cursor that holds the last key of its page. Any other cursor is that of `SCAN`.
const AFTER: u8 = b'k';

const LIST: &[Parameter] = &[
    Parameter { name: "prefix", kind: Kind::Text, help: "Only keys that start with these bytes." },
    Parameter { name: "match", kind: Kind::Text, help: "Only keys that match this glob pattern." },
    Parameter { name: "cursor", kind: Kind::Text, help: "The `cursor` of the previous page." },
    Parameter {
        name: "limit",
        kind: Kind::Number(PAGE_KEYS_MAX as u64),
        help: "The most keys of the page. The default is 1,000.",
    },
    DATABASE,
];

/// Some keys.
#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct KeyPage {
    /// Keys of any type, sorted within the page.
    keys: Vec<Text>,
    /// Where the next page starts. Only the last page has null.
    #[cfg_attr(test, schema(required))]
    cursor: Option<String>,
}

/// Which keys are listed.
#[derive(Clone, Copy)]
enum Filter<'a> {
    Prefix(&'a [u8]),
    Pattern(&'a [u8]),
}

/// A page in the making.
#[derive(Debug)]
struct Search {
    keys: Vec<Bytes>,
    bytes: usize,
    limit: usize,
    /// `None` after the last key.
    cursor: Option<u64>,
    /// How many keys the next step looks at.
    count: usize,
    steps_left: usize,
}

routes! {
    "/v1/keys" get(list_keys) => LIST;
}

/// List keys
///
/// All pages together have every key that existed throughout.
#[cfg_attr(test, utoipa::path(get, path = "/v1/keys", tag = "keys", responses(
    (status = 200, description = "One page.", body = KeyPage),
)))]
async fn list_keys(caller: Caller, uri: Uri, body: Bytes) -> Result<Response, Problem> {
    let given = Given::parse(LIST, &uri, &body)?;
    let caller = caller.in_database(given.number(DATABASE.name));
    let filter = match (given.text("prefix"), given.text("match")) {
        (Some(_), Some(_)) => return Err(invalid("a listing has a prefix or a match, not both")),
        (None, Some(pattern)) => Filter::Pattern(pattern),
        (prefix, None) => Filter::Prefix(prefix.unwrap_or_default()),
    };
    let limit = given.number("limit").and_then(|it| usize::try_from(it).ok()).unwrap_or(PAGE_KEYS);
    let cursor = given.text("cursor").unwrap_or_default();
    let unknown = || invalid(format!("cursor {} is not that of a page", shown(cursor)));
    let page = match (cursor, filter) {
        ([], _) => scan(&caller, filter, 0, limit).await?,
        ([AFTER, last @ ..], Filter::Prefix(prefix)) => {
            let last = URL_SAFE_NO_PAD.decode(last).map_err(|_| unknown())?;
            list_in_order(&caller, prefix, Some(&last), limit).await?
        }
        _ => scan(&caller, filter, parse_cursor(cursor).ok_or_else(unknown)?, limit).await?,
    };
    respond_at_length(&caller, Access::Read, &page)
}

async fn scan(
    caller: &Caller,
    filter: Filter<'_>,
    start: u64,
    limit: usize,
) -> Result<KeyPage, Problem> {
    let pattern = match filter {
        Filter::Prefix(prefix) => pattern(prefix),
        Filter::Pattern(pattern) => pattern.to_vec(),
    };
    let mut search = Search::new(start, limit);
    let mut is_first = start == 0;
    while let Some((cursor, count)) = search.next_step() {
        let scan = Command::new("SCAN").number(cursor).arg("MATCH").arg(&pattern);
        let reply = caller.read(scan.arg("COUNT").number(count)).await?;
        let (next, found) = parse_step(reply).ok_or_else(|| Problem::unexpected("SCAN"))?;
        // The user may lack the right to the other listing, and a backing Redis lacks the command.
        if mem::take(&mut is_first)
            && found.len() > limit
            && let Filter::Prefix(prefix) = filter
            && let Ok(page) = list_in_order(caller, prefix, None, limit).await
        {
            return Ok(page);
        }
        search.take(next, found);
    }
    let Search { mut keys, cursor, .. } = search;
    keys.sort_unstable();
    keys.dedup();
    let keys = keys.iter().map(|key| Text::new(key)).collect();
    Ok(KeyPage { keys, cursor: cursor.map(|it| it.to_string()) })
}

async fn list_in_order(
    caller: &Caller,
    prefix: &[u8],
    last: Option<&[u8]>,
    limit: usize,
) -> Result<KeyPage, Problem> {
    let command = Command::new("KEY.PREFIX").arg(prefix).args(last.map(|_| "AFTER")).args(last);
    let reply = caller.read(command.arg("LIMIT").number(limit + 1)).await?;
    let keys = parse_keys(reply).ok_or_else(|| Problem::unexpected("KEY.PREFIX"))?;
    let cursor = (keys.len() > limit)
        .then(|| format!("{}{}", char::from(AFTER), URL_SAFE_NO_PAD.encode(&keys[limit - 1])));
    Ok(KeyPage { keys: keys.iter().take(limit).map(|key| Text::new(key)).collect(), cursor })
}

impl Search {
    fn new(cursor: u64, limit: usize) -> Self {
        let (cursor, count) = (Some(cursor), limit.min(SCAN_COUNT_MAX));
        Self { keys: Vec::new(), bytes: 0, limit, cursor, count, steps_left: SCAN_STEPS_MAX }
    }

    /// Takes the result of a step. If the page has no room for it, a shorter step is tried.
    fn take(&mut self, next: u64, found: Vec<Bytes>) {
        self.steps_left -= 1;
        let length = found.len();
        // The shortest step of a backing Redis can return several keys, and cannot be divided.
        if length <= self.room() || (self.count == 1 && self.keys.is_empty()) {
            self.cursor = Some(next).filter(|it| *it != 0);
            self.bytes += found.iter().map(Bytes::len).sum::<usize>();
            self.keys.extend(found);
        } else if self.count == 1 {
            self.steps_left = 0;
        }
        let fitting = (self.count * self.room()).checked_div(length).unwrap_or(usize::MAX);
        self.count = fitting.clamp(1, SCAN_COUNT_MAX.min(4 * self.count));
    }

    /// The cursor and the count of the next step, unless the page is complete.
    fn next_step(&self) -> Option<(u64, usize)> {
        let is_open = self.room() > 0 && self.bytes < PAGE_BYTES_MAX && self.steps_left > 0;
        self.cursor.filter(|_| is_open).map(|cursor| (cursor, self.count))
    }

    fn room(&self) -> usize {
        self.limit.saturating_sub(self.keys.len())
    }
}

/// The glob of all keys with a prefix.
fn pattern(prefix: &[u8]) -> Vec<u8> {
    let escaped = |byte: &u8| br"*?[]\".contains(byte).then_some(b'\\').into_iter().chain([*byte]);
    prefix.iter().flat_map(escaped).chain(*b"*").collect()
}

fn parse_cursor(text: &[u8]) -> Option<u64> {
    str::from_utf8(text).ok()?.parse().ok()
}

fn parse_step(reply: Reply) -> Option<(u64, Vec<Bytes>)> {
    let [cursor, keys] = <[Reply; 2]>::try_from(reply.into_array()?).ok()?;
    Some((parse_cursor(cursor.as_bytes()?)?, parse_keys(keys)?))
}

fn parse_keys(reply: Reply) -> Option<Vec<Bytes>> {
    reply.into_array()?.into_iter().map(Reply::into_bytes).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The lengths of all pages over `total` keys. A step ends at a multiple of `bucket`.
    fn pages(total: u64, bucket: u64, limit: usize, matches: fn(&u64) -> bool) -> Vec<usize> {
        let (mut lengths, mut listed, mut start) = (Vec::new(), Vec::new(), Some(0));
        let key = |place: u64| Bytes::from(place.to_string());
        while let Some(cursor) = start {
            let mut search = Search::new(cursor, limit);
            while let Some((cursor, count)) = search.next_step() {
                let end = (cursor + count as u64).next_multiple_of(bucket).min(total);
                search.take(end % total, (cursor..end).filter(matches).map(key).collect());
            }
            assert_ne!(search.cursor, start, "a page makes progress");
            lengths.push(search.keys.len());
            listed.extend(search.keys);
            start = search.cursor;
        }
        assert_eq!(listed, (0..total).filter(matches).map(key).collect::<Vec<_>>());
        lengths
    }

    #[test]
    fn pages_are_full_however_rare_the_prefix_is() {
        assert_eq!(pages(250, 1, 100, |_| true), [100, 100, 50]);
        assert_eq!(pages(250_000, 1, 100, |it| it % 1000 == 7), [100, 100, 50]);
        assert_eq!(pages(100_000, 1, 100, |it| *it >= 99_750), [100, 100, 50]);
        assert_eq!(pages(900_000, 1, 1, |it| *it == 899_999), [1]);
    }

    #[test]
    fn a_page_looks_at_a_limited_number_of_keys() {
        let most = (SCAN_STEPS_MAX * SCAN_COUNT_MAX) as u64;
        assert_eq!(pages(most, 1, PAGE_KEYS_MAX, |_| false), [0]);
        assert_eq!(pages(most + 1, 1, PAGE_KEYS_MAX, |_| false), [0, 0]);
    }

    #[test]
    fn a_page_exceeds_its_limit_only_by_a_step_that_cannot_be_divided() {
        assert_eq!(pages(24, 4, 10, |_| true), [8, 8, 8]);
        assert_eq!(pages(8, 4, 1, |_| true), [4, 4]);
    }

    #[test]
    fn long_keys_end_a_page() {
        let mut search = Search::new(0, 10);
        search.take(1, vec![vec![0; PAGE_BYTES_MAX - 1].into()]);
        assert!(search.next_step().is_some());
        search.take(2, vec![vec![0].into()]);
        assert_eq!((search.next_step(), search.cursor), (None, Some(2)));
    }
}
