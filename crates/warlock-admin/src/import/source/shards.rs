//! The shards of a Redis Cluster, from `CLUSTER NODES`.

use warlock_errors::ErrorCode;
use warlock_resp::Value;

use super::{Source, address};
use crate::import::connection::bytes;
use crate::import::endpoint::Endpoint;
use crate::import::{refusal, unfit};
use crate::output::failure::Failure;

/// The Redis Cluster as one of its nodes sees it.
#[derive(Debug, Default)]
pub(super) struct Layout {
    /// The id of that node.
    myself: String,
    /// The id of the master of its shard.
    master: String,
    /// In the order of their slots.
    shards: Vec<Shard>,
}

/// A master that has slots.
#[derive(Debug)]
struct Shard {
    id: String,
    address: String,
    slots: String,
}

impl Layout {
    /// Fails while the node moves slots: a key on its way is in neither copy, or in both.
    pub(super) fn ask(node: &mut Source) -> Result<Self, Failure> {
        let reply = node.call(&[b"CLUSTER", b"NODES"])?;
        if let Value::Error(text) = &reply {
            return Err(refusal("CLUSTER NODES", text)
                .advise("Allow the user this command, or import each shard with --shard."));
        }
        let text = String::from_utf8_lossy(bytes(&reply));
        Self::parse(&text, node.tls.is_some()).ok_or_else(|| resharding(node))
    }

    /// With TLS, a shard is reached by the host name that it announces: its certificate has that.
    fn parse(text: &str, has_tls: bool) -> Option<Self> {
        let mut layout = Self::default();
        for line in text.lines() {
            let words: Vec<_> = line.split(' ').collect();
            let [id, place, flags, master, _, _, _, _, ref slots @ ..] = words[..] else {
                continue;
            };
            if flags.contains("myself") {
                layout.myself = id.to_owned();
                layout.master = if master == "-" { id } else { master }.to_owned();
            }
            if slots.iter().any(|slot| slot.starts_with('[')) {
                return None;
            }
            if !slots.is_empty() {
                let name = place.split(',').nth(1).filter(|name| has_tls && !name.is_empty());
                let place = place.split(['@', ',']).next().unwrap_or(place);
                let (host, port) = place.rsplit_once(':').unwrap_or_default();
                let (id, address) = (id.to_owned(), address(name.unwrap_or(host), port));
                layout.shards.push(Shard { id, address, slots: slots.join(" ") });
            }
        }
        layout.shards.sort_by(|one, other| one.slots.cmp(&other.slots));
        Some(layout)
    }

    /// A server for each shard: `named` for its own, and the masters of the others.
    pub(super) fn reach(&self, mut named: Source) -> Result<Vec<Source>, Failure> {
        if self.shards.is_empty() {
            return Err(unfit(
                format!("{} is in a Redis Cluster that has no slots assigned", named.address),
                "Name a node of the Redis Cluster that has the data.",
            ));
        }
        let mut sources = Vec::new();
        for shard in self.shards.iter().filter(|shard| shard.id != self.master) {
            let next = "Import each shard from an address that works here, with --shard.";
            let mut source = named.peer_at(&shard.address);
            let view = Self::ask(&mut source).map_err(|it| {
                if it.code == ErrorCode::CannotConnect { it.advise(next) } else { it }
            })?;
            if view.myself != shard.id {
                let message = format!("{} is not the shard that the source knows", shard.address);
                return Err(unfit(message, next));
            }
            sources.push(source);
        }
        if let Some(own) = self.shards.iter().find(|shard| shard.id == self.master) {
            if own.id != self.myself {
                let mut master = named.peer_at(&own.address);
                let answers = Self::ask(&mut master).is_ok_and(|view| view.myself == own.id);
                named.master = answers.then(|| Box::new(master));
            }
            sources.insert(0, named);
        }
        Ok(sources)
    }

    /// Fails unless `node` sees the slots divided as they were.
    pub(super) fn confirm(&self, node: &mut Source) -> Result<(), Failure> {
        if Self::ask(node)?.slots().eq(self.slots()) { Ok(()) } else { Err(resharding(node)) }
    }

    fn slots(&self) -> impl Iterator<Item = &str> {
        self.shards.iter().map(|shard| &shard.slots[..])
    }
}

fn resharding(node: &Source) -> Failure {
    unfit(
        format!("{} reports that slots of the Redis Cluster move, or have moved", node.address),
        "Import when the migration of slots has ended.",
    )
}

#[cfg(test)]
mod tests {
    use super::Layout;

    #[test]
    fn shards_are_the_masters_with_slots() {
        let text = "b ::1:2@12,host master - 0 0 2 connected 9-16383 3\n\
                    r h:3@13 myself,slave a 0 0 1 connected\n\
                    e h:4@14 master - 0 0 0 connected\n\
                    a h:1@11,,shard-id=x master - 0 0 1 connected 0-2 4-8\n";
        let layout = Layout::parse(text, false).unwrap();
        assert_eq!([&layout.myself, &layout.master], ["r", "a"]);
        let shards = layout.shards.iter().map(|it| format!("{} {}", it.address, it.slots));
        assert_eq!(shards.collect::<Vec<_>>(), ["h:1 0-2 4-8", "[::1]:2 9-16383 3"]);
        assert!(Layout::parse(&text.replace("4-8", "4-8 [4->-b]"), false).is_none());
        let shards = Layout::parse(text, true).unwrap().shards;
        assert_eq!([&shards[0].address, &shards[1].address], ["h:1", "host:2"]);
    }
}
