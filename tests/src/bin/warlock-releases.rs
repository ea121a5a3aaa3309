//! Builds a release, or records it under `tests/releases/`: see `docs/internals/releases.md`.

use std::env;
use std::process::ExitCode;

use warlock_tests::releases::{Release, crash, data, layout};

const USAGE: &str = "\
usage: warlock-releases ACTION COMMIT

  build               build the programs of the release, and print their directory
  record-interfaces   write names.list, replies.list and warlock.toml
  record-http         write http.list
  record-etcd         write etcd.list
  record-rust         write rust.list
  record-enrolment    write enrolment.list and data/enrolment.tar.gz; needs root
  record-data         write data directories, backups and their contents to data/
  record-layout       write the files that releases::layout compares to data/
  record-crash        write three directories of a cluster killed under load to data/; needs root";

fn main() -> ExitCode {
    let arguments: Vec<String> = env::args().skip(1).collect();
    match arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["build", commit] => {
            let programs = Release::at(commit).programs();
            let directory = programs.warlockd.parent().expect("a program is in a directory");
            println!("{}", directory.display());
        }
        ["record-interfaces", commit] => Release::at(commit).record_interfaces(),
        ["record-http", commit] => Release::at(commit).record_http(),
        ["record-etcd", commit] => Release::at(commit).record_etcd(),
        ["record-rust", commit] => Release::at(commit).record_rust(),
        ["record-enrolment", commit] => Release::at(commit).record_enrolment(),
        ["record-data", commit] => data::record(&Release::at(commit)),
        ["record-crash", commit] => crash::record(&Release::at(commit)),
        ["record-layout", commit] => layout::record(&Release::at(commit)),
        _ => {
            eprintln!("{USAGE}");
            return ExitCode::from(2);
        }
    }
    ExitCode::SUCCESS
}
