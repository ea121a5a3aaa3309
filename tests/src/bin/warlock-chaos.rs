//! Real processes under chaos: see `scripts/stages/chaos.sh`.

use std::env;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use tokio::signal::unix::{SignalKind, signal};
use warlock_tests::chaos::{self, Certificates, Kind, Options, Verdict};
use warlock_tests::{Programs, use_programs};

const USAGE: &str = "\
usage: warlock-chaos [--minutes M | --seconds S | --each-kind] [--seed N] [--nodes 3|5|7]
                     [--clients N] [--rate OPS] [--only KIND,...] [--set KEY=VALUE]...
                     [--programs DIR] [--old-programs DIR] [--folder DIR] [--local-reads]
       warlock-chaos --witness ADDRESS,... --ca FILE --identity FILE [--clients N] [--rate OPS]
                     [--seed N] [--folder DIR]

  --minutes M, --seconds S   how long faults are let happen (default: 1 minute)
  --each-kind                end when each kind of fault has happened
  --seed N                   from which faults and load are drawn (default: 1)
  --nodes N                  nodes of the cluster (default: 3)
  --clients N                clients (default: 16)
  --rate OPS                 most operations of all clients in a second (default: 8000)
  --only KIND,...            kinds of fault that may happen (default: all)
  --local-reads              give nodes read leases, read on each, and aim faults at holders
  --set KEY=VALUE            a setting of every node, with the value in TOML
  --programs DIR             where warlockd and warlock-admin are (default: beside this program)
  --old-programs DIR         mix versions: node 1 runs the release in DIR, node 2 the programs
                             above, and every other node changes its version at each start
  --folder DIR               where everything is kept if something is found
  --witness ADDRESS,...      cause no faults: load a running cluster over TLS and check its
                             replies until SIGTERM, when all its nodes must be up
  --ca FILE, --identity FILE its authority, and a client certificate with its key, as PEM

exit: 0 nothing found, 1 something found, 2 usage, 3 could not run";

/// What the command line asks for.
struct Arguments {
    options: Options,
    programs: PathBuf,
    /// The nodes of a running cluster. Without any, chaos starts its own.
    witnessed: Vec<SocketAddr>,
    certificates: Certificates,
}

fn main() -> ExitCode {
    let arguments = match parse(env::args().skip(1)) {
        Ok(arguments) => arguments,
        Err(why) => return end(2, &format!("{why}\n{USAGE}")),
    };
    let interrupted = match watch_signals() {
        Ok(interrupted) => interrupted,
        Err(why) => return end(3, &format!("cannot wait for signals: {why}")),
    };
    let Arguments { options, programs, witnessed, certificates } = arguments;
    let verdict = if witnessed.is_empty() {
        let run = |()| chaos::run(&options, &interrupted);
        use_programs(&programs).map_or_else(Verdict::NotRun, run)
    } else {
        chaos::witness(witnessed, certificates, &options, &interrupted)
    };
    match verdict {
        Verdict::Held(figures) => end(0, &format!("\n{figures}\n\nOK: nothing found")),
        Verdict::Broken(what, figures) => {
            let folder = options.folder.display();
            end(1, &format!("\n{figures}\n\nFOUND: {what}\n\nthe evidence is in {folder}"))
        }
        Verdict::NotRun(why) => end(3, &format!("could not run: {why}")),
    }
}

fn end(code: u8, text: &str) -> ExitCode {
    println!("{text}");
    ExitCode::from(code)
}

fn parse(mut words: impl Iterator<Item = String>) -> Result<Arguments, String> {
    let beside = env::current_exe().map_err(|error| error.to_string())?;
    let beside = beside.parent().ok_or("this program is in no directory")?.to_owned();
    let mut options = Options::new(1, PathBuf::new());
    let mut programs = beside.clone();
    let (mut witnessed, mut certificates) = (Vec::new(), Certificates::default());
    while let Some(word) = words.next() {
        if word == "--local-reads" {
            options.local_reads = true;
            continue;
        }
        if word == "--each-kind" {
            options.duration = None;
            continue;
        }
        let value = words.next().ok_or_else(|| format!("{word} has no value"))?;
        let number = || value.parse::<u64>().map_err(|_| format!("{word} {value}: no number"));
        match word.as_str() {
            "--minutes" => {
                options.duration = Some(Duration::from_secs(number()?.saturating_mul(60)));
            }
            "--seconds" => options.duration = Some(Duration::from_secs(number()?)),
            "--seed" => options.seed = number()?,
            "--nodes" => {
                let count = [3, 5, 7].into_iter().find(|count| count.to_string() == value);
                options.nodes = count.ok_or_else(|| format!("{word} {value}: 3, 5 or 7"))?;
            }
            "--clients" => {
                let count = u32::try_from(number()?).ok().filter(|it| (1..=1000).contains(it));
                options.clients = count.ok_or_else(|| format!("{word} {value}: 1 to 1000"))?;
            }
            "--rate" => options.rate = number()?.max(1),
            "--only" => {
                let kinds: Option<Vec<Kind>> = value.split(',').map(Kind::named).collect();
                options.kinds = kinds.ok_or_else(|| {
                    let known = Kind::ALL.map(Kind::name).join(", ");
                    format!("{word} {value}: the kinds are {known}")
                })?;
            }
            "--set" => {
                let (key, setting) =
                    value.split_once('=').ok_or_else(|| format!("{word} {value}: KEY=VALUE"))?;
                options.settings.push((key.to_owned(), setting.to_owned()));
            }
            "--programs" => programs = value.into(),
            "--old-programs" => {
                options.old_programs = Some(Programs::in_directory(value.as_ref())?);
            }
            "--folder" => options.folder = value.into(),
            "--witness" => {
                let addresses: Result<_, _> = value.split(',').map(str::parse).collect();
                witnessed = addresses.map_err(|_| format!("{word} {value}: IP:PORT,..."))?;
            }
            "--ca" => certificates.ca = value.into(),
            "--identity" => certificates.identity = value.into(),
            _ => return Err(format!("there is no option {word}")),
        }
    }
    if options.local_reads && options.old_programs.is_some() {
        return Err("--local-reads needs feature version 2: leave out --old-programs".to_owned());
    }
    if options.folder.as_os_str().is_empty() {
        let name = format!("seed-{}-nodes-{}", options.seed, options.nodes);
        options.folder = beside.join("chaos").join(name);
    }
    Ok(Arguments { options, programs, witnessed, certificates })
}

/// A flag that is raised when somebody or something asks this program to end.
fn watch_signals() -> std::io::Result<Arc<AtomicBool>> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let raised = Arc::new(AtomicBool::new(false));
    let flag = Arc::clone(&raised);
    let (mut hung_up, mut interrupt, mut terminate) = {
        let _entered = runtime.enter();
        (
            signal(SignalKind::hangup())?,
            signal(SignalKind::interrupt())?,
            signal(SignalKind::terminate())?,
        )
    };
    thread::spawn(move || {
        runtime.block_on(async {
            tokio::select! {
                _ = hung_up.recv() => {}
                _ = interrupt.recv() => {}
                _ = terminate.recv() => {}
            }
            flag.store(true, Ordering::SeqCst);
        });
    });
    Ok(raised)
}
