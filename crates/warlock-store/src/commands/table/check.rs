//! Checks the name, the subcommand and the number of arguments of a request.

use warlock_data::base::error::CommandError;
use warlock_data::base::version::Version;
use warlock_resp::{Request, mutant};

use super::lookup;
use crate::commands::legacy::Legacy as _;
use crate::commands::spec::CommandSpec;

/// Finds the command of `request` and checks the number of its words, as Redis 7.2 does.
///
/// # Errors
/// The text of the error reply, without the leading `-`, in the words of Redis.
#[inline(always)]
pub fn check(request: &Request<'_>) -> Result<&'static CommandSpec, String> {
    let spec = lookup(request.name()).ok_or_else(|| unknown_command(request))?;
    spec.check(request).map(|()| spec)
}

impl CommandSpec {
    /// Checks the subcommand and the number of arguments of a request for this command.
    ///
    /// # Errors
    /// The error reply, without the leading `-`.
    #[inline(always)]
    pub fn check(&self, request: &Request<'_>) -> Result<(), String> {
        if !self.accepts_length(request.len()) {
            return Err(wrong_arity(self));
        }
        if !self.subcommands.is_empty()
            && let Some(word) = request.arg(1)
        {
            let sub =
                self.subcommand(word).ok_or_else(|| unknown_subcommand(request.name(), word))?;
            if !sub.accepts_length(request.len()) {
                return Err(wrong_arity(sub));
            }
        }
        Ok(())
    }
}

/// Refuses a command or subcommand that `version` lacks, as a program of that version does.
#[inline]
pub(crate) fn check_version(version: Version, request: &Request<'_>) -> Result<(), String> {
    let older = (!version.is_newest()).then(|| lookup(request.name()));
    let Some(spec) = older.flatten() else { return Ok(()) };
    if !version.has_command(spec) {
        return Err(unknown_command(request));
    }
    match spec.specific(request) {
        Some(sub) if spec.accepts_length(request.len()) && !version.has_command(sub) => {
            Err(unknown_subcommand(request.name(), &request[1]))
        }
        Some(_) | None => Ok(()),
    }
}

/// The error reply for a request with the wrong number of words.
#[cold]
pub(crate) fn wrong_arity(spec: &CommandSpec) -> String {
    CommandError::Arity.text(spec.name)
}

#[cold]
fn unknown_command(request: &Request<'_>) -> String {
    let name = printed(request.name(), SHOWN_LENGTH);
    let mut text = [b"ERR unknown command '", name, b"', with args beginning with: "].concat();
    let start = text.len();
    for arg in request.args().skip(1) {
        let shown = text.len() - start;
        if shown >= SHOWN_LENGTH {
            break;
        }
        text.extend([b"'", printed(arg, SHOWN_LENGTH - shown), b"' "].concat());
    }
    one_line(&text)
}

#[cold]
fn unknown_subcommand(command: &[u8], word: &[u8]) -> String {
    let (word, command) = (printed(word, SHOWN_LENGTH), command.to_ascii_uppercase());
    one_line(&[b"ERR unknown subcommand '", word, b"'. Try ", &command, b" HELP."].concat())
}

/// What `printf("%.*s")` shows of `text`: Redis stops at a NUL, and so clients may expect.
fn printed(text: &[u8], length_max: usize) -> &[u8] {
    let end = text.iter().position(|&byte| byte == 0);
    &text[..end.unwrap_or(text.len()).min(length_max)]
}

/// Line ends would let a client forge replies to others behind the same proxy.
fn one_line(text: &[u8]) -> String {
    let text = String::from_utf8_lossy(text);
    match mutant!(LineEndInError) {
        false => text.replace(['\r', '\n'], " "),
        true => text.into_owned(),
    }
}

/// Bytes of a name, and of all arguments together, that an error repeats.
const SHOWN_LENGTH: usize = 128;
