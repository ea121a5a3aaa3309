//! `app`: deploys, lists and removes the web apps that the gateways serve.

use std::path::Path;

use serde::Serialize;
use serde_json::json;
use warlock_client::internal::{App, AppError, AppFiles, Existing};
use warlock_client::{Client, Command};
use warlock_errors::ErrorCode;
use warlock_resp::text::quote;

use crate::cli::app::AppAction;
use crate::output::failure::Failure;
use crate::output::{Output, counted, render};

/// An app. Its JSON form is a public interface.
#[derive(Serialize)]
struct Deployed<'a> {
    name: &'a str,
    hosts: &'a [String],
    /// How the keys of its pages begin.
    prefix: String,
    files: u64,
}

impl<'a> Deployed<'a> {
    fn new(app: &'a App, files: u64) -> Self {
        Self { name: app.name(), hosts: app.hosts(), prefix: app.prefix(), files }
    }
}

pub(super) async fn run(
    action: &AppAction,
    client: &Client,
    output: &Output,
) -> Result<(), Failure> {
    match action {
        AppAction::Deploy { name, directory, serve_as, publish_existing } => {
            let existing = if *publish_existing { Existing::Publish } else { Existing::Refuse };
            deploy(App::new(name, serve_as).map_err(failure)?, directory, existing, client, output)
                .await
        }
        AppAction::List => list(client, output).await,
        AppAction::Remove { name } => remove(name, client, output).await,
    }
}

async fn deploy(
    mut app: App,
    directory: &Path,
    existing: Existing,
    client: &Client,
    output: &Output,
) -> Result<(), Failure> {
    let files = AppFiles::read(directory);
    let files = files.map_err(|error| Failure::new(ErrorCode::InvalidUsage, error.to_string()))?;
    let progress = |bytes| output.progress(&format!("{bytes} of {} bytes", files.bytes()));
    app.deploy(client, &files, existing, progress).await.map_err(failure)?;
    output.progress_end();
    let deployed = Deployed::new(&app, files.count() as u64);
    let text = format!(
        "{} is deployed with {}. Each gateway serves it on its port as:\n  {}\n",
        app.name(),
        counted(deployed.files, "file"),
        app.hosts().join("\n  ")
    );
    output.show(&deployed, &text);
    Ok(())
}

async fn list(client: &Client, output: &Output) -> Result<(), Failure> {
    let (apps, mut all) = (App::list(client).await?, Vec::new());
    let mut table = output.table(&["APP", "FILES", "HOSTS"]);
    for app in &apps {
        let files: u64 = client.query(&Command::new("HLEN").arg(app.files_key())).await?;
        let hosts = app.hosts().join(" ");
        table.add_row([app.name(), &files.to_string(), &hosts]);
        all.push(Deployed::new(app, files));
    }
    let text = if all.is_empty() { "no apps\n".to_owned() } else { render(&table) };
    output.show(&json!({ "apps": all }), &text);
    Ok(())
}

async fn remove(name: &str, client: &Client, output: &Output) -> Result<(), Failure> {
    let apps = App::list(client).await?;
    let mut app = apps.into_iter().find(|app| app.name().eq_ignore_ascii_case(name));
    // Its user may have been deleted by itself.
    if let Some(rest) = App::new(name, &[]).ok().filter(|_| app.is_none()) {
        let has_files: bool = client.query(&Command::new("EXISTS").arg(rest.files_key())).await?;
        app = has_files.then_some(rest);
    }
    let Some(app) = app else {
        let message = format!("there is no app {}: see `warlock-admin app list`", quote(name));
        return Err(Failure::new(ErrorCode::InvalidUsage, message));
    };
    app.remove(client).await?;
    let text = format!("{} is removed. Its keys {}* stay.\n", app.name(), app.prefix());
    output.show(&json!({ "removed": app.name() }), &text);
    Ok(())
}

fn failure(error: AppError) -> Failure {
    match error {
        AppError::Name(message) => Failure::new(ErrorCode::InvalidUsage, message),
        AppError::Cluster(error) => error.into(),
    }
}
