//! `readdress`: records the new addresses of nodes.
//!
//! On a machine that has moved, it first tells the machine's own node. That node then dials the new
//! addresses and announces its own, so the cluster has a majority even if all machines have moved.

use std::collections::BTreeMap;
use std::fs;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use serde_json::json;
use warlock_client::{Client, Options};
use warlock_errors::{AdminExit, ErrorCode};
use warlock_wal::{ADDRESS_FILE, MOVES_FILE};

use super::Change;
use crate::cli::{Action, Arguments, Stored};
use crate::cluster::login::login;
use crate::cluster::query::describe;
use crate::cluster::status::{Node, Status};
use crate::commands::transfer::hand_over;
use crate::machine::address::{self, host_of};
use crate::machine::unit::Unit;
use crate::machine::{Machine, write_file};
use crate::output::Output;
use crate::output::failure::Failure;

/// How long the nodes have to find each other, before the rest is left to the next machine.
const MEETING_MAX: Duration = Duration::from_secs(8);

/// Pause between two looks at the node of this machine, and the limit of each.
const PAUSE: Duration = Duration::from_millis(200);
const LOOK_MAX: Duration = Duration::from_secs(2);

/// Refusals that pass once the nodes have caught up with a restart or a new master.
const UNSETTLED: [ErrorCode; 2] = [ErrorCode::WouldLoseQuorum, ErrorCode::MasterReaddress];

const WITHOUT_MAJORITY: &str = "Check the address, and `warlock-admin status`. If a majority has \
                                moved, name all nodes with their new addresses.";

/// If the command moves the node of this machine, restarts that node at its new address.
pub(in crate::commands) async fn prepare(
    arguments: &mut Arguments,
    output: &Output,
) -> Result<(), Failure> {
    let (machine, limit) = (Machine::this(), arguments.timeout());
    let Action::Readdress { moves, consent, .. } = &mut arguments.action else { return Ok(()) };
    let own = machine.member().filter(|_| matches!(arguments.login.stored, Stored::Used(_)));
    let Some((file, member)) = own else {
        let failure = Failure::new(ErrorCode::InvalidUsage, "name a node and its new peer address");
        let next = "Only root on a machine that `init` or `join` has set up can leave them out.";
        return if moves.is_empty() { Err(failure.advise(next)) } else { Ok(()) };
    };
    if moves.is_empty() {
        let host = match address::is_local(&file.settings.host) {
            true => file.settings.host.clone(),
            false => address::choose(&member.others())?,
        };
        moves.insert(member.node, format!("{host}:{}", file.settings.shared.ports.peer));
    }
    let Some(peer) = moves.get(&member.node).filter(|_| !consent.dry_run).cloned() else {
        return Ok(());
    };
    let lines = String::from_iter(moves.iter().map(|(node, it)| format!("{node} {it}\n")));
    let (host, data_dir) = (host_of(&peer), &file.settings.data_dir);
    address::check(host)?;
    if !address::is_local(host) {
        let note = format!("no interface has {host}: that is right only behind NAT");
        output.remark(&format!("note: {note}"), &json!({ "note": note }));
    }
    // The master may be among them, and still name its old address.
    let others = moves.iter().filter(|it| *it.0 != member.node);
    let port = file.settings.shared.ports.client;
    let others = Vec::from_iter(others.map(|it| format!("{}:{port}", host_of(it.1))));
    let before = look(arguments, &file.local_address).await.ok().and_then(|it| it.unready);
    if let Some(reason) = before.filter(|it| ErrorCode::CopiedNode.is_reported_in(it)) {
        return Err(Failure::new(ErrorCode::RivalCluster, reason)
            .advise("Both would grant the same locks."));
    }
    let is_new = member.addresses.get(&member.node) != Some(&peer);
    let file = file.moved_to(host)?;
    write_file(&machine.settings_file(), &file.text, 0o644)?;
    if is_new {
        write_file(&data_dir.join(MOVES_FILE), &lines, 0o644)?;
    } else {
        // A move that was named by mistake ends, and the address may be behind NAT now.
        let _absent = [MOVES_FILE, ADDRESS_FILE].map(|it| fs::remove_file(data_dir.join(it)));
    }
    Unit::on(&machine)?.map_or(Ok(()), Unit::start)?;
    let began = Instant::now();
    loop {
        let why = match look(arguments, &file.local_address).await {
            Ok(status) if !is_new || has_restarted(&status, member.node, host, began) => break,
            Ok(_) => "it has not started again".to_owned(),
            Err(failure) => failure.message,
        };
        if began.elapsed() > limit {
            let message = format!("n{} does not run at {host}: {why}", member.node);
            return Err(Failure::new(ErrorCode::TimedOut, message)
                .advise("Start it, and run this command again."));
        }
        output.progress(&format!("waiting for n{}: {why}", member.node));
        tokio::time::sleep(PAUSE).await;
    }
    (arguments.addr, arguments.urls) = ([vec![file.local_address], others].concat(), Vec::new());
    Ok(())
}

/// The client address shows it, unless that has a host of its own. A node looks once a second.
fn has_restarted(status: &Status, node: u16, host: &str, began: Instant) -> bool {
    let shown = status.node(node).and_then(|it| it.addr.as_deref());
    shown.is_some_and(|it| host_of(it) == host) || began.elapsed() > MEETING_MAX
}

/// Whether a node still gives clients the host that it has left. Its machine has not run the
/// command yet, so it cannot reach the other moved nodes.
fn lags_behind(node: &Node, moved_to: &str) -> bool {
    let [client, peer] = [&node.addr, &node.peer].map(|it| it.as_deref().map(host_of));
    client.is_some_and(|it| Some(it) == peer && it != host_of(moved_to))
}

async fn look(arguments: &Arguments, address: &str) -> Result<Status, Failure> {
    let options = Options { call_timeout: LOOK_MAX, ..Options::new([address]) };
    describe(&Client::with_login(options, login(arguments)?), "STATUS").await
}

impl Change<'_> {
    /// Records these peer addresses. Of several, none is recorded before all nodes are connected.
    pub(in crate::commands) async fn readdress_all(
        mut self,
        moves: &BTreeMap<u16, String>,
        arguments: &Arguments,
    ) -> Result<ExitCode, Failure> {
        let (output, dry_run) = (self.output, self.consent.dry_run);
        // The form with one node has always refused an address that is no change.
        let is_strict =
            matches!(&arguments.action, Action::Readdress { words, .. } if words.len() == 2);
        let mut missing = self.await_nodes(moves).await?;
        missing.retain(|_| moves.len() > 1);
        let (mut object, mut text) = (json!({ "recorded": !dry_run }), String::new());
        let (are_connected, began) = (missing.is_empty(), Instant::now());
        let may_pass = |code| code == ErrorCode::NotAtAddress || UNSETTLED.contains(&code);
        for (&node, peer) in moves.iter().filter(|_| are_connected) {
            if is_strict || self.operator.membership().await?.address(node) != Some(peer) {
                let mut outcome = self.readdress(node, peer).await;
                while let Some(failure) = outcome.as_ref().err().filter(|_| moves.len() > 1)
                    && UNSETTLED.contains(&failure.code)
                    && began.elapsed() < MEETING_MAX
                {
                    self.operator.pause(&failure.message).await?;
                    outcome = self.readdress(node, peer).await;
                }
                match outcome {
                    Ok(plan) if is_strict => (object, text) = (json!(plan), plan.to_string()),
                    // A node still runs with the old addresses.
                    Err(failure) if moves.len() > 1 && may_pass(failure.code) => {
                        missing.push(node);
                        continue;
                    }
                    Err(failure) if failure.code == ErrorCode::Unknown && moves.len() == 1 => {
                        return Err(failure.advise(WITHOUT_MAJORITY));
                    }
                    other => drop(other?),
                }
            }
            text +=
                &format!("n{node} {} reached at {peer}\n", if dry_run { "would be" } else { "is" });
        }
        if !missing.is_empty() {
            let names = Vec::from_iter(missing.iter().map(|it| format!("n{it}"))).join(", ");
            text += &format!("Not finished. Run the same command on the machine of {names}.\n");
            object = json!({ "recorded": false, "waiting_for": missing });
        }
        output.show(&object, &text);
        Ok(if missing.is_empty() { 0 } else { AdminExit::Unknown.code() }.into())
    }

    /// Waits until the node of this machine has a master and sees the moved nodes. Returns those
    /// that it does not see at their new addresses.
    async fn await_nodes(&self, moves: &BTreeMap<u16, String>) -> Result<Vec<u16>, Failure> {
        let began = Instant::now();
        loop {
            let status = self.operator.status().await?;
            let is_missing = |id: &u16| {
                status.node(*id).is_some_and(|it| it.is_down() || lags_behind(it, &moves[id]))
            };
            let missing = Vec::from_iter(moves.keys().copied().filter(is_missing));
            let is_whole = missing.is_empty() && status.master.is_some();
            if is_whole || moves.len() == 1 || began.elapsed() > MEETING_MAX {
                self.output.progress_end();
                return Ok(missing);
            }
            self.operator.pause("waiting for the other nodes").await?;
        }
    }

    /// The master cannot check its own address, so it transfers the leadership first, unless it is
    /// the only voter.
    async fn readdress(&mut self, node: u16, peer: &str) -> Result<super::Plan, Failure> {
        let is_alone = self.operator.membership().await?.seated("voter").len() == 1;
        let is_master = self.operator.status().await?.master == Some(node);
        if is_master && !is_alone && !self.consent.dry_run {
            self.operator.require_access_beyond(node).await?;
            hand_over(&mut self.operator, None, node).await?;
        }
        let change = ["READDRESS", &node.to_string(), peer];
        let confirmed = self.confirm(&change).await?;
        self.decide(&change, confirmed).await
    }
}
