//! The state that the gateway serves: apps, Yjs documents and the registry.

use std::fs;
use std::path::Path;

use serde_json::json;

use super::{Kinds, shorten, yjs};
use crate::{Node, eventually};

/// The longest expiry of a registration, in seconds.
pub(in crate::releases) const REGISTRATION_S: u32 = 365 * 24 * 60 * 60;

/// Writes the files of the app `part`.
pub(in crate::releases) fn write_app(directory: &Path, part: &str) {
    fs::create_dir_all(directory.join("assets")).expect("a directory can be made");
    fs::write(directory.join("index.html"), format!("<h1>{part}</h1>")).expect("it is written");
    let image = Vec::from_iter((0..=u8::MAX).cycle().take(70_000));
    fs::write(directory.join("assets/image.png"), image).expect("it is written");
}

/// Writes through the gateway, after the app `part` was deployed.
pub(in crate::releases) fn fill(node: &Node, part: &str, kinds: Kinds) {
    let mut page = node.gateway().with_header("Host", &format!("{part}.localhost"));
    let saved = page.request("PUT", &format!("/v1/keys/app:{part}:vote"), &[], b"yes");
    assert!((200..300).contains(&saved.status), "{saved:?}");
    yjs::fill(node, part);
    if kinds.has_feeds() {
        register(node, part);
    }
}

fn register(node: &Node, part: &str) {
    node.connect().ok(&["CONFIG", "SET", "maxmemory-policy", "noeviction"]);
    let record = json!({
        "resources": ["chat", "voice"], "dataSchemes": ["comm"], "descriptor": "descriptor",
        "expires": REGISTRATION_S, "status": "created", "runtime": "runtime", "guid": part,
        "schema": "schema", "name": part, "reporter": part,
    });
    let user = format!("/hyperty/user/user%3A%2F%2Fexample.org%2F{part}");
    let mut http = node.gateway();
    for (path, body) in [
        (format!("{user}/{part}-phone"), &record),
        (format!("{user}/{part}-laptop"), &record),
        (format!("/hyperty/dataobject/{part}-chat"), &record),
        (format!("/hyperty/url/{part}-phone"), &json!({})),
    ] {
        eventually("the registry accepts the record", || match http.json("PUT", &path, body) {
            response if response.status == 200 => Ok(()),
            response => Err(format!("{response:?}")),
        });
    }
    // One change is reported, and the next one is left for the first caller after the upgrade.
    http.get("/registry/updated").assert_status(200);
    let laptop = format!("/hyperty/url/{part}-laptop");
    http.json("PUT", &laptop, &json!({"status": "disconnected"})).assert_status(200);
}

/// Describes what the gateway serves of that state.
pub(in crate::releases) fn contents(node: &Node, part: &str, kinds: Kinds) -> Vec<String> {
    let mut lines = vec![yjs::contents(node, part)];
    for (host, path) in [
        ("localhost", "/"),
        ("example.org", "/assets/image.png"),
        ("localhost", &format!("/v1/keys/app:{part}:vote")),
    ] {
        let host = format!("{part}.{host}");
        let response = node.gateway().with_header("Host", &host).get(path);
        let kind = response.assert_status(200).header("content-type").unwrap_or_default();
        let body = shorten(response.body.escape_ascii().to_string());
        lines.push(format!("GET {host}{path}: {kind} {body}"));
    }
    if !kinds.has_feeds() {
        return lines;
    }
    let mut http = node.gateway();
    for path in [
        format!("/hyperty/url/{part}-phone"),
        format!("/hyperty/url/{part}-laptop"),
        format!("/hyperty/user/user%3A%2F%2Fexample.org%2F{part}"),
        format!("/hyperty/email/{part}@example.org"),
        format!("/hyperty/guid/{part}"),
        format!("/hyperty/dataobject/name/{part}"),
        format!("/hyperty/dataobject/reporter/{part}"),
    ] {
        let response = http.get(&path);
        let mut records = response.json();
        records.sort_all_objects();
        lines.push(format!("GET {path}: {} {}", response.status, shorten(records.to_string())));
    }
    lines
}
