//! The sections `[security]`, `[tls]` and `[audit]`. What must be the same on all nodes is
//! replicated state, which `CONFIG SET` and edits of `[security]` change.

use std::path::PathBuf;

use super::password::Password;
use super::problem::{Place, Problem};
use super::value::Values;

/// Section `[security]`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SecuritySettings {
    /// The cluster is to be in protected mode.
    pub is_protected: bool,
    /// Somebody has given `security.protected`.
    pub is_protection_chosen: bool,
    /// The password of `default`.
    pub password: Option<Password>,
    /// A Redis ACL file.
    pub users_file: Option<PathBuf>,
}

/// Section `[tls]`. All files are PEM.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TlsSettings {
    /// The node's own certificate and its key. Without them, the built-in CA issues one.
    pub own: Option<CertificateFiles>,
    /// Further host names and IP addresses for the built-in certificate.
    pub names: Vec<String>,
    /// The CAs that sign the certificates of clients.
    pub ca_file: Option<PathBuf>,
    /// The CAs whose certificates all log in as one user on the etcd port.
    pub etcd_ca_file: Option<PathBuf>,
    /// That user.
    pub etcd_ca_user: String,
    /// The CAs that sign the certificates of peers.
    pub peer_ca_file: Option<PathBuf>,
}

/// Keys `tls.cert_file` and `tls.key_file`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertificateFiles {
    /// The certificate, followed by any intermediates.
    pub cert_file: PathBuf,
    /// Its private key.
    pub key_file: PathBuf,
}

/// Section `[audit]`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AuditSettings {
    /// The file to which administrative acts are appended.
    pub file: Option<PathBuf>,
}

impl SecuritySettings {
    pub(crate) fn of(values: &Values) -> Self {
        Self {
            is_protected: values.text("security.protected") == "on",
            is_protection_chosen: !matches!(values.origin("security.protected").1, Place::Default),
            password: Password::parse(values.text("security.password").as_bytes()),
            users_file: values.file("security.users_file"),
        }
    }
}

impl TlsSettings {
    pub(crate) fn of(values: &Values) -> Self {
        let own = values.file("tls.cert_file").zip(values.file("tls.key_file"));
        Self {
            own: own.map(|(cert_file, key_file)| CertificateFiles { cert_file, key_file }),
            names: values.list("tls.names"),
            ca_file: values.file("tls.ca_file"),
            etcd_ca_file: values.file("tls.etcd_ca_file"),
            etcd_ca_user: values.text("tls.etcd_ca_user").to_owned(),
            peer_ca_file: values.file("tls.peer_ca_file"),
        }
    }
}

/// The relations between the keys of `[tls]` that do not hold.
pub(crate) fn relations(values: &Values) -> impl Iterator<Item = Problem> {
    let needs = [
        ("tls.cert_file", "tls.key_file", "the file with its private key"),
        ("tls.key_file", "tls.cert_file", "the file with its certificate"),
        ("tls.peer_ca_file", "tls.cert_file", "the certificate that this node shows to its peers"),
        ("tls.etcd_ca_file", "tls.etcd_ca_user", "the user of its certificates"),
        ("tls.etcd_ca_user", "tls.etcd_ca_file", "the CA whose certificates log in as this user"),
    ];
    let is_given = |path| match path {
        "tls.etcd_ca_user" => !values.text(path).is_empty(),
        _ => values.file(path).is_some(),
    };
    let unmet = needs.into_iter().filter(move |it| is_given(it.0) && !is_given(it.1));
    unmet.map(|(given, needed, what)| values.problem(given, format!("also set {needed}, {what}")))
}
