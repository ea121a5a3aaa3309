//! A user, as `ACL GETUSER` describes it.

use std::collections::BTreeMap;

use warlock_client::{Client, Command, FromValue, Value};

use crate::output::failure::Failure;

pub(super) struct Account {
    pub(super) is_enabled: bool,
    /// Whether the user can log in with any password.
    pub(super) has_no_password: bool,
    /// The SHA-256 of each password, in hexadecimal.
    pub(super) hashes: Vec<String>,
    /// The whole reply, with the rules.
    pub(super) fields: BTreeMap<String, Value>,
}

impl Account {
    /// The user with this name, if it exists.
    pub(super) async fn of(client: &Client, name: &str) -> Result<Option<Self>, Failure> {
        let fields: Option<BTreeMap<String, Value>> =
            client.query(&Command::new("ACL").args(["GETUSER", name])).await?;
        let Some(fields) = fields else { return Ok(None) };
        let list = |name: &str| {
            let words = fields.get(name).and_then(|it| Vec::<String>::from_value(it.clone()).ok());
            words.ok_or_else(|| Failure::unexpected("ACL GETUSER"))
        };
        let (flags, hashes) = (list("flags")?, list("passwords")?);
        let [is_enabled, has_no_password] = ["on", "nopass"].map(|it| flags.contains(&it.into()));
        Ok(Some(Self { is_enabled, has_no_password, hashes, fields }))
    }
}
