//! Commands on keys whatever they hold.

use warlock_data::base::placement::Hasher;
use warlock_data::base::version::Feature;
use warlock_data::storage::uses::Ranking;
use warlock_data::value::item::Item;
use warlock_data::value::list::List;
use warlock_data::value::string::Text;
use warlock_data::value::{Encoding, View};
use warlock_keyspace::keyspace::scope::uses::UseRecord;
use warlock_resp::decimal;

use super::step::Step;
use super::{CommandError, NO_SUCH_KEY, Outcome, SYNTAX, databases, refuse};
use crate::commands::spec::{
    CommandSpec, Counted, Extra, Growth, Property, Rewrite, read, rows, write,
};

pub(crate) const COMMANDS: &[CommandSpec] = rows![
    write("del", -2, del, "", "generic")
        .with(Property::ZeroIsUnchanged)
        .grows(Growth::None)
        .light()
        .keys(1, -1, 1, "RM delete")
        .tips("request_policy:multi_shard response_policy:agg_sum")
        .docs("1.0.0", "O(N) for N keys", "Delete a key")
        .usage("key [key ...]"),
    write("unlink", -2, del, "fast", "generic")
        .with(Property::ZeroIsUnchanged)
        .grows(Growth::None)
        .keys(1, -1, 1, "RM delete")
        .tips("request_policy:multi_shard response_policy:agg_sum")
        .docs("4.0.0", "O(N) for N keys", "Delete a key; the same as DEL")
        .usage("key [key ...]"),
    read("exists", -2, exists, "fast", "generic")
        .counts(Counted::Arguments)
        .keys(1, -1, 1, "RO")
        .tips("request_policy:multi_shard response_policy:agg_sum")
        .docs("1.0.0", "O(N) for N keys", "Determine if a key exists")
        .usage("key [key ...]"),
    read("touch", -2, touch, "fast", "generic")
        .counts(Counted::Arguments)
        .keys(1, -1, 1, "RO")
        .tips("request_policy:multi_shard response_policy:agg_sum")
        .docs("3.2.1", "O(N) for N keys", "Mark keys as used, and count those that exist")
        .usage("key [key ...]"),
    read("type", 2, kind, "fast", "generic")
        .key("RO")
        .docs("1.0.0", "O(1)", "Determine the type stored at key")
        .usage("key"),
    write("rename", 3, rename, "", "generic")
        .with(Property::MovesValue)
        .grows(Growth::None)
        .light()
        .key("RW access delete")
        .key_at(2, "OW update")
        .docs("1.0.0", "O(1)", "Rename a key")
        .usage("key newkey"),
    write("renamenx", 3, renamenx, "fast", "generic")
        .with(Property::MovesValue)
        .with(Property::ZeroIsUnchanged)
        .grows(Growth::None)
        .key("RW access delete")
        .key_at(2, "OW insert")
        .docs("1.0.0", "O(1)", "Rename a key, only if the new key does not exist")
        .usage("key newkey"),
    write("copy", -3, copy, "denyoom", "generic")
        .with(Property::MovesValue)
        .with(Property::Copies)
        .with(Property::ZeroIsUnchanged)
        .rewrites(Rewrite::DatabaseOption)
        .requires(Extra::Copy)
        .notifies("copy_to")
        .light()
        .key("RO access")
        .key_at(2, "OW update")
        .docs("6.2.0", "O(1)", "Copy a key")
        .usage("source destination [DB destination-db] [REPLACE]"),
    write("move", 3, move_key, "fast", "generic")
        .with(Property::MovesValue)
        .with(Property::ZeroIsUnchanged)
        .grows(Growth::None)
        .rewrites(Rewrite::Database)
        .requires(Extra::Database(2))
        .key("RW access update")
        .docs("1.0.0", "O(1)", "Move a key to another database")
        .usage("key db"),
    read("object", -2, object, "", "generic")
        .with(Property::RepliesDiffer)
        .docs("2.2.3", "O(1)", "Look at how a value is kept")
        .subcommands(rows![
            read("object|encoding", 3, object, "", "generic")
                .key_at(2, "RO")
                .tips("nondeterministic_output")
                .docs("2.2.3", "O(1)", "Get the name of the encoding")
                .usage("key"),
            read("object|freq", 3, object, "", "generic")
                .key_at(2, "RO")
                .tips("nondeterministic_output")
                .docs("4.0.0", "O(1)", "Get the logarithmic count of the uses of a key")
                .usage("key"),
            read("object|help", 2, object, "loading stale", "generic")
                .judged_as("", "read")
                .help_docs("6.2.0"),
            read("object|idletime", 3, object, "", "generic")
                .key_at(2, "RO")
                .tips("nondeterministic_output")
                .docs("2.2.3", "O(1)", "Get the seconds since the last use")
                .usage("key"),
            read("object|refcount", 3, object, "", "generic")
                .key_at(2, "RO")
                .tips("nondeterministic_output")
                .docs("2.2.3", "O(1)", "Get the number of references; always 1 here")
                .usage("key"),
        ]),
];

fn del(step: &mut Step<'_, '_, '_>) -> Outcome {
    let removed = step.keys(1).filter(|key| step.scope.remove(*key)).count();
    step.count(removed)
}

fn exists(step: &mut Step<'_, '_, '_>) -> Outcome {
    step.scope.uses.count(false);
    count_present(step)
}

fn touch(step: &mut Step<'_, '_, '_>) -> Outcome {
    step.scope.uses.count(true);
    count_present(step)
}

/// Counts a key as often as it is named.
fn count_present(step: &mut Step<'_, '_, '_>) -> Outcome {
    let mut present = 0;
    for key in step.keys(1) {
        present += usize::from(step.scope.get(key)?.is_some());
    }
    step.count(present)
}

fn kind(step: &mut Step<'_, '_, '_>) -> Outcome {
    step.scope.uses.count(false);
    let kind = step.scope.get(step.key(1))?.map_or("none", |item| item.kind().name());
    step.reply.simple(kind);
    Ok(())
}

fn rename(step: &mut Step<'_, '_, '_>) -> Outcome {
    let (source, target) = (step.key(1), step.key(2));
    step.scope.get(source)?.ok_or(NO_SUCH_KEY)?;
    if source.bytes != target.bytes {
        step.scope.rename(source, (step.scope.db, target), RENAMED);
    }
    step.ok()
}

/// What subscribers are told of the old key, and of the new one.
const RENAMED: [&str; 2] = ["rename_from", "rename_to"];

fn renamenx(step: &mut Step<'_, '_, '_>) -> Outcome {
    let (source, target) = (step.key(1), step.key(2));
    step.scope.get(source)?.ok_or(NO_SUCH_KEY)?;
    let is_free = step.scope.get(target)?.is_none();
    if is_free {
        step.scope.rename(source, (step.scope.db, target), RENAMED);
    }
    step.count(usize::from(is_free))
}

fn copy(step: &mut Step<'_, '_, '_>) -> Outcome {
    let (source, target) = (step.key(1), step.key(2));
    let own = step.scope.db;
    let (mut db, mut replaces) = (own, false);
    let mut args = step.args(3);
    while !args.is_empty() {
        match () {
            () if args.takes("REPLACE") => replaces = true,
            () if args.takes("DB") => db = databases::parse(args.next()?)?,
            () => return Err(SYNTAX),
        }
    }
    if source.bytes == target.bytes && db == own {
        return Err(SAME_OBJECT);
    }
    let Some(item) = step.scope.get(source)?.cloned() else { return step.count(0) };
    step.scope.select(db);
    let is_free = replaces || step.scope.get(target)?.is_none();
    if is_free {
        step.scope.put_item(target, item);
    }
    step.scope.select(own);
    step.count(usize::from(is_free))
}

fn move_key(step: &mut Step<'_, '_, '_>) -> Outcome {
    let (key, own) = (step.key(1), step.scope.db);
    let db = databases::parse(step.arg(2))?;
    if db == own {
        return Err(SAME_OBJECT);
    }
    if step.scope.get(key)?.is_none() {
        return step.count(0);
    }
    step.scope.select(db);
    let is_free = step.scope.get(key)?.is_none();
    step.scope.select(own);
    if is_free {
        step.scope.rename(key, (db, key), ["move_from", "move_to"]);
    }
    step.count(usize::from(is_free))
}

const SAME_OBJECT: CommandError =
    CommandError::refused("ERR source and destination objects are the same");

fn object(step: &mut Step<'_, '_, '_>) -> Outcome {
    let word = step.arg(1).to_ascii_lowercase();
    if word == b"help" {
        return step.help(COMMANDS);
    }
    let (key, hasher) = (step.key(2), step.scope.hasher);
    let is_counted = matches!(step.scope.meter().ranking, Ranking::Frequency { .. });
    step.scope.uses.count(false);
    let Some(item) = step.scope.get(key)? else { return step.null() };
    match &word[..] {
        b"encoding" => step.reply.bulk(encoding(item, hasher).as_bytes()),
        b"refcount" => step.reply.integer(1),
        b"idletime" if is_counted => {
            return refuse(
                "ERR An LFU maxmemory policy is selected, idle time not tracked. Please note that \
                 when switching between policies at runtime LRU and LFU data will take some time \
                 to adjust.",
            );
        }
        b"idletime" if !step.scope.shared.has(Feature::IdleTime) => {
            step.reply.integer(0);
        }
        b"idletime" => {
            let seconds = UseRecord::of(step.scope, key)?.known().idle_us() / 1_000_000;
            step.reply.integer(seconds.cast_signed());
        }
        _ if is_counted => step.reply.integer(UseRecord::of(step.scope, key)?.known().count.into()),
        _ => {
            return refuse(
                "ERR An LFU maxmemory policy is not selected, access frequency not tracked. Please \
                 note that when switching between policies at runtime LRU and LFU data will take \
                 some time to adjust.",
            );
        }
    }
    Ok(())
}

/// How Redis 7.2 would keep the item.
fn encoding(item: &Item, hasher: Hasher) -> &'static str {
    match item.encoding() {
        Encoding::String => {
            let string = Text::of(item.encoding(), item.value(), hasher);
            match string.len() {
                0..=DIGITS_MAX if decimal::parse(&string.bytes()).is_some() => "int",
                0..=EMBEDDED_MAX => "embstr",
                _ => "raw",
            }
        }
        Encoding::EditedString => "raw",
        Encoding::List => match List::of(item.encoding(), item.value(), hasher).is_short() {
            true => "listpack",
            false => "quicklist",
        },
        Encoding::IntegerSet => "intset",
        Encoding::SmallSet | Encoding::SmallHash | Encoding::SmallSortedSet => "listpack",
        Encoding::Set | Encoding::SharedSet | Encoding::Hash => "hashtable",
        Encoding::SortedSet => "skiplist",
        Encoding::Stream => "stream",
    }
}

/// Length of the longest integer, and of the longest string that Redis keeps beside its header.
const DIGITS_MAX: usize = 20;
const EMBEDDED_MAX: usize = 44;
