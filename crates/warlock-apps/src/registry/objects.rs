//! The routes of data objects.

use axum::Extension;
use axum::extract::{Path, Query};
use bytes::Bytes;
use warlock_gateway::{Caller, json, routes};

use super::Options;
use super::answer::{self, Answer, Refusal};
use super::record::{Fields, Kind, Members};
#[cfg(test)]
use super::schema::{DataObject, Filter, Message, Written};
use super::search::Search;
use super::store::{self, Write};

const KIND: Kind = Kind::DataObject;

routes! {
    "/hyperty/dataobject/{url}" put(register_data_object);
    "/dataobject/url/{url}" put(change_data_object);
    "/hyperty/dataobject/{field}/{value}" get(data_objects);
    "/hyperty/dataobject/{field}/{value}/do" get(search_data_objects);
}

/// Register a data object, or replace it.
#[cfg_attr(test, utoipa::path(put, path = "/hyperty/dataobject/{url}", tag = "registry",
    params(("url" = String, Path)), request_body = DataObject, responses(Written)))]
async fn register_data_object(
    caller: Caller,
    Extension(options): Extension<Options>,
    Path(url): Path<String>,
    body: Bytes,
) -> Answer {
    let ids = [(KIND.id_field(), url.as_str())];
    let fields = Fields::of_record(KIND, ids, &json::parse(&body)?, options.expires_max);
    let write = Write::Replace(fields.map_err(Refusal::invalid)?);
    store::write(&caller, (KIND, &url), None, write).await?;
    Ok(answer::message("Data object created"))
}

/// Keep a data object alive with `{}`, or change the fields that are sent.
#[cfg_attr(test, utoipa::path(put, path = "/dataobject/url/{url}", tag = "registry",
    params(("url" = String, Path)), request_body = Option<Object>,
    responses(Written)))]
async fn change_data_object(
    caller: Caller,
    Extension(options): Extension<Options>,
    Path(url): Path<String>,
    body: Bytes,
) -> Answer {
    let members: Members = if body.is_empty() { Members::new() } else { json::parse(&body)? };
    let fields = Fields::of_change(KIND, &members, options.expires_max);
    let write = Write::Change(fields.map_err(Refusal::invalid)?);
    let has_changed = store::write(&caller, (KIND, &url), None, write).await?;
    let text = if members.is_empty() { "Keep alive" } else { "data object updated" };
    Ok(answer::changed(text, has_changed))
}

/// Look up one data object by its URL, or several by their name or reporter.
#[cfg_attr(test, utoipa::path(get, path = "/hyperty/dataobject/{field}/{value}", tag = "registry",
    params(("field" = String, Path, pattern = "^(url|name|reporter)$"), ("value" = String, Path)),
    responses(
        (status = 200, description = "A data object, or a map from URL to them", body = Object),
        (status = "default", description = "Not found, or another error", body = Message))))]
async fn data_objects(
    caller: Caller,
    Path((field, value)): Path<(String, String)>,
    Query(search): Query<Search>,
) -> Answer {
    if field == "url" {
        return Ok(answer::one(&store::read(&caller, KIND, value).await?));
    }
    look_up(&caller, &field, value, &search).await
}

/// Search the data objects with a URL, name or reporter.
#[cfg_attr(test, utoipa::path(get, path = "/hyperty/dataobject/{field}/{value}/do",
    tag = "registry",
    params(("field" = String, Path, pattern = "^(url|name|reporter)$"), ("value" = String, Path),
        Filter),
    responses(
        (status = 200, description = "By URL", body = BTreeMap<String, DataObject>),
        (status = "default", description = "Not found, or another error", body = Message))))]
async fn search_data_objects(
    caller: Caller,
    Path((field, value)): Path<(String, String)>,
    Query(search): Query<Search>,
) -> Answer {
    look_up(&caller, &field, value, &search.required()?).await
}

async fn look_up(caller: &Caller, field: &str, value: String, search: &Search) -> Answer {
    let records = match field {
        "url" => vec![store::read(caller, KIND, value).await?],
        "name" | "reporter" => store::list(caller, KIND, field, &value).await?,
        _ => return Err(Refusal::NotFound),
    };
    answer::several(&search.filter(records))
}
