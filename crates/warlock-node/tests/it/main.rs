//! One whole node on a disk that can lose power: what its client was told must still be true.

mod backends;
mod cuts;
mod desk;
mod disaster;
mod durable;
mod full;
mod operations;
mod permits;
mod refusals;
mod reset;
mod rig;
mod rollback;
mod starts;
mod transfer;
mod undo;
mod upgrade;

use warlock_node as node_crate;
