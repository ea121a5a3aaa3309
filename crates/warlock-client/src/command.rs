//! The public wrapper of the command builder in `warlock-resp`.

use core::fmt;

/// One command: a name and arguments of any bytes.
#[derive(Clone, PartialEq, Eq)]
pub struct Command(warlock_resp::Command);

impl Command {
    /// A command without arguments yet.
    #[must_use]
    pub fn new(name: impl AsRef<[u8]>) -> Self {
        Self(warlock_resp::Command::new(name))
    }

    /// Adds an argument.
    #[must_use]
    pub fn arg(self, argument: impl AsRef<[u8]>) -> Self {
        Self(self.0.arg(argument))
    }

    /// Adds arguments in their order.
    #[must_use]
    pub fn args<A: AsRef<[u8]>>(self, arguments: impl IntoIterator<Item = A>) -> Self {
        Self(self.0.args(arguments))
    }

    /// Adds the name and the arguments of another command.
    pub(crate) fn append(self, other: &Self) -> Self {
        Self(self.0.append(&other.0))
    }

    /// Adds a number in decimal.
    pub(crate) fn number(self, number: u64) -> Self {
        self.arg(number.format_into(&mut fmt::NumBuffer::new()))
    }

    /// The name, as given.
    #[must_use]
    pub fn name(&self) -> &[u8] {
        self.0.name()
    }

    /// Whether the name and the arguments after it start with `words`, in any case.
    pub(crate) fn starts_with(&self, words: &[&str]) -> bool {
        let mut own = self.words();
        words
            .iter()
            .all(|word| own.next().is_some_and(|it| it.eq_ignore_ascii_case(word.as_bytes())))
    }

    /// The name and the arguments.
    pub(crate) fn words(&self) -> impl ExactSizeIterator<Item = &[u8]> {
        self.0.words()
    }

    /// An upper bound of the bytes that [`Self::encode`] appends.
    pub(crate) const fn encoded_length_max(&self) -> usize {
        self.0.encoded_length_max()
    }

    /// Appends the command as it goes over the wire.
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        self.0.encode(out);
    }
}

/// Arguments can be secrets: only their number is shown.
impl fmt::Debug for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::Command;

    #[test]
    fn words_match_in_any_case_and_only_whole() {
        let command = Command::new("client").arg("REPLY").arg("off");
        assert!(command.starts_with(&["CLIENT", "REPLY"]));
        assert!(!command.starts_with(&["CLIENT", "REPL"]));
        assert!(!Command::new("client").starts_with(&["CLIENT", "REPLY"]));
    }

    #[test]
    fn debug_does_not_show_arguments() {
        assert_eq!(format!("{:?}", Command::new("AUTH").arg("secret")), "AUTH (1 arguments)");
    }
}
