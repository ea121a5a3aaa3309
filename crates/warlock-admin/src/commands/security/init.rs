//! `secure init`: makes the certificate authority and the first administrator.

use std::fs;
use std::path::Path;

use serde_json::json;
use sha2::{Digest, Sha256};
use warlock_client::{Client, Credentials};
use warlock_errors::ErrorCode;
use warlock_resp::text::escape;

use super::report::{Report, Reports};
use super::{await_keys, require_all_up, text_of};
use crate::cli::Arguments;
use crate::cluster::login::{credentials, unusable};
use crate::cluster::operator::Operator;
use crate::cluster::query::warlock;
use crate::output::Output;
use crate::output::failure::Failure;

pub(super) async fn init(
    file: &Path,
    user: &str,
    arguments: &Arguments,
    operator: &Operator,
    output: &Output,
) -> Result<(), Failure> {
    let before = Report::of(operator.client()).await?;
    let has_own_certificate = before.own_certificate;
    // An interrupted run has left the password, and no authority yet.
    let is_unfinished = |it: &Credentials| it.ca.is_none() && it.user.as_deref() == Some(user);
    let left = Credentials::read(file).ok().filter(is_unfinished);
    let mut admin = match left.filter(|it| it.password.as_ref().is_some_and(|it| it.len() == 64)) {
        Some(admin) if before.authority.is_some() => admin,
        Some(admin) => announce(admin, operator).await?,
        None => {
            // The password is on disk before the cluster knows of it.
            let admin = Credentials::new(user, draw_password()?);
            create(&admin, file)?;
            announce(admin, operator).await.inspect_err(|failure| {
                if failure.code != ErrorCode::Unknown {
                    let _ = fs::remove_file(file);
                }
            })?
        }
    };
    let report = await_keys(operator, output).await.map_err(|it| it.advise(UNFINISHED))?;
    let built_in = text_of(operator.client(), &warlock("CERT").arg("CA")).await?;
    admin.ca = match credentials(&arguments.login)?.ca {
        Some(own) => Some(format!("{}\n{built_in}", own.trim_end())),
        // The authority of that certificate is unknown here, or one of the system's.
        None if has_own_certificate => None,
        None => Some(built_in),
    };
    admin.write(file).map_err(|it| Failure::new(ErrorCode::FileNotWritable, it.to_string()))?;
    if admin.ca.is_some() {
        await_links(&admin, operator, output).await?;
    } else {
        let text = "the node has its own certificate: add --tls-ca or rediss:// to --credentials";
        output.remark(&format!("note: {text}"), &json!({ "note": text }));
    }
    let (fingerprint, name) = (escape(report.authority.unwrap_or_default()), file.display());
    let text = format!(
        "The cluster has a certificate authority, and its peer links are encrypted.\n\
         fingerprint: {fingerprint}\n\
         Compare it with the fingerprint in the log of each node.\n\n\
         The credentials of the user {user} are in {name}. Keep the file secret, and use it:\n  \
         export WARLOCK_CREDENTIALS={name}\n\n\
         Clients are served as before. Move them to TLS and users, then run\n  \
         warlock-admin secure enforce\n"
    );
    let object =
        json!({ "fingerprint": fingerprint, "user": user, "credentials": name.to_string() });
    output.show(&object, &text);
    Ok(())
}

pub(super) fn draw_password() -> Result<String, Failure> {
    let mut random = [0; 32];
    getrandom::fill(&mut random).map_err(|it| unusable(format!("cannot draw a password: {it}")))?;
    Ok(hex::encode(random))
}

/// Has the cluster make its keys and this administrator. Only the hash of the password is sent.
async fn announce(admin: Credentials, operator: &Operator) -> Result<Credentials, Failure> {
    require_all_up(operator).await?;
    let hash = hex::encode(Sha256::digest(admin.password.as_deref().unwrap_or_default()));
    let user = admin.user.as_deref().unwrap_or_default();
    operator.ask(&warlock("SECURE").arg("INIT").arg(hash).arg(user)).await?;
    Ok(admin)
}

/// Writes a new credentials file.
pub(super) fn create(credentials: &Credentials, file: &Path) -> Result<(), Failure> {
    if file.symlink_metadata().is_ok() {
        let failure = Failure::new(ErrorCode::FileExists, format!("{} exists", file.display()));
        return Err(failure.advise("It may hold the only copy of a password: name another file."));
    }
    credentials.create(file).map_err(|it| Failure::new(ErrorCode::FileNotWritable, it.to_string()))
}

/// Tries the new credentials, and waits until the members that they reach use TLS.
async fn await_links(
    admin: &Credentials,
    operator: &Operator,
    output: &Output,
) -> Result<(), Failure> {
    let client = Client::with_credentials(operator.client().options().clone(), admin);
    let client = client.map_err(unusable)?;
    loop {
        let reports = Reports::gather(&client).await.map_err(|failure| Failure {
            message: format!("the cluster is initialized, but: {}", failure.message),
            ..failure
        })?;
        if reports.are_encrypted() {
            output.progress_end();
            return Ok(());
        }
        operator.pause("waiting for every node to use TLS").await?;
    }
}

const UNFINISHED: &str =
    "Check the nodes with `warlock-admin status`, and run the same command again to finish.";
