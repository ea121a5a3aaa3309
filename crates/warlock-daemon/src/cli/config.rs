//! Reads the settings of this process, and summarizes them for `warlockd check-config`.

use std::ffi::OsString;
use std::io::{self, IsTerminal as _, Write as _};
use std::net::Ipv4Addr;
use std::path::Path;

use warlock_resp::text::escape_lines;
use warlock_runtime::tls::files::Files;
use warlock_settings::files::MachineFiles;
use warlock_settings::redis::{Includes, advice, is_redis_conf, translate};
use warlock_settings::start::Start;
use warlock_settings::{ClusterStart, Layers, Problems, Settings, look_up};
use warlock_terminal::secrets::keep_private;
use warlock_wal::holds_membership;

use super::stand_in::{self, Purpose};
use super::{Failure, Flags, complain, print};
use crate::cluster::address;
use crate::cluster::bootstrap_policy::check_files;
use crate::cluster::join_file::is_migrating;
use crate::first_release::is_first_release;
use crate::unit::volume::VolumeNote;
use crate::unit::{Unit, sandbox};

/// The settings of a node. They must name its cluster, unless its data directory does.
pub(super) fn of_node(layers: &Layers) -> Result<Settings, Failure> {
    layers.settings_over(knows_its_cluster).map_err(|it| Failure::usage(&it))
}

/// The settings with which the node of a machine with these files runs, unless it must not start.
pub(super) fn after_start(settings: Settings, files: &MachineFiles) -> Result<Settings, Failure> {
    let start = Start::decide(&settings, files);
    if let Start::Refuse(why) = &start {
        return Err(Failure::usage(why));
    }
    Ok(start.settings(settings, files))
}

fn knows_its_cluster(data: &Path) -> bool {
    holds_membership(data) || is_migrating(data)
}

/// The settings as far as they depend on neither a name server nor the data directory.
pub(super) fn draft(layers: &Layers) -> Result<Settings, Problems> {
    without_look_ups(layers).settings_over(|_| true)
}

pub(super) fn is_valid_but_for_names(layers: &Layers) -> bool {
    of_node(&without_look_ups(layers)).is_ok()
}

/// The same layers, in which each host name stands for a reserved address of its own.
pub(super) fn without_look_ups(layers: &Layers) -> Layers {
    let invent = |host: &str| {
        let bits = crc32c::crc32c(host.as_bytes()) | 0xf000_0000;
        Ok(vec![Ipv4Addr::from_bits(bits).into()])
    };
    Layers { resolver: Some(invent), ..layers.clone() }
}

/// The settings of a command on the data directory of a stopped node, and their unit. They need not
/// name a cluster.
pub(super) fn read_offline(
    file: Option<&Path>,
    flags: Flags,
) -> Result<(Settings, Option<Unit>), Failure> {
    let mut layers = layers(file, flags)?;
    let unit = stand_in::find_unit(&mut layers, Purpose::Open)?;
    let settings = layers.settings_over(|_| true).map_err(|it| Failure::usage(&it))?;
    let settings = address::unless_stale(settings, file);
    settings.warnings.iter().for_each(|warning| complain(warning));
    Ok((settings, unit))
}

pub(super) fn layers(file: Option<&Path>, flags: Flags) -> Result<Layers, Failure> {
    // Variables that are not Unicode are not Warlock's.
    let unicode = |(name, value): (OsString, OsString)| {
        Some((name.into_string().ok()?, value.into_string().ok()?))
    };
    let environment = std::env::vars_os().filter_map(unicode).collect();
    let mut layers = Layers { file: None, environment, flags, resolver: Some(look_up) };
    match file {
        Some(file) => layers.read_file(file).map_err(|it| Failure::usage(&it))?,
        None => layers.stand_alone(),
    }
    Ok(layers)
}

/// `warlockd check-config`: checks a settings file, or converts a redis.conf.
pub(super) fn check(file: &Path, flags: Flags) -> Result<(), Failure> {
    let layers = layers(Some(file), flags)?;
    let Some((_, text)) = layers.file.as_ref().filter(|(_, text)| is_redis_conf(text)) else {
        return check_settings(file, layers);
    };
    if !layers.flags.is_empty() {
        return Err(Failure::usage("a redis.conf is converted as it is: leave the flags out"));
    }
    let translation = translate(file, text, Includes::Follow).map_err(|it| Failure::usage(&it))?;
    // Lines of comment, so that the output is a settings file even together with them.
    let notes = translation.differences.iter().map(|it| format!("# warning: {it}\n"));
    let note = "# This is a file of Redis. Save the settings, and start warlockd --config FILE.\n";
    keep_private(&io::stdout())
        .map_err(|it| Failure::usage(&format!("cannot protect the output file: {it}")))?;
    print(translation.toml.as_bytes())?;
    if !io::stdout().is_terminal() {
        let _ = write!(io::stderr(), "{note}{}", escape_lines(&notes.collect::<String>()));
    }
    Ok(())
}

fn check_settings(file: &Path, mut layers: Layers) -> Result<(), Failure> {
    let unit = stand_in::find_unit(&mut layers, Purpose::Check)?;
    let settings = of_node(&layers)?;
    let member_note = unit.as_ref().and_then(VolumeNote::of).and_then(|it| it.of_former_member());
    after_start(
        settings.clone(),
        &MachineFiles { member_note, ..MachineFiles::read(&settings, Some(file)) },
    )?;
    let files = Files::open(&settings.tls).map_err(|it| Failure::usage(&it))?;
    let mut notes = Vec::from_iter(files.notices().into_iter().map(|it| it.message));
    notes.extend(files.flaw().map(|it| format!("tls.cert_file: {it}")));
    notes.extend(files.skipped());
    match &unit {
        Some(unit) => {
            notes.extend(sandbox::conflicts(unit, &settings));
            notes.extend(memory_excess(&layers, unit));
        }
        None => notes.extend(memory_excess_here(&layers)),
    }
    let mut text = summary(file, &settings)?;
    text.extend(notes.iter().map(|it| format!("note: {it}\n")));
    print(text.as_bytes())
}

/// Names the memory limits that do not fit into `MemoryMax=` of the unit.
pub(super) fn memory_excess(layers: &Layers, unit: &Unit) -> Option<String> {
    let source = format!("MemoryMax= of {}", unit.name);
    without_look_ups(layers).memory_excess(unit.memory_max()?, &source)
}

/// The same for the control group of this process.
pub(super) fn memory_excess_here(layers: &Layers) -> Option<String> {
    let source = "the control group (MemoryMax=, or the limit of a container)";
    without_look_ups(layers).memory_excess(warlock_settings::memory_of_group()?, source)
}

/// What to do with a file that stands where `redis-server` takes one.
pub(super) fn without_flag(file: &Path) -> Failure {
    let mut layers = Layers::default();
    let is_unread = layers.read_file(file).is_err();
    let text = layers.file.map(|(_, text)| text).unwrap_or_default();
    let is_of_redis =
        is_redis_conf(&text) || is_unread && file.extension() == Some("conf".as_ref());
    Failure::usage(&match is_of_redis {
        true => format!("{}: {}", file.display(), advice(file, &text)),
        false => format!("to run a node with these settings: warlockd --config {}", file.display()),
    })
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
        ClusterStart::Join { .. } if has_cluster => ", as its data directory has it".to_owned(),
        ClusterStart::Join { address: None, .. } => ", waits for warlock-admin join".to_owned(),
    };
    let gateway = settings.gateway.listen.map(|it| format!(", gateway {it}")).unwrap_or_default();
    let etcd = settings.etcd.listen.map(|it| format!(", etcd {it}")).unwrap_or_default();
    let mut text = format!(
        "ok: {}\n  {} in cluster {:?}{place}\n  \
         clients {}, peers {}, http {}{gateway}{etcd}\n  data in {}, durability {}\n",
        file.display(),
        settings.node_id,
        settings.cluster.name,
        Vec::from_iter(settings.client.addresses().map(|it| it.to_string())).join(" and "),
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
