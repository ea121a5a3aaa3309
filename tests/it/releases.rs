//! The compatibility promises, checked against the records in `tests/releases/`. These tests need
//! no program of a release.

mod crash;
mod data;
mod enrolment;
mod interfaces;
mod layout;
