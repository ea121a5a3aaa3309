//! Sends a command that does no harm if it is executed twice.

use std::time::Instant;

use warlock_client::{Command, Value};
use warlock_errors::ErrorCode;

use crate::cluster::operator::{ELECTION_MAX, Operator};
use crate::output::Output;
use crate::output::failure::Failure;

/// Repeats the command during an election.
pub(super) async fn ask(
    operator: &Operator,
    command: &Command,
    output: &Output,
) -> Result<Value, Failure> {
    let began = Instant::now();
    let result = loop {
        let failure = match operator.ask(command).await {
            Ok(reply) => break Ok(reply),
            Err(failure) => failure,
        };
        let passes = [ErrorCode::Unknown, ErrorCode::ClusterDown, ErrorCode::Loading];
        let may_retry = passes.contains(&failure.code) && began.elapsed() < ELECTION_MAX;
        if !may_retry || operator.pause(&failure.message).await.is_err() {
            break Err(failure);
        }
    };
    output.progress_end();
    result
}
