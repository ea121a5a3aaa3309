//! `init --restore`: has `warlockd restore` fill the data directory, and gives the machine its
//! settings.

use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::time::Duration;

use tempfile::SpooledTempFile;
use warlock_client::internal::connect;
use warlock_errors::ErrorCode;
use warlock_node::{BackupError, Export, ExportOptions};
use warlock_settings::files::{Content, Member};
use warlock_wal::{FsFile, SnapshotReader, open_backup};

use super::Enrolment;
use super::draft::{Draft, Kind};
use crate::cli::enrol::{Init, Restore};
use crate::machine::directory::content;
use crate::machine::settings::{
    Found, NodeSettings, Ports, SharedSettings, Written, check_data_dir,
};
use crate::machine::unit::{Activity, Unit};
use crate::machine::{root_user, write_file};
use crate::output::failure::Failure;

const PROBE_MAX: Duration = Duration::from_secs(1);

const STOP_HOLDERS: &str = "Writes after the backup are lost, and their locks are granted \
                            again: stop all lock holders first.";

const TIMER_OFF: &str = "This machine makes no backups. To turn them on, run `sudo systemctl \
                         enable --now warlock-backup.timer`.";

pub(super) async fn restore(
    enrolment: &Enrolment,
    request: &Init,
    path: &Path,
) -> Result<(Written, Member), Failure> {
    let (backup, name, served) = open(path).map_err(|error| {
        Failure::new(ErrorCode::NotABackup, format!("{}: {error}", path.display()))
    })?;
    if path.extension().is_some_and(|it| it == "unconfirmed") {
        enrolment.step("no master confirmed this backup: it may lack acknowledged writes");
    }
    let file = choose(enrolment, request, name, served.as_ref())?;
    let (machine, data_dir) = (&enrolment.machine, &file.settings.data_dir);
    if enrolment.unit.is_some() {
        check_data_dir(data_dir)?;
    }
    if !request.restore.force && !request.restore.copy {
        require_stopped(enrolment).await?;
    }
    // A damaged directory is a reason to restore.
    if !matches!(Content::of(data_dir), Content::Nothing) {
        enrolment.confirm_setting_aside(data_dir, STOP_HOLDERS, &request.place)?;
    }
    enrolment.step(&format!("checking {}, and looking for running nodes", path.display()));
    let mut draft = Draft::begin(enrolment, Kind::Init, &file)?;
    let report = fill(&mut draft, &request.restore, backup).await?;
    draft.is_kept = true;
    let member = content(data_dir)?.member().ok_or_else(|| Failure::unexpected("the restore"))?;
    root_user::renew(machine, data_dir, &member)?;
    write_file(&machine.settings_file(), &file.text, 0o644)?;
    draft.conclude();
    report.lines().for_each(|line| enrolment.step(line));
    for (flag, key, is_served, was_served) in apis(&file.settings.shared, served.as_ref()) {
        if !is_served && was_served != Some(false) {
            let had = if was_served.is_some() {
                "The old cluster had"
            } else {
                "The backup does not tell whether its cluster had"
            };
            enrolment.step(&format!(
                "{had} {flag}. To serve that, set {key} in {} and restart the node before \
                 other machines join.",
                machine.settings_file().display()
            ));
        }
    }
    if enrolment.unit.is_some_and(|it| !it.has_backup_timer()) {
        enrolment.step(TIMER_OFF);
    }
    Ok((file, member))
}

/// The exact checks stop this machine's node, which its cluster may still need.
async fn require_stopped(enrolment: &Enrolment) -> Result<(), Failure> {
    let activity = enrolment.unit.map(Unit::activity).transpose()?;
    let own = enrolment.machine.member().filter(|_| matches!(activity, Some(Activity::Running(_))));
    for address in own.into_iter().flat_map(|(_, member)| member.others()) {
        if connect(&address, PROBE_MAX).await.is_ok() {
            let message = format!("nothing was restored: this node and one at {address} still run");
            return Err(Failure::new(ErrorCode::Refused, message)
                .advise("Run `sudo systemctl stop warlockd` on every old machine."));
        }
    }
    Ok(())
}

/// The flag and the key of each API, whether it is served, and whether the old cluster served it.
fn apis(
    new: &SharedSettings,
    old: Option<&SharedSettings>,
) -> [(&'static str, &'static str, bool, Option<bool>); 2] {
    [
        ("--etcd", "etcd.listen", new.has_etcd, old.map(|it| it.has_etcd)),
        ("--gateway", "gateway.listen", new.has_gateway, old.map(|it| it.has_gateway)),
    ]
}

/// The backup, the name of its cluster, and what that served, if the backup tells.
fn open(path: &Path) -> Result<(File, String, Option<SharedSettings>), BackupError> {
    let unreadable = |error: io::Error| BackupError::Unreadable(error.to_string());
    let file = open_backup(path, tempfile::tempfile).map_err(unreadable)?;
    let reader =
        SnapshotReader::open(FsFile::from(file.try_clone().map_err(unreadable)?), "the backup")?;
    let options = ExportOptions { is_functions_only: true, ..ExportOptions::default() };
    let (source, mut scratch) =
        (FsFile::from(file.try_clone().map_err(unreadable)?), SpooledTempFile::new(0));
    // `warlockd restore` reports any damage.
    let export = Export::write(source, options, &mut scratch, &mut io::sink());
    let all = export.map(|it| it.exported.ports).unwrap_or_default();
    let served = all.first().map(|first| SharedSettings {
        has_etcd: all.iter().any(|it| it.has_etcd),
        has_gateway: all.iter().any(|it| it.has_gateway),
        ports: Ports { client: first.client, peer: first.peer, http: first.http },
        ..SharedSettings::default()
    });
    Ok((file, reader.meta().cluster.clone(), served))
}

/// The settings of the machine stay, at the address that it has now.
fn choose(
    enrolment: &Enrolment,
    request: &Init,
    name: String,
    served: Option<&SharedSettings>,
) -> Result<Written, Failure> {
    let place = &request.place;
    if let Found::Written(file) = Found::on(&enrolment.machine)? {
        let file =
            file.moved_to(&enrolment.choose_host(place, Some(&file.settings.host), &[])?)?;
        return super::init::require_same(enrolment, &file.settings, request).map(|()| file);
    }
    enrolment.refuse_edited()?;
    let data_dir = place.data_dir.clone().unwrap_or_else(|| enrolment.machine.default_data_dir());
    let host = enrolment.choose_host(place, None, &[])?;
    let shared = SharedSettings { name, ..super::init::shared(request, served) };
    Ok(NodeSettings { node: 1, data_dir, host, is_observer: false, shared }.to_file())
}

/// Returns the report of `warlockd restore`.
async fn fill(draft: &mut Draft<'_>, request: &Restore, backup: File) -> Result<String, Failure> {
    let hand = |path: &Path| {
        let unreadable =
            |error| Failure::new(ErrorCode::InvalidUsage, format!("{}: {error}", path.display()));
        draft.hand("ca-key", &fs::read(path).map_err(unreadable)?)
    };
    let key = request.ca_key.as_deref().map(hand).transpose()?;
    let flags =
        [("--new-ca", request.new_ca), ("--copy", request.copy), ("--force", request.force)];
    draft.start(|command| {
        command.args(["restore", "-", "--for-init"]).stdin(backup);
        command.args(flags.iter().filter(|it| it.1).map(|it| it.0));
        command.args(key.iter().flat_map(|path| ["--ca-key".as_ref(), path.as_os_str()]));
    })?;
    let named = |text: String| match key.as_ref().zip(request.ca_key.as_ref()) {
        Some((copy, path)) => text.replace(&*copy.to_string_lossy(), &path.to_string_lossy()),
        None => text,
    };
    draft.finish().await.map(named).map_err(|why| {
        Failure::new(ErrorCode::Refused, format!("nothing was restored: {}", named(why)))
            .advise("Follow the advice in the message, and run the command again.")
    })
}
