//! `GET /v1/history`: who held a lock, and how that ended.

use std::time::Duration;

use axum::http::Uri;
use axum::response::Response;
use serde::{Deserialize, Serialize};
use warlock_bridge::auth::Caller;
use warlock_bridge::link::{Access, Command};
use warlock_bridge::problem::Problem;
use warlock_resp::units::parse_duration;

use super::{invalid, respond_at_length};
use crate::parameters::{Given, ID_MAX, Kind, Parameter};

const QUESTION: &[Parameter] = &[
    Parameter {
        name: "name",
        kind: Kind::Text,
        help: "Only this lock, and also its present holders.",
    },
    Parameter { name: "prefix", kind: Kind::Text, help: "Only the locks that begin with this." },
    Parameter { name: "lost", kind: Kind::Flag, help: "Only holds that were not released." },
    Parameter {
        name: "since",
        kind: Kind::Text,
        help: "Only holds that have ended after this time, or not yet. A time is a date such as \
               2027-01-04T02:00:00Z, or a duration before now such as 12h.",
    },
    Parameter {
        name: "until",
        kind: Kind::Text,
        help: "Only holds that were granted up to this time.",
    },
    Parameter { name: "cursor", kind: Kind::Text, help: "The field next of the previous page." },
    Parameter {
        name: "count",
        kind: Kind::Number(ID_MAX),
        help: "At most so many holds, and never more than 10,000. The default is 100.",
    },
];

/// What one node has recorded.
#[derive(Deserialize, Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct History {
    /// The present holders, and then the newest first.
    holds: Vec<Hold>,
    /// Where holds may be missing.
    gaps: Vec<Gap>,
    /// The cursor of the next page, if this node has older holds.
    #[serde(skip_serializing_if = "Option::is_none")]
    next: Option<String>,
}

/// One grant of one lock. A number or date that the node has not seen is null.
#[derive(Deserialize, Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct Hold {
    name: String,
    /// The exact bytes of a name that is not UTF-8.
    #[serde(skip_serializing_if = "Option::is_none")]
    name_base64: Option<String>,
    owner: String,
    user: String,
    token: i64,
    /// A date such as `2027-01-04T02:00:00.123Z`.
    granted: Option<String>,
    waited_ms: Option<i64>,
    held_ms: Option<i64>,
    /// `released`, `expired`, `overdue`, `session-expired`, `session-closed` or `forced`. Null
    /// while the hold lasts.
    ended: Option<String>,
    /// The date of that.
    ended_at: Option<String>,
    /// The date of the last renewal of a session that has expired.
    #[serde(skip_serializing_if = "Option::is_none")]
    renewed: Option<String>,
    /// The user who has forced it.
    #[serde(skip_serializing_if = "Option::is_none")]
    by: Option<String>,
    /// The reason that was given for forcing or releasing the lock.
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<String>,
}

/// A time in which holds may have ended that the response lacks.
#[derive(Deserialize, Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct Gap {
    /// A date, or null if the gap has no beginning.
    from: Option<String>,
    to: String,
    /// `away`, `dropped` or `count`.
    reason: String,
    /// Some of `short-released`, `long-released`, `short-lost` and `long-lost`.
    missing: Vec<String>,
}

routes! {
    "/v1/history" get(list_holds) => QUESTION;
}

/// List who held locks, and how that ended
///
/// The response is the record of the node that answers.
#[cfg_attr(test, utoipa::path(get, path = "/v1/history", tag = "locks", responses(
    (status = 200, description = "The holds that the user may see.", body = History),
)))]
async fn list_holds(caller: Caller, uri: Uri) -> Result<Response, Problem> {
    let given = Given::parse(QUESTION, &uri, &[])?;
    let command = Command::new("LOCK.HISTORY");
    let mut command = match (given.text("name"), given.text("prefix")) {
        (Some(name), None) => command.arg(name),
        (None, prefix) => command.arg(prefix.unwrap_or_default()).arg("PREFIX"),
        (Some(_), Some(_)) => return Err(invalid("give either a name or a prefix")),
    };
    for option in ["since", "until"] {
        let Some(time) = given.text(option) else { continue };
        // The node parses a date.
        command = match parse_duration(time, Duration::from_secs(1)) {
            Ok(ago) => command.arg(option).arg(ago.as_millis().min(ID_MAX.into()).to_string()),
            Err(_) => command.arg(option).arg(time),
        };
    }
    command = given.number("count").into_iter().fold(command, |it, n| it.arg("COUNT").number(n));
    command = given.text("cursor").into_iter().fold(command, |it, at| it.arg("CURSOR").arg(at));
    let reply = caller.read(command.args(given.flag("lost").then_some("LOST"))).await?;
    let history: Option<History> = reply.as_bytes().and_then(|it| serde_json::from_slice(it).ok());
    let history = history.ok_or_else(|| Problem::unexpected("LOCK.HISTORY"))?;
    respond_at_length(&caller, Access::Read, &history)
}
