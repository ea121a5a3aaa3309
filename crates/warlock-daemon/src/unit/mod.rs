//! The systemd unit that runs a node: its data directory, its user and its sandbox.
//!
//! `systemctl show` supplies the properties, so that drop-ins count.

mod account;
mod mounts;
pub(crate) mod sandbox;
pub(crate) mod volume;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use warlock_runtime::process::systemd;
use warlock_wal::IDENTITY_FILE;

pub(crate) use self::account::Account;

/// Has `warlock.toml` for the main unit, and `NAME.toml` for `warlock@NAME.service`.
const SETTINGS_DIRECTORY: &str = "/etc/warlock";

const MAIN_UNIT: &str = "warlockd.service";

/// The data directory of the main unit, which the shipped settings name.
const MAIN_DIRECTORY: &str = "/var/lib/warlock";

/// A service of systemd.
#[derive(Clone, Debug)]
pub(crate) struct Unit {
    pub(crate) name: String,
    /// Lines of `NAME=VALUE`.
    properties: String,
}

impl Unit {
    /// The unit whose command line names this settings file.
    pub(crate) fn of_file(file: &Path) -> Option<Self> {
        let (main, file) = (Self::main(), locate(file)?);
        let read_by = |unit: &Self| locate(&unit.settings_file()?);
        let reads = |unit: &Self| read_by(unit).is_some_and(|it| it == file);
        let target = file.canonicalize().ok();
        let links = |unit: &Self| read_by(unit).is_some_and(|it| it.canonicalize().ok() == target);
        let instance = || Self::instance(&file).filter(reads);
        main.clone().filter(reads).or_else(instance).or_else(|| main.filter(links))
    }

    /// `warlockd.service`, if it is installed and systemd runs.
    pub(crate) fn main() -> Option<Self> {
        Self::show(MAIN_UNIT)
    }

    fn instance(file: &Path) -> Option<Self> {
        let stem = file.file_name()?.to_str()?.strip_suffix(".toml")?;
        if !is_in_settings_directory(file) || stem == "warlock" {
            return None;
        }
        let (name, data) = (format!("warlock@{stem}.service"), format!("{MAIN_DIRECTORY}-{stem}"));
        Self::show(&name).or_else(|| {
            // Systemd cannot be asked, as in a rescue system, but the unit has left its directory.
            let start = format!("ExecStart=warlockd --config {} --data_dir {data}", file.display());
            Path::new(&data).is_dir().then_some(Self { name, properties: start })
        })
    }

    fn show(name: &str) -> Option<Self> {
        let properties = output_of("systemctl", &["show", "--", name])?;
        Some(Self { name: name.to_owned(), properties }).filter(|it| it.has("ExecStart"))
    }

    /// Whether it is the main unit, or an instance that is enabled, runs or has data. Systemd shows
    /// an instance for any name.
    pub(crate) fn is_in_use(&self) -> bool {
        self.name == MAIN_UNIT
            || self.property("UnitFileState").starts_with("enabled")
            || !["", "inactive"].contains(&self.property("ActiveState"))
            || self.data_dir().is_some_and(|it| holds_node(&it))
    }

    pub(crate) fn settings_file(&self) -> Option<PathBuf> {
        self.flag(&["config"]).map(PathBuf::from)
    }

    /// The data directory that overrides the one in the settings file.
    pub(crate) fn data_dir(&self) -> Option<PathBuf> {
        let flag = self.flag(&["data_dir", "data-dir", "dir"]);
        flag.or_else(|| self.variable("WARLOCK_DATA_DIR")).map(PathBuf::from)
    }

    /// `MemoryMax=` in bytes.
    pub(crate) fn memory_max(&self) -> Option<u64> {
        self.property("MemoryMax").parse().ok()
    }

    /// The user of the node, unless that is root.
    pub(crate) fn account(&self) -> Option<Account> {
        let further = self.words("SupplementaryGroups");
        Account::find(self.property("User"), self.property("Group"), further)
    }

    /// The value of an environment variable of the node.
    pub(crate) fn variable(&self, name: &str) -> Option<String> {
        if name == "STATE_DIRECTORY" {
            return self.words("StateDirectory").next().map(|it| format!("/var/lib/{it}"));
        }
        let files = self.values("EnvironmentFiles").filter_map(|it| it.split(" (").next());
        let files: Vec<_> = files.filter_map(|path| fs::read_to_string(path).ok()).collect();
        let lines = files.iter().flat_map(|it| it.lines().map(str::trim));
        let pairs = self.words("Environment").chain(lines);
        let value = pairs.filter_map(|it| it.strip_prefix(name)?.strip_prefix('=')).last()?;
        Some(value.trim_matches(['"', '\'']).to_owned())
    }

    /// The value of a flag of the node, which has one of these names.
    fn flag(&self, names: &[&str]) -> Option<String> {
        let mut words = self.words("ExecStart").flat_map(|it| it.splitn(2, '='));
        words.find(|word| word.strip_prefix("--").is_some_and(|it| names.contains(&it)))?;
        let value = words.next()?;
        let Some((before, rest)) = value.split_once('$') else { return Some(value.to_owned()) };
        let (name, after) = rest.trim_start_matches('{').split_once('}').unwrap_or((rest, ""));
        Some(format!("{before}{}{after}", self.variable(name)?))
    }

    fn has(&self, name: &str) -> bool {
        !self.property(name).is_empty()
    }

    /// Empty if the unit does not have it.
    fn property(&self, name: &str) -> &str {
        self.values(name).next().unwrap_or_default()
    }

    fn words(&self, name: &str) -> impl Iterator<Item = &str> {
        self.values(name).flat_map(split)
    }

    fn values(&self, name: &str) -> impl Iterator<Item = &str> {
        self.properties.lines().filter_map(move |it| it.strip_prefix(name)?.strip_prefix('='))
    }
}

/// Whether the units of the package look for settings where this file is.
pub(crate) fn is_in_settings_directory(file: &Path) -> bool {
    let directory = Path::new(SETTINGS_DIRECTORY).canonicalize();
    directory.is_ok_and(|it| locate(file).is_some_and(|file| file.parent() == Some(&it)))
}

/// Whether this is where a unit of the package keeps its data.
pub(crate) fn is_state_directory(directory: &Path) -> bool {
    let name = directory.to_str().and_then(|it| it.strip_prefix(MAIN_DIRECTORY));
    name.is_some_and(|it| it.trim_end_matches('/').is_empty() || it.starts_with('-'))
}

/// Whether a node has started in this directory.
pub(crate) fn holds_node(directory: &Path) -> bool {
    directory.join(IDENTITY_FILE).exists()
}

/// The absolute path of a file. It keeps its name if it is a link.
fn locate(file: &Path) -> Option<PathBuf> {
    Some(std::path::absolute(file).ok()?.parent()?.canonicalize().ok()?.join(file.file_name()?))
}

/// The items of a list. Systemd quotes those that contain a space.
fn split(list: &str) -> Vec<&str> {
    let mut items = Vec::new();
    for (position, part) in list.split('"').enumerate() {
        match position % 2 {
            0 => items.extend(part.split_whitespace()),
            _ => items.push(part),
        }
    }
    items
}

/// What a program prints, if it succeeds.
fn output_of(program: &str, arguments: &[&str]) -> Option<String> {
    let mut command = Command::new(program);
    command.args(arguments).stdin(Stdio::null()).stderr(Stdio::null());
    for variable in systemd::VARIABLES {
        command.env_remove(variable);
    }
    let output = command.output().ok().filter(|it| it.status.success())?;
    Some(String::from_utf8_lossy(&output.stdout).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    pub(super) fn unit(properties: &str) -> Unit {
        Unit { name: "warlock@a.service".to_owned(), properties: properties.to_owned() }
    }

    #[test]
    fn the_data_directory_comes_from_the_command_line_or_the_environment() {
        let directory = |flags: &str, rest: &str| {
            let start = format!("ExecStart={{ path=/w ; argv[]=/w --config a {flags} ; pid=0 }}");
            unit(&format!("{start}\nStateDirectory=warlock-a\n{rest}")).data_dir()
        };
        let variables = "Environment=A=/a \"WARLOCK_DATA_DIR=/my data\"";
        assert_eq!(directory("", ""), None);
        assert_eq!(directory("", variables), Some("/my data".into()));
        assert_eq!(directory("--dir=${A}/b", variables), Some("/a/b".into()));
        let of_template = directory("--data_dir ${STATE_DIRECTORY}", variables);
        assert_eq!(of_template, Some("/var/lib/warlock-a".into()));
    }

    #[test]
    fn an_instance_is_in_use_if_it_is_enabled_or_runs() {
        assert!(!unit("UnitFileState=disabled\nActiveState=inactive").is_in_use());
        assert!(unit("UnitFileState=enabled\nActiveState=inactive").is_in_use());
        assert!(unit("UnitFileState=disabled\nActiveState=activating").is_in_use());
    }
}
