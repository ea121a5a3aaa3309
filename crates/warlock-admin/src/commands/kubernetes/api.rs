//! Requests to the API server of Kubernetes, as the service account of this pod, and to other pods.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream, ToSocketAddrs};
use std::path::PathBuf;
use std::time::Duration;
use std::{env, fs};

use serde_json::Value;
use warlock_client::Credentials;
use warlock_client::internal::Tls;
use warlock_errors::ErrorCode;

use crate::machine::Machine;
use crate::output::failure::Failure;

const ACCOUNT: &str = "var/run/secrets/kubernetes.io/serviceaccount";

/// How long each step of a request may take.
const PATIENCE: Duration = Duration::from_secs(10);

/// How long each step of a request to a pod may take. It is short, so that earlier answers of other
/// pods are still fresh.
const POD_PATIENCE: Duration = Duration::from_secs(2);

/// The longest response, in bytes.
const RESPONSE_BYTES_MAX: u64 = 16 << 20;

/// The API server, and the namespace of this pod.
pub(super) struct Api {
    /// The address of the API server as `host:port`, where the host may be a name.
    server: String,
    tls: Tls,
    account: PathBuf,
    namespace: String,
}

impl Api {
    pub(super) fn of_this_pod() -> Result<Self, Failure> {
        let account = Machine::this().path(ACCOUNT);
        let find = || {
            let host = env::var("KUBERNETES_SERVICE_HOST").ok()?;
            let host = if host.contains(':') { format!("[{host}]") } else { host };
            let server = format!("{host}:{}", env::var("KUBERNETES_SERVICE_PORT").ok()?);
            let trust = Credentials::default().with_ca_file(account.join("ca.crt")).ok()?;
            let namespace = fs::read_to_string(account.join("namespace")).ok()?.trim().to_owned();
            Some(Self { server, tls: Tls::new(&trust).ok()?, account: account.clone(), namespace })
        };
        find().ok_or_else(|| {
            Failure::new(ErrorCode::InvalidUsage, "this is no pod with a service account")
                .advise("Install the chart, whose setup pod runs this command.")
        })
    }

    pub(super) fn get(&self, group: &str, resource: &str) -> Result<Value, String> {
        self.call("GET", group, resource, &Value::Null)
    }

    /// An error has the server's own message.
    pub(super) fn call(
        &self,
        method: &str,
        group: &str,
        resource: &str,
        body: &Value,
    ) -> Result<Value, String> {
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let send = || {
            // Kubernetes replaces the token from time to time.
            let token = fs::read_to_string(self.account.join("token"))?;
            let request = format!(
                "{method} /{group}/namespaces/{}/{resource} HTTP/1.0\r\nHost: {}\r\n\
                 Authorization: Bearer {}\r\nContent-Type: application/json\r\n\
                 Content-Length: {}\r\n\r\n{body}",
                self.namespace,
                self.server,
                token.trim(),
                body.len()
            );
            let session = self.tls.session(&self.server)?;
            exchange(rustls::StreamOwned::new(session, connect(&self.server, PATIENCE)?), &request)
        };
        let (status, text) = send().map_err(|error| format!("the API server: {error}"))?;
        let object: Value =
            serde_json::from_str(&text).map_err(|it| format!("{resource}: {it}"))?;
        match status {
            200..300 => Ok(object),
            _ => Err(format!("{resource}: {}", object["message"].as_str().unwrap_or(&text))),
        }
    }
}

/// The status and the body of a page of a node.
pub(super) fn page(address: SocketAddr, path: &str) -> io::Result<(u16, String)> {
    let request = format!("GET {path} HTTP/1.0\r\nHost: {address}\r\n\r\n");
    exchange(connect(address, POD_PATIENCE)?, &request)
}

/// Tries each address of the server in turn.
fn connect(server: impl ToSocketAddrs, patience: Duration) -> io::Result<TcpStream> {
    let mut socket = Err(io::Error::other("the name has no address"));
    for address in server.to_socket_addrs()? {
        socket = socket.or_else(|_| TcpStream::connect_timeout(&address, patience));
    }
    let socket = socket?;
    socket.set_read_timeout(Some(patience))?;
    socket.set_write_timeout(Some(patience)).map(|()| socket)
}

/// In HTTP/1.0, the body of a response ends with its connection.
fn exchange(mut stream: impl Read + Write, request: &str) -> io::Result<(u16, String)> {
    stream.write_all(request.as_bytes())?;
    let response = io::read_to_string(stream.take(RESPONSE_BYTES_MAX))?;
    let parts = response.split_once("\r\n\r\n");
    let parsed =
        parts.and_then(|(head, body)| Some((head.split(' ').nth(1)?.parse().ok()?, body.into())));
    parsed.ok_or_else(|| io::Error::other("the response is not HTTP"))
}
