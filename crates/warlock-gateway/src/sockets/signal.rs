//! `/v1/signal`: the signalling protocol of y-webrtc. A topic is a channel of pub/sub.

use std::convert::Infallible;

use bytes::Bytes;
use serde::Deserialize;
use serde_json::json;
use tokio_tungstenite::tungstenite::protocol::frame::coding::Data;
use warlock_bridge::link::{Command, Interest};

use super::socket::{End, Socket, Turn, malformed, parse};
use crate::limits::{NAME_BYTES_MAX, NAMES_MAX};

/// A message of a client. One that is published may have any further members.
#[derive(Deserialize)]
#[serde(tag = "type", rename_all = "lowercase")]
enum Message {
    Subscribe {
        #[serde(default)]
        topics: Vec<String>,
    },
    Unsubscribe {
        #[serde(default)]
        topics: Vec<String>,
    },
    Publish {
        topic: String,
    },
    Ping,
    Pong,
}

pub(super) async fn serve(mut socket: Socket) {
    let Err(end) = relay(&mut socket).await;
    socket.close_with_error(end).await;
}

async fn relay(socket: &mut Socket) -> Result<Infallible, End> {
    let mut interest = socket.caller.pool().interest()?;
    loop {
        match socket.next(&interest).await? {
            Turn::Message(message) => handle(socket, &mut interest, &message).await?,
            Turn::News(news) => {
                // Any client of the cluster may have published, and y-webrtc trusts what it gets.
                for (_, message) in news.messages.into_iter().filter(is_well_formed) {
                    socket.send(Data::Text, message).await?;
                }
            }
            Turn::Pulse => {}
        }
    }
}

async fn handle(socket: &mut Socket, interest: &mut Interest, message: &[u8]) -> Result<(), End> {
    match parse(message)? {
        Message::Subscribe { topics } => {
            for topic in topics.into_iter().map(Bytes::from) {
                if interest.channels().contains(&topic) {
                    continue;
                } else if interest.channels().len() == NAMES_MAX || topic.len() > NAME_BYTES_MAX {
                    let rule = format!("{NAMES_MAX} topics of at most {NAME_BYTES_MAX} bytes");
                    return Err(malformed(format!("a client has at most {rule}")).into());
                }
                interest.subscribe(&topic).await?;
            }
        }
        Message::Unsubscribe { topics } => {
            topics.into_iter().for_each(|topic| interest.unsubscribe(&topic.into()));
        }
        Message::Publish { topic } => {
            socket.caller.write(Command::new("PUBLISH").arg(topic).arg(message)).await?;
        }
        Message::Ping => socket.send_json(&json!({ "type": "pong" })).await?,
        Message::Pong => {}
    }
    Ok(())
}

fn is_well_formed((channel, message): &(Bytes, Bytes)) -> bool {
    let is_object = message.trim_ascii_start().starts_with(b"{") && str::from_utf8(message).is_ok();
    is_object && matches!(parse(message), Ok(Message::Publish { topic }) if topic == *channel)
}
