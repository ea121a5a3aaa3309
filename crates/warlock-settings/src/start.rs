//! Decides, without I/O, whether a node founds, joins, resumes, moves or refuses to start.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;

use warlock_paxos::NodeId;

use super::files::{Content, MachineFiles};
use super::{ClusterStart, Settings};

/// How a node starts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Start {
    /// It founds a cluster with these members.
    Found(BTreeMap<NodeId, String>),
    /// It asks the member at this address for its seat, or else waits for an operator.
    Join(Option<String>),
    /// It continues in the cluster of its data directory.
    Resume,
    /// It does so at this new address, which the membership does not have yet.
    Move(String),
    /// It does not start.
    Refuse(Refusal),
}

/// Why a node founds no cluster, although its settings say so.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// The data directory has this file of Redis, which the node would not load.
    RedisData(PathBuf),
    /// The note of the unit at this path says that the node has been in a cluster.
    WasMember(PathBuf),
}

impl Start {
    /// The start of a node with these settings and files. What a data directory knows of its
    /// cluster always precedes `cluster.start`, `cluster.join` and `cluster.initial_members`.
    #[must_use]
    pub fn decide(settings: &Settings, files: &MachineFiles) -> Self {
        let founders = match (&files.content, &settings.cluster.start) {
            _ if files.join.is_some() => return Self::Join(files.join.clone()),
            (Content::Member(member), _) => {
                let new = files.moves.get(&NodeId::new(member.node)).filter(|_| files.is_enrolled);
                let recorded = member.addresses.get(&member.node);
                let new = new.filter(|new| recorded.is_some_and(|it| it != *new));
                return new.cloned().map_or(Self::Resume, Self::Move);
            }
            // Opening the directory tells what is wrong with it.
            (Content::Unreadable(_), _) => return Self::Resume,
            (Content::Unjoined { directory, .. }, ClusterStart::Join { address: None, .. })
                if files.founders.iter().any(|it| it.directory == *directory) =>
            {
                files.founders.iter().map(|it| (it.node, it.address.clone())).collect()
            }
            (_, ClusterStart::Join { address, .. }) => return Self::Join(address.clone()),
            (_, ClusterStart::Members) => settings.cluster.initial_members.clone(),
            (_, ClusterStart::Bootstrap) => {
                [(settings.node_id, settings.peer.advertise.clone())].into()
            }
        };
        let was_member = files.member_note.clone().map(Refusal::WasMember);
        let refusal = was_member.or_else(|| files.redis_data.clone().map(Refusal::RedisData));
        refusal.map_or(Self::Found(founders), Self::Refuse)
    }

    /// The settings with which the node runs after this start.
    #[must_use]
    pub fn settings(&self, mut settings: Settings, files: &MachineFiles) -> Settings {
        settings.peer.is_enrolled = files.is_enrolled;
        if let Content::Member(member) = &files.content
            && let Some(recorded) = member.addresses.get(&member.node).filter(|_| files.is_enrolled)
        {
            settings.move_to(recorded);
        }
        match self {
            Self::Found(founders) if settings.joins_on_request() => {
                settings.cluster.start = ClusterStart::Members;
                settings.cluster.initial_members.clone_from(founders);
                // Until a node joins, the file for its token need not exist.
                settings.cluster.token_file.take_if(|_| !files.has_token);
            }
            Self::Join(address) => {
                let observer =
                    matches!(settings.cluster.start, ClusterStart::Join { observer: true, .. });
                settings.cluster.start = ClusterStart::Join { address: address.clone(), observer };
            }
            Self::Move(address) => {
                settings.peer.is_moving = true;
                settings.move_to(address);
                settings.cluster.initial_members.extend(files.moves.clone());
            }
            Self::Found(_) | Self::Resume | Self::Refuse(_) => {}
        }
        settings
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::RedisData(path) => write!(
                f,
                "{} holds data of Redis, and a new cluster would be empty. Move it out of \
                 data_dir, start the node, and load it with `warlock-admin import`",
                path.display()
            ),
            Self::WasMember(note) => write!(
                f,
                "this node has been in a cluster, and data_dir lacks its data. A second cluster \
                 would grant the same locks, so none is founded. Put the data back, restore a \
                 backup, or set cluster.start = \"join\" and cluster.join. If the cluster is gone \
                 for good, delete {}",
                note.display()
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Layers;
    use crate::files::{Founder, Member};

    const LISTED: &[(&str, &str)] = &[("cluster.initial_members", "1=a:1,2=b:1")];
    const ALONE: &[(&str, &str)] = &[("cluster.start", "bootstrap"), ("peer.advertise", "a:1")];
    const JOINS: &[(&str, &str)] = &[("cluster.start", "join"), ("cluster.join", "b:1")];
    const WAITS: &[(&str, &str)] = &[("cluster.start", "join"), ("peer.advertise", "old:1")];

    fn settings(flags: &[(&str, &str)]) -> Settings {
        let flags = [("node_id", "1")].iter().chain(flags);
        let flags = flags.map(|(key, value)| ((*key).into(), (*value).into())).collect();
        Layers { flags, ..Layers::default() }.settings().unwrap()
    }

    fn addresses(all: &[&str]) -> BTreeMap<NodeId, String> {
        (1..).map(NodeId::new).zip(all.iter().map(|it| (*it).to_owned())).collect()
    }

    /// A machine that has what the words name.
    fn machine(words: &str) -> MachineFiles {
        let mut files = MachineFiles::default();
        let founder = |node, address: &str, directory| Founder {
            node: NodeId::new(node),
            address: address.to_owned(),
            directory,
        };
        for word in words.split_whitespace() {
            match word {
                "unjoined" => files.content = Content::Unjoined { node: 1, directory: 7 },
                "replaced" => files.content = Content::Unjoined { node: 1, directory: 9 },
                "damaged" => files.content = Content::Unreadable(String::new()),
                "member" => {
                    let (cluster_id, former_ids) = Default::default();
                    let addresses = [(1, "a:1".to_owned())].into();
                    files.content =
                        Content::Member(Member { node: 1, cluster_id, addresses, former_ids });
                }
                "admitted" => files.join = Some("c:1".to_owned()),
                "enrolled" => files.is_enrolled = true,
                "moving" => files.moves = addresses(&["new:1", "next:1"]),
                "moved" => files.moves = addresses(&["a:1", "next:1"]),
                "dump" => files.redis_data = Some("dump.rdb".into()),
                "noted" => files.member_note = Some("note".into()),
                "founders" => files.founders = vec![founder(1, "a:1", 7), founder(2, "b:1", 8)],
                _ => panic!("{word}"),
            }
        }
        files
    }

    #[test]
    fn every_kind_of_start() {
        let (found, join) =
            (|all| Start::Found(addresses(all)), |it: &str| Start::Join(Some(it.to_owned())));
        let (dump, noted) =
            (Refusal::RedisData("dump.rdb".into()), Refusal::WasMember("note".into()));
        for (flags, words, expected) in [
            (LISTED, "", found(&["a:1", "b:1"])),
            (LISTED, "unjoined", found(&["a:1", "b:1"])),
            (ALONE, "", found(&["a:1"])),
            (WAITS, "unjoined founders", found(&["a:1", "b:1"])),
            (WAITS, "replaced founders", Start::Join(None)),
            (WAITS, "founders", Start::Join(None)),
            (WAITS, "enrolled noted", Start::Join(None)),
            (JOINS, "", join("b:1")),
            (JOINS, "unjoined founders dump noted", join("b:1")),
            (LISTED, "damaged admitted", join("c:1")),
            (WAITS, "member enrolled admitted", join("c:1")),
            (LISTED, "member dump noted", Start::Resume),
            (ALONE, "member", Start::Resume),
            (JOINS, "member", Start::Resume),
            (WAITS, "member founders", Start::Resume),
            (ALONE, "damaged noted", Start::Resume),
            (WAITS, "member moving", Start::Resume),
            (WAITS, "member enrolled moved", Start::Resume),
            (WAITS, "member enrolled moving", Start::Move("new:1".to_owned())),
            (ALONE, "dump", Start::Refuse(dump)),
            (ALONE, "unjoined noted", Start::Refuse(noted.clone())),
            (LISTED, "noted dump", Start::Refuse(noted)),
        ] {
            assert_eq!(
                Start::decide(&settings(flags), &machine(words)),
                expected,
                "{flags:?} {words}"
            );
        }
    }

    #[test]
    fn only_an_enrolled_node_takes_its_address_from_its_files() {
        for (words, address, others) in [
            ("member moving", "old:1", 0),
            ("member enrolled", "a:1", 0),
            ("member enrolled moved", "a:1", 0),
            ("member enrolled moving", "new:1", 1),
        ] {
            let (given, files) = (settings(WAITS), machine(words));
            let own = Start::decide(&given, &files).settings(given, &files);
            assert_eq!((&*own.peer.advertise, own.other_addresses().len()), (address, others));
        }
    }
}
