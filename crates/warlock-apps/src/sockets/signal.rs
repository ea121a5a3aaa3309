//! `/v1/signal`: the signalling protocol of y-webrtc. A topic is a channel of pub/sub.
//!
//! `listen` is an addition, by which a client gets the events of its locks.

use std::collections::BTreeSet;
use std::convert::Infallible;

use bytes::Bytes;
use serde::Deserialize;
use serde_json::json;
use tokio_tungstenite::tungstenite::protocol::frame::coding::Data;
use warlock_bridge::link::{Command, Interest};

use super::{End, Socket, Turn, malformed, parse};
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
    Listen {
        topic: String,
    },
    Ping,
    Pong,
}

pub(crate) async fn serve(mut socket: Socket) {
    let Err(end) = relay(&mut socket).await;
    socket.close_with_error(end).await;
}

async fn relay(socket: &mut Socket) -> Result<Infallible, End> {
    let mut interest = socket.caller.pool().interest()?;
    let mut as_text = BTreeSet::new();
    loop {
        match socket.next(&interest).await? {
            Turn::Message(message) => {
                handle(socket, &mut interest, &mut as_text, &message).await?;
            }
            Turn::News(news) => {
                for published in news.messages {
                    if as_text.contains(&published.0) {
                        let [topic, text] =
                            [&published.0, &published.1].map(|it| String::from_utf8_lossy(it));
                        let message = json!({ "type": "message", "topic": topic, "text": text });
                        socket.send_json(&message).await?;
                    } else if is_well_formed(&published) {
                        socket.send(Data::Text, published.1).await?;
                    }
                }
            }
            Turn::Pulse => {}
        }
    }
}

async fn handle(
    socket: &mut Socket,
    interest: &mut Interest,
    as_text: &mut BTreeSet<Bytes>,
    message: &[u8],
) -> Result<(), End> {
    match parse(message)? {
        Message::Subscribe { topics } => {
            for topic in topics.into_iter().map(Bytes::from) {
                subscribe(interest, &topic).await?;
            }
        }
        Message::Listen { topic } => {
            let channel = Bytes::from(topic.clone());
            subscribe(interest, &channel).await?;
            as_text.insert(channel);
            socket.send_json(&json!({ "type": "listening", "topic": topic })).await?;
        }
        Message::Unsubscribe { topics } => {
            for topic in topics.into_iter().map(Bytes::from) {
                interest.unsubscribe(&topic);
                as_text.remove(&topic);
            }
        }
        Message::Publish { topic } => {
            socket.caller.write(Command::new("PUBLISH").arg(topic).arg(message)).await?;
        }
        Message::Ping => socket.send_json(&json!({ "type": "pong" })).await?,
        Message::Pong => {}
    }
    Ok(())
}

async fn subscribe(interest: &mut Interest, topic: &Bytes) -> Result<(), End> {
    if interest.channels().contains(topic) {
        return Ok(());
    } else if interest.channels().len() == NAMES_MAX || topic.len() > NAME_BYTES_MAX {
        let rule = format!("{NAMES_MAX} topics of at most {NAME_BYTES_MAX} bytes");
        return Err(malformed(format!("a client has at most {rule}")).into());
    }
    Ok(interest.subscribe(topic).await?)
}

/// Any client of the cluster may have published, and y-webrtc trusts what it gets.
fn is_well_formed((channel, message): &(Bytes, Bytes)) -> bool {
    let is_object = message.trim_ascii_start().starts_with(b"{") && str::from_utf8(message).is_ok();
    is_object && matches!(parse(message), Ok(Message::Publish { topic }) if topic == *channel)
}
