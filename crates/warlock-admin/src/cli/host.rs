//! `-h HOST` and `-p PORT`, as `redis-cli` takes them. Without a value, `-h` asks for help.

use std::ffi::OsString;

use clap::error::ErrorKind;
use clap::parser::ValueSource;
use clap::{Arg, ArgAction, CommandFactory, FromArgMatches};

use super::{Arguments, values};

/// Parses a command line, which starts with the name of the program. As in clap, a request for help
/// is an error with the exit status 0.
pub(crate) fn parse(words: &[OsString]) -> Result<Arguments, clap::Error> {
    let mut command = Arguments::command();
    let matches = command.try_get_matches_from_mut(words);
    let matches = matches.map_err(|error| summary(words).unwrap_or(error))?;
    let mut arguments = Arguments::from_arg_matches(&matches)?;
    if arguments.host.is_some() || arguments.port.is_some() {
        if matches.value_source("addr") == Some(ValueSource::CommandLine) {
            let message = "name the node either with --addr, or with -h and -p";
            return Err(command.error(ErrorKind::ArgumentConflict, message));
        }
        let host = arguments.host.as_deref().unwrap_or("127.0.0.1");
        arguments.addr = vec![format!("{host}:{}", arguments.port.unwrap_or(6379))];
    }
    // Clap would quote an address that it refuses, and with it the password.
    let urls = arguments.addr.iter().map(|text| values::address(text)).collect::<Result<_, _>>();
    arguments.urls = urls.map_err(|mistake| {
        command.error(ErrorKind::ValueValidation, format!("invalid value for --addr: {mistake}"))
    })?;
    arguments.addr = arguments.urls.iter().map(|url| url.node.clone()).collect();
    // Clap does not see what a global flag requires on the other side of the subcommand.
    if arguments.login.tls_cert.is_some() != arguments.login.tls_key.is_some() {
        let message = "--tls-cert and --tls-key must be given together";
        return Err(command.error(ErrorKind::MissingRequiredArgument, message));
    }
    Ok(arguments)
}

/// The help that a final `-h` asks for. Beside a port, it is more likely to have lost its value,
/// and help would exit with 0.
fn summary(words: &[OsString]) -> Option<clap::Error> {
    let (last, before) = words.split_last()?;
    let is_port = |word: &OsString| {
        ["-p", "--port"].iter().any(|flag| word.as_encoded_bytes().starts_with(flag.as_bytes()))
    };
    if last != "-h" || before.iter().any(is_port) {
        return None;
    }
    let flag = Arg::new("summary").long("summary").global(true).hide(true);
    let command = Arguments::command().arg(flag.action(ArgAction::HelpShort));
    let result = command.try_get_matches_from(before.iter().cloned().chain(["--summary".into()]));
    result.err().filter(|error| error.kind() == ErrorKind::DisplayHelp)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<Arguments, clap::Error> {
        let words = ["warlock-admin"].into_iter().chain(line.split(' '));
        super::parse(&Vec::from_iter(words.map(OsString::from)))
    }

    #[test]
    fn host_and_port_stand_before_or_after_the_subcommand() {
        for (line, address) in [
            ("-h db -p 7001 check", "db:7001"),
            ("check n3 -p7001 -hdb", "db:7001"),
            ("-p 7001 upgrade status -h ::1", "[::1]:7001"),
            ("-h status status", "status:6379"),
            ("status --addr rediss://me:a%2Cb@[::1]", "[::1]:6379"),
            ("exec -p 7001 GET -h", "127.0.0.1:7001"),
            ("lock job --host db -- df -h", "db:6379"),
        ] {
            assert_eq!(parse(line).unwrap().addr, [address], "{line}");
        }
    }

    #[test]
    fn a_refused_address_is_not_quoted() {
        for address in
            ["rediss://me:hidden@h:0", "redis://me:1,hidden@h", "me:hidden", "x://hidden"]
        {
            let error = parse(&format!("--addr {address} status")).unwrap_err();
            assert!(error.exit_code() == 2 && !error.to_string().contains("hidden"), "{error}");
        }
    }

    #[test]
    fn only_h_alone_is_help() {
        for (line, usage) in [
            ("-h", "warlock-admin [OPTIONS]"),
            ("upgrade finish -h", "warlock-admin upgrade finish"),
            ("--addr a:1 remove n3 -h", "warlock-admin remove"),
            ("exec -h", "warlock-admin exec"),
        ] {
            let help = parse(line).unwrap_err();
            assert!(help.exit_code() == 0 && help.to_string().contains(usage), "{help}");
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
            "--tls-cert a check",
        ] {
            assert_eq!(parse(line).unwrap_err().exit_code(), 2, "{line}");
        }
    }
}
