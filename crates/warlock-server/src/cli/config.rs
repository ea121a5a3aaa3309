//! Reads the settings of this process, and summarizes them for `warlockd check-config`.

use std::ffi::OsString;
use std::path::Path;

use warlock_wal::holds_membership;

use super::{Failure, Flags, complain};
use crate::cluster::charter::check_files;
use crate::cluster::migrate::is_migrating;
use crate::first_release::is_first_release;
use crate::settings::{ClusterStart, Layers, Settings};

/// The settings of a node. They must name its cluster, unless its data directory does.
pub(super) fn read(file: Option<&Path>, flags: Flags) -> Result<Settings, Failure> {
    layered(file, flags, knows_its_cluster)
}

fn knows_its_cluster(data: &Path) -> bool {
    holds_membership(data) || is_migrating(data)
}

/// The settings of a command on the data directory of a stopped node. They need not name a cluster.
pub(super) fn read_offline(file: Option<&Path>, flags: Flags) -> Result<Settings, Failure> {
    let settings = layered(file, flags, |_| true)?;
    settings.warnings.iter().for_each(|warning| complain(warning));
    Ok(settings)
}

fn layered(
    file: Option<&Path>,
    flags: Flags,
    knows_its_cluster: fn(&Path) -> bool,
) -> Result<Settings, Failure> {
    // Variables that are not Unicode are not Warlock's.
    let unicode = |(name, value): (OsString, OsString)| {
        Some((name.into_string().ok()?, value.into_string().ok()?))
    };
    let environment = std::env::vars_os().filter_map(unicode).collect();
    let mut layers = Layers { file: None, environment, flags };
    match file {
        Some(file) => layers.read_file(file).map_err(|it| Failure::usage(&it))?,
        None => layers.stand_alone(),
    }
    layers.settings_over(knows_its_cluster).map_err(|it| Failure::usage(&it))
}

/// Fails if the users file or the token file would keep the node out of a cluster.
pub(super) fn summary(file: &Path, settings: &Settings) -> Result<String, Failure> {
    let has_cluster = knows_its_cluster(&settings.data_dir) || is_first_release(&settings.data_dir);
    let faults = check_files(settings, has_cluster).map_err(|it| Failure::usage(&it))?;
    let members = settings.cluster.initial_members.len();
    let survived = settings.failures_survived();
    let place = match &settings.cluster.start {
        ClusterStart::Members if members == 0 => ", as its data directory has it".to_owned(),
        ClusterStart::Members => format!(" of {members}, which survives the failure of {survived}"),
        ClusterStart::Bootstrap => " alone at first".to_owned(),
        ClusterStart::Join { address: Some(address), .. } => format!(", joins by {address}"),
        ClusterStart::Join { address: None, .. } => ", waits for warlock-admin join".to_owned(),
    };
    let mut text = format!(
        "ok: {}\n  {} in cluster {:?}{place}\n  \
         clients {}, peers {}, http {}\n  data in {}, durability {}\n",
        file.display(),
        settings.node_id,
        settings.cluster.name,
        settings.client.listen,
        settings.peer.listen,
        settings.http.listen,
        settings.data_dir.display(),
        settings.durability,
    );
    let migration = is_first_release(&settings.data_dir).then(|| {
        format!(
            "the first release wrote data_dir: run `warlockd migrate --config {}`",
            file.display()
        )
    });
    let notes = settings.doubts().into_iter().chain(faults).chain(migration);
    text.extend(notes.map(|it| format!("note: {it}\n")));
    Ok(text)
}
