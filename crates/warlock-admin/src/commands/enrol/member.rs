//! Starts the node of a machine that has its settings, and waits until it has its seat.

use std::time::{Duration, Instant};

use serde_json::{Value, json};
use tokio::net::TcpStream;
use warlock_client::{Client, Credentials, Options};
use warlock_errors::{DaemonExit, ErrorCode};
use warlock_node::status::MembershipFacts;
use warlock_settings::files::Member;

use super::{Enrolment, draft};
use crate::cluster::login::unusable;
use crate::cluster::query::{ask, describe};
use crate::cluster::status::is_misplaced;
use crate::cluster::survey::try_once;
use crate::machine::directory::hand_over;
use crate::machine::root_user;
use crate::machine::settings::Written;
use crate::machine::unit::{Activity, Unit};
use crate::output::failure::Failure;

/// How long one request may take.
const REQUEST_MAX: Duration = Duration::from_secs(5);

/// How long a sole voter takes to check its address.
const CHECK_MAX: Duration = Duration::from_secs(5);

const REJOIN: &str = "To add this machine again, run `sudo warlock-admin join --yes` with a new \
                      token from `sudo warlock-admin token create`.";

/// A node that serves.
pub(super) struct Serving {
    /// Logged in as root of the machine.
    pub(super) client: Client,
    pub(super) facts: MembershipFacts,
    is_voter: bool,
}

/// Returns `None` if the machine has no systemd, and the node does not run.
pub(super) async fn start(
    enrolment: &Enrolment,
    file: &Written,
    member: &Member,
) -> Result<Option<Serving>, Failure> {
    let (machine, data_dir) = (&enrolment.machine, &file.settings.data_dir);
    draft::discard(machine);
    enrolment.account.map_or(Ok(()), |account| hand_over(data_dir, account))?;
    // A restore gives the node the id of its settings, which may be that of an earlier node.
    let user = root_user::read(machine, member).and_then(|it| it.user);
    let mut is_renewed = user != Some(root_user::name(member.node));
    if is_renewed {
        root_user::renew(machine, data_dir, member)?;
    }
    if let Some(unit) = enrolment.unit {
        enrolment.step("starting warlockd.service");
        unit.allow(machine, data_dir)?;
        unit.enable()?;
    } else if TcpStream::connect(&file.local_address).await.is_err() {
        return Ok(None);
    }
    let mut misplaced = None;
    loop {
        let status = enrolment.unit.map(|it| status_of(it, member)).transpose()?;
        let why = match log_in(file, root_user::read(machine, member)).await {
            Ok(serving) if serving.is_voter || file.settings.is_observer => {
                return Ok(Some(serving));
            }
            Ok(_) => "it copies the data, and then gets its vote".to_owned(),
            // The user was deleted, or is younger than the backup that was restored.
            Err(failure) if failure.is_denied() && !is_renewed => {
                root_user::renew(machine, data_dir, member)?;
                is_renewed = true;
                failure.message
            }
            // It is closed for a moment after each start.
            Err(failure)
                if is_misplaced(&failure.message)
                    && misplaced.get_or_insert_with(Instant::now).elapsed() > CHECK_MAX =>
            {
                let message = failure.message.trim_start_matches("LOADING ");
                return Err(Failure::new(ErrorCode::RivalCluster, message)
                    .advise("Follow the advice in the message."));
            }
            Err(failure) => failure.message,
        };
        let why = status.filter(|it| !it.is_empty()).unwrap_or(why);
        enrolment.pause(&format!("waiting for n{}: {why}", member.node)).await?;
    }
}

/// Logs in at the node, if it serves.
pub(super) async fn log_in(file: &Written, root: Option<Credentials>) -> Result<Serving, Failure> {
    let (data_dir, address) = (&file.settings.data_dir, &file.local_address);
    let root = root.filter(|_| !root_user::is_requested(data_dir));
    let root = root.and_then(|it| root_user::with_ca(it, data_dir));
    let root = root.ok_or(Failure::new(ErrorCode::ClusterDown, "it does not serve yet"))?;
    let mut options = Options::new([address]);
    options.name = Some("warlock-admin".to_owned());
    let once = try_once(address.clone(), &options, REQUEST_MAX);
    let probe = Client::with_credentials(once, &root).map_err(unusable)?;
    ask(&probe, "READY").await?;
    let facts: MembershipFacts = describe(&probe, "MEMBERSHIP").await?;
    if facts.transitional || facts.address(facts.node).is_none() {
        return Err(Failure::new(ErrorCode::ClusterDown, "the membership is changing"));
    }
    let is_voter = facts.seated("voter").contains(&facts.node);
    Ok(Serving { client: probe.with_options(options), facts, is_voter })
}

/// What the node of the unit says of itself. Fails if it has exited.
fn status_of(unit: Unit, member: &Member) -> Result<String, Failure> {
    match unit.activity()? {
        Activity::Running(status) => Ok(status),
        Activity::Ended(status, text) => {
            let message = format!("n{} has exited with status {status}: {text}", member.node);
            Err(
                match status == DaemonExit::Permanent.code()
                    || ErrorCode::NodeRemoved.is_reported_in(&text)
                {
                    true => {
                        unit.disable()?;
                        Failure::new(ErrorCode::NodeRemoved, message).advise(REJOIN)
                    }
                    false => Failure::new(ErrorCode::Refused, message)
                        .advise("See `journalctl -u warlockd`, and run this command again."),
                },
            )
        }
    }
}

/// The result of both commands, as JSON and as text. Its JSON form is a public interface.
/// `init` adds `token`, and counts a new token as `changed`.
pub(super) fn outcome(
    enrolment: &Enrolment,
    (file, member): (&Written, &Member),
    serving: Option<&Serving>,
    is_new: bool,
) -> (Value, String) {
    let (node, address) = (member.node, file.settings.client_address());
    let seat = serving.map(|it| if it.is_voter { "voter" } else { "observer" });
    let start = serving.is_none().then(|| enrolment.machine.start_command());
    let already = if is_new { "" } else { "already " };
    let mut text = match seat {
        Some("voter") => format!("n{node} at {address} is {already}a voter.\n"),
        Some(_) => format!("n{node} at {address} is {already}an observer.\n"),
        None => format!("n{node} at {address} is {already}set up, and does not run.\n"),
    };
    text += "It requires TLS and a login. Root on this machine is an administrator: try `sudo \
             warlock-admin status`.\n";
    if let Some(command) = &start {
        text += &format!("\nsystemd does not run the node here. Start it with:\n\n  {command}\n");
    }
    let object = json!({
        "node": node,
        "seat": seat,
        "address": address,
        "cluster_id": member.cluster_id,
        "changed": is_new,
        "start_command": start,
    });
    (object, text)
}
