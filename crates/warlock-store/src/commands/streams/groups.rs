//! Commands on groups of consumers, which share the entries of a stream.

use warlock_data::base::placement::Key;
use warlock_data::value::View as _;
use warlock_data::value::stream::{Group, Head, Id, Stream};

use super::claims::{xautoclaim, xclaim};
use super::consumers::{checked, given, group_notification, no_group_in, see, text};
use super::delivery::xreadgroup;
use super::ids::{parse_id, parse_ids};
use super::info::xpending;
use crate::commands::spec::{
    ChangeSign, CommandSpec, Counted, Growth, Offered, Property, Resp2, Rewrite, read, rows, write,
};
use crate::commands::step::Step;
use crate::commands::{Outcome, refuse, wrong_subcommand};

pub(crate) const COMMANDS: &[CommandSpec] = rows![
    write("xgroup", -2, xgroup, "", "stream")
        .with(Property::ChangesOnlyGroups)
        .change_sign(ChangeSign::Creation)
        .docs("5.0.0", "Depends on the subcommand", "Manage the consumer groups of a stream")
        .subcommands(rows![
            write("xgroup|create", -5, xgroup, "denyoom", "stream")
                .key_at(2, "RW insert")
                .docs("5.0.0", "O(1)", "Create a consumer group")
                .usage("key groupname <id | $> [MKSTREAM] [ENTRIESREAD entries-read]"),
            write("xgroup|createconsumer", 5, xgroup, "denyoom", "stream")
                .key_at(2, "RW insert")
                .docs("6.2.0", "O(1)", "Create a consumer")
                .usage("key groupname consumername"),
            write("xgroup|delconsumer", 5, xgroup, "", "stream")
                .key_at(2, "RW delete")
                .docs("5.0.0", "O(1)", "Delete a consumer with all that waits for its confirmation")
                .usage("key groupname consumername"),
            write("xgroup|destroy", 4, xgroup, "", "stream")
                .key_at(2, "RW delete")
                .docs("5.0.0", "O(1)", "Delete a consumer group")
                .usage("key groupname"),
            write("xgroup|help", 2, xgroup, "loading stale", "stream")
                .judged_as("", "write")
                .help_docs("5.0.0"),
            write("xgroup|setid", -5, xgroup, "", "stream")
                .key_at(2, "RW update")
                .docs("5.0.0", "O(1)", "Set the last ID that a group was given")
                .usage("key groupname <id | $> [ENTRIESREAD entries-read]"),
        ]),
    write("xreadgroup", -7, xreadgroup, "blocking movablekeys", "stream")
        .with(Property::ChangesOnlyGroups)
        .with(Property::ReadsInGroup)
        .grows(Growth::Unbounded)
        .counts(Counted::NamedTwice)
        .in_resp2(Resp2::Streams)
        .rewrites(Rewrite::StreamRead)
        .change_sign(ChangeSign::Never)
        .returning_value("")
        .silent()
        .keys_behind("STREAMS", "RO access")
        .waits("BLOCK")
        .offered(Offered::Kept)
        .docs("5.0.0", "O(M) for M entries returned", "Get entries as a member of a consumer group")
        .usage(
            "GROUP group consumer [COUNT count] [BLOCK milliseconds] [CLAIM min-idle-time] [NOACK] \
             STREAMS key [key ...] id [id ...]",
        ),
    write("xack", -4, xack, "fast", "stream")
        .with(Property::ChangesOnlyGroups)
        .counts(Counted::Named)
        .change_sign(ChangeSign::Never)
        .silent()
        .key("RW update")
        .offered(Offered::Kept)
        .docs("5.0.0", "O(log(N)) for each entry", "Confirm that entries were processed")
        .usage("key group id [id ...]"),
    read("xpending", -3, xpending, "", "stream")
        .with(Property::RepliesDiffer)
        .in_resp2(Resp2::LastNullArray)
        .key("RO access")
        .tips("nondeterministic_output")
        .docs(
            "5.0.0",
            "O(M) for M entries looked at",
            "Look at the entries that wait for their confirmation",
        )
        .usage("key group [[IDLE min-idle-time] start end count [consumer]]"),
    write("xclaim", -6, xclaim, "fast", "stream")
        .with(Property::ChangesOnlyGroups)
        .with(Property::ClaimsIdle)
        .grows(Growth::Unbounded)
        .counts(Counted::Named)
        .change_sign(ChangeSign::Never)
        .returning_value("")
        .silent()
        .key("RW update")
        .tips("nondeterministic_output")
        .offered(Offered::Kept)
        .docs("5.0.0", "O(log(N)) for each entry", "Take entries over from another consumer")
        .usage(
            "key group consumer min-idle-time id [id ...] [IDLE ms] [TIME \
             unix-time-milliseconds] [RETRYCOUNT count] [FORCE] [JUSTID] [LASTID id]",
        ),
    write("xautoclaim", -6, xautoclaim, "fast", "stream")
        .with(Property::ChangesOnlyGroups)
        .with(Property::ClaimsIdle)
        .grows(Growth::Unbounded)
        .counts(Counted::Named)
        .change_sign(ChangeSign::Never)
        .returning_value("")
        .silent()
        .heavy_from(6)
        .key("RW delete")
        .tips("nondeterministic_output")
        .offered(Offered::Kept)
        .docs(
            "6.2.0",
            "O(M) for M entries looked at",
            "Take over the entries that have waited for longest",
        )
        .usage("key group consumer min-idle-time start [COUNT count] [JUSTID]"),
];

pub(super) fn xgroup(step: &mut Step<'_, '_, '_>) -> Outcome {
    let word = step.arg(1).to_ascii_lowercase();
    if word == b"help" {
        return step.help(COMMANDS);
    }
    let (key, name) = (step.key(2), checked(step.arg(3))?);
    let (creates, read) = match &word[..] {
        b"create" | b"setid" => group_options(step, &word)?,
        _ => (false, None),
    };
    let stream = step.scope.copy::<Stream<'_>>(key)?;
    if stream.is_none() && !creates {
        return refuse(
            "ERR The XGROUP subcommand requires the key to exist. Note that for CREATE you may \
             want to use the MKSTREAM option to create an empty stream automatically.",
        );
    }
    let known = stream.as_ref().and_then(|stream| stream.group(name));
    if known.is_none() && word != b"create" && word != b"destroy" {
        return refuse(no_group_in(key.bytes, name));
    }
    step.scope.notification = group_notification(&word);
    match &word[..] {
        b"create" | b"setid" => {
            let last = stream.map_or(Id::MIN, |stream| stream.head().last);
            let delivered = match step.arg(4) {
                b"$" => last,
                b"-" if word == b"setid" => Id::MIN,
                b"+" if word == b"setid" => Id::MAX,
                text => parse_id(text, 0)?,
            };
            if word == b"create" && known.is_some() {
                return refuse("BUSYGROUP Consumer Group name already exists");
            }
            put_group(step, key, name, Group { delivered, read })
        }
        b"destroy" => {
            let is_gone =
                step.scope.edit(key, |stream: &mut Stream<'_>| Ok(stream.remove_group(name)))?;
            step.count(usize::from(is_gone))
        }
        b"createconsumer" => {
            let (consumer, now_ms) = (checked(step.arg(4))?, step.date_ms()?);
            let is_new = step.scope.edit(key, |stream: &mut Stream<'_>| {
                let is_new = stream.consumer(name, consumer).is_none();
                if is_new {
                    see(stream, name, consumer, now_ms, false);
                }
                Ok(is_new)
            })?;
            step.count(usize::from(is_new))
        }
        _ => {
            let consumer = step.arg(4);
            let remove = |stream: &mut Stream<'_>| Ok(stream.remove_consumer(name, consumer));
            let pending = step.scope.edit(key, remove)?;
            step.scope.budget.charge(pending.saturating_mul(given(name, consumer)));
            step.reply_integer(pending.cast_signed())
        }
    }
}

/// Whether `XGROUP CREATE` or `XGROUP SETID` makes the stream, and how much the group has read.
fn group_options(step: &Step<'_, '_, '_>, word: &[u8]) -> Outcome<(bool, Option<u64>)> {
    let (mut args, mut creates, mut read) = (step.args(5), false, None);
    while !args.is_empty() {
        match () {
            () if word == b"create" && args.takes("MKSTREAM") => creates = true,
            () if args.takes_option("ENTRIESREAD") => {
                let count = args.next_integer()?;
                if count < -1 {
                    return refuse("ERR value for ENTRIESREAD must be positive or -1");
                }
                read = u64::try_from(count).ok();
            }
            () => return refuse(wrong_subcommand("XGROUP", &text(step.arg(1)))),
        }
    }
    Ok((creates, read))
}

fn put_group(step: &mut Step<'_, '_, '_>, key: Key<'_>, name: &[u8], group: Group) -> Outcome {
    step.scope.edit(key, |stream: &mut Stream<'_>| {
        if stream.is_empty() {
            // A new stream is there from now on.
            stream.set_head(Head::default());
        }
        stream.put_group(name, group);
        Ok(())
    })?;
    step.ok()
}

fn xack(step: &mut Step<'_, '_, '_>) -> Outcome {
    let (key, group) = (step.key(1), step.arg(2));
    let stream = step.scope.view::<Stream<'_>>(key)?;
    if stream.and_then(|stream| stream.group(group)).is_none() {
        return step.count(0);
    }
    let ids = parse_ids(&step.args(3))?;
    let confirmed = step.scope.edit(key, |stream: &mut Stream<'_>| {
        Ok(ids.into_iter().filter(|id| stream.confirm(group, *id).is_some()).count())
    })?;
    step.count(confirmed)
}
