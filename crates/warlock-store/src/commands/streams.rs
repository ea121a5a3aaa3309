//! Commands on the entries of streams.

mod claims;
mod consumers;
mod delivery;
pub(super) mod groups;
mod idle;
pub(super) mod ids;
mod info;
pub(super) mod reading;
pub(super) mod receipts;
mod resets;
mod trim;

use warlock_data::base::deadline::MICROSECONDS;
use warlock_data::base::version::Feature;
use warlock_data::value::stream::entries::Words;
use warlock_data::value::stream::{Head, Id, Stream};
use warlock_keyspace::features::clients::blocked::Wait;
use warlock_keyspace::keyspace::notification::Notification;

use self::ids::{parse_end, parse_id, parse_ids, reply_entry, reply_id};
use self::reading::{Reading, reply_stream, reply_streams};
use self::trim::{NODE_ENTRIES, TrimOptions};
use super::step::Step;
use super::{CommandError, NO_SUCH_KEY, Outcome, SYNTAX, refuse, reply_entry_number, to_usize};
use crate::commands::spec::{
    ChangeSign, CommandSpec, Counted, Offered, Property, Resp2, Rewrite, read, rows, write,
};

const RETURNED_COST: &str = "O(log(N)+M) for M entries returned";

pub(crate) const COMMANDS: &[CommandSpec] = rows![
    write("xadd", -5, xadd, "denyoom fast", "stream")
        .rewrites(Rewrite::StreamEntry)
        .key("RW update")
        .tips("nondeterministic_output")
        .offered(Offered::KeptWithoutOptions)
        .docs("5.0.0", "O(log(N))", "Append an entry to a stream")
        .usage(
            "key [NOMKSTREAM] [KEEPREF | DELREF | ACKED] [<MAXLEN | MINID> [= | ~] threshold \
             [LIMIT count]] <* | id> field value [field value ...]",
        ),
    read("xlen", 2, xlen, "fast", "stream")
        .key("RO")
        .docs("5.0.0", "O(1)", "Get the number of entries")
        .usage("key"),
    read("xrange", -4, |step| show_range(step, false), "", "stream")
        .in_resp2(Resp2::NullArrays)
        .key("RO access")
        .docs("5.0.0", RETURNED_COST, "Get the entries between two IDs")
        .usage("key start end [COUNT count]"),
    read("xrevrange", -4, |step| show_range(step, true), "", "stream")
        .in_resp2(Resp2::NullArrays)
        .key("RO access")
        .docs("5.0.0", RETURNED_COST, "Get the entries between two IDs, the last first")
        .usage("key end start [COUNT count]"),
    read("xread", -4, xread, "blocking movablekeys", "stream")
        .counts(Counted::NamedTwice)
        .in_resp2(Resp2::Streams)
        .rewrites(Rewrite::StreamRead)
        .keys_behind("STREAMS", "RO access")
        .waits("BLOCK")
        .docs(
            "5.0.0",
            "O(M) for M entries returned",
            "Get entries behind an ID from several streams",
        )
        .usage("[COUNT count] [BLOCK milliseconds] STREAMS key [key ...] id [id ...]"),
    write("xdel", -3, xdel, "fast", "stream")
        .key("RW delete")
        .docs("5.0.0", "O(log(N)) for each entry", "Remove entries")
        .usage("key id [id ...]"),
    write("xtrim", -4, xtrim, "", "stream")
        .rewrites(Rewrite::StreamTrim)
        .key("RW delete")
        .tips("nondeterministic_output")
        .docs("5.0.0", "O(M) for M entries removed", "Remove the first entries")
        .usage("key <MAXLEN | MINID> [= | ~] threshold [LIMIT count] [KEEPREF | DELREF | ACKED]"),
    write("xsetid", -3, xsetid, "denyoom fast", "stream")
        .change_sign(ChangeSign::Never)
        .always_notifies("xsetid")
        .key("RW update")
        .docs("5.0.0", "O(1)", "Set the last ID of a stream")
        .usage("key last-id [ENTRIESADDED entries-added] [MAXDELETEDID max-deleted-entry-id]"),
    read("xinfo", -2, xinfo, "", "stream")
        .with(Property::RepliesDiffer)
        .docs("5.0.0", "Depends on the subcommand", "Look at a stream and its consumers")
        .subcommands(rows![
            read("xinfo|consumers", 4, xinfo, "", "stream")
                .key_at(2, "RO access")
                .tips("nondeterministic_output")
                .docs("5.0.0", "O(1)", "List the consumers of a group")
                .usage("key groupname"),
            read("xinfo|groups", 3, xinfo, "", "stream")
                .key_at(2, "RO access")
                .docs("5.0.0", "O(1)", "List the consumer groups of a stream")
                .usage("key"),
            read("xinfo|help", 2, xinfo, "loading stale", "stream")
                .judged_as("", "read")
                .help_docs("5.0.0"),
            read("xinfo|stream", -3, xinfo, "", "stream")
                .key_at(2, "RO access")
                .docs("5.0.0", "O(1)", "Describe a stream")
                .usage("key [FULL [COUNT count]]"),
        ]),
];

/// The id that a client wants for its entry.
#[derive(Clone, Copy, Debug)]
enum Wish {
    Any,
    In(u64),
    Exactly(Id),
}

impl Wish {
    fn parse(text: &[u8]) -> Outcome<Self> {
        match text {
            b"*" => Ok(Self::Any),
            [ms @ .., b'-', b'*'] => parse_id(ms, 0).map(|id| Self::In(id.ms)),
            text => parse_id(text, 0).map(Self::Exactly),
        }
    }

    /// The id that the entry gets behind `last`.
    fn id(self, last: Id, now_ms: u64) -> Outcome<Id> {
        let not_higher = CommandError::refused(
            "ERR The ID specified in XADD is equal or smaller than the target stream top item",
        );
        match self {
            Self::Any if now_ms > last.ms => Ok(Id { ms: now_ms, sequence: 0 }),
            Self::Any => last.next().ok_or(CommandError::refused(EXHAUSTED)),
            Self::In(ms) if ms > last.ms => Ok(Id { ms, sequence: 0 }),
            Self::In(ms) if ms == last.ms && last.sequence < u64::MAX => {
                Ok(Id { ms, sequence: last.sequence + 1 })
            }
            Self::Exactly(id) if id > last => Ok(id),
            Self::In(_) | Self::Exactly(_) => Err(not_higher),
        }
    }
}

const EXHAUSTED: &str =
    "ERR The stream has exhausted the last possible ID, unable to add more items";

fn xadd(step: &mut Step<'_, '_, '_>) -> Outcome {
    let (mut args, mut creates, version) = (step.args(2), true, step.version());
    let mut trim = TrimOptions::new(version);
    loop {
        match () {
            () if trim.take(&mut args)? => {}
            () if args.takes("NOMKSTREAM") => creates = false,
            () if version.has(Feature::NewerOptions)
                && (args.takes("IDMP") || args.takes("IDMPAUTO")) =>
            {
                return refuse(
                    "ERR Warlock does not have IDMP and IDMPAUTO: to add an entry only once, give \
                     it an explicit ID",
                );
            }
            () => break,
        }
    }
    let wish = Wish::parse(args.next()?)?;
    let trim = trim.finish()?;
    if args.is_empty() || !args.len().is_multiple_of(2) {
        return Err(CommandError::Arity);
    }
    if matches!(wish, Wish::Exactly(Id::MIN)) {
        return refuse("ERR The ID specified in XADD must be greater than 0-0");
    }
    let (key, now_ms) = (step.key(1), step.date_ms()?);
    if !creates && step.scope.view::<Stream<'_>>(key)?.is_none() {
        return step.null();
    }
    if let Some(trim) = trim {
        trim.charge(step.scope, key, 1)?;
    }
    let (id, trimmed) = step.scope.edit(key, |stream: &mut Stream<'_>| {
        let id = wish.id(stream.head().last, now_ms)?;
        stream.push(id, args.rest());
        Ok((id, trim.map_or(0, |trim| trim.run(stream))))
    })?;
    if trimmed > 0 {
        step.scope.notify(key, Notification::of_group("stream", "xtrim"));
    }
    reply_id(id, step.reply);
    Ok(())
}

impl Step<'_, '_, '_> {
    /// The date of the log, in milliseconds since the Unix epoch.
    pub(super) fn date_ms(&self) -> Outcome<u64> {
        let now = self.scope.moment.now;
        // A node that has just started may not know the date.
        let is_known = now.log_time_us < u64::MAX;
        is_known.then(|| now.date_us() / MICROSECONDS).ok_or(CommandError::Undecided)
    }
}

fn xlen(step: &mut Step<'_, '_, '_>) -> Outcome {
    let length = step.scope.view::<Stream<'_>>(step.key(1))?.map_or(0, |stream| stream.len());
    step.reply_integer(length.cast_signed())
}

fn show_range(step: &mut Step<'_, '_, '_>, is_reversed: bool) -> Outcome {
    let (first, last) = if is_reversed { (3, 2) } else { (2, 3) };
    let start = parse_end(step.arg(first), true)?;
    let end = parse_end(step.arg(last), false)?;
    let (mut args, mut most) = (step.args(4), None);
    while !args.is_empty() {
        if !args.takes_option("COUNT") {
            return Err(SYNTAX);
        }
        most = Some(usize::try_from(args.next_integer()?).unwrap_or(0));
    }
    let stream = step.scope.copy::<Stream<'_>>(step.key(1))?;
    step.scope.release()?;
    if stream.is_some() && most == Some(0) {
        step.reply.null_array();
        return Ok(());
    }
    let mut entries: Vec<(Id, Words<'_>)> = Vec::new();
    if let Some(stream) = &stream {
        let from = stream.before(start);
        let to = stream.behind(end).max(from);
        let count = to_usize(to - from);
        let wanted = count.min(most.unwrap_or(usize::MAX));
        let skipped = if is_reversed { count - wanted } else { 0 };
        entries.extend(stream.iter_from(from + skipped as u64).take(wanted));
    }
    if is_reversed {
        entries.reverse();
    }
    step.reply.array(entries.len());
    for (id, words) in entries {
        reply_entry(id, words, step.reply);
        if step.is_read_cut() {
            break;
        }
    }
    Ok(())
}

fn xread(step: &mut Step<'_, '_, '_>) -> Outcome {
    let reading = Reading::parse(step.args(1), false, step.version())?;
    let hasher = step.scope.hasher;
    let (mut found, mut ids) = (Vec::new(), Vec::new());
    for (name, text) in &reading.streams {
        let stream = step.scope.copy::<Stream<'_>>(hasher.key(name))?;
        let last = stream.as_ref().map_or(Id::MIN, |stream| stream.head().last);
        let id = match *text {
            b"$" => last,
            b"+" if step.version().has(Feature::NewerOptions) => {
                stream.as_ref().and_then(|stream| stream.last()?.previous()).unwrap_or(last)
            }
            b">" => {
                return refuse(
                    "ERR The > ID can be specified only when calling XREADGROUP using the GROUP \
                     <group> <consumer> option.",
                );
            }
            text => parse_id(text, 0)?,
        };
        ids.push(id);
        let reset = stream.as_ref().and_then(|it| resets::after(it, id, step.version()));
        found.extend(stream.map(|stream| (*name, stream, id, reset)));
    }
    step.scope.release()?;
    found.retain(|(_, stream, id, reset)| reset.is_some() || stream.behind(*id) < stream.len());
    if found.is_empty()
        && let Some(wait) = reading.wait()
    {
        // What `$` and `+` mean is decided now.
        let before = step.request.args().take(step.request.len() - ids.len()).map(<[u8]>::to_vec);
        let words = before.chain(ids.iter().map(|id| id.to_string().into_bytes()));
        return step.block(Wait { words: Some(words.collect()), seen: ids, ..wait });
    }
    reply_streams(found.len(), step.reply);
    for (name, stream, id, reset) in &found {
        let most = reading.most() - reset.iter().len();
        let entries: Vec<_> = stream.iter_from(stream.behind(*id)).take(most).collect();
        reply_stream(name, reset.iter().len() + entries.len(), step.reply);
        reset.inspect(|id| resets::reply_reset(*id, &[], step.reply));
        entries.into_iter().for_each(|(id, words)| reply_entry(id, words, step.reply));
        if step.is_read_cut() {
            break;
        }
    }
    Ok(())
}

fn xdel(step: &mut Step<'_, '_, '_>) -> Outcome {
    let key = step.key(1);
    if step.scope.view::<Stream<'_>>(key)?.is_none() {
        return step.count(0);
    }
    let ids = parse_ids(&step.args(2))?;
    let removed = step.scope.edit(key, |stream: &mut Stream<'_>| {
        Ok(ids.into_iter().filter(|id| stream.remove(*id)).count())
    })?;
    step.count(removed)
}

fn xtrim(step: &mut Step<'_, '_, '_>) -> Outcome {
    let trim = TrimOptions::parse(step.args(2), step.version())?;
    let key = step.key(1);
    if step.scope.view::<Stream<'_>>(key)?.is_none() {
        return step.count(0);
    }
    trim.charge(step.scope, key, 0)?;
    let removed = step.scope.edit(key, |stream: &mut Stream<'_>| Ok(trim.run(stream)))?;
    step.reply_integer(removed.cast_signed())
}

fn xsetid(step: &mut Step<'_, '_, '_>) -> Outcome {
    let (last, mut args) = (parse_id(step.arg(2), 0)?, step.args(3));
    let (mut added, mut deleted) = (None, None);
    while !args.is_empty() {
        match () {
            () if args.takes_option("ENTRIESADDED") => {
                let count = u64::try_from(args.next_integer()?);
                added = Some(count.map_err(|_| "ERR entries_added must be positive")?);
            }
            () if args.takes_option("MAXDELETEDID") => deleted = Some(parse_id(args.next()?, 0)?),
            () => return Err(SYNTAX),
        }
    }
    if deleted.is_some_and(|deleted| last < deleted) {
        return Err(TOO_LOW_FOR_DELETED);
    }
    let key = step.key(1);
    step.scope.view::<Stream<'_>>(key)?.ok_or(NO_SUCH_KEY)?;
    step.scope.edit(key, |stream: &mut Stream<'_>| {
        let head = stream.head();
        let highest = stream.len().checked_sub(1).and_then(|end| stream.iter_from(end).next());
        if highest.is_some_and(|(id, _)| last < id) {
            return refuse(
                "ERR The ID specified in XSETID is smaller than the target stream top item",
            );
        }
        if added.is_some_and(|added| added < stream.len()) {
            return refuse(
                "ERR The entries_added specified in XSETID is smaller than the target stream \
                 length",
            );
        }
        if last < head.deleted {
            return Err(TOO_LOW_FOR_DELETED);
        }
        let deleted = deleted.filter(|id| *id != Id::MIN).unwrap_or(head.deleted);
        stream.set_head(Head { last, deleted, added: added.unwrap_or(head.added) });
        Ok(())
    })?;
    step.ok()
}

const TOO_LOW_FOR_DELETED: CommandError = CommandError::refused(
    "ERR The ID specified in XSETID is smaller than the provided max_deleted_entry_id",
);

fn xinfo(step: &mut Step<'_, '_, '_>) -> Outcome {
    let word = step.arg(1).to_ascii_lowercase();
    if word == b"help" {
        return step.help(COMMANDS);
    }
    let stream = step.scope.copy::<Stream<'_>>(step.key(2))?.ok_or(NO_SUCH_KEY)?;
    step.scope.release()?;
    let is_metered = step.version().has(Feature::MeteredWork);
    let visited = match (&word[..], step.request.arg(3)) {
        (b"consumers", Some(group)) if is_metered => stream.consumer_count(group),
        (b"stream", None) if is_metered => 0,
        _ => stream.members(),
    };
    step.scope.budget.charge(visited);
    match &word[..] {
        b"groups" => info::show_groups(step, &stream),
        b"consumers" => info::show_consumers(step, &stream),
        _ => show_stream(step, &stream),
    }
}

fn show_stream(step: &mut Step<'_, '_, '_>, stream: &Stream<'_>) -> Outcome {
    let (mut args, mut most) = (step.args(3), 10);
    let is_full = args.takes("FULL");
    if is_full && args.takes_option("COUNT") {
        most = usize::try_from(args.next_integer()?).unwrap_or(10);
    }
    args.end()?;
    let most = if most == 0 { usize::MAX } else { most };
    let (head, version, reply) = (stream.head(), step.version(), &mut *step.reply);
    // Redis keeps entries in nodes of a hundred, and some ask how many there are.
    let nodes = stream.len().div_ceil(NODE_ENTRIES);
    reply.map(if is_full { 9 } else { 10 });
    reply_entry_number("length", stream.len(), reply);
    reply_entry_number("radix-tree-keys", nodes, reply);
    reply_entry_number("radix-tree-nodes", nodes + 1, reply);
    reply.bulk(b"last-generated-id");
    reply_id(head.last, reply);
    reply.bulk(b"max-deleted-entry-id");
    reply_id(head.deleted, reply);
    reply_entry_number("entries-added", head.added, reply);
    reply.bulk(b"recorded-first-entry-id");
    reply_id(stream.first().unwrap_or_default(), reply);
    if is_full {
        reply.bulk(b"entries");
        let entries: Vec<_> = stream.iter_from(0).take(most).collect();
        reply.array(entries.len());
        entries.into_iter().for_each(|(id, words)| reply_entry(id, words, reply));
        reply.bulk(b"groups");
        info::describe_groups(stream, most, version, reply);
        return Ok(());
    }
    reply_entry_number("groups", stream.group_count(), reply);
    for (name, index) in [("first-entry", 0), ("last-entry", stream.len().saturating_sub(1))] {
        reply.bulk(name.as_bytes());
        match stream.iter_from(index).next() {
            Some((id, words)) => reply_entry(id, words, reply),
            None => reply.null(),
        }
    }
    Ok(())
}
