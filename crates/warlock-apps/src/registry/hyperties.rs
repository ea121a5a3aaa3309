//! The routes of hyperties.

use axum::Extension;
use axum::extract::{Path, Query};
use bytes::Bytes;
use warlock_gateway::{Caller, json, routes};

use super::Options;
use super::answer::{self, Answer, Refusal};
use super::record::{Fields, Kind, Members};
#[cfg(test)]
use super::schema::{Filter, Hyperties, Hyperty, Message, Written};
use super::search::Search;
use super::store::{self, Write};

const KIND: Kind = Kind::Hyperty;

routes! {
    "/hyperty/user/{user}" get(hyperties_of_user);
    "/hyperty/user/{user}/{id}" get(hyperty_of_user), put(register_hyperty), delete(delete_hyperty);
    "/hyperty/url/{id}" get(hyperty_by_url), put(change_hyperty);
    "/hyperty/email/{mail}" get(hyperties_by_email);
    "/hyperty/email/{mail}/{search}" get(search_hyperties_by_email);
    "/hyperty/guid/{guid}" get(hyperties_by_guid);
}

/// Look up the hyperties of a user.
#[cfg_attr(test, utoipa::path(get, path = "/hyperty/user/{user}", tag = "registry",
    params(("user" = String, Path), Filter), responses(Hyperties)))]
async fn hyperties_of_user(
    caller: Caller,
    Path(user): Path<String>,
    Query(search): Query<Search>,
) -> Answer {
    look_up(&caller, "user", &user, &search).await
}

/// Look up one hyperty of a user.
///
/// With a query, the ids `hy` and `hyperty` search all hyperties of the user instead, and the body
/// is a map from id to hyperty.
#[cfg_attr(test, utoipa::path(get, path = "/hyperty/user/{user}/{id}", tag = "registry",
    params(("user" = String, Path), ("id" = String, Path), Filter),
    responses(
        (status = 200, description = "Found", body = Object),
        (status = 408, description = "Found, but disconnected", body = Object),
        (status = "default", description = "Not found, or another error", body = Message))))]
async fn hyperty_of_user(
    caller: Caller,
    Path((user, id)): Path<(String, String)>,
    Query(search): Query<Search>,
) -> Answer {
    if search.is_meant_by(&id) {
        return look_up(&caller, "user", &user, &search.required()?).await;
    }
    let record = store::read(&caller, KIND, id).await?;
    if record.belongs_to(&user) { Ok(answer::one(&record)) } else { Err(Refusal::NotFound) }
}

/// Register a hyperty, or replace it.
#[cfg_attr(test, utoipa::path(put, path = "/hyperty/user/{user}/{id}", tag = "registry",
    params(("user" = String, Path), ("id" = String, Path)),
    request_body = Hyperty, responses(Written)))]
async fn register_hyperty(
    caller: Caller,
    Extension(options): Extension<Options>,
    Path((user, id)): Path<(String, String)>,
    body: Bytes,
) -> Answer {
    let ids = [("userID", user.as_str()), (KIND.id_field(), &id)];
    let fields = Fields::of_record(KIND, ids, &json::parse(&body)?, options.expires_max);
    let write = Write::Replace(fields.map_err(Refusal::invalid)?);
    store::write(&caller, (KIND, &id), Some(&user), write).await?;
    Ok(answer::message("Hyperty created"))
}

/// Delete a hyperty.
#[cfg_attr(test, utoipa::path(delete, path = "/hyperty/user/{user}/{id}", tag = "registry",
    params(("user" = String, Path), ("id" = String, Path)), responses(Written)))]
async fn delete_hyperty(caller: Caller, Path((user, id)): Path<(String, String)>) -> Answer {
    store::write(&caller, (KIND, &id), Some(&user), Write::Delete).await?;
    Ok(answer::message("Hyperty deleted"))
}

/// Look up a hyperty by its id.
#[cfg_attr(test, utoipa::path(get, path = "/hyperty/url/{id}", tag = "registry",
    params(("id" = String, Path)),
    responses(
        (status = 200, description = "Found", body = Hyperty),
        (status = 408, description = "Found, but disconnected", body = Hyperty),
        (status = "default", description = "Not found, or another error", body = Message))))]
async fn hyperty_by_url(caller: Caller, Path(id): Path<String>) -> Answer {
    Ok(answer::one(&store::read(&caller, KIND, id).await?))
}

/// Keep a hyperty alive with `{}`, or change the fields that are sent.
#[cfg_attr(test, utoipa::path(put, path = "/hyperty/url/{id}", tag = "registry",
    params(("id" = String, Path)),
    request_body = Option<Object>, responses(Written)))]
async fn change_hyperty(
    caller: Caller,
    Extension(options): Extension<Options>,
    Path(id): Path<String>,
    body: Bytes,
) -> Answer {
    let members: Members = if body.is_empty() { Members::new() } else { json::parse(&body)? };
    let fields = Fields::of_change(KIND, &members, options.expires_max);
    let write = Write::Change(fields.map_err(Refusal::invalid)?);
    let has_changed = store::write(&caller, (KIND, &id), None, write).await?;
    let text = if members.is_empty() { "Keep alive" } else { "Hyperty updated" };
    Ok(answer::changed(text, has_changed))
}

/// Look up hyperties by the mail address in their user's id.
#[cfg_attr(test, utoipa::path(get, path = "/hyperty/email/{mail}", tag = "registry",
    params(("mail" = String, Path), Filter), responses(Hyperties)))]
async fn hyperties_by_email(
    caller: Caller,
    Path(mail): Path<String>,
    Query(search): Query<Search>,
) -> Answer {
    look_up(&caller, "email", &mail, &search).await
}

/// Search the hyperties of a mail address.
#[cfg_attr(test, utoipa::path(get, path = "/hyperty/email/{mail}/{search}", tag = "registry",
    params(("mail" = String, Path), ("search" = String, Path, pattern = "^hy(perty)?$"), Filter),
    responses(Hyperties)))]
async fn search_hyperties_by_email(
    caller: Caller,
    Path((mail, word)): Path<(String, String)>,
    Query(search): Query<Search>,
) -> Answer {
    if !search.is_meant_by(&word) {
        return Err(Refusal::NotFound);
    }
    look_up(&caller, "email", &mail, &search.required()?).await
}

/// Look up hyperties by their guid.
#[cfg_attr(test, utoipa::path(get, path = "/hyperty/guid/{guid}", tag = "registry",
    params(("guid" = String, Path), Filter), responses(Hyperties)))]
async fn hyperties_by_guid(
    caller: Caller,
    Path(guid): Path<String>,
    Query(search): Query<Search>,
) -> Answer {
    look_up(&caller, "guid", &guid, &search).await
}

async fn look_up(caller: &Caller, index: &str, value: &str, search: &Search) -> Answer {
    answer::several(&search.filter(store::list(caller, KIND, index, value).await?))
}
