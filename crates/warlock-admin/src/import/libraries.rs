//! Function libraries: reads them from a server, and protects those that the cluster has.

use std::collections::{BTreeMap, BTreeSet};

use warlock_errors::ErrorCode;
use warlock_resp::Value;
use warlock_resp::text::escape;

use super::connection::{bytes, named};
use super::endpoint::Endpoint;
use super::report::{Reason, Tally};
use super::writer::{Purpose, Writer};
use crate::output::failure::Failure;

/// The code of each library, by its name.
pub(crate) type Codes = BTreeMap<Vec<u8>, Vec<u8>>;

/// The libraries of a server, or its reason not to show them.
pub(crate) fn list(side: &mut dyn Endpoint) -> Result<Result<Codes, String>, Failure> {
    let refusal = match side.call(&[b"FUNCTION", b"LIST", b"WITHCODE"]) {
        Ok(Value::Array(libraries)) => {
            let entry =
                |it| (named(it, "library_name").to_vec(), named(it, "library_code").to_vec());
            return Ok(Ok(libraries.iter().map(entry).collect()));
        }
        Ok(other) => String::from_utf8_lossy(bytes(&other)).into_owned(),
        // A proxy may hang up on what it does not know.
        Err(failure) => failure.message,
    };
    // The command may be forbidden or renamed. A server that has it also counts its libraries.
    let info = side.info("memory")?;
    let count = info.iter().find(|(name, _)| name == "number_of_libraries");
    let has_none = count.map_or(!refusal.starts_with("NOPERM"), |(_, count)| count == "0");
    Ok(if has_none { Ok(Codes::new()) } else { Err(refusal) })
}

/// The libraries of the cluster.
#[derive(Default)]
pub(super) struct Libraries {
    /// Those that it had before the import.
    own: Codes,
    /// Those of the copies so far.
    copied: Codes,
    /// The names of the function libraries that the source has loaded.
    loaded: BTreeSet<Vec<u8>>,
    /// The names of the loaded libraries that the source cannot have deleted since.
    expected: BTreeSet<Vec<u8>>,
    may_replace: bool,
}

impl Libraries {
    pub(super) fn of(cluster: &mut dyn Endpoint, may_replace: bool) -> Result<Self, Failure> {
        let own = list(cluster)?.map_err(|text| super::refusal("FUNCTION LIST", &text))?;
        Ok(Self { own, may_replace, ..Self::default() })
    }

    /// Loads a library of a copy. Each shard of a Redis Cluster has its own, usually the same.
    pub(super) fn load(&mut self, writer: &mut Writer, code: &[u8]) {
        match self.copied.get(name(code)) {
            Some(earlier) if earlier == code => {}
            Some(_) => writer.skipped.note(Reason::LibraryDiffers, "", 0, name(code)),
            None => {
                self.copied.insert(name(code).to_vec(), code.to_vec());
                self.repeat(writer, &[b"FUNCTION", b"LOAD", code]);
            }
        }
    }

    /// Repeats a `FUNCTION` command of the source, unless it would harm a library of the cluster.
    pub(super) fn repeat(&mut self, writer: &mut Writer, words: &[&[u8]]) {
        let subcommand = words.get(1).map(|word| word.to_ascii_uppercase()).unwrap_or_default();
        let last = words.last().copied().unwrap_or_default();
        if let Some((reason, name)) = self.objection(&subcommand, last) {
            writer.skipped.note(reason, "", 0, name);
        } else if subcommand == b"LOAD" {
            self.loaded.insert(name(last).to_vec());
            self.expected.insert(name(last).to_vec());
            let words = [b"FUNCTION", &b"LOAD"[..], b"REPLACE", last];
            writer.push(0, Purpose::Write, words.into_iter());
        } else {
            self.expected.retain(|it| subcommand == b"DELETE" && it != last);
            // Nothing is lost if a library is gone already, as after another shard's `DELETE`.
            let purpose = if subcommand == b"DELETE" { Purpose::Message } else { Purpose::Write };
            writer.push(0, purpose, words.iter().copied());
        }
    }

    /// Fails if another client has deleted a library of the source.
    pub(super) fn refuse_losses(&self, writer: &mut Writer) -> Result<(), Failure> {
        writer.flush()?;
        // The summary already names a library that the cluster has refused.
        let were_loaded = writer.skipped.all(|_, detail| !detail.starts_with("FUNCTION"));
        if self.expected.is_empty() || !were_loaded {
            return Ok(());
        }
        let present = Self::of(&mut writer.cluster, self.may_replace)?.own;
        let Some(lost) = self.expected.iter().find(|it| !present.contains_key(*it)) else {
            return Ok(());
        };
        let message = format!("another client has deleted the function library {}", escape(lost));
        Err(Failure::new(ErrorCode::ImportFailed, message)
            .advise("Stop that client, and import again."))
    }

    /// Names the libraries that the cluster had before the import, still has, and the source lacks.
    pub(super) fn name_leftovers(
        &self,
        cluster: &mut dyn Endpoint,
        tally: &mut Tally,
    ) -> Result<(), Failure> {
        let present = Self::of(cluster, self.may_replace)?.own;
        let is_left = |name: &&Vec<u8>| present.contains_key(*name) && !self.loaded.contains(*name);
        for name in self.own.keys().filter(is_left) {
            tally.note(Reason::Extra, "function library", 0, name);
        }
        Ok(())
    }

    /// Why a subcommand with this last word is left out, and a name for the summary.
    fn objection<'a>(&self, subcommand: &[u8], last: &'a [u8]) -> Option<(Reason, &'a [u8])> {
        let has_policy =
            |policy: &[u8]| subcommand == b"RESTORE" && last.eq_ignore_ascii_case(policy);
        let (name, harms) = match subcommand {
            _ if self.own.is_empty() => return None,
            _ if subcommand == b"FLUSH" || has_policy(b"FLUSH") => {
                return Some((Reason::LibrariesKept, b"FUNCTION FLUSH"));
            }
            b"LOAD" => (name(last), self.own.get(name(last)).is_some_and(|own| own != last)),
            b"DELETE" => (last, self.own.contains_key(last)),
            _ => (&b"FUNCTION RESTORE"[..], has_policy(b"REPLACE")),
        };
        (harms && !self.may_replace).then_some((Reason::LibraryKept, name))
    }
}

/// The name in the first line of a library: `#!lua name=mine`.
pub(crate) fn name(code: &[u8]) -> &[u8] {
    let line = code.split(|byte| *byte == b'\n').next().unwrap_or_default();
    let words = line.split(|byte| byte.is_ascii_whitespace() || b"\"'".contains(byte));
    let mut words = words.filter(|word| !word.is_empty());
    let is_name = |word: &&[u8]| word.get(..5).is_some_and(|it| it.eq_ignore_ascii_case(b"name="));
    match words.find(is_name).map(|word| &word[5..]) {
        // The name is in quotes.
        Some([]) => words.next().unwrap_or_default(),
        name => name.unwrap_or_default(),
    }
}

#[cfg(test)]
mod tests {
    use super::{Libraries, Reason};

    #[test]
    fn libraries_of_the_cluster_are_replaced_only_on_request_and_never_flushed() {
        let code = "#!lua name=own\nold";
        for (subcommand, last, plain, replacing) in [
            ("LOAD", code, None, None),
            ("LOAD", "#!lua name=other\nname=own", None, None),
            ("LOAD", "#!lua name=own\nnew", Some(Reason::LibraryKept), None),
            ("LOAD", "#!lua NAME=\"own\"\r\nnew", Some(Reason::LibraryKept), None),
            ("DELETE", "own", Some(Reason::LibraryKept), None),
            ("DELETE", "other", None, None),
            ("RESTORE", "payload", None, None),
            ("RESTORE", "replace", Some(Reason::LibraryKept), None),
            ("RESTORE", "flush", Some(Reason::LibrariesKept), Some(Reason::LibrariesKept)),
            ("FLUSH", "ASYNC", Some(Reason::LibrariesKept), Some(Reason::LibrariesKept)),
        ] {
            for (may_replace, expected) in [(false, plain), (true, replacing)] {
                let own = [(b"own".to_vec(), code.into())].into();
                let libraries = Libraries { own, may_replace, ..Libraries::default() };
                let found = libraries.objection(subcommand.as_bytes(), last.as_bytes());
                assert_eq!(found.map(|(reason, _)| reason), expected, "{subcommand} {last}");
            }
        }
    }
}
