//! The machine on which this program runs, as `init` and `join TOKEN` set it up.

pub(crate) mod address;
pub(crate) mod directory;
mod relocation;
pub(crate) mod root_user;
pub(crate) mod settings;
pub(crate) mod unit;

use std::fs::{self, File, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fmt};

use warlock_errors::ErrorCode;
use warlock_settings::files::{Content, Member};

use self::settings::{Found, Written};
use crate::output::failure::Failure;

/// Names a directory that stands in for `/`. Tests run machines without root and systemd in it.
const STAND_IN: &str = "_WARLOCK_MACHINE";

/// The user as which the unit runs the node.
const NODE_USER: &str = "warlock";

/// Where the files of the machine's node are.
#[derive(Clone, Debug)]
pub struct Machine {
    stand_in: Option<PathBuf>,
}

/// The numbers of a user and its group.
#[derive(Clone, Copy, Debug)]
pub struct Account {
    /// The user id.
    pub user: u32,
    /// The group id.
    pub group: u32,
}

impl Machine {
    /// The machine of this process.
    pub fn this() -> Self {
        Self { stand_in: env::var_os(STAND_IN).filter(|it| !it.is_empty()).map(PathBuf::from) }
    }

    pub(crate) const fn is_real(&self) -> bool {
        self.stand_in.is_none()
    }

    /// The directory of the settings.
    pub fn settings_directory(&self) -> PathBuf {
        self.path("etc/warlock")
    }

    pub(crate) fn settings_file(&self) -> PathBuf {
        self.settings_directory().join("warlock.toml")
    }

    pub(crate) fn default_data_dir(&self) -> PathBuf {
        self.path("var/lib/warlock")
    }

    /// The settings and the identity of the member that `init` or `join` has set up here.
    pub(crate) fn member(&self) -> Option<(Written, Member)> {
        let Ok(Found::Written(file)) = Found::on(self) else { return None };
        let member = Content::of(&file.settings.data_dir).member()?;
        Some((file, member))
    }

    /// The data directory of the member on this machine, or else the default.
    pub fn data_dir(&self) -> PathBuf {
        self.member().map_or_else(|| self.default_data_dir(), |(it, _)| it.settings.data_dir)
    }

    /// The user `warlock`, if the machine has one.
    pub fn node_account(&self) -> Option<Account> {
        let number = |flag| {
            let output = Command::new("id").args([flag, NODE_USER]).output().ok()?;
            String::from_utf8(output.stdout).ok()?.trim().parse().ok()
        };
        self.is_real().then(|| Some(Account { user: number("-u")?, group: number("-g")? }))?
    }

    /// The command that runs the node without systemd.
    pub(crate) fn start_command(&self) -> String {
        let sudo = self.node_account().map(|_| format!("sudo -u {NODE_USER} "));
        let (program, file) = (warlockd(), self.settings_file());
        format!("{}{} --config {}", sudo.unwrap_or_default(), program.display(), file.display())
    }

    pub(crate) fn path(&self, relative: &str) -> PathBuf {
        self.stand_in.as_deref().unwrap_or(Path::new("/")).join(relative)
    }
}

/// The server that was installed beside this program, or else the one on the `PATH`.
pub(crate) fn warlockd() -> PathBuf {
    let beside = env::current_exe().ok().map(|it| it.with_file_name("warlockd"));
    beside.filter(|it| it.is_file()).unwrap_or_else(|| "warlockd".into())
}

/// Replaces a file atomically and durably.
pub fn write_file(path: &Path, content: &impl AsRef<[u8]>, mode: u32) -> Result<(), Failure> {
    let write = || {
        let directory = path.parent().unwrap_or(Path::new("."));
        let mut draft = tempfile::Builder::new().suffix(".tmp").tempfile_in(directory)?;
        draft.write_all(content.as_ref())?;
        draft.as_file().set_permissions(Permissions::from_mode(mode))?;
        draft.as_file().sync_all()?;
        draft.persist(path)?;
        File::open(directory)?.sync_all()
    };
    write().map_err(|error: io::Error| not_written(path, &error))
}

/// Creates a directory and its parents, which everybody may enter whatever the umask is. Returns
/// those that were missing, the innermost first.
pub fn create_directories(path: &Path) -> Result<Vec<PathBuf>, Failure> {
    let missing = path.ancestors().take_while(|it| !it.exists()).map(Path::to_owned);
    let missing = Vec::from_iter(missing);
    for directory in missing.iter().rev() {
        let open = |()| fs::set_permissions(directory, Permissions::from_mode(0o755));
        fs::create_dir(directory).and_then(open).map_err(|it| not_written(directory, &it))?;
    }
    Ok(missing)
}

pub(crate) fn not_written(path: &Path, error: &dyn fmt::Display) -> Failure {
    Failure::new(ErrorCode::FileNotWritable, format!("cannot write {}: {error}", path.display()))
}
