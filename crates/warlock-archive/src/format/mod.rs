//! The stored form of an archive (V9). See `docs/internals/format-archive.md`.

pub(crate) mod description;
pub(crate) mod keys;
pub(crate) mod name;
pub(crate) mod object;

use warlock_admin::shared::Failure;
use warlock_errors::ErrorCode;

/// The version of the description and of every object.
const VERSION: u32 = 1;

fn too_new(version: u32) -> Failure {
    let message = format!("the archive has format version {version}, this program knows {VERSION}");
    Failure::new(ErrorCode::BackupTooNew, message)
}
