//! Asks a Sentinel, which has no data, for the master that has.

use std::thread;
use std::time::Instant;

use warlock_resp::Value;

use super::{Source, address};
use crate::import::connection::{bytes, items, named};
use crate::import::endpoint::Endpoint;
use crate::import::limits::{PAUSE, REPLY_TIMEOUT};
use crate::import::{refusal, unfit};
use crate::output::failure::Failure;

/// A master as a Sentinel knows it.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Master {
    pub(super) name: String,
    pub(super) address: String,
    run_id: String,
}

/// Whether this is the reply of a Sentinel to `INFO server`.
pub(super) fn is_sentinel(info: &Value) -> bool {
    let text = String::from_utf8_lossy(bytes(info));
    text.lines().any(|line| ["redis_mode:sentinel", "server_mode:sentinel"].contains(&line))
}

impl Master {
    /// The master with the `wanted` name, or the only one.
    pub(super) fn ask(sentinel: &mut Source, wanted: Option<&str>) -> Result<Self, Failure> {
        let began = Instant::now();
        loop {
            let master = Self::ask_once(sentinel, wanted)?;
            // A Sentinel that has just started has not heard from its master yet.
            if !master.run_id.is_empty() || began.elapsed() >= REPLY_TIMEOUT {
                return Ok(master);
            }
            thread::sleep(PAUSE);
        }
    }

    fn ask_once(sentinel: &mut Source, wanted: Option<&str>) -> Result<Self, Failure> {
        let reply = sentinel.call(&[b"SENTINEL", b"MASTERS"])?;
        if let Value::Error(text) = &reply {
            return Err(refusal("SENTINEL MASTERS", text)
                .advise("Allow the user this command, or name the master as redis://HOST:PORT."));
        }
        Self::choose(items(&reply), wanted)
    }

    fn choose(masters: &[Value], wanted: Option<&str>) -> Result<Self, Failure> {
        let text = |master: &Value, name| String::from_utf8_lossy(named(master, name)).into_owned();
        let is_wanted = |it: &&Value| wanted.is_none_or(|wanted| text(it, "name") == wanted);
        let [master] = masters.iter().filter(is_wanted).collect::<Vec<_>>()[..] else {
            let mut names: Vec<_> = masters.iter().map(|master| text(master, "name")).collect();
            names.sort();
            let names = if names.is_empty() { "none".to_owned() } else { names.join(", ") };
            return Err(unfit(
                format!("the source is a Sentinel, and its masters are: {names}"),
                "Choose one with --master NAME, or name a server as redis://HOST:PORT.",
            ));
        };
        let (name, flags) = (text(master, "name"), text(master, "flags"));
        if flags.contains("_down") || flags.contains("failover_in_progress") {
            return Err(unfit(
                format!("the Sentinel reports its master {name} as {flags}"),
                "Import again when the failover has ended.",
            ));
        }
        let address = address(&text(master, "ip"), &text(master, "port"));
        Ok(Self { name, address, run_id: text(master, "runid") })
    }

    /// Connects, and checks who answers: the address may mean another server on this machine.
    pub(super) fn reach(&self, sentinel: &Source) -> Result<Source, Failure> {
        let mut source = sentinel.master_at(&self.address);
        if !source.info("server")?.contains(&("run_id".into(), self.run_id.clone()))
            || !source.info("replication")?.contains(&("role".into(), "master".into()))
        {
            return Err(unfit(
                format!("{} is not the master {} that the Sentinel knows", self.address, self.name),
                "Import again in ten seconds, or name the master as redis://HOST:PORT.",
            ));
        }
        Ok(source)
    }
}

#[cfg(test)]
mod tests {
    use warlock_resp::Value;

    use super::Master;

    #[test]
    fn one_master_is_chosen_unless_it_is_down() {
        let master = |text: &str| {
            Value::Array(text.split(' ').map(|it| Value::Bulk(it.as_bytes().into())).collect())
        };
        let masters =
            [master("name b ip ::1 port 7 flags master"), master("name a flags s_down,master")];
        let choose = |masters, wanted| {
            Master::choose(masters, wanted).map_or_else(|it| it.message, |it| it.address)
        };
        assert_eq!(choose(&masters[..1], None), "[::1]:7");
        assert_eq!(choose(&masters, Some("b")), "[::1]:7");
        assert!(choose(&masters, None).ends_with("are: a, b"));
        assert!(choose(&masters[..1], Some("a")).ends_with("are: b"));
        assert!(choose(&masters, Some("a")).contains("s_down"));
        assert!(choose(&[], None).ends_with("are: none"));
    }
}
