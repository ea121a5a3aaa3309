//! Records the interfaces of the last release and the data of every release, for the tests of
//! the compatibility promises.
//!
//! The records are in `tests/releases/COMMIT/`. `docs/internals/releases.md` describes them.

mod build;
mod command_line;
pub mod crash;
pub mod data;
pub mod enrolment;
pub mod etcd;
pub mod flush;
pub mod http;
pub mod layout;
mod log_end;
mod manual;
pub mod names;
pub mod replies;
pub mod rust;
mod server;
mod sources;
pub mod state;

use std::fs;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};

use self::manual::Manual;
use crate::programs::root;
use crate::{Cluster, Programs};

/// The environment of a node with `cluster.upgrade = "manual"`.
pub const MANUAL_UPGRADE: &[(&str, &str)] = &[("WARLOCK_CLUSTER_UPGRADE", "manual")];

/// A release, named by its commit.
#[derive(Clone, Debug)]
pub struct Release {
    /// The abbreviated commit.
    pub commit: String,
}

impl Release {
    /// The release at this commit.
    #[must_use]
    pub fn at(commit: &str) -> Self {
        Self { commit: commit.to_owned() }
    }

    /// The newest release.
    #[must_use]
    pub fn last() -> Self {
        Self::at("ac8e5d62")
    }

    /// The releases that support this feature version.
    ///
    /// # Panics
    /// If there is none.
    #[must_use]
    pub fn since(feature_version: u32) -> Vec<Self> {
        let mut releases = Self::all();
        releases.retain(|release| release.feature_version() >= Some(feature_version));
        assert!(!releases.is_empty(), "no release has feature version {feature_version}");
        releases
    }

    /// Every release that has a directory in `tests/releases/`.
    fn all() -> Vec<Self> {
        let entries = fs::read_dir(records()).expect("tests/releases can be read").flatten();
        let mut releases: Vec<Self> = entries
            .filter(|entry| entry.path().is_dir())
            .map(|entry| Self::at(&entry.file_name().to_string_lossy()))
            .collect();
        assert!(!releases.is_empty(), "tests/releases has no release");
        releases.sort_by(|a, b| a.commit.cmp(&b.commit));
        releases
    }

    /// The newest feature version that it supports; `None` for the release that had no versions.
    ///
    /// # Panics
    /// If the commit is no known release.
    #[must_use]
    pub fn feature_version(&self) -> Option<u32> {
        match self.commit.as_str() {
            "2296fbd" => None,
            "beb6d3f" => Some(1),
            "e897b023" => Some(2),
            "585a555a" => Some(3),
            "4d77d2ff" => Some(4),
            "4dc6109c" => Some(5),
            "ac8e5d62" => Some(6),
            commit => panic!("add {commit} to Release::feature_version"),
        }
    }

    /// The path of one of its records.
    #[must_use]
    pub fn path(&self, name: &str) -> PathBuf {
        records().join(&self.commit).join(name)
    }

    /// The lines of one of its records, without comments.
    ///
    /// # Panics
    /// If the record is missing or empty.
    #[must_use]
    pub fn lines(&self, name: &str) -> Vec<String> {
        let lines = read_list(&self.path(name));
        assert!(!lines.is_empty(), "{} is empty", self.path(name).display());
        lines
    }

    /// Its programs, built from git on first use. If `WARLOCK_RELEASES` names a directory, they
    /// are taken from its subdirectory with the name of the commit.
    ///
    /// # Panics
    /// If they cannot be built; the message says why.
    #[must_use]
    pub fn programs(&self) -> Programs {
        build::programs(&self.commit)
    }

    /// Writes the names and replies that the user manual shows, and copies the shipped settings
    /// file.
    ///
    /// # Panics
    /// If the programs of the release do not reproduce what was recorded.
    pub fn record_interfaces(&self) {
        let programs = self.programs();
        let sources = build::sources(&self.commit);
        // A name that appears only at some moments is not part of the list.
        let [first, second] = [(); 2].map(|()| names::collect(&programs, sources.path(), &[]));
        let lasting = first.intersection(&second).filter(|name| !names::is_momentary(name));
        let manual = Manual::read(sources.path(), &programs, &first);
        self.write_list("names.list", lasting.filter(|name| manual.promises(name)));
        let replies = replies::record(&programs, &manual);
        let differences = replies::replay(&programs, &replies);
        assert!(differences.is_empty(), "mark these with ~ in the conversation: {differences:#?}");
        self.write_list("replies.list", &replies);
        fs::copy(sources.path().join("config/warlock.toml"), self.path("warlock.toml"))
            .expect("the settings file can be copied");
    }

    /// Writes the responses of the gateway.
    ///
    /// # Panics
    /// If the programs of the release do not reproduce what was recorded.
    pub fn record_http(&self) {
        let programs = self.programs();
        let responses = http::record(&programs);
        let differences = http::replay(&programs, &responses);
        assert!(differences.is_empty(), "these vary, so change their requests: {differences:#?}");
        self.write_list("http.list", &responses);
    }

    /// Writes the responses of the etcd API.
    ///
    /// # Panics
    /// If the programs of the release do not reproduce what was recorded.
    pub fn record_etcd(&self) {
        let programs = self.programs();
        let (_, routes) = sources::etcd_paths(build::sources(&self.commit).path());
        let responses = etcd::record(&programs, routes);
        let differences = etcd::replay(&programs, &responses);
        assert!(differences.is_empty(), "mark these as varying in calls.list: {differences:#?}");
        self.write_list("etcd.list", &responses);
    }

    /// Writes the machines that `init` and `join TOKEN` set up, and the keys of their JSON.
    ///
    /// # Panics
    /// Without root, or if the programs of the release fail.
    pub fn record_enrolment(&self) {
        enrolment::record(self);
    }

    /// Writes the list of Rust interfaces.
    ///
    /// # Panics
    /// If the sources of the release cannot be documented.
    pub fn record_rust(&self) {
        let sources = build::sources(&self.commit);
        self.write_list("rust.list", rust::record(sources.path()));
    }

    fn write_list(&self, name: &str, lines: impl IntoIterator<Item = impl AsRef<str>>) {
        let mut text =
            format!("# Recorded from {} by warlock-releases. Do not edit.\n", self.commit);
        for line in lines {
            text.extend([line.as_ref(), "\n"]);
        }
        let path = self.path(name);
        fs::create_dir_all(path.parent().expect("a record is in a directory"))
            .and_then(|()| fs::write(&path, text))
            .expect("a record can be written");
    }
}

/// The address of a node in every record. It is from the block for tests of networks (RFC 2544).
fn fixed_address(id: u16) -> Ipv4Addr {
    Ipv4Addr::new(198, 19, 0, u8::try_from(id).expect("a record has few nodes"))
}

/// Gives each node its [`fixed_address`], which only the network of this cluster reaches.
fn add_fixed_addresses(cluster: &Cluster) {
    for node in &cluster.nodes {
        let mut ip = cluster.network().command(node.id, Path::new("ip"));
        ip.args(["address", "add", &format!("{}/24", fixed_address(node.id)), "dev", "eth0"]);
        assert!(ip.status().is_ok_and(|it| it.success()), "{ip:?}");
    }
}

fn records() -> PathBuf {
    root().join("tests/releases")
}

/// The lines of a file, without empty lines and comments.
fn read_list(path: &Path) -> Vec<String> {
    let text =
        fs::read_to_string(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    let lines = text.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    lines.map(str::to_owned).collect()
}
