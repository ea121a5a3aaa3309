//! What a machine of a local app keeps between its runs.
//!
//! ```text
//! machine.json   the tokens and the priority
//! token          the token with which the node is joining
//! node/          the data directory of the node
//! node.left/     the one with which it last left the cluster
//! node.log
//! ```

use std::fs::{self, File};
use std::io;
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use serde::{Deserialize, Serialize};
use warlock_apps::local::discovery::Record;
use warlock_node::{JoinToken, TokenFile};
use warlock_runtime::process::files::{PRIVATE, replace};
use warlock_wal::AnchoredPath;

use super::AppOptions;
use crate::cli::Failure;
use crate::cli::child::open_data_directory;

const MEMORY_FILE: &str = "machine.json";

const HOUR: Duration = Duration::from_secs(3600);

/// How long the line for further machines is valid.
pub(super) const INVITATION_TIME: Duration = Duration::from_secs(12 * 3600);

pub(super) struct Machine {
    name: String,
    home: AnchoredPath,
    memory: Memory,
    /// The tokens that are yet to be tried, the next one last.
    tokens: Vec<JoinToken>,
    /// Keeps a second run out of the directory.
    _lock: File,
}

/// The content of `machine.json`. Later releases must read it.
#[derive(Default, Deserialize, Serialize)]
#[serde(default)]
struct Memory {
    is_member: bool,
    priority: Option<u32>,
    /// With it, this machine can join again.
    own_token: Option<String>,
    /// The token for further machines, and when it expires.
    invitation: Option<(String, SystemTime)>,
    /// The peer addresses of the others when this machine left.
    others: Vec<String>,
    /// The digest of the files that this machine has last deployed.
    deployed: String,
}

impl Machine {
    pub(super) fn open(options: &AppOptions, name: &str) -> Result<Self, Failure> {
        let given = options.join.as_deref().map(parse_token).transpose()?;
        let home = options.data_dir.clone().or_else(|| default_home(name));
        let home = home.ok_or_else(|| Failure::usage("HOME is not set: pass --data-dir"))?;
        let unusable = |error| format!("cannot use {}: {error}; pass --data-dir", home.display());
        let opened = open_data_directory(&home, 0o700).map_err(unusable)?;
        let home = AnchoredPath::open(&opened).map_err(unusable)?;
        let lock = File::open(&home).map_err(unusable)?;
        let served = options.directory.as_ref().and_then(|it| it.canonicalize().ok());
        if served.is_some_and(|served| opened.starts_with(served)) {
            return Err(Failure::usage("--data-dir is inside DIR, whose files anybody can read"));
        } else if lock.try_lock().is_err() {
            return Err(format!("this app is running already, with {}", home.display()).into());
        }
        let mut memory = read_memory(&home.join(MEMORY_FILE))?;
        memory.is_member &= home.join("node").is_dir();
        let own = memory.own_token.as_deref().map(parse_token).transpose()?;
        let is_other =
            |own: &JoinToken, given: &JoinToken| !given.pins.iter().any(|it| own.pins.contains(it));
        if memory.is_member && own.as_ref().zip(given.as_ref()).is_some_and(|(a, b)| is_other(a, b))
        {
            return Err(Failure::usage(&format!(
                "{} has the data of another cluster: move it away, or pass --data-dir",
                home.display()
            )));
        }
        let own = own.filter(|own| given.as_ref().is_none_or(|given| !is_other(own, given)));
        let tokens = given.into_iter().chain(own).collect();
        Ok(Self { name: name.to_owned(), home, memory, tokens, _lock: lock })
    }

    /// Records that the node is a voter, with this priority and this way back.
    pub(super) fn note_member(&mut self, priority: u32, own_token: String) -> io::Result<()> {
        (self.memory.is_member, self.memory.priority) = (true, Some(priority));
        self.tokens.retain(|it| Some(it.expose()) != self.memory.own_token);
        self.tokens.extend(parse_token(&own_token).ok());
        self.memory.own_token = Some(own_token);
        self.save()
    }

    pub(super) fn note_invitation(&mut self, token: String) -> io::Result<()> {
        self.memory.invitation = Some((token, SystemTime::now() + INVITATION_TIME));
        self.save()
    }

    pub(super) fn note_deployed(&mut self, digest: String) -> io::Result<()> {
        self.memory.deployed = digest;
        self.save()
    }

    pub(super) fn has_deployed(&self, digest: &str) -> bool {
        self.memory.deployed == digest
    }

    /// Sets the data directory aside, because a node that was removed can never use it again.
    /// That of an unfinished join does not take the place of the earlier one.
    pub(super) fn note_left(&mut self, others: Vec<String>) -> io::Result<()> {
        let left = self.home.join("node.left");
        if !self.memory.is_member && left.exists() {
            return fs::remove_dir_all(self.data_dir());
        }
        fs::remove_dir_all(&left)
            .or_else(|error| if left.exists() { Err(error) } else { Ok(()) })?;
        fs::rename(self.data_dir(), left)?;
        (self.memory.is_member, self.memory.others) = (false, others);
        self.save()
    }

    /// Gives up the token that was refused. Returns whether there is another.
    pub(super) fn try_next_token(&mut self) -> bool {
        self.tokens.pop();
        !self.tokens.is_empty()
    }

    /// Writes the token to try into a file for the node, and returns its path.
    pub(super) fn token_file(&self) -> io::Result<AnchoredPath> {
        self.write("token", &self.tokens.last().map(JoinToken::expose).unwrap_or_default())
    }

    /// Whether it has a token of the cluster with this [`Record::authority`].
    pub(super) fn is_invited_by(&self, authority: &str) -> bool {
        let own = self.own_token();
        let mut pins = self.tokens.iter().chain(&own).flat_map(|it| &it.pins);
        pins.any(|pin| Record::authority_of(pin) == authority)
    }

    /// Whether it starts a cluster, or has not finished doing so.
    pub(super) const fn is_founder(&self) -> bool {
        self.tokens.is_empty()
    }

    pub(super) fn is_new(&self) -> bool {
        !self.data_dir().exists()
    }

    pub(super) const fn has_to_join(&self) -> bool {
        !self.is_founder() && !self.memory.is_member
    }

    pub(super) const fn can_return(&self) -> bool {
        self.memory.is_member && self.memory.own_token.is_some()
    }

    pub(super) fn own_token(&self) -> Option<JoinToken> {
        parse_token(self.memory.own_token.as_deref()?).ok()
    }

    pub(super) const fn priority(&self) -> Option<u32> {
        self.memory.priority
    }

    pub(super) fn others(&self) -> &[String] {
        &self.memory.others
    }

    pub(super) fn invitation(&self) -> &str {
        self.memory.invitation.as_ref().map_or("", |(token, _)| token)
    }

    /// Whether the invitation is of this cluster, and is still worth printing.
    pub(super) fn has_invitation(&self) -> bool {
        let pins = |token: JoinToken| token.pins;
        self.invitation_hours() > 1
            && parse_token(self.invitation()).ok().map(pins) == self.own_token().map(pins)
    }

    pub(super) fn invitation_left(&self) -> String {
        format!("{} hours", self.invitation_hours())
    }

    pub(super) fn name(&self) -> &str {
        &self.name
    }

    pub(super) fn home(&self) -> &AnchoredPath {
        &self.home
    }

    pub(super) fn credentials_file(&self) -> AnchoredPath {
        self.home.join("credentials")
    }

    pub(super) fn data_dir(&self) -> AnchoredPath {
        self.home.join("node")
    }

    /// Whole hours that are left, give or take the minute in which it was made.
    fn invitation_hours(&self) -> u64 {
        let end = self.memory.invitation.as_ref().map(|(_, end)| *end + HOUR / 60);
        let left = end.and_then(|end| end.duration_since(SystemTime::now()).ok());
        left.map_or(0, |left| left.as_secs() / HOUR.as_secs())
    }

    fn save(&self) -> io::Result<()> {
        self.write(MEMORY_FILE, &serde_json::to_string_pretty(&self.memory)?).map(drop)
    }

    /// Replaces a file in one step. Only its owner can read it.
    fn write(&self, name: &str, text: &str) -> io::Result<AnchoredPath> {
        let path = self.home.join(name);
        replace(&path, format!("{text}\n").as_bytes(), PRIVATE).map(|()| path)
    }
}

fn read_memory(path: &AnchoredPath) -> Result<Memory, String> {
    let memory = match fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Memory::default()),
        bytes => bytes.and_then(|bytes| Ok(serde_json::from_slice(&bytes)?)),
    };
    memory.map_err(|error| format!("cannot read {}: {error}", path.display()))
}

fn default_home(name: &str) -> Option<PathBuf> {
    let variable = |name| std::env::var_os(name).filter(|it| !it.is_empty()).map(PathBuf::from);
    let state = variable("XDG_STATE_HOME").or_else(|| Some(variable("HOME")?.join(".local/state")));
    Some(state?.join("warlock/apps").join(name))
}

fn parse_token(text: &str) -> Result<JoinToken, Failure> {
    match TokenFile::parse(text.as_bytes()) {
        Ok(TokenFile::Join(token)) => Ok(token),
        Ok(TokenFile::Founding(_)) | Err(_) => Err(Failure::usage(
            "--join takes a whole token: copy the line that a machine of the app has printed",
        )),
    }
}
