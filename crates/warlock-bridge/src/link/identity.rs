//! Whom a connection to the node speaks for.

use std::fmt;
use std::hash::{Hash, Hasher};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;

use bytes::Bytes;
use http::{HeaderMap, HeaderName};
use sha2::{Digest, Sha256};

/// How a client has reached the gateway. The server puts it among the extensions of each request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    /// The client's end of its connection.
    pub address: SocketAddr,
    /// Both ends are loopback addresses, and no proxy has [forwarded](Self::is_forwarded) it.
    pub is_local: bool,
    /// The connection is encrypted.
    pub is_tls: bool,
    /// The names in its verified certificate, if it has shown one.
    pub certificate: Option<CertificateNames>,
    /// The app to which the request was sent, or whose page has sent it.
    pub app: Option<Arc<App>>,
}

/// A web app that the gateway serves.
#[derive(Debug, PartialEq, Eq, Hash)]
pub struct App {
    /// Its name.
    pub name: String,
    /// The user as which all its requests act.
    pub user: String,
    /// How the names of its keys begin.
    pub prefix: String,
    /// The hash that has its files.
    pub files: String,
}

/// A further port, on which every request is one of an app. Devices that cannot resolve the app's
/// name open it there by an IP address.
#[derive(Clone, Debug)]
pub struct AppPort {
    /// Its number.
    pub number: u16,
    /// A host name of the app.
    pub host: Arc<str>,
}

/// The fields of a client certificate that can name a user.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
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

/// All that the node's verdicts on a request depend on. Equal identities share connections.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Identity {
    address: IpAddr,
    is_local: bool,
    is_tls: bool,
    pub(crate) login: Arc<Login>,
    pub(super) database: u64,
    /// Its reads do not wait for the master.
    pub(crate) accepts_stale: bool,
    /// Its requests must not wait behind others. Renewals would wait for the end of a pause.
    pub(crate) is_urgent: bool,
}

/// What a client has shown. Without anything it is user 0.
#[derive(Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Login {
    pub(crate) password: Option<Password>,
    pub(crate) certificate: Option<CertificateNames>,
    pub(crate) app: Option<Arc<App>>,
    /// A token or a ticket of any node, as this node has described it.
    pub(crate) bearer: Option<Bytes>,
    /// The same login, which does not end with the token.
    pub(crate) lasting_bearer: Option<Bytes>,
    /// Behind a token: whom the rest must still stand for.
    pub(crate) user: Option<User>,
}

/// A user as the node names it to the gateway.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct User {
    pub(crate) name: String,
    /// Changes when the user is turned off, or is deleted and created again.
    pub(crate) stamp: String,
}

/// A user's name with a password. Comparisons use a digest, so their time tells nothing.
#[derive(Clone)]
pub(crate) struct Password {
    pub(crate) name: Vec<u8>,
    pub(super) secret: Vec<u8>,
    digest: [u8; 32],
}

impl Peer {
    /// Whether a request has a header that proxies add. Its client is not local.
    #[must_use]
    pub fn is_forwarded(headers: &HeaderMap) -> bool {
        headers.keys().map(HeaderName::as_str).any(|name| {
            matches!(name, "forwarded" | "via" | "x-real-ip") || name.starts_with("x-forwarded-")
        })
    }

    /// Whether nobody on a network can read the connection. A proxy answers for its other side.
    pub(crate) const fn is_private(&self) -> bool {
        self.is_tls || self.address.ip().to_canonical().is_loopback()
    }
}

impl Identity {
    pub(crate) const fn new(peer: &Peer, login: Arc<Login>) -> Self {
        Self {
            address: peer.address.ip().to_canonical(),
            is_local: peer.is_local,
            is_tls: peer.is_tls,
            login,
            database: 0,
            accepts_stale: false,
            is_urgent: false,
        }
    }

    /// The same for all identities that the node treats alike once they have logged in. Their
    /// address does not count then.
    pub fn standing(&self) -> Self {
        Self { address: Ipv4Addr::UNSPECIFIED.into(), ..self.clone() }
    }

    /// What the node is told of the client.
    pub(super) fn peer(&self, port: u16) -> Peer {
        let (address, certificate) = ((self.address, port).into(), self.login.certificate.clone());
        Peer {
            address,
            is_local: self.is_local,
            is_tls: self.is_tls,
            certificate,
            app: self.login.app.clone(),
        }
    }
}

impl Login {
    /// The name of its user, if a password or a token tells it.
    pub(super) fn user_name(&self) -> Option<Arc<str>> {
        let of_password = || Some(String::from_utf8_lossy(&self.password.as_ref()?.name).into());
        self.user.as_ref().map(|user| user.name.as_str().into()).or_else(of_password)
    }

    /// Whether it can end while its user keeps all rights. The log knows only the user.
    pub(super) const fn can_end_alone(&self) -> bool {
        self.password.is_some() || self.bearer.is_some()
    }
}

impl User {
    /// Whether it is user 0, who has the name and rights of `default` without being logged in.
    pub(crate) fn is_anonymous(&self) -> bool {
        self.stamp.starts_with("0.")
    }
}

impl Password {
    pub(crate) fn new(name: &[u8], secret: &[u8]) -> Self {
        Self { name: name.to_vec(), secret: secret.to_vec(), digest: Sha256::digest(secret).into() }
    }
}

impl PartialEq for Password {
    fn eq(&self, other: &Self) -> bool {
        (&self.name, self.digest) == (&other.name, other.digest)
    }
}

impl Eq for Password {}

impl Hash for Password {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (&self.name, self.digest).hash(state);
    }
}

impl fmt::Debug for Password {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Password")
    }
}
