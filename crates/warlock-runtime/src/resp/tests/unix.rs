//! The Unix socket and its file.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::net::{UnixListener, UnixStream};

use tempfile::TempDir;

use super::*;
use crate::resp::SocketFileError;

fn place() -> (TempDir, String) {
    let directory = TempDir::new().unwrap();
    let path = directory.path().join("w.sock").to_str().unwrap().to_owned();
    (directory, path)
}

fn connect(path: &str) -> Client<UnixStream> {
    let stream = UnixStream::connect(path).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    Client { stream }
}

#[test]
fn a_client_of_the_socket_is_served_and_shown_as_in_redis() {
    let (_directory, path) = place();
    let node = Node::start(Limits::DEFAULT, 2, Some(SocketFile::open(&path, 0o700).unwrap()));
    let (mut local, mut other) = (connect(&path), node.client());
    let long = "v".repeat(3 << 20);
    local.send(request(&["SET", "k", &long])).expect("+OK\r\n");
    assert!(local.send("GET k\r\n").text() == long);
    let line = local.send("CLIENT INFO\r\n").text();
    assert!(line.contains(&format!(" addr={path}:0 laddr={path}:0 ")), "{line}");
    assert!(line.contains(" flags=U "), "{line}");
    let mode = "*2\r\n$14\r\nunixsocketperm\r\n$3\r\n700\r\n";
    other.send("CONFIG GET unixsocketperm\r\n").expect(mode);
    drop((local, other));
    node.wait_until("both have left", |shared| shared.connections.load(Ordering::Relaxed) == 0);
    drop(node);
    assert!(!fs::exists(&path).unwrap());
}

#[test]
fn the_file_has_exactly_the_mode_whatever_the_umask() {
    let (_directory, path) = place();
    for mode in [0o600, 0o770, 0o777] {
        let _socket = SocketFile::open(&path, mode).unwrap();
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o7777, mode);
    }
}

#[test]
fn a_stale_socket_is_replaced_and_a_live_one_is_not() {
    let (_directory, path) = place();
    let live = UnixListener::bind(&path).unwrap();
    assert!(matches!(SocketFile::open(&path, 0o700), Err(SocketFileError::InUse)));
    // Unlike closing it, this also ends a copy that a child of another test has inherited.
    rustix::net::shutdown(&live, rustix::net::Shutdown::Both).unwrap();
    let _socket = SocketFile::open(&path, 0o700).unwrap();
    connect(&path);
}

#[test]
fn nothing_but_its_own_socket_is_ever_removed() {
    let (directory, path) = place();
    let socket = SocketFile::open(&path, 0o700).unwrap();
    fs::remove_file(&path).unwrap();
    fs::write(&path, "data").unwrap();
    drop(socket);
    let link = format!("{path}.link");
    std::os::unix::fs::symlink("nowhere", &link).unwrap();
    for taken in [&path, &link, directory.path().to_str().unwrap()] {
        assert!(matches!(SocketFile::open(taken, 0o700), Err(SocketFileError::NoSocket)));
    }
    assert_eq!(fs::read(&path).unwrap(), b"data");
    let deeper = SocketFile::open(&format!("{path}.d/w.sock"), 0o700);
    assert!(matches!(deeper, Err(SocketFileError::NoDirectory)));
}
