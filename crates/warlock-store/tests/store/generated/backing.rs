//! Starts a backing Redis: `REDIS8_SERVER` if that is set, and otherwise `redis-server`.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::process::{self, Child, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use std::{env, fs};

use warlock_resp::Frames;
use warlock_store::{Applier, Backend, Reader, RedisBackend, RedisConnection};

/// A store whose backing Redis has no additional module.
pub(crate) fn plain() -> (Applier, Reader) {
    start(new_directory(), &[])
}

/// A store whose backing Redis has the module in `quirks.c`.
pub(super) fn with_quirks() -> (Applier, Reader) {
    with_module("commands")
}

/// The same with the trigger of that module.
pub(super) fn with_trigger() -> (Applier, Reader) {
    with_module("trigger")
}

fn with_module(argument: &str) -> (Applier, Reader) {
    let directory = new_directory();
    fs::write(directory.join("quirks.c"), include_str!("quirks.c")).unwrap();
    let mut compiler = Command::new("cc");
    compiler.args(["-shared", "-fPIC", "quirks.c", "-o", "quirks.so"]).current_dir(&directory);
    assert!(compiler.status().unwrap().success());
    start(directory, &["--loadmodule", "./quirks.so", argument])
}

fn new_directory() -> PathBuf {
    static COUNT: AtomicUsize = AtomicUsize::new(0);
    let number = COUNT.fetch_add(1, Ordering::Relaxed);
    let directory = env::temp_dir().join(format!("warlock-store-{}-{number}", process::id()));
    fs::create_dir_all(&directory).unwrap();
    directory
}

fn start(directory: PathBuf, arguments: &[&str]) -> (Applier, Reader) {
    let program = env::var("REDIS8_SERVER").ok().and_then(|path| fs::canonicalize(path).ok());
    let mut command = Command::new(program.unwrap_or_else(|| "redis-server".into()));
    command.args(["--port", "0", "--unixsocket", "socket", "--databases", "17", "--save", ""]);
    command.args(arguments).current_dir(&directory).stdout(Stdio::piped());
    let mut child = command.spawn().expect("redis-server is installed");
    let mut log = BufReader::new(child.stdout.take().unwrap()).lines();
    assert!(log.any(|line| line.unwrap().to_lowercase().contains("ready to accept")));
    let socket = UnixStream::connect(directory.join("socket")).unwrap();
    socket.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
    let server = Box::new(Server { child, directory, socket });
    let backend = RedisBackend::open(server, |fault| panic!("{fault:?}")).unwrap();
    warlock_store::with_backend(crate::SHARDS, Backend::Redis(Arc::new(backend)))
}

/// A running server. It takes no snapshots.
#[derive(Debug)]
struct Server {
    child: Child,
    directory: PathBuf,
    socket: UnixStream,
}

impl RedisConnection for Server {
    fn ask(&mut self, requests: &[u8], count: usize) -> io::Result<Vec<u8>> {
        let mut frames = Frames::new(count);
        self.ask_until(requests, count, &mut |bytes| {
            Ok(frames.end(bytes).map_err(io::Error::other)?.is_some())
        })
    }

    fn ask_until(
        &mut self,
        requests: &[u8],
        _count: usize,
        is_complete: &mut dyn FnMut(&[u8]) -> io::Result<bool>,
    ) -> io::Result<Vec<u8>> {
        self.socket.write_all(requests)?;
        let mut replies = Vec::new();
        let mut chunk = [0; 1000];
        while !is_complete(&replies)? {
            match self.socket.read(&mut chunk)? {
                0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                length => replies.extend_from_slice(&chunk[..length]),
            }
        }
        Ok(replies)
    }

    fn save(&mut self) -> io::Result<Box<dyn Read + Send>> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn load(&mut self, _rdb: &[Vec<u8>]) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        _ = self.child.kill();
        _ = self.child.wait();
        _ = fs::remove_dir_all(&self.directory);
    }
}
