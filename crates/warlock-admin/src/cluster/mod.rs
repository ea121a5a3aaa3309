//! Talks to the nodes of a cluster, and judges what they report.

pub(crate) mod addresses;
pub(crate) mod distance;
pub(crate) mod health;
pub(crate) mod locks;
pub(crate) mod login;
pub(crate) mod operator;
pub(crate) mod query;
pub(crate) mod status;
pub(crate) mod survey;
