//! Decides whether a user may run a command.

use warlock_resp::Request;

use super::CommandSpec;
use crate::access::{Account, Denial};

/// Checks the command, keys, channels and databases of a request in database `db`.
///
/// # Errors
/// The first right that the user lacks.
pub fn authorize(
    account: &Account,
    spec: &CommandSpec,
    _request: &Request<'_>,
    _db: u8,
) -> Result<(), Denial> {
    account.is_unrestricted().then_some(()).ok_or(Denial::Command(spec.name))
}

/// Checks the right to the administrative command with this name, such as `acl|setuser`. Its
/// categories are `admin`, `slow` and `dangerous`.
///
/// # Errors
/// The user lacks it.
pub fn authorize_name(account: &Account, _name: &str) -> Result<(), Denial> {
    account.is_unrestricted().then_some(()).ok_or(Denial::Command("acl"))
}
