//! How a client has reached the node.

use warlock_store::access::{Access, Account, CertificateField};

/// The library that `CLIENT LIST` shows for the links of the gateway and the etcd API.
pub(crate) const GATEWAY_LIBRARY: &str = "warlock-gateway";

/// What the owner of the socket knows of a client. The default is a plain connection on this
/// machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Origin {
    /// Both ends are loopback addresses or a Unix socket, and no proxy has forwarded it.
    pub is_local: bool,
    /// It comes over a Unix socket.
    pub is_unix: bool,
    /// The connection is encrypted.
    pub is_tls: bool,
    /// It is a connection of the node's own gateway, and the other fields describe the HTTP client.
    pub is_gateway: bool,
    /// It is a link of the etcd API that names its caller before each request (G7).
    pub is_shared: bool,
    /// The names in its verified certificate, if it has shown one.
    pub certificate: Option<CertificateNames>,
    /// The user of the app whose page has made the request. Only the gateway names one.
    pub app_user: Option<String>,
}

impl Origin {
    /// A shared link, for a plain client on another machine.
    pub const SHARED: Self = Self {
        is_local: false,
        is_unix: false,
        is_tls: false,
        is_gateway: true,
        is_shared: true,
        certificate: None,
        app_user: None,
    };

    /// Whether nobody on a network can read or forge its bytes.
    pub(crate) const fn is_private(&self) -> bool {
        self.is_tls || self.is_unix
    }
}

/// The fields of a client certificate that can name a user.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CertificateNames {
    /// The common name of the subject.
    pub common_name: Option<String>,
    /// The URIs among the subject's alternative names.
    pub uris: Vec<String>,
    /// When it was issued, in seconds from the Unix epoch.
    pub issued: u64,
    /// The user of all certificates of its authority. The names then do not count.
    pub mapped_user: Option<String>,
}

impl CertificateNames {
    /// The enabled user that the certificate logs in (A13).
    #[must_use]
    pub fn account<'a>(&self, access: &'a Access) -> Option<&'a Account> {
        let names = match access.policy.certificate_user {
            _ if self.mapped_user.is_some() => self.mapped_user.as_slice(),
            CertificateField::Off => &[],
            CertificateField::CommonName => self.common_name.as_slice(),
            CertificateField::Uri => self.uris.as_slice(),
        };
        let valid = names.iter().filter(|name| self.issued >= access.revoked_before(name));
        valid.filter_map(|name| access.users.named(name.as_bytes())).find(|it| it.is_enabled())
    }
}

impl Default for Origin {
    fn default() -> Self {
        Self {
            is_local: true,
            is_unix: false,
            is_tls: false,
            is_gateway: false,
            is_shared: false,
            certificate: None,
            app_user: None,
        }
    }
}
