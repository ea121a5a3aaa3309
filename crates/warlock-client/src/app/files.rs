//! Reads the directory of an app.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::{fs, io};

/// Limit (web): Files of an app. The deployment is refused.
const FILES_MAX: usize = 10_000;
/// Limit (web): Bytes of one file of an app. The deployment is refused.
const FILE_BYTES_MAX: u64 = 8 * 1024 * 1024;
/// Limit (web): Bytes of all files of an app. The deployment is refused.
const BYTES_MAX: usize = 64 * 1024 * 1024;

/// Folders inside each other. A link to a folder above it would never end.
const DEPTH_MAX: usize = 32;

/// The contents of the files of an app, by their paths below its directory.
#[derive(Debug, Default)]
pub struct AppFiles {
    contents: BTreeMap<String, Vec<u8>>,
    bytes: usize,
}

/// Why a directory cannot be an app.
#[derive(Debug, thiserror::Error)]
#[error("{path:?} {reason}")]
pub struct FilesError {
    path: PathBuf,
    reason: String,
}

impl AppFiles {
    /// Reads all files, except for hidden ones and `node_modules`, which nobody means to publish.
    ///
    /// # Errors
    /// There is no `index.html`, a file cannot be read or lies elsewhere, or there is too much.
    pub fn read(directory: &Path) -> Result<Self, FilesError> {
        let root = directory.canonicalize().map_err(|error| unreadable(directory, &error))?;
        if !root.is_dir() {
            return Err(fault(directory, "is a file: name the directory that has index.html"));
        } else if !root.join("index.html").is_file() {
            let reason = "has no index.html: name the directory of the built app, such as dist";
            return Err(fault(directory, reason));
        }
        let mut files = Self::default();
        files.add_folder(&root, &root, "")?;
        Ok(files)
    }

    /// The number of files.
    #[must_use]
    pub fn count(&self) -> usize {
        self.contents.len()
    }

    /// The bytes of all files.
    #[must_use]
    pub const fn bytes(&self) -> usize {
        self.bytes
    }

    /// The paths in sorted order, each with its content.
    pub fn iter(&self) -> impl Iterator<Item = (&String, &Vec<u8>)> {
        self.contents.iter()
    }

    fn add_folder(&mut self, root: &Path, folder: &Path, above: &str) -> Result<(), FilesError> {
        if above.matches('/').count() > DEPTH_MAX {
            return Err(fault(folder, format!("is more than {DEPTH_MAX} folders deep")));
        }
        for entry in fs::read_dir(folder).map_err(|error| unreadable(folder, &error))? {
            let path = entry.map_err(|error| unreadable(folder, &error))?.path();
            let name = path.file_name().and_then(|name| name.to_str());
            let name = name.ok_or_else(|| fault(&path, "is not named in UTF-8: rename it"))?;
            if name == "node_modules" || (name.starts_with('.') && name != ".well-known") {
                continue;
            }
            let real = path.canonicalize().map_err(|error| unreadable(&path, &error))?;
            if !real.starts_with(root) {
                return Err(fault(
                    &path,
                    "links out of the app: copy the file, or remove the link",
                ));
            } else if real.is_dir() {
                self.add_folder(root, &path, &format!("{above}{name}/"))?;
            } else if real.is_file() {
                self.add_file(&path, format!("{above}{name}"))?;
            }
        }
        Ok(())
    }

    fn add_file(&mut self, path: &Path, name: String) -> Result<(), FilesError> {
        if path.metadata().is_ok_and(|it| it.len() > FILE_BYTES_MAX) {
            return Err(fault(path, "has more than 8 MiB, the limit for a file of an app"));
        }
        let content = fs::read(path).map_err(|error| unreadable(path, &error))?;
        self.bytes += content.len();
        self.contents.insert(name, content);
        if self.bytes > BYTES_MAX || self.count() > FILES_MAX {
            return Err(fault(path, format!("takes the app beyond 64 MiB or {FILES_MAX} files")));
        }
        Ok(())
    }
}

fn fault(path: &Path, reason: impl Into<String>) -> FilesError {
    FilesError { path: path.to_owned(), reason: reason.into() }
}

fn unreadable(path: &Path, error: &io::Error) -> FilesError {
    fault(path, format!("cannot be read: {error}"))
}
