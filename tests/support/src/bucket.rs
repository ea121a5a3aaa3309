//! A bucket in memory that speaks enough of S3 for `warlock-archive`, and fails on demand.
//!
//! It checks no signature. The test with a real S3 server does.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::ops::Bound;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

use crate::error::Result;
use crate::ports::free_address;

/// The URL of an archive in the bucket.
pub const ARCHIVE_URL: &str = "s3://bucket/warlock";

const DATE: &str = "Sat, 09 Jan 2027 02:00:00 GMT";

/// What the bucket does wrong.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Fault {
    /// Nothing.
    #[default]
    None,
    /// The bucket answers nothing until the fault ends.
    Hang,
    /// The bucket answers everything with 503, as under throttling.
    Throttle,
    /// The bucket executes a write, and closes the connection without an answer.
    LoseAnswers,
    /// The bucket refuses writes and deletions.
    ReadOnly,
    /// The bucket refuses everything but writes.
    WriteOnly,
    /// The bucket refuses deletions.
    AppendOnly,
}

/// The content and the behaviour of a bucket.
#[derive(Debug, Default)]
pub struct State {
    /// The objects, by their keys.
    pub objects: BTreeMap<String, Arc<Vec<u8>>>,
    /// How often an object was replaced.
    pub overwrites: u64,
    /// The requests so far.
    pub requests: u64,
    /// The time that each request takes if its key ends with this text.
    pub slow: Option<(&'static str, Duration)>,
    /// The most keys in one page of a listing.
    pub page: usize,
    fault: Fault,
    is_closed: bool,
}

/// Serves on loopback until it is dropped.
#[derive(Debug)]
pub struct Bucket {
    address: SocketAddr,
    shared: Arc<Shared>,
}

#[derive(Debug, Default)]
struct Shared {
    state: Mutex<State>,
    changed: Condvar,
}

struct Request {
    method: String,
    /// The key of the object. Empty for the bucket itself. `None` for another bucket.
    key: Option<String>,
    query: BTreeMap<String, String>,
    is_conditional: bool,
    body: Vec<u8>,
}

impl Bucket {
    /// An empty bucket whose listings have 1,000 keys in a page, as those of S3 do.
    pub fn start() -> Result<Self> {
        let listener = TcpListener::bind(free_address()?)?;
        let bucket = Self { address: listener.local_addr()?, shared: Arc::default() };
        bucket.state().page = 1000;
        let shared = Arc::clone(&bucket.shared);
        thread::spawn(move || {
            for stream in listener.incoming().flatten().take_while(|_| !shared.lock().is_closed) {
                let shared = Arc::clone(&shared);
                thread::spawn(move || shared.serve(&stream));
            }
        });
        Ok(bucket)
    }

    /// The variables that lead a client here.
    #[must_use]
    pub fn variables(&self) -> Vec<(&'static str, String)> {
        vec![
            ("AWS_ENDPOINT_URL", format!("http://{}", self.address)),
            ("AWS_ACCESS_KEY_ID", "test".to_owned()),
            ("AWS_SECRET_ACCESS_KEY", "secret with \"quotes\" and $dollars".to_owned()),
            ("AWS_DISABLE_BULK_DELETE", "true".to_owned()),
        ]
    }

    /// No request is answered while the result lives.
    pub fn state(&self) -> MutexGuard<'_, State> {
        self.shared.lock()
    }

    /// Begins a fault, and ends the last one.
    pub fn set_fault(&self, fault: Fault) {
        self.state().fault = fault;
        self.shared.changed.notify_all();
    }
}

impl Drop for Bucket {
    fn drop(&mut self) {
        self.state().is_closed = true;
        self.set_fault(Fault::None);
        let _wakes_the_listener = TcpStream::connect(self.address);
    }
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn serve(&self, mut stream: &TcpStream) -> io::Result<()> {
        stream.set_nodelay(true)?;
        let mut input = BufReader::new(stream);
        loop {
            let request = Request::read(&mut input)?;
            let key = request.key.as_deref().unwrap_or_default();
            let slow = self.lock().slow.filter(|(ending, _)| key.ends_with(ending));
            thread::sleep(slow.map_or(Duration::ZERO, |(_, delay)| delay));
            let waited = self.changed.wait_while(self.lock(), |state| state.fault == Fault::Hang);
            let mut state = waited.unwrap_or_else(PoisonError::into_inner);
            let is_lost = state.fault == Fault::LoseAnswers && request.method == "PUT";
            let (status, body) = state.answer(request);
            drop(state);
            if is_lost {
                return Ok(());
            }
            let head = format!(
                "HTTP/1.1 {status} -\r\nETag: \"1\"\r\nLast-Modified: {DATE}\r\n\
                 Content-Length: {}\r\n\r\n",
                body.len()
            );
            stream.write_all(&[head.as_bytes(), &body].concat())?;
        }
    }
}

impl State {
    fn answer(&mut self, request: Request) -> (u16, Arc<Vec<u8>>) {
        let error =
            |status, code| (status, Arc::new(format!("<Error><Code>{code}</Code></Error>").into()));
        self.requests += 1;
        let Some(key) = request.key else { return error(404, "NoSuchBucket") };
        match (&*request.method, self.fault) {
            (_, Fault::Throttle) => error(503, "SlowDown"),
            ("PUT" | "DELETE", Fault::ReadOnly)
            | ("GET" | "DELETE", Fault::WriteOnly)
            | ("DELETE", Fault::AppendOnly) => error(403, "AccessDenied"),
            ("GET", _) if key.is_empty() => (200, Arc::new(self.list(&request.query).into())),
            ("GET", _) => {
                self.objects.get(&key).map_or(error(404, "NoSuchKey"), |it| (200, it.clone()))
            }
            ("PUT", _) if request.is_conditional && self.objects.contains_key(&key) => {
                error(412, "PreconditionFailed")
            }
            ("PUT", _) => {
                self.overwrites +=
                    u64::from(self.objects.insert(key, request.body.into()).is_some());
                (200, Arc::default())
            }
            ("DELETE", _) => {
                self.objects.remove(&key);
                (204, Arc::default())
            }
            _ => error(501, "NotImplemented"),
        }
    }

    /// Builds one page of `ListObjectsV2`.
    fn list(&self, query: &BTreeMap<String, String>) -> String {
        let prefix = query.get("prefix").map_or("", String::as_str);
        let after = query.get("continuation-token").or(query.get("start-after"));
        let mut after = after.map_or("", String::as_str).max(prefix).to_owned();
        let mut xml = "<ListBucketResult>".to_owned();
        for _ in 0..self.page {
            let mut rest =
                self.objects.range::<str, _>((Bound::Excluded(&*after), Bound::Unbounded));
            let Some((key, bytes)) = rest.next().filter(|(key, _)| key.starts_with(prefix)) else {
                return xml + "</ListBucketResult>";
            };
            let folder = key[prefix.len()..].find('/').filter(|_| query.contains_key("delimiter"));
            if let Some(folder) = folder.map(|length| &key[..=prefix.len() + length]) {
                let _ = write!(xml, "<CommonPrefixes><Prefix>{folder}</Prefix></CommonPrefixes>");
                after = format!("{folder}~");
            } else {
                let (size, date) =
                    (bytes.len(), "<LastModified>2027-01-09T02:00:00Z</LastModified>");
                let _ =
                    write!(xml, "<Contents><Key>{key}</Key><Size>{size}</Size>{date}</Contents>");
                after.clone_from(key);
            }
        }
        format!("{xml}<NextContinuationToken>{after}</NextContinuationToken></ListBucketResult>")
    }
}

impl Request {
    fn read(input: &mut BufReader<&TcpStream>) -> io::Result<Self> {
        let lines = input.lines().map_while(io::Result::ok).take_while(|line| !line.is_empty());
        let lines = Vec::from_iter(lines);
        let mut words = lines.first().ok_or(io::ErrorKind::UnexpectedEof)?.split(' ');
        let (method, target) = (words.next().unwrap_or_default(), words.next().unwrap_or_default());
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let header = |name: &str| lines.iter().find_map(|line| line.strip_prefix(name));
        let mut body =
            vec![0; header("content-length: ").and_then(|it| it.parse().ok()).unwrap_or(0)];
        input.read_exact(&mut body)?;
        let decoded = |text: &str| text.replace("%2F", "/").replace("%7E", "~");
        let pairs = query.split('&').filter_map(|pair| pair.split_once('='));
        Ok(Self {
            method: method.to_owned(),
            key: path.strip_prefix("/bucket").map(|key| key.trim_start_matches('/').to_owned()),
            query: pairs.map(|(name, value)| (name.to_owned(), decoded(value))).collect(),
            is_conditional: header("if-none-match: ").is_some(),
            body,
        })
    }
}
