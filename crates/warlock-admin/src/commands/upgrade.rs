//! `upgrade`: shows the progress of an upgrade, and makes it final.

use serde::Serialize;
use serde_json::json;
use warlock_client::{Client, Options};
use warlock_errors::ErrorCode;

use crate::cli::UpgradeAction;
use crate::cluster::distance::Distance;
use crate::cluster::health::Survey;
use crate::cluster::operator::Operator;
use crate::cluster::query::{describe, warlock};
use crate::cluster::status::{Node, Status};
use crate::cluster::survey::{SETTLING_MAX, ready_node, survey};
use crate::output::failure::Failure;
use crate::output::{Output, known, render};

/// The progress of an upgrade. Its JSON form is a public interface.
#[derive(Debug, Serialize)]
pub(super) struct Progress {
    /// In force.
    feature_version: u32,
    /// The newest that any node supports.
    feature_version_max: u32,
    nodes: Vec<Member>,
}

#[derive(Debug, Serialize)]
struct Member {
    id: u16,
    /// Of `warlockd`.
    version: Option<String>,
    feature_version_max: Option<u32>,
    upgrade_manual: Option<bool>,
    up: bool,
}

pub(super) async fn run(
    action: UpgradeAction,
    client: &Client,
    mut operator: Operator,
    output: &Output,
) -> Result<(), Failure> {
    let mut progress = look(client).await?;
    if matches!(action, UpgradeAction::Finish) {
        if let Some(message) = progress.obstacle() {
            return Err(Failure::new(ErrorCode::UpgradeBlocked, message));
        }
        let wanted = progress.feature_version_max;
        while progress.feature_version < wanted {
            // Ask each time: a master that steps down forgets the request.
            operator.ask_master(&warlock("UPGRADE").arg("FINISH")).await?;
            operator.pause(&format!("waiting for feature version {wanted}")).await?;
            progress = look(client).await?;
        }
        output.progress_end();
    }
    output.show(&progress, &progress.text(output));
    Ok(())
}

/// Warns before a member is removed during an upgrade: it may be the last one that keeps the old
/// feature version in force.
pub(super) async fn warn_of_removal(client: &Client, output: &Output) {
    // Briefly: if no node answers, the removal itself reports that.
    let call_timeout = Distance::of(client).within(client, SETTLING_MAX);
    let client = client.with_options(Options { call_timeout, ..client.options().clone() });
    let Ok(status) = describe::<Status>(&client, "STATUS").await else { return };
    // The id of the node does not matter when there is only its report.
    let progress = Progress::of(&Survey::new(0, status, Vec::new()));
    if progress.is_pending() {
        let text = "an upgrade is in progress. It becomes final, with no rollback, if all \
                    remaining members run the new release without cluster.upgrade = \"manual\"";
        output.remark(&format!("warning: {text}"), &json!({ "warning": text }));
    }
}

async fn look(client: &Client) -> Result<Progress, Failure> {
    let (_, survey) = survey(&ready_node(client).await?, SETTLING_MAX).await?;
    Ok(Progress::of(&survey))
}

impl Progress {
    /// Combines all reports. A node's own counts first.
    pub(super) fn of(survey: &Survey) -> Self {
        let member = |node: &Node| {
            let own = survey.report_of(node.id).into_iter().chain(survey.reports());
            let views = || own.clone().flat_map(|it| &it.nodes).filter(|it| it.id == node.id);
            let version = views().find_map(|it| it.version.clone());
            let told = views().find(|it| it.feature_version_max.is_some());
            Member {
                id: node.id,
                version,
                feature_version_max: told.and_then(|it| it.feature_version_max),
                upgrade_manual: told.map(|it| it.upgrade_manual),
                up: views().any(|it| !it.is_down()),
            }
        };
        let nodes: Vec<Member> = survey.status().nodes.iter().map(member).collect();
        let in_force = survey.reports().filter_map(|it| it.feature_version);
        let feature_version = in_force.max().unwrap_or_default();
        let supported = nodes.iter().filter_map(|it| it.feature_version_max);
        Self {
            feature_version,
            feature_version_max: supported.fold(feature_version, u32::max),
            nodes,
        }
    }

    /// Whether some node supports a newer feature version than the one in force.
    pub(super) const fn is_pending(&self) -> bool {
        self.feature_version < self.feature_version_max
    }

    /// Why the upgrade cannot be finished now, if it cannot.
    fn obstacle(&self) -> Option<String> {
        let wanted = self.feature_version_max;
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
    pub(super) fn summary(&self) -> String {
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

    fn text(&self, output: &Output) -> String {
        let mut table = output.table(&["NODE", "STATE", "VERSION", "SUPPORTS", "UPGRADE"]);
        for node in &self.nodes {
            table.add_row([
                format!("n{}", node.id).as_str(),
                if node.up { "up" } else { "down" },
                known(&node.version),
                known(&node.feature_version_max.map(|it| it.to_string())),
                node.upgrade_manual.map_or("?", |it| if it { "manual" } else { "auto" }),
            ]);
        }
        format!("{}\n\n{}", self.summary(), render(&table))
    }
}
