//! What is kept of a run that found something.

use std::fmt::Write as _;
use std::fs;
use std::io::{self, BufWriter, Write as _};
use std::path::Path;
use std::sync::Arc;

use super::Options;
use super::arena::Arena;
use super::keys::Generation;
use super::meter::Meter;
use super::report::Figures;
use crate::Audience;

/// Writes everything into the folder of the run.
///
/// # Panics
/// If there is no room for it: what was found must not get lost.
pub(super) fn keep(
    options: &Options,
    what: &str,
    meter: &Meter,
    evidence: &[Arc<Generation>],
    audience: &Audience,
    arena: &mut Arena,
) {
    let folder = &options.folder;
    // The last run of this seed may have left one.
    let _ = fs::remove_dir_all(folder);
    keep_histories(folder, evidence);
    let story = meter.story().join("\n") + "\n";
    fs::write(folder.join("story.txt"), story).expect("the story can be written");
    fs::write(folder.join("journal.txt"), audience.story()).expect("the journal can be written");
    let figures = Figures::of(meter);
    let read_me = read_me(options, what, &figures);
    fs::write(folder.join("README.txt"), read_me).expect("the explanation can be written");
    arena.end();
    arena.copy_to(folder);
}

/// Writes these histories below `folder`.
pub(super) fn keep_histories(folder: &Path, evidence: &[Arc<Generation>]) {
    let histories = folder.join("histories");
    fs::create_dir_all(&histories).expect("the folder can be made");
    for generation in evidence {
        let file = histories.join(format!("generation-{}.jsonl", generation.number));
        write_history(&file, generation).expect("a history can be written");
    }
}

fn write_history(file: &Path, generation: &Generation) -> io::Result<()> {
    let mut output = BufWriter::new(fs::File::create(file)?);
    for record in generation.records() {
        writeln!(output, "{}", record.json(&generation.name(record.key)))?;
    }
    output.flush()
}

fn read_me(options: &Options, what: &str, figures: &Figures) -> String {
    let mut text = String::new();
    let Options { seed, nodes, clients, rate, .. } = options;
    let seconds = options.duration.map(|duration| format!("--seconds {}", duration.as_secs()));
    let length = seconds.unwrap_or_else(|| "--each-kind".to_owned());
    let kinds = Vec::from_iter(options.kinds.iter().map(|kind| kind.name())).join(",");
    let old = options.old_programs.as_ref().and_then(|old| old.warlockd.parent());
    let old = old.map(|old| format!(" --old-programs {}", old.display())).unwrap_or_default();
    let local_reads = if options.local_reads { " --local-reads" } else { "" };
    let _ = write!(
        text,
        "{what}\n\n{figures}\n\n\
         Same faults again: scripts/stages/chaos.sh {length} --seed {seed} --nodes {nodes} \
         --clients {clients} --rate {rate} --only {kinds}{old}{local_reads}\n\n\
         story.txt                  what was done to the cluster, in seconds since the start\n\
         histories/*.jsonl          one operation a line, times in nanoseconds since the start;\n\
         \x20                          e.g.: grep -h 'KEY\\b' histories/*.jsonl\n\
         journal.txt                what those did and got who push, wait, listen and cache\n\
         nN/log                     what node N wrote; dates follow its faked wall clock\n\
         nN/data, nN/warlock.toml   its data directory and settings, as they were at the end\n"
    );
    text
}
