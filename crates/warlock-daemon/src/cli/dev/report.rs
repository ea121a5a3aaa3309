//! What `warlockd dev` prints: an introduction for people, and lines or JSON for programs.

use std::env;
use std::fmt::Write as _;
use std::io::{self, IsTerminal as _};
use std::os::unix::process::ExitStatusExt as _;
use std::path::Path;

use serde_json::{Value, json};
use warlock_paxos::Ballot;

use super::apis::{ETCD, GATEWAY};
use super::children::{Child, Exit};
use super::{Cluster, loopback, say};

#[derive(Clone, Copy)]
pub(super) enum Event<'a> {
    Ready,
    Master(Ballot),
    /// There is no master, for these reasons.
    Stopped(&'a str),
    Exited(&'a Exit),
    Restarted(&'a Child),
}

impl Cluster {
    pub(super) fn report(&self, event: Event<'_>) {
        say(&match event {
            _ if self.json => self.as_json(event).to_string(),
            Event::Ready if self.has_person() => crate::cli::fitted(&self.introduction()),
            Event::Ready => self.ready_line(),
            Event::Master(ballot) => format!("master {} {ballot}", ballot.node),
            Event::Stopped(reasons) => format!("the cluster is stopped: {reasons}"),
            Event::Exited(exit) => exit.to_string(),
            Event::Restarted(Child { node, pid, .. }) => format!("node {node} pid {pid} restarted"),
        });
    }

    /// Whether the output is for a person.
    pub(super) fn has_person(&self) -> bool {
        !self.json && io::stdout().is_terminal()
    }

    /// This form is a public interface. `gateway` and `etcd` have null for an API that is off, and
    /// one of `code` and `signal` is null. A restarted node may not serve yet.
    fn as_json(&self, event: Event<'_>) -> Value {
        let list = |item: fn(&Child) -> Value| Value::from_iter(self.children.iter().map(item));
        match event {
            Event::Ready => json!({
                "event": "ready",
                "nodes": list(|child| child.node.into()),
                "pids": list(|child| child.pid.into()),
                "clients": list(|child| loopback(child.ports.client).to_string().into()),
                "peers": list(|child| loopback(child.ports.peer).to_string().into()),
                "http": list(|child| loopback(child.ports.http).to_string().into()),
                "gateway": list(|child| child.address(GATEWAY).map(|_| child.url(GATEWAY)).into()),
                "etcd": list(|child| child.address(ETCD).map(|_| child.url(ETCD)).into()),
                "logs": list(|child| child.log.to_string_lossy().into()),
                "console": self.console(),
                "data": self.data.to_string_lossy(),
            }),
            Event::Master(it) => {
                json!({"event": "master", "node": it.node.number(), "ballot": it.to_string()})
            }
            Event::Stopped(reasons) => json!({"event": "stopped", "reason": reasons}),
            Event::Exited(Exit { node, pid, status }) => {
                let (code, signal) =
                    status.as_ref().map_or((None, None), |it| (it.code(), it.signal()));
                json!({"event": "exited", "node": node, "pid": pid, "code": code, "signal": signal})
            }
            Event::Restarted(Child { node, pid, .. }) => {
                json!({"event": "restarted", "node": node, "pid": pid})
            }
        }
    }

    /// What people see when the cluster is ready: where everything is, and what to try.
    fn introduction(&self) -> String {
        let row = |[node, client, gateway, page, process]: [&str; 5]| {
            format!("  {node:<6}{client:<17}{gateway:<24}{page:<25}{process}\n")
        };
        let mut text = "\n".to_owned() + &row(["NODE", "CLIENTS", "GATEWAY", "STATUS PAGE", "PID"]);
        for child @ Child { node, ports, pid, .. } in &self.children {
            let (node, client) = (format!("n{node}"), loopback(ports.client).to_string());
            let page = format!("http://{}/", loopback(ports.http));
            text += &row([&node, &client, &child.url(GATEWAY), &page, &pid.to_string()]);
        }
        for Child { node, unix_socket, .. } in &self.children {
            text.extend(unix_socket.as_ref().map(|path| format!("  n{node:<5}{path}\n")));
        }
        let Some(first) = self.children.first() else { return text };
        let (port, last) = (first.ports.client, self.children.last().unwrap_or(first));
        let curl =
            first.address(GATEWAY).map(|it| format!("curl http://{it}/v1/keys/lock:demo\n    "));
        if let Some(console) = self.console() {
            let _ = writeln!(text, "\n  Open the console at {console}");
        }
        let etcd = self.children.iter().filter_map(|child| Some(child.address(ETCD)?.to_string()));
        if let endpoints @ [_, ..] = &Vec::from_iter(etcd)[..] {
            let _ = writeln!(text, "\n  The etcd API is at {}", endpoints.join(","));
        }
        if self.demo {
            text += DEMO;
        }
        let _ = write!(
            text,
            "\n  Data and logs are in {}{}.\n\n  Try in another terminal:\n    \
             redis-cli -p {port} SET lock:demo me NX PX 30000\n    \
             redis-cli -p {} GET lock:demo\n    \
             {}export WARLOCK_ADDR=127.0.0.1:{port}\n    {} status\n\n  Ctrl-C stops everything.\n",
            self.data.display(),
            if self.is_kept { "" } else { ", until Ctrl-C; --data-dir DIR keeps them" },
            last.ports.client,
            curl.unwrap_or_default(),
            admin()
        );
        text
    }

    /// The address of the console on the last node, which is the least likely first master.
    fn console(&self) -> Option<String> {
        let gateway = self.children.iter().rev().find_map(|child| child.address(GATEWAY))?;
        Some(format!("http://{gateway}/ui/"))
    }

    /// The same for programs: the `ready` line, and one each for the gateways, the console and
    /// etcd.
    fn ready_line(&self) -> String {
        let list = |item: fn(&Child) -> String| {
            self.children.iter().map(item).collect::<Vec<_>>().join(",")
        };
        format!(
            "ready nodes={} clients={} http={} pids={} data={}\ngateway {}\nconsole {}\netcd {}",
            self.children.len(),
            list(|child| loopback(child.ports.client).to_string()),
            list(|child| loopback(child.ports.http).to_string()),
            list(|child| child.pid.to_string()),
            self.data.display(),
            list(|child| child.url(GATEWAY)),
            self.console().as_deref().unwrap_or("off"),
            list(|child| child.url(ETCD))
        )
    }
}

/// How to call `warlock-admin`: it lies beside this program, and may not be in the path.
fn admin() -> String {
    let beside = warlock_runtime::process::program::path().with_file_name(ADMIN);
    let directory = beside.parent().unwrap_or(Path::new(""));
    let path = env::var_os("PATH").unwrap_or_default();
    if !beside.exists() || env::split_paths(&path).any(|it| it == directory) {
        return ADMIN.to_owned();
    }
    let here = env::current_dir().unwrap_or_default();
    beside.strip_prefix(here).unwrap_or(&beside).display().to_string()
}

const DEMO: &str = "
  The demo is running. Its lock demo:report is stuck: free it in the console.
  To watch a failover, kill -9 the PID of the master. It is then restarted.
";

const ADMIN: &str = "warlock-admin";
