//! The load on the whole machine.

use std::fs;

use crate::{Error, Result};

/// What all processors of the machine have spent, in ticks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MachineCpu {
    /// Everything, idle time too.
    pub total: u64,
    /// In processes.
    pub busy: u64,
    /// Taken by the hypervisor.
    pub steal: u64,
}

impl MachineCpu {
    /// The counters now.
    pub fn now() -> Result<Self> {
        Self::parse(&fs::read_to_string("/proc/stat")?)
    }

    /// Interrupts are left out of `busy`: the kernel charges them to nobody, and most are the
    /// loopback traffic of the measurement itself.
    fn parse(text: &str) -> Result<Self> {
        let line = text.lines().next().and_then(|line| line.strip_prefix("cpu "));
        let ticks: Vec<u64> = line
            .unwrap_or_default()
            .split_whitespace()
            .take(8)
            .map_while(|field| field.parse().ok())
            .collect();
        let &[user, nice, system, .., steal] = ticks.as_slice() else {
            return Err(Error::new("/proc/stat does not start with the processors' times"));
        };
        Ok(Self { total: ticks.iter().sum(), busy: user + nice + system, steal })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_machine_line_separates_processes_from_interrupts_and_steal() {
        let cpu = MachineCpu::parse("cpu  10 1 5 100 2 0 4 3 0 0\ncpu0 1 1\n").unwrap();
        assert_eq!(cpu, MachineCpu { total: 125, busy: 16, steal: 3 });
        assert!(MachineCpu::parse("intr 5").is_err());
    }
}
