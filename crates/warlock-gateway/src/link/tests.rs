//! The link against a node that the test plays.
