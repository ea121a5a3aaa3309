//! The systemd unit `warlockd.service`.

use std::fs;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Command, Stdio};

use warlock_errors::ErrorCode;

use super::{Machine, create_directories, write_file};
use crate::output::failure::Failure;

const UNIT: &str = "warlockd.service";
const DROP_IN_DIRECTORY: &str = "/etc/systemd/system/warlockd.service.d";
const DROP_IN: &str = "warlock-admin-data-dir.conf";

/// The unit of a machine that runs systemd, and has it installed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Unit(());

/// What the node of the unit is doing.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Activity {
    /// It runs, or is about to. The text is its own status.
    Running(String),
    /// It has exited with this status, and left this text.
    Ended(u8, String),
}

impl Unit {
    pub(crate) fn on(machine: &Machine) -> Result<Option<Self>, Failure> {
        if !machine.is_real() || !Path::new("/run/systemd/system").is_dir() {
            return Ok(None);
        }
        match systemctl(&["show", "--value", "--property=LoadState", UNIT])?.trim() {
            "loaded" => Ok(Some(Self(()))),
            "not-found" => Ok(None),
            state => Err(Failure::new(ErrorCode::Refused, format!("{UNIT} is {state}"))
                .advise("See `systemctl status warlockd`, and unmask or correct the unit.")),
        }
    }

    /// Lets the node write to its data directory. The node waits for a late volume itself:
    /// `RequiresMountsFor=` would leave the unit stopped after a mount that has failed once.
    pub(crate) fn allow(self, machine: &Machine, data_dir: &Path) -> Result<(), Failure> {
        let path = Path::new(DROP_IN_DIRECTORY).join(DROP_IN);
        if data_dir == machine.default_data_dir() {
            let _absent = fs::remove_file(path);
            return Ok(());
        }
        let quoted = format!("\"-{}\"", data_dir.display()).replace('%', "%%");
        let text = format!(
            "# Written by warlock-admin init or join, for the data_dir of the settings.\n\
             [Service]\nReadWritePaths={quoted}\n"
        );
        create_directories(Path::new(DROP_IN_DIRECTORY))?;
        write_file(&path, &text, 0o644)
    }

    /// Enables the unit, which also reads its drop-ins again, and starts it.
    pub(crate) fn enable(self) -> Result<(), Failure> {
        systemctl(&["enable", UNIT])?;
        systemctl(&["daemon-reload"])?;
        self.start()
    }

    /// Does not wait for the node, and leaves one that runs alone.
    pub(crate) fn start(self) -> Result<(), Failure> {
        systemctl(&["start", "--no-block", UNIT]).map(drop)
    }

    pub(crate) fn stop(self) -> Result<(), Failure> {
        systemctl(&["stop", UNIT]).map(drop)
    }

    pub(crate) fn disable(self) -> Result<(), Failure> {
        systemctl(&["disable", UNIT]).map(drop)
    }

    pub(crate) fn has_backup_timer(self) -> bool {
        systemctl(&["is-enabled", "warlock-backup.timer"]).is_ok()
    }

    pub(crate) fn activity(self) -> Result<Activity, Failure> {
        let names = "--property=Job,ActiveState,SubState,ExecMainStatus,StatusText";
        systemctl(&["show", names, UNIT]).map(|text| Activity::parse(&text))
    }
}

impl Activity {
    fn parse(properties: &str) -> Self {
        let value = |name| {
            let mut pairs = properties.lines().filter_map(|line| line.split_once('='));
            pairs.find(|(key, _)| *key == name).map_or("", |(_, value)| value)
        };
        let is_down = matches!(value("ActiveState"), "inactive" | "failed");
        let text = value("StatusText").to_owned();
        match is_down && value("Job").is_empty() || value("SubState") == "auto-restart" {
            true => Self::Ended(value("ExecMainStatus").parse().unwrap_or(1), text),
            false => Self::Running(text),
        }
    }
}

fn systemctl(arguments: &[&str]) -> Result<String, Failure> {
    let mut command = Command::new("systemctl");
    // In its own process group, it is not ended by Ctrl-C, which would look like its failure.
    let why = match command.args(arguments).stdin(Stdio::null()).process_group(0).output() {
        Ok(output) if output.status.success() => {
            return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
        }
        Ok(output) => String::from_utf8_lossy(&output.stderr).trim().to_owned(),
        Err(error) => error.to_string(),
    };
    let message = format!("`systemctl {}` has failed: {why}", arguments.join(" "));
    Err(Failure::new(ErrorCode::Refused, message).advise("Fix that, and run this command again."))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_unit_whose_start_is_queued_has_not_ended() {
        let failed = "ActiveState=failed\nSubState=failed\nExecMainStatus=3\nStatusText=a=b\nJob=";
        assert_eq!(Activity::parse(failed), Activity::Ended(3, "a=b".to_owned()));
        assert_eq!(Activity::parse(&format!("{failed}12")), Activity::Running("a=b".to_owned()));
        let crashed = "Job=\nActiveState=activating\nSubState=auto-restart\nExecMainStatus=1";
        assert_eq!(Activity::parse(crashed), Activity::Ended(1, String::new()));
    }
}
