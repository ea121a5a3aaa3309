//! A cluster after `secure init` and `secure enforce`.

use std::fs;
use std::process::Command;

use crate::{Cluster, Http, admin};

/// A cluster that requires TLS and a login, and the files of its administrator.
#[derive(Debug)]
pub struct Secured {
    /// Its plain connections are refused.
    pub cluster: Cluster,
    /// The path of the credentials of the user `admin`.
    pub credentials: String,
    /// The path of its certificate authority, as PEM.
    pub ca: String,
}

impl Secured {
    /// Secures a cluster as an operator does.
    ///
    /// # Panics
    /// If a step fails.
    #[must_use]
    pub fn new(mut cluster: Cluster) -> Self {
        // `secure init` refuses while a member seems down, as one does right after its restart.
        cluster.await_company();
        let path = |name: &str| cluster.directory().join(name).display().to_string();
        let (credentials, ca) = (path("admin.credentials"), path("ca.pem"));
        crate::done(cluster.node(1), &["secure", "init", "--out", &credentials]);
        let secured = Self { cluster, credentials, ca };
        fs::write(&secured.ca, secured.done(&["cert", "ca"])).expect("the CA is written");
        secured.done(&["secure", "enforce", "--force"]);
        secured
    }

    /// `warlock-admin` for a node, without a login.
    #[must_use]
    pub fn anonymous(&self, node: u16) -> Command {
        let mut command = Command::new(admin());
        command.env_remove("WARLOCK_CREDENTIALS").env_remove("WARLOCK_PASSWORD");
        command.env("WARLOCK_ADDR", self.cluster.node(node).client.to_string());
        command
    }

    /// `warlock-admin` for node 1, as the administrator.
    #[must_use]
    pub fn admin(&self) -> Command {
        let mut command = self.anonymous(1);
        command.env("WARLOCK_CREDENTIALS", &self.credentials);
        command
    }

    /// `warlock-admin` for a node, as a user with a password.
    #[must_use]
    pub fn user(&self, node: u16, name: &str, password: &str) -> Command {
        let mut command = self.anonymous(node);
        let address = format!("rediss://{name}@{}", self.cluster.node(node).client);
        command.env("WARLOCK_PASSWORD", password).args(["--addr", &address, "--tls-ca", &self.ca]);
        command
    }

    /// A TLS connection to the gateway of a node. `identity` is a certificate and its key, in PEM.
    ///
    /// # Panics
    /// If nobody listens there.
    #[must_use]
    #[track_caller]
    pub fn gateway(&self, node: u16, identity: Option<&str>) -> Http {
        let ca = fs::read_to_string(&self.ca).expect("the CA was written");
        let address = self.cluster.node(node).gateway_address();
        Http::connect_tls(address, &ca, identity).expect("the gateway listens")
    }

    /// What `warlock-admin` prints for something that the administrator must be able to do.
    ///
    /// # Panics
    /// If it fails.
    #[track_caller]
    pub fn done(&self, arguments: &[&str]) -> String {
        let output = self.admin().args(arguments).output().expect("warlock-admin can be started");
        assert!(output.status.success(), "{arguments:?}: {output:?}");
        String::from_utf8_lossy(&output.stdout).into_owned()
    }

    /// The reply to a command of the administrator, which has spaces between its words.
    #[track_caller]
    pub fn exec(&self, command: &str) -> String {
        let words = Vec::from_iter(["exec"].into_iter().chain(command.split_whitespace()));
        self.done(&words).trim_end().to_owned()
    }
}
