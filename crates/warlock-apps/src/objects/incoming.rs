//! The messages that a client sends to `/v1/objects`.

use std::collections::BTreeMap;

use serde::Deserialize;
use warlock_bridge::link::Command;
use warlock_bridge::problem::Problem;
use warlock_errors::HttpError;

use crate::limits::{MEMBER_BYTES_MAX, NAME_BYTES_MAX, OPERATIONS_MAX};
use crate::sockets::malformed;
use warlock_gateway::parameters::ID_MAX;

#[derive(Deserialize)]
#[serde(tag = "kind", rename_all = "lowercase", deny_unknown_fields)]
pub(super) enum Incoming {
    /// Follows further objects, each from a position or from its state.
    Hello {
        client: Option<String>,
        #[serde(default)]
        since: BTreeMap<String, Option<String>>,
    },
    Ops(Batch),
    Leave {
        object: String,
    },
    Ping,
}

/// Operations of one client on one object, numbered from `from` on.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Batch {
    pub(super) object: String,
    pub(super) client: Option<String>,
    r#type: Type,
    from: u64,
    list: Vec<Operation>,
}

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Type {
    Set,
    Counter,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Operation {
    add: Option<String>,
    remove: Option<String>,
    /// The serial number of each client's tag.
    #[serde(default)]
    seen: BTreeMap<String, u64>,
    increment: Option<i64>,
}

impl Batch {
    /// The command that executes it for `client`.
    pub(super) fn command(&self, client: &str) -> Result<Command, Problem> {
        if !is_client(client) {
            return Err(malformed(NO_CLIENT));
        } else if !(1..=ID_MAX).contains(&self.from) || self.list.is_empty() {
            return Err(malformed("from is counted from 1, and list has at least one operation"));
        } else if self.list.len() > OPERATIONS_MAX || self.object.len() > NAME_BYTES_MAX {
            let rule = format!("{OPERATIONS_MAX} operations, and a name of {NAME_BYTES_MAX} bytes");
            return Err(Problem::new(
                HttpError::MessageTooLarge,
                format!("ops has at most {rule}"),
            ));
        }
        let start = Command::new("SHARED.APPLY").args([&self.object, client]).number(self.from);
        self.list.iter().try_fold(start, |command, it| it.append_to(command, self.r#type))
    }
}

impl Operation {
    fn append_to(&self, command: Command, r#type: Type) -> Result<Command, Problem> {
        let (verb, member) = match (r#type, &self.add, &self.remove, self.increment) {
            (Type::Set, Some(member), None, None) => ("ADD", member),
            (Type::Set, None, Some(member), None) => ("REMOVE", member),
            (Type::Counter, None, None, Some(amount)) => {
                return Ok(command.arg("INCRBY").number(amount));
            }
            _ => return Err(malformed("an operation has add or remove on a set, or increment")),
        };
        let is_tag = |(client, serial): (&String, &u64)| {
            (client == "store" || is_client(client)) && *serial <= ID_MAX
        };
        if !self.seen.iter().all(is_tag) {
            return Err(malformed("seen has the ids of clients, each with a serial number"));
        } else if member.len() > MEMBER_BYTES_MAX {
            let detail = format!("a member has at most {MEMBER_BYTES_MAX} bytes");
            return Err(Problem::new(HttpError::MessageTooLarge, detail));
        }
        let tags = self.seen.iter().map(|(client, serial)| format!("{client}:{serial}"));
        Ok(command.arg(verb).arg(member).arg(Vec::from_iter(tags).join(",")))
    }
}

const NO_CLIENT: &str = "the id of a client is its expiry in milliseconds, a hyphen, and 16 \
                         hexadecimal digits in lower case";

fn is_client(id: &str) -> bool {
    let Some((date, random)) = id.split_once('-') else { return false };
    let is_date = date.len() == 13 && date.bytes().all(|it| it.is_ascii_digit());
    let is_random = random.bytes().all(|it| matches!(it, b'0'..=b'9' | b'a'..=b'f'));
    is_date && !date.starts_with('0') && is_random && random.len() == 16
}
