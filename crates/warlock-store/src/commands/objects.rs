//! Commands on shared objects, with which the gateway serves web pages.

use sha2::{Digest, Sha256};
use warlock_data::base::deadline::MICROSECONDS;
use warlock_data::base::limits::{OBJECT_MEMBER_LENGTH, OBJECT_OPERATIONS_MAX};
use warlock_data::log::entry::User;
use warlock_data::value::tags::{ClientId, Operation, Tags};
use warlock_keyspace::features::objects::clients::Clients;
use warlock_keyspace::features::objects::history::{self, Content, Event, Position};
use warlock_keyspace::features::objects::{self, Object};
use warlock_resp::{ReplyWriter, decimal};

use super::spec::{CommandSpec, read, rows, write};
use super::step::Step;
use super::{Args, CommandError, Outcome, refuse, reply_entry_number};

pub(crate) const COMMANDS: &[CommandSpec] = rows![
    write("shared.apply", -6, apply, "denyoom", "shared")
        .key("RW access update")
        .heavy_from(256)
        .docs("0.2.0", "O(N) for N operations", "Execute operations on a shared object once")
        .usage("key client serial verb argument [argument ...]"),
    // It changes nothing that a client can see, so the right to read is enough.
    write("shared.tag", 2, tag, "denyoom", "shared")
        .judged_as("read", "write")
        .key("RW access")
        .silent()
        .docs("0.2.0", "O(N) for N members", "Give the members of a set the tags of a shared one")
        .usage("key"),
    read("shared.read", -2, read_object, "", "shared")
        .key("RO access")
        .docs("0.2.0", "O(N) for N members or changes", "Get a shared object, or its changes")
        .usage("key [position]"),
    read("shared.hello", 1, hello, "fast", "shared").tips("nondeterministic_output").docs(
        "0.2.0",
        "O(1)",
        "Get the date, and the key by which the tabs of this user know each other",
    ),
];

fn apply(step: &mut Step<'_, '_, '_>) -> Outcome {
    let (key, mut args) = (step.key(1), step.args(4));
    let client = ClientId::parse(step.arg(2)).filter(|it| *it != ClientId::STORE);
    let client = client.ok_or(NO_CLIENT)?;
    let from = decimal::parse(step.arg(3)).and_then(|it| u64::try_from(it).ok());
    let from = from.filter(|it| *it > 0).ok_or("ERR a serial is a number, counted from 1")?;
    let mut operations = Vec::new();
    while !args.is_empty() {
        if operations.len() == OBJECT_OPERATIONS_MAX {
            return refuse(format!("ERR send at most {OBJECT_OPERATIONS_MAX} operations at once"));
        }
        operations.push(parse_operation(&mut args)?);
    }
    let tags = operations.iter().filter_map(|it| Some(it.target()?.1.as_slice().len()));
    step.scope.work((operations.len() + tags.sum::<usize>()) as u64 * OPERATION_WORK)?;
    let last = objects::apply(step.scope, key, (client, from), operations)?;
    step.reply_integer(last.cast_signed())
}

fn parse_operation(args: &mut Args<'_>) -> Outcome<Operation> {
    if args.takes("INCRBY") {
        return args.next_integer().map(Operation::Increment);
    }
    let is_add = args.choice(&[("ADD", true), ("REMOVE", false)]).ok_or(USAGE)?;
    let (member, seen) = (args.next()?, args.next()?);
    if member.len() > OBJECT_MEMBER_LENGTH {
        return refuse(format!("ERR a member has at most {OBJECT_MEMBER_LENGTH} bytes here"));
    }
    let (member, seen) = (member.to_vec(), Tags::parse(seen).ok_or(NO_TAGS)?);
    Ok(if is_add { Operation::Add { member, seen } } else { Operation::Remove { member, seen } })
}

fn tag(step: &mut Step<'_, '_, '_>) -> Outcome {
    let key = step.key(1);
    let was_plain = objects::share(step.scope, key)?;
    step.count(usize::from(was_plain))
}

fn read_object(step: &mut Step<'_, '_, '_>) -> Outcome {
    let (key, mut args) = (step.key(1), step.args(2));
    // A position that means nothing gets the state, like one that is too old.
    let since = args.next().ok().and_then(Position::parse);
    args.end()?;
    let object = Object::read(step.scope, key)?;
    if matches!(&object, Object::Set(set) if !set.is_shared()) {
        return step.null();
    }
    let clients = Clients::read(step.scope, key)?;
    let now = Position { clients: clients.digest(), content: object.content() };
    let events = since.map(|since| history::between(step.scope, key, since, now)).transpose()?;
    step.scope.release()?;
    let Some(events) = events.flatten() else { return reply_state(step, now, &object, &clients) };
    step.reply.map(1);
    step.reply.bulk(b"events");
    step.reply.array(events.len());
    events.iter().for_each(|(position, event)| reply_event(*position, event, step.reply));
    Ok(())
}

fn reply_state(
    step: &mut Step<'_, '_, '_>,
    position: Position,
    object: &Object,
    clients: &Clients,
) -> Outcome {
    let members = if let Object::Set(set) = object { Some(set.members()) } else { None };
    let count = members.map_or(0, |it| it.len());
    let (serials, removals) =
        (Vec::from_iter(clients.serials()), Vec::from_iter(clients.removals()));
    step.scope.work((count + (serials.len() + removals.len()) as u64) * OPERATION_WORK)?;
    let reply = &mut *step.reply;
    reply.map(5);
    reply_position(position, reply);
    reply.bulk(b"members");
    reply.map(super::to_usize(count));
    for (member, tags) in members.iter().flat_map(|it| it.iter_from(0)) {
        reply.bulk(member);
        reply.bulk(Tags::from_bytes(tags).to_string().as_bytes());
    }
    reply.bulk(b"serials");
    reply.map(serials.len());
    serials.iter().for_each(|tag| reply_entry_number(&tag.client.to_string(), tag.serial, reply));
    reply.bulk(b"removals");
    reply.array(removals.len());
    for (tag, member) in removals {
        reply.array(3);
        reply.bulk(member);
        reply_entry_number(&tag.client.to_string(), tag.serial, reply);
    }
    Ok(())
}

fn reply_event(position: Position, event: &Event, reply: &mut ReplyWriter<'_>) {
    reply.map(4);
    reply_position(position, reply);
    reply.bulk(b"client");
    reply.bulk(event.client.to_string().as_bytes());
    reply.bulk(b"operations");
    reply.array(event.operations.len());
    for (serial, operation) in &event.operations {
        reply.array(if operation.target().is_some() { 4 } else { 3 });
        reply.integer(serial.cast_signed());
        match operation {
            Operation::Add { .. } => reply.bulk(b"ADD"),
            Operation::Remove { .. } => reply.bulk(b"REMOVE"),
            Operation::Increment(amount) => {
                reply.bulk(b"INCRBY");
                reply.integer(*amount);
            }
        }
        if let Some((member, seen)) = operation.target() {
            reply.bulk(member);
            reply.bulk(seen.to_string().as_bytes());
        }
    }
}

/// Writes two entries of a map: the position, and the value of a counter there.
fn reply_position(position: Position, reply: &mut ReplyWriter<'_>) {
    reply.bulk(b"position");
    reply.bulk(position.to_string().as_bytes());
    reply.bulk(b"counter");
    match position.content {
        Content::Counter(value) => reply.integer(value),
        Content::Absent | Content::Set(_) => reply.null(),
    }
}

fn hello(step: &mut Step<'_, '_, '_>) -> Outcome {
    let date_us = step.scope.decided_clock().ok_or(CommandError::Undecided)?.date_us();
    let (access, user) = step.scope.asker();
    let account = access.users.acting(user).map_err(|_| "NOAUTH Authentication required.")?;
    // The seed is the one secret of the state. The passwords end the access of a former holder.
    let mut secret = Sha256::new_with_prefix(b"tabs of one user");
    secret.update([step.scope.hasher.seed, user.0 as u64].map(u64::to_le_bytes).as_flattened());
    account.hashes().for_each(|hash| secret.update(hash));
    let is_public = user == User::ANONYMOUS || account.has_no_password();
    step.reply.map(3);
    reply_entry_number("date", date_us / MICROSECONDS, step.reply);
    step.reply.bulk(b"user");
    step.reply.bulk(account.name().as_bytes());
    step.reply.bulk(b"key");
    if is_public { step.null() } else { step.reply_bulk(hex::encode(secret.finalize()).as_bytes()) }
}

/// What an operation, a tag in one or a member of a state costs, as work.
const OPERATION_WORK: u64 = 4;

const USAGE: CommandError = CommandError::refused(
    "ERR syntax error: an operation is ADD member tags, REMOVE member tags or INCRBY increment",
);
const NO_CLIENT: CommandError = CommandError::refused(
    "ERR the id of a client is the date of its expiry in milliseconds, a hyphen, and 16 \
     hexadecimal digits in lower case",
);
const NO_TAGS: CommandError = CommandError::refused(
    "ERR tags are client:serial with commas between them, at most one of each client, or -",
);
