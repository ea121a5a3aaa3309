//! `-h HOST` and `-p PORT`, as `redis-cli` takes them. Alone, `-h` asks for help.

use std::ffi::OsString;

use clap::error::ErrorKind;
use clap::parser::ValueSource;
use clap::{Command, CommandFactory, FromArgMatches};

use super::Arguments;

/// What a command line asks for.
#[derive(Debug)]
pub(crate) enum Request {
    Run(Box<Arguments>),
    /// The summary of this command.
    Help(Box<Command>),
}

impl Request {
    /// Parses a command line, which starts with the name of the program.
    pub(crate) fn parse(words: &[OsString]) -> Result<Self, clap::Error> {
        if let [_, path @ .., last] = words
            && last == "-h"
            && let Some(command) = subcommand(path)
        {
            return Ok(Self::Help(Box::new(command)));
        }
        let mut command = Arguments::command();
        let matches = command.try_get_matches_from_mut(words)?;
        let mut arguments = Arguments::from_arg_matches(&matches)?;
        if arguments.host.is_some() || arguments.port.is_some() {
            if matches.value_source("addr") == Some(ValueSource::CommandLine) {
                let message = "name the node either with --addr, or with -h and -p";
                return Err(command.error(ErrorKind::ArgumentConflict, message));
            }
            let host = arguments.host.as_deref().unwrap_or("127.0.0.1");
            arguments.addr = vec![format!("{host}:{}", arguments.port.unwrap_or(6379))];
        }
        Ok(Self::Run(Box::new(arguments)))
    }
}

/// The command that `path` names, if it consists only of subcommands. Beside any other word, a
/// final `-h` is more likely to have lost its value, and help would exit with 0.
fn subcommand(path: &[OsString]) -> Option<Command> {
    let mut root = Arguments::command();
    root.build();
    path.iter().try_fold(&root, |command, name| command.find_subcommand(name)).cloned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<Request, clap::Error> {
        let words = ["warlock-admin"].into_iter().chain(line.split(' '));
        Request::parse(&Vec::from_iter(words.map(OsString::from)))
    }

    #[test]
    fn host_and_port_stand_before_or_after_the_subcommand() {
        for (line, address) in [
            ("-h db -p 7001 check", "db:7001"),
            ("check n3 -p7001 -hdb", "db:7001"),
            ("-p 7001 upgrade status -h ::1", "[::1]:7001"),
            ("-h status status", "status:6379"),
            ("exec -p 7001 GET -h", "127.0.0.1:7001"),
            ("lock job --host db -- df -h", "db:6379"),
        ] {
            let Ok(Request::Run(arguments)) = parse(line) else { panic!("{line}") };
            assert_eq!(arguments.addr, [address], "{line}");
        }
    }

    #[test]
    fn only_h_alone_is_help() {
        for (line, name) in [("-h", "warlock-admin"), ("upgrade finish -h", "finish")] {
            assert!(matches!(parse(line), Ok(Request::Help(it)) if it.get_name() == name));
        }
        for line in [
            "-h check",
            "-h -p 7001 check",
            "-p 7001 check -h",
            "-h  check",
            "chekc -h",
            "-host db check",
            "-h db:7001 check",
            "-h db -p 0 check",
            "--addr a:1 check -p 2",
            "-h a check --addr b:1",
        ] {
            assert_eq!(parse(line).unwrap_err().exit_code(), 2, "{line}");
        }
    }
}
