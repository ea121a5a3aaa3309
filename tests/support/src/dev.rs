//! How tests and benchmarks start `warlockd dev`, and the line that it prints when it serves.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use crate::Context as _;
use crate::ports::{Reserved, reserve_base_port};
use crate::process::OwnedProcess;

/// A `warlockd dev` that has said that it is ready.
#[derive(Debug)]
pub struct Dev {
    /// The parent of the nodes.
    pub process: OwnedProcess,
    /// What its ready line said.
    pub ready: Ready,
    /// The file with its standard output.
    pub output: PathBuf,
    /// Its first client port.
    pub ports: Reserved,
}

impl Dev {
    /// Starts `warlockd dev` with `arguments` on free ports, with its output in `directory`.
    pub fn start(
        warlockd: &mut Command,
        arguments: &[&str],
        directory: &Path,
        patience: Duration,
    ) -> crate::Result<Self> {
        let ports = reserve_base_port()?;
        let (output, log) = (directory.join("dev.output"), directory.join("dev.log"));
        warlockd.args(["dev", "--base-port", &ports.number.to_string()]).args(arguments);
        let mut process = OwnedProcess::spawn_with_output(warlockd, "warlockd dev", &output, &log)?;
        let ready = process.wait_until(patience, || {
            let text = fs::read_to_string(&output)?;
            let mut lines = text.split_inclusive('\n').filter_map(|it| it.strip_suffix('\n'));
            let line = lines.find(|line| line.starts_with("ready "));
            line.map(|line| Ready::parse(line).context(line)).transpose()
        })?;
        Ok(Self { process, ready, output, ports })
    }
}

/// What the ready line says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ready {
    /// Where clients connect, node 1 first.
    pub clients: Vec<SocketAddr>,
    /// Where metrics are, node 1 first.
    pub http: Vec<SocketAddr>,
    /// Process ids, node 1 first.
    pub pids: Vec<u32>,
    /// The directory of all data.
    pub data: PathBuf,
}

impl Ready {
    /// Reads the one line that `warlockd dev` prints when it is ready.
    fn parse(line: &str) -> Result<Self, String> {
        let mut words = line.split(' ');
        let mut field = |name: &str| {
            let word = words.next().ok_or_else(|| format!("{name}= is missing"))?;
            word.strip_prefix(name)
                .and_then(|rest| rest.strip_prefix('='))
                .map(str::to_owned)
                .ok_or_else(|| format!("{name}= is expected, not {word:?}"))
        };
        let line_without_word = line.strip_prefix("ready ").ok_or("it starts with `ready `")?;
        let _ready = field("ready").err();
        let nodes: usize = number(&field("nodes")?)?;
        let clients = list(&field("clients")?)?;
        let http = list(&field("http")?)?;
        let pids = list(&field("pids")?)?;
        // A path may hold blanks, hence the rest of the line.
        let (_, data) = line_without_word.split_once(" data=").ok_or("data= is missing")?;
        for count in [clients.len(), http.len(), pids.len()] {
            if count != nodes {
                return Err(format!("nodes={nodes}, but a list has {count}"));
            }
        }
        Ok(Self { clients, http, pids, data: PathBuf::from(data) })
    }
}

fn number<T: std::str::FromStr>(text: &str) -> Result<T, String> {
    text.parse().map_err(|_| format!("{text:?} cannot be read"))
}

fn list<T: std::str::FromStr>(text: &str) -> Result<Vec<T>, String> {
    text.split(',').map(number).collect()
}

#[cfg(test)]
mod tests {
    use super::Ready;

    const LINE: &str = "ready nodes=2 clients=127.0.0.1:7001,127.0.0.1:7002 \
                        http=127.0.0.1:7201,127.0.0.1:7202 pids=101,102 data=DIR/with blank";

    #[test]
    fn the_documented_line_is_read() {
        let ready = Ready::parse(LINE).unwrap();
        assert_eq!(ready.clients.len(), 2);
        assert_eq!(ready.http[1].port(), 7202);
        assert_eq!(ready.pids, [101, 102]);
        assert_eq!(ready.data.to_str(), Some("DIR/with blank"));
    }

    #[test]
    fn other_lines_are_refused() {
        for (from, to) in [
            ("ready ", "Ready "),
            ("nodes=2", "nodes=3"),
            (" http", "  http"),
            ("pids=101,102", "pids=101"),
            ("clients=", "client="),
            (" data=", " dir="),
        ] {
            assert!(Ready::parse(&LINE.replace(from, to)).is_err(), "{from} -> {to}");
        }
    }
}
