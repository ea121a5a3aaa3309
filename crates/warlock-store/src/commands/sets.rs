//! Commands on single sets.

use std::borrow::Cow;

use warlock_data::value::set::Set;
use warlock_keyspace::features::objects::edit_members;
use warlock_resp::ReplyWriter;

use super::random::Sample;
use super::scan::{self, Begin, ScanOptions, Scanned};
use super::step::Step;
use super::{CommandError, Outcome, parse_count, reply_bytes};
use crate::commands::spec::{
    Answer, ChangeSign, CommandSpec, Listed, Property, Rewrite, read, rows, write,
};

pub(crate) const COMMANDS: &[CommandSpec] = rows![
    write("sadd", -3, sadd, "denyoom fast", "set")
        .with(Property::ZeroIsUnchanged)
        .key("RW insert")
        .docs("1.0.0", "O(1) for each member", "Add members to a set")
        .usage("key member [member ...]"),
    write("srem", -3, srem, "fast", "set")
        .with(Property::ZeroIsUnchanged)
        .key("RW delete")
        .docs(
            "1.0.0",
            "O(1) for each member",
            "Remove members from a set, and with the last one the key",
        )
        .usage("key member [member ...]"),
    read("scard", 2, scard, "fast", "set")
        .key("RO")
        .docs("1.0.0", "O(1)", "Get the number of members")
        .usage("key"),
    read("sismember", 3, sismember, "fast", "set")
        .key("RO")
        .docs("1.0.0", "O(1)", "Determine if a value is a member")
        .usage("key member"),
    read("smismember", -3, smismember, "fast", "set")
        .key("RO access")
        .docs("6.2.0", "O(N) for N values", "Determine for several values if they are members")
        .usage("key member [member ...]"),
    read("smembers", 2, smembers, "", "set")
        .answers(Answer::Members)
        .key("RO access")
        .tips("nondeterministic_output_order")
        .docs("1.0.0", "O(N) for N members", "Get all members")
        .usage("key"),
    write("spop", -2, spop, "fast", "set")
        .with(Property::WritesAtRandom)
        .heavy_from(3)
        .returning_value("")
        .key("RW access delete")
        .tips("nondeterministic_output")
        .docs("1.0.0", "O(N) for N members returned", "Remove and get random members")
        .usage("key [count]"),
    read("srandmember", -2, srandmember, "", "set")
        .with(Property::RepliesDiffer)
        .rewrites(Rewrite::SampleSize)
        .key("RO access")
        .tips("nondeterministic_output")
        .docs("1.0.0", "O(N) for N members returned", "Get random members")
        .usage("key [count]"),
    write("smove", 4, smove, "fast", "set")
        .with(Property::ZeroIsUnchanged)
        .change_sign(ChangeSign::NewMember)
        .key("RW access delete")
        .key_at(2, "RW insert")
        .docs("1.0.0", "O(1)", "Move a member from one set to another")
        .usage("source destination member"),
    read("sscan", -3, sscan, "", "set")
        .with(Property::RepliesDiffer)
        .lists(Listed::Fields)
        .answers(Answer::Page)
        .rewrites(Rewrite::Cursor(2))
        .key("RO access")
        .tips("nondeterministic_output")
        .docs("2.8.0", "O(1) for each call, O(N) for all N members", "Iterate over members")
        .usage("key cursor [MATCH pattern] [COUNT count]"),
];

fn sadd(step: &mut Step<'_, '_, '_>) -> Outcome {
    let (key, members) = (step.key(1), step.args(2).rest());
    let added = edit_members(step.scope, key, |set| members.filter(|it| set.add(it)).count())?;
    step.count(added)
}

fn srem(step: &mut Step<'_, '_, '_>) -> Outcome {
    let (key, members) = (step.key(1), step.args(2).rest());
    let removed = edit_members(step.scope, key, |set| members.filter(|it| set.remove(it)).count())?;
    step.count(removed)
}

fn scard(step: &mut Step<'_, '_, '_>) -> Outcome {
    let length = step.scope.view::<Set<'_>>(step.key(1))?.map_or(0, |set| set.len());
    step.reply_integer(length.cast_signed())
}

fn sismember(step: &mut Step<'_, '_, '_>) -> Outcome {
    let (key, member) = (step.key(1), step.arg(2));
    let is_member = step.scope.view::<Set<'_>>(key)?.is_some_and(|set| set.contains(member));
    step.count(usize::from(is_member))
}

fn smismember(step: &mut Step<'_, '_, '_>) -> Outcome {
    let (key, members) = (step.key(1), step.args(2).rest());
    let set = step.scope.view::<Set<'_>>(key)?;
    step.reply.array(members.len());
    for member in members {
        let is_member = set.as_ref().is_some_and(|set| set.contains(member));
        step.reply.integer(i64::from(is_member));
    }
    Ok(())
}

fn smembers(step: &mut Step<'_, '_, '_>) -> Outcome {
    let set = step.scope.copy::<Set<'_>>(step.key(1))?;
    step.scope.release()?;
    step.reply.set(length(set.as_ref()));
    step.reply_elements(set.iter().flat_map(|set| set.iter_from(0)))
}

fn length(set: Option<&Set<'_>>) -> usize {
    let length = set.map_or(0, |set| set.len());
    usize::try_from(length).expect("a set fits into memory")
}

/// To remove an element costs as much as to look at so many.
pub(super) const REMOVED: u64 = 4;

fn spop(step: &mut Step<'_, '_, '_>) -> Outcome {
    let (mut args, key) = (step.args(2), step.key(1));
    let count = args.next().ok().map(parse_count).transpose()?;
    if !args.is_empty() {
        return Err(CommandError::Arity);
    }
    let set = step.scope.copy::<Set<'_>>(key)?;
    let length = length(set.as_ref());
    let chosen = step.sample(Sample::Different(count.unwrap_or(1)), length as u64)?;
    step.scope.work(chosen.len() as u64 * REMOVED)?;
    let members = chosen.iter().filter_map(|index| set.as_ref()?.get(*index));
    let mut members: Vec<Vec<u8>> = members.map(Cow::into_owned).collect();
    // An edit would copy the nodes that it shares with this copy.
    drop(set);
    match count {
        None => reply_bytes(members.first().map(Vec::as_slice), step.reply),
        Some(_) => {
            step.reply.set(members.len());
            members.iter().for_each(|member| step.reply.bulk(member));
        }
    }
    if members.len() == length {
        if !members.is_empty() {
            step.scope.notify(key, step.scope.notification);
            step.scope.remove(key);
        }
        return Ok(());
    }
    edit_members(step.scope, key, |set| members.retain(|member| !set.remove(member)))
}

fn srandmember(step: &mut Step<'_, '_, '_>) -> Outcome {
    let (mut args, key) = (step.args(2), step.key(1));
    let sample = args.next().ok().map(Sample::parse).transpose()?;
    args.end()?;
    let set = step.scope.copy::<Set<'_>>(key)?;
    step.scope.release()?;
    let chosen = step.sample(sample.unwrap_or(Sample::Any(1)), length(set.as_ref()) as u64)?;
    let mut members = chosen.iter().filter_map(|index| set.as_ref()?.get(*index));
    if sample.is_none() {
        reply_bytes(members.next().as_deref(), step.reply);
        return Ok(());
    }
    step.reply.array(chosen.len());
    step.reply_elements(members)
}

fn smove(step: &mut Step<'_, '_, '_>) -> Outcome {
    let (source, target, member) = (step.key(1), step.key(2), step.arg(3));
    let Some(set) = step.scope.view::<Set<'_>>(source)? else { return step.count(0) };
    let is_member = set.contains(member);
    step.scope.view::<Set<'_>>(target)?;
    if is_member && source.bytes != target.bytes {
        step.scope.notification.name = "srem";
        edit_members(step.scope, source, |set| set.remove(member))?;
        step.scope.notification.name = "sadd";
        edit_members(step.scope, target, |set| set.add(member))?;
    }
    step.count(usize::from(is_member))
}

fn sscan(step: &mut Step<'_, '_, '_>) -> Outcome {
    scan::look::<Set<'static>>(step)
}

impl Scanned for Set<'static> {
    fn write_page(&self, options: &ScanOptions, reply: &mut ReplyWriter<'_>, begin: Begin<'_>) {
        let (next, found) = options.page(self.members());
        begin(next, found.len(), reply);
        found.iter().for_each(|[member, _]| reply.bulk(member));
    }
}
