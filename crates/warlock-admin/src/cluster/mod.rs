//! Talks to the nodes of a cluster, and judges what they report.

pub(crate) mod status;
pub(crate) mod survey;
