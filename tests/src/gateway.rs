//! A blocking HTTP/1.1 client for the gateway: one connection that stays open, plain or TLS.

use std::fmt;
use std::io::{self, BufRead as _, BufReader, ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};
use serde_json::Value as Json;
use tokio_tungstenite::tungstenite::protocol::{Role, WebSocket};

/// Longer than any time limit of the gateway that a test waits for.
const TIMEOUT: Duration = Duration::from_secs(150);

/// A plain connection, or one with TLS.
pub trait Transport: Read + Write + Send {}

impl<T: Read + Write + Send> Transport for T {}

impl fmt::Debug for dyn Transport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Transport")
    }
}

/// A connection to a gateway.
pub struct Http {
    stream: BufReader<Box<dyn Transport>>,
    /// What every request has, unless it names the same field.
    headers: Vec<(String, String)>,
}

/// A response.
#[derive(Clone, Default)]
pub struct Response {
    /// The status code.
    pub status: u16,
    /// The header fields, with names in lower case.
    pub headers: Vec<(String, String)>,
    /// The body. That of an event stream is empty here, and read by [`Events`].
    pub body: Vec<u8>,
}

/// A response that is a stream of server-sent events.
#[derive(Debug)]
pub struct Events {
    /// Its head. If the request was refused, also its body, and there are no events.
    pub response: Response,
    http: Http,
    unparsed: Vec<u8>,
    has_ended: bool,
}

/// One message of an event stream. A field that it lacks is empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Event {
    /// The field `id`.
    pub id: String,
    /// The field `event`.
    pub event: String,
    /// The `data` lines.
    pub data: String,
}

impl Http {
    /// Connects without TLS.
    ///
    /// # Errors
    /// Nobody listens there.
    pub fn connect(address: SocketAddr) -> io::Result<Self> {
        Self::new(TcpStream::connect_timeout(&address, TIMEOUT)?)
    }

    /// Takes over a connection, without TLS.
    ///
    /// # Errors
    /// It is closed already.
    pub fn new(stream: TcpStream) -> io::Result<Self> {
        Self::over(stream, |stream| Box::new(stream))
    }

    /// Connects with TLS, and trusts the authority `ca`. `identity` has a certificate and its key.
    /// Both are PEM texts. The handshake happens with the first request.
    ///
    /// # Errors
    /// Nobody listens there, or a text is not as described.
    pub fn connect_tls(address: SocketAddr, ca: &str, identity: Option<&str>) -> io::Result<Self> {
        let config = Self::tls_config(ca, identity)?;
        let session = ClientConnection::new(Arc::new(config), ServerName::from(address.ip()));
        let session = session.map_err(io::Error::other)?;
        let stream = TcpStream::connect_timeout(&address, TIMEOUT)?;
        Self::over(stream, |stream| Box::new(StreamOwned::new(session, stream)))
    }

    /// The settings of [`Self::connect_tls`]. Like a browser, it offers HTTP/2 first.
    ///
    /// # Errors
    /// A text is not as described there.
    pub fn tls_config(ca: &str, identity: Option<&str>) -> io::Result<ClientConfig> {
        let chain =
            |pem: &str| Vec::from_iter(CertificateDer::pem_slice_iter(pem.as_bytes()).flatten());
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(chain(ca));
        #[expect(deprecated, reason = "the nodes use ring too")]
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let builder = ClientConfig::builder_with_provider(provider);
        let builder = builder.with_safe_default_protocol_versions().map_err(io::Error::other)?;
        let builder = builder.with_root_certificates(roots);
        let mut config = match identity {
            None => builder.with_no_client_auth(),
            Some(pem) => {
                let key =
                    PrivateKeyDer::from_pem_slice(pem.as_bytes()).map_err(io::Error::other)?;
                builder.with_client_auth_cert(chain(pem), key).map_err(io::Error::other)?
            }
        };
        config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        Ok(config)
    }

    fn over(
        stream: TcpStream,
        wrap: impl FnOnce(TcpStream) -> Box<dyn Transport>,
    ) -> io::Result<Self> {
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        stream.set_write_timeout(Some(TIMEOUT))?;
        let headers = vec![("Host".to_owned(), stream.peer_addr()?.to_string())];
        Ok(Self { stream: BufReader::new(wrap(stream)), headers })
    }

    /// Gives every request this header field.
    #[must_use]
    pub fn with_header(mut self, name: &str, value: &str) -> Self {
        self.headers.retain(|(other, _)| !other.eq_ignore_ascii_case(name));
        self.headers.push((name.to_owned(), value.to_owned()));
        self
    }

    /// Gives every request a Basic login.
    #[must_use]
    pub fn with_login(self, user: &str, password: &str) -> Self {
        let login = STANDARD.encode(format!("{user}:{password}"));
        self.with_header("Authorization", &format!("Basic {login}"))
    }

    /// Sends `GET`, as [`Self::request`].
    #[track_caller]
    pub fn get(&mut self, path: &str) -> Response {
        self.request("GET", path, &[], b"")
    }

    /// Sends JSON, as [`Self::request`].
    #[track_caller]
    pub fn json(&mut self, method: &str, path: &str, body: &Json) -> Response {
        let headers = [("Content-Type", "application/json")];
        self.request(method, path, &headers, body.to_string().as_bytes())
    }

    /// Sends a request and reads its response.
    ///
    /// # Panics
    /// If none comes.
    #[track_caller]
    pub fn request(
        &mut self,
        method: &str,
        path: &str,
        headers: &[(&str, &str)],
        body: &[u8],
    ) -> Response {
        match self.try_request(method, path, headers, body) {
            Ok(response) => response,
            Err(error) => panic!("{method} {path}: {error}"),
        }
    }

    /// The same for a connection that may break.
    ///
    /// # Errors
    /// No response comes.
    pub fn try_request(
        &mut self,
        method: &str,
        path: &str,
        headers: &[(&str, &str)],
        body: &[u8],
    ) -> io::Result<Response> {
        self.send(method, path, headers, body)?;
        if method == "HEAD" { self.head() } else { self.receive() }
    }

    /// Sends a request, and does not wait.
    ///
    /// # Errors
    /// The connection breaks.
    pub fn send(
        &mut self,
        method: &str,
        path: &str,
        headers: &[(&str, &str)],
        body: &[u8],
    ) -> io::Result<()> {
        let length = body.len().to_string();
        let usual = self.headers.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        let usual = usual.chain([("Content-Length", length.as_str())]);
        let usual = usual.filter(|it| !headers.iter().any(|own| own.0.eq_ignore_ascii_case(it.0)));
        let mut bytes = format!("{method} {path} HTTP/1.1\r\n").into_bytes();
        for (name, value) in usual.chain(headers.iter().copied()) {
            write!(bytes, "{name}: {value}\r\n")?;
        }
        self.send_raw(&[bytes.as_slice(), b"\r\n", body].concat())
    }

    /// Sends any bytes.
    ///
    /// # Errors
    /// The connection breaks.
    pub fn send_raw(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.stream.get_mut().write_all(bytes)?;
        self.stream.get_mut().flush()
    }

    /// Reads the next response.
    ///
    /// # Errors
    /// None comes.
    pub fn receive(&mut self) -> io::Result<Response> {
        let mut response = self.head()?;
        self.body(&mut response)?;
        Ok(response)
    }

    /// Reads the head of the next response and, if it is a stream, at least `count` of its lines.
    ///
    /// # Errors
    /// They do not come.
    pub fn receive_lines(&mut self, count: usize) -> io::Result<Response> {
        let mut response = self.head()?;
        if response.header("transfer-encoding").is_none() {
            return self.body(&mut response).map(|()| response);
        }
        while response.text().matches('\n').count() < count && self.chunk(&mut response.body)? {}
        Ok(response)
    }

    /// Sends `GET` for an event stream, and reads the head of the response.
    ///
    /// # Errors
    /// No response comes.
    pub fn events(mut self, path: &str, headers: &[(&str, &str)]) -> io::Result<Events> {
        self.send("GET", path, headers, b"")?;
        let mut response = self.head()?;
        let has_ended = response.status != 200;
        if has_ended {
            self.body(&mut response)?;
        }
        Ok(Events { response, http: self, unparsed: Vec::new(), has_ended })
    }

    /// Opens a WebSocket.
    ///
    /// # Errors
    /// The response, if it refuses.
    #[track_caller]
    pub fn socket(mut self, path: &str) -> Result<WebSocket<Box<dyn Transport>>, Response> {
        let headers = [
            ("Connection", "Upgrade"),
            ("Upgrade", "websocket"),
            ("Sec-WebSocket-Version", "13"),
            ("Sec-WebSocket-Key", "dGhlIHNhbXBsZSBub25jZQ=="),
        ];
        let response = self.request("GET", path, &headers, b"");
        if response.status != 101 {
            return Err(response);
        }
        let read = self.stream.buffer().to_vec();
        Ok(WebSocket::from_partially_read(self.stream.into_inner(), read, Role::Client, None))
    }

    fn head(&mut self) -> io::Result<Response> {
        let mut bytes = Vec::new();
        while !bytes.ends_with(b"\r\n\r\n") {
            bytes.extend(self.line()?);
        }
        let mut fields = [httparse::EMPTY_HEADER; 64];
        let mut head = httparse::Response::new(&mut fields);
        head.parse(&bytes).map_err(io::Error::other)?;
        let headers = head.headers.iter().map(|field| {
            (field.name.to_ascii_lowercase(), String::from_utf8_lossy(field.value).into_owned())
        });
        Ok(Response {
            status: head.code.unwrap_or(0),
            headers: headers.collect(),
            body: Vec::new(),
        })
    }

    fn body(&mut self, response: &mut Response) -> io::Result<()> {
        if response.header("transfer-encoding").is_some() {
            while self.chunk(&mut response.body)? {}
        } else if let Some(length) = response.header("content-length") {
            response.body = vec![0; length.parse().map_err(io::Error::other)?];
            self.stream.read_exact(&mut response.body)?;
        }
        Ok(())
    }

    /// Appends one chunk to `body`. Returns whether more follow.
    fn chunk(&mut self, body: &mut Vec<u8>) -> io::Result<bool> {
        let size = httparse::parse_chunk_size(&self.line()?);
        let Ok(httparse::Status::Complete((_, length))) = size else {
            return Err(ErrorKind::InvalidData.into());
        };
        self.stream.by_ref().take(length).read_to_end(body)?;
        self.line()?;
        Ok(length > 0)
    }

    fn line(&mut self) -> io::Result<Vec<u8>> {
        let mut line = Vec::new();
        self.stream.read_until(b'\n', &mut line)?;
        if line.is_empty() { Err(ErrorKind::UnexpectedEof.into()) } else { Ok(line) }
    }
}

impl Response {
    /// The value of a header field.
    #[must_use]
    pub fn header(&self, name: &str) -> Option<&str> {
        let field = self.headers.iter().find(|(other, _)| other.eq_ignore_ascii_case(name));
        field.map(|(_, value)| value.as_str())
    }

    /// The body as text.
    #[must_use]
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    /// The body as JSON.
    ///
    /// # Panics
    /// If it is none.
    #[must_use]
    #[track_caller]
    pub fn json(&self) -> Json {
        serde_json::from_slice(&self.body).unwrap_or_else(|error| panic!("{error}: {self:?}"))
    }

    /// Checks the status.
    ///
    /// # Panics
    /// If it is another.
    #[track_caller]
    pub fn assert_status(&self, status: u16) -> &Self {
        assert_eq!(self.status, status, "{self:?}");
        self
    }

    /// Checks that it is a problem with this status and code.
    ///
    /// # Panics
    /// If it is not.
    #[track_caller]
    pub fn assert_problem(&self, status: u16, code: &str) {
        let kind = self.assert_status(status).header("content-type");
        assert_eq!(kind, Some("application/problem+json"), "{self:?}");
        assert_eq!(self.json()["code"], code, "{self:?}");
    }
}

impl Events {
    /// The next message, or `None` at the orderly end of the stream. Comments are skipped.
    ///
    /// # Errors
    /// The connection breaks, or nothing comes.
    pub fn receive(&mut self) -> io::Result<Option<Event>> {
        loop {
            while let Some(end) = self.unparsed.windows(2).position(|pair| pair == b"\n\n") {
                let block: Vec<u8> = self.unparsed.drain(..end + 2).collect();
                let event = Event::parse(&String::from_utf8_lossy(&block));
                if event != Event::default() {
                    return Ok(Some(event));
                }
            }
            if self.has_ended {
                return Ok(None);
            }
            self.has_ended = !self.http.chunk(&mut self.unparsed)?;
        }
    }
}

impl Event {
    fn parse(block: &str) -> Self {
        let field = |name: &str| {
            let values = block.lines().filter_map(|line| line.strip_prefix(name));
            Vec::from_iter(values.map(|it| it.strip_prefix(' ').unwrap_or(it))).join("\n")
        };
        Self { id: field("id:"), event: field("event:"), data: field("data:") }
    }

    /// The data as JSON, or null if they are none.
    #[must_use]
    pub fn json(&self) -> Json {
        serde_json::from_str(&self.data).unwrap_or_default()
    }
}

impl fmt::Debug for Http {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Http").field("headers", &self.headers).finish_non_exhaustive()
    }
}

impl fmt::Debug for Response {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {:?} {:.2000}", self.status, self.headers, self.text())
    }
}
