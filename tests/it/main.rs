//! All integration tests, in one program so that it is linked once.

mod access;
mod archive;
mod clients;
mod etcd;
mod faults;
mod gateway;
mod lifecycle;
mod manual;
mod mutants;
mod operations;
mod releases;
mod rolling;
