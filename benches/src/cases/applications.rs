//! What applications send, through their own libraries. The programs are in `benches/applications`.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::pairs::Plan;
use crate::report::{Bar, Floor, Spread, Unit};
use crate::system::System as _;
use crate::system::rival::Rival;
use crate::system::warlock::Warlock;
use crate::{Context as _, Error, Result};

/// A workload of one of the programs.
#[derive(Clone, Copy, Debug)]
pub struct Application {
    /// Its name for the program.
    name: &'static str,
    title: &'static str,
}

/// The workload for Node.
pub const BULLMQ: Application = Application { name: "bullmq", title: "BullMQ jobs" };

/// The workloads for Python.
pub const APPLICATIONS: [Application; 4] = [
    Application { name: "streams", title: "stream consumers behind 100 MB" },
    Application { name: "limiter", title: "sliding-window rate limiter in MULTI" },
    Application { name: "sessions", title: "Django sessions" },
    Application { name: "pages", title: "cached pages of 100 KB" },
];

impl Application {
    /// Compares the throughput on two empty systems.
    pub fn compare(
        self,
        case: &str,
        warlock: &mut Warlock,
        rival: Rival<'_>,
        plan: Plan,
    ) -> Result<Bar> {
        let master = warlock.master()?;
        let addresses = [warlock.nodes()[master].client, rival.address()?];
        for address in addresses {
            self.run(address, "prepare")?;
        }
        let seconds = plan.run.as_secs_f64().to_string();
        let mut pairs = Vec::new();
        for turn in 0..plan.pairs {
            let mut rates = [0.0; 2];
            for side in [turn % 2, 1 - turn % 2] {
                let rate = self.run(addresses[side], &seconds)?;
                rates[side] = rate.trim().parse::<f64>().context(self.title)?;
            }
            pairs.push(rates);
        }
        let ratios = Spread::of(pairs.iter().map(|[ours, theirs]| ours / theirs))?;
        let rates = |side: usize| Spread::of(pairs.iter().map(|it| it[side]));
        let (ours, theirs) = (rates(0)?, rates(1)?);
        let name = format!("{} vs {}: throughput", self.title, rival.name());
        Ok(Bar::measured(case, name, Unit::Times, rival.target(Floor::AtLeast(0.8)), ratios)
            .between([(warlock.description(), ours), (rival.system().description(), theirs)])
            .remark(format!("{:.0} and {:.0} per second", ours.median, theirs.median)))
    }

    /// Runs its program, and returns what that prints.
    fn run(self, address: SocketAddr, action: &str) -> Result<String> {
        let libraries = std::env::var_os("WARLOCK_LIBRARIES").map(PathBuf::from);
        let libraries = libraries.ok_or_else(|| Error::new("run this case by scripts/bench"))?;
        let (interpreter, program) = match self.name {
            "bullmq" => ("node".into(), "bullmq.cjs"),
            _ => (libraries.join("python/bin/python"), "workloads.py"),
        };
        let output = Command::new(&interpreter)
            .arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("applications").join(program))
            .args([self.name, &address.to_string(), action])
            .env("NODE_PATH", libraries.join("node_modules"))
            .output()
            .context(format_args!(
                "{}: run scripts/libraries.sh --install",
                interpreter.display()
            ))?;
        if !output.status.success() {
            let said = String::from_utf8_lossy(&output.stderr);
            return Err(Error::new(format!("{} failed: {said}", self.title)));
        }
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }
}
