//! The arguments of `secure` and `cert`.

use std::path::PathBuf;
use std::time::Duration;

use clap::Subcommand;

use super::values;

pub(super) const SECURE: &str = "\
To secure a running cluster, with no restart:
  warlock-admin secure init --out admin.credentials
  export WARLOCK_CREDENTIALS=admin.credentials
  warlock-admin user add app --prefix app: --out app.credentials
  warlock-admin cert ca > ca.pem
  (move the clients to TLS and their users)
  warlock-admin secure enforce";

#[derive(Debug, Subcommand)]
pub(crate) enum SecureAction {
    /// Create the certificate authority and an administrator, and encrypt the peer links.
    ///
    /// Every member must be up. Clients keep working as they are, and can use TLS on the same
    /// port. Compare the fingerprint that is printed with the one in the log of each node. If the
    /// command is interrupted, run it again with the same file.
    Init {
        /// The credentials file to create for the administrator.
        #[arg(long, value_name = "FILE")]
        out: PathBuf,
        /// The name of the administrator.
        #[arg(long, value_name = "NAME", default_value = "admin")]
        user: String,
    },
    /// Show what is required, and which clients still lack TLS or a login.
    Status,
    /// Require TLS, logins and join tokens everywhere, and turn the user `default` off.
    ///
    /// It is refused while a connected client would be locked out. Clients that are not connected
    /// at that moment are not noticed, and neither are scrapers of /metrics.
    Enforce {
        /// Enforce even if clients are locked out, or a node cannot be asked about its clients.
        #[arg(long)]
        force: bool,
    },
    /// Replace the secret that the members prove to each other. Every member must be up.
    Rotate,
}

#[derive(Debug, Subcommand)]
pub(crate) enum CertAction {
    /// Print the certificate authorities that clients must trust, as PEM.
    Ca,
    /// Issue a client certificate for a user, and print it with its private key as PEM.
    ///
    /// The certificate logs the user in if tls-auth-clients-user is CN or URI. To revoke it,
    /// delete the user.
    Issue {
        /// The name of the user.
        user: String,
        /// How long the certificate is valid, such as 12h or 30d.
        #[arg(long, value_name = "TIME", default_value = "365d", value_parser = values::duration)]
        ttl: Duration,
        /// Create this credentials file instead, which also has the certificate authority.
        #[arg(long, value_name = "FILE")]
        out: Option<PathBuf>,
    },
    /// Save the private key of the authority, so that a restore on a new machine can keep it.
    ///
    /// Run it with sudo on a member, and again after `cert rotate-ca` or `secure rotate`. Whoever
    /// has the file can pose as a member, so keep it apart from the backups.
    SaveKey {
        /// The file to create. Only its owner can read it.
        file: PathBuf,
        /// The data directory of the member, unless `init` or `join` has set it up.
        #[arg(long, value_name = "DIR")]
        data_dir: Option<PathBuf>,
    },
    /// Replace the certificate authority, in two steps.
    ///
    /// For the first step, every member must be up. The cluster then trusts both authorities. Give
    /// every client the output of `cert ca`, issue client certificates again, and then run it with
    /// --finish. The file of --credentials is updated in both steps, and --finish renews the
    /// certificate in it. --finish is refused if it would lock out an administrator.
    RotateCa {
        /// Have the new authority sign the nodes' certificates, and stop trusting the old one.
        #[arg(long)]
        finish: bool,
        /// Finish although another administrator has only a certificate of the old authority.
        #[arg(long, requires = "finish")]
        force: bool,
    },
}
