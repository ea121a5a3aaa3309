//! Threads whose work may wait run with less priority.

/// Lowers the priority of the calling thread, which must hold no lock that others wait for.
pub fn lower() {
    // On Linux this affects only the thread. If it is refused, the priority stays normal.
    let _ = rustix::process::nice(NICE);
}

/// A third of the normal share. At the lowest priority, 1/70, a busy node would never catch up.
const NICE: i32 = 5;
