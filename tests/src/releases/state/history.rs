//! The lock history, which a node keeps in files beside the state.

use serde_json::Value as Json;

use crate::{Client, eventually};

/// Describes the hold that [`fill`](super::fill) has ended by force.
pub(in crate::releases) fn describe(client: &mut Client, part: &str) -> String {
    let name = format!("{part}:forced");
    // A node reads the files after it has begun to serve.
    eventually("the history has the hold", || {
        let reply = client.text(&["LOCK.HISTORY", &name]);
        let history: Json = serde_json::from_str(&reply).expect("the history is JSON");
        let hold = history["holds"].get(0).ok_or(reply)?;
        let fields = ["owner", "token", "granted", "ended", "ended_at", "reason"];
        Ok(format!("history of {name}: {}", fields.map(|it| hold[it].to_string()).join(" ")))
    })
}
