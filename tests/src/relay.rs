//! A TCP relay that delays everything, as a long link does.

use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::mpsc::channel;
use std::thread;
use std::time::{Duration, Instant};

/// An address that leads to `to`, with this `delay` in each direction. It is never closed.
///
/// # Panics
/// If no port is free.
#[must_use]
pub fn relay(to: SocketAddr, delay: Duration) -> SocketAddr {
    let listener = TcpListener::bind((to.ip(), 0)).expect("a port is free");
    let address = listener.local_addr().expect("a listener has an address");
    thread::spawn(move || {
        for near in listener.incoming().flatten() {
            let Ok(far) = TcpStream::connect(to) else { continue };
            if let (Ok(near_too), Ok(far_too)) = (near.try_clone(), far.try_clone()) {
                carry(near, far, delay);
                carry(far_too, near_too, delay);
            }
        }
    });
    address
}

fn carry(mut source: TcpStream, mut sink: TcpStream, delay: Duration) {
    let (sender, receiver) = channel();
    thread::spawn(move || {
        let mut buffer = vec![0; 64 * 1024];
        while let Ok(length @ 1..) = source.read(&mut buffer)
            && sender.send((Instant::now() + delay, buffer[..length].to_vec())).is_ok()
        {}
    });
    thread::spawn(move || {
        let _best_effort = sink.set_nodelay(true);
        for (due, bytes) in receiver {
            thread::sleep(due.saturating_duration_since(Instant::now()));
            if sink.write_all(&bytes).is_err() {
                break;
            }
        }
        let _may_be_closed = sink.shutdown(Shutdown::Both);
    });
}
