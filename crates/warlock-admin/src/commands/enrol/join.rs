//! `join TOKEN`: makes this machine a member of the cluster that the token names.

use std::path::Path;
use std::time::{Duration, Instant};

use warlock_errors::ErrorCode;
use warlock_settings::files::{Content, Member};
use warlock_wal::FsDisk;

use super::draft::{self, Draft, Kind};
use super::invitation::{Invitation, NEW_TOKEN};
use super::member::{self, Serving};
use super::{Enrolment, MOVE_ASIDE, occupied};
use crate::cli::enrol::Join;
use crate::machine::directory::content;
use crate::machine::settings::{NodeSettings, Ports, SharedSettings, Written};
use crate::machine::unit::{Activity, Unit};
use crate::machine::{address, root_user, write_file};
use crate::output::failure::Failure;

/// Has the node only ask these members for its admission. It prints a line for each answer: a word
/// for the kind, and the reason.
const ADMISSION: &str = "_WARLOCK_ADMISSION";

/// Without `--timeout`: how long no member may be reachable, and how long one may put the node off.
const UNREACHABLE_MAX: Duration = Duration::from_secs(5);
const WAITING_MAX: Duration = Duration::from_secs(30);

/// Data that cannot be that of a member is set aside, if the operator agrees.
pub(super) async fn join(
    enrolment: &Enrolment,
    request: &Join,
    invitation: &Invitation,
) -> Result<(), Failure> {
    let Err(failure) = attempt(enrolment, request, invitation).await else { return Ok(()) };
    let is_in_the_way = failure.next == MOVE_ASIDE
        || matches!(failure.code, ErrorCode::RivalCluster | ErrorCode::NodeRemoved);
    let may_confirm = request.place.yes || enrolment.output.can_ask;
    let own = enrolment.machine.member().filter(|_| is_in_the_way && may_confirm);
    let Some((file, _)) = own else { return Err(failure) };
    let data_dir = &file.settings.data_dir;
    let why = "It is of a removed node, another cluster or a copy. The machine joins anew.";
    enrolment.confirm_setting_aside(data_dir, why, &request.place)?;
    let activity = enrolment.unit.map(Unit::activity).transpose()?;
    enrolment.unit.map_or(Ok(()), Unit::stop)?;
    let unmovable = |error| {
        Failure::new(ErrorCode::DataDirUnusable, format!("cannot move the data: {error}"))
            .advise("Stop the node, and run this command again.")
    };
    let aside = FsDisk::open(data_dir).and_then(|disk| disk.set_aside()).map_err(unmovable)?;
    let outcome = attempt(enrolment, request, invitation).await;
    let Some(aside) = aside else { return outcome };
    // After a refused token, the machine is as it was.
    if outcome.is_err() && matches!(Content::of(data_dir), Content::Nothing) {
        FsDisk::open(data_dir).and_then(|disk| disk.take_back(&aside)).map_err(unmovable)?;
        let was_running = matches!(activity, Some(Activity::Running(_)));
        enrolment.unit.filter(|_| was_running).map_or(Ok(()), Unit::start)?;
    } else {
        enrolment.step(&format!("the earlier data is in {}", aside.display()));
    }
    outcome
}

async fn attempt(
    enrolment: &Enrolment,
    request: &Join,
    invitation: &Invitation,
) -> Result<(), Failure> {
    let unfinished = Kind::Join.unfinished(&enrolment.machine);
    let written = enrolment.written(unfinished.as_ref())?;
    let found = written.as_ref().map(|it| content(&it.settings.data_dir)).transpose()?;
    let earlier = found.and_then(Content::member);
    let is_new = earlier.is_none();
    let (file, member) = match (written, earlier) {
        (Some(file), Some(member)) => {
            require_cluster(&file.settings.data_dir, &member, invitation)?;
            require_same(enrolment, &file.settings, request)?;
            (file, member)
        }
        (written, _) => {
            let file = choose(enrolment, request, invitation, written, unfinished.as_ref())?;
            enter(enrolment, file, invitation).await?
        }
    };
    let serving = member::start(enrolment, &file, &member).await?;
    if let Some(Serving { facts, .. }) = &serving {
        // With a majority of several voters, the node is known to them.
        if facts.seated("voter") == [facts.node] && !invitation.names(facts, facts.node) {
            let what = "a cluster whose only voter is not named in the token";
            return Err(occupied(&file.settings.data_dir, what));
        }
    } else if !is_new && member.addresses.len() == 1 && !address::is_local(&file.settings.host) {
        return Err(occupied(&file.settings.data_dir, "the data of a node at another address"));
    }
    let (object, text) = member::outcome(enrolment, (&file, &member), serving.as_ref(), is_new);
    enrolment.output.show(&object, &text);
    Ok(())
}

/// The settings of the new node. A machine that joins again keeps its address and its directory
/// unless flags name others, and its whole file if that was edited.
fn choose(
    enrolment: &Enrolment,
    request: &Join,
    invitation: &Invitation,
    written: Option<Written>,
    unfinished: Option<&Written>,
) -> Result<Written, Failure> {
    if let Some(file) = written.as_ref().filter(|it| it.is_edited()) {
        let host = enrolment.choose_host(
            &request.place,
            Some(&file.settings.host),
            &invitation.members,
        )?;
        let file = file.moved_to(&host)?;
        require_same(enrolment, &file.settings, request)?;
        enrolment.check_directory(&file.settings.data_dir, false)?;
        return Ok(file);
    }
    let (place, earlier) = (&request.place, written.map(|it| it.settings));
    let data_dir = place.data_dir.clone().or(earlier.as_ref().map(|it| it.data_dir.clone()));
    let data_dir = data_dir.unwrap_or_else(|| enrolment.machine.default_data_dir());
    let ran = enrolment.check_directory(&data_dir, draft::names(unfinished, &data_dir))?;
    // The cluster assigns another id if this one was ever used.
    let node = ran.or(earlier.as_ref().map(|it| it.node)).unwrap_or(1);
    let host =
        enrolment.choose_host(place, earlier.as_ref().map(|it| &*it.host), &invitation.members)?;
    // Ports that this machine has chosen for itself stay.
    let ports = earlier.map(|it| it.shared.ports).filter(|it| *it != Ports::USUAL);
    let ports = ports.unwrap_or(invitation.shared.ports).or_given(place);
    let (is_observer, shared) =
        (request.observer, SharedSettings { ports, ..invitation.shared.clone() });
    Ok(NodeSettings { node, data_dir, host, is_observer, shared }.to_file())
}

/// Gets the admission, and gives the machine its settings.
async fn enter(
    enrolment: &Enrolment,
    file: Written,
    invitation: &Invitation,
) -> Result<(Written, Member), Failure> {
    let (machine, NodeSettings { data_dir, host, .. }) = (&enrolment.machine, &file.settings);
    let members = invitation.members.join(",");
    enrolment
        .step(&format!("asking {members} to admit {host}, with data in {}", data_dir.display()));
    let mut draft = Draft::begin(enrolment, Kind::Join, &file)?;
    // An interrupted run may have got that far.
    if content(data_dir)?.member().is_none() {
        let token = draft.hand("token", &invitation.join_token)?;
        draft.start(|node| {
            node.env(ADMISSION, members).arg("--cluster.token_file").arg(token);
        })?;
        await_admission(enrolment, &mut draft).await?;
    }
    draft.is_kept = true;
    let member = content(data_dir)?.member().ok_or_else(|| Failure::unexpected("the join"))?;
    require_cluster(data_dir, &member, invitation)?;
    root_user::renew(machine, data_dir, &member)?;
    let file = match file.is_edited() {
        true => file,
        false => NodeSettings { node: member.node, ..file.settings }.to_file(),
    };
    write_file(&machine.settings_file(), &file.text, 0o644)?;
    draft.conclude();
    enrolment.step(&format!("admitted as n{}", member.node));
    Ok((file, member))
}

/// A token is bound to the first directory that shows it. So the directory is kept, unless the
/// token is known to be refused, or to have reached no member.
async fn await_admission(enrolment: &Enrolment, draft: &mut Draft<'_>) -> Result<(), Failure> {
    let (mut answered, mut is_heard) = (None, false);
    draft.is_kept = true;
    loop {
        let report = draft.report();
        let (kind, reason) = report.split_once(' ').unwrap_or((&report, "the node starts"));
        is_heard |= kind == "waiting";
        let patience = if is_heard { WAITING_MAX } else { UNREACHABLE_MAX };
        let since = (!kind.is_empty()).then(|| answered.get_or_insert_with(Instant::now).elapsed());
        let is_overdue = !enrolment.is_patient && since.is_some_and(|it| it > patience);
        let failure = match kind {
            "admitted" => return Ok(()),
            "refused" => {
                is_heard = false;
                refusal(reason)
            }
            _ if let Err(failure) = draft.check() => failure,
            _ if !is_overdue && enrolment.pause(reason).await.is_ok() => continue,
            "unreachable" => Failure::new(
                ErrorCode::CannotConnect,
                format!("no member can be reached: {reason}"),
            )
            .advise(UNREACHABLE),
            _ => Failure::new(ErrorCode::TimedOut, format!("the node is not admitted: {reason}"))
                .advise("Follow the advice in the message, and run the same command again."),
        };
        draft.is_kept = is_heard;
        return Err(failure);
    }
}

const UNREACHABLE: &str = "Check that the member runs, and that its peer port is open between the \
                           machines. Then run this command again. --timeout waits longer.";

fn refusal(reason: &str) -> Failure {
    // The member's own advice is for a node that is set up by hand.
    let cause = reason.split(": run `warlock-admin token create`").next().unwrap_or(reason);
    let next = if ErrorCode::TokenRefused.is_reported_in(reason) {
        NEW_TOKEN
    } else {
        "Follow the advice in the message."
    };
    Failure::new(ErrorCode::NotAdmitted, cause).advise(next)
}

fn require_cluster(
    data_dir: &Path,
    member: &Member,
    invitation: &Invitation,
) -> Result<(), Failure> {
    match member.continues(&invitation.cluster_id) {
        true => Ok(()),
        false => Err(occupied(data_dir, "the data of another cluster than that of the token")),
    }
}

fn require_same(
    enrolment: &Enrolment,
    settings: &NodeSettings,
    request: &Join,
) -> Result<(), Failure> {
    let further = [("--observer (cluster.join_as)", request.observer && !settings.is_observer)];
    enrolment.require_same(settings, &request.place, &further)
}
