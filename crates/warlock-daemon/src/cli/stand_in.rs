//! Lets a command that is run by hand stand in for a unit: with its data directory, as its user.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use rustix::fs::Access;
use rustix::process::geteuid;
use warlock_settings::Layers;

use super::{Failure, config};
use crate::unit::{Unit, holds_node, is_in_settings_directory, is_state_directory};

/// What a command does with the data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    /// It only judges the settings.
    Check,
    /// It needs the data that is there.
    Open,
    /// It fills a new directory.
    Fill,
    /// It runs a node.
    Run,
}

/// Whether a node that is started by hand may be that of a unit. Others never ask systemd.
pub(super) fn may_have_unit(layers: &Layers) -> bool {
    let is_foreign = |path: &Path| path.metadata().is_ok_and(|it| it.uid() != 0);
    layers.file.as_ref().is_some_and(|(file, _)| is_in_settings_directory(file))
        || geteuid().is_root() && config::draft(layers).is_ok_and(|it| is_foreign(&it.data_dir))
}

/// Finds the unit of the settings file, and puts its data directory into `layers`. A flag or a
/// variable for `data_dir` has precedence.
pub(super) fn find_unit(layers: &mut Layers, purpose: Purpose) -> Result<Option<Unit>, Failure> {
    let Some(unit) = layers.file.as_ref().and_then(|(file, _)| Unit::of_file(file)) else {
        return Ok(None);
    };
    let (Some(of_unit), Ok(draft)) = (unit.data_dir(), config::draft(layers)) else {
        return Ok(Some(unit));
    };
    let own = draft.data_dir;
    if own == of_unit {
        return Ok(Some(unit));
    } else if layers.overrides("data_dir") {
        return Ok(None);
    }
    let has_own_node = holds_node(&own) && !is_of_another_unit(&own, &unit);
    match (unit.is_in_use(), has_own_node, purpose) {
        (false, true, _) | (false, false, Purpose::Run) => Ok(None),
        (true, false, _) | (_, _, Purpose::Check) => {
            layers.flags.push(("data_dir".to_owned(), of_unit.display().to_string()));
            Ok(Some(unit))
        }
        _ => Err(Failure::usage(&format!(
            "these settings have data_dir = {}, but {} runs them with {}. Nothing was changed: \
             add --data_dir with the directory that you mean",
            own.display(),
            unit.name,
            of_unit.display()
        ))),
    }
}

/// Whether the directory is that of another unit, as it is in a copy of that unit's settings.
fn is_of_another_unit(directory: &Path, unit: &Unit) -> bool {
    let of_main = || {
        let main = Unit::main().filter(|main| main.name != unit.name)?;
        let in_file = || {
            let mut layers = Layers::default();
            layers.read_file(&main.settings_file()?).ok()?;
            Some(config::draft(&layers).ok()?.data_dir)
        };
        main.data_dir().or_else(in_file)
    };
    is_state_directory(directory) || of_main().is_some_and(|it| it == directory)
}

/// Makes root the user of the unit, if the directory is that user's, so that the unit can open
/// every file afterwards. Call this before any thread is started.
pub(super) fn become_user(
    unit: Option<&Unit>,
    data_dir: &Path,
    purpose: Purpose,
) -> Result<(), Failure> {
    if !geteuid().is_root() {
        return Ok(());
    }
    let account = unit.map_or_else(|| Unit::main()?.account(), Unit::account);
    let Some(account) = account else { return Ok(()) };
    let failed = |error| format!("cannot use {} as {}: {error}", data_dir.display(), account.name);
    if unit.is_some() && matches!(purpose, Purpose::Fill | Purpose::Run) {
        account.provide(data_dir).map_err(failed)?;
    }
    // A copy in root's home belongs to the user too, but no unit runs it.
    if account.owns(data_dir) && account.may(data_dir, Access::EXEC_OK) {
        account.assume().map_err(failed)?;
    }
    Ok(())
}
