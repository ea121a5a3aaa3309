//! The first run of a node, in the foreground and with settings that are still a draft.
//!
//! This run founds the cluster or gets the admission. Only then does the machine get its settings,
//! so a failure can be undone, and no file ever tells the unit to found a cluster. The draft marks
//! the data directory as that of an unfinished command, which the same command may continue.

use std::fs::{self, File, Metadata, Permissions};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, chown};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};

use warlock_errors::ErrorCode;
use warlock_settings::files::Content;

use super::Enrolment;
use crate::machine::directory::hand_over;
use crate::machine::settings::Written;
use crate::machine::unit::Activity;
use crate::machine::{Machine, create_directories, not_written, warlockd, write_file};
use crate::output::failure::Failure;

const LOG: &str = "log";
const REPORTS: &str = "reports";

/// The command that a draft belongs to.
#[derive(Clone, Copy, Debug)]
pub(super) enum Kind {
    Init,
    Join,
}

/// A first run. When it is dropped, the node stops, and what is not kept is undone.
pub(super) struct Draft<'a> {
    enrolment: &'a Enrolment,
    kind: Kind,
    data_dir: PathBuf,
    node: Option<Child>,
    /// The data directory as this run has found or made it, if it was empty.
    empty: Option<Metadata>,
    created: Vec<PathBuf>,
    /// Whether the machine had no draft before.
    is_first: bool,
    /// Whether the data directory was that of a member before this run.
    had_member: bool,
    /// Whether the unit was stopped for this run.
    has_stopped_unit: bool,
    /// Whether the data directory is needed to continue, so that nothing in it may be undone.
    pub(super) is_kept: bool,
}

impl Kind {
    fn file(self, machine: &Machine) -> PathBuf {
        directory(machine).join(match self {
            Self::Init => "init.toml",
            Self::Join => "join.toml",
        })
    }

    /// The draft that an interrupted command of this kind has left.
    pub(super) fn unfinished(self, machine: &Machine) -> Option<Written> {
        Written::parse(&fs::read_to_string(self.file(machine)).ok()?)
    }
}

impl<'a> Draft<'a> {
    /// Writes the draft, and then prepares its data directory.
    pub(super) fn begin(
        enrolment: &'a Enrolment,
        kind: Kind,
        file: &Written,
    ) -> Result<Self, Failure> {
        let (machine, data_dir) = (&enrolment.machine, &file.settings.data_dir);
        let is_empty = matches!(Content::of(data_dir), Content::Nothing);
        let mut draft = Self {
            enrolment,
            kind,
            data_dir: data_dir.clone(),
            node: None,
            empty: None,
            created: Vec::new(),
            is_first: !directory(machine).exists(),
            had_member: is_member(data_dir),
            has_stopped_unit: false,
            is_kept: false,
        };
        // It waits for a cluster, and has the ports.
        if let Some(unit) = enrolment.unit {
            draft.has_stopped_unit = matches!(unit.activity()?, Activity::Running(_));
            unit.stop()?;
        }
        draft.make_directory().map_err(|it| not_written(&directory(machine), &it))?;
        write_file(&kind.file(machine), &file.text, 0o644)?;
        draft.remove_handed();
        draft.created = create_directories(data_dir)?;
        if is_empty {
            draft.empty = fs::metadata(data_dir).ok();
            let private = Permissions::from_mode(0o750);
            fs::set_permissions(data_dir, private).map_err(|it| not_written(data_dir, &it))?;
        }
        enrolment.account.map_or(Ok(()), |account| hand_over(data_dir, account))?;
        Ok(draft)
    }

    /// Writes a file that only root and the node can read, for this run.
    pub(super) fn hand(&self, name: &str, content: &impl AsRef<[u8]>) -> Result<PathBuf, Failure> {
        let path = self.path(name);
        write_file(&path, content, 0o644).map(|()| path)
    }

    /// Starts the node. `configure` adds what differs from the draft.
    pub(super) fn start(&mut self, configure: impl FnOnce(&mut Command)) -> Result<(), Failure> {
        let create = |name| {
            let path = self.path(name);
            File::create(&path).map_err(|it| not_written(&path, &it))
        };
        let mut command = Command::new(warlockd());
        command.env_clear().envs(std::env::var_os("PATH").map(|it| ("PATH", it)));
        command.arg("--config").arg(self.kind.file(&self.enrolment.machine));
        // The node stops when this process ends, however that happens.
        command.arg("--exit-with-stdin").stdin(Stdio::piped()).process_group(0).current_dir("/");
        command.stdout(create(REPORTS)?).stderr(create(LOG)?);
        if let Some(account) = self.enrolment.account {
            command.uid(account.user).gid(account.group);
        }
        configure(&mut command);
        // As under the unit, only the node can read its files.
        let umask = rustix::process::umask(rustix::fs::Mode::from_raw_mode(0o077));
        let spawned = command.spawn();
        rustix::process::umask(umask);
        self.node = Some(spawned.map_err(|error| {
            let message = format!("cannot run {}: {error}", warlockd().display());
            Failure::new(ErrorCode::Refused, message)
                .advise("Install warlockd beside warlock-admin, where the user warlock can run it.")
        })?);
        Ok(())
    }

    /// Fails with the node's own error if it has exited.
    pub(super) fn check(&mut self) -> Result<(), Failure> {
        let exited = self.node.as_mut().and_then(|it| it.try_wait().ok().flatten());
        let Some(status) = exited else { return Ok(()) };
        let text = self.complaint(status);
        let code = ErrorCode::of_reply(&format!("REFUSED {text}")).unwrap_or(ErrorCode::Refused);
        let why = text.strip_suffix(&format!(" [{code}]")).unwrap_or(&text);
        let failure = Failure::new(code, format!("the node does not start: {why}"));
        Err(match code == ErrorCode::CannotListen {
            true => failure.advise("Choose other ports with --port, --peer-port and --http-port."),
            false => failure,
        })
    }

    /// Waits for a command that ends by itself. Returns its output, or else its error.
    pub(super) async fn finish(&mut self) -> Result<String, String> {
        loop {
            match self.node.as_mut().and_then(|it| it.try_wait().ok().flatten()) {
                Some(status) if status.success() => {
                    return fs::read_to_string(self.path(REPORTS)).map_err(|it| it.to_string());
                }
                Some(status) => return Err(self.complaint(status)),
                None => tokio::time::sleep(super::PAUSE).await,
            }
        }
    }

    fn complaint(&self, status: ExitStatus) -> String {
        let log = fs::read_to_string(self.path(LOG)).unwrap_or_default();
        let lines = Vec::from_iter(log.lines().filter_map(|it| it.strip_prefix("warlockd: ")));
        if lines.is_empty() { status.to_string() } else { lines.join("\n") }
    }

    /// The last whole line that the node has printed.
    pub(super) fn report(&self) -> String {
        let text = fs::read_to_string(self.path(REPORTS)).unwrap_or_default();
        let whole = text.rsplit_once('\n').map_or("", |(whole, _)| whole);
        whole.lines().next_back().unwrap_or_default().to_owned()
    }

    /// Stops the node, and keeps its data for the settings that the machine now has.
    pub(super) fn conclude(mut self) {
        (self.is_kept, self.has_stopped_unit) = (true, false);
        let machine = &self.enrolment.machine;
        drop(self);
        discard(machine);
    }

    fn path(&self, name: &str) -> PathBuf {
        directory(&self.enrolment.machine).join(name)
    }

    fn make_directory(&self) -> std::io::Result<()> {
        let path = directory(&self.enrolment.machine);
        fs::create_dir_all(&path)?;
        fs::set_permissions(&path, Permissions::from_mode(0o750))?;
        chown(&path, None, self.enrolment.account.map(|it| it.group))?;
        File::open(self.enrolment.machine.settings_directory())?.sync_all()
    }

    /// Leaves only the settings of this draft.
    fn remove_handed(&self) {
        let machine = &self.enrolment.machine;
        let files = fs::read_dir(directory(machine)).into_iter().flatten().flatten();
        let handed = files.map(|it| it.path()).filter(|it| *it != self.kind.file(machine));
        handed.for_each(|path| drop(fs::remove_file(path)));
    }

    /// Makes the data directory as empty as it was. A volume that was mounted meanwhile is spared.
    fn empty_again(&self, before: &Metadata) -> std::io::Result<()> {
        let now = fs::metadata(&self.data_dir)?;
        if (now.dev(), now.ino()) != (before.dev(), before.ino()) {
            return Ok(());
        }
        let entries = fs::read_dir(&self.data_dir)?.collect::<Result<Vec<_>, _>>()?;
        let mut paths = Vec::from_iter(entries.iter().map(fs::DirEntry::path));
        let name =
            |path: &PathBuf| path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        paths.retain(|it| !it.ends_with("lost+found") && !warlock_wal::is_set_aside(&name(it)));
        // While the identity is there, the next run knows the directory for that of a node.
        paths.sort_by_key(|it| it.ends_with(warlock_wal::IDENTITY_FILE));
        for path in paths {
            if path.is_dir() { fs::remove_dir_all(path)? } else { fs::remove_file(path)? }
        }
        chown(&self.data_dir, Some(before.uid()), Some(before.gid()))?;
        fs::set_permissions(&self.data_dir, before.permissions())?;
        self.created.iter().try_for_each(fs::remove_dir)
    }
}

impl Drop for Draft<'_> {
    fn drop(&mut self) {
        if let Some(mut node) = self.node.take() {
            // This closes its standard input first.
            let _gone = node.wait();
        }
        let machine = &self.enrolment.machine;
        let is_undone = match &self.empty {
            _ if self.is_kept => false,
            Some(before) => self.empty_again(before).is_ok(),
            None => self.is_first && (self.had_member || !is_member(&self.data_dir)),
        };
        if is_undone {
            discard(machine);
        } else {
            self.remove_handed();
        }
        if let Some(unit) = self.enrolment.unit.filter(|_| self.has_stopped_unit && is_undone) {
            // The failure that has led here is the one to report.
            let _failed = unit.start();
        }
    }
}

fn is_member(data_dir: &Path) -> bool {
    matches!(Content::of(data_dir), Content::Member(_))
}

fn directory(machine: &Machine) -> PathBuf {
    machine.settings_directory().join("unfinished")
}

pub(super) fn discard(machine: &Machine) {
    let _absent = fs::remove_dir_all(directory(machine));
}

/// Whether an unfinished command has worked in `data_dir`.
pub(super) fn names(unfinished: Option<&Written>, data_dir: &Path) -> bool {
    unfinished.is_some_and(|it| it.settings.data_dir == data_dir)
}
