//! The memory limit of this process's control group, in cgroup v1, v2 and hybrid hierarchies.

use std::fs;
use std::path::Path;

/// cgroup v1 shows "no limit" as a number near 2^63, which depends on the page size.
const UNLIMITED: u64 = 1 << 62;

/// A cgroup hierarchy that can limit memory.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Version {
    One,
    Two,
}

/// The lowest memory limit of this process's groups and their ancestors, in bytes. `root` is the
/// root of the file system.
pub(crate) fn memory_limit(root: &Path) -> Option<u64> {
    let groups = fs::read_to_string(root.join("proc/self/cgroup")).ok()?;
    let mountinfo = fs::read_to_string(root.join("proc/self/mountinfo")).unwrap_or_default();
    let usual =
        [(Version::One, "/", "/sys/fs/cgroup/memory"), (Version::Two, "/", "/sys/fs/cgroup")];
    let mounts: Vec<_> = mountinfo.lines().filter_map(mount).chain(usual).collect();
    let mut limits = Vec::new();
    for (version, group) in groups.lines().filter_map(group) {
        for (_, top, mount_point) in mounts.iter().filter(|(mounted, ..)| *mounted == version) {
            // A container sees only the part of the hierarchy below `top`.
            let Ok(below) = Path::new(group).strip_prefix(top) else { continue };
            let mount_point = root.join(mount_point.trim_start_matches('/'));
            limits.extend(below.ancestors().flat_map(|it| read(version, &mount_point.join(it))));
        }
    }
    limits.into_iter().filter(|limit| *limit < UNLIMITED).min()
}

/// Parses a line of `/proc/self/cgroup`: `ID:CONTROLLERS:PATH`.
fn group(line: &str) -> Option<(Version, &str)> {
    let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
    match controllers {
        "" => Some((Version::Two, path)),
        _ => has_memory(controllers).then_some((Version::One, path)),
    }
}

/// Parses a line of `/proc/self/mountinfo` into the version, the mounted group and the mount point.
fn mount(line: &str) -> Option<(Version, &str, &str)> {
    let (place, file_system) = line.split_once(" - ")?;
    let (mut place, mut file_system) = (place.split(' ').skip(3), file_system.split(' '));
    let version = match (file_system.next()?, file_system.nth(1)?) {
        ("cgroup2", _) => Version::Two,
        ("cgroup", options) if has_memory(options) => Version::One,
        _ => return None,
    };
    Some((version, place.next()?, place.next()?))
}

fn has_memory(list: &str) -> bool {
    list.split(',').any(|name| name == "memory")
}

/// The limits that the group in `directory` states.
fn read(version: Version, directory: &Path) -> Vec<u64> {
    let text = |name| fs::read_to_string(directory.join(name)).unwrap_or_default();
    let (own, statistics) = match version {
        Version::One => (text("memory.limit_in_bytes"), text("memory.stat")),
        Version::Two => (text("memory.max"), String::new()),
    };
    // This one includes the ancestors that a container cannot see.
    let inherited = statistics.lines().find_map(|it| it.strip_prefix("hierarchical_memory_limit "));
    [own.trim()].into_iter().chain(inherited).filter_map(|it| it.parse().ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const NONE: &str = "9223372036854771712\n";
    const V1: &str = "sys/fs/cgroup/memory";

    fn limit(groups: &str, mountinfo: &str, files: &[(&str, &str)]) -> Option<u64> {
        memory_limit(file_system(groups, mountinfo, files).path())
    }

    fn file_system(groups: &str, mountinfo: &str, files: &[(&str, &str)]) -> tempfile::TempDir {
        let root = tempfile::tempdir().unwrap();
        let proc = [("proc/self/cgroup", groups), ("proc/self/mountinfo", mountinfo)];
        for (path, text) in files.iter().chain(&proc) {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        root
    }

    #[test]
    fn the_lowest_limit_of_nested_groups_counts() {
        let v1 = |group: &str| format!("{V1}/{group}memory.limit_in_bytes");
        let files = [(&*v1(""), NONE), (&*v1("a/"), "500\n"), (&*v1("a/b/"), "900\n")];
        assert_eq!(limit("5:cpu:/\n4:memory:/a/b\n", "", &files), Some(500));
        assert_eq!(limit("5:cpu:/a\n4:memory:/\n", "", &files), None);
        let files =
            [("sys/fs/cgroup/a/memory.max", "700\n"), ("sys/fs/cgroup/a/b/memory.max", "max")];
        assert_eq!(limit("0::/a/b\n", "", &files), Some(700));
    }

    #[test]
    fn a_container_sees_only_its_part_of_the_hierarchy() {
        let mounts =
            "40 36 0:36 /docker/c /sys/fs/cgroup/memory ro master:9 - cgroup cgroup rw,memory";
        let files = [(&*format!("{V1}/job/memory.limit_in_bytes"), "300\n")];
        assert_eq!(limit("4:memory:/docker/c/job\n", mounts, &files), Some(300));
        let files = [
            (&*format!("{V1}/memory.limit_in_bytes"), NONE),
            (&*format!("{V1}/memory.stat"), "cache 1\nhierarchical_memory_limit 400\n"),
        ];
        assert_eq!(limit("4:memory:/docker/c\n", mounts, &files), Some(400));
    }

    #[test]
    fn hybrid_hierarchies_are_found_where_they_are_mounted() {
        let mounts = "40 36 0:36 / /cgroup/both rw - cgroup cgroup rw,cpu,memory\n\
                      46 36 0:42 / /sys/fs/cgroup/unified rw - cgroup2 cgroup2 rw\n";
        let files = [("cgroup/both/a/memory.limit_in_bytes", "200\n")];
        assert_eq!(limit("4:cpu,memory:/a\n0::/a\n", mounts, &files), Some(200));
        let files = [("sys/fs/cgroup/unified/a/memory.max", "100\n")];
        assert_eq!(limit("1:name=systemd:/a\n0::/a\n", mounts, &files), Some(100));
    }
}
