//! The reply to the `HELP` subcommand of a family.

use warlock_data::base::version::Version;
use warlock_resp::ReplyWriter;

use super::CommandSpec;
use crate::commands::legacy::Legacy as _;

/// Replies the subcommands that `version` has.
pub(crate) fn help_in(version: Version, spec: &CommandSpec, reply: &mut ReplyWriter<'_>) {
    let mut lines = vec![format!(
        "{} <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
        spec.name.to_ascii_uppercase()
    )];
    for sub in spec.subcommands.iter().filter(|sub| version.has_command(sub)) {
        lines.push(sub.short_name().to_ascii_uppercase());
        lines.push(format!("    {}.", version.summary(sub)));
    }
    reply.array(lines.len());
    for line in &lines {
        reply.simple(line);
    }
}
