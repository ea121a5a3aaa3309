//! Finds all files that hold the data of a Redis, from any one of them or from their directory.

use std::fs::{self, File};
use std::io::BufReader;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use warlock_rdb::{Error, read_file};
use warlock_settings::files::has_redis_head;

use super::manifest::Manifest;
use super::packing::{Content, or_gz, without_gz};
use super::unreadable;
use crate::import::unfit;
use crate::output::failure::Failure;

/// The files to read.
pub(super) struct Located {
    /// The only file, or the manifest.
    pub(super) name: PathBuf,
    pub(super) parts: Vec<PathBuf>,
    pub(super) has_manifest: bool,
    pub(super) warnings: Vec<String>,
    /// An AOF beside the file that was named, which Redis has written to since.
    pub(super) newer: Option<PathBuf>,
}

pub(super) fn locate(path: &Path) -> Result<Located, Failure> {
    let mut located = if path.is_dir() { in_directory(path)? } else { from_file(path)? };
    // The state of a node of a Redis Cluster is in its data directory.
    let data = located.name.ancestors().nth(if located.has_manifest { 2 } else { 1 });
    if data.is_some_and(|data| data.join("nodes.conf").is_file()) {
        let text = "these are the files of one shard: import each other one too, with --replace";
        located.warnings.push(text.to_owned());
    }
    Ok(located)
}

/// The failure for a part of an AOF whose other parts cannot be found.
pub(super) fn only_a_part(path: &Path) -> Failure {
    let name = if path == Path::new("-") { Path::new("the standard input") } else { path };
    unfit(
        format!("{} is only a part of an AOF, and the others cannot be found", name.display()),
        "Name the directory with the base, the incr files and the manifest (appendonlydir).",
    )
}

fn from_file(path: &Path) -> Result<Located, Failure> {
    if is_manifest(path) {
        return Located::of(path);
    }
    let real = fs::canonicalize(path).map_err(|error| unreadable(path, &error))?;
    for part in [path, &real] {
        let names_it = |manifest: &PathBuf| {
            let Manifest { parts, history } = Manifest::read(manifest).unwrap_or_default();
            parts.iter().chain(&history).any(|it| it.file_name() == without_gz(part).file_name())
        };
        if let Some(manifest) = manifests(directory_of(part)).into_iter().find(names_it) {
            return Located::of(&manifest);
        }
    }
    if is_part(path) || is_part(&real) {
        return Err(only_a_part(path));
    }
    let mut located = Located::of(path)?;
    let data = directory_of(&real);
    let mut logs = manifests(&data.join("appendonlydir"));
    logs.push(data.join("appendonly.aof"));
    let is_newer =
        |log: &PathBuf| Located::of(log).is_ok_and(|it| it.written() > located.written());
    located.newer = logs.into_iter().find(is_newer);
    Ok(located)
}

/// Takes the directory of an AOF, or the data directory of a Redis.
fn in_directory(directory: &Path) -> Result<Located, Failure> {
    fs::read_dir(directory).map_err(|error| unreadable(directory, &error))?;
    let (entries, mut logs) = (entries(directory), manifests(directory));
    let whole = |extension| {
        let files = entries.iter().filter(|it| has_extension(it, extension));
        files.filter(|file| file.is_file() && !is_part(file)).cloned().collect::<Vec<_>>()
    };
    if logs.is_empty() {
        logs.extend(entries.iter().flat_map(|entry| manifests(entry)).chain(whole("aof")));
    }
    // The RDB file alone may be much older than an AOF that cannot be read.
    let standard = directory.join("appendonlydir");
    if logs.is_empty() && standard.is_dir() {
        return in_directory(&standard);
    }
    // Compressed files beside others are earlier backups.
    let mut snapshots = whole("rdb");
    let is_plain = |file: &PathBuf| without_gz(file) == *file || is_manifest(file);
    if logs.iter().chain(&snapshots).any(is_plain) {
        logs.retain(is_plain);
        snapshots.retain(is_plain);
    }
    snapshots.extend(newer_under_other_names(&entries, &[&logs[..], &snapshots].concat()));
    match (&logs[..], &snapshots[..]) {
        ([only], []) | ([], [only]) => Located::of(only),
        ([log], [snapshot]) => Ok(later(Located::of(log)?, Located::of(snapshot)?)),
        ([], []) => Err(unfit(
            format!("{} has no RDB file, whole AOF or manifest of one", directory.display()),
            "Name the data directory of a Redis, which `CONFIG GET dir` shows.",
        )),
        (logs, snapshots) => {
            let names: Vec<_> =
                logs.iter().chain(snapshots).map(|it| it.to_string_lossy()).collect();
            let message = format!("there are several sources: {}", names.join(", "));
            Err(unfit(message, "Name the one to import."))
        }
    }
}

/// The files of Redis that have no usual extension, and were written after all `known` sources.
/// `dbfilename` may have changed, which leaves an outdated `dump.rdb` behind.
fn newer_under_other_names(entries: &[PathBuf], known: &[PathBuf]) -> Vec<PathBuf> {
    let written = |path: &PathBuf| Located::of(path).ok().and_then(|it| it.written());
    let newest = known.iter().filter_map(written).max();
    let is_usual = |file: &PathBuf| ["rdb", "aof"].iter().any(|it| has_extension(file, it));
    let others = entries.iter().filter(|it| it.is_file() && !is_usual(it) && has_redis_head(it));
    others.filter(|it| written(it) > newest).cloned().collect()
}

/// The AOF, unless the snapshot began after its last write: `appendonly` may be off by now.
fn later(log: Located, snapshot: Located) -> Located {
    let began = || {
        let mut input = BufReader::new(
            Content::open(&snapshot.name, File::open(&snapshot.name).ok()?).ok()?.into_reader(),
        );
        let seconds = read_file::<Error>(&mut input, &mut |_| Ok(())).ok()?.written_s?;
        SystemTime::UNIX_EPOCH.checked_add(Duration::from_secs(seconds))
    };
    let is_stale = snapshot.written() > log.written() && began() > log.written();
    let (mut taken, left) = if is_stale { (snapshot, log) } else { (log, snapshot) };
    let (name, other) = (taken.name.display(), left.name.display());
    taken.warnings.push(format!("{name} is read, as {other} is not more recent"));
    taken
}

impl Located {
    /// The parts that a manifest names, or any other file alone.
    fn of(path: &Path) -> Result<Self, Failure> {
        let has_manifest = is_manifest(path);
        let parts = if has_manifest { current_parts(path)? } else { vec![path.to_owned()] };
        Ok(Self { name: path.to_owned(), parts, has_manifest, warnings: Vec::new(), newer: None })
    }

    /// The time of the last write.
    fn written(&self) -> Option<SystemTime> {
        let files = self.parts.iter().filter_map(|part| fs::metadata(part).ok());
        files.filter(|file| file.len() > 0).filter_map(|file| file.modified().ok()).max()
    }
}

/// Refuses a manifest that is older than the files beside it, as in a copy made during a rewrite.
fn current_parts(manifest: &Path) -> Result<Vec<PathBuf>, Failure> {
    let parts = Manifest::read(manifest)?.parts;
    let plain = without_gz(manifest);
    let stem = plain.file_stem().unwrap_or_default().to_string_lossy();
    let number = |path: &PathBuf| {
        let path = without_gz(path);
        let rest = path.file_name()?.to_str()?.strip_prefix(&*stem)?.strip_prefix('.')?;
        rest.strip_suffix(".incr.aof")?.parse::<u64>().ok()
    };
    let last = parts.iter().filter_map(number).max();
    let is_later =
        |it: &PathBuf| number(it) > last && fs::metadata(it).is_ok_and(|it| it.len() > 0);
    match entries(directory_of(manifest)).into_iter().find(is_later) {
        Some(later) => Err(unfit(
            format!("{} has later writes, and the manifest does not name it", later.display()),
            "Copy the whole directory of the AOF again, while Redis does not rewrite it.",
        )),
        None => Ok(parts.into_iter().map(or_gz).collect()),
    }
}

fn manifests(directory: &Path) -> Vec<PathBuf> {
    entries(directory).into_iter().filter(|entry| is_manifest(entry)).collect()
}

/// What a directory holds, without the files that Redis has not finished.
fn entries(directory: &Path) -> Vec<PathBuf> {
    let all = fs::read_dir(directory).into_iter().flatten().flatten();
    let finished = all.filter(|entry| !entry.file_name().to_string_lossy().starts_with("temp-"));
    let mut paths: Vec<_> = finished.map(|entry| entry.path()).collect();
    paths.sort();
    paths
}

fn directory_of(file: &Path) -> &Path {
    file.parent().filter(|parent| *parent != Path::new("")).unwrap_or(Path::new("."))
}

fn is_manifest(path: &Path) -> bool {
    has_extension(path, "manifest")
}

fn has_extension(path: &Path, extension: &str) -> bool {
    without_gz(path).extension().is_some_and(|it| it == extension)
}

/// Whether it has the name that Redis gives to a part, such as `appendonly.aof.1.base.rdb`.
fn is_part(path: &Path) -> bool {
    let path = without_gz(path);
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let stem =
        [".base.rdb", ".base.aof", ".incr.aof"].iter().find_map(|end| name.strip_suffix(end));
    stem.and_then(|stem| stem.rsplit_once('.')).is_some_and(|(_, it)| it.parse::<u64>().is_ok())
}
