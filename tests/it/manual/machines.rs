//! Stand-ins for the machines 10.0.0.N of the operating guides.
//!
//! The programs and the shipped settings are real. Addresses become loopback addresses, absolute
//! paths move into a directory for each machine, and this module does the work of `systemctl`.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::{self, Command};
use std::{env, fs, thread};

use rustix::process::Signal;
use tempfile::TempDir;
use warlock_tests::{Client, Machine, Process, ServiceManager, eventually, warlockd};

const SHIPPED_SETTINGS: &str = include_str!("../../../config/warlock.toml");
const SETTINGS: &str = "/etc/warlock/warlock.toml";
const PORTS: [u16; 3] = [6379, 7379, 9379];

/// Machines 1 to 9 with the package installed and no node running.
pub(super) struct Machines {
    nodes: BTreeMap<u16, (Process, ServiceManager)>,
    exported: Vec<String>,
    directory: TempDir,
    _machine: Machine,
}

impl Machines {
    pub(super) fn new() -> Self {
        let _machine = Machine::reserve();
        let directory = TempDir::with_prefix("warlock-manual-").expect("a directory can be made");
        let machines = Self { nodes: BTreeMap::new(), exported: Vec::new(), directory, _machine };
        for number in 1..=9 {
            for directory in ["/etc/warlock", "/var/lib/warlock", "/backups"] {
                fs::create_dir_all(machines.localize(number, directory)).expect("it is ours");
            }
            machines.write_settings(number, SHIPPED_SETTINGS);
        }
        machines
    }

    /// Sets the keys of `example` in a machine's settings. The keys must be there already.
    #[track_caller]
    pub(super) fn configure(&self, number: u16, example: &str) {
        let settings = self.settings(number);
        let mut lines: Vec<&str> = settings.lines().collect();
        let mut section = 0;
        for change in example.lines().filter(|line| !line.is_empty()) {
            let key = change.split_inclusive('=').next().expect("the line is not empty");
            let offset = lines[section..].iter().position(|line| line.starts_with(key));
            let index = section + offset.unwrap_or_else(|| panic!("no {key:?} in {SETTINGS}"));
            lines[index] = change;
            if change.starts_with('[') {
                section = index;
            }
        }
        self.write_settings(number, &lines.join("\n"));
    }

    /// Deletes the section `[cluster.initial_members]` from a machine's settings, if it is there.
    pub(super) fn delete_initial_members(&self, number: u16) {
        let settings = self.settings(number);
        let Some((before, rest)) = settings.split_once("\n[cluster.initial_members]") else {
            return;
        };
        let (_, after) = rest.split_once("\n[").expect("another section follows");
        self.write_settings(number, &format!("{before}\n[{after}"));
    }

    /// Copies a file from one machine to another.
    pub(super) fn copy(&self, path: &str, from: u16, to: u16) {
        fs::copy(self.localize(from, path), self.localize(to, path)).expect("it is there");
    }

    /// Puts a program that succeeds into a machine's working directory, which is on its `PATH`.
    pub(super) fn add_program(&self, number: u16, name: &str) {
        let path = self.home(number).join(name);
        fs::write(&path, "#!/bin/sh\necho \"$0 ran under $WARLOCK_LOCK\"\n").expect("it is ours");
        fs::set_permissions(path, fs::Permissions::from_mode(0o755)).expect("it is ours");
    }

    /// Runs the commands of `example` in a terminal, confirms every question, and returns the
    /// output. Every command must succeed.
    #[track_caller]
    pub(super) fn run(&mut self, number: u16, example: &str) -> String {
        self.try_run(number, example, "yes").unwrap_or_else(|failure| panic!("{failure}"))
    }

    /// Runs the commands of `example` until one fails, and gives `answer` to every question.
    pub(super) fn try_run(
        &mut self,
        number: u16,
        example: &str,
        answer: &str,
    ) -> Result<String, String> {
        let mut output = String::new();
        let commands = example.lines().flat_map(|line| line.split("&&")).map(str::trim);
        for command in commands.filter(|command| !command.is_empty()) {
            let command = command.strip_prefix("sudo ").unwrap_or(command);
            if let Some(arguments) = command.strip_prefix("systemctl ") {
                self.systemctl(number, arguments);
            } else if command.starts_with("export ") {
                self.exported.push(format!("{command}; "));
            } else {
                let line = self.localize(number, &(self.exported.concat() + command));
                output += &self.type_in_terminal(number, &line, answer)?;
            }
        }
        Ok(output)
    }

    /// Waits until `warlock-admin status` on a machine prints `text`.
    #[track_caller]
    pub(super) fn await_status(&mut self, number: u16, text: &str) {
        let command = format!("warlock-admin --addr 10.0.0.{number}:6379 status");
        eventually(text, || {
            let status = self.try_run(number, &command, "")?;
            if status.contains(text) { Ok(()) } else { Err(status) }
        });
    }

    /// Waits until the node of a machine listens. It need not serve yet.
    #[track_caller]
    pub(super) fn await_start(&mut self, number: u16) {
        let (_, manager) = self.nodes.get_mut(&number).expect("it was started");
        eventually("the node reports its state", || match manager.status() {
            Some(status) if status.contains(", applied s") => Ok(()),
            status => Err(format!("{status:?}")),
        });
    }

    /// A connection to the node on a machine.
    pub(super) fn connect(&self, number: u16) -> Client {
        Client::connect(address(number, 6379)).expect("the node listens")
    }

    /// Suspends the node of a machine, which then neither responds nor refuses connections.
    pub(super) fn freeze(&self, number: u16) {
        self.nodes[&number].0.signal(Signal::STOP);
    }

    /// Kills the node of a machine.
    pub(super) fn kill(&mut self, number: u16) {
        self.nodes.remove(&number).expect("the node runs");
    }

    #[track_caller]
    fn systemctl(&mut self, number: u16, arguments: &str) {
        let (stops, starts, waits) = match arguments.strip_suffix(" warlockd") {
            Some("enable") => (false, false, false),
            Some("start --no-block") => (false, true, false),
            Some("start" | "enable --now") => (false, true, true),
            Some("stop" | "disable --now") => (true, false, false),
            Some("restart") => (true, true, true),
            _ => panic!("the stand-in does not know `systemctl {arguments}`"),
        };
        if stops && let Some((mut node, _)) = self.nodes.remove(&number) {
            if node.is_running() {
                node.signal(Signal::TERM);
            }
            node.finish();
        }
        if starts {
            let manager = ServiceManager::in_the_abstract();
            let wrapper = manager.wrapper(30_000_000);
            let mut command = Command::new(&wrapper[0]);
            command.args(&wrapper[1..]).arg(warlockd());
            command.args(["--config", &self.localize(number, SETTINGS)]);
            let node = Process::start(&mut command, &self.home(number).join("journal"));
            assert!(self.nodes.insert(number, (node, manager)).is_none(), "it runs already");
        }
        if waits {
            self.nodes.get_mut(&number).expect("it was started").1.await_line("READY=1", 1);
        }
    }

    fn type_in_terminal(&self, number: u16, line: &str, answer: &str) -> Result<String, String> {
        let programs = warlockd().parent().ok_or("warlockd is in no directory")?.display();
        let inherited = env::var("PATH").unwrap_or_default();
        let mut command = Command::new("sh");
        // An echo of the answer could appear anywhere in the output.
        let terminal = r#"echo "$1" | script --quiet --return --echo never -c "$0" /dev/null"#;
        // `script` waits two seconds for an answer to be read, so discard one that is left.
        let drained = format!("trap 'dd iflag=nonblock >/dev/null 2>&1' EXIT; {line}");
        command.args(["-c", terminal, &drained, answer]).current_dir(self.home(number));
        command.env("PATH", format!("{programs}:.:{inherited}")).env("NO_COLOR", "1");
        // The stand-in for the default address.
        command.env("WARLOCK_ADDR", address(number, 6379).to_string());
        let finished = Process::run(command.env("SHELL", "/bin/sh"));
        match finished.code {
            Some(0) => Ok(finished.log),
            code => Err(format!("`{line}` ended with {code:?}:\n{}", finished.log)),
        }
    }

    /// Replaces the addresses and paths in `text` by their stand-ins for one machine.
    fn localize(&self, number: u16, text: &str) -> String {
        let mut text = text.to_owned();
        for port in PORTS {
            text = text.replace(&format!("127.0.0.1:{port}"), &address(number, port).to_string());
            text =
                text.replace(&format!("\"0.0.0.0:{port}"), &format!("\"{}", address(number, port)));
            for other in 1..=9 {
                let shown = format!("10.0.0.{other}:{port}");
                text = text.replace(&shown, &address(other, port).to_string());
            }
        }
        let home = self.home(number).display().to_string();
        for path in ["/etc/warlock", "/var/lib/warlock", "/backups"] {
            // Text that is localized twice keeps a single prefix.
            let local = format!("{home}{path}");
            text = text.replace(&local, path).replace(path, &local);
        }
        text
    }

    fn home(&self, number: u16) -> PathBuf {
        self.directory.path().join(number.to_string())
    }

    fn settings(&self, number: u16) -> String {
        fs::read_to_string(self.localize(number, SETTINGS)).expect("every machine has settings")
    }

    fn write_settings(&self, number: u16, text: &str) {
        fs::write(self.localize(number, SETTINGS), self.localize(number, text))
            .expect("it is ours");
    }
}

impl Drop for Machines {
    fn drop(&mut self) {
        if thread::panicking() {
            for (number, (node, _)) in &self.nodes {
                eprintln!("--- the log of 10.0.0.{number}\n{}", node.log_text());
            }
        }
    }
}

/// The stand-in for a port of 10.0.0.N, on a loopback address that belongs to this process.
fn address(number: u16, port: u16) -> SocketAddr {
    let [_, high, middle, low] = process::id().to_be_bytes();
    SocketAddr::new(Ipv4Addr::new(127, 128 | high, middle, low).into(), 10_000 + port + number)
}
