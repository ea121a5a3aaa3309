//! Dispatches the subcommands.

mod app;
mod archives;
pub(crate) mod backup;
mod catch_up;
mod copy_back;
mod enrol;
mod kubernetes;
mod lease;
mod locks;
mod membership;
mod node;
mod placement;
mod quota;
mod ready;
mod repeatable;
pub(crate) mod security;
pub(crate) mod signals;
mod status;
mod token;
mod top;
mod transfer;
mod undo;
mod upgrade;
mod usage;
mod watch;

use std::path::Path;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use clap::CommandFactory;
use warlock_client::internal::Login;
use warlock_client::{Client, Options};
use warlock_errors::ErrorCode;
use warlock_terminal::manual::{completions, write_pages};

use self::membership::Change;
use crate::cli::enrol::Join;
use crate::cli::export::Export;
use crate::cli::security::{CertAction, SecureAction};
use crate::cli::{Action, Arguments, Consent, LockAction, Stored, UpgradeAction};
use crate::cluster::addresses::require_one_cluster;
use crate::cluster::login::{explain_refusal, explain_stored, login};
use crate::cluster::operator::Operator;
use crate::cluster::query::explain;
use crate::import::import;
use crate::machine::root_user;
use crate::output::Output;
use crate::output::failure::Failure;

/// How long one node may take to accept a connection before others are tried as well.
const CONNECT_TIMEOUT_MAX: Duration = Duration::from_millis(500);

/// Runs the subcommand, and returns the exit status.
pub(crate) async fn run(arguments: &mut Arguments, output: &Output) -> Result<ExitCode, Failure> {
    if let Some(code) = enrol::run(arguments, output).await? {
        return Ok(code);
    }
    if let Action::Kubernetes { name, only_found } = &arguments.action {
        return kubernetes::run(name, !only_found, output).map(|()| ExitCode::SUCCESS);
    }
    if uses_cluster(&arguments.action) {
        root_user::apply(arguments);
    }
    membership::moves::prepare(arguments, output).await?;
    let (limit, began) = (arguments.timeout(), Instant::now());
    let is_login_outdated = match (&arguments.action, &arguments.login.stored) {
        (Action::WaitReady, Stored::Used(_)) => root_user::await_login(limit, output).await?,
        // It may have become usable even without a wait.
        (Action::WaitReady, Stored::Unusable) => {
            root_user::await_login(limit, output).await?;
            true
        }
        _ => false,
    };
    if is_login_outdated {
        arguments.timeout = Some(limit.saturating_sub(began.elapsed()).max(CONNECT_TIMEOUT_MAX));
        root_user::apply(arguments);
    }
    let login = if uses_cluster(&arguments.action) { login(arguments)? } else { Login::default() };
    let outcome = run_as(arguments, &login, output).await;
    outcome.map_err(|it| explain_stored(explain_refusal(it, &login), &arguments.login.stored))
}

async fn run_as(
    arguments: &Arguments,
    login: &Login,
    output: &Output,
) -> Result<ExitCode, Failure> {
    let mut options = Options::new(arguments.addr.clone());
    options.name = Some("warlock-admin".to_owned());
    options.call_timeout = arguments.timeout();
    options.connect_timeout = arguments.timeout().min(CONNECT_TIMEOUT_MAX);
    if uses_cluster(&arguments.action) {
        require_one_cluster(&options, login).await?;
    }
    // Every other client is made from this one, so that all belong to the same cluster.
    let client = Client::with_login(options, login.clone());
    if matches!(arguments.action, Action::Join { .. }) {
        catch_up::require_open(&client).await?;
    }
    match dispatch(arguments, client.clone(), login.clone(), output).await {
        // These two give the reason themselves.
        result if matches!(arguments.action, Action::WaitReady | Action::Import(_)) => result,
        Err(failure) => Err(explain(failure, &client).await),
        Ok(code) => Ok(code),
    }
}

const fn uses_cluster(action: &Action) -> bool {
    !matches!(
        action,
        Action::Verify { .. }
            | Action::Cert(CertAction::SaveKey { .. })
            | Action::Export(Export { from: Some(_), .. })
            | Action::Completions { .. }
            | Action::Man { .. }
            | Action::Locks(LockAction::LockWatch | LockAction::LockStart)
    )
}

/// Whether the subcommand sends requests through an [`Operator`]. The others limit their own.
const fn needs_operator(action: &Action) -> bool {
    use Action::{App, Audit, Backup, Check, Digest, Exec, Export, Feeds, Import, Locks, Members};
    use Action::{Snapshot, Status, Token, Top, Upgrade, Usage, Version, WaitReady, Watch};
    let reads = matches!(
        action,
        Status | Check { .. } | Members | Usage | Top { .. } | WaitReady | Audit { .. }
    );
    let copies =
        matches!(action, Backup { .. } | Export(_) | Import(_) | Watch(_) | Feeds | App(_));
    let is_one_call = matches!(action, Token(_) | Digest | Snapshot | Version | Exec { .. });
    let asks_security = matches!(
        action,
        Action::Secure(SecureAction::Status)
            | Action::Cert(CertAction::Ca | CertAction::Issue { .. })
    );
    let has_own_client =
        matches!(action, Locks(_) | Upgrade(UpgradeAction::Status) | Action::Undo(_));
    uses_cluster(action) && !(reads || copies || is_one_call || asks_security || has_own_client)
}

async fn dispatch(
    arguments: &Arguments,
    client: Client,
    login: Login,
    output: &Output,
) -> Result<ExitCode, Failure> {
    let (action, mut operator) = (&arguments.action, Operator::new(&client, *output));
    if needs_operator(action) {
        operator.connect(arguments.timeout).await?;
    }
    if matches!(action, Action::Leave(_) | Action::Remove { .. } | Action::Replace { .. }) {
        upgrade::warn_of_removal(&client, output).await;
    }
    let change = |operator, consent: &Consent| Change::new(operator, *consent, output);
    match action {
        Action::Status => return status::status(&client, login, output).await,
        &Action::Check { node, can_stop } => {
            return status::check(&client, login, node, can_stop, output).await;
        }
        Action::Members => status::members(&client, output).await?,
        Action::Usage => usage::usage(&client, output).await?,
        Action::Top { once } => top::top(*once || arguments.json, &client, output).await?,
        Action::WaitReady => ready::wait_ready(&client, output).await?,
        Action::Upgrade(action) => upgrade::run(*action, &client, operator, output).await?,
        Action::Lease { length } => lease::run(*length, &operator, output).await?,
        Action::Secure(action) => security::secure(action, arguments, &operator, output).await?,
        Action::Cert(action) => security::cert(action, arguments, &operator, output).await?,
        Action::User(action) => security::user(action, arguments, &operator, output).await?,
        Action::Audit { last } => security::audit(&client, *last, output).await?,
        Action::Init(_) | Action::Kubernetes { .. } => {
            unreachable!("it needs no client, and has run")
        }
        Action::Join(request) => join(request, operator, login, arguments, output).await?,
        Action::Token(action) => token::run(action, &arguments.login, &client, output).await?,
        Action::App(action) => app::run(action, &client, output).await?,
        Action::Reset => catch_up::reset(&operator.of_one_node().await?, output).await?,
        Action::Leave(consent) => change(operator, consent).leave(&arguments.login).await?,
        Action::Remove { node, consent } => change(operator, consent).of("REMOVE", *node).await?,
        Action::Replace { old, new, consent } => {
            change(operator, consent).run(&["REPLACE", &old.to_string(), &new.to_string()]).await?;
        }
        Action::Promote { node, consent } => change(operator, consent).of("PROMOTE", *node).await?,
        Action::Readdress { moves, consent, .. } => {
            return change(operator, consent).readdress_all(moves, arguments).await;
        }
        Action::TransferMaster { node } => transfer::transfer(operator, *node, output).await?,
        Action::Priority(request) => placement::priority(*request, &operator, output).await?,
        Action::Quota { action } => quota::quota(action.as_ref(), &operator, output).await?,
        Action::LocalReads(action) => placement::local_reads(*action, &operator, output).await?,
        &Action::Backup { ref file, overwrite, keep } => {
            return backup::backup(&client, &login, (file, overwrite), keep, output).await;
        }
        Action::Export(export) => return backup::export(&client, &login, export, output).await,
        Action::Verify { file } => return backup::verify(file, output),
        Action::Import(it) if it.back.pattern.is_some() => {
            return copy_back::from_backup(it, &client, login, output).await;
        }
        Action::Import(request) => return import(arguments, login, request, output).await,
        Action::Undo(request) => return undo::undo(request, &client, login, output).await,
        Action::Locks(action) => return locks::run(action, &client, output).await,
        Action::Watch(request) => watch::watch(request, arguments.timeout, &client, output).await?,
        Action::Feeds => watch::feeds(&client, output).await?,
        Action::Digest => node::digest(&client, output).await?,
        Action::Snapshot => node::snapshot(&client, output).await?,
        Action::Version => node::version(&client, output).await?,
        Action::Exec { command } => node::exec(&client, command, output).await?,
        Action::Completions { shell } => output.print(&completions(Arguments::command(), *shell)),
        Action::Man { directory } => write_manual(directory)?,
    }
    Ok(ExitCode::SUCCESS)
}

/// `join` with the address of a member.
async fn join(
    request: &Join,
    operator: Operator,
    login: Login,
    arguments: &Arguments,
    output: &Output,
) -> Result<(), Failure> {
    let member = request.target.as_deref().unwrap_or_default();
    let member = catch_up::peer_of(member, login, arguments.timeout()).await?;
    catch_up::join(&operator.of_one_node().await?, &member, request.observer, output).await
}

fn write_manual(directory: &Path) -> Result<(), Failure> {
    write_pages(Arguments::command(), "1", directory).map_err(|error| {
        let message = format!("cannot write manual pages into {}: {error}", directory.display());
        Failure::new(ErrorCode::FileNotWritable, message)
    })
}
