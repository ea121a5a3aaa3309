//! Commands on feeds, and the check that keeps all other commands from changing one.

use warlock_data::base::limits::{
    FEED_AGE_MS_MAX, FEED_ENTRIES, FEED_ENTRIES_PER_COMMAND, FEED_NAME_MAX, FEEDS_PER_APP,
    FEEDS_PER_KEY,
};
use warlock_data::base::version::Feature;
use warlock_data::value::stream::Stream;
use warlock_keyspace::features::feeds;
use warlock_keyspace::keyspace::feeds::{Feed, FeedIndex};
use warlock_resp::Request;

use super::spec::{CommandSpec, Extra, Group, Property, read, rows, write};
use super::step::Step;
use super::streams::ids::reply_id;
use super::{Args, CommandError, Outcome, TOO_MUCH, refuse, reply_entry_number, reply_number};
use crate::commands::args::parse_database;

pub(crate) const COMMANDS: &[CommandSpec] = rows![
    write("feed.create", -4, create, "denyoom", "feed")
        .requires(Extra::Feed)
        .key("RW insert")
        .categories("stream")
        .docs("0.2.0", "O(N) for N feeds", "Create a stream of the changes of keys with a prefix")
        .usage("key PREFIX prefix [VALUES] [MAXLEN entries] [MAXAGE milliseconds]"),
    write("feed.drop", 2, drop_feed, "", "feed")
        .key("RM delete")
        .categories("stream")
        .docs("0.2.0", "O(N) for N feeds", "Remove a feed with its entries and consumer groups")
        .usage("key"),
    read("feed.list", 1, list, "", "feed").categories("stream").docs(
        "0.2.0",
        "O(N) for N feeds",
        "List the feeds of the selected database",
    ),
];

fn create(step: &mut Step<'_, '_, '_>) -> Outcome {
    let (name, mut args) = (step.arg(1), step.args(2));
    let (mut prefix, mut has_values) = (None, false);
    let (mut entries_max, mut age_ms_max) = (FEED_ENTRIES, None);
    while !args.is_empty() {
        match () {
            () if prefix.is_none() && args.takes_option("PREFIX") => prefix = Some(args.next()?),
            () if args.takes("VALUES") => has_values = true,
            () if args.takes_option("MAXLEN") => {
                // As in `XADD`. A feed is always trimmed exactly.
                let _ = args.takes_option("~") || args.takes_option("=");
                entries_max = bound(&mut args, "MAXLEN", i64::MAX.unsigned_abs())?;
            }
            () if args.takes_option("MAXAGE") => {
                age_ms_max = Some(bound(&mut args, "MAXAGE", FEED_AGE_MS_MAX)?);
            }
            () => return Err(USAGE),
        }
    }
    let prefix = prefix.ok_or(USAGE)?;
    if name.len().max(prefix.len()) > FEED_NAME_MAX {
        return refuse(format!(
            "ERR the name and the prefix of a feed have at most {FEED_NAME_MAX} bytes each"
        ));
    }
    let db = u8::try_from(step.scope.db).map_err(|_| "ERR DB index is out of range")?;
    limit_app(step, db, name)?;
    let (name, prefix) = (name.to_vec(), prefix.to_vec());
    let creator = step.scope.tenant().unwrap_or_default();
    let feed = Feed { db, name, prefix, has_values, entries_max, age_ms_max, creator };
    feeds::create(step.scope, &feed)?;
    step.ok()
}

/// Anybody can be the user of an app, who therefore must not take the room of other feeds.
fn limit_app(step: &mut Step<'_, '_, '_>, db: u8, name: &[u8]) -> Outcome {
    let (access, user) = step.scope.asker();
    let knows_apps = step.scope.shared.has(Feature::Apps);
    let app = access.users.acting(user).ok().filter(|it| knows_apps && !it.app_hosts().is_empty());
    let Some(app) = app else { return Ok(()) };
    let mut others = feeds::listed(step.scope)?;
    others.retain(|feed| feed.name != name && app.may_write_key(db, &feed.name));
    if others.len() >= FEEDS_PER_APP {
        return refuse(format!("ERR an app has at most {FEEDS_PER_APP} feeds: FEED.DROP another"));
    }
    Ok(())
}

const USAGE: CommandError = CommandError::refused(
    "ERR syntax error: use FEED.CREATE stream PREFIX prefix [VALUES] [MAXLEN entries] [MAXAGE ms]",
);

fn bound(args: &mut Args<'_>, option: &str, most: u64) -> Outcome<u64> {
    let number = args.next_integer().ok().and_then(|it| u64::try_from(it).ok());
    let refusal = || format!("ERR {option} must be an integer from 1 to {most}").into();
    number.filter(|it| (1..=most).contains(it)).ok_or_else(refusal)
}

fn drop_feed(step: &mut Step<'_, '_, '_>) -> Outcome {
    let name = step.arg(1);
    let was_there = feeds::remove(step.scope, name)?;
    step.count(usize::from(was_there))
}

fn list(step: &mut Step<'_, '_, '_>) -> Outcome {
    let (visibility, mut found) = (step.scope.visibility(), Vec::new());
    step.scope.uses.count(false);
    for feed in feeds::listed(step.scope)? {
        step.scope.work(1)?;
        if visibility.shows(&feed.name)
            && step.scope.may_read_prefix(&feed.prefix)
            && let Some(stream) = step.scope.view::<Stream<'_>>(step.scope.key(&feed.name))?
        {
            found.push((stream.len(), stream.head().last, feed));
        }
    }
    let reply = &mut *step.reply;
    reply.array(found.len());
    for (length, last, feed) in found {
        reply.map(7);
        [b"name", &feed.name[..], b"prefix", &feed.prefix]
            .into_iter()
            .for_each(|it| reply.bulk(it));
        reply_entry_number("values", feed.has_values.into(), reply);
        reply_entry_number("maxlen", feed.entries_max, reply);
        reply.bulk(b"maxage");
        reply_number(feed.age_ms_max, reply);
        reply_entry_number("length", length, reply);
        reply.bulk(b"last-id");
        reply_id(last, reply);
    }
    Ok(())
}

impl Step<'_, '_, '_> {
    /// Refuses a write that would change a feed (C3), or append too much to feeds.
    #[inline(always)]
    pub(super) fn protect_feeds(&self, spec: &CommandSpec) -> Outcome {
        let Some(index) = self.scope.feed_index() else { return Ok(()) };
        let is_long = self.request.len() * FEEDS_PER_KEY > FEED_ENTRIES_PER_COMMAND;
        let is_name = |word| index.namesakes(word).next().is_some();
        if is_long || self.request.args().skip(1).any(is_name) {
            return check_targets(index, spec, self.request, self.scope.db);
        }
        Ok(())
    }

    /// Refuses to exchange two databases if a key of one has the name of a feed of the other.
    pub(super) fn protect_feeds_from_swap(&mut self, databases: [usize; 2]) -> Outcome {
        let Some(index) = self.scope.state().feeds.index.clone() else { return Ok(()) };
        let [first, second] = databases;
        for (own, other) in [(first, second), (second, first)] {
            for (feed, _) in index.all().filter(|(feed, _)| usize::from(feed.db) == own) {
                let key = self.scope.key(&feed.name);
                let is_plain = self.scope.within(other, |scope| {
                    scope.get(key).map(|item| item.is_some_and(|item| !item.is_feed()))
                });
                if is_plain? {
                    return refuse(format!(
                        "ERR the key '{}' of database {other} would replace a feed of database \
                         {own}: rename the key, or FEED.DROP the feed",
                        feed.name.escape_ascii()
                    ));
                }
            }
        }
        Ok(())
    }
}

#[cold]
fn check_targets(
    index: &FeedIndex,
    spec: &CommandSpec,
    request: Request<'_>,
    db: usize,
) -> Outcome {
    let mut entries = 0;
    for (db, key) in targets(spec, request, db) {
        if index.named(db, key).is_some() {
            return refuse(format!(
                "ERR '{}' is a feed, which only Warlock changes: use FEED.DROP to remove it",
                key.escape_ascii()
            ));
        }
        entries += index.covering(db, key).count();
    }
    if entries > FEED_ENTRIES_PER_COMMAND { Err(TOO_MUCH) } else { Ok(()) }
}

/// The keys that a write in database `db` may change, each with its database.
pub(super) fn targets<'r>(
    spec: &CommandSpec,
    request: Request<'r>,
    db: usize,
) -> Vec<(usize, &'r [u8])> {
    // An option may stand several times, and the value of another one may look like it.
    let values = |first: usize, option: &'static str| {
        let pairs = request.args().zip(request.args().skip(1)).skip(first);
        pairs.filter(move |it| it.0.eq_ignore_ascii_case(option.as_bytes())).map(|it| it.1)
    };
    let keys: Vec<&[u8]> = match () {
        // The commands that these call are checked.
        () if matches!(
            spec.group,
            Group::Etcd | Group::Feed | Group::Lock | Group::PubSub | Group::Scripting
        ) =>
        {
            Vec::new()
        }
        () if spec.has(Property::ChangesOnlyGroups) => Vec::new(),
        () if spec.has(Property::Copies) => {
            let named = values(3, "DB").next_back().and_then(|word| parse_database(word).ok());
            return vec![(named.map_or(db, usize::from), request.arg(2).unwrap_or_default())];
        }
        () if spec.rights.store_option.is_some() => {
            values(2, "STORE").chain(values(2, "STOREDIST")).collect()
        }
        () => spec.keys_changed(&request).collect(),
    };
    keys.into_iter().map(|key| (db, key)).collect()
}
