//! The starts of messages by which one program tells what another means. Senders build their
//! messages from these constants. They are fixed, because earlier releases send and read them.

/// `EXEC` was refused, for the reason that follows.
pub const EXEC_REFUSED: &str = "EXECABORT Transaction discarded because of: ";

/// A command of a script was denied, as the rest says.
pub const DENIED_IN_SCRIPT: &str = "ERR ACL failure in script: ";

/// The backing Redis does not get the command that follows.
pub const REDIS_REFUSES: &str = "ERR the back end redis refuses";

/// A node is not ready because the cluster has no master, for the reason that follows.
pub const NO_MASTER: &str = "no master: ";

/// A call has another serial than the one that follows.
pub const SERIAL_EXPECTED: &str = "SERIAL expected ";

/// The starts of the errors of a script that has not run, or was rolled back.
#[expect(missing_docs, reason = "the texts say it")]
pub mod script {
    pub const BAD_KEY_COUNT: &str = "ERR Bad number of keys provided";
    pub const NEGATIVE_KEY_COUNT: &str = "ERR Number of keys can't be negative";
    pub const TOO_MANY_KEYS: &str = "ERR Number of keys can't be greater than number of args";
    pub const NOT_COMPILED: &str = "ERR Error compiling script";
    pub const NO_FUNCTION: &str = "ERR Function not found";
    pub const BAD_SHEBANG: &str = "ERR Invalid script shebang";
    pub const SOURCE_TOO_LONG: &str = "ERR a script has at most";
    pub const OUT_OF_MEMORY: &str = "ERR the script was stopped, as it needs too much memory: it \
                                     has had no effect. Do less in one script";
    pub const OUT_OF_FUEL: &str = "ERR the script was stopped, as it would hold up everybody: it \
                                   has had no effect. Do less in one script";
}
