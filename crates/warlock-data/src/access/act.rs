//! Administrative acts: the content of a `Directive::Admin`.

use wincode::{SchemaRead, SchemaWrite};

use super::{
    Edit, PassChange, PlacementChange, Ports, TokenChange, TrustChange, Users, UsersChange,
    UsersDraft,
};
use crate::log::entry::User;

/// Changes that are applied together or not at all, and their entry in the audit trail.
#[derive(Clone, PartialEq, Eq, Debug, SchemaRead, SchemaWrite)]
pub struct Act {
    /// The command that the entry's user must be allowed to run, such as `acl|setuser`. An act of
    /// a node itself has none, and is not judged.
    pub command: Option<String>,
    /// Without a command: the user to record, whose command has been carried out elsewhere.
    pub user: String,
    /// The address of the client; empty for an act of a node.
    pub address: String,
    /// What the audit trail shows. It must not contain a secret. If it is empty, or if the changes
    /// of a node change nothing, no record is made.
    pub text: String,
    /// Applied in this order.
    pub changes: Vec<Change>,
}

/// One change of an [`Act`]. The order of the variants is part of the log format.
#[derive(Clone, PartialEq, Eq, Debug, SchemaRead, SchemaWrite)]
pub enum Change {
    /// Changes users.
    Users(UsersChange),
    /// Changes one setting of the [`Policy`](super::Policy).
    Policy {
        /// One of its [names](super::Policy::NAMES).
        name: String,
        /// The value as `CONFIG SET` takes it.
        value: String,
    },
    /// Changes encoded cluster settings.
    Settings(Vec<u8>),
    /// Changes the certificate authorities or the cluster's secret.
    Trust(TrustChange),
    /// Changes the join tokens.
    Tokens(TokenChange),
    /// Marks the act as the charter with this id. It is refused if that was applied before.
    Found(u128),
    /// Changes which nodes should hold a read lease, or the priority of one.
    Placement(PlacementChange),
    /// Issues or ends a token or a ticket. It must be the only change of its act.
    Pass(PassChange),
    /// Says that the state was restored or recovered, so that etcd revisions must not repeat (E8).
    Restored,
    /// Sets or removes the quota of a key prefix. It must be the only change of its act.
    Quota {
        /// What the limited keys begin with.
        prefix: Vec<u8>,
        /// `None` removes the quota.
        max_bytes: Option<u64>,
    },
    /// Marks the act as this edit of a node's settings. It is refused if that was applied before.
    Edited(Edit),
    /// Records the ports of a node, or forgets them.
    Ports(u16, Option<Ports>),
}

impl UsersChange {
    /// Lets a user do everything, and adds the password with this SHA-256 in hexadecimal.
    #[must_use]
    pub fn admin(name: String, hash: &str) -> Self {
        let rules = ["on", &format!("#{hash}"), "allkeys", "allchannels", "+@all"];
        Self::Set { name, rules: rules.map(|it| it.as_bytes().to_vec()).into() }
    }

    /// Whether one of its rules allows or forbids this category.
    pub fn names_category(&self, category: &str) -> bool {
        let is_it = |word: &[u8]| {
            let rule = word.strip_prefix(b"(").unwrap_or(word);
            let rule = rule.strip_suffix(b")").unwrap_or(rule);
            let [b'+' | b'-', b'@', name @ ..] = rule else { return false };
            name.eq_ignore_ascii_case(category.as_bytes())
        };
        let has_it = |rules: &[Vec<u8>]| {
            rules.iter().flat_map(|it| it.split(|byte| *byte == b' ')).any(is_it)
        };
        match self {
            Self::Set { rules, .. } => has_it(rules),
            Self::Replace(users) => users.iter().any(|(_, rules)| has_it(rules)),
            Self::Delete(_) => false,
        }
    }
}

const _: () = assert!(Act::CHANGES_MAX * size_of::<Change>() <= 4 << 20, "the limit of wincode");

impl Act {
    /// The most changes that an `Act` can be relied on to encode.
    pub const CHANGES_MAX: usize = 25_000;

    /// An act of a node itself.
    #[must_use]
    pub fn of_node(text: impl Into<String>, changes: Vec<Change>) -> Self {
        let (user, address) = (String::new(), String::new());
        Self { command: None, user, address, text: text.into(), changes }
    }

    /// Whether clients must log in once it is applied to these users.
    #[must_use]
    pub fn ends_anonymity(&self, users: &Users) -> bool {
        let mut users = UsersDraft::of(users);
        for change in &self.changes {
            if let Change::Users(change) = change
                && users.apply(change.clone()).is_err()
            {
                return false;
            }
        }
        users.finish().acting(User::ANONYMOUS).is_err()
    }

    /// The content of its directive.
    ///
    /// # Panics
    /// If it exceeds the limits that the front end enforces.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        wincode::serialize(self).expect("limits keep an act small")
    }

    /// The act that was [encoded](Self::encode) to these bytes.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        wincode::deserialize_exact(bytes).ok()
    }
}
