//! The settings file that `init` and `join TOKEN` write, and what they find in its place.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::{Path, PathBuf};

use sha2::{Digest as _, Sha256};
use toml_edit::Value;
use warlock_client::text_file;
use warlock_errors::ErrorCode;
use warlock_settings::files::MachineFiles;
use warlock_settings::start::Start;
use warlock_settings::{ClusterStart, FILE_LENGTH_MAX, Layers, Settings, look_up};

use super::{Machine, address, relocation, root_user};
use crate::cli::enrol::Place;
use crate::output::failure::Failure;

const HEADER: &str = "# Written by warlock-admin init or join.";

const SHIPPED: &str = include_str!("../../../../config/warlock.toml");

/// The SHA-256 of the settings files that earlier releases have shipped.
const SHIPPED_EARLIER: [&str; 7] = [
    "b9c9f00d86566a82782ef3449c1b13efcceb4102e27513d44989049d0783397e",
    "715780595e9784d6948ab06b6065c7efc6869b99a71f507becd0380f5fe43dfd",
    "f834eb29b7aa7a7260fcfc2b1a899a6f1041e21a18e2c0226b34c8f79ed7111a",
    "dfc5decbe33373deaa1c941633fac35268bb28d870a8d01b0b8edcd537e37618",
    "9c5970bec7d3c94c3ea509cba5cebc7f77e98e53d1fb8515d066c5bc6d4bc997",
    "998c4c4e2671916df5bef0f97fe30538652da7e1c14d3b80680cd7303179e5f1",
    "bc2c2780fbad7a2017b92ee1547c4febc24e99c081f38c1dbdfd12fdc1700564",
];

/// What the commands choose for a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct NodeSettings {
    pub(crate) node: u16,
    pub(crate) data_dir: PathBuf,
    /// The address or name at which others reach the machine. IPv6 is in brackets.
    pub(crate) host: String,
    pub(crate) is_observer: bool,
    pub(crate) shared: SharedSettings,
}

/// What joining nodes inherit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SharedSettings {
    pub(crate) name: String,
    pub(crate) has_etcd: bool,
    pub(crate) has_gateway: bool,
    pub(crate) ports: Ports,
}

/// The ports of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Ports {
    pub(crate) client: u16,
    pub(crate) peer: u16,
    pub(crate) http: u16,
}

/// A settings file that one of the commands has written. It may have been edited since.
#[derive(Clone, Debug)]
pub(crate) struct Written {
    pub(crate) settings: NodeSettings,
    pub(crate) text: String,
    /// Where a client on this machine reaches the node.
    pub(crate) local_address: String,
}

/// What stands at the place of the settings file.
#[derive(Debug)]
pub(crate) enum Found {
    /// Nothing, or the file of a release.
    Unused,
    Written(Written),
    /// Settings that an operator has made.
    ByHand,
}

impl Ports {
    pub(crate) const USUAL: Self = Self { client: 6379, peer: 7379, http: 9379 };

    /// These ports, with those that the flags name instead.
    pub(crate) fn or_given(self, place: &Place) -> Self {
        Self {
            client: place.client_port.unwrap_or(self.client),
            peer: place.peer_port.unwrap_or(self.peer),
            http: place.http_port.unwrap_or(self.http),
        }
    }
}

impl NodeSettings {
    pub(crate) fn client_address(&self) -> String {
        format!("{}:{}", self.host, self.shared.ports.client)
    }

    /// The settings file. Its node never founds a cluster, and joins only the one that its data
    /// directory names.
    pub(crate) fn to_file(&self) -> Written {
        let Self { node, host, shared, .. } = self;
        let (listen, Ports { client, peer, http }) = (address::listening(host), shared.ports);
        let data_dir = Value::from(self.data_dir.to_string_lossy().as_ref());
        let name = Value::from(shared.name.as_str());
        let seat = if self.is_observer { "observer" } else { "voter" };
        let mut text = format!(
            "{HEADER} You may edit it.\n\
             # /usr/share/warlock/warlock.toml shows every key with its default.\n\n\
             node_id = {node}\ndata_dir = {data_dir}\n\n\
             [cluster]\nname = {name}\n\
             # Keep this: without its data, the node then waits, and founds no second cluster.\n\
             start = \"join\"\njoin_as = \"{seat}\"\n\n\
             [client]\nlisten = \"{listen}:{client}\"\n\n\
             [peer]\nlisten = \"{listen}:{peer}\"\n\
             # Clients are told the same host. To change it, run `warlock-admin readdress`.\n\
             advertise = \"{host}:{peer}\"\n\n\
             [http]\nlisten = \"{listen}:{http}\"\n\n\
             [backend]\nkind = \"memory\"\n\n\
             [security]\nprotected = \"on\"\n"
        );
        if shared.has_gateway {
            text += &format!("\n[gateway]\nlisten = \"{listen}:8379\"\n");
        }
        if shared.has_etcd {
            text += &format!("\n[etcd]\nlisten = \"{listen}:2379\"\n");
        }
        let listen = format!("{listen}:{client}");
        let local_address = listen.parse().map_or(listen, local_address);
        Written { settings: self.clone(), text, local_address }
    }
}

impl Default for SharedSettings {
    fn default() -> Self {
        Self {
            name: "warlock".to_owned(),
            has_etcd: false,
            has_gateway: false,
            ports: Ports::USUAL,
        }
    }
}

impl Written {
    /// `None` unless the text is that of a node that joins.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let settings = read(text)?;
        let ClusterStart::Join { observer, .. } = settings.cluster.start else { return None };
        let Settings { client, peer, http, .. } = &settings;
        let shared = SharedSettings {
            ports: Ports {
                client: client.listen.port(),
                peer: peer.listen.port(),
                http: http.listen.port(),
            },
            name: settings.cluster.name.clone(),
            has_etcd: settings.etcd.listen.is_some(),
            has_gateway: settings.gateway.listen.is_some(),
        };
        let own = NodeSettings {
            node: settings.node_id.number(),
            data_dir: settings.data_dir.clone(),
            host: address::host_of(&peer.advertise).to_owned(),
            is_observer: observer,
            shared,
        };
        Some(Self {
            settings: own,
            text: text.to_owned(),
            local_address: local_address(client.listen),
        })
    }

    /// How the node of this file would start.
    pub(crate) fn start(&self, machine: &Machine) -> Option<Start> {
        let settings = read(&self.text)?;
        let files = MachineFiles::read(&settings, Some(&machine.settings_file()));
        Some(Start::decide(&settings, &files))
    }

    pub(crate) fn is_edited(&self) -> bool {
        // Release 0.4.0 has written the host once for each port.
        let host = format!("advertise = \"{}:", self.settings.host);
        let counts =
            |line: &&str| !line.starts_with(&host) && !line.starts_with("# Clients are told");
        !self.settings.to_file().text.lines().filter(counts).eq(self.text.lines().filter(counts))
    }

    /// The same file for a node at another host.
    pub(crate) fn moved_to(&self, host: &str) -> Result<Self, Failure> {
        let moved = relocation::moved(&self.text, &self.settings.host, host);
        moved.as_deref().and_then(Self::parse).filter(|it| it.settings.host == host).ok_or_else(
            || {
                let message = format!("the settings file cannot be changed to the address {host}");
                Failure::new(ErrorCode::Refused, message)
                    .advise("Set peer.advertise to it by hand, and run this command again.")
            },
        )
    }
}

impl Found {
    pub(crate) fn on(machine: &Machine) -> Result<Self, Failure> {
        let path = machine.settings_file();
        match text_file::read(&path, FILE_LENGTH_MAX) {
            Ok(bytes) => Ok(Self::in_bytes(&bytes, root_user::file(machine).exists())),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Self::Unused),
            Err(error) => {
                let message = format!("cannot read {}: {error}", path.display());
                Err(Failure::new(ErrorCode::Refused, message))
            }
        }
    }

    /// On a machine that `has_credentials`, a file counts as written even without its comments.
    fn in_bytes(bytes: &[u8], has_credentials: bool) -> Self {
        let hash = hex::encode(Sha256::digest(bytes));
        if bytes == SHIPPED.as_bytes() || SHIPPED_EARLIER.contains(&hash.as_str()) {
            return Self::Unused;
        }
        let text = str::from_utf8(bytes).ok().filter(|it| has_credentials || it.contains(HEADER));
        text.and_then(Written::parse).map_or(Self::ByHand, Self::Written)
    }
}

/// Refuses a data directory that the unit hides from the node, or that a boot empties.
pub(crate) fn check_data_dir(path: &Path) -> Result<(), Failure> {
    let existing = path.ancestors().find_map(|it| Some((it.canonicalize().ok()?, it)));
    let real = existing.and_then(|(real, it)| Some(real.join(path.strip_prefix(it).ok()?)));
    let hidden = ["/home", "/root", "/tmp", "/var/tmp", "/run", "/dev", "/proc", "/sys"];
    let is_below = |top: &&str| path.starts_with(top) || real.iter().any(|it| it.starts_with(top));
    let Some(top) = hidden.into_iter().find(is_below) else { return Ok(()) };
    let message = format!("the unit of the node cannot keep data in {top}");
    Err(Failure::new(ErrorCode::InvalidUsage, message)
        .advise("Pass another --data-dir, such as /srv/warlock."))
}

/// The settings in a file, as the node reads them. A key that it would refuse has its default, so
/// that the tool works while the operator corrects the file.
fn read(text: &str) -> Option<Settings> {
    let file = Some((PathBuf::new(), text.to_owned()));
    Layers { file, resolver: Some(look_up), ..Layers::default() }.usable_settings()
}

/// Where this machine reaches a node that listens at this address.
fn local_address(mut listen: SocketAddr) -> String {
    match listen {
        SocketAddr::V4(it) if it.ip().is_unspecified() => listen.set_ip(Ipv4Addr::LOCALHOST.into()),
        SocketAddr::V6(it) if it.ip().is_unspecified() => listen.set_ip(Ipv6Addr::LOCALHOST.into()),
        SocketAddr::V4(_) | SocketAddr::V6(_) => {}
    }
    listen.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(host: &str) -> NodeSettings {
        let ports = Ports { client: 6380, peer: 7380, http: 9380 };
        let shared =
            SharedSettings { name: "a-b".into(), has_etcd: true, has_gateway: true, ports };
        let data_dir = "/srv/my data".into();
        NodeSettings { node: 7, data_dir, host: host.to_owned(), is_observer: true, shared }
    }

    #[test]
    fn written_settings_are_read_back() {
        for (host, local) in
            [("10.0.0.1", "127.0.0.1"), ("[fd00::1]", "[::1]"), ("127.0.0.9", "127.0.0.9")]
        {
            let text = settings(host).to_file().text;
            let Found::Written(read) = Found::in_bytes(text.as_bytes(), false) else { panic!() };
            assert_eq!(read.settings, settings(host));
            assert_eq!(read.local_address, format!("{local}:6380"));
            assert!(!read.is_edited());
            assert!(Written::parse(&format!("{text}# mine\n")).unwrap().is_edited());
        }
    }

    #[test]
    fn each_form_of_the_client_port_is_found_and_moved() {
        let file =
            |host, listen: &str| settings(host).to_file().text.replace("\"0.0.0.0:6380\"", listen);
        for (listen, local) in [
            ("\"*:6390\"", "127.0.0.1:6390"),
            ("[\"127.0.0.1:6390\"]", "127.0.0.1:6390"),
            ("'localhost:6390'", "127.0.0.1:6390"),
            ("[\"127.0.0.1:6390\", \"10.0.0.1:6390\"]", "10.0.0.1:6390"),
            ("\"127.0.0.1:6390,10.0.0.1:6390\"\nnonsense = 1", "10.0.0.1:6390"),
        ] {
            let read = Written::parse(&file("10.0.0.1", listen)).unwrap();
            assert_eq!((&*read.local_address, read.settings.shared.ports.client), (local, 6390));
            let moved = file("10.0.0.2", &listen.replace("10.0.0.1", "10.0.0.2"));
            assert_eq!(read.moved_to("10.0.0.2").unwrap().text, moved);
        }
    }

    #[test]
    fn a_move_changes_only_the_host() {
        for (old, new) in
            [("10.0.0.1", "10.0.0.11"), ("10.0.0.1", "[fd00::1]"), ("127.0.0.9", "127.0.0.8")]
        {
            let edited = |host| settings(host).to_file().text + "# Mine, at 10.0.0.1.\n";
            let moved = Written::parse(&edited(old)).unwrap().moved_to(new).unwrap();
            assert_eq!(moved.text, edited(new));
        }
    }

    #[test]
    fn a_move_finds_keys_in_any_form_of_toml_or_fails() {
        let file = |listen: &str, host: &str| {
            format!(
                "node_id = 1\ndata_dir = '/srv/a'\ncluster.start = 'join'\n  \
                 client.\"listen\" = \"{listen}:6379\" # was 10.0.0.1:6379\n\
                 peer = {{ listen = \"{listen}:7379\", advertise = \"{host}:7379\" }}\n"
            )
        };
        let moved = Written::parse(&file("0.0.0.0", "10.0.0.1")).unwrap().moved_to("[fd00::1]");
        assert_eq!(moved.unwrap().text, file("[::]", "[fd00::1]"));
        let usual = settings("10.0.0.1").to_file();
        assert!(usual.moved_to("no host").is_err());
    }

    #[test]
    fn only_a_shipped_file_is_unused() {
        assert!(matches!(Found::in_bytes(SHIPPED.as_bytes(), true), Found::Unused));
        let joining = SHIPPED.replace("start = \"members\"", "start = \"join\"");
        let founding = settings("10.0.0.1").to_file().text.replace("\"join\"", "\"bootstrap\"");
        for text in [format!("{SHIPPED}\n"), joining, founding, String::new()] {
            assert!(matches!(Found::in_bytes(text.as_bytes(), false), Found::ByHand), "{text}");
        }
    }

    #[test]
    fn data_is_refused_where_the_unit_cannot_keep_it() {
        assert!(check_data_dir(Path::new("/run/warlock/data")).is_err());
        assert!(check_data_dir(Path::new("/runs/warlock")).is_ok());
    }
}
