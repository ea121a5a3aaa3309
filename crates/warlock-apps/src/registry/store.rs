//! The registry's data in Warlock. Each function is one round trip to the node.
//!
//! | key | holds | expires |
//! |---|---|---|
//! | `registry:KIND:ID` | a record | a day after it is disconnected |
//! | `registry:status:KIND:ID` | `created` or `live`; a feed covers these keys | after `expires` |
//! | `registry:INDEX:VALUE` | a hash of ids | each id with its record |
//! | `registry:hyperties` | a hash of all hyperty ids, to count them | the same |
//! | `registry:gone` | a hash of what was reported as disconnected | each after a day |

use std::sync::LazyLock;

use axum::http::StatusCode;
use warlock_gateway::{
    Access, Caller, Command, ErrorCode, IntoResult as _, Problem, Reply, Script,
};

use super::answer::{Answer, Refusal};
use super::limits::{RECORD_BYTES, REPLY_BYTES, REPLY_RECORDS, RETENTION_MS, USER_HYPERTIES};
use super::record::{Fields, Kind, Record, quoted};

pub(crate) const FEED: &str = "registry:changes";
pub(crate) const GONE: &str = "registry:gone";

static WRITE: LazyLock<Script> = LazyLock::new(|| Script::new(include_str!("scripts/write.lua")));
static LIST: LazyLock<Script> =
    LazyLock::new(|| Script::read_only(include_str!("scripts/list.lua")));

/// What becomes of a record.
#[derive(Debug)]
pub(crate) enum Write {
    Replace(Fields),
    Change(Fields),
    Delete,
}

/// Changes a record, unless it belongs to another user than `owner`. Returns whether its status
/// has changed.
pub(crate) async fn write(
    caller: &Caller,
    (kind, id): (Kind, &str),
    owner: Option<&str>,
    write: Write,
) -> Answer<bool> {
    let (verb, fields) = match write {
        Write::Replace(fields) => ("replace", fields),
        Write::Change(fields) => ("change", fields),
        Write::Delete => ("delete", Fields::default()),
    };
    // Its change alone is too large, so it need not enter the log.
    if fields.lines.len() > RECORD_BYTES {
        return Err(too_large());
    }
    let [record, status] = keys(kind, id);
    let owner = owner.map(quoted).unwrap_or_default();
    let words = [verb, kind.name(), id, &owner, fields.status.unwrap_or_default(), &fields.lines];
    let limits = [RETENTION_MS, RECORD_BYTES, USER_HYPERTIES];
    let reply = eval(caller, &WRITE, &[&record, &status, FEED], &words, &limits).await?;
    let (status, message) = match reply.as_str().unwrap_or_default() {
        "changed" => return Ok(true),
        "unchanged" => return Ok(false),
        "absent" => return Err(Refusal::NotFound),
        "large" => return Err(too_large()),
        "full" => (
            StatusCode::CONFLICT,
            format!("The user has {USER_HYPERTIES} hyperties already: delete some"),
        ),
        "evicting" => (
            StatusCode::SERVICE_UNAVAILABLE,
            "The registry needs CONFIG SET maxmemory-policy noeviction".to_owned(),
        ),
        _ => return Err(unexpected()),
    };
    Err(Refusal::Registry(status, message))
}

fn too_large() -> Refusal {
    let message = format!("A record must have at most {RECORD_BYTES} bytes");
    Refusal::Registry(StatusCode::PAYLOAD_TOO_LARGE, message)
}

/// The record with this id.
pub(crate) async fn read(caller: &Caller, kind: Kind, id: String) -> Answer<Record> {
    let reply = caller.read(Command::new("MGET").args(keys(kind, &id))).await;
    let [stored, status] = elements(reply.map_err(|it| refusal(caller, it))?)?;
    let stored = Some(stored.into_bytes().ok_or(Refusal::NotFound)?);
    Ok(Record { kind, id, stored, status: status.into_bytes() })
}

/// The records that `index` lists under `value`.
pub(crate) async fn list(
    caller: &Caller,
    kind: Kind,
    index: &str,
    value: &str,
) -> Answer<Vec<Record>> {
    let (key, [records, statuses]) = (["registry", index, value].join(":"), keys(kind, ""));
    let limits = [REPLY_RECORDS, REPLY_BYTES];
    let reply = eval(caller, &LIST, &[&key], &[&records, &statuses], &limits).await?;
    let rows = reply.into_array().ok_or_else(|| {
        let message = format!(
            "More than {REPLY_RECORDS} records or {REPLY_BYTES} bytes match: look them up by \
             another field"
        );
        Refusal::Registry(StatusCode::UNPROCESSABLE_ENTITY, message)
    })?;
    rows.into_iter().map(|row| record(kind, elements(row)?)).collect()
}

/// The number of hyperties, and the lines of `CLUSTER NODES`.
pub(crate) async fn census(caller: &Caller) -> Answer<(i64, String)> {
    let commands =
        vec![Command::new("HLEN").arg("registry:hyperties"), Command::new("CLUSTER").arg("NODES")];
    let replies = caller.pipeline(Access::Read, commands).await.and_then(|replies| {
        replies.into_iter().map(Reply::into_result).collect::<Result<Vec<_>, _>>()
    });
    let replies = replies.map_err(|problem| refusal(caller, problem.of_read()))?;
    let [count, nodes] = elements(Reply::Array(replies))?;
    count.as_integer().zip(nodes.as_str().map(str::to_owned)).ok_or_else(unexpected)
}

/// The keys of a record and of its status.
fn keys(kind: Kind, id: &str) -> [String; 2] {
    ["registry", "registry:status"].map(|prefix| [prefix, kind.name(), id].join(":"))
}

/// Runs a script whose arguments are `words` and then `limits`.
pub(crate) async fn eval(
    caller: &Caller,
    script: &Script,
    keys: &[&str],
    words: &[&str],
    limits: &[usize],
) -> Answer<Reply> {
    let limits = Vec::from_iter(limits.iter().map(usize::to_string));
    let words = words.iter().copied().chain(limits.iter().map(String::as_str));
    let arguments = Vec::from_iter(words.map(str::as_bytes));
    let keys = Vec::from_iter(keys.iter().map(|key| key.as_bytes()));
    caller.eval(script, &keys, &arguments).await.map_err(|problem| refusal(caller, problem))
}

/// Where callers without a login may only read, a write asks for a login.
pub(crate) fn refusal(caller: &Caller, problem: Problem) -> Refusal {
    let needs_login = problem.is(ErrorCode::NoPerm) && caller.is_anonymous();
    let detail = "log in with a password, a bearer token or a client certificate";
    if needs_login { Problem::new(ErrorCode::NoAuth, detail) } else { problem }.into()
}

pub(crate) fn record(kind: Kind, [id, stored, status]: [Reply; 3]) -> Answer<Record> {
    let id = id.as_str().ok_or_else(unexpected)?.to_owned();
    Ok(Record { kind, id, stored: stored.into_bytes(), status: status.into_bytes() })
}

pub(crate) fn elements<const N: usize>(reply: Reply) -> Answer<[Reply; N]> {
    reply.into_array().and_then(|elements| elements.try_into().ok()).ok_or_else(unexpected)
}

pub(crate) fn unexpected() -> Refusal {
    Problem::unexpected("a command of the registry").into()
}
