//! `warlockd app`: one machine of a local app. It runs a node as a child process, and does through
//! the node's client port what an operator would do.

mod child;
mod machine;
mod network;
mod operator;
mod upkeep;
mod view;

use std::io::{self, Write as _};
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use sha2::{Digest as _, Sha256};
use tokio::time::{Instant, sleep, timeout};
use warlock_client::internal::{App, AppFiles, Existing};
use warlock_resp::text::escape_lines;
use warlock_runtime::process::shutdown::Shutdown;

use self::child::{Child, Exit};
use self::machine::Machine;
use self::network::{Finder, Place};
use self::operator::Operator;
use self::upkeep::{Need, Upkeep};
use self::view::View;
use super::{Failure, Flags};

const POLL: Duration = Duration::from_millis(100);

/// How often people are told what the machine waits for.
const REPORTED_EVERY: Duration = Duration::from_secs(5);

/// How long a member may take to answer a request to join before another is asked.
const JOIN_PATIENCE: Duration = Duration::from_secs(8);

/// How long a machine tries to leave before it stops as a member.
const LEAVE_PATIENCE: Duration = Duration::from_secs(6);

/// Directories whose name says nothing of the app.
const BUILD_DIRECTORIES: [&str; 6] = ["build", "dist", "out", "public", "site", "www"];

#[derive(Debug, clap::Args)]
pub(super) struct AppOptions {
    /// The directory that has index.html. A machine that joins needs none
    #[arg(value_name = "DIR", required_unless_present = "name")]
    directory: Option<PathBuf>,
    /// The name of the app [default: from the path of DIR]
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
    /// Join the machines that serve the app, with the token that one has printed
    #[arg(id = "app_join", long = "join", value_name = "TOKEN")]
    join: Option<String>,
    /// The peer address of such a machine, for a network that does not carry mDNS
    #[arg(long, value_name = "HOST:PORT")]
    via: Option<String>,
    /// The address of this machine. With 127.0.0.1, the app is NAME.localhost
    #[arg(long, value_name = "IP")]
    address: Option<IpAddr>,
    /// The port of the app on all machines [default: 80, or else --base-port + 300]
    #[arg(id = "app_port", long = "port", value_name = "PORT")]
    #[arg(value_parser = clap::value_parser!(u16).range(1..))]
    port: Option<u16>,
    /// The client port of the node. Its peer port is 100 higher, and the app opens by IP address at
    /// the port that is 400 higher
    #[arg(long, value_name = "PORT", default_value_t = 7501)]
    #[arg(value_parser = clap::value_parser!(u16).range(1..=65_235))]
    base_port: u16,
    /// Keep data and logs here [default: warlock/apps/NAME in ~/.local/state]
    #[arg(id = "app_data_dir", long = "data-dir", value_name = "DIR")]
    data_dir: Option<PathBuf>,
}

/// This machine while it serves.
struct Server {
    app: App,
    files: Option<AppFiles>,
    machine: Machine,
    place: Place,
    finder: Finder,
    settings: Flags,
    operator: Operator,
    upkeep: Upkeep,
    child: Option<Child>,
}

/// Why a node is not looked after any longer.
enum Change {
    Exit(Exit),
    Need(Need),
    /// The machine has this address now.
    Address(IpAddr),
}

/// Serves the app until the operator stops it.
pub(super) fn run(options: &AppOptions, settings: Flags) -> Result<(), Failure> {
    let files = options.directory.as_deref().map(AppFiles::read).transpose();
    let files = files.map_err(|error| Failure::usage(&error))?;
    let name = options.name.clone().or_else(|| name_of(options.directory.as_deref()?));
    let app = App::new(&name.unwrap_or_default(), &[]);
    let app = app.map_err(|error| Failure::usage(&format!("{error}; --name gives another")))?;
    let machine = Machine::open(options, app.name())?;
    let place = Place::choose(options, machine.is_founder())?;
    child::check_settings(&machine, &place, &settings)?;
    if files.is_none() && machine.is_founder() {
        return Err(Failure::usage("name the DIR of the app, or --join a machine that serves it"));
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        let mut shutdown = Shutdown::install().and_then(Shutdown::with_terminal)?;
        let finder = Finder::start(&place, options.via.clone());
        let (operator, upkeep, child) = (Operator::new(&place, &machine), Upkeep::new(), None);
        let mut server =
            Server { app, files, machine, place, finder, settings, operator, upkeep, child };
        let outcome = tokio::select! {
            outcome = server.serve() => outcome,
            _ = shutdown.next() => Ok(()),
        };
        tokio::select! {
            stopped = server.stop() => outcome.and(stopped),
            _ = shutdown.next() => Err("stopped at once: it may still be a member".into()),
        }
    })
}

impl Server {
    async fn serve(&mut self) -> Result<(), Failure> {
        if self.machine.is_new() && self.machine.is_founder() {
            self.finder.refuse_namesake(self.app.name()).await?;
        }
        loop {
            if self.start().await? {
                self.operator.settle(&mut self.machine).await?;
                self.deploy().await?;
                say(&self.introduction());
                self.look_after().await?;
            }
        }
    }

    /// Returns when the node has to be started again.
    async fn look_after(&mut self) -> Result<(), Failure> {
        let mut told = String::new();
        let change = loop {
            match self.watch(5 * POLL).await {
                Ok(view) => {
                    if view.as_ref().is_some_and(View::is_serving) {
                        self.operator.keep_token_fresh(&mut self.machine).await;
                    }
                    if let Some(summary) = view.map(|it| it.summary()).filter(|it| *it != told) {
                        say(&summary);
                        told = summary;
                    }
                }
                Err(change) => break change,
            }
        };
        match change {
            Change::Exit(exit) if !self.upkeep.was_away() => Err(self.explain(&exit)),
            change @ (Change::Exit(_) | Change::Need(_) | Change::Address(_)) => {
                self.follow(change).await
            }
        }
    }

    /// Waits for a `pause`, and does the upkeep. There is no view while the node does not answer.
    async fn watch(&mut self, pause: Duration) -> Result<Option<View>, Change> {
        let Self { child: Some(child), operator, place, finder, .. } = self else {
            return Ok(None);
        };
        if let Ok(exit) = timeout(pause, child.exit()).await {
            return Err(Change::Exit(exit));
        } else if let Some(ip) = place.new_address() {
            return Err(Change::Address(ip));
        }
        finder.warn_of_namesakes(&self.machine);
        let Some(view) = operator.view().await else { return Ok(None) };
        // Only a machine that has been a member can ask the others, or join again.
        let need = self.upkeep.tend(&view, operator, place, finder).await;
        let need = need.filter(|_| self.machine.can_return());
        need.map_or(Ok(Some(view)), |need| Err(Change::Need(need)))
    }

    /// Prepares the next start of the node, unless there can be none.
    async fn follow(&mut self, change: Change) -> Result<(), Failure> {
        if let Some(child) = &mut self.child {
            child.stop().await;
        }
        match change {
            Change::Exit(Exit::Removed) | Change::Need(Need::Rejoin) => {
                say("The others went on without this machine. It joins again.");
                self.upkeep.moved.clear();
                self.machine.note_left(Vec::new())?;
            }
            Change::Exit(Exit::NotAdmitted(_))
                if self.machine.has_to_join() && self.machine.try_next_token() => {}
            // It may have just learned of its removal, and says so at its next start.
            Change::Exit(Exit::Orderly) => sleep(POLL).await,
            Change::Exit(exit @ (Exit::NotAdmitted(_) | Exit::Failed(_))) => {
                return Err(self.explain(&exit));
            }
            Change::Need(Need::Restart) => say("Other machines have new addresses."),
            Change::Address(ip) => {
                say(&format!("This machine has the new address {ip}."));
                self.place.ip = ip;
                self.finder.follow(&self.place);
            }
        }
        Ok(())
    }

    fn explain(&self, exit: &Exit) -> Failure {
        self.child.as_ref().map(|child| child.explain(exit)).unwrap_or_default().into()
    }

    /// Files that this machine has deployed before must not undo a later deployment of another.
    async fn deploy(&mut self) -> Result<(), Failure> {
        let Some(files) = self.files.take() else { return Ok(()) };
        let (client, mut digest) = (self.operator.client(), Sha256::new());
        for part in files.iter().flat_map(|(path, content)| [path.as_bytes(), content]) {
            digest.update((part.len() as u64).to_le_bytes());
            digest.update(part);
        }
        let digest = hex::encode(digest.finalize());
        if !self.machine.has_deployed(&digest) || !self.app.is_deployed(client).await? {
            self.app.deploy(client, &files, Existing::Refuse, |_| ()).await?;
            self.machine.note_deployed(digest)?;
        }
        Ok(())
    }

    /// Starts the node. Returns whether it has become a voter, or else has to be started again.
    async fn start(&mut self) -> Result<bool, Failure> {
        let member = match self.machine.has_to_join() {
            true => Some(self.finder.find(&self.machine).await?),
            false => None,
        };
        let Self { machine, place, upkeep, settings, .. } = self;
        self.child =
            Some(Child::start(machine, place, member.as_deref(), &upkeep.moved, settings)?);
        upkeep.note_start();
        let (began, own) = (Instant::now(), place.peer().to_string());
        let mut report = began + REPORTED_EVERY;
        let change = loop {
            let view = match self.watch(POLL).await {
                Ok(view) => view,
                Err(change) => break change,
            };
            let is_at_address = |it: &View| it.membership.address(it.node()) == Some(&own);
            if view.as_ref().is_some_and(|it| it.is_serving() && is_at_address(it)) {
                return Ok(true);
            } else if member.is_some()
                && began.elapsed() > JOIN_PATIENCE
                && view.as_ref().is_none_or(|it| it.status.master.is_none())
            {
                break Change::Exit(Exit::Orderly);
            } else if Instant::now() > report {
                report += REPORTED_EVERY;
                let reason =
                    view.map_or(Some("the node is starting".into()), |it| it.status.unready);
                let reason = reason.unwrap_or("the others are yet to accept this machine".into());
                complain(&format!("not ready yet: {reason}"));
            }
        };
        self.follow(change).await.map(|()| false)
    }

    /// Leaves the cluster unless this is its last machine, and stops the node.
    async fn stop(&mut self) -> Result<(), Failure> {
        let Some(mut child) = self.child.take().filter(Child::runs) else { return Ok(()) };
        let mut others = Vec::new();
        let outcome = match self.machine.can_return() {
            true => self.operator.leave(&mut others, Instant::now() + LEAVE_PATIENCE).await,
            false => Err("it had not finished starting".to_owned()),
        };
        if outcome == Ok(true) {
            // The node stops by itself once the others can do without it.
            _ = timeout(LEAVE_PATIENCE, child.exit()).await;
        }
        child.stop().await;
        say(&match outcome {
            Ok(true) => {
                self.machine.note_left(others)?;
                "This machine has left. The same command joins again.".to_owned()
            }
            Ok(false) => {
                "This was the last machine. It has the data: start it first next time.".to_owned()
            }
            Err(reason) => format!("This machine has stopped without leaving: {reason}"),
        });
        Ok(())
    }

    fn introduction(&self) -> String {
        let (name, place) = (self.app.name(), &self.place);
        format!(
            "{name} is served at {}\n{}\n  \
             To add a machine, run this there within {}:\n    \
             warlockd app --name {name}{} --join {}\n\n  \
             Data and log: {}\n  \
             Console:      http://{}/ui/\n  \
             Commands:     warlock-admin --addr {} status\n  \
             Ctrl-C stops this machine.\n",
            place.url(name),
            place.url_by_address(),
            self.machine.invitation_left(),
            place.shared_flags(),
            self.machine.invitation(),
            self.machine.home().display(),
            place.local(place.port),
            place.local(place.client_port),
        )
    }
}

fn name_of(directory: &Path) -> Option<String> {
    let directory = directory.canonicalize().ok()?;
    let mut names = directory.iter().rev().filter_map(|name| name.to_str());
    Some(names.find(|name| !BUILD_DIRECTORIES.contains(name))?.replace(['_', ' ', '.'], "-"))
}

/// Writes a line to standard output. A closed one is not an error.
fn say(line: &str) {
    _ = writeln!(io::stdout(), "{line}");
}

fn complain(line: &str) {
    _ = writeln!(io::stderr(), "warlockd app: {}", escape_lines(line));
}
