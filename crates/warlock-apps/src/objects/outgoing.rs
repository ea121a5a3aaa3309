//! The messages that `/v1/objects` sends, made from the replies of the node.

use std::collections::BTreeMap;

use serde::Serialize;
use warlock_bridge::link::Reply;

use crate::limits::OBJECT_PERIOD;
use warlock_gateway::parameters::ID_MAX;
use warlock_gateway::text::Text;

/// The serial number of each client.
type Serials<'a> = BTreeMap<&'a str, i64>;

#[derive(Serialize)]
#[serde(tag = "kind", rename_all = "lowercase")]
pub(super) enum Outgoing<'a> {
    /// `date` and `period` are in milliseconds.
    Welcome {
        user: &'a str,
        secret: Option<&'a str>,
        date: i64,
        period: u128,
    },
    State {
        object: &'a str,
        position: &'a str,
        /// Null if the key does not exist.
        value: Option<Value>,
        /// Those of each member of `value`.
        tags: Vec<Serials<'a>>,
        serials: Serials<'a>,
        /// Adds that were removed before they arrived: member, client and serial number.
        removals: Vec<(Text, &'a str, i64)>,
    },
    Event {
        object: &'a str,
        /// The position before the operations.
        since: &'a str,
        position: &'a str,
        client: &'a str,
        ops: Vec<Operation<'a>>,
        /// That of a counter after the operations.
        #[serde(skip_serializing_if = "Option::is_none")]
        value: Option<Value>,
    },
    Synced {
        object: &'a str,
        position: &'a str,
    },
    Ack {
        object: &'a str,
        client: &'a str,
        through: i64,
    },
    Expected {
        object: &'a str,
        client: &'a str,
        number: u64,
    },
    /// Without a client, it is the object that cannot be followed.
    Refused {
        object: &'a str,
        client: Option<&'a str>,
        status: u16,
        code: &'a str,
        detail: &'a str,
    },
    Pong,
}

#[derive(Serialize)]
#[serde(untagged)]
pub(super) enum Value {
    Members(Vec<Text>),
    Number(i64),
    /// A number that JavaScript would round.
    Digits(String),
}

#[derive(Serialize)]
#[serde(untagged)]
pub(super) enum Operation<'a> {
    Add { serial: i64, add: Text, seen: Serials<'a> },
    Remove { serial: i64, remove: Text, seen: Serials<'a> },
    Increment { serial: i64, increment: Value },
}

impl<'a> Outgoing<'a> {
    /// From the reply to `SHARED.HELLO`. Anybody can act as an app, so that has no secret.
    pub(super) fn welcome(reply: &'a Reply, is_app: bool) -> Option<Self> {
        Some(Self::Welcome {
            user: reply.field("user")?.as_str()?,
            secret: reply.field("key")?.as_str().filter(|_| !is_app),
            date: reply.field("date")?.as_integer()?,
            period: OBJECT_PERIOD.as_millis(),
        })
    }

    /// From the reply to `SHARED.READ`: a state, or any number of events.
    pub(super) fn changes(
        object: &'a str,
        mut since: &'a str,
        reply: &'a Reply,
    ) -> Option<Vec<Self>> {
        let Some(events) = reply.field("events") else {
            return Some(vec![Self::state(object, reply)?]);
        };
        let next = |reply| {
            let event = Self::event(object, since, reply)?;
            since = event.position()?;
            Some(event)
        };
        events.as_array()?.iter().map(next).collect()
    }

    /// Where a client is after a state or an event.
    pub(super) const fn position(&self) -> Option<&'a str> {
        let (Self::State { position, .. } | Self::Event { position, .. }) = *self else {
            return None;
        };
        Some(position)
    }

    fn state(object: &'a str, reply: &'a Reply) -> Option<Self> {
        let (Reply::Map(members), Reply::Map(serials)) =
            (reply.field("members")?, reply.field("serials")?)
        else {
            return None;
        };
        let names: Vec<_> = members.iter().map(|(name, _)| text(name)).collect::<Option<_>>()?;
        let serial =
            |(client, serial): &'a (Reply, Reply)| client.as_str().zip(serial.as_integer());
        let removal = |removal: &'a Reply| {
            let [member, client, serial] = removal.as_array()? else { return None };
            Some((text(member)?, client.as_str()?, serial.as_integer()?))
        };
        Some(Self::State {
            object,
            position: reply.field("position")?.as_str()?,
            value: if names.is_empty() { counter(reply) } else { Some(Value::Members(names)) },
            tags: members.iter().map(|(_, it)| tags(it)).collect::<Option<_>>()?,
            serials: serials.iter().map(serial).collect::<Option<_>>()?,
            removals: reply
                .field("removals")?
                .as_array()?
                .iter()
                .map(removal)
                .collect::<Option<_>>()?,
        })
    }

    fn event(object: &'a str, since: &'a str, reply: &'a Reply) -> Option<Self> {
        let operations = reply.field("operations")?.as_array()?.iter().map(operation);
        Some(Self::Event {
            object,
            since,
            position: reply.field("position")?.as_str()?,
            client: reply.field("client")?.as_str()?,
            ops: operations.collect::<Option<_>>()?,
            value: counter(reply),
        })
    }
}

fn operation(reply: &Reply) -> Option<Operation<'_>> {
    let [Reply::Integer(serial), verb, arguments @ ..] = reply.as_array()? else { return None };
    let serial = *serial;
    Some(match (verb.as_str()?, arguments) {
        ("ADD", [member, seen]) => Operation::Add { serial, add: text(member)?, seen: tags(seen)? },
        ("REMOVE", [member, seen]) => {
            Operation::Remove { serial, remove: text(member)?, seen: tags(seen)? }
        }
        ("INCRBY", [amount]) => Operation::Increment { serial, increment: number(amount)? },
        _ => return None,
    })
}

fn tags(reply: &Reply) -> Option<Serials<'_>> {
    let tags = reply.as_str()?.split(',').filter_map(|tag| tag.split_once(':'));
    tags.map(|(client, serial)| Some((client, serial.parse().ok()?))).collect()
}

fn counter(reply: &Reply) -> Option<Value> {
    number(reply.field("counter")?)
}

fn number(reply: &Reply) -> Option<Value> {
    let number = reply.as_integer()?;
    let is_exact = number.unsigned_abs() <= ID_MAX;
    Some(if is_exact { Value::Number(number) } else { Value::Digits(number.to_string()) })
}

fn text(reply: &Reply) -> Option<Text> {
    reply.as_bytes().map(Text::new)
}
