//! The socket between the lock holder and its watchdog: lines of JSON in both directions.
//!
//! The socket takes the place of the watchdog's standard input. The holder's own standard input,
//! which belongs to the program, is passed through it first.

use std::ffi::OsString;
use std::io::{self, IoSlice, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::net::UnixStream as StdStream;
use std::time::Duration;

use rustix::cmsg_space;
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer,
    SendAncillaryMessage, SendFlags, recvmsg, sendmsg,
};
use rustix::time::{ClockId, clock_gettime};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::net::UnixStream;
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};

/// The holder's first message. Each later one is a new deadline.
#[derive(Debug, Deserialize, Serialize)]
pub(super) struct Order {
    /// Not on the watchdog's command line, where `pkill -f` would find it.
    pub(super) command: Vec<OsString>,
    pub(super) lock: String,
    pub(super) token: u64,
    /// The holder's `WARLOCK_ADDR`, which the watchdog is started without.
    pub(super) address: Option<OsString>,
    /// When everything must be killed, by [`now`].
    pub(super) deadline: Duration,
}

/// A message of the watchdog.
#[derive(Debug, Deserialize, Serialize)]
pub(super) enum Report {
    /// It catches the signals that are meant for the program.
    Ready,
    Started,
    NotStarted(String),
    /// The program has ended by itself, and these descendants still run.
    Outlasting(Vec<(i32, String)>),
    /// These processes still run some time after SIGKILL.
    Survivors(Vec<i32>),
    /// The program has ended with this status, and no descendant is left.
    Ended(u8),
    /// The deadline has passed, and no descendant is left.
    Expired,
}

/// One end of the socket.
pub(super) struct Channel {
    lines: Lines<BufReader<OwnedReadHalf>>,
    writer: OwnedWriteHalf,
}

impl Channel {
    /// The parent's end, and the standard input for its child, which gets `input` through it.
    pub(super) fn open(input: BorrowedFd<'_>) -> io::Result<(Self, OwnedFd)> {
        let (own, other) = StdStream::pair()?;
        let (passed, mut space) = ([input], [MaybeUninit::uninit(); cmsg_space!(ScmRights(1))]);
        let mut control = SendAncillaryBuffer::new(&mut space);
        control.push(SendAncillaryMessage::ScmRights(&passed));
        sendmsg(&own, &[IoSlice::new(&[0])], &mut control, SendFlags::empty())?;
        Ok((Self::new(own)?, other.into()))
    }

    /// The child's end, and the standard input for the program.
    pub(super) fn inherit() -> io::Result<(Self, OwnedFd)> {
        let own = StdStream::from(io::stdin().as_fd().try_clone_to_owned()?);
        let mut space = [MaybeUninit::uninit(); cmsg_space!(ScmRights(1))];
        let mut control = RecvAncillaryBuffer::new(&mut space);
        recvmsg(&own, &mut [IoSliceMut::new(&mut [0])], &mut control, RecvFlags::CMSG_CLOEXEC)?;
        if let Some(RecvAncillaryMessage::ScmRights(mut passed)) = control.drain().next()
            && let Some(input) = passed.next()
        {
            return Ok((Self::new(own)?, input));
        }
        Err(io::Error::other("its standard input did not arrive"))
    }

    fn new(stream: StdStream) -> io::Result<Self> {
        stream.set_nonblocking(true)?;
        let (reader, writer) = UnixStream::from_std(stream)?.into_split();
        Ok(Self { lines: BufReader::new(reader).lines(), writer })
    }

    /// Sends a message. If the other end is gone, [`receive`](Self::receive) says so. Safe to
    /// cancel for a short message, which the socket takes whole or not at all.
    pub(super) async fn send(&mut self, message: &impl Serialize) {
        let mut line = serde_json::to_vec(message).expect("messages have string keys");
        line.push(b'\n');
        let _gone = self.writer.write_all(&line).await;
    }

    /// The next message, or `None` if the other end is gone. Safe to cancel.
    pub(super) async fn receive<T: DeserializeOwned>(&mut self) -> Option<T> {
        serde_json::from_str(&self.lines.next_line().await.ok()??).ok()
    }
}

/// The clock that lock guards use. It keeps running while the machine is suspended.
pub(super) fn now() -> Duration {
    let time = clock_gettime(ClockId::Boottime);
    Duration::try_from(time).expect("the time since boot is not negative")
}
