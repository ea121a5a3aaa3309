//! The time of a section in a process that has compiled and cached nothing.

use std::path::Path;
use std::thread::sleep;
use std::time::{Duration, Instant};

use super::LIBRARIES;
use crate::Result;
use crate::driver::Tasks;
use crate::pairs::Plan;
use crate::report::{Bar, Floor, Spread, Unit};
use crate::system::System as _;
use crate::system::replicated::ReplicatedValkey;
use crate::system::warlock::{Warlock, WarlockOptions};

/// The time between two sections of a process that rarely takes a lock.
const INTERVAL: Duration = Duration::from_secs(1);

/// The sections of each such process. Python and Node compile nothing after so few.
const SECTIONS: usize = 3;

/// The milliseconds of the sections in one way.
#[derive(Clone, Default)]
struct Times {
    first: Vec<f64>,
    later: Vec<f64>,
}

/// Times the first sections of a new process, for each library and way in each round.
pub fn measure(root: &Path, options: &WarlockOptions, plan: Plan) -> Result<Vec<Bar>> {
    let valkey = ReplicatedValkey::start(root, &[])?;
    let mut warlock = Warlock::start(root, options)?;
    let master = warlock.master()?;
    let master = warlock.nodes()[master].client;
    let milliseconds = |began: Instant| began.elapsed().as_secs_f64() * 1e3;
    let (mut first, mut later) = (Vec::new(), Vec::new());
    for library in &LIBRARIES {
        let mut ways = vec![("warlock", "", master), ("socket", "socket", master)];
        ways.extend(library.peer.map(|name| ("valkey", name, valkey.primary().address())));
        let mut times = vec![Times::default(); ways.len()];
        for _ in 0..plan.pairs {
            let mut drivers = Vec::new();
            for (&(way, _, address), times) in ways.iter().zip(&mut times) {
                let began = Instant::now();
                drivers.push(library.start(way, address, Tasks::ONE)?);
                times.first.push(milliseconds(began));
            }
            for _ in 0..SECTIONS {
                for (driver, times) in drivers.iter_mut().zip(&mut times) {
                    // Each section also finds the servers idle.
                    sleep(INTERVAL.div_f64(ways.len() as f64));
                    let began = Instant::now();
                    driver.run_for(Duration::ZERO)?;
                    times.later.push(milliseconds(began));
                }
            }
        }
        let row = |load: &str, of: fn(&Times) -> &[f64]| {
            let spread = |times| Spread::of(of(times).iter().copied());
            let others = ways.iter().zip(&times).skip(1).map(|((_, name, _), times)| {
                Ok(format!("{name}: {}", Unit::Milliseconds.format(spread(times)?.median)))
            });
            let (figure, own) = (format!("{}, {load}", library.name), spread(&times[0])?);
            let bar = Bar::measured("section-cold", figure, Unit::Milliseconds, Floor::None, own);
            let others = others.collect::<Result<Vec<_>>>()?;
            Ok::<_, crate::Error>(bar.on(warlock.description()).remark(others.join("; ")))
        };
        first.push(row("from the start of a process", |it| &it.first)?);
        later.push(row("one section a second", |it| &it.later)?);
    }
    Ok([first, later].concat())
}
