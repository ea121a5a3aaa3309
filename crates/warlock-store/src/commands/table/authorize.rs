//! Decides whether a user may run a command.
//!
//! The verdict decides what a log entry does. So it depends only on the account, the request and
//! the [profile](profile::Profile) of the command, which the front end and the log share.

mod etcd;
mod profile;

use warlock_data::access::{Account, Denial, Rights, Selector};
use warlock_resp::{Request, decimal};

use self::profile::Profile;
use super::lookup;
use crate::commands::args::parse_database;
use crate::commands::etcd_syntax::denied_key;
use crate::commands::spec::{CommandSpec, Extra, Place, migrated_keys};

pub use etcd::authorize_etcd;
pub(crate) use etcd::keeps_etcd;
pub use profile::acl_categories;

/// Checks the command, keys, channels and databases of a request in database `db`. Of `LOCK.GUARD`
/// and `SESSION.ONCE` it also checks the commands inside, except those of modules.
///
/// # Errors
/// The first right that the user lacks.
#[inline]
pub fn authorize(
    account: &Account,
    spec: &CommandSpec,
    request: &Request<'_>,
    db: u8,
) -> Result<(), Denial> {
    if account.is_unrestricted() {
        return Ok(());
    }
    authorize_one(account, spec, *request, db)?;
    spec.all_wrapped(request).try_for_each(|inner| {
        lookup(inner.name()).map_or(Ok(()), |spec| authorize_one(account, spec, inner, db))
    })
}

/// Checks the right to the connection command with this name, such as `acl|setuser`.
///
/// # Errors
/// The user lacks it.
pub fn authorize_name(account: &Account, name: &str) -> Result<(), Denial> {
    let categories = profile::of_connection_command(name);
    let allows =
        |it: &Selector| it.allows_command(|rule| profile::is_named(rule, name, categories));
    let is_allowed = account.selectors().iter().any(allows);
    is_allowed.then_some(()).ok_or_else(|| Denial::Command(profile::lasting_name(name)))
}

/// Whether one selector allows a request for a command without subcommands.
pub(crate) fn is_allowed_by(
    selector: &Selector,
    spec: &CommandSpec,
    request: Request<'_>,
    db: u8,
) -> bool {
    Trial { selector, request }.run(&Profile::of(spec), db).is_ok()
}

/// What a selector does not allow. Like Redis, a denial names the greatest of all selectors.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Lack {
    Command,
    Database(u8),
    /// The word at this place.
    Key(usize),
    AllKeys,
    Channel(usize),
}

fn authorize_one(
    account: &Account,
    spec: &CommandSpec,
    request: Request<'_>,
    db: u8,
) -> Result<(), Denial> {
    let spec = spec.specific(&request).unwrap_or(spec);
    let profile = &*Profile::of(spec);
    if profile.extra == Extra::Open {
        return Ok(());
    }
    if let Some(implied) = implied_command(profile.extra, request)
        && authorize_name(account, spec.name).is_ok()
    {
        authorize_name(account, implied)?;
    }
    let mut greatest = Lack::Command;
    for selector in account.selectors() {
        match (Trial { selector, request }).run(profile, db) {
            Ok(()) => return Ok(()),
            Err(lack) => greatest = greatest.max(lack),
        }
    }
    Err(match greatest {
        Lack::Command => Denial::Command(spec.name),
        Lack::Database(db) => Denial::Database(db),
        Lack::AllKeys => Denial::Key(b"*".to_vec()),
        Lack::Key(place) => Denial::Key(request[place].to_vec()),
        Lack::Channel(place) => Denial::Channel(request[place].to_vec()),
    })
}

/// The command that a request needs too, because it gives as much.
#[inline]
fn implied_command(extra: Extra, request: Request<'_>) -> Option<&'static str> {
    let Extra::Identities(harmless) = extra else {
        // A backup holds the hashes of all passwords.
        return (extra == Extra::Backup).then_some("acl|list");
    };
    let verb = request.arg(2)?;
    let is_harmless = harmless.iter().any(|it| verb.eq_ignore_ascii_case(it.as_bytes()));
    (!is_harmless).then_some("acl|setuser")
}

/// A request before one selector. The request may be malformed. A word that its command could take
/// for a key then counts as one.
#[derive(Clone, Copy)]
struct Trial<'a> {
    selector: &'a Selector,
    request: Request<'a>,
}

impl Trial<'_> {
    #[inline]
    fn run(self, profile: &Profile, db: u8) -> Result<(), Lack> {
        if !profile.is_allowed_by(self.selector, self.request) {
            return Err(Lack::Command);
        }
        if profile.uses_database {
            self.database(db)?;
        }
        for (place, rights) in profile.keys.iter().flatten() {
            self.keys_at(*place, *rights)?;
        }
        self.extra(profile.extra)
    }

    #[inline]
    fn extra(self, extra: Extra) -> Result<(), Lack> {
        let mut words = 1..self.request.len();
        match extra {
            Extra::None | Extra::Open | Extra::Identities(_) => Ok(()),
            Extra::Set if self.options(3, "GET").next().is_some() => self.key(1, Rights::BOTH),
            Extra::Set => self.key(1, Rights::WRITE),
            Extra::Bitfield => self.key(1, self.bitfield_rights()),
            Extra::Sort => self.sort(),
            Extra::Radius(first) => {
                let mut stores =
                    self.options(first, "STORE").chain(self.options(first, "STOREDIST"));
                stores.try_for_each(|place| self.key(place + 1, Rights::WRITE))
            }
            Extra::Lock => self.further_locks(),
            Extra::Feed => self.feed_prefix(),
            Extra::Etcd => denied_key(self.selector, self.request).map_or(Ok(()), |key| {
                Err(words
                    .find(|place| self.request[*place] == *key)
                    .map_or(Lack::AllKeys, Lack::Key))
            }),
            Extra::Publish => self.channel(1, false),
            Extra::Subscribe { is_pattern } => {
                words.try_for_each(|place| self.channel(place, is_pattern))
            }
            Extra::Database(place) => self.database_at(place),
            Extra::Copy => self.options(3, "DB").try_for_each(|place| self.database_at(place + 1)),
            Extra::Swap => {
                words.try_for_each(|place| self.database_at(place))?;
                self.all_keys(Rights::BOTH)
            }
            Extra::AllKeys(rights) => self.all_keys(rights),
            Extra::AllDatabases(rights) => self.all_databases(rights),
            Extra::Backup => self.all_databases(Rights::READ),
            Extra::Migrate => {
                let mut places = migrated_keys(&Vec::from_iter(self.request.args()));
                places.try_for_each(|place| self.key(place, Rights::BOTH))
            }
        }
    }

    #[inline]
    fn keys_at(self, place: Place, rights: Rights) -> Result<(), Lack> {
        let (length, at) = (self.request.len(), |place: i8| usize::from(place.unsigned_abs()));
        let (first, end, step) = match place {
            Place::Range { first, last: last @ 0.., step } => (at(first), at(last) + 1, at(step)),
            Place::Range { first, last, step } => {
                (at(first), (length + 1).saturating_sub(at(last)), at(step))
            }
            Place::Counted { index, step } => {
                let count = self.request.arg(at(index)).and_then(decimal::parse);
                let count = count.and_then(|count| usize::try_from(count).ok()).unwrap_or(0);
                (
                    at(index) + 1,
                    count.saturating_mul(at(step)).saturating_add(at(index) + 1),
                    at(step),
                )
            }
            Place::Behind(word) => {
                // A group or a consumer may have the name of the option.
                let mut place = 1;
                while place < length && !self.is_option(place, word) {
                    place += if self.is_option(place, "GROUP") { 3 } else { 1 };
                }
                (place + 1, place + 1 + length.saturating_sub(place) / 2, 1)
            }
        };
        let mut place = first;
        while place < end.min(length) {
            self.key(place, rights)?;
            place += step;
        }
        Ok(())
    }

    fn bitfield_rights(self) -> Rights {
        let mut place = 2;
        while place < self.request.len() {
            match () {
                () if self.is_option(place, "GET") => place += 3,
                () if self.is_option(place, "OVERFLOW") => place += 2,
                () => break,
            }
        }
        if place == self.request.len() { Rights::READ } else { Rights::BOTH }
    }

    /// The patterns of `BY` and `GET` can reach any key (A5).
    fn sort(self) -> Result<(), Lack> {
        let mut place = 2;
        while let Some(value) = self.request.arg(place + 1) {
            let is = |option| self.is_option(place, option);
            match () {
                () if is("STORE") => self.key(place + 1, Rights::WRITE)?,
                () if is("BY") && !value.contains(&b'*') => {}
                () if is("GET") && value == b"#" => {}
                () if is("BY") || is("GET") => self.all_keys(Rights::READ)?,
                () => {
                    place += 1;
                    continue;
                }
            }
            place += 2;
        }
        Ok(())
    }

    /// The locks that `LOCK.ACQUIRE` takes together with the first, and the channel that it tells.
    fn further_locks(self) -> Result<(), Lack> {
        let mut place = 3;
        while place + 1 < self.request.len() {
            if self.is_option(place, "ALSO") {
                let mut names = place + 1..self.request.len();
                return names.try_for_each(|place| self.key(place, Rights::WRITE));
            }
            if self.is_option(place, "NOTIFY") {
                place += 1;
                self.channel(place, false)?;
            }
            place += 1;
        }
        Ok(())
    }

    /// The prefix of `FEED.CREATE`, which refuses a second one.
    fn feed_prefix(self) -> Result<(), Lack> {
        let Some(place) = self.options(2, "PREFIX").next() else { return Ok(()) };
        let is_allowed =
            self.request.arg(place + 1).is_none_or(|it| self.selector.allows_prefix(it));
        is_allowed.then_some(()).ok_or(Lack::Key(place + 1))
    }

    #[inline]
    fn key(self, place: usize, rights: Rights) -> Result<(), Lack> {
        let is_allowed = |key| self.selector.allows_key(key, rights);
        self.request.arg(place).is_none_or(is_allowed).then_some(()).ok_or(Lack::Key(place))
    }

    fn all_keys(self, rights: Rights) -> Result<(), Lack> {
        self.selector.allows_all_keys(rights).then_some(()).ok_or(Lack::AllKeys)
    }

    fn channel(self, place: usize, is_pattern: bool) -> Result<(), Lack> {
        let is_allowed = |name| self.selector.allows_channel(name, is_pattern);
        self.request.arg(place).is_none_or(is_allowed).then_some(()).ok_or(Lack::Channel(place))
    }

    #[inline]
    fn database(self, db: u8) -> Result<(), Lack> {
        self.selector.allows_database(db).then_some(()).ok_or(Lack::Database(db))
    }

    /// The command itself refuses a word that is no database.
    fn database_at(self, place: usize) -> Result<(), Lack> {
        let db = self.request.arg(place).and_then(|word| parse_database(word).ok());
        db.map_or(Ok(()), |db| self.database(db))
    }

    fn all_databases(self, rights: Rights) -> Result<(), Lack> {
        match self.selector.forbidden_database() {
            Some(db) => Err(Lack::Database(db)),
            None => self.all_keys(rights),
        }
    }

    /// The places of an option, from `first` on.
    #[inline]
    fn options(self, first: usize, option: &str) -> impl Iterator<Item = usize> {
        (first..self.request.len()).filter(move |place| self.is_option(*place, option))
    }

    /// A backing Redis reads an option only up to a NUL.
    #[inline]
    fn is_option(self, place: usize, option: &str) -> bool {
        let parts = self.request.arg(place).and_then(|word| word.split_at_checked(option.len()));
        let Some((start, [] | [0, ..])) = parts else { return false };
        start.eq_ignore_ascii_case(option.as_bytes())
    }
}
