//! `warlock-admin upgrade`: shows how far an upgrade is, and makes it final.

use clap::Subcommand;
use comfy_table::Cell;
use serde::Serialize;
use serde_json::json;
use warlock_client::{Client, Command, Options};

use crate::cluster::status::{Node, Status, known};
use crate::cluster::survey::{SETTLING_MAX, survey};
use crate::commands::membership::Operator;
use crate::commands::{describe, one_that_serves};
use crate::output::Output;
use crate::output::failure::{Failure, Kind};

/// The feature version of release 0.1.0, which does not report one.
const UNREPORTED: u32 = 1;

/// What to do about an upgrade.
#[derive(Clone, Copy, Debug, Subcommand)]
pub(crate) enum UpgradeAction {
    /// Show the feature version of the cluster, and the version that each node supports.
    Status,
    /// Put the new feature version into force, where cluster.upgrade is "manual".
    ///
    /// Every member must be up and run the new program. Afterwards no node can go back to the
    /// earlier release.
    Finish,
}

/// How far an upgrade is. Its JSON form is a public interface.
#[derive(Debug, Serialize)]
pub(crate) struct Progress {
    /// In force.
    feature_version: u32,
    /// The newest that any node supports.
    feature_version_max: u32,
    nodes: Vec<Member>,
}

#[derive(Debug, Serialize)]
struct Member {
    id: u64,
    /// Of `warlockd`.
    version: Option<String>,
    feature_version_max: Option<u32>,
    upgrade_manual: Option<bool>,
    up: bool,
}

/// Does what the action says.
pub(crate) async fn act(
    action: UpgradeAction,
    client: &Client,
    mut operator: Operator<'_>,
    output: &Output,
) -> Result<(), Failure> {
    let mut progress = look(client).await?;
    if matches!(action, UpgradeAction::Finish) {
        if let Some(message) = progress.obstacle() {
            let next = "nothing was changed; see `warlock-admin upgrade status`";
            return Err(Failure { kind: Kind::Refused, message, next });
        }
        let wanted = progress.feature_version_max;
        while progress.feature_version < wanted {
            // Again each time: a master that steps down forgets the request.
            operator.ask_master(&Command::new("WARLOCK").args(["UPGRADE", "FINISH"])).await?;
            operator.pause(&format!("waiting for feature version {wanted}")).await?;
            progress = look(client).await?;
        }
        output.progress_end();
    }
    match output.json {
        true => output.print_json(&progress),
        false => progress.print(output),
    }
    Ok(())
}

/// Warns before a member is removed during an upgrade: it may be the last one that keeps the old
/// feature version in force.
pub(crate) async fn warn_of_removal(options: Options, output: &Output) {
    // Briefly: if no node answers, the removal itself reports that.
    let client = Client::new(Options { call_timeout: SETTLING_MAX, ..options });
    let Ok(status) = describe::<Status>(&client, "STATUS").await else { return };
    let progress = Progress::of(&status);
    let mut versions = progress.nodes.iter().filter_map(|it| it.version.as_ref());
    let first = versions.next();
    let is_mixed = status.feature_version.is_none() && versions.any(|it| Some(it) != first);
    if progress.is_pending() || is_mixed {
        let text = "an upgrade is in progress. It becomes final, with no rollback, if all \
                    remaining members run the new release without cluster.upgrade = \"manual\"";
        output.remark(&format!("warning: {text}"), &json!({ "warning": text }));
    }
}

async fn look(client: &Client) -> Result<Progress, Failure> {
    let (_, status) = survey(&one_that_serves(client).await?, SETTLING_MAX).await?;
    Ok(Progress::of(&status))
}

impl Progress {
    /// Combines what all nodes say: one of release 0.1.0 knows nothing of feature versions.
    pub(crate) fn of(status: &Status) -> Self {
        let all = || std::iter::once(status).chain(&status.others);
        let member = |node: &Node| {
            let own = all().find(|it| it.local == node.id).into_iter().chain(all());
            let views = || own.clone().flat_map(|it| &it.nodes).filter(|it| it.id == node.id);
            let version = views().find_map(|it| it.version.clone());
            let is_old = version.as_ref().is_some_and(|it| it.starts_with("0.1."));
            let told = views().find(|it| it.feature_version_max.is_some()).filter(|_| !is_old);
            Member {
                id: node.id,
                version,
                feature_version_max: told
                    .and_then(|it| it.feature_version_max)
                    .or(is_old.then_some(UNREPORTED)),
                upgrade_manual: told.map(|it| it.upgrade_manual).or(is_old.then_some(false)),
                up: views().any(|it| it.state != "down"),
            }
        };
        let nodes: Vec<Member> = status.nodes.iter().map(member).collect();
        let feature_version = all().filter_map(|it| it.feature_version).fold(UNREPORTED, u32::max);
        let supported = nodes.iter().filter_map(|it| it.feature_version_max);
        Self {
            feature_version,
            feature_version_max: supported.fold(feature_version, u32::max),
            nodes,
        }
    }

    /// Whether some node supports a newer feature version than the one in force.
    pub(crate) const fn is_pending(&self) -> bool {
        self.feature_version < self.feature_version_max
    }

    /// Why the upgrade cannot be finished now, if it cannot.
    fn obstacle(&self) -> Option<String> {
        let wanted = self.feature_version_max.max(UNREPORTED + 1);
        if self.feature_version >= wanted {
            return None;
        }
        let is_old = |it: &Member| it.up && it.feature_version_max.is_some_and(|it| it < wanted);
        let old = self.names(is_old).map(|names| format!("upgrade warlockd on {names}"));
        let down = self.names(|it| !it.up).map(|names| format!("start or remove {names}"));
        let steps: Vec<String> = old.into_iter().chain(down).collect();
        (!steps.is_empty()).then(|| {
            format!("feature version {wanted} needs every member: {}", steps.join(", and "))
        })
    }

    /// The state of the upgrade, and the next step.
    pub(crate) fn summary(&self) -> String {
        let (in_force, wanted) = (self.feature_version, self.feature_version_max);
        let manual = self.names(|it| it.upgrade_manual == Some(true));
        let rest = match (self.is_pending(), self.obstacle(), manual) {
            (false, ..) => "no upgrade is in progress".to_owned(),
            (true, Some(obstacle), _) => obstacle,
            (true, None, Some(names)) => format!(
                "every member supports {wanted}, and cluster.upgrade is \"manual\" on {names}: \
                 run `warlock-admin upgrade finish`"
            ),
            (true, None, None) => format!("{wanted} takes effect when a master hears every member"),
        };
        format!("feature version {in_force} is in force; {rest}")
    }

    fn names(&self, is_meant: impl Fn(&Member) -> bool) -> Option<String> {
        let meant = self.nodes.iter().filter(|it| is_meant(it));
        let names: Vec<String> = meant.map(|it| format!("n{}", it.id)).collect();
        (!names.is_empty()).then(|| names.join(", "))
    }

    fn print(&self, output: &Output) {
        output.print(format!("{}\n\n", self.summary()).as_bytes());
        let mut table = output.table(&["NODE", "STATE", "VERSION", "SUPPORTS", "UPGRADE"]);
        for node in &self.nodes {
            let supports = node.feature_version_max.map(|it| it.to_string());
            let mode = node.upgrade_manual.map(|it| if it { "manual" } else { "auto" }.to_owned());
            table.add_row([
                Cell::new(format!("n{}", node.id)),
                Cell::new(if node.up { "up" } else { "down" }),
                Cell::new(known(node.version.as_ref())),
                Cell::new(known(supports.as_ref())),
                Cell::new(known(mode.as_ref())),
            ]);
        }
        output.print_table(&table);
    }
}
