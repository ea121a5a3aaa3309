//! Native locks.

use std::time::Duration;

use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use serde::Serialize;
use serde_json::json;
use warlock_bridge::auth::Caller;
use warlock_bridge::link::{Command, IntoResult as _, Reply};
use warlock_bridge::problem::Problem;
use warlock_errors::{ErrorCode, HttpError};

use super::keys::TTL;
use super::{invalid, respond};
use crate::limits::{LEASE_TTL_MS, LOCK_WAIT_MAX};
use crate::parameters::{Given, ID_MAX, Kind, Parameter};
use crate::text::{Text, name_in};

const ID: Kind = Kind::Number(ID_MAX);

const HOLD_RULE: &str = "hold needs a session, and excludes ttl and wait; to wait, send \
                         LOCK.ACQUIRE with QUEUE to /v1/command and follow the session's stream";

const ACQUIRE: &[Parameter] = &[
    Parameter {
        name: "ttl",
        kind: TTL,
        help: "Hold the lock for this long. The default is 30s, unless there is a session.",
    },
    Parameter { name: "session", kind: ID, help: "Hold the lock until this session ends." },
    Parameter {
        name: "owner",
        kind: Kind::Text,
        help: "Identifies the request, so that it can be repeated. The default is random.",
    },
    Parameter {
        name: "wait",
        kind: Kind::Time(Duration::ZERO, LOCK_WAIT_MAX),
        help: "Wait in the queue for up to this long. The default is 0, not to wait.",
    },
    Parameter {
        name: "hold",
        kind: TTL,
        help: "The longest hold. The lock is freed a tenth of the session's TTL after this time, \
               even if the session is renewed. Needs `session`, and excludes `ttl` and `wait`.",
    },
    Parameter { name: "shared", kind: Kind::Flag, help: "Take a read lock." },
    Parameter {
        name: "permits",
        kind: Kind::Number(i32::MAX as u64),
        help: "Take one of this many permits of a semaphore.",
    },
];

const INSPECT: &[Parameter] =
    &[Parameter { name: "token", kind: ID, help: "Fail unless this token holds the lock." }];

const EXTEND: &[Parameter] = &[
    Parameter { name: "token", kind: ID, help: "The token of the grant. Required." },
    Parameter {
        name: "ttl",
        kind: TTL,
        help: "Keep the lock for at least this long from now. The default is 30s.",
    },
];

const RELEASE: &[Parameter] = &[
    Parameter { name: "token", kind: ID, help: "The token of the grant." },
    Parameter {
        name: "owner",
        kind: Kind::Text,
        help: "In place of a token: give up whatever this owner holds or waits for.",
    },
];

#[cfg(test)]
#[derive(utoipa::IntoParams)]
#[expect(dead_code, reason = "it only describes the routes")]
struct Target {
    /// Up to 1,024 bytes. It may contain slashes, and any byte that is percent-encoded.
    #[param(min_length = 1, example = "report")]
    name: String,
}

/// A lock that was granted.
#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct Grant {
    /// The fencing token. A later grant has a greater one.
    token: i64,
    owner: String,
    /// For how many milliseconds it was granted. Null if only the session limits it.
    #[cfg_attr(test, schema(required))]
    ttl_ms: Option<u64>,
    /// With `hold`: the log time of the grant in milliseconds, from which the longest hold counts.
    #[serde(skip_serializing_if = "Option::is_none")]
    time: Option<i64>,
}

/// Who holds a lock, and who waits.
#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct Lock {
    /// Empty if the lock is free.
    holders: Vec<Claim>,
    /// In the order of the queue.
    waiters: Vec<Claim>,
}

/// A request for a lock that holds it or waits.
#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub(super) struct Claim {
    owner: String,
    /// Null while it waits.
    token: Option<i64>,
    /// 1 for an exclusive lock, and null for a shared one.
    permits: Option<i64>,
    session: Option<i64>,
    age_ms: Option<i64>,
    /// The milliseconds that are left.
    ttl_ms: Option<i64>,
    /// All locks of the request.
    names: Vec<Text>,
}

/// What an owner has given up.
#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct Withdrawal {
    /// Whether the owner held the lock.
    released: bool,
}

routes! {
    "/v1/locks/{*name}" post(acquire_lock) => ACQUIRE;
    "/v1/locks/{*name}" get(inspect_lock) => INSPECT;
    "/v1/locks/{*name}" patch(extend_lock) => EXTEND;
    "/v1/locks/{*name}" delete(release_lock) => RELEASE;
}

/// Acquire a lock
///
/// After 504, repeat the request with the `owner` in the response: an owner that holds the lock
/// gets the same token again. A client that disconnects leaves the queue.
#[cfg_attr(test, utoipa::path(post, path = "/v1/locks/{*name}", tag = "locks",
    params(Target), responses(
        (status = 200, description = "The lock was granted.", body = Grant),
        (status = 404, description = "The session has ended."),
    (status = 409, description = "The lock was not granted. The member `holder` tells who has it."),
    )))]
async fn acquire_lock(caller: Caller, uri: Uri, body: Bytes) -> Result<Response, Problem> {
    let (given, name) = (Given::parse(ACQUIRE, &uri, &body)?, name_in(&uri)?);
    let owner = given.text("owner").map_or_else(random_owner, |it| Ok(it.to_vec()))?;
    if given.flag("shared") && given.number("permits").is_some() {
        return Err(invalid("a lock is shared or has permits, not both"));
    }
    let session = given.number("session");
    let ttl_ms = given.number("ttl").or(session.is_none().then_some(LEASE_TTL_MS));
    let wait_ms = wait_ms(&given);
    let (permits, hold_ms) = (given.number("permits"), given.number("hold"));
    if hold_ms.is_some() && (ttl_ms.is_some() || wait_ms.is_some()) {
        return Err(invalid(HOLD_RULE));
    }
    let mut command = Command::new("LOCK.ACQUIRE").arg(&name).arg(&owner);
    let options = [("PX", ttl_ms), ("SESSION", session), ("PERMITS", permits), ("HOLD", hold_ms)];
    for (option, number) in options {
        command = number.into_iter().fold(command, |it, number| it.arg(option).number(number));
    }
    let command = command.args(given.flag("shared").then_some("SHARED"));
    // A wait takes a connection of its own, which costs a slot. A free lock needs neither.
    let result = match (caller.write(command.clone()).await, wait_ms) {
        (Ok(reply), Some(ms)) if reply.as_integer().is_none() => {
            caller.wait(vec![command.arg("BLOCK").number(ms)]).await.and_then(|mut replies| {
                replies.pop().ok_or_else(|| Problem::unexpected("LOCK.ACQUIRE"))?.into_result()
            })
        }
        (result, _) => result,
    };
    let owner = String::from_utf8_lossy(&owner).into_owned();
    match result.map(|reply| token_and_time(&reply)) {
        Ok(Some((token, time))) => {
            Ok(respond(StatusCode::OK, &Grant { token, owner, ttl_ms, time }))
        }
        Ok(None) => Err(not_granted(&caller, &name).await),
        Err(problem) if problem.status().is_server_error() => {
            Err(problem.with_member("owner", owner))
        }
        Err(problem) => Err(problem),
    }
}

/// Reads a grant. Only the grant of a request with `HOLD` has a time.
fn token_and_time(reply: &Reply) -> Option<(i64, Option<i64>)> {
    match reply.as_array() {
        Some([token, time]) => Some((token.as_integer()?, time.as_integer())),
        _ => Some((reply.as_integer()?, None)),
    }
}

/// Whether a request for a lock is valid, and does not wait.
pub(super) fn acquires_at_once(uri: &Uri, body: &[u8]) -> bool {
    Given::parse(ACQUIRE, uri, body).is_ok_and(|given| wait_ms(&given).is_none())
}

fn wait_ms(given: &Given) -> Option<u64> {
    // `BLOCK 0` would wait for ever.
    given.number("wait").filter(|ms| *ms > 0)
}

/// Inspect a lock
#[cfg_attr(test, utoipa::path(get, path = "/v1/locks/{*name}", tag = "locks",
    params(Target), responses(
        (status = 200, description = "The holders and the waiters.", body = Lock),
        (status = 409, description = "The token does not hold the lock."),
    )))]
async fn inspect_lock(caller: Caller, uri: Uri, body: Bytes) -> Result<Response, Problem> {
    let (given, name) = (Given::parse(INSPECT, &uri, &body)?, name_in(&uri)?);
    let lock = Lock::read(&caller, &name).await?;
    if let Some(token) = given.number("token")
        && !lock.holders.iter().any(|it| it.token == Some(token.cast_signed()))
    {
        let detail = format!("token {token} does not hold the lock");
        return Err(Problem::new(ErrorCode::Fenced, detail));
    }
    super::respond_at_length(&caller, warlock_bridge::link::Access::Read, &lock)
}

/// Extend a lock
#[cfg_attr(test, utoipa::path(patch, path = "/v1/locks/{*name}", tag = "locks",
    params(Target), responses(
        (status = 204, description = "The lock was extended, but never beyond its session."),
        (status = 409, description = "The token does not hold the lock."),
    )))]
async fn extend_lock(caller: Caller, uri: Uri, body: Bytes) -> Result<StatusCode, Problem> {
    let (given, name) = (Given::parse(EXTEND, &uri, &body)?, name_in(&uri)?);
    let token = given.number("token").ok_or_else(|| invalid("add the token of the grant"))?;
    let ttl_ms = given.number("ttl").unwrap_or(LEASE_TTL_MS);
    caller.write(Command::new("LOCK.EXTEND").arg(name).number(token).number(ttl_ms)).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Release a lock
#[cfg_attr(test, utoipa::path(delete, path = "/v1/locks/{*name}", tag = "locks",
    params(Target), responses(
    (status = 200, description = "The owner neither holds the lock nor waits.", body = Withdrawal),
        (status = 204, description = "The token has released the lock."),
        (status = 409, description = "The token does not hold the lock."),
    )))]
async fn release_lock(caller: Caller, uri: Uri, body: Bytes) -> Result<Response, Problem> {
    let (given, name) = (Given::parse(RELEASE, &uri, &body)?, name_in(&uri)?);
    let release = Command::new("LOCK.RELEASE").arg(&name);
    let owner = match (given.number("token"), given.text("owner")) {
        (Some(token), None) => {
            caller.write(release.number(token)).await?;
            return Ok(StatusCode::NO_CONTENT.into_response());
        }
        (None, Some(owner)) => owner,
        _ => return Err(invalid("give either the token of the grant or the owner")),
    };
    let granted = caller.write(Command::new("LOCK.CANCEL").arg(&name).arg(owner)).await?;
    let released = match granted.as_integer() {
        None => false,
        Some(token) => match caller.write(release.number(token)).await {
            Ok(_) => true,
            Err(problem) if problem.is(ErrorCode::Fenced) => false,
            Err(problem) => return Err(problem),
        },
    };
    Ok(respond(StatusCode::OK, &Withdrawal { released }))
}

impl Lock {
    async fn read(caller: &Caller, name: &[u8]) -> Result<Self, Problem> {
        let reply = caller.read(Command::new("LOCK.INFO").arg(name)).await?;
        let lock = Claim::list(&reply, "holders").zip(Claim::list(&reply, "waiters"));
        let (holders, waiters) = lock.ok_or_else(|| Problem::unexpected("LOCK.INFO"))?;
        Ok(Self { holders, waiters })
    }
}

impl Claim {
    /// The claims under `field` of a reply.
    pub(super) fn list(reply: &Reply, field: &str) -> Option<Vec<Self>> {
        reply.field(field)?.as_array()?.iter().map(Self::parse).collect()
    }

    fn parse(reply: &Reply) -> Option<Self> {
        let number = |name| reply.field(name)?.as_integer();
        let names = reply.field("names")?.as_array()?.iter().filter_map(Reply::as_bytes);
        Some(Self {
            owner: reply.field("owner")?.as_str()?.to_owned(),
            token: number("token"),
            permits: number("permits"),
            session: number("session"),
            age_ms: number("age"),
            ttl_ms: number("ttl"),
            names: names.map(Text::new).collect(),
        })
    }
}

/// The holder is left out if the caller may not read the lock, or if it has just become free.
async fn not_granted(caller: &Caller, name: &[u8]) -> Problem {
    let lock = Lock::read(caller, name).await.ok();
    let Some(holder) = lock.and_then(|it| it.holders.into_iter().next()) else {
        return Problem::new(HttpError::LockHeld, "the lock was not granted");
    };
    let detail = format!("the lock was not granted; {} holds it", holder.owner);
    Problem::new(HttpError::LockHeld, detail).with_member("holder", json!(holder))
}

fn random_owner() -> Result<Vec<u8>, Problem> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes).map_err(|error| {
        Problem::new(HttpError::NodeUnavailable, format!("there are no random numbers: {error}"))
    })?;
    Ok(hex::encode(bytes).into_bytes())
}
