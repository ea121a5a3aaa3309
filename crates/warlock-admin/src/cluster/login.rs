//! Who `warlock-admin` is to the cluster, from its flags, its environment and a credentials file.

use std::env;
use std::os::unix::ffi::OsStringExt;
use std::path::Path;

use warlock_client::internal::Login;
use warlock_client::{Credentials, CredentialsError};
use warlock_errors::ErrorCode;

use crate::cli::{Arguments, LoginFlags, Stored};
use crate::output::failure::Failure;

/// The login for every connection to the cluster. The address comes first, then the credentials
/// file, and `WARLOCK_PASSWORD` counts where neither has a password.
pub(crate) fn login(arguments: &Arguments) -> Result<Login, Failure> {
    let login = Login::new(&credentials(&arguments.login)?).map_err(unusable)?;
    let login =
        login.at(&arguments.urls).map_err(|it| Failure::new(ErrorCode::InvalidUsage, it))?;
    Ok(login.or_password(password_in("WARLOCK_PASSWORD")))
}

/// Says what `login` lacks, where the usual advice after a refusal would not.
pub(crate) fn explain_refusal(failure: Failure, login: &Login) -> Failure {
    let code = failure.code;
    if failure.next != code.remedy() {
        return failure;
    }
    if code == ErrorCode::WrongPass && matches!(login.auth(), Some([_, []])) {
        return failure
            .advise("No password was given. Put it into WARLOCK_PASSWORD, or pass --credentials.");
    }
    if matches!(code, ErrorCode::NoAuth | ErrorCode::Denied) && login.is_by_certificate() {
        let user = login.user().map_or_else(|| "its user".into(), String::from_utf8_lossy);
        let message = format!("the client certificate does not log in {user}");
        return Failure::new(code, message).advise(
            "Check that the user exists and is on, and that the cluster setting \
             tls-auth-clients-user is CN or URI. If the user was deleted or reset, its earlier \
             certificates are revoked: issue a new one. Or put its password into WARLOCK_PASSWORD.",
        );
    }
    failure
}

/// Says what to do about a refusal on a machine that has stored credentials.
pub(crate) fn explain_stored(failure: Failure, stored: &Stored) -> Failure {
    match stored {
        Stored::OnlyForRoot if failure.is_denied() => failure.advise(
            "Run the command with sudo: root has a login for the cluster of this machine. Or pass \
             --credentials.",
        ),
        Stored::Unusable if failure.is_denied() => failure.advise(
            "The stored login of root needs valid settings, and this cluster's data in data_dir. \
             Run `warlockd check-config /etc/warlock/warlock.toml`, or pass --credentials.",
        ),
        Stored::Used(_) if failure.code == ErrorCode::WrongPass => failure.advise(
            "The cluster does not know the stored login of root. If the node is still joining, run \
             `sudo warlock-admin wait-ready`. On a member, `sudo warlock-admin init` renews it.",
        ),
        Stored::Unused | Stored::OnlyForRoot | Stored::Unusable | Stored::Used(_) => failure,
    }
}

/// The credentials file, with what the `--tls` flags replace in it.
pub(crate) fn credentials(flags: &LoginFlags) -> Result<Credentials, Failure> {
    if let Stored::Used(credentials) = &flags.stored {
        return Ok(credentials.clone());
    }
    let credentials = flags.file().map(Credentials::read).transpose().map_err(unusable)?;
    let certificate = flags.tls_cert.as_deref().zip(flags.tls_key.as_deref());
    with_files(credentials.unwrap_or_default(), flags.tls_ca.as_deref(), certificate)
}

/// Adds a CA, and a certificate with its key, from PEM files.
pub(crate) fn with_files(
    credentials: Credentials,
    ca: Option<&Path>,
    certificate: Option<(&Path, &Path)>,
) -> Result<Credentials, Failure> {
    let add = || -> Result<_, CredentialsError> {
        let credentials = ca.into_iter().try_fold(credentials, Credentials::with_ca_file)?;
        match certificate {
            Some((certificate, key)) => credentials.with_certificate_files(certificate, key),
            None => Ok(credentials),
        }
    };
    add().map_err(unusable)
}

/// The value of an environment variable, unless it is empty.
pub(crate) fn password_in(variable: &str) -> Option<Vec<u8>> {
    env::var_os(variable).filter(|it| !it.is_empty()).map(OsStringExt::into_vec)
}

/// Credentials have a mistake.
pub(crate) fn unusable(mistake: impl ToString) -> Failure {
    Failure::new(ErrorCode::InvalidCredentials, mistake.to_string())
}
