//! The token that `init` prints: a join token, and what a new machine must know of the cluster.
//!
//! ```text
//! JOIN_TOKEN+CLUSTER_ID+NAME+OPTIONS+MEMBER[,MEMBER...]+CHECK
//! ```
//!
//! It is one word for a shell. A join token ends at the first `+`, so the whole also serves as the
//! content of `cluster.token_file`.

use std::io;
use std::path::Path;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use sha2::{Digest as _, Sha256};
use warlock_client::{Client, text_file};
use warlock_errors::ErrorCode;
use warlock_node::limits::TOKEN_FILE_BYTES_MAX;
use warlock_node::status::MembershipFacts;
use warlock_node::{TokenError, TokenFile};

use crate::cli::enrol::TOKEN_MARK;
use crate::cluster::query::describe;
use crate::cluster::status::Status;
use crate::machine::settings::{Ports, SharedSettings};
use crate::output::failure::Failure;

const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'.').remove(b':').remove(b'-').remove(b'_');

/// How many members a token names.
const MEMBERS_MAX: usize = 5;

/// The longest file with a token, which may stand in other text.
const FILE_BYTES_MAX: usize = 4 * TOKEN_FILE_BYTES_MAX;

pub(super) const NEW_TOKEN: &str =
    "For a new token, run `sudo warlock-admin token create` on a member.";

/// Lets a machine find a cluster, and join it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::commands) struct Invitation {
    pub(super) join_token: String,
    pub(super) cluster_id: String,
    pub(super) shared: SharedSettings,
    /// Peer addresses.
    pub(super) members: Vec<String>,
}

impl Invitation {
    /// Adds what the node of `client` knows to a `join_token`.
    pub(in crate::commands) async fn new(
        join_token: String,
        shared: Option<SharedSettings>,
        client: &Client,
    ) -> Result<Self, Failure> {
        let facts: MembershipFacts = describe(client, "MEMBERSHIP").await?;
        let others = facts.seated("voter").into_iter().filter(|it| *it != facts.node);
        let members = [facts.node].into_iter().chain(others).filter_map(|it| facts.address(it));
        let members = members.take(MEMBERS_MAX).map(str::to_owned).collect();
        let shared = match shared {
            Some(shared) => shared,
            None => shared_by(client, &facts).await?,
        };
        let cluster_id = facts.cluster_id.ok_or_else(|| Failure::unexpected("MEMBERSHIP"))?;
        Ok(Self { join_token, cluster_id, shared, members })
    }

    /// Reads a file, or standard input for `-`.
    pub(super) fn read(path: &Path) -> Result<Self, Failure> {
        let read = match path == Path::new("-") {
            true => text_file::read_from(io::stdin(), FILE_BYTES_MAX),
            false => text_file::read(path, FILE_BYTES_MAX),
        };
        let unread = |error| unusable(&format!("cannot be read: {}: {error}", path.display()));
        Self::parse(&String::from_utf8_lossy(&read.map_err(unread)?))
    }

    /// Finds the token in a text. No error quotes any of it.
    pub(super) fn parse(text: &str) -> Result<Self, Failure> {
        let is_part = |it: char| it.is_ascii_alphanumeric() || "+,%.:-_".contains(it);
        let words = text.split(|it| !is_part(it)).filter(|it| it.starts_with(TOKEN_MARK));
        let mut words = Vec::from_iter(words);
        words.dedup();
        let damaged = || unusable("is cut short or changed: copy it again, as one word");
        let word = match words[..] {
            [word] => word,
            [] if text.contains('+') => return Err(damaged()),
            [] => return Err(unusable(&format!("is missing: it begins with {TOKEN_MARK}"))),
            _ => return Err(unusable("is one of several: pass only one")),
        };
        match TokenFile::parse(word.as_bytes()) {
            Ok(_) if word.contains('+') => Self::decode(word).ok_or_else(damaged),
            Ok(_) => Err(unusable(
                "names no member. It is cut short, or is meant for cluster.token_file of a node \
                 that is set up by hand",
            )),
            Err(TokenError::Newer) => Err(unusable("is from a newer version of Warlock")),
            Err(_) => Err(damaged()),
        }
    }

    /// Whether the token has the address at which this node is recorded.
    pub(super) fn names(&self, facts: &MembershipFacts, node: u16) -> bool {
        self.members.iter().any(|it| Some(it.as_str()) == facts.address(node))
    }

    /// The text of the token. It contains the secret.
    pub(in crate::commands) fn expose(&self) -> String {
        let Self { join_token, cluster_id, shared, members } = self;
        let escape = |it: &String| utf8_percent_encode(it, ESCAPED).to_string();
        let options = [("etcd", shared.has_etcd), ("gateway", shared.has_gateway)];
        let (own, usual) = (named_ports(shared.ports), named_ports(Ports::USUAL));
        let ports =
            own.iter().filter(|it| !usual.contains(it)).map(|(name, it)| format!("{name}{it}"));
        let options = options.iter().filter(|it| it.1).map(|it| it.0.to_owned()).chain(ports);
        let options = Vec::from_iter(options).join(",");
        let (name, members) = (escape(&shared.name), Vec::from_iter(members.iter().map(escape)));
        let body = format!("{join_token}+{cluster_id}+{name}+{options}+{}", members.join(","));
        format!("{body}+{}", check(&body))
    }

    /// A later release may add fields before the check.
    fn decode(word: &str) -> Option<Self> {
        let (body, _) = word.rsplit_once('+').filter(|(body, sum)| check(body) == *sum)?;
        let [join_token, cluster_id, name, options, members, ..] =
            Vec::from_iter(body.split('+'))[..]
        else {
            return None;
        };
        let unescape = |it| Some(percent_decode_str(it).decode_utf8().ok()?.into_owned());
        let has = |option| options.split(',').any(|it| it == option);
        let (has_etcd, has_gateway) = (has("etcd"), has("gateway"));
        let [client, peer, http] = named_ports(Ports::USUAL).map(|(name, usual)| {
            options.split(',').find_map(|it| it.strip_prefix(name)?.parse().ok()).unwrap_or(usual)
        });
        let ports = Ports { client, peer, http };
        Some(Self {
            join_token: join_token.to_owned(),
            cluster_id: cluster_id.to_owned(),
            shared: SharedSettings { name: unescape(name)?, has_etcd, has_gateway, ports },
            members: members.split(',').take(MEMBERS_MAX).map(unescape).collect::<Option<_>>()?,
        })
    }
}

/// How the options of a token name the ports.
const fn named_ports(ports: Ports) -> [(&'static str, u16); 3] {
    [("port:", ports.client), ("peer:", ports.peer), ("http:", ports.http)]
}

/// What a node tells of the settings that a new machine inherits.
async fn shared_by(client: &Client, facts: &MembershipFacts) -> Result<SharedSettings, Failure> {
    let status: Status = describe(client, "STATUS").await?;
    let port = |address: Option<&str>| address?.rsplit_once(':')?.1.parse().ok();
    let own = status.node(facts.node).and_then(|it| it.addr.as_deref());
    let usual = Ports::USUAL;
    let (client, peer) = (port(own), port(facts.address(facts.node)));
    let ports =
        Ports { client: client.unwrap_or(usual.client), peer: peer.unwrap_or(usual.peer), ..usual };
    Ok(SharedSettings {
        has_etcd: status.etcd.is_some(),
        has_gateway: status.has_gateway,
        name: status.cluster,
        ports,
    })
}

/// Catches mistakes in copying. The pin in the join token is what identifies the cluster.
fn check(body: &str) -> String {
    hex::encode(&Sha256::digest(body)[..4])
}

fn unusable(why: &str) -> Failure {
    Failure::new(ErrorCode::InvalidUsage, format!("the token {why}")).advise(NEW_TOKEN)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn invitation() -> Invitation {
        Invitation {
            join_token: format!("warlock-join-1.{}.{}", "ab".repeat(32), "cd".repeat(32)),
            cluster_id: "0123".repeat(8),
            shared: SharedSettings {
                name: "a+b c".to_owned(),
                has_etcd: true,
                has_gateway: false,
                ports: Ports { client: 6380, ..Ports::USUAL },
            },
            members: vec!["[fd00::1]:7379".to_owned(), "db-2:7379".to_owned()],
        }
    }

    #[test]
    fn a_token_is_one_word_and_is_found_in_other_text() {
        let word = invitation().expose();
        assert!(word.chars().all(|it| it.is_ascii_alphanumeric() || "+,%.:-".contains(it)));
        let json = format!(r#"{{"token":"{word}","command":"sudo warlock-admin join {word}"}}"#);
        for text in [word.clone(), format!("\u{feff}{word}\r\n"), json] {
            assert_eq!(Invitation::parse(&text).unwrap(), invitation());
        }
        let Ok(TokenFile::Join(inner)) = TokenFile::parse(word.as_bytes()) else { panic!() };
        assert_eq!(inner.expose(), invitation().join_token);
    }

    #[test]
    fn every_cut_and_changed_character_is_noticed_and_not_quoted() {
        let word = invitation().expose();
        for place in 0..word.len() {
            let other = if &word[place..=place] == "0" { "1" } else { "0" };
            let changed = format!("{}{other}{}", &word[..place], &word[place + 1..]);
            for text in [&word[..place], &word[place + 1..], &changed] {
                assert!(!Invitation::parse(text).unwrap_err().message.contains("abab"));
            }
        }
    }

    #[test]
    fn a_file_has_a_greatest_length() {
        let (file, word) = (tempfile::NamedTempFile::new().unwrap(), invitation().expose());
        for (length, is_read) in [(FILE_BYTES_MAX, true), (FILE_BYTES_MAX + 1, false)] {
            std::fs::write(&file, word.clone() + &" ".repeat(length - word.len())).unwrap();
            assert_eq!(Invitation::read(file.path()).is_ok(), is_read);
        }
    }
}
