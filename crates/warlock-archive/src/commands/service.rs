//! The service `warlock-archive` of this machine, and the file with its variables.

use std::ffi::OsStr;
use std::os::unix::fs::lchown;
use std::path::{self, Path, PathBuf};
use std::time::{Duration, Instant};
use std::{env, fs, io};

use rustix::fs::{Access, access};
use tokio::time::sleep;
use warlock_admin::shared::{
    Account, Activity, Failure, Machine, Output, Unit, create_directories, unwritten, write_file,
};
use warlock_errors::ErrorCode;

use crate::archiver::{ARCHIVING, FAILING, STANDING_BY};
use crate::cli::Run;
use crate::format::description::DESCRIPTION_NAME;
use crate::format::keys::Sealing;
use crate::store::location::Location;

const UNIT: &str = "warlock-archive.service";
const VARIABLES_FILE: &str = "archive.env";
const DROP_IN: (&str, &str) =
    ("warlock-archive-folder.conf", "warlock-archive setup, for the folder of the archive");

/// How long the service may fail before `setup` gives up, and the pause between two checks of its
/// status.
const FAILING_MAX: Duration = Duration::from_secs(15);
const LOOK_PAUSE: Duration = Duration::from_millis(100);

/// The unit's sandbox hides these directories.
const HIDDEN: [&str; 5] = ["/home", "/root", "/run/user", "/tmp", "/var/tmp"];

/// A service that is about to be set up.
#[derive(Debug)]
pub(super) struct Service {
    machine: Machine,
    unit: Option<Unit>,
    /// The content of the file of variables.
    variables: String,
    folder: Option<PathBuf>,
}

impl Service {
    /// Checks that the service can be set up, and changes nothing.
    pub(super) fn prepare(run: &Run, store: &Location, sealing: &Sealing) -> Result<Self, Failure> {
        let machine = Machine::this();
        let (unit, directory) = (Unit::named(UNIT, &machine)?, machine.settings_directory());
        let existing = directory.ancestors().find(|it| it.exists()).unwrap_or(&directory);
        access(existing, Access::WRITE_OK).map_err(|it| {
            unwritten(&directory, &it.into()).advise("Run this command with sudo.")
        })?;
        let folder = store.directory().map(Path::to_owned);
        let is_hidden = |path: &&PathBuf| HIDDEN.iter().any(|it| path.starts_with(it));
        if let Some(path) = folder.as_ref().filter(is_hidden).filter(|_| unit.is_some()) {
            let message = format!("the sandbox of the service hides {}", path.display());
            return Err(Failure::new(ErrorCode::InvalidUsage, message)
                .advise("Name a folder on another machine's volume, such as one under /mnt."));
        }
        Ok(Self { machine, unit, variables: variables(run, store, sealing)?, folder })
    }

    pub(super) fn variables_file(&self) -> PathBuf {
        self.machine.settings_directory().join(VARIABLES_FILE)
    }

    /// Saves the variables, and waits until the service works. Returns false without a unit.
    pub(super) async fn start(self, output: Output) -> Result<bool, Failure> {
        create_directories(&self.machine.settings_directory())?;
        write_file(&self.variables_file(), &self.variables, 0o600)?;
        let Some(unit) = self.unit else { return Ok(false) };
        if let Some((folder, account)) = self.folder.as_ref().zip(self.machine.node_account()) {
            give_away(folder, account).map_err(|error| unwritten(folder, &error))?;
        }
        unit.set_writable(DROP_IN, self.folder.as_deref())?;
        unit.stop()?;
        unit.enable()?;
        await_work(unit, output).await.map(|()| true)
    }
}

async fn await_work(unit: Unit, output: Output) -> Result<(), Failure> {
    let (mut well_at, mut shown) = (Instant::now(), String::new());
    loop {
        let problem = match unit.activity()? {
            Activity::Running(text)
                if text.starts_with(ARCHIVING) || text.starts_with(STANDING_BY) =>
            {
                return Ok(());
            }
            Activity::Running(text) if !text.starts_with(FAILING) => {
                if text != shown {
                    output.progress(&text);
                }
                (well_at, shown) = (Instant::now(), text);
                None
            }
            Activity::Running(text) => (well_at.elapsed() > FAILING_MAX).then_some(text),
            Activity::Ended(status, text) => Some(format!("it has exited with {status}: {text}")),
        };
        if let Some(problem) = problem {
            let message = format!("the archive is set up, but {UNIT} does not work: {problem}");
            return Err(Failure::new(ErrorCode::Refused, message).advise(
                "Read `journalctl -u warlock-archive`, and run this command again. The service \
                 runs as the user warlock, and cannot read files in home directories.",
            ));
        }
        sleep(LOOK_PAUSE).await;
    }
}

/// Lets the service write to its folder, and read the description.
fn give_away(folder: &Path, Account { user, group }: Account) -> io::Result<()> {
    let paths = [fs::canonicalize(folder)?, folder.join(DESCRIPTION_NAME)];
    paths.iter().try_for_each(|path| lchown(path, Some(user), Some(group)))
}

/// The arguments and the variables of the store, as systemd reads them.
fn variables(run: &Run, store: &Location, sealing: &Sealing) -> Result<String, Failure> {
    let of_store = store.variables();
    if of_store.iter().any(|(name, _)| name == "AWS_SESSION_TOKEN") {
        let message =
            "AWS_SESSION_TOKEN is set, so these credentials expire, and the archive with them";
        return Err(Failure::new(ErrorCode::InvalidUsage, message)
            .advise("Use a lasting access key, or set none and give the machine a role."));
    }
    let text = |value: &OsStr| value.to_string_lossy().into_owned();
    let file = |path: &OsStr| text(path::absolute(path).unwrap_or_default().as_os_str());
    let given = |name| env::var_os(name).filter(|value| !value.is_empty());
    let credentials = run.cluster.credentials.clone().or_else(|| given("WARLOCK_CREDENTIALS"));
    let own = [
        ("WARLOCK_ARCHIVE_STORE", Some(store.to_string())),
        ("WARLOCK_ARCHIVE_ENCRYPT_TO", sealing.recipient().map(str::to_owned)),
        ("WARLOCK_ARCHIVE_PLAIN", run.plain.then(|| "true".to_owned())),
        ("WARLOCK_ARCHIVE_INTERVAL", Some(with_unit(run.interval))),
        ("WARLOCK_ARCHIVE_KEEP", Some(with_unit(run.keep))),
        ("WARLOCK_ARCHIVE_DATA_DIR", run.data_dir.as_ref().map(|it| file(it.as_os_str()))),
        ("WARLOCK_ARCHIVE_TLS_CA", run.cluster.tls_ca.as_deref().map(file)),
        (
            "WARLOCK_ADDR",
            run.cluster.addr.clone().or_else(|| given("WARLOCK_ADDR")).map(|it| text(&it)),
        ),
        ("WARLOCK_CREDENTIALS", credentials.as_deref().map(file)),
        ("WARLOCK_PASSWORD", given("WARLOCK_PASSWORD").map(|it| text(&it))),
    ];
    let own = own.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?)));
    let lines = own.chain(of_store).map(|(name, value)| format!("{name}={}\n", quoted(&value)));
    Ok(format!(
        "# Written by warlock-archive setup. After an edit, restart {UNIT}.\n{}",
        String::from_iter(lines)
    ))
}

/// A time in the largest unit that loses nothing.
pub(super) fn with_unit(time: Duration) -> String {
    let units = [(86_400_000, "d"), (3_600_000, "h"), (60_000, "m"), (1000, "s"), (1, "ms")];
    let millis = time.as_millis();
    let (size, unit) =
        units.into_iter().find(|(size, _)| millis.is_multiple_of(*size)).unwrap_or((1, "ms"));
    format!("{}{unit}", millis / size)
}

/// A value that systemd and a shell both read as it is.
fn quoted(value: &str) -> String {
    let escape =
        |it: char| ['"', '\\', '$', '`'].contains(&it).then_some('\\').into_iter().chain([it]);
    format!("\"{}\"", String::from_iter(value.chars().flat_map(escape)))
}
