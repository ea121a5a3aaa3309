//! The limits of the registry. `docs/reference/registry.md` states them for users.

/// The most bytes of a user id, a hyperty id, a URL, or a field that is indexed.
pub(crate) const ID_BYTES: usize = 1024;
/// The most bytes of the fields of one record.
pub(crate) const RECORD_BYTES: usize = 64 << 10;
/// The most records in one reply.
pub(crate) const REPLY_RECORDS: usize = 10_000;
/// The most bytes of records in one reply.
pub(crate) const REPLY_BYTES: usize = 16 << 20;
/// The most hyperties of one user. Other indexes are shared between users, so a limit on them
/// would let one user keep the others out.
pub(crate) const USER_HYPERTIES: usize = REPLY_RECORDS;
/// The most entries of the feed that one request for changes reads: all that it has by default.
pub(crate) const FEED_ENTRIES: usize = 100_000;
/// The entries and the bytes of records that it reads in one step, during which writes wait.
pub(crate) const STEP_ENTRIES: usize = 500;
pub(crate) const STEP_BYTES: usize = 1 << 20;
/// How often it begins again because another caller has taken the changes first.
pub(crate) const TAKE_ATTEMPTS: usize = 32;
/// How long a disconnected record is kept.
pub(crate) const RETENTION_MS: usize = 24 * 60 * 60 * 1000;
/// How long a request for changes can be repeated under its `Idempotency-Key`.
pub(crate) const RECEIPT_MS: usize = 10 * 60 * 1000;
