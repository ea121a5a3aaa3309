//! `secure`, `cert` and `audit`.

mod account;
mod audit;
pub(crate) mod cert;
mod init;
mod report;
mod retirement;
pub(crate) mod user;

use serde_json::json;
use warlock_client::{Client, Command, Value};
use warlock_errors::ErrorCode;

pub(super) use self::audit::{acts, audit};
pub(super) use self::cert::cert;
pub(super) use self::report::Report;
use self::report::Reports;
pub(super) use self::user::user;
use crate::cli::Arguments;
use crate::cli::security::SecureAction;
use crate::cluster::operator::Operator;
use crate::cluster::query::warlock;
use crate::output::Output;
use crate::output::failure::Failure;

pub(super) async fn secure(
    action: &SecureAction,
    arguments: &Arguments,
    operator: &Operator,
    output: &Output,
) -> Result<(), Failure> {
    match action {
        SecureAction::Init { out, user } => {
            return init::init(out, user, arguments, operator, output).await;
        }
        SecureAction::Status => {
            let reports = Reports::gather(operator.client()).await?;
            output.show(&reports.json(), &reports.text());
        }
        SecureAction::Enforce { force } => {
            enforce(operator, *force).await?;
            let text = "enforced: TLS, logins and join tokens are required, and `default` is off\n";
            output.show(&json!({ "enforced": true }), text);
        }
        SecureAction::Rotate => {
            require_all_up(operator).await?;
            operator.ask(&warlock("SECURE").arg("ROTATE")).await?;
            let secret = await_keys(operator, output).await?.secret;
            output.show(&json!({ "secret": secret }), "every member uses a new secret\n");
        }
    }
    Ok(())
}

async fn enforce(operator: &Operator, is_forced: bool) -> Result<(), Failure> {
    let reports = Reports::gather(operator.client()).await?;
    let obstacles = reports.obstacles();
    if reports.asked().authority.is_some() && !is_forced && !obstacles.is_empty() {
        let message = format!("nothing was changed:\n  {}", obstacles.join("\n  "));
        return Err(Failure::new(ErrorCode::ClientsWouldBeLockedOut, message));
    }
    let command = warlock("SECURE").arg("ENFORCE");
    operator.ask(&if is_forced { command.arg("FORCE") } else { command }).await?;
    Ok(())
}

/// New keys take effect only when every member holds them.
async fn require_all_up(operator: &Operator) -> Result<(), Failure> {
    let status = operator.status().await?;
    let down = status.nodes.iter().filter(|node| node.is_down()).map(|node| node.id);
    match names(down) {
        Some(names) if status.master.is_some() => {
            let message = format!("every member must receive the new keys. Down: {names}");
            let next = "Nothing was changed. Start the nodes that are down, or remove them.";
            Err(Failure::new(ErrorCode::Refused, message).advise(next))
        }
        _ => Ok(()),
    }
}

/// Waits until the keys that were announced are in force.
async fn await_keys(operator: &Operator, output: &Output) -> Result<Report, Failure> {
    loop {
        let report = Report::of(operator.client()).await?;
        let Some(lacking) = &report.waiting_for else {
            output.progress_end();
            return Ok(report);
        };
        let lacking = names(lacking.iter().copied()).unwrap_or_else(|| "the cluster".to_owned());
        let paused = operator.pause(&format!("waiting for {lacking} to take the new keys")).await;
        paused
            .map_err(|it| it.advise("It goes on by itself: see `warlock-admin secure status`."))?;
    }
}

/// Sends a command whose reply is a text.
async fn text_of(client: &Client, command: &Command) -> Result<String, Failure> {
    let Value::Bulk(text) = client.call(command).await? else {
        return Err(Failure::unexpected("CERT"));
    };
    Ok(String::from_utf8_lossy(&text).into_owned())
}

fn names(ids: impl Iterator<Item = u16>) -> Option<String> {
    let names: Vec<String> = ids.map(|id| format!("n{id}")).collect();
    (!names.is_empty()).then(|| names.join(", "))
}
