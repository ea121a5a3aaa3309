//! Parses the command line, with `-h HOST`, `-p PORT` and `-s SOCKET` as `redis-cli` takes them.
//! Without a value, `-h` asks for help.

use std::ffi::OsString;
use std::path::Path;

use clap::error::{ContextKind, ErrorKind};
use clap::parser::ValueSource;
use clap::{Arg, ArgAction, Command, CommandFactory, FromArgMatches};
use warlock_client::internal::Address;

use super::enrol::{Init, Join, Place, Target};
use super::{Action, Arguments, overview, values};

/// Parses a command line, which starts with the name of the program. As in clap, a request for help
/// is an error with the exit status 0.
pub(crate) fn parse(words: &[OsString]) -> Result<Arguments, clap::Error> {
    let mut command = grammar(words);
    let matches = command.try_get_matches_from_mut(words);
    let matches = matches.map_err(|error| match counterpart(&error) {
        Some(advice) => command.error(ErrorKind::UnknownArgument, advice),
        None => summary(words).unwrap_or(error),
    })?;
    let mut arguments = Arguments::from_arg_matches(&matches)?;
    let has_addr = matches.value_source("addr") == Some(ValueSource::CommandLine);
    let has_host = arguments.host.is_some() || arguments.port.is_some();
    if [has_addr, has_host, arguments.socket.is_some()].into_iter().filter(|it| *it).count() > 1 {
        let message = "name the node either with --addr, or with -h and -p, or with -s";
        return Err(command.error(ErrorKind::ArgumentConflict, message));
    }
    arguments.names_node = has_addr || has_host || arguments.socket.is_some();
    arguments.is_addr_default =
        !arguments.names_node && matches.value_source("addr") == Some(ValueSource::DefaultValue);
    if let Some(path) = &arguments.socket {
        arguments.addr = vec![Path::new(".").join(path).display().to_string()];
    }
    if has_host {
        let host = arguments.host.as_deref().unwrap_or("127.0.0.1");
        arguments.addr = vec![format!("{host}:{}", arguments.port.unwrap_or(6379))];
    }
    // Clap would quote an address that it refuses, and with it the password.
    let urls = arguments.addr.iter().map(|text| Address::parse(text)).collect::<Result<_, _>>();
    arguments.urls = urls.map_err(|mistake| {
        command.error(ErrorKind::ValueValidation, format!("invalid value for --addr: {mistake}"))
    })?;
    arguments.addr = arguments.urls.iter().map(|url| url.node.clone()).collect();
    // `join` asks the node behind a URL for its peer address.
    let keeps_url = matches!(arguments.action, Action::Join(_));
    let mut has_token = false;
    if let Action::Join(join) = &arguments.action {
        has_token = !matches!(join.target(), Target::Member(_));
        if !has_token && join.place != Place::default() {
            let message = "the flags that set up this machine need a token, and this is not one";
            return Err(command.error(ErrorKind::ArgumentConflict, message));
        }
    }
    if let Action::Init(Init { place, .. }) | Action::Join(Join { place, .. }) =
        &mut arguments.action
        && (has_token || !keeps_url)
    {
        // Here the port is that of the node which is set up.
        place.client_port = arguments.port;
        arguments.names_node &= arguments.port.is_none() || arguments.host.is_some();
    }
    if let Action::Readdress { words, moves, .. } = &mut arguments.action {
        *moves =
            values::moves(words).map_err(|it| command.error(ErrorKind::ValueValidation, it))?;
    }
    if let Action::Join(Join { target: Some(text), .. }) = &mut arguments.action
        && !has_token
    {
        let peer = values::peer_address(text).map_err(|mistake| {
            command.error(ErrorKind::ValueValidation, format!("invalid peer address: {mistake}"))
        })?;
        if !(keeps_url && text.contains("://")) {
            *text = peer;
        }
    }
    // Clap does not see what a global flag requires on the other side of the subcommand.
    if arguments.login.tls_cert.is_some() != arguments.login.tls_key.is_some() {
        let message = "--tls-cert and --tls-key must be given together";
        return Err(command.error(ErrorKind::MissingRequiredArgument, message));
    }
    Ok(arguments)
}

/// The help of a subcommand lists the common flags after its own.
fn grammar(words: &[OsString]) -> Command {
    let heading = |arg: Arg| arg.is_global_set().then_some("Common options");
    let command = Arguments::command().mut_args(|arg| arg.clone().help_heading(heading(arg)));
    overview::lay_out(with_underscores(command), words)
}

/// What to type in the place of a command of `warlockd`, or of a flag that only `redis-cli` has.
fn counterpart(error: &clap::Error) -> Option<String> {
    if let Some(name) = error.get(ContextKind::InvalidSubcommand).map(ToString::to_string) {
        let others = ["dev", "check-config", "recover", "log", "migrate", "reset-admin"];
        return match &*name.replace('_', "-") {
            "restore" => Some(
                "to restore a backup, run `sudo warlock-admin init --restore FILE`. For settings \
                 written by hand, run `warlockd restore FILE`"
                    .to_owned(),
            ),
            name if others.contains(&name) => {
                Some(format!("'{name}' is a command of the server: run `warlockd {name}`"))
            }
            _ => None,
        };
    }
    let flag = error.get(ContextKind::InvalidArg)?.to_string();
    let advice = match &*flag {
        _ if error.kind() != ErrorKind::UnknownArgument => return None,
        "-a" | "--pass" | "--askpass" => {
            "other users can read a command line, so put the password into WARLOCK_PASSWORD, or \
             pass --credentials FILE"
        }
        "-n" => "name the database in the address, as in -u redis://HOST:PORT/3",
        "--tls" => "write -u rediss://HOST:PORT, or pass --tls-ca FILE",
        "--cacert" => "pass --tls-ca FILE",
        _ => return None,
    };
    Some(format!("unexpected argument '{flag}': {advice}"))
}

/// Lets `_` stand for `-` in the names of all flags and subcommands.
fn with_underscores(command: Command) -> Command {
    // Clap takes only names that last as long as the program.
    let other = |name: &str| name.contains('-').then(|| &*name.replace('-', "_").leak());
    let command = command.mut_args(|arg| {
        let alias = arg.get_long().and_then(other);
        arg.aliases(alias)
    });
    command.mut_subcommands(|subcommand| {
        let alias = other(subcommand.get_name());
        with_underscores(subcommand.aliases(alias))
    })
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
    let command = grammar(words).arg(flag.action(ArgAction::HelpShort));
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
            ("-s /run/w.sock status", "/run/w.sock"),
            ("status -s w", "./w"),
            ("-u redis://db/0 wait_ready", "db:6379"),
            ("--addr :7001 remove n3 --dry_run", "127.0.0.1:7001"),
            ("--addr db cert rotate_ca --tls_ca=ca.pem", "db:6379"),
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
    fn a_refusal_says_what_to_type() {
        for (line, advice) in [
            ("restore night.backup", "init --restore"),
            ("recover", "`warlockd recover`"),
            ("user add app --prefix app:*", "without the *"),
            ("-a hidden status", "WARLOCK_PASSWORD"),
            ("status -ahidden", "WARLOCK_PASSWORD"),
            ("--pass=hidden status", "WARLOCK_PASSWORD"),
            ("-p 7001 -n 3 exec GET k", "redis://HOST:PORT/3"),
            ("--tls status", "rediss://"),
            ("export a.rdb.zst", "export - | zstd"),
            ("export a.tar.gz", ".rdb.gz"),
        ] {
            let error = parse(line).unwrap_err();
            let text = error.to_string();
            assert!(error.exit_code() == 2 && text.contains(advice), "{text}");
            assert!(!text.contains("hidden"), "{text}");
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
            "-s a -p 1 check",
            "join /run/w.sock",
        ] {
            assert_eq!(parse(line).unwrap_err().exit_code(), 2, "{line}");
        }
    }
}
