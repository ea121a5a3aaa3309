//! `watch` and `feeds`.

use std::future::pending;
use std::io::{self, Write};
use std::thread;
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, poll};
use rustix::io::retry_on_intr;
use serde_json::json;
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};
use warlock_client::{Client, Error, Event, FeedInfo, Options, Position, Reset, State, Watcher};
use warlock_errors::ErrorCode;
use warlock_resp::text::quote_if_needed;

use crate::cli::watch::Watch;
use crate::cluster::distance::Distance;
use crate::output::failure::Failure;
use crate::output::reply::json_bytes;
use crate::output::{Output, counted, json_line, render};

/// The longest call timeout on a LAN. A node that hangs is left after half of it.
const CALL_MAX: Duration = Duration::from_secs(5);

/// The pause after a call that no node has served.
const PAUSE: Duration = Duration::from_millis(200);

/// Prints changes until there are enough, `limit` has passed, or nobody reads them. Signals keep
/// their default action, because there is nothing to clean up.
pub(super) async fn watch(
    request: &Watch,
    limit: Option<Duration>,
    client: &Client,
    output: &Output,
) -> Result<(), Failure> {
    client.reach(CALL_MAX).await.map_err(explain)?;
    let call_timeout = Distance::of(client).extend(client.options().call_timeout.min(CALL_MAX));
    let client = client.with_options(Options { call_timeout, ..client.options().clone() });
    let client = client.with_discovery(true);
    let mut watcher = start(request, &client, output).await?;
    let lacks_state = request.state && request.after.is_none();
    let mut printer = Printer { output, count: 0, lacks_state, outage: None, is_closed: false };
    let following = timeout(limit.unwrap_or(Duration::MAX), printer.follow(request, &mut watcher));
    let followed = tokio::select! {
        followed = following => followed,
        () = reader_gone() => return Ok(()),
    };
    if let Ok(result) = followed {
        return result;
    }
    // A read that waits does not tell a quiet feed from a cluster that is gone.
    let position = watcher.position();
    let feeds = client.feeds().await.map_err(|error| interrupted(error, position))?;
    if let Some(error) = printer.outage.filter(|_| feeds.iter().all(|it| it.position != *position))
    {
        return Err(interrupted(error, position));
    }
    let message = match request.count {
        _ if printer.lacks_state => "the keys were not read in time".to_owned(),
        Some(wanted) => format!("saw {} of {} in time", printer.count, counted(wanted, "change")),
        None => return Ok(()),
    };
    Err(Failure::new(ErrorCode::TimedOut, message).advise("--timeout waits longer."))
}

/// The end of a watch that cannot tell what has changed after `position`.
fn interrupted(error: Error, position: &Position) -> Failure {
    let cause = if error.is_other_cluster() {
        "the cluster was replaced, as by a restore"
    } else if is_outage(&error) {
        "no node serves"
    } else {
        return explain(error);
    };
    let position = quote_if_needed(position.to_string().as_bytes());
    let message = format!("the watch has stopped at {position}: {cause} ({error})");
    Failure::new(ErrorCode::CannotConnect, message)
        .advise("Start it again with --after and that position.")
}

const fn is_outage(error: &Error) -> bool {
    matches!(error, Error::Connect { .. } | Error::Refused(_) | Error::Unknown(_))
}

async fn start(request: &Watch, client: &Client, output: &Output) -> Result<Watcher, Failure> {
    let prefix = request.prefix.as_encoded_bytes();
    let watch = client.watch(prefix);
    let watch = if request.values { watch.with_values() } else { watch };
    let watch = request.after.iter().cloned().fold(watch, warlock_client::Watch::after);
    let watcher = watch.start().await.map_err(explain)?;
    let position = watcher.position().to_string();
    let hint = if prefix.ends_with(b"*") { "; the * is not a wildcard here" } else { "" };
    let text = format!("watching {} after {position}{hint}", quote_if_needed(prefix));
    output.remark(&text, &json!({ "watching": json_bytes(prefix), "position": position }));
    Ok(watcher)
}

enum News {
    Event(Event),
    State(State),
}

struct Printer<'a> {
    output: &'a Output,
    /// The events that were printed.
    count: u64,
    /// Whether the keys are to be printed next.
    lacks_state: bool,
    /// Why a read has failed, until another one returns something.
    outage: Option<Error>,
    is_closed: bool,
}

impl Printer<'_> {
    async fn follow(&mut self, request: &Watch, watcher: &mut Watcher) -> Result<(), Failure> {
        while !self.is_closed && (self.lacks_state || request.count != Some(self.count)) {
            let result = match self.lacks_state {
                true => watcher.state().await.map(News::State),
                false => watcher.next().await.map(News::Event),
            };
            match result {
                Ok(News::Event(event)) => {
                    self.event(watcher.position(), &event)?;
                    self.count += 1;
                    self.lacks_state = request.state && matches!(event, Event::Reset(_));
                    self.outage = None;
                }
                Ok(News::State(state)) => {
                    for (key, value) in &state {
                        self.key(watcher.position(), ("state", None), key, value.as_deref())?;
                    }
                    (self.lacks_state, self.outage) = (false, None);
                }
                Err(error) if is_outage(&error) && !error.is_other_cluster() => {
                    if self.outage.is_none() {
                        let reason = error.to_string();
                        let text = format!("warning: no node serves; still trying ({reason})");
                        self.output.remark(&text, &json!({ "warning": reason }));
                    }
                    self.outage = Some(error);
                    sleep(PAUSE).await;
                }
                Err(error) => return Err(interrupted(error, watcher.position())),
            }
        }
        Ok(())
    }

    fn event(&mut self, position: &Position, event: &Event) -> Result<(), Failure> {
        let reason = match event {
            Event::Change(it) => {
                return self.key(
                    position,
                    (&it.event, Some(it.slot)),
                    &it.key,
                    it.value.as_deref(),
                );
            }
            Event::Reset(Reset::Flushed) => "flushed",
            Event::Reset(_) => "position-gone",
        };
        self.line(
            position,
            &format!("reset {reason}"),
            json!({ "event": "reset", "reason": reason }),
        )
    }

    fn key(
        &mut self,
        position: &Position,
        (event, slot): (&str, Option<u64>),
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Result<(), Failure> {
        let words =
            Vec::from_iter([event.as_bytes(), key].into_iter().chain(value).map(quote_if_needed));
        let (key, value) = (json_bytes(key), value.map(json_bytes));
        let object = json!({ "event": event, "key": key, "value": value, "slot": slot });
        self.line(position, &words.join(" "), object)
    }

    fn line(
        &mut self,
        position: &Position,
        text: &str,
        mut object: serde_json::Value,
    ) -> Result<(), Failure> {
        object["id"] = json!(position.id());
        object["position"] = json!(position.to_string());
        let line = match self.output.json {
            true => json_line(&object),
            false => format!("{} {text}\n", position.id()),
        };
        match io::stdout().write_all(line.as_bytes()) {
            Err(error) if error.kind() != io::ErrorKind::BrokenPipe => {
                let message = format!("cannot write to standard output: {error}");
                return Err(Failure::new(ErrorCode::FileNotWritable, message));
            }
            written => self.is_closed |= written.is_err(),
        }
        Ok(())
    }
}

/// Completes when standard output is a pipe whose reader has closed it.
async fn reader_gone() {
    let (gone_tx, gone_rx) = oneshot::channel();
    // The thread ends with the process. Without it, the next write notices.
    let _detached = thread::Builder::new().spawn(move || {
        let stdout = io::stdout();
        let ended = retry_on_intr(|| poll(&mut [PollFd::new(&stdout, PollFlags::empty())], None));
        ended.is_ok() && gone_tx.send(()).is_ok()
    });
    if gone_rx.await.is_err() {
        pending::<()>().await;
    }
}

fn explain(error: Error) -> Failure {
    let is_usage = matches!(error, Error::Usage(_));
    let failure = Failure::from(error);
    if is_usage {
        failure.advise("`warlock-admin feeds` lists the feeds.")
    } else if failure.code == ErrorCode::NoPerm {
        failure.advise(
            "Give the user +feed.list +xread, and read permission for the whole prefix and for \
             its feed. To create the feed, it also needs +@stream ~__watch__:*. --state needs \
             +multi +exec +key.prefix, and --after needs +xinfo|stream.",
        )
    } else if failure.code == ErrorCode::CommandRejected {
        failure.advise(
            "Feeds need a backend other than redis. `warlock-admin feeds` lists those that exist.",
        )
    } else {
        failure
    }
}

pub(super) async fn feeds(client: &Client, output: &Output) -> Result<(), Failure> {
    let feeds = client.feeds().await.map_err(explain)?;
    let mut table = output.table(&["FEED", "PREFIX", "VALUES", "ENTRIES", "LAST ID"]);
    let mut list = |FeedInfo { name, prefix, has_values, length, position, .. }: &FeedInfo| {
        let values = if *has_values { "yes" } else { "no" }.to_owned();
        table.add_row([
            quote_if_needed(name),
            quote_if_needed(prefix),
            values,
            length.to_string(),
            position.id(),
        ]);
        let (name, prefix, position) = (json_bytes(name), json_bytes(prefix), position.to_string());
        json!({
            "name": name, "prefix": prefix, "values": has_values, "length": length,
            "position": position,
        })
    };
    let objects = Vec::from_iter(feeds.iter().map(&mut list));
    output.show(&json!({ "feeds": objects }), &render(&table));
    Ok(())
}
