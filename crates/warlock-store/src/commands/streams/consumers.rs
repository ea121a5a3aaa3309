//! What the commands on groups share: the names of groups and consumers, and their records.

use warlock_data::base::limits::CONSUMER_NAME_MAX;
use warlock_data::base::placement::Key;
use warlock_data::value::stream::{Consumer, Pending, Stream};
use warlock_keyspace::keyspace::notification::Notification;

use crate::commands::step::Step;
use crate::commands::streams::idle::Ages;
use crate::commands::{Outcome, refuse};

pub(super) fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

pub(super) fn no_group(key: &[u8], group: &[u8]) -> String {
    format!("NOGROUP No such key '{}' or consumer group '{}'", text(key), text(group))
}

pub(super) fn no_group_in(key: &[u8], group: &[u8]) -> String {
    format!("NOGROUP No such consumer group '{}' for key name '{}'", text(group), text(key))
}

/// The work of recording one pending entry, in elements.
pub(super) fn given(group: &[u8], consumer: &[u8]) -> u64 {
    (Pending::bytes(group, consumer) as u64 / 16).max(16)
}

/// The name of a group or of a consumer that may be new.
pub(super) fn checked(name: &[u8]) -> Outcome<&[u8]> {
    if name.len() > CONSUMER_NAME_MAX {
        let text =
            format!("ERR names of groups and consumers have at most {CONSUMER_NAME_MAX} bytes");
        return refuse(text);
    }
    Ok(name)
}

/// What subscribers are told of a subcommand of `XGROUP`.
pub(super) fn group_notification(word: &[u8]) -> Notification {
    let name = match word {
        b"create" => "xgroup-create",
        b"setid" => "xgroup-setid",
        b"destroy" => "xgroup-destroy",
        b"createconsumer" => "xgroup-createconsumer",
        _ => "xgroup-delconsumer",
    };
    Notification { is_certain: word == b"setid", ..Notification::of_group("stream", name) }
}

/// Tells subscribers of a consumer that a command is about to bring into its group.
pub(super) fn introduce(
    step: &mut Step<'_, '_, '_>,
    key: Key<'_>,
    group: &[u8],
    consumer: &[u8],
) -> Outcome {
    let stream = step.scope.view::<Stream<'_>>(key)?;
    if stream.is_some_and(|stream| stream.consumer(group, consumer).is_none()) {
        step.scope.notify(key, group_notification(b"createconsumer"));
    }
    Ok(())
}

/// Takes note that a consumer was there, and perhaps was given something.
pub(super) fn see(
    stream: &mut Stream<'_>,
    group: &[u8],
    name: &[u8],
    now_ms: u64,
    is_active: bool,
) {
    let known = stream.consumer(group, name).and_then(|it| it.active_ms);
    let active_ms = if is_active { Some(now_ms) } else { known };
    stream.put_consumer(group, name, Consumer { seen_ms: now_ms, active_ms });
}

impl Step<'_, '_, '_> {
    pub(super) fn ages(&self) -> Outcome<Ages> {
        Ok(Ages { now_ms: self.date_ms()?, version: self.version() })
    }
}
