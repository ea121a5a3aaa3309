//! Tests of the catalogue.

mod reference;
mod replies;
