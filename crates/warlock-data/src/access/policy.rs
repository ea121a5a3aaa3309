//! What a cluster requires of clients and peers. `CONFIG SET` changes it.

use wincode::{SchemaRead, SchemaWrite};

/// The replicated security settings.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, SchemaRead, SchemaWrite)]
pub struct Policy {
    /// `tls-clients`: TLS on the client port.
    pub tls_clients: Requirement,
    /// `tls-peers`: TLS between nodes.
    pub tls_peers: Requirement,
    /// `tls-http`: TLS on the HTTP port, except for health checks.
    pub tls_http: Requirement,
    /// `http-auth`: a login for the status page and the metrics.
    pub http_auth: Requirement,
    /// `join-token`: a token for each node that joins.
    pub join_token: Requirement,
    /// `tls-auth-clients-user`: the field of a client certificate that names its user.
    pub certificate_user: CertificateField,
    /// `protected-mode`: clients on other machines must log in (A15).
    pub is_protected: bool,
}

/// Whether something is only offered, or also demanded.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, SchemaRead, SchemaWrite)]
pub enum Requirement {
    /// It may be used.
    #[default]
    Optional,
    /// Whoever does not use it is refused.
    Required,
}

/// The field of a client certificate that names a user.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, SchemaRead, SchemaWrite)]
pub enum CertificateField {
    /// Certificates log nobody in.
    #[default]
    Off,
    /// The common name of the subject.
    CommonName,
    /// A URI among the subject's alternative names.
    Uri,
}

impl Policy {
    /// The names of the settings that are a [`Requirement`].
    pub const REQUIREMENTS: [&str; 5] = [HTTP_AUTH, JOIN_TOKEN, TLS_CLIENTS, TLS_HTTP, TLS_PEERS];

    /// The names of all settings.
    pub const NAMES: [&str; 7] =
        [HTTP_AUTH, JOIN_TOKEN, PROTECTED, CERTIFICATE_USER, TLS_CLIENTS, TLS_HTTP, TLS_PEERS];

    /// The value of a setting as `CONFIG GET` shows it; empty if there is no such setting.
    #[must_use]
    pub fn get(mut self, name: &str) -> &'static str {
        match (name, self.certificate_user) {
            (PROTECTED, _) if self.is_protected => "yes",
            (PROTECTED, _) => "no",
            (CERTIFICATE_USER, CertificateField::Off) => "off",
            (CERTIFICATE_USER, CertificateField::CommonName) => "CN",
            (CERTIFICATE_USER, CertificateField::Uri) => "URI",
            _ => self.requirement(name).map_or("", |it| it.name()),
        }
    }

    /// Changes a setting.
    ///
    /// # Errors
    /// There is no such setting, or no such value.
    pub fn set(&mut self, name: &str, value: &[u8]) -> Result<(), &'static str> {
        match (name, &value.to_ascii_lowercase()[..]) {
            (PROTECTED, b"yes" | b"on") => self.is_protected = true,
            (PROTECTED, b"no" | b"off") => self.is_protected = false,
            (PROTECTED, _) => return Err("argument must be 'yes' or 'no'"),
            (CERTIFICATE_USER, b"off") => self.certificate_user = CertificateField::Off,
            (CERTIFICATE_USER, b"cn") => self.certificate_user = CertificateField::CommonName,
            (CERTIFICATE_USER, b"uri") => self.certificate_user = CertificateField::Uri,
            (CERTIFICATE_USER, _) => return Err("argument must be 'off', 'CN' or 'URI'"),
            (_, value) => {
                *self.requirement(name).ok_or("there is no such setting")? = match value {
                    b"optional" => Requirement::Optional,
                    b"required" => Requirement::Required,
                    _ => return Err("argument must be 'optional' or 'required'"),
                };
            }
        }
        Ok(())
    }

    fn requirement(&mut self, name: &str) -> Option<&mut Requirement> {
        match name {
            HTTP_AUTH => Some(&mut self.http_auth),
            JOIN_TOKEN => Some(&mut self.join_token),
            TLS_CLIENTS => Some(&mut self.tls_clients),
            TLS_HTTP => Some(&mut self.tls_http),
            TLS_PEERS => Some(&mut self.tls_peers),
            _ => None,
        }
    }
}

impl Requirement {
    /// Whether it is demanded.
    #[must_use]
    pub const fn is_required(self) -> bool {
        matches!(self, Self::Required)
    }

    const fn name(self) -> &'static str {
        if self.is_required() { "required" } else { "optional" }
    }
}

const CERTIFICATE_USER: &str = "tls-auth-clients-user";
const HTTP_AUTH: &str = "http-auth";
const JOIN_TOKEN: &str = "join-token";
const PROTECTED: &str = "protected-mode";
const TLS_CLIENTS: &str = "tls-clients";
const TLS_HTTP: &str = "tls-http";
const TLS_PEERS: &str = "tls-peers";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_setting_changes_alone_and_refuses_other_words() {
        for name in Policy::NAMES {
            let value = match name {
                PROTECTED => "yes",
                CERTIFICATE_USER => "URI",
                _ => "required",
            };
            let mut policy = Policy::default();
            assert!(policy.set(name, b"perhaps").is_err());
            policy.set(name, value.to_uppercase().as_bytes()).unwrap();
            for other in Policy::NAMES {
                let expected = if other == name { value } else { Policy::default().get(other) };
                assert_eq!(policy.get(other), expected);
            }
        }
    }
}
