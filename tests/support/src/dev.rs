//! The line that `warlockd dev` prints when its cluster serves.

use std::net::SocketAddr;
use std::path::PathBuf;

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
    ///
    /// # Errors
    /// What differs from the documented form.
    pub fn parse(line: &str) -> Result<Self, String> {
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
