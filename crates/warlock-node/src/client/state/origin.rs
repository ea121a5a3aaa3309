//! How a client has reached the node.

/// What the owner of the socket knows of a client. The default is a plain connection on this
/// machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Origin {
    /// It comes from a loopback address or over a Unix socket.
    pub is_local: bool,
    /// It comes over a Unix socket.
    pub is_unix: bool,
    /// The connection is encrypted.
    pub is_tls: bool,
    /// It is a connection of the node's own gateway, and the other fields describe the HTTP client.
    pub is_gateway: bool,
    /// The names in its verified certificate, if it has shown one.
    pub certificate: Option<CertificateNames>,
    /// The user of the app whose page has made the request. Only the gateway names one.
    pub app_user: Option<String>,
}

impl Origin {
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
}

impl Default for Origin {
    fn default() -> Self {
        Self {
            is_local: true,
            is_unix: false,
            is_tls: false,
            is_gateway: false,
            certificate: None,
            app_user: None,
        }
    }
}
