//! Prepares the command line for clap: gives each flag its own spelling, and takes out the flags of
//! `redis-server`, whose values have other rules.

use std::ffi::{OsStr, OsString};
use std::iter::Peekable;
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;

use clap::{Arg, Command};
use warlock_settings::redis::{is_directive, setting_of, takes_several_words};

use super::arguments::Flags;

/// A command line that was written for a container may start with one of these programs.
const SERVERS: [&str; 3] = ["redis-server", "valkey-server", "warlockd"];

/// Other names of the flags of `dev`.
const DEV_ALIASES: [(&str, &str); 2] = [("port", "base-port"), ("dir", "data-dir")];

/// A command line in two parts.
#[derive(Debug, Default)]
pub(super) struct Line {
    /// The program and its own arguments.
    pub(super) words: Vec<OsString>,
    /// The flags of `redis-server`, each with its words as one value.
    pub(super) redis_flags: Flags,
    has_subcommand: bool,
}

impl Line {
    /// Sorts the `words` of a command line, of which the first is the program. What is unknown is
    /// left for clap to refuse.
    pub(super) fn sort(
        root: &Command,
        words: impl Iterator<Item = OsString>,
    ) -> Result<Self, String> {
        let mut rest = Rest { words: words.peekable(), command: root };
        let mut line = Self { words: Vec::from_iter(rest.words.next()), ..Self::default() };
        while let Some(word) = rest.words.next() {
            let program = Path::new(&word).file_name().unwrap_or_default();
            if word == "--" {
                line.words.push(word);
                line.words.extend(&mut rest.words);
            } else if let Some((name, inline)) = split_flag(&word) {
                line.flag(&word, &name, inline, &mut rest)?;
            } else if let Some(subcommand) = rest.command.find_subcommand(&word) {
                (rest.command, line.has_subcommand) = (subcommand, true);
                line.words.push(word);
            } else if word == "-v" && !line.has_subcommand {
                line.words.push("--version".into());
            } else if line.has_subcommand || !SERVERS.iter().any(|it| program == *it) {
                line.words.push(word);
            }
        }
        Ok(line)
    }

    /// Whether it has `-h`, and no subcommand to which that belongs.
    pub(super) fn asks_for_short_help(&self) -> bool {
        !self.has_subcommand && self.words.iter().any(|word| word == "-h")
    }

    fn flag(
        &mut self,
        word: &OsStr,
        name: &str,
        inline: Option<&OsStr>,
        rest: &mut Rest<'_, impl Iterator<Item = OsString>>,
    ) -> Result<(), String> {
        if let Some(own) = own_flag(rest.command, name) {
            let mut flag = OsString::from(format!("--{}", own.get_long().unwrap_or_default()));
            let value = match inline {
                Some(value) => Some(value.to_owned()),
                None if own.get_value_names().is_some_and(|names| names[0] == "BOOL") => {
                    Some(rest.further_word().unwrap_or_else(|| "true".into()))
                }
                None if own.get_action().takes_values() => rest.value(name)?,
                None => None,
            };
            let is_switch = !own.get_action().takes_values();
            match value {
                Some(value) if is_switch && is_any(&value, ["false", "no", "off"]) => return Ok(()),
                Some(value) if is_switch && is_any(&value, ["true", "yes", "on"]) => {}
                Some(value) => flag.extend([OsStr::new("="), &value]),
                None => {}
            }
            self.words.push(flag);
        } else if is_directive(name) {
            let mut words = Vec::from_iter(inline.map(OsStr::to_owned));
            if takes_several_words(name) {
                words.extend(std::iter::from_fn(|| rest.further_word()));
            } else if words.is_empty() {
                words.extend(rest.value(name)?);
            }
            if words.is_empty() && !["save", "sentinel"].contains(&name) {
                return Err(format!("a value is required for --{name}"));
            }
            let value = words.join(OsStr::new(" ")).into_string();
            let value = value.map_err(|_| format!("the value of --{name} is not UTF-8"))?;
            self.redis_flags.push((name.to_owned(), value));
        } else {
            // The error repeats an unknown flag, and a value in the same word may be a password.
            let flag = word.as_bytes().split(|byte| b"= ".contains(byte)).next();
            self.words.push(OsStr::from_bytes(flag.unwrap_or_default()).to_owned());
        }
        Ok(())
    }
}

/// The words that are not sorted yet, and the command to which they belong.
struct Rest<'a, I: Iterator> {
    words: Peekable<I>,
    command: &'a Command,
}

impl<I: Iterator<Item = OsString>> Rest<'_, I> {
    /// The value of the flag with this name, unless another flag follows it.
    fn value(&mut self, name: &str) -> Result<Option<OsString>, String> {
        let command = self.command;
        if setting_of(name) != Some("security.password") && name != "security-password" {
            return Ok(self.words.next_if(|word| !is_flag(word)));
        }
        let is_known = |name: &str| own_flag(command, name).is_some() || is_directive(name);
        let is_value = |word: &OsString| !split_flag(word).is_some_and(|it| is_known(&it.0));
        let value = self.words.next_if(|word| word != "-h" && is_value(word));
        // Clap would repeat a stray word.
        match command.get_positionals().next().is_none() && self.further_word().is_some() {
            true => Err("a password must be one word: put it in quotes".to_owned()),
            false => Ok(value),
        }
    }

    /// The next word, unless it is a flag or a subcommand.
    fn further_word(&mut self) -> Option<OsString> {
        let command = self.command;
        self.words.next_if(|word| !is_flag(word) && command.find_subcommand(word).is_none())
    }
}

fn is_flag(word: &OsStr) -> bool {
    word.as_bytes().starts_with(b"--") || word == "-h"
}

fn is_any(word: &OsStr, others: [&str; 3]) -> bool {
    others.iter().any(|other| word.eq_ignore_ascii_case(other))
}

/// The folded name of a long flag, and the value that follows `=` or a blank in the same word.
fn split_flag(word: &OsStr) -> Option<(String, Option<&OsStr>)> {
    let bytes = word.as_bytes().strip_prefix(b"--")?;
    let (name, rest) =
        bytes.split_at(bytes.iter().position(|it| b"= ".contains(it)).unwrap_or(bytes.len()));
    let value = match rest {
        [] => None,
        [b'=', value @ ..] => Some(value),
        // No shell has removed the quotes.
        _ => match rest.trim_ascii() {
            [b'"', value @ .., b'"'] | [b'\'', value @ .., b'\''] | value => Some(value),
        },
    };
    Some((folded(str::from_utf8(name).ok()?), value.map(OsStr::from_bytes)))
}

/// A name in lower case, with `-` for `_` and `.`.
fn folded(name: &str) -> String {
    name.to_ascii_lowercase().replace(['_', '.'], "-")
}

/// The flag of a command with this folded name. One of the command itself precedes a setting.
fn own_flag<'a>(command: &'a Command, name: &str) -> Option<&'a Arg> {
    let alias = DEV_ALIASES.iter().find(|it| it.0 == name && command.get_name() == "dev");
    let name = alias.map_or(name, |it| it.1);
    let has_name = |arg: &&Arg| {
        let names = arg.get_long().into_iter().chain(arg.get_all_aliases().unwrap_or_default());
        // Those of redis-server are only there to be shown.
        setting_of(arg.get_id().as_str()).is_none() && names.map(folded).any(|it| it == name)
    };
    command.get_arguments().find(has_name)
}
