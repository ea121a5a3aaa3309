//! The replicated state that the settings of a node declare, and the changes that bring it about.

use std::collections::BTreeMap;

use sha2::{Digest as _, Sha256};
use warlock_settings::Settings;
use warlock_store::Reader;
use warlock_store::access::{Account, Change, FORMER_HOSTS, REVOKED, UsersChange};

use crate::cluster::bootstrap_policy::read_users;

pub(super) const PROTECTED: &str = "security.protected";
pub(super) const PASSWORD: &str = "security.password";

/// The value of `security.protected` while nobody gives one. Writing `on` is then an edit.
const BY_DEFAULT: &str = "default";

/// The name of a user follows.
pub(super) const USER: &str = "user ";

/// The digest of a setting that is not given, and of a user that is not in the file.
pub(super) const ABSENT: u64 = 0;

/// The rules of a user, or one word for any other setting.
type Words = Vec<Vec<u8>>;

/// The values by the name of their setting. Each user of the users file counts as a setting.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Declared {
    values: BTreeMap<String, Words>,
    /// Without a users file, no user counts as removed from it.
    pub(super) has_users_file: bool,
}

impl Declared {
    /// Reads the users file too.
    pub(super) fn read(settings: &Settings, store: Option<&Reader>) -> Result<Self, String> {
        let users = settings.security.users_file.iter().map(|path| {
            read_users(path, store)
                .map_err(|why| format!("security.users_file = {}: {why}", path.display()))
        });
        Ok(Self::of(settings, &users.collect::<Result<Vec<_>, _>>()?))
    }

    /// The users are those that one of the `changes` loads.
    pub(in crate::cluster) fn of(settings: &Settings, changes: &[Change]) -> Self {
        let security = &settings.security;
        let mut declared =
            Self { has_users_file: security.users_file.is_some(), ..Self::default() };
        let chosen = if security.is_protected { "yes" } else { "no" };
        declared.set(PROTECTED, if security.is_protection_chosen { chosen } else { BY_DEFAULT });
        security.password.iter().for_each(|it| declared.set(PASSWORD, &format!("#{}", it.hex())));
        settings.cluster.presets.iter().for_each(|(name, value)| declared.set(name, value));
        changes.iter().for_each(|change| declared.add_users(change));
        declared
    }

    /// The security settings that have led to the changes of a founding.
    pub(super) fn of_founding(changes: &[Change]) -> Self {
        let mut declared = Self::default();
        for change in changes {
            declared.add_users(change);
            if *change == protection(true) {
                declared.set(PROTECTED, "yes");
            } else if let Change::Users(UsersChange::Set { rules, .. }) = change
                && rules.iter().all(|it| it.starts_with(b"#"))
            {
                declared.values.insert(PASSWORD.to_owned(), rules.clone());
            }
        }
        declared
    }

    /// Only the users that a change loads.
    pub(super) fn of_users(change: &Change) -> Self {
        let mut declared = Self { has_users_file: true, ..Self::default() };
        declared.add_users(change);
        declared
    }

    fn set(&mut self, name: &str, value: &str) {
        self.values.insert(name.to_owned(), vec![value.into()]);
    }

    fn add_users(&mut self, change: &Change) {
        let Change::Users(UsersChange::Replace(users)) = change else { return };
        // `ACL SAVE` writes these two as well, and only the cluster may change them.
        let users = users.iter().filter(|(name, _)| ![REVOKED, FORMER_HOSTS].contains(&&**name));
        self.values.extend(users.map(|(name, rules)| (format!("{USER}{name}"), rules.clone())));
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &String> {
        self.values.keys()
    }

    pub(super) fn digest(&self, name: &str) -> u64 {
        self.values.get(name).map_or(ABSENT, |words| digest(&words.join(&b'\n')))
    }

    pub(super) fn is_protected(&self) -> bool {
        ![ABSENT, digest(b"no")].contains(&self.digest(PROTECTED))
    }

    pub(super) fn is_protection_chosen(&self) -> bool {
        self.digest(PROTECTED) != digest(BY_DEFAULT.as_bytes())
    }

    /// The change that gives a setting its value, unless its removal changes nothing. A new
    /// password ends the `old_password`, even if `ACL SAVE` has copied it into the users file.
    pub(super) fn change(&self, name: &str, old_password: u64) -> Option<Change> {
        let (words, default) = (self.values.get(name), format!("{USER}{}", Account::DEFAULT_NAME));
        let set =
            |name: &str, rules| Change::Users(UsersChange::Set { name: name.to_owned(), rules });
        let password = self.values.get(PASSWORD).into_iter().flatten();
        Some(match (name, name.strip_prefix(USER), words) {
            (PROTECTED, ..) => protection(self.is_protected()),
            (PASSWORD, _, None) | (_, Some(Account::DEFAULT_NAME), None) => return None,
            (PASSWORD, ..) => {
                let of_file = self.values.get(&default).into_iter().flatten();
                let passwords = of_file
                    .filter(|it| it.starts_with(b"#") && digest(it) != old_password)
                    .chain(password)
                    .cloned();
                set(
                    Account::DEFAULT_NAME,
                    [b"resetpass".to_vec()].into_iter().chain(passwords).collect(),
                )
            }
            (_, Some(user), Some(rules)) => {
                let rules = rules.iter().chain(password.filter(|_| name == default)).cloned();
                set(user, [b"reset".to_vec()].into_iter().chain(rules).collect())
            }
            (_, Some(user), None) => Change::Users(UsersChange::Delete(vec![user.to_owned()])),
            (_, None, _) => {
                let mut settings = warlock_store::Settings::default();
                for value in words.into_iter().flatten() {
                    settings.set(name, value).expect("the settings have checked the value");
                }
                let name = warlock_store::Settings::NAMES.into_iter().find(|it| *it == name)?;
                Change::Settings(settings.encode([name].into_iter()))
            }
        })
    }
}

/// The first 64 bits of the SHA-256.
pub(super) fn digest(bytes: &[u8]) -> u64 {
    u64::from_le_bytes(*Sha256::digest(bytes).first_chunk().expect("it has 32 bytes"))
}

/// The change that turns protected mode on or off.
pub(in crate::cluster) fn protection(is_on: bool) -> Change {
    let value = if is_on { "yes" } else { "no" }.to_owned();
    Change::Policy { name: "protected-mode".to_owned(), value }
}

/// What puts the password and the replicated settings of `[cluster]` into force in a new cluster.
/// `default` keeps the passwords of a users file, and loses `nopass`.
pub(in crate::cluster) fn presets(settings: &Settings) -> Vec<Change> {
    let (mut given, presets) = (warlock_store::Settings::default(), &settings.cluster.presets);
    for (name, value) in presets {
        given.set(name, value.as_bytes()).expect("the settings have checked the value");
    }
    let encoded = given.encode(presets.iter().map(|(name, _)| *name));
    let password = settings.security.password.map(|password| {
        let rules = vec![format!("#{}", password.hex()).into_bytes()];
        Change::Users(UsersChange::Set { name: Account::DEFAULT_NAME.to_owned(), rules })
    });
    password.into_iter().chain((!encoded.is_empty()).then_some(Change::Settings(encoded))).collect()
}
