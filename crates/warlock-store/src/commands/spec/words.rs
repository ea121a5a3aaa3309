//! The flags and groups of commands.
//!
//! A row spells them as `COMMAND` does. The compiler turns the words into these types, and rejects
//! a row with an unknown word.

/// Declares an enum whose variants stand for words.
macro_rules! words {
    ($(#[$doc:meta])* $type:ident { $($variant:ident = $word:literal,)+ }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        pub enum $type {
            $(#[doc = concat!("`", $word, "`")] $variant,)+
        }

        impl $type {
            pub(super) const fn named(word: &[u8]) -> Self {
                $(if word.eq_ignore_ascii_case($word.as_bytes()) {
                    return Self::$variant;
                })+
                panic!("unknown flag or group: correct the row, or add the word to spec/words.rs")
            }

            /// Its word in the replies of `COMMAND`.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $word,)+
                }
            }
        }
    };
}

words! {
    /// A flag of `COMMAND INFO`.
    Flag {
        Admin = "admin",
        AllowBusy = "allow_busy",
        Blocking = "blocking",
        DenyOom = "denyoom",
        Fast = "fast",
        Loading = "loading",
        MayReplicate = "may_replicate",
        MovableKeys = "movablekeys",
        NoAsyncLoading = "no_async_loading",
        NoAuth = "no_auth",
        NoMandatoryKeys = "no_mandatory_keys",
        NoMulti = "no_multi",
        NoScript = "noscript",
        PubSub = "pubsub",
        Random = "random",
        ReadOnly = "readonly",
        SkipMonitor = "skip_monitor",
        SkipSlowlog = "skip_slowlog",
        Stale = "stale",
        Write = "write",
    }
}

words! {
    /// What a command is about, as in `COMMAND DOCS`.
    Group {
        Bitmap = "bitmap",
        Cluster = "cluster",
        Connection = "connection",
        Etcd = "etcd",
        Feed = "feed",
        Generic = "generic",
        Geo = "geo",
        Hash = "hash",
        HyperLogLog = "hyperloglog",
        List = "list",
        Lock = "lock",
        Module = "module",
        PubSub = "pubsub",
        Scripting = "scripting",
        Sentinel = "sentinel",
        Server = "server",
        Set = "set",
        Shared = "shared",
        SortedSet = "sorted-set",
        Stream = "stream",
        String = "string",
        Transactions = "transactions",
        Warlock = "warlock",
    }
}

/// The flags that a row declares.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Flags {
    /// Separated by spaces, in the order in which `COMMAND` shows them.
    pub(crate) words: &'static str,
    bits: u32,
}

impl Flags {
    pub(super) const fn parse(words: &'static str) -> Self {
        let (mut rest, mut bits) = (words.as_bytes(), 0);
        while !rest.is_empty() {
            let mut length = 0;
            while length < rest.len() && rest[length] != b' ' {
                length += 1;
            }
            let (word, after) = rest.split_at(length);
            bits |= 1 << Flag::named(word) as u32;
            rest = after.trim_ascii_start();
        }
        Self { words, bits }
    }

    #[inline(always)]
    pub(super) const fn contain(self, flag: Flag) -> bool {
        self.bits & (1 << flag as u32) != 0
    }
}
