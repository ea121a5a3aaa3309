//! What an error reply says about the effects of its command. Replies are given without their `-`.

use crate::texts::{EXEC_REFUSED, script};
use crate::{ErrorCode, HttpError, split_reply};

/// The errors with which a node turns a command down, whatever the command does.
const REFUSALS: &[ErrorCode] = &[
    ErrorCode::ClusterBusy,
    ErrorCode::ClusterDown,
    ErrorCode::Denied,
    ErrorCode::FeatureNotEnabled,
    ErrorCode::LinksTooSlow,
    ErrorCode::Loading,
    ErrorCode::Mismatch,
    ErrorCode::NoAuth,
    ErrorCode::NoPerm,
    ErrorCode::OutOfMemory,
    ErrorCode::Serial,
    ErrorCode::TooManyClients,
    ErrorCode::Unknown,
];

/// The starts of the other errors of a script that has not run, or was rolled back.
const BEFORE_SCRIPTS: &[&str] = &[
    script::BAD_KEY_COUNT,
    script::NEGATIVE_KEY_COUNT,
    script::TOO_MANY_KEYS,
    script::NOT_COMPILED,
    script::NO_FUNCTION,
    script::BAD_SHEBANG,
    script::SOURCE_TOO_LONG,
    script::OUT_OF_MEMORY,
    script::OUT_OF_FUEL,
    // Redis defines these.
    "ERR wrong number of arguments for 'eval",
    "ERR wrong number of arguments for 'fcall",
];

/// Whether the error is the node's and not the command's: the command was not executed, or the node
/// says that it cannot tell.
#[must_use]
pub fn is_refusal(reply: &str) -> bool {
    ErrorCode::of_reply(reply).is_some_and(|code| REFUSALS.contains(&code))
        || HttpError::of_reply(reply).is_some()
        || split_reply(reply).0 == "NOSCRIPT"
}

/// Whether the error of a script says that it has had no effect.
#[must_use]
pub fn is_refusal_of_script(reply: &str) -> bool {
    BEFORE_SCRIPTS.iter().any(|start| reply.starts_with(start))
}

/// Whether a running script has raised the error. Such an error ends with its place.
#[must_use]
pub fn is_raised_by_script(reply: &str) -> bool {
    reply.rsplit_once(" script: ").is_some_and(|(_, place)| place.contains(", on @"))
}

/// The error for which `EXEC` was refused. Any other reply is returned as it is.
#[must_use]
pub fn reason_for_abort(reply: &str) -> &str {
    reply.strip_prefix(EXEC_REFUSED).unwrap_or(reply)
}
