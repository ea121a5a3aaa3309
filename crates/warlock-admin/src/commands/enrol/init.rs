//! `init`: founds a cluster on this machine, and prints the token for the others.

use std::path::Path;

use serde_json::json;
use warlock_client::{Client, Command, Credentials};
use warlock_errors::ErrorCode;
use warlock_node::status::MembershipFacts;
use warlock_settings::files::Member;
use warlock_settings::start::Start;

use super::draft::{self, Draft, Kind};
use super::member::{self, Serving};
use super::{Enrolment, occupied, restore, standing_token};
use crate::cli::enrol::Init;
use crate::cluster::query::describe;
use crate::commands::archives::HOW_TO_ARCHIVE;
use crate::commands::token::Created;
use crate::machine::directory::content;
use crate::machine::settings::{NodeSettings, SharedSettings, Written};
use crate::machine::{root_user, write_file};
use crate::output::failure::Failure;

pub(super) async fn init(enrolment: &Enrolment, request: &Init) -> Result<(), Failure> {
    let (machine, output) = (&enrolment.machine, &enrolment.output);
    let unfinished = Kind::Init.unfinished(machine);
    let (mut is_new, mut token) = (true, None);
    let (file, member) = if let Some(backup) = &request.restore.file {
        restore::restore(enrolment, request, backup).await?
    } else if let Some(file) = enrolment.written(unfinished.as_ref())? {
        let data_dir = &file.settings.data_dir;
        // Its node would wait for another cluster to admit it.
        let waits = file.start(machine) == Some(Start::Join(None));
        let member = content(data_dir)?.member().filter(|_| !waits);
        let member = member.ok_or_else(|| lacks_data(data_dir))?;
        require_same(enrolment, &file.settings, request)?;
        is_new = false;
        (file, member)
    } else {
        let file = choose(enrolment, request, unfinished)?.to_file();
        let (member, created) = found(enrolment, &file, request).await?;
        token = created;
        (file, member)
    };
    let serving = member::start(enrolment, &file, &member).await?;
    if let Some(Serving { client, .. }) = &serving {
        delete_former_roots(client).await?;
        token = standing_token::get(machine, client, request, &file.settings.shared).await?;
    }
    let (mut object, text) = member::outcome(enrolment, (&file, &member), serving.as_ref(), is_new);
    let Some((created, is_token_new)) = token else {
        let next = if request.uses == 0 {
            ""
        } else {
            "\nThen run `sudo warlock-admin init` for a token.\n"
        };
        output.show(&object, &format!("{text}{next}\n{HOW_TO_ARCHIVE}\n"));
        return Ok(());
    };
    output.keep_private()?;
    object["changed"] = json!(is_new || is_token_new);
    let command = format!("sudo warlock-admin join {}", created.token);
    if output.json {
        object["token"] = json!(created.token);
        object["token_id"] = json!(created.id);
        object["ttl_seconds"] = json!(created.ttl_seconds);
        object["uses"] = json!(created.uses);
        object["join_command"] = json!(command);
        output.print_json(&object);
    } else {
        output.print_text(&format!("{text}\nOn each of the other machines, run:\n\n"));
        // A line that is broken to fit the terminal could not be copied.
        output.print(format!("  {command}\n\n").as_bytes());
        output.print_text(&format!("{}\n\n{HOW_TO_ARCHIVE}\n", created.terms()));
    }
    Ok(())
}

/// The settings of the founder. Those of an interrupted run stay once it has founded the cluster.
fn choose(
    enrolment: &Enrolment,
    request: &Init,
    unfinished: Option<Written>,
) -> Result<NodeSettings, Failure> {
    let (machine, place) = (&enrolment.machine, &request.place);
    let data_dir = place.data_dir.clone().unwrap_or_else(|| machine.default_data_dir());
    let is_resumed = draft::names(unfinished.as_ref(), &data_dir);
    let node = enrolment.check_directory(&data_dir, is_resumed)?.unwrap_or(1);
    let host = enrolment.choose_host(place, None, &[])?;
    let is_founded = content(&data_dir)?.member().is_some();
    if let Some(earlier) = unfinished.filter(|it| is_founded && it.settings.host != host) {
        let what =
            format!("the cluster that an interrupted init began at {}", earlier.settings.host);
        return Err(occupied(&data_dir, &what));
    }
    Ok(NodeSettings { node, data_dir, host, is_observer: false, shared: shared(request, None) })
}

/// What the flags ask for, in addition to what an `earlier` cluster has served.
pub(super) fn shared(request: &Init, earlier: Option<&SharedSettings>) -> SharedSettings {
    let earlier = earlier.cloned().unwrap_or_default();
    let (has_etcd, has_gateway) =
        (request.etcd || earlier.has_etcd, request.gateway || earlier.has_gateway);
    SharedSettings {
        has_etcd,
        has_gateway,
        ports: earlier.ports.or_given(&request.place),
        ..earlier
    }
}

/// Founds a cluster that is closed from its first moment, and gives the machine its settings.
/// Without systemd no node runs afterwards, so the token is made here.
async fn found(
    enrolment: &Enrolment,
    file: &Written,
    request: &Init,
) -> Result<(Member, Option<(Created, bool)>), Failure> {
    let (machine, NodeSettings { node, data_dir, host, .. }) = (&enrolment.machine, &file.settings);
    enrolment
        .step(&format!("founding a cluster at {host}, with its data in {}", data_dir.display()));
    let mut draft = Draft::begin(enrolment, Kind::Init, file)?;
    let (user, password) = (root_user::name(*node), root_user::draw_secret()?);
    let users = format!("user {user} on #{} ~* &* +@all\n", root_user::hash(&password));
    let users = draft.hand("users.acl", &users)?;
    let token = draft.hand("token", &root_user::draw_secret()?)?;
    // An interrupted run may have founded the cluster with another password.
    if content(data_dir)?.member().is_some() {
        root_user::request(data_dir, *node, &password)?;
    }
    draft.start(|node| {
        node.arg("--bootstrap").arg("--cluster.token_file").arg(token);
        node.arg("--security.users_file").arg(users);
    })?;
    let serving = loop {
        draft.check()?;
        match member::log_in(file, Some(Credentials::new(&user, &password))).await {
            Ok(serving) => break serving,
            Err(failure) => enrolment.pause(&format!("n{node}: {}", failure.message)).await?,
        }
    };
    let member = content(data_dir)?.member().ok_or_else(|| lacks_data(data_dir))?;
    let created = match enrolment.unit {
        Some(_) => None,
        None => {
            standing_token::get(machine, &serving.client, request, &file.settings.shared).await?
        }
    };
    draft.is_kept = true;
    root_user::store(machine, &member, &password)?;
    write_file(&machine.settings_file(), &file.text, 0o644)?;
    draft.conclude();
    Ok((member, created))
}

/// A restored or recovered cluster has the users of machines that are no members of it.
async fn delete_former_roots(client: &Client) -> Result<(), Failure> {
    // In this order, a machine that joins meanwhile keeps its user.
    let users: Vec<String> = client.query(&Command::new("ACL").arg("USERS")).await?;
    let facts: MembershipFacts = describe(client, "MEMBERSHIP").await?;
    let is_former =
        |user: &&String| root_user::node_of(user).is_some_and(|it| facts.address(it).is_none());
    for user in users.iter().filter(is_former) {
        client.call(&Command::new("ACL").args(["DELUSER", user])).await?;
    }
    Ok(())
}

pub(super) fn require_same(
    enrolment: &Enrolment,
    settings: &NodeSettings,
    request: &Init,
) -> Result<(), Failure> {
    let further = [
        ("--etcd (etcd.listen)", request.etcd && !settings.shared.has_etcd),
        ("--gateway (gateway.listen)", request.gateway && !settings.shared.has_gateway),
    ];
    enrolment.require_same(settings, &request.place, &further)
}

fn lacks_data(data_dir: &Path) -> Failure {
    let message = format!(
        "this machine has been a member of a cluster, and {} lacks its data. A second cluster \
         would grant the same locks, so none was founded",
        data_dir.display()
    );
    Failure::new(ErrorCode::DataDirUnusable, message).advise(
        "Mount the volume with the data, run `join` with a token from a member, or add --restore. \
         If the cluster is gone for good, delete /etc/warlock/warlock.toml and run `init` \
         again.",
    )
}
