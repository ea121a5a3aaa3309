//! Judges a command in the log for the user of its step (A2, A3).
//!
//! The verdict depends only on the users and the request, and comes before anything is executed.
//! A replica that skips reads therefore refuses the same commands as the others.

use warlock_data::access::{Access, Denial};
use warlock_data::log::entry::User;
use warlock_keyspace::keyspace::scope::Scope;
use warlock_keyspace::keyspace::state::State;
use warlock_keyspace::keyspace::visibility::{Asker, KeyVisibility};
use warlock_resp::{Request, RequestSpans, mutant};

use super::executor::{CommandSet, Executor};
use super::spec::{CommandSpec, Property, Row};
use super::table::{authorize, authorize_etcd, is_allowed_by, keeps_etcd, lookup};

impl CommandSet {
    /// Checks a request of valid length in database `db`, and the command that it guards.
    #[inline]
    pub(crate) fn judge(
        &self,
        state: &State,
        command: (&CommandSpec, &Request<'_>),
        db: usize,
    ) -> Result<(), Denial> {
        self.judge_for((&state.access, state.user), command, db)
    }

    #[inline]
    fn judge_for(
        &self,
        (access, user): (&Access, User),
        (spec, request): (&CommandSpec, &Request<'_>),
        db: usize,
    ) -> Result<(), Denial> {
        match (access.version, user) {
            (0, User::ANONYMOUS) => Ok(()),
            (0, _) => Err(Denial::NoLogin),
            _ if mutant!(WriteJudgedByFrontEnd) => Ok(()),
            _ => self.judge_by_rules((access, user), spec, request, db),
        }
    }

    fn judge_by_rules(
        &self,
        (access, user): (&Access, User),
        spec: &CommandSpec,
        request: &Request<'_>,
        db: usize,
    ) -> Result<(), Denial> {
        let db = u8::try_from(db).map_err(|_| Denial::Database(u8::MAX))?;
        let account = access.users.acting(user)?;
        authorize(account, spec, request, db)?;
        // That includes a guarded command, unless it is of a module.
        let guarded = spec.all_wrapped(request).last();
        let guarded = guarded.and_then(|it| Some((self.lookup(it.name())?, it)));
        let guarded = guarded.filter(|(spec, _)| spec.is_of_module());
        guarded.map_or(Ok(()), |(spec, request)| authorize(account, spec, &request, db))
    }
}

impl Executor {
    /// The users, and the one for whom the commands of `scope` are executed.
    pub(crate) fn asker<'e>(&'e self, scope: &'e Scope<'_>) -> (&'e Access, User) {
        match &self.asker {
            Some((access, user)) => (access, *user),
            None => (&scope.state().access, scope.state().user),
        }
    }

    /// Checks a command inside a script or a compound read, in the database of `scope`.
    pub(crate) fn judge(
        &self,
        scope: &Scope<'_>,
        command: (&CommandSpec, &Request<'_>),
    ) -> Result<(), Denial> {
        self.commands.judge_for(self.asker(scope), command, scope.db)
    }
}

/// Checks the command that a directive, a wait or a subscription stands for.
///
/// # Panics
/// If the table does not have that command.
pub(crate) fn judge_words(access: &Access, who: (User, u8), words: &[&[u8]]) -> Result<(), Denial> {
    let spec = lookup(words[0]).expect("the state machine names commands of its table");
    judge_as(access, who, spec, words)
}

/// Checks `MIGRATE` of one key. The table lacks it, because a node carries it out in several steps.
pub(crate) fn judge_migration(access: &Access, who: (User, u8), key: &[u8]) -> Result<(), Denial> {
    const MIGRATE: CommandSpec =
        Row::connection("migrate", -6, "", "generic").with(Property::Migrates).0;
    judge_as(access, who, &MIGRATE, &[b"migrate", b"", b"", key, b"", b""])
}

fn judge_as(
    access: &Access,
    (user, db): (User, u8),
    spec: &CommandSpec,
    words: &[&[u8]],
) -> Result<(), Denial> {
    let account = access.users.acting(user)?;
    if account.is_unrestricted() {
        return Ok(());
    }
    with_request(words, |request| authorize(account, spec, &request, db))
}

/// Lends the request that has these words.
pub(crate) fn with_request<T>(words: &[&[u8]], act: impl FnOnce(Request<'_>) -> T) -> T {
    let (bytes, mut spans, mut end) = (words.concat(), RequestSpans::default(), 0);
    for word in words {
        spans.push(end..end + word.len());
        end += word.len();
    }
    act(spans.request(&bytes))
}

impl CommandSpec {
    /// Whether a user may run a command on locks for this name. A lock belongs to no database.
    pub(super) fn is_allowed_on_lock(
        (access, user): (&Access, User),
        command: &str,
        name: &[u8],
    ) -> bool {
        judge_words(access, (user, 0), &[command.as_bytes(), name]).is_ok()
    }

    /// Whether a user may run `GET` for this key of a database.
    pub(super) fn may_get(access: &Access, who: (User, u8), key: &[u8]) -> bool {
        judge_words(access, who, &[b"get", key]).is_ok()
    }

    /// Whether a user may run `SESSION.WATCH`.
    #[must_use]
    pub fn may_watch_sessions(access: &Access, user: User) -> bool {
        judge_words(access, (user, 0), &[b"session.watch"]).is_ok()
    }

    /// Checks what `-@read` and `-@write` mean for a command on etcd keys.
    ///
    /// # Errors
    /// The error reply.
    pub(super) fn judge_etcd((access, user): Asker, request: Request<'_>) -> Result<(), String> {
        let restricted = access.users.acting(user).ok().filter(|it| !it.is_unrestricted());
        let Some(account) = restricted else { return Ok(()) };
        let verdict = lookup(request.name()).map(|spec| authorize_etcd(account, spec, request));
        verdict.unwrap_or(Ok(())).map_err(|denial| denial.reply(account.name()))
    }

    /// Like [`Self::visible_values`], without the selectors that these categories rule out.
    pub(crate) fn visible_etcd_keys(asker: Asker, request: Request<'_>) -> KeyVisibility {
        let spec = lookup(request.name());
        KeyVisibility::of(asker, |it| {
            spec.is_some_and(|spec| {
                is_allowed_by(it, spec, request, 0) && keeps_etcd(it, spec, request)
            })
        })
    }

    /// The keys of the etcd locks that `ETCD.LEASE_RO LOCKS` shows.
    pub(crate) fn visible_contenders(asker: Asker) -> KeyVisibility {
        with_request(&[b"etcd.lease_ro", b"LOCKS"], |it| Self::visible_etcd_keys(asker, it))
    }

    /// The keys whose values `request` may list. A selector that allows only other commands on a
    /// key, such as `EXISTS`, reveals its name but not its value.
    pub(crate) fn visible_values(asker: Asker, db: usize, request: Request<'_>) -> KeyVisibility {
        let (spec, db) = (lookup(request.name()), u8::try_from(db).ok());
        KeyVisibility::of(asker, |selector| {
            spec.zip(db).is_some_and(|(spec, db)| is_allowed_by(selector, spec, request, db))
        })
    }
}
