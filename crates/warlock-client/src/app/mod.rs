//! Web apps that the gateways serve, for `warlock-admin app` and `warlockd app`.
//!
//! An app is a user and a hash. The user has no password, so only a gateway can act as it. Its
//! rules also name the app's hosts, which thus only an administrator can change. The hash has the
//! files.

pub(crate) mod files;

use std::collections::BTreeMap;
use std::net::IpAddr;

use warlock_resp::text::quote;

use self::files::AppFiles;
use crate::{Client, Command, Error, Value};

const USER: &str = "app:";
const FILES: &str = "app-files:";
const HOST_RULE: &str = "%R~app-host:";

/// Every command on keys, locks and channels that reaches nothing but the names given to it.
const COMMAND_RULES: &str = "-@all +@read +@write +@lock +@pubsub +@transaction +@connection +eval \
                             +evalsha +eval_ro +evalsha_ro +time -@admin -@dangerous -function \
                             -dbsize -session.list -session.scan db=0";

/// How the line of the user begins that keeps the hosts which apps have lost.
const FORMER_HOSTS: &str = "user app-former-hosts ";

const HOSTS_MAX: usize = 16;

/// The first quota of an app is this fraction (1/n) of the memory limit, and at most so many bytes.
const QUOTA_SHARE: u64 = 8;
const QUOTA_MAX: u64 = 256 << 20;

/// What the `redis` backend replies, which does not count the sizes of keys.
const NO_QUOTAS: &str = "refuses quotas";

/// Files that are being uploaded are deleted after so many seconds, if their upload breaks off.
const UPLOAD_SECONDS: &str = "600";

/// Bytes of files in one command, unless one file has more.
const PART_BYTES: usize = 1024 * 1024;

/// Puts uploaded files into service, unless some were lost.
const SWITCH: &str = "if redis.call('HLEN', KEYS[1]) ~= tonumber(ARGV[1]) then return 0 end \
                      redis.call('RENAME', KEYS[1], KEYS[2]) redis.call('PERSIST', KEYS[2]) \
                      return 1";

/// The name of an app, and the host names under which it is served.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct App {
    name: String,
    hosts: Vec<String>,
}

/// What the first deployment does with keys and a user that exist under the app's name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Existing {
    /// It fails.
    Refuse,
    /// Anybody can use them from then on.
    Publish,
}

/// Why an app was not deployed.
#[derive(Debug, thiserror::Error)]
pub enum AppError {
    /// A name cannot be used.
    #[error("{0}")]
    Name(String),
    /// The cluster has refused a command.
    #[error(transparent)]
    Cluster(#[from] Error),
}

impl App {
    /// An app with the hosts `NAME.local` and `NAME.localhost`, and `further` ones.
    ///
    /// # Errors
    /// The name cannot be a part of a host name, or a host is none.
    pub fn new(name: &str, further: &[String]) -> Result<Self, AppError> {
        let name = name.to_ascii_lowercase();
        if !is_label(&name) {
            return Err(AppError::Name(format!(
                "{name:?} cannot be the name of an app, which becomes NAME.local: use up to 63 \
                 letters, digits and inner hyphens"
            )));
        }
        let mut hosts = vec![format!("{name}.local"), format!("{name}.localhost")];
        for host in further.iter().map(|it| parse_host(it)) {
            let host = host?;
            hosts.extend((!hosts.contains(&host)).then_some(host));
        }
        match hosts.len() <= HOSTS_MAX {
            true => Ok(Self { name, hosts }),
            false => Err(AppError::Name(format!("an app has at most {HOSTS_MAX} host names"))),
        }
    }

    /// The app of a line of `ACL LIST`, if that is the user of one.
    #[must_use]
    pub fn of_user(line: &[u8]) -> Option<Self> {
        let mut words = str::from_utf8(line).ok()?.split(' ');
        let name = words.nth(1)?.strip_prefix(USER).filter(|it| is_label(it))?.to_owned();
        let hosts = Vec::from_iter(words.filter_map(|it| Some(it.strip_prefix(HOST_RULE)?.into())));
        (!hosts.is_empty()).then_some(Self { name, hosts })
    }

    /// All apps of a cluster, by name.
    ///
    /// # Errors
    /// The users cannot be listed.
    pub async fn list(client: &Client) -> Result<Vec<Self>, Error> {
        let lines: Vec<Vec<u8>> = client.query(&Command::new("ACL").arg("LIST")).await?;
        Ok(lines.iter().filter_map(|line| Self::of_user(line)).collect())
    }

    /// Replaces the files of the app in one step, and creates its user. Without further hosts of
    /// its own, it keeps those that it has. `progress` gets the bytes that were uploaded.
    ///
    /// # Errors
    /// Another app has one of the hosts, the name is in use, or a command has failed. The old
    /// files then stay.
    pub async fn deploy(
        &mut self,
        client: &Client,
        files: &AppFiles,
        existing: Existing,
        progress: impl FnMut(usize),
    ) -> Result<(), AppError> {
        let lines: Vec<Vec<u8>> = client.query(&Command::new("ACL").arg("LIST")).await?;
        if existing == Existing::Refuse {
            self.require_own_name(client, &lines).await?;
        }
        for other in lines.iter().filter_map(|line| Self::of_user(line)) {
            let shared = self.hosts.iter().find(|host| other.hosts.contains(host));
            if let Some(host) = shared.filter(|_| other.name != self.name) {
                let name = other.name;
                return Err(AppError::Name(format!("{host} is a host of the app {name} already")));
            } else if other.name == self.name && self.hosts.len() == 2 {
                self.hosts = other.hosts;
            }
        }
        self.limit(client).await?;
        let (staging, count) = (self.upload(client, files, progress).await?, files.count());
        let (prefix, files) = (self.prefix(), self.files_key());
        let rules = Command::new("ACL")
            .args(["SETUSER", &self.user(), "on", "resetpass", "resetkeys", "resetchannels"])
            .args((!self.has_user(&lines)).then_some("clearselectors"))
            .args([format!("~{prefix}*"), format!("&{prefix}*"), format!("%R~{files}")])
            .args(self.hosts.iter().map(|host| format!("{HOST_RULE}{host}")))
            .args(COMMAND_RULES.split(' '));
        client.call(&rules).await?;
        let keys = ["2", &staging, &files, &count.to_string()].map(String::from);
        match client.query(&Command::new("EVAL").arg(SWITCH).args(keys)).await? {
            true => Ok(()),
            false => {
                Err(Error::Refused("uploaded files were evicted or deleted".to_owned()).into())
            }
        }
    }

    /// Gives the prefix of the app a quota, so that no visitor can fill the memory. One that an
    /// operator has set for it stays.
    async fn limit(&self, client: &Client) -> Result<(), AppError> {
        let (quota, prefix) = (Command::new("WARLOCK").arg("QUOTA"), self.prefix());
        let listed: String = client.query(&quota.clone().arg("LIST")).await?;
        let mut prefixes =
            listed.split(r#""prefix":""#).skip(1).filter_map(|it| it.split('"').next());
        match prefixes.find(|other| other.starts_with(&prefix) || prefix.starts_with(other)) {
            Some(other) if prefix.starts_with(other) => return Ok(()),
            Some(inner) => {
                return Err(AppError::Name(format!(
                    "the app needs a quota for {prefix}, and that for {inner} would lie inside it: \
                     delete that one with `warlock-admin quota del {inner}`"
                )));
            }
            None => {}
        }
        let memory = Command::new("CONFIG").args(["GET", "maxmemory"]);
        let memory: BTreeMap<String, String> = client.query(&memory).await?;
        let memory = memory.values().find_map(|it| it.parse().ok()).filter(|it: &u64| *it > 0);
        let bytes = memory.map_or(QUOTA_MAX, |it| QUOTA_MAX.min(it.div_ceil(QUOTA_SHARE)));
        match client.call(&quota.args(["SET", &prefix, &bytes.to_string()])).await {
            Err(Error::Server(reply)) if reply.contains(NO_QUOTAS) => Ok(()),
            outcome => Ok(outcome.map(drop)?),
        }
    }

    /// Whether the cluster has its user and its files.
    ///
    /// # Errors
    /// A command has failed.
    pub async fn is_deployed(&self, client: &Client) -> Result<bool, Error> {
        let has_user = Self::list(client).await?.iter().any(|app| app.name == self.name);
        Ok(has_user && client.query(&Command::new("EXISTS").arg(self.files_key())).await?)
    }

    /// Removes the user, the files and the feeds. The cluster ends the user's locks, sessions and
    /// scripts. The keys that the pages have written stay, except for those of sessions.
    ///
    /// # Errors
    /// A command has failed.
    pub async fn remove(&self, client: &Client) -> Result<(), Error> {
        client.call(&Command::new("ACL").args(["DELUSER", &self.user()])).await?;
        client.call(&Command::new("DEL").arg(self.files_key())).await?;
        // The `redis` backend has no feeds, and refuses the command.
        let feeds = client.query::<Vec<BTreeMap<String, Value>>>(&Command::new("FEED.LIST")).await;
        for feed in feeds.unwrap_or_default() {
            if let Some(Value::Bulk(name)) = feed.get("name")
                && name.starts_with(self.prefix().as_bytes())
            {
                client.call(&Command::new("FEED.DROP").arg(name)).await?;
            }
        }
        Ok(())
    }

    /// Its name, in lower case.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Its host names, in lower case.
    #[must_use]
    pub fn hosts(&self) -> &[String] {
        &self.hosts
    }

    /// The user as which its pages act.
    #[must_use]
    pub fn user(&self) -> String {
        format!("{USER}{}", self.name)
    }

    /// How the keys, locks and channels of its pages begin.
    #[must_use]
    pub fn prefix(&self) -> String {
        format!("{USER}{}:", self.name)
    }

    /// The hash that has the content of each file under its path.
    #[must_use]
    pub fn files_key(&self) -> String {
        format!("{FILES}{}", self.name)
    }

    /// Whether the `lines` of `ACL LIST` have an app with its name.
    fn has_user(&self, lines: &[Vec<u8>]) -> bool {
        lines.iter().filter_map(|line| Self::of_user(line)).any(|app| app.name == self.name)
    }

    /// Fails if the deployment would publish what was not made for an app with its name.
    async fn require_own_name(&self, client: &Client, lines: &[Vec<u8>]) -> Result<(), AppError> {
        let (user, prefix) = (self.user(), self.prefix());
        let in_use = |what: String| {
            AppError::Name(format!(
                "{what}: choose another name, or pass --publish-existing to `app deploy`"
            ))
        };
        let line_of = |start: &str| lines.iter().find(|line| line.starts_with(start.as_bytes()));
        if self.has_user(lines) {
            return Ok(());
        } else if line_of(&format!("user {user} ")).is_some() {
            return Err(in_use(format!("the user {user} exists, and would lose its login")));
        }
        let own_host = format!("{HOST_RULE}{}.localhost", self.name);
        let mut former =
            line_of(FORMER_HOSTS).into_iter().flat_map(|line| line.split(|it| *it == b' '));
        if former.any(|rule| rule == own_host.as_bytes()) {
            return Ok(());
        }
        let pattern = format!("{prefix}*");
        for command in ["LOCK.SCAN", "SCAN"] {
            let mut cursor = None;
            while cursor.as_deref() != Some("0") {
                let words = [cursor.as_deref().unwrap_or("0"), "MATCH", &pattern, "COUNT", "10000"];
                let (next, found): (String, Vec<Vec<u8>>) =
                    client.query(&Command::new(command).args(words)).await?;
                if let Some(name) = found.first().map(quote) {
                    return Err(in_use(format!(
                        "anybody could read and write {pattern}, such as {name}"
                    )));
                }
                cursor = Some(next);
            }
        }
        Ok(())
    }

    /// Writes the files into a hash that expires, and returns its key.
    async fn upload(
        &self,
        client: &Client,
        files: &AppFiles,
        mut progress: impl FnMut(usize),
    ) -> Result<String, Error> {
        let random = getrandom::u64().map_err(|error| Error::Refused(error.to_string()))?;
        let staging = format!("{}:{random:016x}", self.files_key());
        let (mut rest, mut sent) = (files.iter().peekable(), 0);
        while rest.peek().is_some() {
            let (mut part, end) = (Command::new("HSET").arg(&staging), sent + PART_BYTES);
            while let Some((path, content)) = rest.next_if(|_| sent < end) {
                (part, sent) = (part.arg(path).arg(content), sent + content.len());
            }
            let expire = Command::new("EXPIRE").args([&staging, UPLOAD_SECONDS]);
            client.pipeline(&[part, expire]).await.into_iter().try_for_each(|it| it.map(drop))?;
            progress(sent);
        }
        Ok(staging)
    }
}

/// Only the name counts, so a scheme and a port are dropped.
fn parse_host(word: &str) -> Result<String, AppError> {
    let lower = word.to_ascii_lowercase();
    let rest = lower.split_once("://").map_or(&*lower, |(_, rest)| rest).trim_end_matches('/');
    let is_port = |(_, port): &(&str, &str)| port.parse::<u16>().is_ok();
    let host = rest.rsplit_once(':').filter(is_port).map_or(rest, |it| it.0).trim_end_matches('.');
    let is_taken = host == "localhost" || host.parse::<IpAddr>().is_ok();
    if is_taken || host.len() > 253 || !host.split('.').all(is_label) {
        return Err(AppError::Name(format!(
            "{word:?} cannot be the host of an app: give a name like \"queue.example.com\". IP \
             addresses and localhost belong to the console"
        )));
    }
    Ok(host.to_owned())
}

fn is_label(word: &str) -> bool {
    let is_letter = |it: u8| it.is_ascii_lowercase() || it.is_ascii_digit() || it == b'-';
    (1..=63).contains(&word.len()) && word.bytes().all(is_letter) && word.trim_matches('-') == word
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_hosts_are_written_as_requests_have_them() {
        let hosts = ["HTTPS://Help.Example.com:8443/", "queue.local."].map(String::from);
        let app = App::new("Queue", &hosts).unwrap();
        assert_eq!(app.hosts(), ["queue.local", "queue.localhost", "help.example.com"]);
        for name in ["", "a b", "a:b", "a*", "-a", "a.b", &"a".repeat(64)] {
            assert!(App::new(name, &[]).is_err(), "{name}");
        }
        for host in ["", "localhost", "10.0.0.1", "[::1]", "*.a.test", "a.test/b", "a.test ~*"] {
            assert!(App::new("a", &[host.to_owned()]).is_err(), "{host}");
        }
    }

    #[test]
    fn only_a_user_with_a_host_is_an_app() {
        let app = App::of_user(b"user app:a on ~app:a:* %R~app-host:a.local +@read").unwrap();
        assert_eq!((app.name(), app.hosts()), ("a", &["a.local".to_owned()][..]));
        assert_eq!(App::of_user(b"user app:a on ~app:a:* +@read"), None);
        assert_eq!(App::of_user(b"user admin on %R~app-host:a.local +@all"), None);
    }
}
