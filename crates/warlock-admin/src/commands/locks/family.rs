//! Finds the descendants of a process, whatever group or session they have moved to.

use std::collections::BTreeMap;
use std::path::Path;
use std::{fs, io};

use rustix::io::Errno;
use rustix::process::{
    Pid, Signal, WaitId, WaitIdOptions, getpid, kill_process, set_child_subreaper, waitid,
};

/// A process as `/proc` shows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Process {
    pub(super) id: i32,
    pub(super) parent: i32,
    pub(super) group: i32,
    pub(super) session: i32,
}

impl Process {
    /// Parses `/proc/ID/stat`. The name in parentheses may contain any bytes.
    fn parse(id: i32, stat: &[u8]) -> Option<Self> {
        let rest = str::from_utf8(stat.rsplit(|byte| *byte == b')').next()?).ok()?;
        let mut numbers = rest.split_whitespace().skip(1).map(|word| word.parse().ok());
        let mut next = || numbers.next().flatten();
        Some(Self { id, parent: next()?, group: next()?, session: next()? })
    }

    pub(super) fn read(id: i32) -> Option<Self> {
        Self::parse(id, &fs::read(format!("/proc/{id}/stat")).ok()?)
    }

    /// The name of its program, or nothing once it has ended.
    pub(super) fn name(&self) -> String {
        let name = fs::read(format!("/proc/{}/comm", self.id)).unwrap_or_default();
        String::from_utf8_lossy(name.trim_ascii_end()).into_owned()
    }

    pub(super) fn signal(&self, signal: Signal) {
        // It may have ended, or belong to another user. Callers look at what remains.
        let _refused = Pid::from_raw(self.id).map(|id| kill_process(id, signal));
    }
}

/// The id of this process.
pub(super) fn own_id() -> i32 {
    getpid().as_raw_nonzero().get()
}

/// The group of a process. It has no id here if it was made outside this PID namespace, as under
/// `unshare` or `nsenter`. rustix's `getpgid` and `getpgrp` must not be called then.
pub(super) fn group_of(id: i32) -> Option<Pid> {
    Pid::from_raw(Process::read(id)?.group)
}

/// Makes this process the parent of every descendant that loses its own, so that none escapes.
pub(super) fn adopt_orphans() -> io::Result<()> {
    if fs::read_link("/proc/self")? != Path::new(&own_id().to_string()) {
        return Err(io::Error::other("/proc shows another PID namespace: mount it again"));
    }
    Ok(set_child_subreaper(Some(getpid()))?)
}

/// The descendants of `root`, parents first, without the `spared` ones and their descendants.
pub(super) fn descendants(root: i32, spared: &[i32]) -> Vec<Process> {
    // Reading all of `/proc` takes long beside many processes, and most programs leave none behind.
    let peek = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
    if root == own_id() && matches!(waitid(WaitId::All, peek), Err(Errno::CHILD)) {
        return Vec::new();
    }
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    let ids = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    let mut children: BTreeMap<i32, Vec<Process>> = BTreeMap::new();
    for process in ids.filter(|id| !spared.contains(id)).filter_map(Process::read) {
        children.entry(process.parent).or_default().push(process);
    }
    let (mut found, mut next) = (children.remove(&root).unwrap_or_default(), 0);
    while let Some(parent) = found.get(next).map(|it| it.id) {
        found.extend(children.remove(&parent).unwrap_or_default());
        next += 1;
    }
    found
}

/// Sends SIGKILL to the [`descendants`], and returns their ids. One may fork meanwhile, so callers
/// repeat this until none is left.
pub(super) fn kill_descendants(root: i32, spared: &[i32]) -> Vec<i32> {
    let found = descendants(root, spared);
    found.iter().for_each(|process| process.signal(Signal::KILL));
    found.iter().map(|process| process.id).collect()
}

#[cfg(test)]
mod tests {
    use super::Process;

    #[test]
    fn a_name_cannot_hide_a_process() {
        let process = Process::parse(9, b"9 (\xff) S 1 1 1\n) R 7 8 6 0 -1");
        assert_eq!(process, Some(Process { id: 9, parent: 7, group: 8, session: 6 }));
    }
}
