//! What an operator should do about each problem. `docs/operating/troubleshooting.md` has more.

use warlock_paxos::Fault;

pub(crate) const SILENT: &str = "Start the node, or repair the network to its peer address. If \
    it is gone for good, remove it and let a new node join.";
pub(crate) const REFUSED: &str = "Read the log of that node. It says which setting, certificate \
    or data directory does not fit the cluster.";
pub(crate) const BUSY: &str =
    "Find the command in the slow log. With the redis backend, check that its server runs.";
pub(crate) const DISK_FULL: &str =
    "Free space on the disk of its data directory, or enlarge it. Writes resume by themselves.";
pub(crate) const MEMORY_FULL: &str =
    "Delete keys, or raise the limit with CONFIG SET maxmemory. Writes resume by themselves.";
pub(crate) const CLOCK: &str = "Set its wall clock, and check that NTP runs there.";
pub(crate) const NO_MASTER: &str = "Start the voters that are down, or repair the network \
    between them. A majority elects a master by itself.";
pub(crate) const SHORT_LEASE: &str = "Set a longer lease with warlock-admin lease.";
pub(crate) const OPEN: &str = "Run warlock-admin secure init, or listen only on loopback.";

pub(crate) const fn of_fault(fault: Fault) -> &'static str {
    match fault {
        Fault::Disk | Fault::Reads => {
            "Check the disk of its data directory with dmesg and iostat. Replace the node if the \
             disk has failed."
        }
        Fault::Behind => {
            "Check its disk, its CPU and its link to the master. Its log says what it waits for."
        }
        Fault::Contradicted => {
            "The node repairs itself. If this happens again, test its memory or replace it."
        }
        Fault::InDoubt => {
            "Start the members that are down, so that a majority can tell which data is right."
        }
    }
}
pub(crate) const CERTIFICATE: &str =
    "Replace the certificate. `warlock-admin status` lists those of all nodes.";
pub(crate) const LIMIT: &str =
    "Look for a leak in the programs that use it. `warlock-admin usage` shows who holds what.";
