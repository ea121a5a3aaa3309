//! The arguments of `init` and `join`.

use std::net::{IpAddr, Ipv6Addr};
use std::path::{Component, Path, PathBuf};
use std::time::Duration;

use clap::Args;
use rustls::pki_types::DnsName;
use warlock_node::limits::{TOKEN_TTL_MAX_S, TOKEN_USES_MAX};

use super::values;

/// How every join token begins.
pub(crate) const TOKEN_MARK: &str = "warlock-join-";

/// The longest label of a host name. The secret of a token is longer.
const LABEL_LENGTH_MAX: usize = 63;

pub(super) const INIT: &str = "\
Examples:
  sudo warlock-admin init                       prints the command for the other machines
  sudo warlock-admin init --uses 4 --etcd       for five machines, with the etcd API
  sudo warlock-admin init --port 6380           beside a Redis; joining machines do the same
  sudo warlock-admin init --restore night.backup
  sudo warlock-admin --json init | jq -r .token";

pub(super) const JOIN: &str = "\
Examples:
  sudo warlock-admin join TOKEN                 set up this machine, as `init` prints it
  sudo warlock-admin join --token-file token    other users can read a command line
  warlock-admin --addr new:6379 join n1:7379    add a node that was set up by hand";

#[derive(Debug, Args)]
pub(crate) struct Init {
    #[command(flatten)]
    pub(crate) place: Place,
    /// Serve the etcd API on port 2379. Joining machines do the same.
    #[arg(long)]
    pub(crate) etcd: bool,
    /// Serve the HTTP API and the console on port 8379. Joining machines do the same.
    #[arg(long)]
    pub(crate) gateway: bool,
    /// How many machines the token admits, up to 32. With 0, there is no token.
    #[arg(long, value_name = "NUMBER", default_value_t = 2)]
    #[arg(value_parser = clap::value_parser!(u16).range(0..=i64::from(TOKEN_USES_MAX)))]
    pub(crate) uses: u16,
    /// How long the token is valid, such as 10m or 24h. The limit is 365d.
    #[arg(long, value_name = "TIME", default_value = "1h", value_parser = token_ttl)]
    pub(crate) ttl: Duration,
    #[command(flatten)]
    pub(crate) restore: Restore,
}

#[derive(Debug, Args)]
#[command(next_help_heading = "Restore")]
pub(crate) struct Restore {
    /// Begin a new cluster with the data and users of this backup, or - for standard input. First
    /// stop all old nodes and all lock holders. The CA stays if this machine still has its key.
    #[arg(id = "restore", long, value_name = "FILE")]
    pub(crate) file: Option<PathBuf>,
    /// Keep the CA, with the key that `cert save-key` has saved.
    #[arg(long, value_name = "FILE", requires = "restore", conflicts_with_all = ["copy", "new_ca"])]
    pub(crate) ca_key: Option<PathBuf>,
    /// Make a new CA. Every application then needs its certificate.
    #[arg(long, requires = "restore")]
    pub(crate) new_ca: bool,
    /// Make a copy with a new CA, which runs beside the original cluster.
    #[arg(long, requires = "restore")]
    pub(crate) copy: bool,
    /// Restore although old nodes do not answer. They must never run again.
    #[arg(long, requires = "restore", conflicts_with = "copy")]
    pub(crate) force: bool,
}

#[derive(Debug, Args)]
pub(crate) struct Join {
    /// The token that `init` has printed, or - to read it from standard input. Or the peer address
    /// of any member, such as node1:7379. Or its client address as a URL, such as
    /// redis://node1:6379, where it is asked for its peer address.
    #[arg(value_name = "TOKEN|HOST:PORT", required_unless_present = "token_file")]
    pub(crate) target: Option<String>,
    /// Read the token from this file, which may hold the whole output of `init`.
    #[arg(long, value_name = "FILE", conflicts_with = "target")]
    pub(crate) token_file: Option<PathBuf>,
    /// Join without a vote. An observer replicates the data and serves clients like a follower.
    #[arg(long)]
    pub(crate) observer: bool,
    #[command(flatten)]
    pub(crate) place: Place,
}

/// Where the node of this machine is.
#[derive(Debug, Default, PartialEq, Eq, Args)]
pub(crate) struct Place {
    /// The IP address or host name at which other machines reach this one, also through NAT. The
    /// default is its only address, or for `join` the one that leads to the cluster.
    #[arg(long, value_name = "HOST", value_parser = advertised)]
    pub(crate) advertise: Option<String>,
    /// The directory for the data of this machine. The default is /var/lib/warlock.
    #[arg(long, value_name = "DIR", value_parser = data_dir)]
    pub(crate) data_dir: Option<PathBuf>,
    /// The value of the common flag `--port`.
    #[arg(skip)]
    pub(crate) client_port: Option<u16>,
    /// The port for other nodes, in place of 7379. --port sets that for clients.
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..))]
    pub(crate) peer_port: Option<u16>,
    /// The port for metrics and health checks, in place of 9379.
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..))]
    pub(crate) http_port: Option<u16>,
    /// Do not ask before the data of another cluster, or of a cloned machine, is set aside.
    #[arg(long)]
    pub(crate) yes: bool,
}

/// What `join` was given.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Target<'a> {
    Member(&'a str),
    Token(&'a str),
    /// `-` is standard input.
    TokenFile(&'a Path),
}

impl Join {
    pub(crate) fn target(&self) -> Target<'_> {
        let text = self.target.as_deref().unwrap_or_default();
        let is_url = text.contains("://");
        let has_secret = text.split(['.', ':']).any(|it| it.len() > LABEL_LENGTH_MAX);
        match &self.token_file {
            Some(path) => Target::TokenFile(path),
            None if text == "-" || text.contains('/') && Path::new(text).is_file() => {
                Target::TokenFile(Path::new(text))
            }
            None if !is_url && !text.contains('/') && (has_secret || is_cut_token(text)) => {
                Target::Token(text)
            }
            None => Target::Member(text),
        }
    }
}

fn is_cut_token(text: &str) -> bool {
    let rest = text.strip_prefix(TOKEN_MARK).and_then(|it| it.split_once('.'));
    let is_hex = |it: &str| it.bytes().all(|byte| byte.is_ascii_hexdigit());
    text == "TOKEN"
        || text.contains('+')
        || rest.is_some_and(|(version, rest)| is_hex(version) && is_hex(rest))
}

/// A host, with IPv6 in brackets. Only the usual ports may follow it.
fn advertised(text: &str) -> Result<String, String> {
    let is_bare = text.parse::<Ipv6Addr>().is_ok();
    let without_port = text.strip_suffix(":7379").or(text.strip_suffix(":6379"));
    let host = without_port.filter(|_| !is_bare).unwrap_or(text);
    match host.trim_matches(['[', ']']).parse::<IpAddr>() {
        Ok(IpAddr::V6(ip)) => Ok(format!("[{ip}]")),
        Ok(IpAddr::V4(ip)) => Ok(ip.to_string()),
        Err(_) if host == "localhost" => Ok("127.0.0.1".to_owned()),
        Err(_) if DnsName::try_from(host).is_ok() => Ok(host.to_owned()),
        Err(_) => {
            Err("write one IP address or host name. --port and --peer-port set the ports"
                .to_owned())
        }
    }
}

/// An absolute path that a unit file can name.
fn data_dir(text: &str) -> Result<PathBuf, String> {
    let path = std::path::absolute(text).map_err(|error| error.to_string())?;
    let is_odd = |it: char| it.is_control() || ['"', '\\', '\u{fffd}'].contains(&it);
    if path.to_string_lossy().contains(is_odd) {
        return Err("the path must be UTF-8, without double quotes and backslashes".to_owned());
    }
    if path.components().any(|it| it == Component::ParentDir) {
        return Err("write the path without `..`".to_owned());
    }
    Ok(path.components().collect())
}

fn token_ttl(text: &str) -> Result<Duration, String> {
    let ttl =
        Some(values::duration(text)?).filter(|it| *it <= Duration::from_secs(TOKEN_TTL_MAX_S));
    ttl.ok_or_else(|| "the limit is 365d".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_is_never_taken_for_a_token_nor_a_cut_token_for_a_host() {
        let is_token = |text: &str| {
            let place = Place::default();
            let target = Some(text.to_owned());
            let join = Join { target, token_file: None, observer: false, place };
            join.target() == Target::Token(text)
        };
        let token = format!("warlock-join-1.{0}.{0}+00+warlock++a:1+00", "ab".repeat(32));
        assert!((16..=token.len()).all(|end| is_token(&token[..end])));
        assert!(is_token(&token[100..]));
        for host in ["node1", "warlock-join-1", "warlock-join-1.example.com:7379", "[::1]:7379"] {
            assert!(!is_token(host), "{host}");
        }
    }

    #[test]
    fn an_advertised_host_has_the_usual_spellings() {
        for (text, host) in [
            ("10.0.0.1:7379", "10.0.0.1"),
            ("fd00::7379", "[fd00::7379]"),
            ("[fd00::1]:6379", "[fd00::1]"),
            ("db1.example.com", "db1.example.com"),
        ] {
            assert_eq!(advertised(text).as_deref(), Ok(host));
        }
        assert!(["", "a b", "a\"", "10.0.0.1:80"].iter().all(|it| advertised(it).is_err()));
    }
}
