//! Reading a snapshot: verified chunks for a restore, raw bytes for a peer.

use std::io;

use bytes::Bytes;

use super::verify::{Flaw, Verifier};
use super::{SnapshotError, SnapshotMeta};
use crate::disk::DiskFile;
use crate::error::Doing;
use crate::identity::key::ClusterKey;
use crate::identity::lineage::Lineage;

/// An open snapshot.
#[derive(Debug)]
pub struct SnapshotReader<F> {
    input: Input<F>,
    meta: SnapshotMeta,
}

/// A file whose bytes are verified as they are read.
#[derive(Debug)]
struct Input<F> {
    file: F,
    name: String,
    length: u64,
    verifier: Verifier,
    /// How much the verifier was given, in bytes.
    read: u64,
}

/// Where the bytes of a snapshot come from. Verifying asks for each byte once, in their order.
pub trait SnapshotSource {
    /// Length of the snapshot in bytes.
    fn size(&self) -> io::Result<u64>;

    /// Reads from `offset` on until `buffer` is full or the snapshot ends; returns how many bytes.
    fn fill(&mut self, buffer: &mut [u8], offset: u64) -> io::Result<usize>;
}

impl<F: DiskFile> SnapshotSource for F {
    fn size(&self) -> io::Result<u64> {
        self.length()
    }

    fn fill(&mut self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.read_at(buffer, offset)
    }
}

/// A snapshot that may have a later format version.
#[derive(Debug)]
pub enum AnySnapshot<F> {
    /// This program knows the format, and has read the header.
    Known(Box<SnapshotReader<F>>),
    /// The file was read to its end, and all its checksums are right.
    Newer {
        /// Its format version.
        version: u32,
        /// Its length in bytes.
        length: u64,
    },
}

impl<F: SnapshotSource> AnySnapshot<F> {
    /// Like [`SnapshotReader::open`], but verifies a later format instead of refusing it.
    pub fn open(file: F, name: &str) -> Result<Self, SnapshotError> {
        let mut input = Input::new(file, name, Verifier::of_backup)?;
        match input.header() {
            Ok(meta) => Ok(Self::Known(Box::new(SnapshotReader { input, meta }))),
            Err(error) => {
                let version = input.verifier.skip_newer_header().ok_or(error)?;
                while input.next_chunk()?.is_some() {}
                Ok(Self::Newer { version, length: input.length })
            }
        }
    }
}

impl<F: SnapshotSource> SnapshotReader<F> {
    /// Reads and checks the header of a snapshot, which may be in any place; `name` is for errors.
    pub fn open(file: F, name: &str) -> Result<Self, SnapshotError> {
        let mut input = Input::new(file, name, Verifier::of_backup)?;
        Ok(Self { meta: input.header()?, input })
    }

    /// The same for one in a data directory, which has no trailer.
    pub(super) fn open_own(file: F, name: &str) -> Result<Self, SnapshotError> {
        let mut input = Input::new(file, name, Verifier::new)?;
        Ok(Self { meta: input.header()?, input })
    }

    /// What the snapshot says about itself.
    #[must_use]
    pub const fn meta(&self) -> &SnapshotMeta {
        &self.meta
    }

    /// The [end](ClusterKey::ended) of the cluster whose state it is.
    #[must_use]
    pub const fn ended(&self) -> &ClusterKey {
        &self.input.verifier.owner().expect("the header is verified").0
    }

    /// What that cluster goes back to.
    #[must_use]
    pub const fn lineage(&self) -> &Lineage {
        &self.input.verifier.owner().expect("the header is verified").1
    }

    /// Length of the file in bytes.
    #[must_use]
    pub const fn length(&self) -> u64 {
        self.input.length
    }

    /// The next chunk, verified; `None` after the last one, once the whole file is verified.
    pub fn next_chunk(&mut self) -> Result<Option<Bytes>, SnapshotError> {
        self.input.next_chunk()
    }

    /// Reads raw bytes from `offset` on for a peer, and returns how many: fewer only at the end.
    ///
    /// Sequential reads are verified. To save time, only the peer verifies a resumed transfer.
    pub fn read_part(&mut self, buffer: &mut [u8], offset: u64) -> Result<usize, SnapshotError> {
        let (input, end) = (&mut self.input, offset + buffer.len() as u64);
        if offset <= input.read {
            while input.read < end && input.next_chunk()?.is_some() {}
        }
        Ok(input.file.fill(buffer, offset).doing("read", &input.name)?)
    }
}

impl<F: SnapshotSource> Input<F> {
    fn new(file: F, name: &str, verifier: fn(u64) -> Verifier) -> Result<Self, SnapshotError> {
        let length = file.size().doing("look at", name)?;
        Ok(Self { file, name: name.to_owned(), length, verifier: verifier(length), read: 0 })
    }

    fn header(&mut self) -> Result<SnapshotMeta, SnapshotError> {
        loop {
            if let Some(meta) = self.verifier.meta() {
                return Ok(meta.clone());
            }
            self.step()?;
        }
    }

    fn next_chunk(&mut self) -> Result<Option<Bytes>, SnapshotError> {
        while !self.verifier.is_finished() {
            if let Some(chunk) = self.step()? {
                return Ok(Some(chunk));
            }
        }
        Ok(None)
    }

    /// Reads what the verifier needs next. Returns those bytes if they are a chunk.
    fn step(&mut self) -> Result<Option<Bytes>, SnapshotError> {
        let mut bytes = vec![0; self.verifier.needs()];
        let filled = self.file.fill(&mut bytes, self.read).doing("read", &self.name)?;
        if filled < bytes.len() {
            return Err(Flaw::Damaged(self.verifier.verified()).of(&self.name));
        }
        self.read += filled as u64;
        self.verifier.take(bytes.into()).map_err(|flaw| flaw.of(&self.name))
    }
}
