//! `get`: writes the state of some moment as a backup.

use std::env;
use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::path::Path;
use std::process::ExitCode;

use serde::Serialize;
use warlock_admin::shared::{
    Failure, Output, PartialFile, Target, bytes, ca_key_text, counted, create_private,
    directory_of, on_thread, unwritten,
};
use warlock_errors::{AdminExit, ErrorCode};
use warlock_resp::text::escape;

use crate::cli::Get;
use crate::format::keys::PrivateKeys;
use crate::restore::{Replayed, Restorer};
use crate::store::location::Location;
use crate::time::Time;

/// The buffer in front of the file, in bytes.
const BUFFER_BYTES: usize = 256 * 1024;

/// A state that has been computed. Its JSON form is a public interface.
#[derive(Debug, Serialize)]
pub(super) struct State {
    cluster: String,
    cluster_id: String,
    /// The time of the state's last slot.
    time: Time,
    /// The state was current at least until this time.
    until: Time,
    /// The last slot of the state.
    applied: u64,
    digest: String,
    /// The number of keys; `None` if they are in a backing Redis.
    keys: Option<u64>,
    /// The number of the cluster's digests that the replay has checked.
    digests_compared: u64,
    /// The fingerprints of the cluster's built-in certificate authorities.
    #[serde(skip)]
    pub(super) authorities: Vec<[u8; 32]>,
}

/// The JSON form of the result.
#[derive(Serialize)]
struct Written<'a> {
    file: String,
    bytes: u64,
    #[serde(flatten)]
    state: &'a State,
    ca_key_file: Option<String>,
}

/// Counts the bytes of a stream, and shows them.
struct Metered<W, F> {
    out: W,
    bytes: u64,
    meter: F,
}

pub(super) async fn get(request: &Get, output: Output) -> Result<ExitCode, Failure> {
    let Get { restore, file: name, overwrite, ca_key_out } = request;
    Location::parse(&restore.store)?;
    if name.is_file() && PrivateKeys::read(name).is_ok() {
        let message = format!("{} is the key of an archive, and is never replaced", name.display());
        return Err(Failure::new(ErrorCode::FileExists, message).advise("Name a new file."));
    }
    if let Some(path) = ca_key_out {
        require_new(path, name)?;
    }
    let (path, overwrite) = (name.clone(), *overwrite);
    let (file, partial, is_stdout) = match on_thread(move || Target::open(&path, overwrite)).await?
    {
        Target::File => {
            let partial = PartialFile::create(name, overwrite)?;
            (partial.handle().map_err(|error| unwritten(name, &error))?, Some(partial), false)
        }
        Target::Stream { file, is_stdout } => (file, None, is_stdout),
    };
    // `TMPDIR` may be in memory.
    let scratch = partial.as_ref().map_or_else(env::temp_dir, |_| directory_of(name).to_owned());
    let mut restorer = Restorer::open(restore, scratch, output).await?;
    let (replayed, plan) = restorer.replay().await?;
    let state = State::of(&replayed, &restorer, restore.at.unwrap_or(plan.end.until));
    let keyring = match ca_key_out {
        Some(_) if !state.authorities.is_empty() => restorer.keyring(&state.authorities).await?,
        Some(_) | None => None,
    };
    for flaw in &restorer.flaws {
        output.warn(&format!("{flaw}; the state is exact without it"));
    }
    let is_file = partial.is_some();
    let length = on_thread(move || write_backup(replayed, &file, is_file, output)).await;
    let length = length.map_err(|error| unwritten(name, &error))?;
    let key_file = ca_key_out.as_deref().zip(keyring);
    key_file.iter().try_for_each(|(path, keyring)| create_private(path, &ca_key_text(keyring)))?;
    partial.map_or(Ok(()), |partial| partial.finish(overwrite))?;

    let ca_key_file = key_file.map(|(path, _)| path.display().to_string());
    let lacks_key = ca_key_out.is_some() && ca_key_file.is_none() && !state.authorities.is_empty();
    let written =
        Written { file: name.display().to_string(), bytes: length, state: &state, ca_key_file };
    let text = written.text(ca_key_out.is_some());
    output.progress_end();
    match is_stdout {
        true => output.remark(text.trim_end(), &serde_json::json!(written)),
        false => output.show(&written, &text),
    }
    Ok(if lacks_key { AdminExit::LeftOut.code() } else { 0 }.into())
}

/// Writes the state into `out`, and returns the length of the backup.
pub(super) fn write_state(
    mut replayed: Replayed,
    out: impl Write,
    output: Output,
) -> io::Result<u64> {
    let meter = output.meter(|done| format!("writing: {}", bytes(done)));
    let mut out = Metered { out: BufWriter::with_capacity(BUFFER_BYTES, out), bytes: 0, meter };
    replayed.state.write(&mut out).map(|()| out.bytes)
}

fn write_backup(replayed: Replayed, file: &File, is_file: bool, output: Output) -> io::Result<u64> {
    let length = write_state(replayed, file, output)?;
    if is_file { file.sync_all().map(|()| length) } else { Ok(length) }
}

/// Refuses an unusable path for the key file before the restore begins, which may take long.
fn require_new(key_file: &Path, backup: &Path) -> Result<(), Failure> {
    if key_file.symlink_metadata().is_ok() || key_file == backup {
        let message = format!("{} exists, or is the name of the backup", key_file.display());
        return Err(Failure::new(ErrorCode::FileExists, message).advise("Name a new file."));
    }
    let probe = tempfile::tempfile_in(directory_of(key_file));
    probe.map(drop).map_err(|error| unwritten(key_file, &error))
}

impl State {
    pub(super) fn of(replayed: &Replayed, restorer: &Restorer, until: Time) -> Self {
        let (checkpoint, store) = (replayed.state.checkpoint(), replayed.state.store());
        Self {
            cluster: replayed.state.cluster().to_owned(),
            cluster_id: restorer.folder.cluster_id.clone(),
            time: replayed.time,
            until,
            applied: checkpoint.next_slot - 1,
            digest: format!("{:016x}", checkpoint.digest),
            keys: (!store.backend().is_remote()).then(|| store.statistics().keys()),
            digests_compared: replayed.digests,
            authorities: store.access().trust.authorities().map(|it| it.fingerprint).collect(),
        }
    }

    pub(super) fn text(&self) -> String {
        let Self { cluster_id, time, until, applied, digest, .. } = self;
        let keys = self.keys.map(|keys| format!("{}, ", counted(keys, "key"))).unwrap_or_default();
        format!(
            "cluster {} ({cluster_id}) as of {until}\n\
             {keys}slot {applied} of {time}, digest {digest}\n",
            escape(&self.cluster)
        )
    }
}

impl Written<'_> {
    fn text(&self, wants_key: bool) -> String {
        let about_key = match (&self.ca_key_file, self.state.authorities.is_empty(), wants_key) {
            (Some(file), ..) => format!("{file}: the key of the CA, for --ca-key\n"),
            (None, true, true) => "the cluster had no built-in CA, so there is no key\n".to_owned(),
            (None, false, true) => {
                "left out: the key of the CA, which the archive lacks. A restore makes a new CA.\n"
                    .to_owned()
            }
            (None, _, false) => String::new(),
        };
        format!("{}: {}, {}{about_key}", self.file, bytes(self.bytes), self.state.text())
    }
}

impl<W: Write, F: FnMut(u64)> Write for Metered<W, F> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let count = self.out.write(bytes)?;
        self.bytes += count as u64;
        (self.meter)(self.bytes);
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}
