//! `init`: founds a cluster on this machine, and prints the token for the others.

use std::path::Path;

use serde_json::json;
use warlock_client::Credentials;
use warlock_errors::ErrorCode;

use super::draft::{self, Draft, Kind};
use super::member::{self, Serving};
use super::{Enrolment, occupied};
use crate::cli::enrol::Init;
use crate::commands::token::{self, Created};
use crate::machine::directory::{Content, Member};
use crate::machine::settings::{NodeSettings, SharedSettings, Written};
use crate::machine::{address, root_user, write_file};
use crate::output::failure::Failure;

pub(super) async fn init(enrolment: &Enrolment, request: &Init) -> Result<(), Failure> {
    let unfinished = Kind::Init.unfinished(&enrolment.machine);
    let written = enrolment.written(unfinished.as_ref())?;
    let is_new = written.is_none();
    let (file, member, mut created) = match written {
        Some(file) => {
            let data_dir = &file.settings.data_dir;
            let member = Content::of(data_dir)?.member().ok_or_else(|| lacks_data(data_dir))?;
            require_same(enrolment, &file.settings, request)?;
            (file, member, None)
        }
        None => {
            let file = choose(enrolment, request, unfinished)?.to_file();
            let (member, created) = found(enrolment, &file, request).await?;
            (file, member, created)
        }
    };
    let serving = member::start(enrolment, &file, &member).await?;
    if let Some(serving) = &serving {
        created = Some(invite(serving, &file, request).await?);
    }
    let (mut object, text) = member::outcome(enrolment, (&file, &member), serving.as_ref(), is_new);
    let output = &enrolment.output;
    let Some(created) = created else {
        output.show(&object, &format!("{text}\nThen run this command again for a token.\n"));
        return Ok(());
    };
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
        output.print_text(&format!("{}\n", created.terms()));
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
    let host = match &place.advertise {
        Some(host) => address::check(host).map(|()| host.clone())?,
        None => address::choose(&[])?,
    };
    let is_founded = Content::of(&data_dir)?.member().is_some();
    if let Some(earlier) = unfinished.filter(|it| is_founded && it.settings.host != host) {
        let what =
            format!("the cluster that an interrupted init began at {}", earlier.settings.host);
        return Err(occupied(&data_dir, &what));
    }
    let (has_etcd, has_gateway) = (request.etcd, request.gateway);
    let shared = SharedSettings { has_etcd, has_gateway, ..SharedSettings::default() };
    Ok(NodeSettings { node, data_dir, host, is_observer: false, shared })
}

/// Founds a cluster that is closed from its first moment, and gives the machine its settings.
/// Without systemd no node runs afterwards, so the token is made here.
async fn found(
    enrolment: &Enrolment,
    file: &Written,
    request: &Init,
) -> Result<(Member, Option<Created>), Failure> {
    let (machine, NodeSettings { node, data_dir, host, .. }) = (&enrolment.machine, &file.settings);
    enrolment
        .step(&format!("founding a cluster at {host}, with its data in {}", data_dir.display()));
    let mut draft = Draft::begin(enrolment, Kind::Init, file)?;
    let (user, password) = (root_user::name(*node), root_user::draw_secret()?);
    let users = format!("user {user} on #{} ~* &* +@all\n", root_user::hash(&password));
    let users = draft.hand("users.acl", &users)?;
    let token = draft.hand("token", &root_user::draw_secret()?)?;
    // An interrupted run may have founded the cluster with another password.
    if Content::of(data_dir)?.member().is_some() {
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
    let member = Content::of(data_dir)?.member().ok_or_else(|| lacks_data(data_dir))?;
    let created = match enrolment.unit {
        Some(_) => None,
        None => Some(invite(&serving, file, request).await?),
    };
    draft.is_kept = true;
    root_user::store(machine, &member, &password)?;
    write_file(&machine.settings_file(), &file.text, 0o644)?;
    draft.conclude();
    Ok((member, created))
}

async fn invite(serving: &Serving, file: &Written, request: &Init) -> Result<Created, Failure> {
    let shared = Some(file.settings.shared.clone());
    token::create(&serving.client, request.ttl, request.uses, shared).await
}

fn require_same(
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
        "Mount the volume with the data, run `join` with a token from a member, or restore a \
         backup. If the cluster is gone for good, delete /etc/warlock/warlock.toml and run `init` \
         again.",
    )
}
