//! One key with a string, as raw bytes.

use std::sync::LazyLock;
use std::time::Duration;

use axum::Router;
use axum::http::header::{CONTENT_RANGE, CONTENT_TYPE, ETAG};
use axum::http::{HeaderMap, HeaderValue, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use axum::routing::any;
use bytes::Bytes;
use sha1::{Digest, Sha1};
use warlock_bridge::auth::{Caller, Gateway};
use warlock_bridge::link::{Command, Reply, Script};
use warlock_bridge::problem::Problem;
use warlock_errors::{ErrorCode, HttpError};

use super::conditions::{Conditions, Expected, Tag};
#[cfg(test)]
use super::description::tests::Stored;
use super::invalid;
use crate::limits::{CONDITIONAL_ATTEMPTS_MAX, TTL_MAX};
use crate::parameters::{DATABASE, Given, ID_MAX, Kind, Parameter};
use crate::text::name_in;

/// The time to live of a key, a lock or a session.
pub(super) const TTL: Kind = Kind::Time(Duration::from_millis(1), TTL_MAX);

const PUT: &[Parameter] = &[
    Parameter { name: "ttl", kind: TTL, help: "Delete the key after this time." },
    Parameter {
        name: "session",
        kind: Kind::Number(ID_MAX),
        help: "Delete the key when this session ends.",
    },
    DATABASE,
];

/// Runs a command on a key if the SHA-1 of its value is the first argument.
static IF_UNCHANGED: LazyLock<Script> = LazyLock::new(|| {
    Script::new(
        "local value = redis.call('GET', KEYS[1])
         if not value or redis.sha1hex(value) ~= ARGV[1] then return 0 end
         redis.call(ARGV[2], KEYS[1], unpack(ARGV, 3))
         return 1",
    )
});

/// What all routes of one key take.
#[cfg(test)]
#[derive(utoipa::IntoParams)]
#[expect(dead_code, reason = "it only describes the routes")]
struct Target {
    /// The key. It may contain slashes, and any byte that is percent-encoded.
    #[param(min_length = 1, example = "greeting")]
    key: String,
}

#[cfg(test)]
#[derive(utoipa::IntoParams)]
#[into_params(parameter_in = Header)]
#[expect(dead_code, reason = "it only describes the routes")]
struct Conditional {
    /// Only if the value has one of these tags, or with `*` if the key exists.
    #[param(rename = "If-Match", nullable = false)]
    required: Option<String>,
    /// Only if the value has none of these tags, or with `*` if the key does not exist.
    #[param(rename = "If-None-Match", nullable = false)]
    forbidden: Option<String>,
}

/// A write to one key.
enum Change<'a> {
    Put { value: &'a [u8], life: Vec<String> },
    Delete,
}

routes! {
    "/v1/keys/{*key}" get(get_key), head(head_key), delete(delete_key) => &[DATABASE];
    "/v1/keys/{*key}" put(put_key) => PUT;
}

pub(super) fn router() -> Router<Gateway> {
    routes().route("/v1/keys/", any(async || invalid("the key is empty; GET /v1/keys lists keys")))
}

/// Read a key
#[cfg_attr(test, utoipa::path(get, path = "/v1/keys/{*key}", tag = "keys",
    params(Target, Conditional), responses(
        (status = 200, description = "The value.", body = inline(Stored),
            content_type = "application/octet-stream", headers(("ETag" = String))),
        (status = 304, description = "The value matches `If-None-Match`."),
        (status = 404, description = "The key does not exist."),
        (status = 409, description = "The key holds no string."),
        (status = 412, description = "The value does not match `If-Match`."),
    )))]
async fn get_key(
    caller: Caller,
    uri: Uri,
    headers: HeaderMap,
    body: Bytes,
) -> Result<Response, Problem> {
    let caller = caller.in_database(Given::parse(&[DATABASE], &uri, &body)?.number(DATABASE.name));
    let conditions = Conditions::parse(&headers)?;
    let value = read(&caller, &name_in(&uri)?).await?.ok_or_else(missing)?;
    let tag = Tag::of(&value);
    if !conditions.is_required(Some(tag)) {
        return Err(conditions.failure());
    }
    if conditions.is_forbidden(Some(tag)) {
        return Ok((StatusCode::NOT_MODIFIED, [(ETAG, tag.header())]).into_response());
    }
    // G4: stored bytes are never a page.
    let media_type = HeaderValue::from_static("application/octet-stream");
    Ok(([(CONTENT_TYPE, media_type), (ETAG, tag.header())], value).into_response())
}

/// Read the tag and length of a value
#[cfg_attr(test, utoipa::path(head, path = "/v1/keys/{*key}", tag = "keys",
    params(Target, Conditional), responses(
        (status = 200, description = "The key exists.", headers(("ETag" = String))),
        (status = 304, description = "The value matches `If-None-Match`."),
        (status = 404, description = "The key does not exist."),
        (status = 409, description = "The key holds no string."),
        (status = 412, description = "The value does not match `If-Match`."),
    )))]
async fn head_key(
    caller: Caller,
    uri: Uri,
    headers: HeaderMap,
    body: Bytes,
) -> Result<Response, Problem> {
    get_key(caller, uri, headers, body).await
}

/// Write a key
///
/// The key loses its earlier time to live and session.
#[cfg_attr(test, utoipa::path(put, path = "/v1/keys/{*key}", tag = "keys",
    params(Target, Conditional),
    request_body(content = inline(Stored), content_type = "application/octet-stream"),
    responses(
        (status = 201, description = "The key was created, as `If-None-Match: *` asks.",
            headers(("ETag" = String))),
        (status = 204, description = "The key has the value.", headers(("ETag" = String))),
        (status = 404, description = "The session has ended."),
        (status = 409, description = "A tag is compared, and the key holds no string."),
        (status = 412, description = "A condition does not hold."),
    ),
))]
async fn put_key(
    caller: Caller,
    uri: Uri,
    headers: HeaderMap,
    value: Bytes,
) -> Result<Response, Problem> {
    let (given, conditions) = (Given::parse(PUT, &uri, b"")?, Conditions::parse(&headers)?);
    let caller = caller.in_database(given.number(DATABASE.name));
    if headers.contains_key(CONTENT_RANGE) {
        return Err(invalid("PUT replaces the whole value: remove Content-Range"));
    }
    let life = match (given.number("ttl"), given.number("session")) {
        (Some(_), Some(_)) => return Err(invalid("a key has a ttl or a session, not both")),
        (Some(ms), None) => vec!["PX".to_owned(), ms.to_string()],
        (None, Some(id)) => vec!["SESSION".to_owned(), id.to_string()],
        (None, None) => Vec::new(),
    };
    Change::Put { value: &value, life }.make(&caller, &name_in(&uri)?, &conditions).await?;
    let is_new = conditions.as_one() == Some(Expected::Absent);
    let status = if is_new { StatusCode::CREATED } else { StatusCode::NO_CONTENT };
    Ok((status, [(ETAG, Tag::of(&value).header())]).into_response())
}

/// Delete a key
#[cfg_attr(test, utoipa::path(delete, path = "/v1/keys/{*key}", tag = "keys",
    params(Target, Conditional),
    responses(
        (status = 204, description = "The key was deleted."),
        (status = 404, description = "The key does not exist."),
        (status = 409, description = "A tag is compared, and the key holds no string."),
        (status = 412, description = "A condition does not hold."),
    ),
))]
async fn delete_key(
    caller: Caller,
    uri: Uri,
    headers: HeaderMap,
    body: Bytes,
) -> Result<StatusCode, Problem> {
    let caller = caller.in_database(Given::parse(&[DATABASE], &uri, &body)?.number(DATABASE.name));
    Change::Delete.make(&caller, &name_in(&uri)?, &Conditions::parse(&headers)?).await?;
    Ok(StatusCode::NO_CONTENT)
}

impl Change<'_> {
    async fn make(
        &self,
        caller: &Caller,
        key: &[u8],
        conditions: &Conditions,
    ) -> Result<(), Problem> {
        if conditions.is_empty() {
            let is_done = has_written(&caller.write(self.command(key)).await?);
            return if is_done { Ok(()) } else { Err(missing()) };
        }
        if let Some(expected) = conditions.as_one()
            && let Some(is_done) = self.make_if(caller, key, expected).await?
        {
            return if is_done { Ok(()) } else { Err(conditions.failure()) };
        }
        // Judges a value here, and writes only if the key still has it.
        for _ in 0..CONDITIONAL_ATTEMPTS_MAX {
            let old = read(caller, key).await?;
            let tag = old.as_deref().map(Tag::of);
            if !conditions.is_required(tag) || conditions.is_forbidden(tag) {
                return Err(conditions.failure());
            }
            let expected = tag.map_or(Expected::Absent, Expected::Tagged);
            let is_done = match (self.make_if(caller, key, expected).await?, old) {
                (Some(is_done), _) => is_done,
                (None, Some(old)) => self.make_by_script(caller, key, &old).await?,
                (None, None) => return Err(missing()),
            };
            if is_done {
                return Ok(());
            }
        }
        Err(Problem::new(ErrorCode::TryAgain, "the key keeps changing; nothing was written"))
    }

    /// Whether the key was as expected, and has changed. `None` if no command can do this: a
    /// backing Redis before 8.4 compares no digests.
    async fn make_if(
        &self,
        caller: &Caller,
        key: &[u8],
        expected: Expected,
    ) -> Result<Option<bool>, Problem> {
        let plain = || self.command(key);
        let result = match (self, expected) {
            (Self::Put { .. }, Expected::Absent) => caller.write(plain().arg("NX")).await,
            (Self::Put { .. }, Expected::Present) => caller.write(plain().arg("XX")).await,
            (Self::Put { .. }, Expected::Tagged(tag)) => {
                caller.write(plain().arg("IFDEQ").arg(tag.to_string())).await
            }
            (Self::Delete, Expected::Absent) => return Ok(None),
            (Self::Delete, Expected::Present) => caller.write(plain()).await,
            (Self::Delete, Expected::Tagged(tag)) => delete_tagged(caller, key, tag).await,
        };
        let is_unknown = |it: &Problem| it.code() == "ERR";
        match result {
            Err(problem) if matches!(expected, Expected::Tagged(_)) && is_unknown(&problem) => {
                Ok(None)
            }
            result => Ok(Some(has_written(&result?))),
        }
    }

    async fn make_by_script(
        &self,
        caller: &Caller,
        key: &[u8],
        old: &[u8],
    ) -> Result<bool, Problem> {
        let digest = hex::encode(Sha1::digest(old));
        let arguments = [&[digest.as_bytes()], &self.words()[..]].concat();
        Ok(has_written(&caller.eval(&IF_UNCHANGED, &[key], &arguments).await?))
    }

    fn command(&self, key: &[u8]) -> Command {
        let words = self.words();
        Command::new(words[0]).arg(key).args(&words[1..])
    }

    /// The command without its key.
    fn words(&self) -> Vec<&[u8]> {
        let Self::Put { value, life } = self else { return vec![b"DEL"] };
        [&b"SET"[..], value].into_iter().chain(life.iter().map(String::as_bytes)).collect()
    }
}

/// A user whose rules name single commands has `SET` and `DEL`, and rarely `DELEX`. `SET` with an
/// expiry time in the past deletes too, but is refused while memory is full.
async fn delete_tagged(caller: &Caller, key: &[u8], tag: Tag) -> Result<Reply, Problem> {
    let condition = ["IFDEQ".to_owned(), tag.to_string()];
    match caller.write(Command::new("DELEX").arg(key).args(&condition)).await {
        Err(denial) if denial.is(ErrorCode::NoPerm) => {
            let expired = Command::new("SET").arg(key).args(["", "PXAT", "1"]).args(&condition);
            let result = caller.write(expired).await;
            result.map_err(|problem| if problem.is(ErrorCode::NoPerm) { denial } else { problem })
        }
        result => result,
    }
}

async fn read(caller: &Caller, key: &[u8]) -> Result<Option<Bytes>, Problem> {
    Ok(caller.read(Command::new("GET").arg(key)).await?.into_bytes())
}

const fn has_written(reply: &Reply) -> bool {
    !matches!(reply, Reply::Null | Reply::Integer(0))
}

fn missing() -> Problem {
    Problem::new(HttpError::NotFound, "the key does not exist")
}
