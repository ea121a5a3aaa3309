//! `/v1/streams/{key}`: the entries of a stream, as they are added.

use std::convert::Infallible;

use serde::{Deserialize, Serialize};
use warlock_bridge::problem::Problem;
use warlock_errors::HttpError;

use super::tail::{Entry, Page, Tail};
use super::{End, Socket, Turn, parse};
use warlock_gateway::text::Text;

#[derive(Deserialize)]
#[serde(tag = "kind", rename_all = "lowercase")]
enum Incoming {
    Ping,
}

#[derive(Serialize)]
#[serde(tag = "kind", rename_all = "lowercase")]
enum Outgoing {
    /// Each entry is its id, and its names and values in turn.
    Entries {
        entries: Vec<(Text, Vec<Text>)>,
    },
    /// The client has every entry that the stream had when the socket was opened.
    Synced,
    Pong,
}

pub(crate) async fn serve(mut socket: Socket, tail: Tail) {
    let Err(end) = follow(&mut socket, tail).await;
    socket.close_with_error(end).await;
}

async fn follow(socket: &mut Socket, mut tail: Tail) -> Result<Infallible, End> {
    let (mut interest, mut is_synced) = (socket.caller.pool().interest()?, false);
    interest.revisit(&tail.key);
    loop {
        match socket.next(&interest).await? {
            Turn::Message(message) => {
                let Incoming::Ping = parse(&message)?;
                socket.send_json(&Outgoing::Pong).await?;
            }
            Turn::News(_) => {
                let Page { entries, is_last, is_gone } = tail.page(&mut interest).await?;
                if is_gone {
                    return Err(Problem::new(
                        HttpError::NotFound,
                        "the stream was deleted or replaced",
                    )
                    .into());
                } else if !entries.is_empty() {
                    let entries = entries.iter().map(encode).collect();
                    socket.send_json(&Outgoing::Entries { entries }).await?;
                }
                if !is_last {
                    interest.revisit(&tail.key);
                } else if !std::mem::replace(&mut is_synced, true) {
                    socket.send_json(&Outgoing::Synced).await?;
                }
            }
            Turn::Pulse => {}
        }
    }
}

fn encode(entry: &Entry) -> (Text, Vec<Text>) {
    (Text::new(&entry.id), entry.fields.iter().map(|it| Text::new(it)).collect())
}
