//! The values that come with the grant of a request that names keys with `READ`.
//!
//! Values save the holder a round trip, and are no part of the state. Only the node of the client
//! reads them. It leaves out any that it cannot give cheaply, and the client then reads those
//! itself.

use warlock_data::base::limits::{GRANT_KEYS_MAX, GRANT_READS_AT_ONCE, GRANT_VALUES_BYTES};
use warlock_data::log::entry::User;
use warlock_keyspace::features::locks::Locks;
use warlock_keyspace::keyspace::Keyspace;
use warlock_keyspace::keyspace::events::Event;
use warlock_keyspace::keyspace::events::streams::{GrantKeys, KeyValues};
use warlock_keyspace::keyspace::scope::Scope;

use crate::commands::spec::CommandSpec;
use crate::commands::{Outcome, refuse};

/// Checks the keys of a request.
pub(super) fn check_keys(keys: &[&[u8]]) -> Outcome {
    // The access check takes these names for options, at any position.
    let is_option =
        |key: &&[u8]| [&b"ALSO"[..], b"NOTIFY"].iter().any(|it| key.eq_ignore_ascii_case(it));
    if keys.len() > GRANT_KEYS_MAX {
        refuse(format!("ERR a request can name at most {GRANT_KEYS_MAX} keys to read"))
    } else if keys.iter().any(is_option) {
        refuse("ERR a key to read cannot be named ALSO or NOTIFY: read it after the grant")
    } else {
        Ok(())
    }
}

/// The keys that a node remembers for a waiting request. Longer ones could not be given anyway.
pub(super) fn keys_to_keep(db: usize, keys: &[&[u8]]) -> GrantKeys {
    let mut bytes = 0;
    let fitting = keys.iter().take_while(|key| {
        bytes += key.len();
        bytes <= GRANT_VALUES_BYTES
    });
    GrantKeys { db, keys: fitting.map(|key| key.to_vec()).collect() }
}

/// What `GET` would reply to `user` for each of these keys, unless that is an error or is long.
pub(super) fn read(scope: &mut Scope<'_>, user: User, keys: &[impl AsRef<[u8]>]) -> KeyValues {
    let (mut values, mut room) = (Vec::new(), GRANT_VALUES_BYTES);
    // A shared reply must not depend on the node.
    if scope.shared.backend.is_remote() || scope.is_reply_shared() {
        return KeyValues(values);
    }
    let who = (user, u8::try_from(scope.db).expect("a client's database has a small number"));
    scope.begin_uses(true);
    for key in keys.iter().map(AsRef::as_ref) {
        if !CommandSpec::may_get(&scope.state().access, who, key) {
            continue;
        }
        let Ok(text) = scope.string(scope.key(key)) else { continue };
        if let Some(left) = room.checked_sub(key.len() + text.as_ref().map_or(0, |it| it.len())) {
            room = left;
            values.push((key.to_vec(), text.map(|it| it.bytes().into_owned())));
        }
    }
    KeyValues(values)
}

/// Adds values to the grants among `events`, which `granted` names. A later step may have ended a
/// hold already, and its grant then gets none.
pub(crate) fn attach(keyspace: &Keyspace, events: &mut [Event], granted: Vec<(usize, GrantKeys)>) {
    for (index, GrantKeys { db, keys }) in granted.into_iter().take(GRANT_READS_AT_ONCE) {
        let Event::Streamed { to, change } = &mut events[index] else { continue };
        let scope = &mut Scope::of_log(&keyspace.shared, db, &keyspace.state, 0);
        let holds = Locks::with(scope, |locks| match locks.claims().get(change.token)? {
            Some(claim) => locks.claims().lasts(change.token, &claim),
            None => Ok(false),
        });
        if matches!(holds, Ok(true)) {
            change.values = read(scope, to.user, &keys);
        }
    }
}
