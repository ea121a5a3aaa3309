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
    file: F,
    name: String,
    length: u64,
    meta: SnapshotMeta,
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
    pub fn open(mut file: F, name: &str) -> Result<Self, SnapshotError> {
        let length = file.size().doing("look at", name)?;
        let mut verifier = Verifier::of_backup(length);
        let mut read = 0;
        match read_header(&mut file, name, &mut verifier, &mut read) {
            Ok(meta) => {
                let name = name.to_owned();
                let reader = SnapshotReader { file, name, length, meta, verifier, read };
                Ok(Self::Known(Box::new(reader)))
            }
            Err(error) => {
                let version = verifier.skip_newer_header().ok_or(error)?;
                while !verifier.is_finished() {
                    go_on(&mut file, name, &mut verifier, &mut read)?;
                }
                Ok(Self::Newer { version, length })
            }
        }
    }
}

impl<F: SnapshotSource> SnapshotReader<F> {
    /// Reads and checks the header of a snapshot, which may be in any place; `name` is for errors.
    pub fn open(file: F, name: &str) -> Result<Self, SnapshotError> {
        Self::open_with(file, name, Verifier::of_backup)
    }

    /// The same for one in a data directory, which has no trailer.
    pub(super) fn open_own(file: F, name: &str) -> Result<Self, SnapshotError> {
        Self::open_with(file, name, Verifier::new)
    }

    fn open_with(
        mut file: F,
        name: &str,
        verifier: fn(u64) -> Verifier,
    ) -> Result<Self, SnapshotError> {
        let length = file.size().doing("look at", name)?;
        let (mut verifier, mut read) = (verifier(length), 0);
        let meta = read_header(&mut file, name, &mut verifier, &mut read)?;
        Ok(Self { file, name: name.to_owned(), length, meta, verifier, read })
    }

    /// What the snapshot says about itself.
    #[must_use]
    pub const fn meta(&self) -> &SnapshotMeta {
        &self.meta
    }

    /// The [end](ClusterKey::ended) of the cluster whose state it is.
    #[must_use]
    pub const fn ended(&self) -> &ClusterKey {
        &self.verifier.owner().expect("the header is verified").0
    }

    /// What that cluster goes back to.
    #[must_use]
    pub const fn lineage(&self) -> &Lineage {
        &self.verifier.owner().expect("the header is verified").1
    }

    /// Length of the file in bytes.
    #[must_use]
    pub const fn length(&self) -> u64 {
        self.length
    }

    /// The next chunk, verified; `None` after the last one, once the whole file is verified.
    pub fn next_chunk(&mut self) -> Result<Option<Bytes>, SnapshotError> {
        while !self.verifier.is_finished() {
            let chunk = go_on(&mut self.file, &self.name, &mut self.verifier, &mut self.read)?;
            if chunk.is_some() {
                return Ok(chunk);
            }
        }
        Ok(None)
    }

    /// Reads raw bytes from `offset` on for a peer, and returns how many: fewer only at the end.
    ///
    /// Sequential reads are verified. To save time, only the peer verifies a resumed transfer.
    pub fn read_part(&mut self, buffer: &mut [u8], offset: u64) -> Result<usize, SnapshotError> {
        let end = offset + buffer.len() as u64;
        if offset <= self.read {
            while self.read < end && self.next_chunk()?.is_some() {}
        }
        Ok(self.file.fill(buffer, offset).doing("read", &self.name)?)
    }
}

fn read_header<F: SnapshotSource>(
    file: &mut F,
    name: &str,
    verifier: &mut Verifier,
    read: &mut u64,
) -> Result<SnapshotMeta, SnapshotError> {
    loop {
        if let Some(meta) = verifier.meta() {
            return Ok(meta.clone());
        }
        go_on(file, name, verifier, read)?;
    }
}

/// Reads what `verifier` needs next, which was given the bytes before `read`; gives back a chunk.
fn go_on<F: SnapshotSource>(
    file: &mut F,
    name: &str,
    verifier: &mut Verifier,
    read: &mut u64,
) -> Result<Option<Bytes>, SnapshotError> {
    let mut bytes = vec![0; verifier.needs()];
    let filled = file.fill(&mut bytes, *read).doing("read", name)?;
    if filled < bytes.len() {
        return Err(Flaw::Damaged(verifier.verified()).of(name));
    }
    *read += filled as u64;
    verifier.take(bytes.into()).map_err(|flaw| flaw.of(name))
}
