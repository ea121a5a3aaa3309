//! The dialogs of `log`, `restore`, `recover`, `migrate` and `reset-admin`.

use std::io::{self, BufWriter, IsTerminal, Write};
use std::path::Path;

use warlock_resp::text::escape_lines;
use warlock_settings::Settings;
use warlock_terminal::secrets::keep_private;
use warlock_wal::{CA_FILE, open_backup};

use super::arguments::{
    FlushedArguments, LogArguments, MigrateArguments, RecoverArguments, ResetAdminArguments,
    RestoreArguments,
};
use super::stand_in::{Purpose, become_user};
use super::{Cli, Failure, Flags, complain, config, print, print_text};
use crate::cluster::migrate::Migration;
use crate::cluster::recover::Survey;
use crate::cluster::restore::{KeyFile, Order};
use crate::cluster::{flushed, listing, restore};
use crate::security;

/// Explains the pause of a few seconds that follows.
const LOOKING: &str = "looking for running nodes ...";

/// Reads the settings, and continues as the user of their unit.
fn open(file: Option<&Path>, flags: Flags) -> Result<Settings, Failure> {
    let (settings, unit) = config::read_offline(file, flags)?;
    become_user(unit.as_ref(), &settings.data_dir, Purpose::Open)?;
    Ok(settings)
}

pub(super) fn log(arguments: LogArguments, cli: Cli, flags: Flags) -> Result<(), Failure> {
    let LogArguments { config, json } = arguments;
    let settings = open(config.or(cli.config).as_deref(), flags)?;
    if io::stderr().is_terminal() {
        complain(&format!("reading {} ...", settings.data_dir.display()));
    }
    let notes = listing::list(&settings, json, &mut BufWriter::new(io::stdout().lock()))?;
    complain(&notes.join("\n"));
    Ok(())
}

pub(super) fn restore(arguments: RestoreArguments, cli: Cli, flags: Flags) -> Result<(), Failure> {
    let RestoreArguments { file, config, copy, force, ca_key, new_ca, for_init } = arguments;
    let (settings, unit) = config::read_offline(config.or(cli.config).as_deref(), flags)?;
    if file.extension().is_some_and(|it| it == "unconfirmed") {
        complain("no master confirmed this backup: it may lack acknowledged writes");
    }
    if !force && file.is_file() {
        complain(LOOKING);
    }
    // Only root may be able to read these.
    let input = open_backup(&file, tempfile::tempfile);
    let keys = match &ca_key {
        Some(path) => vec![KeyFile::read(path).map_err(|it| format!("{}: {it}", path.display()))?],
        None if copy || new_ca => Vec::new(),
        None => KeyFile::near(&settings.data_dir),
    };
    let names_key = ca_key.is_some();
    let order = Order { is_copy: copy, is_forced: force, is_for_init: for_init, keys, names_key };
    if input.is_ok() {
        become_user(unit.as_ref(), &settings.data_dir, Purpose::Fill)?;
    }
    print_text(&restore::restore(&settings, (&file, input), &order)?)
}

pub(super) fn flushed(arguments: FlushedArguments, cli: Cli, flags: Flags) -> Result<(), Failure> {
    // If the memory does not suffice, the kernel must end this process and not the node.
    let _ = std::fs::write("/proc/self/oom_score_adj", "1000");
    let settings = open(cli.config.as_deref(), flags)?;
    let FlushedArguments { slot, cluster_id } = arguments;
    Ok(flushed::export(settings, &cluster_id, slot, &mut io::stdout().lock(), &complain)?)
}

pub(super) fn recover(arguments: RecoverArguments, cli: Cli, flags: Flags) -> Result<(), Failure> {
    let RecoverArguments { config, before, yes, force, beside } = arguments;
    let settings = open(config.or(cli.config).as_deref(), flags)?;
    complain(LOOKING);
    let mut survey = Survey::take(&settings, before, yes)?;
    let _ = write!(io::stderr(), "{}", escape_lines(&survey.to_string()));
    survey.check(&beside, force).map_err(|it| format!("nothing was changed: {it}"))?;
    if !yes {
        if !io::stdin().is_terminal() {
            return Err(Failure::usage("nothing was changed: add --yes to continue"));
        }
        let _ = write!(io::stderr(), "Continue? Type yes: ");
        let mut answer = String::new();
        if io::stdin().read_line(&mut answer).is_err() || answer.trim() != "yes" {
            return Err("nothing was changed".into());
        }
        // Other nodes may have started while the question was open. This releases the directory.
        drop(survey);
        complain(LOOKING);
        survey = Survey::take(&settings, before, true)?;
        survey.check(&beside, force)?;
    }
    print_text(&survey.recover(&beside)?)
}

pub(super) fn migrate(
    arguments: MigrateArguments,
    cli: Cli,
    mut flags: Flags,
) -> Result<(), Failure> {
    let MigrateArguments { config, yes, join, force } = arguments;
    // As a setting, the address is validated like any other.
    flags.extend(join.iter().map(|address| ("cluster.join".to_owned(), address.clone())));
    let settings = open(config.or(cli.config).as_deref(), flags)?;
    let migration = Migration::open(&settings)?;
    if let Some(address) = join.or(cli.join).filter(|_| yes) {
        if let Some(position) = migration.position(&complain) {
            complain(&format!(
                "this node is at {position}. If the node at {address} showed a lower position, the \
                 new cluster lacks writes: go back, and migrate this node instead"
            ));
        }
        return print_text(&migration.join(&address)?);
    }
    let inspected = migration.inspect(&complain)?;
    print_text(&inspected.to_string())?;
    if !yes {
        return Err(Failure::usage(
            "nothing was changed. Add --yes on the node with the highest log position, and --join \
             HOST:PORT --yes with its peer address on the others",
        ));
    }
    print_text(&inspected.convert(force, &complain)?)
}

/// Prints only the password on standard output, so that a script can take it.
pub(super) fn reset_admin(
    arguments: ResetAdminArguments,
    cli: Cli,
    flags: Flags,
) -> Result<(), Failure> {
    let ResetAdminArguments { config, user } = arguments;
    let settings = open(config.or(cli.config).as_deref(), flags)?;
    let (directory, address) = (&settings.data_dir, &settings.client.advertise);
    complain(&format!("asking the node of {} ...", directory.display()));
    let password = security::reset_admin::request(directory, &user)?;
    let ca = directory.join(CA_FILE);
    let login = match ca.exists() {
        _ if settings.tls.own.is_some() => format!("rediss://{user}@{address} --tls-ca YOUR-CA"),
        true => format!("rediss://{user}@{address} --tls-ca {}", ca.display()),
        false => format!("redis://{user}@{address}"),
    };
    complain(&format!(
        "{user} is an administrator. Put its password into WARLOCK_PASSWORD, and run\n  \
         warlock-admin --addr {login} status\n\
         Earlier passwords, tokens and certificates of {user} no longer log in."
    ));
    keep_private(&io::stdout()).map_err(|it| format!("cannot protect the output file: {it}"))?;
    print(format!("{password}\n").as_bytes())
}
