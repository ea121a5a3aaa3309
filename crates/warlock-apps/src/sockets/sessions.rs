//! `/v1/sessions/{id}/stream`: the changes of a session's locks, and its renewals.

use std::convert::Infallible;

use serde::Deserialize;
use warlock_gateway::feeds::SessionStream;

use super::{End, Socket, Turn, parse};

#[derive(Deserialize)]
#[serde(tag = "kind", rename_all = "lowercase", deny_unknown_fields)]
enum Incoming {
    Renew { lowest: Option<u64> },
}

pub(crate) async fn serve(mut socket: Socket, session: u64, noloop: bool) {
    let Err(end) = follow(&mut socket, session, noloop).await;
    socket.close_with_error(end).await;
}

async fn follow(socket: &mut Socket, session: u64, noloop: bool) -> Result<Infallible, End> {
    let (mut stream, snapshot) = SessionStream::open(&socket.caller, session, noloop).await?;
    socket.send_json(&snapshot).await?;
    loop {
        match socket.next_or(stream.next()).await? {
            Turn::Message(message) => {
                let Incoming::Renew { lowest } = parse(&message)?;
                stream.renew(lowest);
            }
            Turn::News(event) => socket.send_json(&event).await?,
            Turn::Pulse => {}
        }
        // Further renewals wait in the socket.
        while !stream.can_renew() {
            socket.send_json(&stream.next().await?).await?;
        }
    }
}
