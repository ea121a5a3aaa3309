//! The user of a unit: what it may open, and how root becomes it.

use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, chown};
use std::path::Path;
use std::{fs, io, thread};

use rustix::fs::{Access, Gid, Uid};
use rustix::process::geteuid;
use rustix::thread::{set_thread_groups, set_thread_res_gid, set_thread_res_uid};

use super::output_of;

/// A user other than root, with its groups.
#[derive(Clone, Debug)]
pub(crate) struct Account {
    pub(crate) name: String,
    user: u32,
    group: u32,
    groups: Vec<u32>,
}

impl Account {
    /// Asks `id` and `getent`, which know every source of users even if this program is static.
    pub(super) fn find<'a>(
        name: &str,
        group: &str,
        further: impl Iterator<Item = &'a str>,
    ) -> Option<Self> {
        let ids = |flag| -> Option<Vec<u32>> {
            let text = output_of("id", &[flag, "--", name])?;
            text.split_whitespace().map(|it| it.parse().ok()).collect()
        };
        let number =
            |group: &str| output_of("getent", &["group", group])?.split(':').nth(2)?.parse().ok();
        if name.is_empty() {
            return None;
        }
        let user = ids("-u")?.pop().filter(|it| *it != 0)?;
        let mut groups = ids("-G")?;
        let group = number(group).or_else(|| groups.first().copied())?;
        groups.extend(further.filter_map(number).chain([group]));
        Some(Self { name: name.to_owned(), user, group, groups })
    }

    /// Makes root this user for good. It changes only the calling thread and those that it starts
    /// later, so the process must have no other.
    pub(crate) fn assume(&self) -> io::Result<()> {
        let (user, group) = (Uid::from_raw(self.user), Gid::from_raw(self.group));
        set_thread_groups(&Vec::from_iter(self.groups.iter().copied().map(Gid::from_raw)))?;
        set_thread_res_gid(group, group, group)?;
        Ok(set_thread_res_uid(user, user, user)?)
    }

    /// Gives this user a directory that is missing or empty, as `StateDirectory=` does.
    pub(crate) fn provide(&self, directory: &Path) -> io::Result<()> {
        let missing: Vec<_> = directory.ancestors().take_while(|it| !it.exists()).collect();
        for path in missing.into_iter().rev().filter(|it| !it.as_os_str().is_empty()) {
            fs::create_dir(path)?;
            let mode = if path == directory { 0o750 } else { 0o755 };
            fs::set_permissions(path, fs::Permissions::from_mode(mode))?;
        }
        let is_empty = fs::read_dir(directory)?.flatten().all(|it| it.file_name() == "lost+found");
        if is_empty { chown(directory, Some(self.user), Some(self.group)) } else { Ok(()) }
    }

    pub(crate) fn owns(&self, path: &Path) -> bool {
        path.metadata().is_ok_and(|it| it.uid() == self.user)
    }

    /// Whether this user has that access to an existing path.
    pub(crate) fn may(&self, path: &Path, access: Access) -> bool {
        let ask = || rustix::fs::access(path, access).is_ok();
        if geteuid().as_raw() == self.user {
            return ask();
        }
        // Only root can ask the kernel, which also knows access control lists.
        let answer = thread::scope(|it| it.spawn(|| self.assume().map(|()| ask())).join());
        answer.ok().and_then(Result::ok).unwrap_or_else(|| self.has_mode_for(path, access))
    }

    fn has_mode_for(&self, path: &Path, access: Access) -> bool {
        let allows = |path: &Path, access: Access| {
            let Ok(file) = path.metadata() else { return true };
            let of_others = if self.groups.contains(&file.gid()) { 3 } else { 0 };
            let shift = if file.uid() == self.user { 6 } else { of_others };
            (file.mode() >> shift) & access.bits() == access.bits()
        };
        allows(path, access) && path.ancestors().skip(1).all(|it| allows(it, Access::EXEC_OK))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stranger_needs_the_mode_of_the_file_and_of_its_directories() {
        let stranger = Account { name: String::new(), user: 60_123, group: 60_123, groups: vec![] };
        let directory = tempfile::tempdir_in("/tmp").unwrap();
        let key = directory.path().join("key");
        fs::write(&key, "").unwrap();
        for (of_directory, of_key, reads) in
            [(0o755, 0o644, true), (0o755, 0o600, false), (0o700, 0o644, false)]
        {
            fs::set_permissions(&directory, fs::Permissions::from_mode(of_directory)).unwrap();
            fs::set_permissions(&key, fs::Permissions::from_mode(of_key)).unwrap();
            assert_eq!(stranger.has_mode_for(&key, Access::READ_OK), reads);
            assert_eq!(stranger.may(&key, Access::READ_OK), reads);
            assert!(!stranger.may(&key, Access::WRITE_OK));
        }
    }
}
