//! `init --restore`: has `warlockd restore` fill the data directory, and gives the machine its
//! settings.

use std::fs::{self, File};
use std::path::Path;
use std::time::Duration;

use warlock_client::internal::connect;
use warlock_errors::ErrorCode;
use warlock_node::BackupError;
use warlock_wal::{FsFile, SnapshotReader, open_backup};

use super::Enrolment;
use super::draft::{Draft, Kind};
use crate::cli::enrol::{Init, Restore};
use crate::machine::directory::{Content, Member};
use crate::machine::settings::{Found, NodeSettings, SharedSettings, Written, check_data_dir};
use crate::machine::unit::{Activity, Unit};
use crate::machine::{root_user, write_file};
use crate::output::failure::Failure;

const PROBE_MAX: Duration = Duration::from_secs(1);

const STOP_HOLDERS: &str = "Writes after the backup are lost, and their locks are granted \
                            again: stop all lock holders first.";

pub(super) async fn restore(
    enrolment: &Enrolment,
    request: &Init,
    path: &Path,
) -> Result<(Written, Member), Failure> {
    let (backup, name) = open(path).map_err(|error| {
        Failure::new(ErrorCode::NotABackup, format!("{}: {error}", path.display()))
    })?;
    if path.extension().is_some_and(|it| it == "unconfirmed") {
        enrolment.step("no master confirmed this backup: it may lack acknowledged writes");
    }
    let file = choose(enrolment, request, name)?;
    let (machine, data_dir) = (&enrolment.machine, &file.settings.data_dir);
    if enrolment.unit.is_some() {
        check_data_dir(data_dir)?;
    }
    if !request.restore.force && !request.restore.copy {
        require_stopped(enrolment).await?;
    }
    // A damaged directory is a reason to restore.
    if !matches!(Content::of(data_dir), Ok(Content::Nothing)) {
        enrolment.confirm_setting_aside(data_dir, STOP_HOLDERS, &request.place)?;
    }
    enrolment.step(&format!("checking {}, and looking for running nodes", path.display()));
    let mut draft = Draft::begin(enrolment, Kind::Init, &file)?;
    let report = fill(&mut draft, &request.restore, backup).await?;
    draft.is_kept = true;
    let member =
        Content::of(data_dir)?.member().ok_or_else(|| Failure::unexpected("the restore"))?;
    root_user::renew(machine, data_dir, &member)?;
    write_file(&machine.settings_file(), &file.text, 0o644)?;
    draft.conclude();
    report.lines().for_each(|line| enrolment.step(line));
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

/// The backup, and the name of its cluster.
fn open(path: &Path) -> Result<(File, String), BackupError> {
    let unreadable = |error: std::io::Error| BackupError::Unreadable(error.to_string());
    let file = open_backup(path, tempfile::tempfile).map_err(unreadable)?;
    let reader =
        SnapshotReader::open(FsFile::from(file.try_clone().map_err(unreadable)?), "the backup")?;
    Ok((file, reader.meta().cluster.clone()))
}

/// The settings of the machine stay, at the address that it has now.
fn choose(enrolment: &Enrolment, request: &Init, name: String) -> Result<Written, Failure> {
    let place = &request.place;
    if let Found::Written(file) = Found::on(&enrolment.machine)? {
        let file = file.moved_to(&enrolment.choose_host(place, Some(&file.settings.host), &[])?);
        return super::init::require_same(enrolment, &file.settings, request).map(|()| file);
    }
    enrolment.refuse_edited()?;
    let data_dir = place.data_dir.clone().unwrap_or_else(|| enrolment.machine.default_data_dir());
    let host = enrolment.choose_host(place, None, &[])?;
    let shared = SharedSettings { name, ..super::init::shared(request) };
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
