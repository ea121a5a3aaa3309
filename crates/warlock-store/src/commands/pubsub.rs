//! Commands on channels.

use warlock_data::base::pattern::Pattern;
use warlock_data::base::version::Feature;
use warlock_data::log::entry::Caller;
use warlock_keyspace::features::clients::subscriptions;
use warlock_keyspace::keyspace::clients::topics::Topic;
use warlock_keyspace::keyspace::scope::Scope;
use warlock_keyspace::keyspace::state::State;
use warlock_keyspace::keyspace::visibility::Named;

use super::step::Step;
use super::{CommandError, Outcome, SYNTAX, refuse, room};
use crate::commands::spec::{CommandSpec, Extra, read, rows, write};

const SUBSCRIBING: &str = "pubsub noscript loading stale";
const PUBLISHING: &str = "pubsub loading stale may_replicate fast";
const ASKING: &str = "pubsub loading stale";

pub(crate) const COMMANDS: &[CommandSpec] = rows![
    write("subscribe", -2, |step| begin(step, Topic::Channel, "subscribe"), SUBSCRIBING, "pubsub")
        .requires(Extra::Subscribe { is_pattern: false })
        .subscribes()
        .docs("2.0.0", "O(N) for N channels", "Listen for messages published to channels")
        .usage("channel [channel ...]"),
    write(
        "psubscribe",
        -2,
        |step| begin(step, Topic::Pattern, "psubscribe"),
        SUBSCRIBING,
        "pubsub",
    )
    .requires(Extra::Subscribe { is_pattern: true })
    .subscribes()
    .docs("2.0.0", "O(N) for N patterns", "Listen on all channels that match patterns")
    .usage("pattern [pattern ...]"),
    write("ssubscribe", -2, ssubscribe, SUBSCRIBING, "pubsub")
        .requires(Extra::Subscribe { is_pattern: false })
        .subscribes()
        .keys(1, -1, 1, "not_key")
        .docs("7.0.0", "O(N) for N channels", "Listen for messages published to shard channels")
        .usage("shardchannel [shardchannel ...]"),
    write(
        "unsubscribe",
        -1,
        |step| end(step, Topic::Channel, "unsubscribe"),
        SUBSCRIBING,
        "pubsub",
    )
    .subscribes()
    .heavy()
    .docs("2.0.0", "O(N) for N channels", "Stop listening to channels")
    .usage("[channel [channel ...]]"),
    write("punsubscribe", -1, punsubscribe, SUBSCRIBING, "pubsub")
        .subscribes()
        .heavy()
        .docs("2.0.0", "O(N) for N patterns", "Stop listening to patterns")
        .usage("[pattern [pattern ...]]"),
    write("sunsubscribe", -1, sunsubscribe, SUBSCRIBING, "pubsub")
        .subscribes()
        .heavy()
        .keys(1, -1, 1, "not_key")
        .docs("7.0.0", "O(N) for N channels", "Stop listening to shard channels")
        .usage("[shardchannel [shardchannel ...]]"),
    write("publish", 3, |step| send(step, Topic::Channel), PUBLISHING, "pubsub")
        .requires(Extra::Publish)
        .light_below::<1, 1024>()
        .docs("2.0.0", "O(N+M) for N subscribers and M patterns", "Send a message to a channel")
        .usage("channel message"),
    write("spublish", 3, |step| send(step, Topic::ShardChannel), PUBLISHING, "pubsub")
        .requires(Extra::Publish)
        .key("not_key")
        .docs("7.0.0", "O(N) for N subscribers", "Send a message to a shard channel")
        .usage("shardchannel message"),
    read("pubsub", -2, pubsub, "", "pubsub")
        .docs("2.8.0", "Depends on the subcommand", "Look at the subscriptions of the cluster")
        .subcommands(rows![
            read("pubsub|channels", -2, pubsub, ASKING, "pubsub")
                .docs("2.8.0", "O(N) for N channels", "List the channels that have subscribers")
                .usage("[pattern]"),
            read("pubsub|help", 2, pubsub, "loading stale", "pubsub")
                .judged_as("", "pubsub")
                .help_docs("6.2.0"),
            read("pubsub|numpat", 2, pubsub, ASKING, "pubsub").docs(
                "2.8.0",
                "O(1)",
                "Get the number of different patterns that have subscribers",
            ),
            read("pubsub|numsub", -2, pubsub, ASKING, "pubsub")
                .docs("2.8.0", "O(N) for N channels", "Get the number of subscribers of channels")
                .usage("[channel [channel ...]]"),
            read("pubsub|shardchannels", -2, pubsub, ASKING, "pubsub")
                .docs("7.0.0", "O(N) for N channels", "List the shard channels with subscribers")
                .usage("[pattern]"),
            read("pubsub|shardnumsub", -2, pubsub, ASKING, "pubsub")
                .docs("7.0.0", "O(N) for N channels", "Count the subscribers of shard channels")
                .usage("[shardchannel [shardchannel ...]]"),
        ]),
];

fn ssubscribe(step: &mut Step<'_, '_, '_>) -> Outcome {
    if subscriber(step).is_ok() && is_in_transaction(step) {
        return refuse("ERR SSUBSCRIBE isn't allowed for a DENY BLOCKING client");
    }
    begin(step, Topic::ShardChannel, "ssubscribe")
}

fn begin(step: &mut Step<'_, '_, '_>, topic: Topic, word: &str) -> Outcome {
    subscribe(step, (topic, word), step.args(1).rest())
}

/// Subscribes to a channel on which the state machine itself publishes.
pub(super) fn listen(step: &mut Step<'_, '_, '_>, channel: &[u8]) -> Outcome {
    subscribe(step, (Topic::Channel, "subscribe"), [channel].into_iter())
}

fn subscribe<'n>(
    step: &mut Step<'_, '_, '_>,
    (topic, word): (Topic, &str),
    names: impl ExactSizeIterator<Item = &'n [u8]> + Clone,
) -> Outcome {
    let caller = subscriber(step)?;
    room::admit_for_client(step.scope, names.clone().map(<[u8]>::len).sum())?;
    step.scope.state().clients.topics.admit(step.scope.tenant(), topic, names.clone())?;
    let state = step.scope.state_mut();
    state.admit_app(state.user, || names.clone().map(subscriptions::accounted_bytes).sum())?;
    group_confirmations(step, names.len());
    for name in names {
        let counts = subscriptions::subscribe(step.scope, caller, topic, name);
        confirm(step, (topic, word), Some(name), counts);
    }
    subscriptions::report_counts(step.scope, caller);
    Ok(())
}

fn punsubscribe(step: &mut Step<'_, '_, '_>) -> Outcome {
    end(step, Topic::Pattern, "punsubscribe")
}

fn sunsubscribe(step: &mut Step<'_, '_, '_>) -> Outcome {
    end(step, Topic::ShardChannel, "sunsubscribe")
}

/// Without names all subscriptions of the kind end.
fn end(step: &mut Step<'_, '_, '_>, topic: Topic, word: &str) -> Outcome {
    let (caller, named) = (subscriber(step)?, step.args(1));
    let all =
        if named.is_empty() { subscriptions::names(step.scope, caller, topic) } else { Vec::new() };
    group_confirmations(step, (all.len() + named.len()).max(1));
    for name in all.iter().map(|name| &**name).chain(named.rest()) {
        let counts = subscriptions::unsubscribe(step.scope, caller, topic, name);
        confirm(step, (topic, word), Some(name), counts);
    }
    let counts = subscriptions::report_counts(step.scope, caller);
    if named.is_empty() && all.is_empty() {
        confirm(step, (topic, word), None, counts);
    }
    Ok(())
}

fn subscriber(step: &Step<'_, '_, '_>) -> Outcome<Caller> {
    step.caller().ok_or(CommandError::refused("ERR Command not allowed inside a transaction"))
}

/// No script can subscribe, so nothing else may be taken back here.
fn is_in_transaction(step: &Step<'_, '_, '_>) -> bool {
    step.scope.state().undo.is_some()
}

/// Makes one element of the confirmations in a transaction, so that the client's node can tell
/// which reply belongs to which command. The node removes the header.
fn group_confirmations(step: &mut Step<'_, '_, '_>, count: usize) {
    if is_in_transaction(step) {
        step.reply.array(count);
    }
}

/// Shard channels are counted by themselves.
fn confirm(
    step: &mut Step<'_, '_, '_>,
    (topic, word): (Topic, &str),
    name: Option<&[u8]>,
    [channels, patterns, shard_channels]: [usize; 3],
) {
    let count = if topic == Topic::ShardChannel { shard_channels } else { channels + patterns };
    step.reply.push(3);
    step.reply.bulk(word.as_bytes());
    super::reply_bytes(name, step.reply);
    step.reply.integer(i64::try_from(count).unwrap_or(i64::MAX));
}

fn send(step: &mut Step<'_, '_, '_>, topic: Topic) -> Outcome {
    let count = subscriptions::publish(step.scope, topic, step.arg(1), step.arg(2))?;
    step.reply_integer(count.cast_signed())
}

fn pubsub(step: &mut Step<'_, '_, '_>) -> Outcome {
    let word = step.arg(1).to_ascii_lowercase();
    if word == b"help" {
        return step.help(COMMANDS);
    }
    // Only the applier has an index of the subscriptions.
    step.scope.decided_clock().ok_or(CommandError::Undecided)?;
    let topic = if word.starts_with(b"shard") { Topic::ShardChannel } else { Topic::Channel };
    let (topics, args) = (&step.scope.state().clients.topics, step.args(2));
    if word == b"numpat" {
        step.reply.integer(topics.different()[Topic::Pattern as usize].cast_signed());
    } else if word.ends_with(b"numsub") {
        step.reply.array(2 * args.len());
        for name in args.rest() {
            step.reply.bulk(name);
            let count =
                if may_list(step.scope, name) { topics.subscribers(topic, name) } else { 0 };
            step.reply.integer(count.cast_signed());
        }
    } else {
        return list(step, topic);
    }
    Ok(())
}

fn list(step: &mut Step<'_, '_, '_>, topic: Topic) -> Outcome {
    let mut args = step.args(2);
    let pattern = Pattern::parse(args.next().unwrap_or(b"*")).ok_or(SYNTAX)?;
    args.end()?;
    let state = step.scope.state();
    let is_shown = |named: Named<'_>| named.is_shown(&state.access, state.user);
    let names = state.clients.topics.names(topic).filter(|name| may_list(step.scope, name));
    let names =
        names.filter(|name| Named::by_channel(name).is_none_or(is_shown)).cloned().collect();
    step.reply_matching(names, &pattern)
}

/// Whether the user may learn that a channel has subscribers (A5).
fn may_list(scope: &Scope<'_>, channel: &[u8]) -> bool {
    let State { access, user, .. } = scope.state();
    let is_shown = || {
        access.users.acting(*user).is_ok_and(|account| account.may_use_channel(channel, false))
            && Named::by_channel(channel).is_none_or(|named| named.is_shown(access, *user))
    };
    !scope.shared.has(Feature::PrivateListings) || is_shown()
}
