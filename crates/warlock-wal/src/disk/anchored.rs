//! Paths that keep leading into a directory, whatever is mounted over it or takes its name.

use std::fs::{self, File, Metadata};
use std::io::{self, ErrorKind};
use std::ops::Deref;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::{Display, Path, PathBuf};
use std::sync::Arc;

use rustix::fs::OFlags;

/// An open directory, or a path below it.
///
/// As a [`Path`] it begins with `/proc/self/fd/N`. That has the effect of `openat`, also for a
/// library that takes only paths. Such a `Path` must not be canonicalized, nor outlive the last
/// `AnchoredPath` of its directory.
#[derive(Clone, Debug)]
pub struct AnchoredPath {
    route: PathBuf,
    name: PathBuf,
    anchor: Option<Arc<Anchor>>,
}

#[derive(Debug)]
struct Anchor {
    handle: File,
    opened_as: AnchoredPath,
}

/// What has become of the path by which a directory was opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Displaced {
    /// It names something else.
    #[error("its path now names another directory than the one that was opened")]
    Replaced,
    /// It names nothing.
    #[error("it was moved, removed or hidden by a mount while it was in use")]
    Gone,
}

impl AnchoredPath {
    /// Opens the directory at `path`.
    pub fn open(path: &Path) -> io::Result<Self> {
        Self::plain(path).anchor()
    }

    /// A path that is resolved by its name at each use.
    #[must_use]
    pub fn plain(path: &Path) -> Self {
        Self { route: path.to_owned(), name: path.to_owned(), anchor: None }
    }

    /// Opens the directory at this path, which may be a mount point or a link itself.
    pub fn anchor(&self) -> io::Result<Self> {
        let flags = OFlags::DIRECTORY.bits().cast_signed();
        let handle = File::options().read(true).custom_flags(flags).open(self)?;
        let route = PathBuf::from(format!("/proc/self/fd/{}", handle.as_raw_fd()));
        let route = if route.is_dir() { route } else { self.route.clone() };
        let anchor = Some(Arc::new(Anchor { handle, opened_as: self.clone() }));
        Ok(Self { route, name: self.name.clone(), anchor })
    }

    /// The path of `name` below this one.
    #[must_use]
    pub fn join(&self, name: impl AsRef<Path>) -> Self {
        let anchor = self.anchor.clone();
        Self { route: self.route.join(&name), name: self.name.join(name), anchor }
    }

    /// Anchors `path` here if it begins with the name of this one.
    #[must_use]
    pub fn adopt(&self, path: &Path) -> Self {
        path.strip_prefix(&self.name).map_or_else(|_| Self::plain(path), |rest| self.join(rest))
    }

    /// The path as the operator knows it.
    #[must_use]
    pub fn display(&self) -> Display<'_> {
        self.name.display()
    }

    /// Whether it is resolved by its name, as all are where `/proc` is not mounted.
    #[must_use]
    pub fn is_plain(&self) -> bool {
        self.route == self.name
    }

    /// Fails if the path by which the directory was opened is known not to name it any more.
    pub fn check(&self) -> Result<(), Displaced> {
        let Some(anchor) = &self.anchor else { return Ok(()) };
        let id = |it: Metadata| (it.dev(), it.ino());
        let named = fs::metadata(&anchor.opened_as).map(id).map_err(|error| error.kind());
        match (named, anchor.handle.metadata().map(id)) {
            (Ok(named), Ok(own)) if named != own => Err(Displaced::Replaced),
            (Err(ErrorKind::NotFound | ErrorKind::NotADirectory), _) => Err(Displaced::Gone),
            _ => Ok(()),
        }
    }
}

impl Deref for AnchoredPath {
    type Target = Path;

    fn deref(&self) -> &Path {
        &self.route
    }
}

impl AsRef<Path> for AnchoredPath {
    fn as_ref(&self) -> &Path {
        &self.route
    }
}
