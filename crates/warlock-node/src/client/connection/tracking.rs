//! `CLIENT TRACKING`: clients that keep what they have read, and are told when it changes.
//!
//! The worker that answers a read is the one that passes on changes, and does one after the other.
//! So a change that a read has not seen is told behind its reply, always. One that it has seen may
//! be told as well, which costs the client a read.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use warlock_resp::{ReplyWriter, Request};

use crate::api::worker::ConnectionId;
use crate::client::commands::topology::integer;
use crate::client::connection::state::{self as session, Session};
use crate::client::limits::{PREFIX_LENGTH_MAX, PREFIXES_MAX, TRACKED_MAX};
use crate::client::worker::Turn;
use crate::client::worker::registry::Client;

/// How one connection tracks keys.
#[derive(Debug, Default)]
pub(crate) struct Tracking {
    pub(crate) mode: Mode,
    /// Who is told instead.
    pub(crate) redirect: Option<Arc<Client>>,
    /// Changes that the connection makes itself are not told.
    pub(crate) skips_own: bool,
    /// What all keys begin with of which it is told, whether it has read them or not.
    pub(crate) prefixes: Vec<Vec<u8>>,
    /// `CLIENT CACHING` has made an exception of the next command, or transaction.
    pub(crate) is_exception: bool,
    /// Hashes of the keys that the open transaction reads.
    pub(crate) queued: Vec<u64>,
    /// The same of commands in the log, each with its number among all that were sent there.
    pub(crate) in_log: VecDeque<(u64, Vec<u64>)>,
}

/// Which keys a connection is told of.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Mode {
    /// Those that it has read.
    #[default]
    Read,
    /// Those that it has read behind `CLIENT CACHING YES`.
    OptIn,
    /// Those that it has read, but not behind `CLIENT CACHING NO`.
    OptOut,
    /// Those with its prefixes.
    Broadcast,
}

impl Tracking {
    /// What `CLIENT TRACKING` asks for, where the connection tracks so until now; `None` for `OFF`.
    ///
    /// # Errors
    /// The text of the error reply, without the leading `-`.
    pub(crate) fn parse(
        request: Request<'_>,
        present: Option<&Self>,
        turn: &Turn,
    ) -> Result<Option<Self>, String> {
        let (mut tracking, mut modes) = (Self::default(), Vec::new());
        let mut words = request.args().skip(3);
        while let Some(word) = words.next() {
            match &word.to_ascii_uppercase()[..] {
                b"BCAST" => modes.push(Mode::Broadcast),
                b"OPTIN" => modes.push(Mode::OptIn),
                b"OPTOUT" => modes.push(Mode::OptOut),
                b"NOLOOP" => tracking.skips_own = true,
                b"PREFIX" => tracking.prefixes.push(words.next().ok_or(SYNTAX)?.to_vec()),
                b"REDIRECT" => tracking.redirect_to(words.next().ok_or(SYNTAX)?, turn)?,
                _ => return Err(SYNTAX.to_owned()),
            }
        }
        match &request[2].to_ascii_uppercase()[..] {
            b"ON" => tracking.mode = choose(&modes, &tracking, present.map(|it| it.mode))?,
            b"OFF" => return Ok(None),
            _ => return Err(SYNTAX.to_owned()),
        }
        if tracking.mode == Mode::Broadcast {
            tracking.add_prefixes(present.map_or(&[], |present| &present.prefixes))?;
        }
        Ok(Some(tracking))
    }

    fn redirect_to(&mut self, id: &[u8], turn: &Turn) -> Result<(), &'static str> {
        if self.redirect.is_some() {
            return Err("ERR A client can only redirect to a single other client");
        }
        let id = session::parse_integer(id).ok_or(session::NOT_AN_INTEGER)?;
        let client = u64::try_from(id).ok().and_then(|id| turn.front.registry.find(id));
        self.redirect =
            Some(client.ok_or("ERR The client ID you want redirect to does not exist")?);
        Ok(())
    }

    /// No key has two of its prefixes, so that nothing is told twice.
    fn add_prefixes(&mut self, present: &[Vec<u8>]) -> Result<(), String> {
        let is_long = |prefix: &Vec<u8>| prefix.len() > PREFIX_LENGTH_MAX;
        if self.prefixes.len() + present.len() > PREFIXES_MAX || self.prefixes.iter().any(is_long) {
            return Err(format!(
                "ERR a client has at most {PREFIXES_MAX} prefixes of {PREFIX_LENGTH_MAX} bytes"
            ));
        }
        for (place, prefix) in self.prefixes.iter().enumerate() {
            let overlaps =
                |other: &&Vec<u8>| other.starts_with(prefix) || prefix.starts_with(other);
            let existing = present.iter().find(overlaps).map(|other| ("an existing", other));
            let provided = self.prefixes[place + 1..].iter().find(overlaps);
            if let Some((which, other)) = existing.or(provided.map(|it| ("another provided", it))) {
                let [prefix, other] = [prefix, other].map(|it| String::from_utf8_lossy(it));
                return Err(format!(
                    "ERR Prefix '{prefix}' overlaps with {which} prefix '{other}'. Prefixes for a \
                     single client must not overlap."
                ));
            }
        }
        match self.prefixes.is_empty() {
            true => self.prefixes.push(Vec::new()),
            false => self.prefixes.extend_from_slice(present),
        }
        self.prefixes.sort();
        Ok(())
    }

    /// Whether the keys of the next read are to be remembered.
    pub(crate) const fn remembers(&self) -> bool {
        match self.mode {
            Mode::Read => true,
            Mode::OptIn => self.is_exception,
            Mode::OptOut => !self.is_exception,
            Mode::Broadcast => false,
        }
    }
}

/// The one mode that the options name, if the connection may go on with it.
fn choose(modes: &[Mode], wanted: &Tracking, present: Option<Mode>) -> Result<Mode, &'static str> {
    let [broadcast, opt_in, opt_out] =
        [Mode::Broadcast, Mode::OptIn, Mode::OptOut].map(|mode| modes.contains(&mode));
    if !broadcast && !wanted.prefixes.is_empty() {
        Err("ERR PREFIX option requires BCAST mode to be enabled")
    } else if present.is_some_and(|present| (present == Mode::Broadcast) != broadcast) {
        Err(
            "ERR You can't switch BCAST mode on/off before disabling tracking for this client, and \
             then re-enabling it with a different mode.",
        )
    } else if broadcast && (opt_in || opt_out) {
        Err("ERR OPTIN and OPTOUT are not compatible with BCAST")
    } else if opt_in && opt_out {
        Err("ERR You can't use both OPTIN and OPTOUT")
    } else if (opt_in && present == Some(Mode::OptOut)) || (opt_out && present == Some(Mode::OptIn))
    {
        Err(
            "ERR You can't switch OPTIN/OPTOUT mode before disabling tracking for this client, and \
             then re-enabling it with a different mode.",
        )
    } else {
        Ok(modes.first().copied().unwrap_or_default())
    }
}

impl Session {
    /// Has the connection track keys so from now on, or not at all.
    pub(crate) fn track(&mut self, tracking: Option<Box<Tracking>>, turn: &mut Turn) {
        let id = self.client.connection();
        if let Some(old) = self.tracking.take() {
            turn.tracked.broadcast.remove(&id);
            old.prefixes.into_iter().for_each(|prefix| turn.tracked.remove_prefix(prefix, id));
        }
        for prefix in tracking.iter().flat_map(|new| &new.prefixes) {
            turn.tracked.broadcast.insert(id);
            turn.tracked.add_prefix(prefix.clone(), id);
        }
        self.tracking = tracking;
    }

    /// `CLIENT CACHING YES | NO`
    pub(crate) fn make_exception(&mut self, word: &[u8]) -> Result<(), &'static str> {
        let tracking = self.tracking.as_mut().ok_or(
            "ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN \
             or OPTOUT mode enabled",
        )?;
        match (&word.to_ascii_uppercase()[..], tracking.mode) {
            (b"YES", Mode::OptIn) | (b"NO", Mode::OptOut) => tracking.is_exception = true,
            (b"YES", _) => return Err(ONLY_OPT_IN),
            (b"NO", _) => return Err(ONLY_OPT_OUT),
            _ => return Err(SYNTAX),
        }
        Ok(())
    }

    /// The id of the client that is told of changes: 0 for this one, -1 if nobody is.
    pub(crate) fn redirection(&self) -> i64 {
        let to = |tracking: &Tracking| tracking.redirect.as_ref().map_or(0, |it| integer(it.id()));
        self.tracking.as_deref().map_or(-1, to)
    }

    /// `CLIENT TRACKINGINFO`
    pub(crate) fn describe_tracking(&self, reply: &mut ReplyWriter<'_>) {
        let flags = self.tracking.as_deref().map_or(vec!["off"], |tracking| {
            let Tracking { mode, is_exception, .. } = *tracking;
            let flags = [
                ("on", true),
                ("bcast", mode == Mode::Broadcast),
                ("optin", mode == Mode::OptIn),
                ("caching-yes", mode == Mode::OptIn && is_exception),
                ("optout", mode == Mode::OptOut),
                ("caching-no", mode == Mode::OptOut && is_exception),
                ("noloop", tracking.skips_own),
                ("broken_redirect", tracking.redirect.as_ref().is_some_and(|it| it.is_closed())),
            ];
            flags.into_iter().filter_map(|(flag, is_set)| is_set.then_some(flag)).collect()
        });
        let prefixes = self.tracking.as_ref().map_or(&[][..], |tracking| &tracking.prefixes);
        reply.map(3);
        reply.bulk(b"flags");
        reply.set(flags.len());
        flags.iter().for_each(|flag| reply.bulk(flag.as_bytes()));
        reply.bulk(b"redirect");
        reply.integer(self.redirection());
        reply.bulk(b"prefixes");
        reply.array(prefixes.len());
        prefixes.iter().for_each(|prefix| reply.bulk(prefix));
    }
}

const SYNTAX: &str = "ERR syntax error";
const ONLY_OPT_IN: &str =
    "ERR CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode.";
const ONLY_OPT_OUT: &str =
    "ERR CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode.";

/// Which connections of a worker are told of which keys.
#[derive(Debug, Default)]
pub(crate) struct Tracked {
    /// Hashes of keys that were read, and have not changed since. As in Redis, a name stands for
    /// the keys of all databases.
    keys: BTreeSet<(u64, ConnectionId)>,
    /// Prefixes by their length.
    prefixes: BTreeMap<usize, BTreeMap<Vec<u8>, BTreeSet<ConnectionId>>>,
    /// Who has prefixes: what these read in another mode counts no more.
    broadcast: BTreeSet<ConnectionId>,
}

impl Tracked {
    pub(crate) fn remember(&mut self, hashes: impl IntoIterator<Item = u64>, id: ConnectionId) {
        self.keys.extend(hashes.into_iter().map(|hash| (hash, id)));
    }

    /// Who is told that a key has changed. Whoever has read it is told once.
    pub(crate) fn take(&mut self, key: &[u8], hash: u64) -> Vec<ConnectionId> {
        let readers = (hash, ConnectionId(0))..=(hash, ConnectionId(u64::MAX));
        let readers = self.keys.extract_if(readers, |_| true).map(|(_, id)| id);
        let readers = readers.filter(|id| !self.broadcast.contains(id));
        let prefixes = self.prefixes.range(..=key.len());
        let others = prefixes.filter_map(|(length, prefixes)| prefixes.get(&key[..*length]));
        readers.chain(others.flatten().copied()).collect()
    }

    pub(crate) fn is_full(&self) -> bool {
        self.keys.len() > TRACKED_MAX
    }

    /// Forgets what other connections than these have read; says whether there is room enough then.
    pub(crate) fn keep_only(&mut self, connections: &BTreeSet<ConnectionId>) -> bool {
        self.keys.retain(|(_, id)| connections.contains(id));
        self.keys.len() <= TRACKED_MAX / 2
    }

    pub(crate) fn clear(&mut self) {
        self.keys.clear();
    }

    fn add_prefix(&mut self, prefix: Vec<u8>, id: ConnectionId) {
        self.prefixes.entry(prefix.len()).or_default().entry(prefix).or_default().insert(id);
    }

    fn remove_prefix(&mut self, prefix: Vec<u8>, id: ConnectionId) {
        let Some(of_length) = self.prefixes.get_mut(&prefix.len()) else { return };
        if of_length.get_mut(&prefix).is_some_and(|ids| ids.remove(&id) && ids.is_empty()) {
            of_length.remove(&prefix);
        }
        if of_length.is_empty() {
            self.prefixes.remove(&prefix.len());
        }
    }
}
