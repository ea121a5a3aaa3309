//! The files of a Redis as a source: an RDB file, or all parts of an append-only file (AOF).
//!
//! Each file may hold RDB data and then commands. `locate` decides which files make up the data.
//! They are read twice: nothing of a damaged source is to get into the cluster.

pub(crate) mod backup;
mod locate;
mod manifest;
pub(super) mod packing;

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, IsTerminal, Read, Seek, SeekFrom};
use std::ops::Range;
use std::path::{Path, PathBuf};

use warlock_node::{Export, ExportOptions};
use warlock_rdb::{Error, FileInfo, Visitor, read_file};
use warlock_wal::is_backup;

use self::backup::Converted;
use self::locate::{Located, locate};
use self::packing::{Content, is_commands, is_rdb};
use super::follow::read::{Unit, read_unit};
use super::follow::sweeps;
use super::limits::READ_LENGTH;
use super::report::Reason;
use super::{read_failed, unfit};
use crate::output::failure::Failure;

/// Hexadecimal digits in the mark that ends a diskless transfer.
const MARK_LENGTH: u64 = 40;

/// Open files, so that a Redis which rewrites its AOF meanwhile takes none away.
pub(super) struct Files {
    /// The file or the manifest.
    pub(super) name: String,
    /// Whether a manifest vouches that these are all parts.
    has_manifest: bool,
    parts: Vec<Part>,
    pub(super) warnings: Vec<String>,
    /// What the import will lack, with the name of a file.
    pub(super) gaps: Vec<(Reason, String)>,
}

struct Part {
    path: PathBuf,
    file: File,
    /// Where its whole commands are, once it is checked. RDB data is before them.
    commands: Range<u64>,
}

/// What the files hold.
#[derive(Debug, Default)]
pub(super) struct Contents {
    /// None without RDB data.
    pub(super) copy: Option<FileInfo>,
    pub(super) has_commands: bool,
    /// Whether a command affects all keys of a database.
    pub(super) sweeps: bool,
}

impl Files {
    /// Opens what belongs to a file or a directory; `-` is the standard input.
    pub(super) fn open(source: &str) -> Result<Self, Failure> {
        if is_standard_input(source) {
            // A file that the shell has opened is found again, with the other parts beside it.
            let path = fs::canonicalize("/dev/stdin").ok();
            return match path.filter(|path| path.is_file() && File::open(path).is_ok()) {
                Some(path) => Self::named(&path),
                None if io::stdin().is_terminal() => Err(unfit(
                    "the standard input is a terminal".to_owned(),
                    "Name a file, or pipe an RDB file into the import.",
                )),
                None => Self::piped(source, &mut io::stdin().lock()),
            };
        }
        let path = Path::new(source);
        let found = fs::metadata(path).map_err(|error| unreadable(path, &error))?;
        if found.is_dir() || found.is_file() {
            return Self::named(path);
        }
        Self::piped(source, &mut File::open(path).map_err(|error| unreadable(path, &error))?)
    }

    fn named(path: &Path) -> Result<Self, Failure> {
        let file = File::open(path).ok().filter(|_| path.is_file());
        let content = file.and_then(|file| Content::open(path, file).ok());
        match content.filter(|it| is_backup(&it.head)) {
            Some(content) => Self::of_backup(path, content),
            None => Self::at(locate(path)?),
        }
    }

    /// The keys of a backup. What else it has is reported as left out.
    fn of_backup(path: &Path, content: Content<'_>) -> Result<Self, Failure> {
        let options = ExportOptions { is_for_undo: false, ..ExportOptions::UNDO };
        let Converted { file, export: Export { exported, .. } } =
            Converted::of(content, path, options)?;
        let (name, losses) = (path.display().to_string(), exported.losses());
        let losses = losses.iter().map(|it| it.text.split(':').next().unwrap_or_default());
        let warnings = losses.map(|it| format!("only a restore brings back the backup's {it}"));
        let gaps = [
            exported.lacks_keys().then_some(Reason::OnlyRestored),
            exported.has_import_marker.then_some(Reason::UnfinishedImport),
        ];
        let gaps = gaps.into_iter().flatten().map(|reason| (reason, name.clone())).collect();
        let parts = vec![Part { path: path.into(), file, commands: 0..0 }];
        Ok(Self { name, has_manifest: false, parts, warnings: warnings.collect(), gaps })
    }

    fn at(
        Located { name, parts, has_manifest, warnings, newer }: Located,
    ) -> Result<Self, Failure> {
        let open = |path: PathBuf| match File::open(&path) {
            Ok(file) => Ok(Part { path, file, commands: 0..0 }),
            Err(error) if has_manifest => Err(unreadable(&path, &error)
                .advise("The manifest names this file. Copy the whole directory of the AOF.")),
            Err(error) => Err(unreadable(&path, &error)),
        };
        let parts = parts.into_iter().map(open).collect::<Result<Vec<_>, _>>()?;
        let parts = parts.into_iter().map(Part::unpacked).collect::<Result<_, _>>()?;
        let gaps = newer.map(|log| (Reason::NewerLog, log.display().to_string()));
        let (name, gaps) = (name.display().to_string(), gaps.into_iter().collect());
        Ok(Self { name, has_manifest, parts, warnings, gaps })
    }

    /// Keeps what can be read only once in a temporary file.
    fn piped(name: &str, input: &mut impl Read) -> Result<Self, Failure> {
        let shown = if name == "-" { "the standard input" } else { name };
        let content = Content::open(Path::new(shown), input)?;
        if content.head.is_empty() {
            let next = "Look for an error of the command that writes into it.";
            return Err(unfit("the pipe is empty".to_owned(), next));
        }
        if is_backup(&content.head) {
            return Self::of_backup(Path::new(shown), content);
        }
        if is_commands(&content.head) {
            return Err(unfit(
                "the pipe brings no RDB data, and commands may be only a part of an AOF".to_owned(),
                "Name the directory of the AOF. If this is all of it, save it as a file first.",
            ));
        }
        if !is_rdb(&content.head) {
            return Err(Error::NotRdb.into());
        }
        let file = content.keep()?;
        let parts = vec![Part { path: name.into(), file, commands: 0..0 }];
        let (warnings, gaps) = Default::default();
        Ok(Self { name: name.to_owned(), has_manifest: false, parts, warnings, gaps })
    }

    /// Reads everything once, and refuses what is damaged or is only a part.
    pub(super) fn check(&mut self) -> Result<Contents, Failure> {
        let (mut contents, count) = (Contents::default(), self.parts.len());
        for (index, part) in self.parts.iter_mut().enumerate() {
            let name = part.path.display().to_string();
            let named = |it: Failure| Failure { message: format!("{name}: {}", it.message), ..it };
            if part.check(index == 0, &mut contents).map_err(named)? {
                continue;
            }
            if index + 1 < count {
                return Err(unfit(
                    format!("{name} ends too early, and is not the last part of the AOF"),
                    "Copy the whole directory of the AOF again.",
                ));
            }
            self.gaps.push((Reason::Truncated, name));
        }
        match &contents.copy {
            _ if self.has_manifest || contents.has_commands => Ok(contents),
            Some(info) if info.is_aof_base => Err(locate::only_a_part(Path::new(&self.name))),
            Some(_) => Ok(contents),
            None => Err(unfit(
                format!("{} holds neither RDB data nor commands", self.name),
                "Name the dump.rdb, the AOF or the data directory of a Redis.",
            )),
        }
    }

    /// Decodes the RDB data, if there is any.
    pub(super) fn read_copy(&self, visitor: &mut Visitor<'_, Failure>) -> Result<(), Failure> {
        for part in self.parts.iter().filter(|part| part.commands.start > 0) {
            read_file(&mut part.input(0..part.commands.start)?, visitor)?;
        }
        Ok(())
    }

    /// Passes each command or transaction to `each`, with the database that it may change.
    pub(super) fn read_commands(
        &self,
        mut each: impl FnMut(&mut u64, Unit) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        for part in &self.parts {
            let mut input = part.input(part.commands.clone())?;
            let (mut database, mut offset) = (0, part.commands.start);
            while offset < part.commands.end {
                let unit = read_unit(&mut input, &mut offset).map_err(|it| read_failed(&it))?;
                each(&mut database, unit)?;
            }
        }
        Ok(())
    }
}

impl Part {
    /// Replaces a file that gzip has compressed by a temporary one with its content.
    fn unpacked(self) -> Result<Self, Failure> {
        let content = Content::open(&self.path, &self.file)?;
        let kept = Some(content).filter(Content::is_gzip).map(Content::keep).transpose()?;
        Ok(Self { file: kept.unwrap_or(self.file), ..self })
    }

    /// Adds what it holds to `contents`. Says whether its last command is whole.
    fn check(&mut self, is_first: bool, contents: &mut Contents) -> Result<bool, Failure> {
        let failed = |error| read_failed(&error);
        let length = self.file.metadata().map_err(failed)?.len();
        let mut input = self.input(0..length)?;
        let head = input.fill_buf().map_err(failed)?;
        if is_first && !head.is_empty() && !is_commands(head) {
            if !is_rdb(head) {
                return Err(Error::NotRdb.into());
            }
            contents.copy = Some(read_file::<Failure>(&mut input, &mut |_| Ok(()))?);
        }
        let start = length - input.get_ref().limit() - input.buffer().len() as u64;
        if start > 0 && length - start == MARK_LENGTH && self.is_mark(start..length)? {
            self.commands = start..start;
            return Ok(true);
        }
        let mut input = self.input(start..length)?;
        let (mut end, mut offset) = (start, start);
        while end < length {
            match read_unit(&mut input, &mut offset) {
                Ok(unit) => {
                    contents.has_commands |= !unit.is_empty();
                    contents.sweeps |= unit.iter().any(|words| sweeps(&words[0]));
                    end = offset;
                }
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => break,
                Err(error) => {
                    let next = "Copy the file again, or repair a copy with redis-check-aof --fix.";
                    return Err(unfit(format!("after byte {end}: {error}"), next));
                }
            }
        }
        self.commands = start..end;
        Ok(end == length)
    }

    /// Whether these bytes are the mark that ends a diskless transfer. `redis-cli --rdb` cannot
    /// take it back from a pipe.
    fn is_mark(&self, bytes: Range<u64>) -> Result<bool, Failure> {
        let mut mark = Vec::new();
        self.input(bytes)?.read_to_end(&mut mark).map_err(|error| read_failed(&error))?;
        Ok(mark.iter().all(u8::is_ascii_hexdigit))
    }

    fn input(&self, bytes: Range<u64>) -> Result<BufReader<io::Take<&File>>, Failure> {
        let mut file = &self.file;
        file.seek(SeekFrom::Start(bytes.start)).map_err(|error| read_failed(&error))?;
        Ok(BufReader::with_capacity(READ_LENGTH, file.take(bytes.end - bytes.start)))
    }
}

/// Whether `source` is `-`, or another name of the standard input.
pub(super) fn is_standard_input(source: &str) -> bool {
    matches!(source, "-" | "/dev/stdin" | "/dev/fd/0" | "/proc/self/fd/0")
}

fn unreadable(path: &Path, error: &io::Error) -> Failure {
    // A path with an at sign may be a URL without its scheme, and contain a password.
    let path = path.to_string_lossy();
    unfit(
        format!("cannot read {}: {error}", path.rsplit('@').next().unwrap_or(&path)),
        "Name an RDB file, an AOF, their directory, or a server as redis://HOST:PORT.",
    )
}

#[cfg(test)]
mod tests;
