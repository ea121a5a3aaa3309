//! Tells the mount point of a volume from those that a sandbox adds.
//!
//! Systemd mounts each writable directory of a unit onto itself. Such a mount shows what its parent
//! directory would show there anyway. A volume shows something else.

use std::fs;
use std::os::fd::AsRawFd as _;
use std::path::{Path, PathBuf};

use rustix::fs::{Mode, OFlags};

/// The device of a file system, and a path within it.
type Origin = (String, PathBuf);

/// Whether a volume is mounted at this path, which contains no links.
pub(super) fn is_volume(path: &Path) -> bool {
    let Some((parent, name)) = path.parent().zip(path.file_name()) else { return false };
    let Some((own, (device, above))) = origin(path).zip(origin(parent)) else { return false };
    own != (device, above.join(name))
}

fn origin(directory: &Path) -> Option<Origin> {
    let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
    let handle = rustix::fs::open(directory, flags, Mode::empty()).ok()?;
    let facts = fs::read_to_string(format!("/proc/self/fdinfo/{}", handle.as_raw_fd())).ok()?;
    let mount = facts.lines().find_map(|line| line.strip_prefix("mnt_id:"))?.trim();
    let table = fs::read("/proc/self/mountinfo").ok()?;
    origin_in(&String::from_utf8_lossy(&table), mount, directory)
}

/// `table` has the format of `/proc/self/mountinfo`, and `directory` is on the mount with this id.
fn origin_in(table: &str, mount: &str, directory: &Path) -> Option<Origin> {
    let line = table.lines().find(|line| line.split(' ').next() == Some(mount))?;
    let fields: Vec<_> = line.split(' ').collect();
    let [_, _, device, root, point, ..] = fields[..] else { return None };
    let below = directory.strip_prefix(unescape(point)).ok()?;
    Some((device.to_owned(), unescape(root).join(below)))
}

fn unescape(path: &str) -> PathBuf {
    let escapes = [("\\040", " "), ("\\011", "\t"), ("\\012", "\n"), ("\\134", "\\")];
    escapes.iter().fold(path.to_owned(), |path, (code, plain)| path.replace(code, plain)).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mount_of_a_directory_onto_itself_keeps_its_origin() {
        let table = "1 0 8:1 /@ / ro - btrfs /dev/sda1 rw\n\
                     12 1 8:1 /@/my\\040data /my\\040data rw - btrfs /dev/sda1 rw\n\
                     13 1 8:1 /@/volume /my\\040data rw - btrfs /dev/sda1 rw\n";
        let origin = |mount| origin_in(table, mount, Path::new("/my data")).unwrap();
        assert_eq!(origin("12"), origin("1"));
        assert_eq!(origin("13"), ("8:1".to_owned(), "/@/volume".into()));
    }

    #[test]
    fn only_the_top_of_a_file_system_is_a_volume() {
        assert!(is_volume(Path::new("/proc")));
        assert!(!["/", "/proc/1", "/nonexistent"].iter().any(|it| is_volume(Path::new(it))));
    }
}
