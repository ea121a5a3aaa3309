//! The systemd units of the node and of its archiver.

use std::fs;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Command, Stdio};

use warlock_errors::ErrorCode;

use super::{Machine, create_directories, write_file};
use crate::output::failure::Failure;

const NODE_UNIT: &str = "warlockd.service";
const DROP_IN: &str = "warlock-admin-data-dir.conf";

/// A unit of a machine that runs systemd, and has it installed.
#[derive(Clone, Copy, Debug)]
pub struct Unit(&'static str);

/// What the process of a unit is doing.
#[derive(Debug, PartialEq, Eq)]
pub enum Activity {
    /// It runs, or is about to. The text is its own status.
    Running(String),
    /// It has exited with this status, and left this text.
    Ended(u8, String),
}

impl Unit {
    /// The unit of the node.
    pub(crate) fn on(machine: &Machine) -> Result<Option<Self>, Failure> {
        Self::named(NODE_UNIT, machine)
    }

    /// The unit with this name, if the machine has it.
    pub fn named(name: &'static str, machine: &Machine) -> Result<Option<Self>, Failure> {
        if !machine.is_real() || !Path::new("/run/systemd/system").is_dir() {
            return Ok(None);
        }
        match systemctl(&["show", "--value", "--property=LoadState", name])?.trim() {
            "loaded" => Ok(Some(Self(name))),
            "not-found" => Ok(None),
            state => Err(Failure::new(ErrorCode::Refused, format!("{name} is {state}"))
                .advise("See `systemctl status` of that unit, and unmask or correct it.")),
        }
    }

    /// Lets the node write to its data directory. The node waits for a late volume itself:
    /// `RequiresMountsFor=` would leave the unit stopped after a mount that has failed once.
    pub(crate) fn allow(self, machine: &Machine, data_dir: &Path) -> Result<(), Failure> {
        let origin = "warlock-admin init or join, for the data_dir of the settings";
        let other = Some(data_dir).filter(|it| *it != machine.default_data_dir());
        self.set_writable((DROP_IN, origin), other)
    }

    /// Writes or removes a drop-in that lets the unit write to `directory`.
    pub fn set_writable(
        self,
        (drop_in, origin): (&str, &str),
        directory: Option<&Path>,
    ) -> Result<(), Failure> {
        let drop_ins = Path::new("/etc/systemd/system").join(format!("{}.d", self.0));
        let Some(directory) = directory else {
            let _absent = fs::remove_file(drop_ins.join(drop_in));
            return Ok(());
        };
        let quoted = format!("\"-{}\"", directory.display()).replace('%', "%%");
        let text = format!("# Written by {origin}.\n[Service]\nReadWritePaths={quoted}\n");
        create_directories(&drop_ins)?;
        write_file(&drop_ins.join(drop_in), &text, 0o644)
    }

    /// Enables the unit, which also reads its drop-ins again, and starts it.
    pub fn enable(self) -> Result<(), Failure> {
        systemctl(&["enable", self.0])?;
        systemctl(&["daemon-reload"])?;
        self.start()
    }

    /// Starts the unit without waiting for its process. A running process is left alone.
    pub(crate) fn start(self) -> Result<(), Failure> {
        systemctl(&["start", "--no-block", self.0]).map(drop)
    }

    /// Stops the unit, and waits for that.
    pub fn stop(self) -> Result<(), Failure> {
        systemctl(&["stop", self.0]).map(drop)
    }

    pub(crate) fn disable(self) -> Result<(), Failure> {
        systemctl(&["disable", self.0]).map(drop)
    }

    pub(crate) fn has_backup_timer(self) -> bool {
        systemctl(&["is-enabled", "warlock-backup.timer"]).is_ok()
    }

    /// What the unit's process is doing.
    pub fn activity(self) -> Result<Activity, Failure> {
        let names = "--property=Job,ActiveState,SubState,ExecMainStatus,StatusText";
        systemctl(&["show", names, self.0]).map(|text| Activity::parse(&text))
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
