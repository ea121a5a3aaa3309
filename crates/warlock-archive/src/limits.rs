//! The limits of the archive.

use std::time::Duration;

/// Bytes of the log or of a base at which an object is full. No object needs a multipart upload.
pub(crate) const OBJECT_BYTES: usize = 8 * 1024 * 1024;

/// The longest object that is read. The last reply of a node may exceed [`OBJECT_BYTES`].
pub(crate) const OBJECT_BYTES_MAX: u64 = 512 * 1024 * 1024;

/// Limit (backups): Bytes of log that an archive gets before its next base, if the last base is
/// smaller. Otherwise a base follows when the log has outgrown the last one, and daily.
pub(crate) const LOG_BYTES_MIN: u64 = 64 * 1024 * 1024;

/// The age of a base at which the next one is due, unless the cluster is idle.
pub(crate) const BASE_AGE_MAX: Duration = Duration::from_hours(24);

/// How often the period of an idle cluster is extended.
pub(crate) const EXTENSION_PAUSE: Duration = Duration::from_mins(1);

/// Limit (backups): Time in which a store must take an object of 8 MiB, with all retries. The
/// archiver then reports the failure, and lets another one try.
pub(crate) const UPLOAD_TIME_MAX: Duration = Duration::from_secs(90);

/// The most objects that are downloaded at a time, and their bytes.
pub(crate) const DOWNLOADS_MAX: usize = 64;
pub(crate) const DOWNLOAD_BYTES_MAX: u32 = 64 * 1024 * 1024;

/// The longest key file, in bytes.
pub(crate) const KEY_FILE_BYTES_MAX: usize = 64 * 1024;

/// The longest keyring or description of an archive, in bytes.
pub(crate) const SMALL_FILE_BYTES_MAX: u64 = 64 * 1024;

/// The maximum number of characters of a URL or a problem in a report to a node.
pub(crate) const REPORTED_CHARS_MAX: usize = 600;
