//! The command table of the state machine: it drives dispatch, `COMMAND` and ACL categories.
//!
//! It gathers the [rows](super::spec) of all families. Connection commands are declared in
//! `warlock-node`; the table has only their [`reserved`] names.

mod authorize;
mod check;
mod key_slot;
mod lookups;
mod reply;
mod reserved;

use warlock_data::base::placement::ODD;
use warlock_data::log::directive::Directive;
use warlock_data::log::entry::{Entries, Kind};
use warlock_resp::{Request, RequestSpans};

use super::spec::{CommandSpec, Renewal, Routing, Wrapper};

pub(crate) use authorize::is_allowed_by;
pub(crate) use authorize::keeps_etcd;
pub use authorize::{acl_categories, authorize, authorize_etcd, authorize_name};
pub use check::check;
pub(crate) use check::{check_version, wrong_arity};
pub use key_slot::key_slot;
pub(crate) use reply::command_reply_in;
pub use reply::{command_reply, help_reply};

impl CommandSpec {
    /// Gives a connection command its place among those of a node, and the class and properties
    /// that the state machine knows it by.
    #[must_use]
    pub fn registered(self, place: usize) -> Self {
        let known = lookup(self.name.as_bytes()).unwrap_or(&self);
        let properties = self.properties | known.properties;
        let routing = Routing { renews: known.routing.renews, ..self.routing };
        Self { place, class: known.class, properties, routing, ..self }
    }

    pub(crate) const fn is_of_module(&self) -> bool {
        self.place >= COUNT
    }

    /// The words of the command that `request` wraps, of the one that this wraps, and so on.
    #[inline]
    pub fn all_wrapped<'a>(
        &self,
        request: &Request<'a>,
    ) -> impl Iterator<Item = Request<'a>> + use<'a> {
        // No wrapper takes `SESSION.CALL`, and earlier feature versions do not know its arguments.
        let next = |inner: &Request<'a>| {
            lookup(inner.name()).filter(|it| it.wrapper != Some(Wrapper::Call))?.wrapped(inner)
        };
        std::iter::successors(self.wrapped(request), next).filter(|inner| !inner.is_empty())
    }

    /// The last of those commands.
    #[must_use]
    #[inline(always)]
    pub fn innermost<'a>(&self, request: &Request<'a>) -> Option<(&'static Self, Request<'a>)> {
        if self.wrapper.is_some() { self.last_wrapped(request) } else { None }
    }

    /// Whether `request` renews a lease, in whatever wrappers. It may be malformed.
    #[must_use]
    pub fn renewal(&self, request: &Request<'_>) -> Renewal {
        let (spec, request) = self.innermost(request).unwrap_or((self, *request));
        (spec.routing.renews)(request)
    }

    fn last_wrapped<'a>(&self, request: &Request<'a>) -> Option<(&'static Self, Request<'a>)> {
        let inner = self.all_wrapped(request).last()?;
        Some((lookup(inner.name())?, inner))
    }
}

const GROUPS: &[&[CommandSpec]] = &[
    reserved::COMMANDS,
    super::bits::COMMANDS,
    super::databases::COMMANDS,
    super::dump::COMMANDS,
    super::etcd::COMMANDS,
    super::expiry::COMMANDS,
    super::feeds::COMMANDS,
    super::functions::COMMANDS,
    super::geo::COMMANDS,
    super::hash_expiry::COMMANDS,
    super::hashes::COMMANDS,
    super::hyperloglog::COMMANDS,
    super::increx::COMMANDS,
    super::keys::COMMANDS,
    super::lists::COMMANDS,
    super::locks::COMMANDS,
    super::locks::pages::COMMANDS,
    super::memory::COMMANDS,
    super::numbers::COMMANDS,
    super::objects::COMMANDS,
    super::locks::sessions::ONCE,
    super::pubsub::COMMANDS,
    super::ranges::COMMANDS,
    super::scan::COMMANDS,
    super::scripting::COMMANDS,
    super::locks::sessions::COMMANDS,
    super::set::COMMANDS,
    super::set_algebra::COMMANDS,
    super::sets::COMMANDS,
    super::sort::COMMANDS,
    super::sorted::COMMANDS,
    super::sorted_algebra::COMMANDS,
    super::sorted_ranges::COMMANDS,
    super::streams::groups::COMMANDS,
    super::streams::receipts::COMMANDS,
    super::streams::COMMANDS,
    super::strings::COMMANDS,
];

const COUNT: usize = {
    let mut count = 0;
    let mut group = 0;
    while group < GROUPS.len() {
        count += GROUPS[group].len();
        group += 1;
    }
    count
};

static TABLE: [CommandSpec; COUNT] = {
    let mut table = [GROUPS[0][0]; COUNT];
    let mut filled = 0;
    let mut group = 0;
    while group < GROUPS.len() {
        let mut index = 0;
        while index < GROUPS[group].len() {
            table[filled] = GROUPS[group][index];
            table[filled].place = filled;
            filled += 1;
            index += 1;
        }
        group += 1;
    }
    table
};

/// All commands, without their subcommands.
pub static COMMANDS: &[CommandSpec] = &TABLE;

/// The command called `name`, in any case.
#[inline]
#[must_use]
pub fn lookup(name: &[u8]) -> Option<&'static CommandSpec> {
    let (start, rest) = (start_of(name), name.get(START..));
    let mut position = hash(start);
    loop {
        let entry = usize::from(INDEX[position]);
        let ends_so = |rest| COMMANDS[entry].name.as_bytes()[START..].eq_ignore_ascii_case(rest);
        if *STARTS.get(entry)? == start
            && COMMANDS[entry].name.len() == name.len()
            && rest.is_none_or(ends_so)
        {
            return Some(&COMMANDS[entry]);
        }
        position = (position + 1) % INDEX_LENGTH;
    }
}

/// Whether these commands of the log may take long: they are many, or one of them may. If clients
/// are blocked, so may one that brings a whole value to a key.
#[must_use]
pub(crate) fn is_heavy(commands: &[u8], has_blocked: bool, spans: &mut RequestSpans) -> bool {
    let mut entries = Entries::new(commands);
    for _ in 0..MANY_COMMANDS {
        let Some(Ok((head, request))) = entries.next(spans) else { return false };
        let is_heavy = match head.kind {
            // Many reads may have long replies.
            Kind::Transaction => {
                let commands = request.arg(1).unwrap_or_default();
                commands.len() > SHORT_TRANSACTION
                    || is_heavy(commands, has_blocked, &mut RequestSpans::default())
            }
            Kind::Directive => Directive::parse(&request).is_heavy(),
            Kind::Command(_) => lookup(request.name())
                .is_some_and(|spec| spec.is_heavy(&request) || (has_blocked && spec.moves_value())),
        };
        if is_heavy {
            return true;
        }
    }
    true
}

/// So many of the lightest commands take as long as a sync, which can go on beside them.
pub(crate) const MANY_COMMANDS: usize = 128;

/// A transaction of so many bytes is no long one for the number of its commands.
const SHORT_TRANSACTION: usize = 512;

/// Letters at the start of a name that are compared at once; most names have no more.
const START: usize = size_of::<u64>();

/// A one in each byte.
const EACH: u64 = u64::MAX / 255;

/// All that decides the check of a request whose command has no subcommands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RequestShape {
    letters: u64,
    name_length: usize,
    words: usize,
}

impl RequestShape {
    /// `None` if the name does not fit.
    #[inline(always)]
    pub(crate) fn of(request: &Request<'_>) -> Option<Self> {
        let (name, words) = (request.name(), request.len());
        let shape = || Self { letters: letters_of(name), name_length: name.len(), words };
        (2..=START).contains(&name.len()).then(shape)
    }
}

/// The first letters of a name. Of a short one some come twice, which saves a loop.
#[inline(always)]
const fn letters_of(name: &[u8]) -> u64 {
    if let Some(start) = name.first_chunk() {
        u64::from_le_bytes(*start)
    } else if let (Some(start), Some(end)) = (name.first_chunk(), name.last_chunk()) {
        u32::from_le_bytes(*start) as u64 | (u32::from_le_bytes(*end) as u64) << u32::BITS
    } else if let (Some(start), Some(end)) = (name.first_chunk(), name.last()) {
        u16::from_le_bytes(*start) as u64 | (*end as u64) << u16::BITS
    } else {
        0
    }
}

/// The same in lower case.
#[inline]
const fn start_of(name: &[u8]) -> u64 {
    // The top bit of each byte that is from A to Z becomes the bit of lower case.
    let word = letters_of(name);
    let low = word & (EACH * 0x7f);
    let is_capital = (low + EACH * (0x80 - b'A' as u64)) & !(low + EACH * (0x7f - b'Z' as u64));
    word | (is_capital & !word & (EACH * 0x80)) >> 2
}

static STARTS: [u64; COUNT] = {
    let mut starts = [0; COUNT];
    let mut command = 0;
    while command < COUNT {
        starts[command] = start_of(TABLE[command].name.as_bytes());
        command += 1;
    }
    starts
};

/// Open addressing over the table, built by the compiler; at most half full, so every probe ends.
/// A free place has a number that no command has.
static INDEX: [u16; INDEX_LENGTH] = {
    assert!(COUNT * 2 <= INDEX_LENGTH, "enlarge INDEX_LENGTH");
    let mut index = [u16::MAX; INDEX_LENGTH];
    let mut command = 0u16;
    while (command as usize) < COUNT {
        let mut position = hash(STARTS[command as usize]);
        while index[position] != u16::MAX {
            position = (position + 1) % INDEX_LENGTH;
        }
        index[position] = command;
        command += 1;
    }
    index
};

const INDEX_LENGTH: usize = 1024;

/// Where to begin to look for a name.
const fn hash(start: u64) -> usize {
    (start.wrapping_mul(ODD) >> 48) as usize % INDEX_LENGTH
}
