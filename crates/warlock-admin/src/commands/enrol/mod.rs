//! `init` and `join TOKEN`: set up the node of this machine.
//!
//! Both have two phases. A [`draft`] founds the cluster or gets the admission, and ends with the
//! settings file. Then the [`member`] is started and awaited. A repeated command finds its phase
//! from the files of the machine.

mod draft;
mod init;
mod invitation;
mod join;
mod member;
mod restore;
mod standing_token;

use std::cell::RefCell;
use std::os::fd::OwnedFd;
use std::path::Path;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use rustix::fs::{FlockOperation, Mode, OFlags};
use serde_json::json;
use tokio::time::sleep;
use warlock_errors::ErrorCode;
use warlock_resp::text::escape;
use warlock_settings::files::Content;

pub(super) use self::invitation::Invitation;
use super::signals::{STOPPING, Signals, ended_by};
use crate::cli::enrol::{Place, Target};
use crate::cli::{Action, Arguments};
use crate::machine::directory::content;
use crate::machine::settings::{Found, NodeSettings, Written, check_data_dir};
use crate::machine::unit::Unit;
use crate::machine::{Account, Machine, address, create_directories, not_written};
use crate::output::Output;
use crate::output::failure::Failure;

/// Pause between two looks at a node.
const PAUSE: Duration = Duration::from_millis(200);

/// A wait whose reason stays the same for so long gets a line of its own.
const LASTING: Duration = Duration::from_secs(3);

/// One run of `init` or `join TOKEN`.
struct Enrolment {
    machine: Machine,
    /// `None` without systemd.
    unit: Option<Unit>,
    /// The user of the node, unless that is the one of this process.
    account: Option<Account>,
    output: Output,
    deadline: Instant,
    /// Whether the user has given the deadline, so that nothing is given up before it.
    is_patient: bool,
    /// The reason of the last pause, and when to print it unless that is done.
    wait: RefCell<(String, Option<Instant>)>,
}

/// Runs the subcommand if it is one of these two.
pub(super) async fn run(
    arguments: &Arguments,
    output: &Output,
) -> Result<Option<ExitCode>, Failure> {
    if let Action::Init(request) = &arguments.action {
        let enrolment = Enrolment::new(arguments, output)?;
        return enrolment.alone(init::init(&enrolment, request)).await.map(Some);
    }
    let Action::Join(request) = &arguments.action else { return Ok(None) };
    let invitation = match request.target() {
        Target::Member(_) => return Ok(None),
        Target::Token(text) => Invitation::parse(text)?,
        Target::TokenFile(path) => Invitation::read(path)?,
    };
    let enrolment = Enrolment::new(arguments, output)?;
    enrolment.alone(join::join(&enrolment, request, &invitation)).await.map(Some)
}

impl Enrolment {
    fn new(arguments: &Arguments, output: &Output) -> Result<Self, Failure> {
        let machine = Machine::this();
        let usage =
            |message, next| Err(Failure::new(ErrorCode::InvalidUsage, message).advise(next));
        if arguments.names_node {
            return usage("this command sets up the machine on which it runs", NO_ADDRESS);
        }
        if machine.is_real() && !rustix::process::geteuid().is_root() {
            return usage("only root can set up this machine", "Run the command with sudo.");
        }
        let (unit, account) = (Unit::on(&machine)?, machine.node_account());
        if unit.is_some() && account.is_none() {
            return usage("the unit's user warlock is missing", "Run `sudo systemd-sysusers`.");
        }
        let (deadline, is_patient) =
            (Instant::now() + arguments.timeout(), arguments.timeout.is_some());
        Ok(Self {
            machine,
            unit,
            account,
            output: *output,
            deadline,
            is_patient,
            wait: RefCell::default(),
        })
    }

    /// Does the `work` while no other such command runs, or until a signal.
    async fn alone(
        &self,
        work: impl Future<Output = Result<(), Failure>>,
    ) -> Result<ExitCode, Failure> {
        let _lock = self.lock().await?;
        let failed = |error| Failure::new(ErrorCode::SystemResources, format!("{error}"));
        let mut signals = Signals::catch(&STOPPING).map_err(failed)?;
        let outcome = tokio::select! {
            biased;
            signal = signals.next() => {
                let text = "interrupted: run the same command again to finish";
                self.output.remark(text, &json!({ "warning": text }));
                Ok(ended_by(signal.as_raw()).into())
            }
            done = work => done.map(|()| ExitCode::SUCCESS),
        };
        self.output.progress_end();
        outcome
    }

    /// The node of a draft inherits the lock, because it outlives a command that is killed.
    async fn lock(&self) -> Result<OwnedFd, Failure> {
        let path = self.machine.settings_directory();
        create_directories(&path)?;
        let lock = rustix::fs::open(&path, OFlags::RDONLY | OFlags::DIRECTORY, Mode::empty());
        let lock = lock.map_err(|it| not_written(&path, &it))?;
        while rustix::fs::flock(&lock, FlockOperation::NonBlockingLockExclusive).is_err() {
            self.pause("another init or join runs on this machine").await?;
        }
        Ok(lock)
    }

    /// The settings that one of the commands has written. Fails if the machine is used otherwise.
    fn written(&self, unfinished: Option<&Written>) -> Result<Option<Written>, Failure> {
        match Found::on(&self.machine)? {
            Found::Written(mut written) => {
                // Another member may have recorded a new address for this node.
                let member = content(&written.settings.data_dir)?.member();
                if let Some(recorded) = member.and_then(|mut it| it.addresses.remove(&it.node)) {
                    address::host_of(&recorded).clone_into(&mut written.settings.host);
                }
                Ok(Some(written))
            }
            // The unit may have run with these settings and further flags.
            Found::Unused => {
                let data_dir = self.machine.default_data_dir();
                let member = content(&data_dir)?.member();
                match member.filter(|_| !draft::names(unfinished, &data_dir)) {
                    Some(_) => Err(occupied(&data_dir, "the data of a cluster")),
                    None => Ok(None),
                }
            }
            Found::ByHand => self.refuse_edited().map(|()| None),
        }
    }

    fn refuse_edited(&self) -> Result<(), Failure> {
        let Found::ByHand = Found::on(&self.machine)? else { return Ok(()) };
        let file = self.machine.settings_file();
        let message = format!("{} was edited, and is not replaced", file.display());
        Err(Failure::new(ErrorCode::FileExists, message).advise(
            "Move that file aside and run this command again, or go on by hand as \
             docs/operating/by-hand.md describes.",
        ))
    }

    /// The host of the flag, or the `earlier` one while this machine has it, or the one that leads
    /// to the `members`.
    fn choose_host(
        &self,
        place: &Place,
        earlier: Option<&str>,
        members: &[String],
    ) -> Result<String, Failure> {
        let Some(host) = &place.advertise else {
            let kept = earlier.filter(|it| address::is_local(it));
            return kept.map_or_else(|| address::choose(members), |it| Ok(it.to_owned()));
        };
        address::check(host)?;
        if !address::is_local(host) {
            self.step(&format!(
                "note: {host} is no address of this machine, so NAT must forward its ports"
            ));
        }
        Ok(host.clone())
    }

    /// Fails unless the operator agrees that the data in a directory is set aside.
    fn confirm_setting_aside(
        &self,
        data_dir: &Path,
        remark: &str,
        place: &Place,
    ) -> Result<(), Failure> {
        let text = format!(
            "{} holds data, which would be moved into a subdirectory. {remark}",
            data_dir.display()
        );
        match place.yes || self.output.can_ask && self.output.confirms(&format!("{text}\n")) {
            true => Ok(()),
            false => Err(Failure::new(ErrorCode::NotConfirmed, text)
                .advise("Nothing was changed. To go on, add --yes.")),
        }
    }

    /// Checks the data directory of a draft, and returns the id of a node that has run in it.
    fn check_directory(&self, data_dir: &Path, is_resumed: bool) -> Result<Option<u16>, Failure> {
        if self.unit.is_some() {
            check_data_dir(data_dir)?;
        }
        match content(data_dir)? {
            Content::Nothing => Ok(None),
            Content::Unjoined { node, .. } => Ok(Some(node)),
            Content::Member(member) if is_resumed => Ok(Some(member.node)),
            Content::Member(_) => Err(occupied(data_dir, "the data of a cluster")),
            Content::Other(name) | Content::Unreadable(name) => {
                Err(occupied(data_dir, &format!("the file {name:?}")))
            }
        }
    }

    /// Fails if a flag asks for something else than the `settings` that stay.
    fn require_same(
        &self,
        settings: &NodeSettings,
        place: &Place,
        further: &[(&str, bool)],
    ) -> Result<(), Failure> {
        let differences = [
            (
                "--advertise (peer.advertise)",
                place.advertise.as_ref().is_some_and(|it| *it != settings.host),
            ),
            ("a port", settings.shared.ports.or_given(place) != settings.shared.ports),
            (
                "--data-dir (data_dir)",
                place.data_dir.as_ref().is_some_and(|it| *it != settings.data_dir),
            ),
        ];
        let Some((flag, _)) = differences.iter().chain(further).find(|it| it.1) else {
            return Ok(());
        };
        let file = self.machine.settings_file();
        let message =
            format!("{flag} differs from how this machine is set up in {}", file.display());
        Err(Failure::new(ErrorCode::InvalidUsage, message).advise(
            "To change the node, edit that key in the file. To keep it, leave the flag out.",
        ))
    }

    /// Tells people of a step that begins.
    fn step(&self, text: &str) {
        if !self.output.json {
            self.output.remark(&escape(text), &json!({}));
        }
    }

    /// Shows `reason` as the progress and waits a little. Fails at the deadline.
    async fn pause(&self, reason: &str) -> Result<(), Failure> {
        if Instant::now() >= self.deadline {
            return Err(Failure::new(ErrorCode::TimedOut, format!("not done in time: {reason}"))
                .advise("Run the same command again to finish. --timeout allows more time."));
        }
        if self.has_begun_to_last(reason) {
            self.step(reason);
        }
        self.output.progress(&escape(reason));
        sleep(PAUSE).await;
        Ok(())
    }

    /// True once for each reason that lasts. The line of the progress is cut to the width of a
    /// terminal, and missing from a log.
    fn has_begun_to_last(&self, reason: &str) -> bool {
        let (now, mut wait) = (Instant::now(), self.wait.borrow_mut());
        if wait.0 != reason {
            *wait = (reason.to_owned(), Some(now + LASTING));
        }
        wait.1.take_if(|due| *due <= now).is_some()
    }
}

const NO_ADDRESS: &str = "Leave out --addr, -h and -s. To choose its address, pass --advertise.";

fn occupied(data_dir: &Path, with: &str) -> Failure {
    let message = format!("{} holds {with}, and is not replaced", data_dir.display());
    Failure::new(ErrorCode::DataDirUnusable, message).advise(MOVE_ASIDE)
}

const MOVE_ASIDE: &str = "If you no longer need that data, `join --yes` or `init --restore` sets \
                          it aside. Or run `sudo systemctl stop warlockd`, move the directory \
                          aside, and run this command again.";
