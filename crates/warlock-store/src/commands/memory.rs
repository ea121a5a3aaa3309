//! `MEMORY USAGE`. The other subcommands are connection commands.

use super::step::Step;
use super::{Outcome, SYNTAX, refuse, reply_number};
use crate::commands::spec::{CommandSpec, Counted, Property, read, reserved, rows};

pub(crate) const COMMANDS: &[CommandSpec] = rows![
    read("memory", -2, usage, "", "server")
        .with(Property::ConfinedToKeys)
        .with(Property::RepliesDiffer)
        .counts(Counted::Nothing)
        .docs("4.0.0", "Depends on subcommand", "A container for memory diagnostics commands")
        .subcommands(rows![
            reserved("memory|doctor", 2),
            reserved("memory|help", 2),
            reserved("memory|malloc-stats", 2),
            reserved("memory|purge", 2),
            reserved("memory|stats", 2),
            read("memory|usage", -3, usage, "", "server")
                .key_at(2, "RO")
                .docs(
                    "4.0.0",
                    "O(1)",
                    "Tell how much memory a key takes, by the account of the data"
                )
                .usage("key [SAMPLES count]"),
        ])
];

/// The account is exact, so that there is nothing to estimate from samples.
fn usage(step: &mut Step<'_, '_, '_>) -> Outcome {
    if !step.arg(1).eq_ignore_ascii_case(b"USAGE") {
        return refuse("ERR only a node can answer this, and not the log");
    }
    let mut args = step.args(3);
    while !args.is_empty() {
        if !args.takes("SAMPLES") || args.next_integer()? < 0 {
            return Err(SYNTAX);
        }
    }
    step.scope.uses.count(false);
    reply_number(step.scope.get(step.key(2))?.map(|item| item.footprint()), step.reply);
    Ok(())
}
