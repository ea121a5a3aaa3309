//! Parses the filters of `CLIENT LIST` and `CLIENT KILL`, and the scope of a command.
//!
//! A connection must match all filters. `NOT-` negates any but `MAXAGE`, `IDLE` and `SKIPME`.

use std::collections::BTreeSet;

use warlock_resp::decimal;
use warlock_store::access::Users;
use warlock_store::{Args, CommandError};

use crate::api::queries::{ClientType, Condition, Filter};
use crate::client::commands::call::{SYNTAX, shown};
use crate::client::state::DATABASES;

/// The letters that Redis and Valkey have for the flags of a client.
const FLAGS: &[u8] = b"ABIEMNOPRSTUbcdeirtux";

/// Whose connections a command concerns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Scope {
    Node,
    Cluster,
}

impl Scope {
    /// Takes `SCOPE NODE` or `SCOPE CLUSTER`, if that comes next.
    pub(super) fn parse(args: &mut Args<'_>) -> Result<Option<Self>, CommandError> {
        if !args.takes("SCOPE") {
            Ok(None)
        } else if args.takes("NODE") {
            Ok(Some(Self::Node))
        } else if args.takes("CLUSTER") {
            Ok(Some(Self::Cluster))
        } else {
            Err("ERR SCOPE must be NODE or CLUSTER".into())
        }
    }
}

/// The options of `CLIENT LIST` or `CLIENT KILL`.
#[derive(Debug, Default)]
pub(super) struct Options {
    pub(super) filter: Filter,
    pub(super) skips_own: Option<bool>,
    pub(super) scope: Option<Scope>,
}

impl Options {
    /// Takes all remaining arguments. As in Redis, `CLIENT KILL` is stricter about ids.
    pub(super) fn parse(
        args: &mut Args<'_>,
        users: &Users,
        is_kill: bool,
    ) -> Result<Self, CommandError> {
        let mut options = Self::default();
        while !args.is_empty() {
            if let Some(scope) = Scope::parse(args)? {
                options.scope = Some(scope);
                continue;
            }
            let (option, value) = (args.next()?.to_ascii_uppercase(), args.next()?);
            let positive = option.strip_prefix(b"NOT-");
            let condition = match (positive.unwrap_or(&option), positive.is_some()) {
                (b"SKIPME", false) => {
                    let is_yes = value.eq_ignore_ascii_case(b"yes");
                    let is_valid = is_yes || value.eq_ignore_ascii_case(b"no");
                    options.skips_own = Some(is_valid.then_some(is_yes).ok_or(SYNTAX)?);
                    continue;
                }
                (b"MAXAGE", false) => Condition::Age(parse_seconds(value, "maxage")?),
                (b"IDLE", false) => Condition::Idle(parse_seconds(value, "idle")?),
                (b"ID", _) => Condition::Ids(parse_ids(value, args, is_kill)?),
                (name, _) => parse_condition(name, value, users)?,
            };
            options.filter.add(condition, positive.is_some());
        }
        Ok(options)
    }
}

fn parse_condition(name: &[u8], value: &[u8], users: &Users) -> Result<Condition, CommandError> {
    let text = String::from_utf8_lossy(value).into_owned();
    Ok(match name {
        b"TYPE" => Condition::Type(match &value.to_ascii_lowercase()[..] {
            b"normal" => ClientType::Normal,
            b"pubsub" => ClientType::Subscriber,
            b"master" | b"primary" | b"replica" | b"slave" => ClientType::Server,
            _ => return Err(format!("ERR Unknown client type '{}'", shown(value)).into()),
        }),
        b"USER" if users.named(value).is_some() => Condition::User(text),
        b"USER" => return Err(format!("ERR No such user '{}'", shown(value)).into()),
        b"ADDR" => Condition::Peer(text),
        b"LADDR" => Condition::Local(text),
        b"IP" => Condition::Ip(text),
        b"NAME" => Condition::Name(text),
        b"LIB-NAME" => Condition::Library(text),
        b"LIB-VER" => Condition::LibraryVersion(text),
        b"FLAGS" if value.iter().all(|flag| FLAGS.contains(flag)) => Condition::Flags(text),
        b"FLAGS" => {
            let flags = shown(value);
            return Err(format!("ERR Unknown flags found in the provided filter: {flags}").into());
        }
        b"DB" => {
            let number = decimal::parse(value).ok_or("ERR DB is not an integer or out of range")?;
            let database = u8::try_from(number).ok().filter(|database| *database < DATABASES);
            let refusal = || format!("ERR DB number should be between 0 and {}", DATABASES - 1);
            Condition::Database(database.ok_or_else(refusal)?)
        }
        _ => return Err(SYNTAX),
    })
}

/// The id `first`, and those that follow it.
fn parse_ids(
    first: &[u8],
    args: &mut Args<'_>,
    is_kill: bool,
) -> Result<BTreeSet<u64>, CommandError> {
    let refusal =
        if is_kill { "ERR client-id should be greater than 0" } else { "ERR Invalid client ID" };
    let mut ids = vec![decimal::parse(first).ok_or(refusal)?];
    while args.rest().next().and_then(decimal::parse).is_some() {
        ids.push(args.next_integer()?);
    }
    // No option consists of one word.
    let is_invalid = if is_kill { ids.iter().any(|id| *id <= 0) } else { args.len() == 1 };
    if is_invalid {
        return Err(refusal.into());
    }
    Ok(ids.into_iter().filter_map(|id| u64::try_from(id).ok()).collect())
}

fn parse_seconds(value: &[u8], name: &str) -> Result<u64, String> {
    let number = decimal::parse(value);
    let number = number.ok_or_else(|| format!("ERR {name} is not an integer or out of range"))?;
    let seconds = u64::try_from(number).ok().filter(|seconds| *seconds > 0);
    seconds.ok_or_else(|| format!("ERR {name} should be greater than 0"))
}
