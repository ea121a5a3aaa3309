//! The data command of `docs/internals/commands.md`, so that the compiler checks the page.

use warlock_data::value::hash::Hash;

use super::Outcome;
use super::spec::{CommandSpec, read, rows};
use super::step::Step;

#[rustfmt::skip]
const _: &[CommandSpec] = rows![
    read("hlongest", 2, hlongest, "", "hash")
        .key("RO access")
        .docs("0.5.0", "O(N)", "Get the length of the longest value of a hash")
        .usage("key"),
];

fn hlongest(step: &mut Step<'_, '_, '_>) -> Outcome {
    let hash = step.scope.copy::<Hash<'_>>(step.key(1))?;
    step.scope.release()?;
    let values = hash.iter().flat_map(|hash| hash.iter());
    step.count(values.map(|(_, value)| value.len()).max().unwrap_or(0))
}

/// The other calls that the page names.
const _: fn(&mut Step<'_, '_, '_>) -> Outcome = |step| {
    let key = step.key(1);
    let _ = (step.arg(1), step.integer(2)?, step.scope.moment.now_ms(), &step.reply);
    let _ = step.scope.draw(1);
    step.scope.view::<Hash<'_>>(key)?;
    step.scope.work(1)?;
    step.scope.observers().spoil_watches(key);
    step.scope.edit(key, |_: &mut Hash<'_>| Ok(()))
};
