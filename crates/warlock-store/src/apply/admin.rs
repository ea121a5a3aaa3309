//! Applies administrative acts, and keeps the [`Access`] value in a hidden database.

use std::collections::BTreeMap;
use std::sync::Arc;

use warlock_data::access::{
    ACCESS, Access, Account, Act, CertificateField, Change, DELETED_HOLDERS, Declarations,
    HostKeeper, PassChange, PlacementChange, REVOCATIONS, REVOKED, Term, TokenChange, UsersChange,
    UsersDraft,
};
use warlock_data::base::version::{Feature, Version};
use warlock_data::log::entry::User;
use warlock_keyspace::features::settings::{self, Exists, get, put};
use warlock_keyspace::features::{audit, declarations, etcd, passes, placement, quotas};
use warlock_keyspace::keyspace::Keyspace;
use warlock_keyspace::keyspace::settings::Settings;
use warlock_resp::ReplyWriter;

use crate::commands::table::authorize_name;

/// What an act would bring about.
#[derive(Default)]
struct Draft {
    access: Access,
    /// The users, from the first change of them on.
    users: Option<UsersDraft>,
    hosts: HostKeeper,
    /// The names whose certificates the administrative change revokes without a deletion, each with
    /// its time.
    revoked: Vec<(String, u64)>,
    settings: Option<Settings>,
    placed: Vec<PlacementChange>,
    declarations: Option<Declarations>,
    /// The reply, if that is not `OK`.
    count: Option<i64>,
}

/// Applies a [`Directive::Admin`](crate::Directive::Admin) whole, or replies with an error.
pub(super) fn apply(
    keyspace: &mut Keyspace,
    encoded: &[u8],
    exists: Exists<'_>,
    reply: &mut ReplyWriter<'_>,
) {
    let Some(act) = Act::decode(encoded) else { return reply.error(DAMAGED) };
    let is_of_node = act.command.is_none();
    match try_apply(keyspace, act, exists) {
        Ok(Some(count)) => reply.integer(count),
        Ok(None) => reply.simple("OK"),
        Err(text) => {
            if is_of_node {
                keyspace.shared.security.refused_acts.note(encoded, &text);
            }
            reply.error(&text);
        }
    }
}

/// Puts the stored value into force.
pub(super) fn load(keyspace: &mut Keyspace) {
    let stored = get(keyspace, ACCESS);
    let mut access = match stored.is_empty() {
        true => Access::default(),
        // To fall back on the default would let everybody in.
        false => wincode::deserialize_exact(&stored).expect("A1: the stored users can be read"),
    };
    let stored = get(keyspace, REVOCATIONS);
    if !stored.is_empty() {
        let revocations = wincode::deserialize_exact(&stored);
        access.revocations =
            Arc::new(revocations.expect("A13: the stored revocations can be read"));
    }
    let stored = get(keyspace, DELETED_HOLDERS);
    access.deleted_holders = Arc::new(wincode::deserialize_exact(&stored).unwrap_or_default());
    publish(keyspace, access);
    audit::load(keyspace);
    placement::load(keyspace);
    declarations::load(keyspace);
    passes::load(keyspace);
}

/// Moves the revocations out of the rules of their user, when the feature version has risen from
/// `before`. The user goes, unless an operator has turned it on.
pub(super) fn upgrade(keyspace: &mut Keyspace, before: Version) {
    let earlier = Arc::clone(&keyspace.state.access);
    if before.has(Feature::RevocationRecord) || !keyspace.shared.has(Feature::RevocationRecord) {
        return;
    }
    let Some(account) = earlier.users.named(REVOKED.as_bytes()) else { return };
    let (mut access, users) = (Access::clone(&earlier), &earlier.users);
    let revocations = earlier.revocations.after((users, users), &users.revocations_in_rules(), 0);
    access.revocations = Arc::new(revocations.unwrap_or_default());
    if !account.is_enabled() {
        let deletion = UsersChange::Delete(vec![REVOKED.to_owned()]);
        access.users.apply(deletion).expect("only the deletion of default is refused");
    }
    store(keyspace, access).expect("no more users than before are stored");
}

fn try_apply(keyspace: &mut Keyspace, act: Act, exists: Exists<'_>) -> Result<Option<i64>, String> {
    let Act { command, user, address, text, changes } = act;
    let before = Arc::clone(&keyspace.state.access);
    let mut user = user.as_str();
    if let Some(command) = &command {
        let account = before.users.acting(keyspace.state.user).map_err(|it| it.reply(""))?;
        user = account.name();
        authorize_name(account, command).map_err(|denial| denial.reply(user))?;
        if command.starts_with("warlock|") && changes.iter().any(is_about_identities) {
            authorize_name(account, "acl|setuser").map_err(|denial| denial.reply(user))?;
        }
    }
    if let [Change::Pass(change)] = changes[..]
        && keyspace.shared.has(Feature::Passes)
    {
        let count = change_pass(keyspace, change)?;
        if let PassChange::IssueExtensible { key, .. } | PassChange::Extend { key, .. } = change
            && let Some(pass) = keyspace.shared.security.pass(&key)
        {
            etcd::addresses::note(&mut keyspace.scope(0), pass.bearer.user, address.as_bytes());
        }
        return Ok(count);
    }
    if let [Change::Quota { prefix, max_bytes }] = &changes[..]
        && keyspace.shared.has(Feature::Tenants)
    {
        let count = match *max_bytes {
            Some(bytes) => quotas::set(keyspace, prefix, bytes).map(|()| None)?,
            None => Some(quotas::remove(keyspace, prefix).into()),
        };
        if !text.is_empty() {
            audit::append(keyspace, user, &address, &text);
        }
        return Ok(count);
    }
    let is_only_a_record = changes.is_empty();
    let is_restored = changes.contains(&Change::Restored);
    let mut draft = Draft { access: Access::clone(&before), ..Draft::default() };
    for change in changes {
        draft.add(change, keyspace, exists)?;
    }
    draft.finish_users(&before, keyspace)?;
    let Draft { access, settings, placed, declarations, count, .. } = draft;
    let has_changed = access != *before;
    if has_changed {
        if has_admin(&before) && !has_admin(&access) {
            return Err(LAST_ADMIN.to_owned());
        }
        store(keyspace, access)?;
        // A restored cluster must not honour a token that had ended after the backup.
        let access = Arc::clone(&keyspace.state.access);
        let is_new = access.founded != before.founded;
        passes::end_all(keyspace, |pass| is_new || !pass.bearer.is_backed_by(&access));
    }
    if is_restored {
        etcd::note_restore(&mut keyspace.scope(0));
    }
    if let Some(settings) = settings {
        settings::store(keyspace, &settings, exists);
    }
    let has_changed = placement::change(keyspace, &placed) || has_changed || declarations.is_some();
    declarations.into_iter().for_each(|it| declarations::store(keyspace, it));
    if !text.is_empty() && (has_changed || is_only_a_record || command.is_some()) {
        audit::append(keyspace, user, &address, &text);
    }
    Ok(count)
}

fn change_pass(keyspace: &mut Keyspace, change: PassChange) -> Result<Option<i64>, String> {
    match change {
        PassChange::Issue { key, bearer, ttl_ms } => {
            Ok(passes::issue(keyspace, key, bearer, ttl_ms, Term::Fixed).map(|()| None)?)
        }
        PassChange::IssueExtensible { .. } | PassChange::Extend { .. }
            if !keyspace.shared.has(Feature::EtcdTokens) =>
        {
            Err(DAMAGED.to_owned())
        }
        PassChange::IssueExtensible { key, bearer, ttl_ms } => {
            Ok(passes::issue(keyspace, key, bearer, ttl_ms, Term::Fresh).map(|()| None)?)
        }
        PassChange::Extend { key, ttl_ms } => {
            Ok(Some(passes::extend(keyspace, key, ttl_ms).into()))
        }
        PassChange::End(key) => {
            let ended = passes::end(keyspace, &key);
            // A new version has every node judge the connections of the token again.
            if ended.is_some_and(|pass| pass.is_token(&key)) {
                store(keyspace, Access::clone(&keyspace.state.access))?;
            }
            Ok(Some(ended.is_some().into()))
        }
    }
}

/// Puts a value into force as the next version.
fn store(keyspace: &mut Keyspace, mut access: Access) -> Result<(), String> {
    access.version += 1;
    put(keyspace, ACCESS, &wincode::serialize(&access).map_err(|_| TOO_LARGE)?);
    if access.revocations != keyspace.state.access.revocations {
        put(keyspace, REVOCATIONS, &access.revocations.encode());
    }
    if keyspace.shared.has(Feature::DeletedHolders) {
        store_deleted_holders(keyspace, &mut access)?;
    }
    publish(keyspace, access);
    Ok(())
}

/// Keeps the names of the users that `access` deletes, as long as they hold anything. The lock
/// history names the user when a hold ends.
fn store_deleted_holders(keyspace: &mut Keyspace, access: &mut Access) -> Result<(), String> {
    let before = Arc::clone(&keyspace.state.access);
    let deleted = before.users.iter().filter(|it| access.users.numbered(it.number()).is_none());
    let mut deleted = deleted.map(|it| (it.number().0, it.name().to_owned())).peekable();
    if deleted.peek().is_none() {
        return Ok(());
    }
    let mut names = BTreeMap::clone(&before.deleted_holders);
    names.extend(deleted);
    names.retain(|user, _| keyspace.state.lock_holdings.has_any(User(*user)));
    if names != *before.deleted_holders {
        put(keyspace, DELETED_HOLDERS, &wincode::serialize(&names).map_err(|_| TOO_LARGE)?);
        access.deleted_holders = Arc::new(names);
    }
    Ok(())
}

impl Draft {
    fn add(
        &mut self,
        change: Change,
        keyspace: &Keyspace,
        exists: Exists<'_>,
    ) -> Result<(), String> {
        let access = &mut self.access;
        match change {
            Change::Users(change) => self.change_users(change, keyspace)?,
            Change::Policy { name, value } => {
                access.policy.set(&name, value.as_bytes()).map_err(|why| format!("ERR {why}"))?;
            }
            Change::Settings(new) => {
                self.settings = Some(settings::changed(keyspace, &new, exists)?);
            }
            Change::Trust(change) => access.trust.apply(change)?,
            Change::Tokens(change) => {
                let are_uses_free = keyspace.shared.has(Feature::FreeTokenUses);
                access.tokens.apply(change, keyspace.state.clock.date_us(), are_uses_free)?;
            }
            Change::Found(id) if access.founded == Some(id) => return Err(FOUNDED.to_owned()),
            Change::Found(id) => access.founded = Some(id),
            Change::Placement(change) => self.placed.push(change),
            Change::Restored if keyspace.shared.has(Feature::Etcd) => {}
            Change::Edited(edit) => {
                self.declarations(keyspace)?.add(edit).then_some(()).ok_or(EDITED)?;
            }
            Change::Ports(node, ports) => {
                let all = &mut self.declarations(keyspace)?.ports;
                all.remove(&node);
                all.extend(ports.map(|ports| (node, ports)));
            }
            Change::Restored | Change::Pass(_) | Change::Quota { .. } => {
                return Err(DAMAGED.to_owned());
            }
        }
        Ok(())
    }

    fn change_users(&mut self, mut change: UsersChange, keyspace: &Keyspace) -> Result<(), String> {
        let users = self.users.get_or_insert_with(|| UsersDraft::of(&keyspace.state.access.users));
        self.count = if keyspace.shared.has(Feature::RevocationRecord) {
            let rest = change.take_revocations(&mut self.revoked)?;
            rest.map_or(Ok(None), |change| self.hosts.apply(users, change))?
        } else if keyspace.shared.has(Feature::Apps) {
            users.keep_revocations(&mut change);
            self.hosts.apply(users, change)?
        } else if change.names_category("etcd") {
            return Err(NO_ETCD.to_owned());
        } else {
            users.apply(change)?
        };
        Ok(())
    }

    fn declarations(&mut self, keyspace: &Keyspace) -> Result<&mut Declarations, &'static str> {
        let in_force = || Declarations::clone(&keyspace.shared.security.declarations());
        let exist = keyspace.shared.has(Feature::Declarations);
        exist.then(|| self.declarations.get_or_insert_with(in_force)).ok_or(DAMAGED)
    }

    /// Ends the changes of users, and keeps the certificates of a deleted one from logging in a
    /// later one with its name (A13).
    fn finish_users(&mut self, before: &Access, keyspace: &Keyspace) -> Result<(), String> {
        let Some(draft) = self.users.take() else { return Ok(()) };
        let Access { users, revocations, .. } = &mut self.access;
        *users = draft.finish();
        let date_s = keyspace.state.clock.date_us() / 1_000_000;
        let has_certificates = before.trust.authority.is_some()
            || before.policy.certificate_user != CertificateField::Off;
        if keyspace.shared.has(Feature::RevocationRecord) {
            if let Some(next) = revocations.after((&before.users, users), &self.revoked, date_s) {
                *revocations = Arc::new(next);
            }
        } else if has_certificates
            && keyspace.shared.has(Feature::RevokingDeletions)
            && let Some(revocation) = users.revocation_of_deleted(&before.users, date_s)
        {
            users.apply(revocation)?;
        }
        Ok(())
    }
}

/// Whether the change hands out or replaces identities or keys.
const fn is_about_identities(change: &Change) -> bool {
    matches!(
        change,
        Change::Users(_) | Change::Trust(_) | Change::Tokens(TokenChange::Create { .. })
    )
}

/// Whether somebody can log in and change users (A9).
fn has_admin(access: &Access) -> bool {
    let takes_certificates = access.policy.certificate_user != CertificateField::Off;
    let can_log_in =
        |it: &Account| it.has_no_password() || it.has_passwords() || takes_certificates;
    let is_admin = |it: &Account| authorize_name(it, "acl|setuser").is_ok();
    access.users.iter().any(|it| it.is_enabled() && can_log_in(it) && is_admin(it))
}

fn publish(keyspace: &mut Keyspace, access: Access) {
    keyspace.state.access = Arc::new(access);
    keyspace.shared.security.publish(Arc::clone(&keyspace.state.access));
}

const DAMAGED: &str = "ERR the change was damaged on its way into the log";
const NO_ETCD: &str =
    "ERR the category @etcd needs a newer feature version: see `warlock-admin upgrade status`";
const FOUNDED: &str = "ERR the cluster has been founded already";
const EDITED: &str = "ERR the edit has been applied already";
const TOO_LARGE: &str = "ERR the users would take too much space; nothing was changed";
const LAST_ADMIN: &str = "ERR this would leave no user who can log in and run ACL SETUSER: create \
                          another administrator first. Nothing was changed";
