//! Accidents with what a node starts from: its data directory, its settings, its clock.
//!
//! The node must log a message of the troubleshooting pages or the error reference, and its remedy
//! must work.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use super::arena::{Arena, RECOVERY_MAX};
use crate::machine::run_ok;
use crate::process::Process;
use crate::wait::poll;

/// Distance of the ports of a second copy from those of its original.
const PORTS_APART: u16 = 500;

/// One accident.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Accident {
    /// Somebody edited `cluster.initial_members` before the node restarts.
    EditedList,
    /// The data directory is empty when the node restarts; when healed, a new node replaces it.
    EmptiedDirectory,
    /// The data directory is that of an earlier start again; when healed, a new node replaces it.
    SetBack,
    /// A copy of the data directory is started beside the original, which restarts then.
    SecondCopy,
    /// While the node is down another cluster has its address, with the same name and node id.
    Stranger,
    /// The newest file of the log is gone after a kill.
    LostSegment,
    /// The node restarts with a wall clock that is years off.
    WrongDate,
}

impl Accident {
    /// Its name on the command line and in tables.
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::EditedList => "edited-list",
            Self::EmptiedDirectory => "emptied-directory",
            Self::SetBack => "set-back",
            Self::SecondCopy => "second-copy",
            Self::Stranger => "stranger",
            Self::LostSegment => "lost-segment",
            Self::WrongDate => "wrong-date",
        }
    }
}

impl Arena {
    /// Lets an accident happen to the node at `place`. A process that it leaves beside that of the
    /// node is returned.
    pub(super) fn suffer(
        &mut self,
        accident: Accident,
        place: u16,
    ) -> Result<Option<Process>, String> {
        self.await_members()?;
        self.await_company()?;
        let said = self.node(place).log_text().len();
        match accident {
            Accident::EditedList => {
                self.kill(place);
                // Fewer than there are, and more than itself: that has a warning of its own.
                let other = if place == 1 { 2 } else { 1 };
                let list = [place, other].map(|place| self.listed(place)).join(",");
                self.start_as_founder(place, &list);
                self.await_words(
                    place,
                    said,
                    "cluster.initial_members differs from the membership",
                )?;
            }
            Accident::EmptiedDirectory => self.empty_directory(place)?,
            Accident::SetBack => {
                let copy = self.copy_directory(place);
                // The others meet a later start.
                self.kill(place);
                self.start(place);
                self.await_company()?;
                self.kill(place);
                let data = &self.node(place).data;
                remove(data);
                run_ok("mv", &[copy.as_os_str(), data.as_os_str()]);
                self.start(place);
                self.await_words(place, said, "this data directory is an older copy")?;
            }
            Accident::SecondCopy => return self.start_second_copy(place).map(Some),
            Accident::Stranger => return self.start_stranger(place).map(Some),
            Accident::LostSegment => {
                self.kill(place);
                self.lose_newest_segment(place);
                self.start(place);
                self.await_words(place, said, "it votes again")?;
            }
            Accident::WrongDate => {
                self.kill(place);
                self.clock(place).set(years_off(place));
                self.start(place);
            }
        }
        Ok(None)
    }

    /// Applies the remedy from the manual.
    pub(super) fn put_right(&mut self, accident: Accident, place: u16) -> Result<(), String> {
        match accident {
            Accident::EditedList | Accident::LostSegment => {}
            Accident::EmptiedDirectory => {
                self.dismiss(place)?;
                self.join(place)?;
            }
            Accident::SetBack => {
                self.kill(place);
                self.dismiss(place)?;
                self.join(place)?;
            }
            Accident::Stranger => {
                remove(&self.place_of_copy(place));
                self.start(place);
            }
            Accident::SecondCopy => remove(&self.place_of_copy(place)),
            Accident::WrongDate => self.clock(place).set(0),
        }
        Ok(())
    }

    /// Starts a node without its data, as if its volume were not mounted: it must refuse.
    fn empty_directory(&mut self, place: u16) -> Result<(), String> {
        self.kill(place);
        let data = &self.node(place).data;
        remove(data);
        let all: Vec<String> =
            (1..).zip(self.nodes()).map(|(place, _)| self.listed(place)).collect();
        self.start_as_founder(place, &all.join(","));
        let finished = self.finish(place);
        match finished.log.contains("belongs to a cluster already") && finished.code == Some(1) {
            true => Ok(()),
            false => Err(format!("n{place} without data ended with {finished:?}")),
        }
    }

    /// Starts a second process on a copy of a directory, and the original once more beside it.
    fn start_second_copy(&mut self, place: u16) -> Result<Process, String> {
        self.copy_directory(place);
        let process = self.start_elsewhere(place, &[]);
        await_output(&process, "another copy of this data directory is running")?;
        self.kill(place);
        self.start(place);
        self.await_company()?;
        Ok(process)
    }

    /// Starts the only node of another cluster where a node was, and waits until members dial it.
    fn start_stranger(&mut self, place: u16) -> Result<Process, String> {
        let peer = self.node(place).peer.to_string();
        // The cluster may have given the node another id than its settings wish.
        let id = self.node(place).id.to_string();
        let founders = format!("--cluster.initial_members={id}={peer}");
        let alone = ["--bootstrap", "--cluster.join", "", "--node_id", &id, &founders];
        // Nobody founds a cluster alone where members look for a node.
        let founder = self.start_elsewhere(place, &alone);
        await_output(&founder, "the cluster is bootstrapped")?;
        founder.kill();
        self.kill(place);
        let there = [&alone[..], &["--peer.listen", &peer]].concat();
        let process = self.start_elsewhere(place, &there);
        await_output(&process, "wrong cluster: you belong to")?;
        Ok(process)
    }

    /// Starts another process with the settings of a node, but for its directory, for its addresses
    /// and for `flags`.
    fn start_elsewhere(&self, place: u16, flags: &[&str]) -> Process {
        let node = self.node(place);
        let address = |address: SocketAddr| {
            SocketAddr::new(address.ip(), address.port() + PORTS_APART).to_string()
        };
        let (client, http, peer) = (address(node.client), address(node.http), address(node.peer));
        let data = self.place_of_copy(place).display().to_string();
        let mut all = vec!["--data_dir", &data, "--client.listen", &client, "--http.listen", &http];
        if self.setup.has_etcd {
            all.extend(["--etcd.listen", ""]);
        }
        if !flags.contains(&"--peer.listen") {
            all.extend(["--peer.listen", &peer]);
        }
        all.extend(flags);
        let log = node.settings.with_file_name("log-of-another");
        // What an earlier one said is not said by this one.
        let _absent = fs::remove_file(&log);
        node.start_another(&all, &log)
    }

    /// A copy of a data directory, as a snapshot of its volume has it.
    fn copy_directory(&mut self, place: u16) -> PathBuf {
        let copy = self.place_of_copy(place);
        self.while_paused(place, |node| {
            run_ok("cp", &["--archive".as_ref(), node.data.as_os_str(), copy.as_os_str()]);
        });
        copy
    }

    fn place_of_copy(&self, place: u16) -> PathBuf {
        self.node(place).settings.with_file_name("copy")
    }

    fn lose_newest_segment(&self, place: u16) {
        let data = &self.node(place).data;
        let files = fs::read_dir(data).expect("a directory can be read").flatten();
        let segments = files.map(|entry| entry.path()).filter(|path| {
            path.file_name().is_some_and(|name| name.to_string_lossy().starts_with("wal-"))
        });
        let newest = segments.max().expect("a node has a log");
        fs::remove_file(newest).expect("a file can be removed");
    }

    /// Waits until a node says `words`, after the first `said` bytes of its log.
    fn await_words(&self, place: u16, said: usize, words: &str) -> Result<(), String> {
        let node = self.node(place);
        let is_said = poll(RECOVERY_MAX, || {
            let log = node.log_text();
            let is_said = log.get(said..).is_some_and(|new| new.contains(words));
            if is_said { Ok(()) } else { Err(node.log_tail()) }
        });
        is_said.map_err(|log| format!("n{place} does not say {words:?}:\n{log}"))
    }

    /// Waits until every node sees all others: they have met its start.
    fn await_company(&self) -> Result<(), String> {
        let nodes = self.nodes();
        let seen = poll(RECOVERY_MAX, || nodes.iter().try_for_each(|it| it.sees(nodes.len())));
        seen.map_err(|seen| format!("the nodes do not see each other: {seen}"))
    }
}

/// Waits until a process beside those of the nodes says `words`.
fn await_output(process: &Process, words: &str) -> Result<(), String> {
    let is_said = poll(RECOVERY_MAX, || {
        let text = process.log_text();
        if text.contains(words) { Ok(()) } else { Err(text) }
    });
    is_said.map_err(|text| format!("a process does not say {words:?}:\n{text}"))
}

fn remove(directory: &Path) {
    fs::remove_dir_all(directory).expect("a directory can be removed");
}

/// Seconds: eight years, ahead for one node and behind for the next.
fn years_off(place: u16) -> i64 {
    const YEARS: i64 = 8 * 365 * 86_400;
    if place.is_multiple_of(2) { YEARS } else { -YEARS }
}
