//! The arguments of `MIGRATE`. The connection carries it out (`connection/ongoing/migration.rs`).

use warlock_paxos::Span;
use warlock_resp::encode_request;
use warlock_store::Property;

use super::call::{Call, Next, Outcome, SYNTAX, shown};
use super::row::{Kind, Needs, Row, command};
use crate::access::openness::{Openness, Port};
use crate::api::jobs::SendJob;
use crate::client::limits::{MIGRATED_KEYS_MAX, MIGRATION_TIMEOUT_MAX, MIGRATIONS_MAX};

#[rustfmt::skip]
pub(super) const COMMANDS: &[Row] = &[
    command("migrate", -6, migrate, "write noscript no_multi movablekeys", "generic")
        .kind(Kind::OnData).with(Property::Migrates)
        .needs(Needs::Target).key(3, "RW access delete").categories("dangerous")
        .tips("nondeterministic_output")
        .docs("2.6.0", "O(N) for N elements", "Move or copy keys to another server")
        .usage("host port key destination-db timeout [COPY] [REPLACE] \
                [AUTH password | AUTH2 username password] [KEYS key [key ...]]"),
];

/// One `MIGRATE` command.
#[derive(Debug)]
pub(crate) struct Migrate {
    /// Its second round is still empty.
    pub(crate) job: Box<SendJob>,
    pub(crate) keys: Vec<Vec<u8>>,
    pub(crate) is_copy: bool,
    pub(crate) replaces: bool,
}

fn migrate(call: &mut Call<'_>) -> Outcome {
    let args = &mut call.args;
    let (host, port, key) = (args.next()?, args.next_integer()?, args.next()?);
    let (database, timeout_ms) = (args.next_integer()?, args.next_integer()?);
    let (mut is_copy, mut replaces, mut login, mut keys) = (false, false, vec![], vec![key]);
    while !args.is_empty() {
        match () {
            () if args.takes("COPY") => is_copy = true,
            () if args.takes("REPLACE") => replaces = true,
            () if args.takes("AUTH") => login = vec![&b"AUTH"[..], args.next()?],
            () if args.takes("AUTH2") => login = vec![&b"AUTH"[..], args.next()?, args.next()?],
            () if !args.takes("KEYS") => return Err(SYNTAX),
            () if !key.is_empty() => return Err(KEY_AND_KEYS.into()),
            () => {
                keys = args.rest().collect();
                break;
            }
        }
    }
    if keys.len() > MIGRATED_KEYS_MAX {
        return Err(format!("ERR MIGRATE takes at most {MIGRATED_KEYS_MAX} keys at a time").into());
    }
    // A step names each key in up to three commands or watches.
    let length: usize = keys.iter().map(|key| 3 * (key.len() + 32)).sum();
    if length > call.node.front.limits.request.request_length {
        return Err("ERR the keys take more than a third of client.request_bytes_max".into());
    }
    let port = u16::try_from(port).map_err(|_| "ERR Invalid port: give 1 to 65535")?;
    let permit = call.node.front.jobs.migrations.take(MIGRATIONS_MAX).ok_or_else(|| {
        format!("TRYAGAIN this node is running {MIGRATIONS_MAX} MIGRATE commands already")
    })?;
    let mut greeting = Vec::new();
    if !login.is_empty() {
        encode_request(login.iter().copied(), &mut greeting);
    }
    encode_request([&b"SELECT"[..], database.to_string().as_bytes()].into_iter(), &mut greeting);
    let timeout_ms = u64::try_from(timeout_ms).ok().filter(|ms| *ms > 0).unwrap_or(1000);
    let (account, db) = (call.connection.login.account(), u8::try_from(database).ok());
    let is_foreign =
        |key: &&[u8]| account.zip(db).is_some_and(|(it, db)| !it.may_write_key(db, key));
    let job = Box::new(SendJob {
        host: shown(host),
        port,
        is_local_only: Openness(call.connection.login.access())
            .tls_setting(Port::Clients)
            .is_some(),
        is_remote_only: login.is_empty() && keys.iter().any(is_foreign),
        timeout: Span::from_millis(timeout_ms).min(MIGRATION_TIMEOUT_MAX),
        rounds: [(greeting, 1 + usize::from(!login.is_empty())), (Vec::new(), 0)],
        permit,
    });
    let keys = keys.into_iter().map(<[u8]>::to_vec).collect();
    Ok(Next::Migrate(Migrate { job, keys, is_copy, replaces }))
}

const KEY_AND_KEYS: &str =
    "ERR When using MIGRATE KEYS option, the key argument must be set to the empty string";
