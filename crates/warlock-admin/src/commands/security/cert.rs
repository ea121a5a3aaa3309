//! `cert`: uses and replaces the built-in certificate authority.

use std::fs;
use std::path::Path;
use std::time::Duration;

use serde_json::json;
use warlock_client::{Client, Credentials};
use warlock_errors::ErrorCode;
use warlock_wal::KEYRING_FILE;

use super::init::create;
use super::report::Report;
use super::retirement::{renew_own, require_none_stranded};
use super::{await_keys, require_all_up, text_of};
use crate::cli::security::CertAction;
use crate::cli::{Arguments, Stored};
use crate::cluster::login::{credentials, login, unusable};
use crate::cluster::operator::Operator;
use crate::cluster::query::warlock;
use crate::machine::{Machine, root_user};
use crate::output::Output;
use crate::output::failure::Failure;

const END: &str = "-----END CERTIFICATE-----";

pub(in crate::commands) async fn cert(
    action: &CertAction,
    arguments: &Arguments,
    operator: &Operator,
    output: &Output,
) -> Result<(), Failure> {
    match action {
        CertAction::Ca => {
            let ca = authorities(operator.client()).await?;
            output.show(&json!({ "ca": ca }), &ca);
            Ok(())
        }
        CertAction::Issue { user, ttl, out } => {
            issue(user, *ttl, out.as_deref(), arguments, operator.client(), output).await
        }
        CertAction::SaveKey { file, data_dir } => save_key(file, data_dir.as_deref(), output),
        &CertAction::RotateCa { finish, force } => {
            rotate((finish, force), arguments, operator, output).await
        }
    }
}

/// Copies the node's keyring into a text file.
fn save_key(file: &Path, data_dir: Option<&Path>, output: &Output) -> Result<(), Failure> {
    let own = || Machine::this().data_dir();
    let keyring = data_dir.map_or_else(own, Path::to_owned).join(KEYRING_FILE);
    let bytes = fs::read(&keyring).map_err(|error| {
        Failure::new(
            ErrorCode::DataDirUnusable,
            format!("cannot read {}: {error}", keyring.display()),
        )
        .advise("Run it with sudo on a member of a secured cluster.")
    })?;
    super::user::file::create_private(file, &ca_key_text(&bytes))?;
    let name = file.display().to_string();
    let text = format!("The key is in {name}. Keep it secret, and apart from the backups.\n");
    output.show(&json!({ "file": name }), &text);
    Ok(())
}

/// The content of the file for `--ca-key`, given that of a keyring.
pub fn ca_key_text(keyring: &[u8]) -> String {
    let lines = keyring.chunks(32).map(|it| hex::encode(it) + "\n");
    "# The keys of a Warlock cluster, for --ca-key. Keep this file secret.\n".to_owned()
        + &String::from_iter(lines)
}

async fn authorities(client: &Client) -> Result<String, Failure> {
    text_of(client, &warlock("CERT").arg("CA")).await
}

/// What a new credentials file must trust, unless there is no TLS or its authority is unknown here.
pub(super) async fn authority_for_clients(
    report: &Report,
    arguments: &Arguments,
    client: &Client,
) -> Result<Option<String>, Failure> {
    match report.authority {
        // Root trusts the built-in authority, which applications do not get.
        _ if report.own_certificate && matches!(arguments.login.stored, Stored::Used(_)) => {
            Ok(None)
        }
        _ if report.own_certificate => Ok(credentials(&arguments.login)?.ca),
        Some(_) => authorities(client).await.map(Some),
        None => Ok(None),
    }
}

/// A new client certificate and its private key, as PEM.
pub(super) async fn issue_pair(
    user: &str,
    ttl: Duration,
    client: &Client,
) -> Result<(String, String), Failure> {
    let seconds = ttl.as_secs().to_string();
    let pem =
        text_of(client, &warlock("CERT").arg("ISSUE").arg(user).arg("TTL").arg(seconds)).await?;
    let end = pem.rfind(END).ok_or_else(|| Failure::unexpected("CERT ISSUE"))? + END.len();
    Ok((format!("{}\n", &pem[..end]), pem[end..].trim_start().to_owned()))
}

async fn issue(
    user: &str,
    ttl: Duration,
    file: Option<&Path>,
    arguments: &Arguments,
    client: &Client,
    output: &Output,
) -> Result<(), Failure> {
    let (report, ca) = (Report::of(client).await?, authorities(client).await?);
    let (certificate, key) = issue_pair(user, ttl, client).await?;
    if report.policy.get("tls-auth-clients-user").is_some_and(|it| it == "off") {
        let text = "certificates log nobody in until `CONFIG SET tls-auth-clients-user CN`";
        output.remark(&format!("note: {text}"), &json!({ "note": text }));
    }
    let Some(file) = file else {
        output.keep_private()?;
        let object = json!({ "user": user, "certificate": certificate, "key": key, "ca": ca });
        output.show(&object, &format!("{certificate}{key}"));
        return Ok(());
    };
    let mut issued = Credentials::default();
    // With the name, a client notices if the certificate leaves it logged in as `default`.
    issued.user = Some(user.to_owned());
    (issued.certificate, issued.key) = (Some(certificate), Some(key));
    issued.ca = authority_for_clients(&report, arguments, client).await?;
    create(&issued, file)?;
    let name = file.display().to_string();
    let text = format!("the credentials of the user {user} are in {name}\n");
    output.show(&json!({ "user": user, "credentials": name }), &text);
    Ok(())
}

async fn rotate(
    (is_finishing, is_forced): (bool, bool),
    arguments: &Arguments,
    operator: &Operator,
    output: &Output,
) -> Result<(), Failure> {
    let (mut client, command) = (operator.client().clone(), warlock("CERT").arg("ROTATE-CA"));
    let before = authorities(&client).await?;
    let report = if is_finishing {
        // The first step may have been run with another copy of the file.
        replace_trusted(arguments, "", &before)?;
        if let [old, _new] = &certificates(&before)[..] {
            if let Some(user) = renew_own(old, arguments, &client).await? {
                let text = format!("renewed the certificate of {user} in the credentials file");
                output.remark(&format!("note: {text}"), &json!({ "note": text }));
                // The old authority is retired only if the new certificate logs in.
                client = Client::with_login(client.options().clone(), login(arguments)?);
            }
            if !is_forced {
                require_none_stranded(&client).await?;
            }
        }
        operator.through(client.clone()).ask(&command.arg("FINISH")).await?;
        Report::of(&client).await?
    } else {
        require_all_up(operator).await?;
        operator.ask(&command).await?;
        await_keys(operator, output).await?
    };
    let ca = authorities(&client).await?;
    replace_trusted(arguments, &before, &ca)?;
    if matches!(arguments.login.stored, Stored::Used(_)) {
        root_user::await_trust(&ca).await;
    }
    let text = match is_finishing {
        true => "the new certificate authority is the only one\n",
        false => {
            "The cluster trusts the old and the new certificate authority. Next:\n  \
             1. give every client the output of `warlock-admin cert ca`\n  \
             2. replace client certificates with `warlock-admin cert issue`\n  \
             3. run `warlock-admin cert rotate-ca --finish`\n"
        }
    };
    let Report { authority, next_authority, .. } = report;
    output
        .show(&json!({ "authority": authority, "next_authority": next_authority, "ca": ca }), text);
    Ok(())
}

/// Has the file of `--credentials` trust the authorities of `new` in place of those of `old`.
fn replace_trusted(arguments: &Arguments, old: &str, new: &str) -> Result<(), Failure> {
    let Some(path) = arguments.login.credentials.as_ref().filter(|it| !it.is_empty()) else {
        return Ok(());
    };
    let mut file = Credentials::read(path).map_err(unusable)?;
    let Some(trusted) = file.ca.as_deref().map(certificates) else { return Ok(()) };
    let updated = replaced(&trusted, &certificates(old), &certificates(new));
    if updated == trusted {
        return Ok(());
    }
    file.ca = Some(updated.concat());
    file.write(path).map_err(|error| {
        let failure = Failure::new(ErrorCode::FileNotWritable, error.to_string());
        failure.advise("Put the output of `warlock-admin cert ca` into its section [ca].")
    })
}

/// The certificates of a PEM text, each with the same line ends.
pub(super) fn certificates(pem: &str) -> Vec<String> {
    let blocks = pem.split_inclusive(END).filter(|block| block.ends_with(END));
    blocks.map(|block| block.trim().lines().flat_map(|it| [it.trim(), "\n"]).collect()).collect()
}

fn replaced(trusted: &[String], old: &[String], new: &[String]) -> Vec<String> {
    let kept = trusted.iter().filter(|it| !old.contains(it) || new.contains(it));
    kept.chain(new.iter().filter(|it| !trusted.contains(it))).cloned().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rotation_keeps_the_authorities_that_are_not_the_clusters() {
        let pem = |names: &str| {
            certificates(&names.chars().map(|it| format!("{it}\r\n{END}\r\n")).collect::<String>())
        };
        assert_eq!(replaced(&pem("xa"), &pem("a"), &pem("ab")), pem("xab"));
        assert_eq!(replaced(&pem("xab"), &pem("ab"), &pem("b")), pem("xb"));
    }
}
