//! Calls whose serials may have gaps: `SESSION.CALL` and `LOCK.COMMIT`.
//!
//! Whatever the state machine decides uses the serial, also a refusal. A client therefore needs no
//! list of errors: a reply is final if it is an array, and a bare error concerns only its attempt.

use warlock_data::base::limits::CALL_WINDOW;
use warlock_data::log::transaction::Serial;
use warlock_keyspace::features::locks::{Locks, NO_SESSION, SerialStatus};
use warlock_keyspace::keyspace::events::LOST_REPLY;
use warlock_keyspace::keyspace::scope::Scope;
use warlock_resp::{ReplyWriter, Request};

use super::{Call, CallKind, Executed, protocols};
use crate::commands::executor::Executor;
use crate::commands::locks::parse_number;
use crate::commands::{CommandError, Outcome, parse_count, refuse};

const BAD_SERIALS: &str = "ERR serials are numbers from 1 on: lowest is at most the serial of the \
                           call, and after is a lower serial or 0";

const NO_REPLY: &str = "NOREPLY this serial was used or given up, and its reply is not kept. Check \
                        the data to learn what the call did";

const MISMATCH: &str = "MISMATCH this serial was used with other arguments, or by another user or \
                        in another database: nothing was executed";

/// Reads the session, the serial and the lowest serial, which follow the name of the command.
///
/// # Errors
/// One of these arguments, or `after`, is not a number or is out of order.
pub fn parse_serial_with_gaps(request: Request<'_>, after: &[u8]) -> Result<Serial, CommandError> {
    let session = parse_number(request.arg(1).unwrap_or_default())?;
    let words = [request.arg(2).unwrap_or_default(), request.arg(3).unwrap_or_default(), after];
    match words.map(parse_count) {
        [Ok(number), Ok(lowest @ 1..), Ok(after)] if lowest <= number && after < number => {
            Ok(Serial::with_gaps(session, number, lowest, after))
        }
        _ => refuse(BAD_SERIALS),
    }
}

impl Call<'_> {
    /// Calls `execute` to write the reply if the serial is unused, and otherwise repeats the kept
    /// reply.
    pub(super) fn answer_with_gaps<'a>(
        self,
        scope: &mut Scope<'a>,
        executor: &mut Executor,
        reply: &mut ReplyWriter<'_>,
        execute: impl FnOnce(&mut Scope<'a>, &mut Executor, &mut ReplyWriter<'_>),
    ) -> Outcome {
        let (serial, hash) = (self.serial, self.fingerprint(scope) & u128::from(u64::MAX));
        let fingerprint = (u128::from(serial.number()) << u64::BITS) | hash;
        let kept = match self.status(scope)? {
            SerialStatus::Unused => {
                let executed = Executed::run(scope, executor, reply, execute);
                match executed.is_lost {
                    true => reply.error(LOST_REPLY),
                    false => self.write_decided(&executed.bytes, reply),
                }
                let is_deferred = executor.scripts.is_deferred();
                return if is_deferred { Ok(()) } else { self.keep(scope, fingerprint, executed) };
            }
            SerialStatus::Early => {
                return refuse(format!(
                    "SERIAL this call follows one that was not executed, or is {CALL_WINDOW} or \
                     more above the lowest serial: nothing was executed"
                ));
            }
            SerialStatus::Kept(kept) if kept.fingerprint == fingerprint => kept.reply,
            // A node has left out the commands, so a repeat cannot be told from another call.
            SerialStatus::Kept(_) if self.commands.is_empty() => Vec::new(),
            SerialStatus::Kept(_) => return refuse(MISMATCH),
            SerialStatus::Dropped => Vec::new(),
        };
        if kept.is_empty() {
            return refuse(NO_REPLY);
        }
        Locks::with(scope, |locks| locks.calls().raise_lowest(serial.session(), serial.lowest()))?;
        self.write_decided(&kept, reply);
        executor.meter.add(kept.len() as u64);
        Ok(())
    }

    /// The status of the call's serial, in a session that the caller may use.
    pub(crate) fn status(self, scope: &mut Scope<'_>) -> Outcome<SerialStatus> {
        Locks::with(scope, |locks| {
            locks.rights().own_session(self.serial.session())?.ok_or(NO_SESSION)?;
            locks.calls().status(self.serial)
        })
    }

    /// Writes a decided reply as an array. The reply to a commit is an array already.
    fn write_decided(self, bytes: &[u8], reply: &mut ReplyWriter<'_>) {
        if self.kind != CallKind::Commit {
            reply.array(1);
        }
        protocols::write(bytes, self, reply);
    }
}
