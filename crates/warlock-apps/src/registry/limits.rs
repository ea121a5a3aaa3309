//! The limits of the registry.

/// Limit (registry): Bytes of an id, a URL or an indexed field. The request gets 400.
pub(crate) const ID_BYTES: usize = 1024;
/// Limit (registry): Bytes of the fields of one record. The request gets 413.
pub(crate) const RECORD_BYTES: usize = 64 << 10;
/// Limit (registry): Records that a look-up reads, before a search filters them. It gets 422.
pub(crate) const REPLY_RECORDS: usize = 10_000;
/// Limit (registry): Bytes of those records. The look-up gets 422.
pub(crate) const REPLY_BYTES: usize = 16 << 20;
/// Limit (registry): Hyperties of one user, including disconnected ones. A further one gets 409.
/// Other indexes are shared, so a limit on them would let one user keep the others out.
pub(crate) const USER_HYPERTIES: usize = REPLY_RECORDS;
/// The most entries of the feed that one request for changes reads: all that it has by default.
pub(crate) const FEED_ENTRIES: usize = 100_000;
/// The entries and the bytes of records that it reads in one step, during which writes wait.
pub(crate) const STEP_ENTRIES: usize = 500;
pub(crate) const STEP_BYTES: usize = 1 << 20;
/// How often it begins again because another caller has taken the changes first.
pub(crate) const TAKE_ATTEMPTS: usize = 32;
/// Limit (registry): Time for which a disconnected record is kept. It is then deleted.
pub(crate) const RETENTION_MS: usize = 24 * 60 * 60 * 1000;
/// Limit (registry): Time in which a request for changes can be repeated under its
/// `Idempotency-Key`. A later repeat counts as a new request.
pub(crate) const RECEIPT_MS: usize = 10 * 60 * 1000;
