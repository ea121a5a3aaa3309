//! What administrators have changed, and what the clients of their users were told.

use std::collections::BTreeSet;
use std::fmt;

/// Something that a user may do or not.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Right {
    /// Read the keys `k:*`.
    Read,
    /// Write them.
    Write,
    /// Use the keys `o:*`.
    Other,
    /// Use the lists `q:*`.
    Queue,
    /// Use the locks `l:*`.
    Lock,
    /// Use the channel `news`.
    News,
    /// Run `EVAL`.
    Script,
}

/// A set of rights.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rights(pub u8);

/// A user at one time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Account {
    /// The place of its name in the ledger.
    pub user: usize,
    /// Its first password. A name that is deleted and created again is another user.
    pub birth: u64,
    /// No two accounts ever have the same.
    pub password: u64,
    pub is_enabled: bool,
    pub rights: Rights,
}

/// A change of a user that was not refused.
#[derive(Clone, Copy, Debug)]
pub struct Change {
    pub sent_ns: u64,
    /// `u64::MAX` if its outcome is unknown. The user is not changed again then.
    pub acknowledged_ns: u64,
    /// None if it deletes the user.
    pub account: Option<Account>,
}

/// The place of a request in its ledger.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequestId(pub usize);

/// What a client asks for, or is told unasked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Act {
    /// Log in with the name and password of this account.
    LogIn(Account),
    /// Read a key.
    Get,
    /// Learn the names of keys.
    List,
    /// Write a key.
    Set,
    /// Write two keys in a transaction.
    Transact,
    /// Write a key in a script that does not declare it.
    Script,
    /// Write a key under a token.
    Guard,
    /// Take a lock of its own.
    Take,
    /// Release the lock that this request took.
    Release(RequestId),
    /// Wait for a lock that others want too.
    Await,
    /// Add an element to the list.
    Push,
    /// Wait for an element, and move it to a list of its own.
    Move,
    Publish,
    Subscribe,
    /// Subscribe to the notifications about keys.
    Watch,
    /// Receive what this request published.
    Hear(RequestId),
    /// Receive the notification about the key of this request.
    Notice(RequestId),
}

/// What came of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answer {
    /// It may have been executed.
    Unknown,
    /// It was not executed, for another reason than rights.
    Refused,
    /// It was not executed, because the user lacks a right or the login is wrong.
    Denied,
    /// It was let through, but its token was over or its wait timed out.
    Fruitless,
    Served,
}

/// One request and its answer. All times are nanoseconds of true time.
#[derive(Clone, Copy, Debug)]
pub struct Request {
    pub node: u16,
    /// The login of its connection; none for user 0.
    pub login: Option<RequestId>,
    pub act: Act,
    pub began_ns: u64,
    /// It cannot have been executed earlier: `EXEC` or its element was sent then.
    pub ready_ns: u64,
    /// `u64::MAX` while its answer is unknown.
    pub ended_ns: u64,
    pub answer: Answer,
}

/// The record of one run.
#[derive(Debug, Default)]
pub struct Ledger {
    /// The changes of each name. One is sent only when the one before is acknowledged.
    pub users: Vec<Vec<Change>>,
    pub requests: Vec<Request>,
    /// The keys and locks that are named after requests, as found in the end.
    pub effects: Option<Effects>,
    /// When which node has sent something while it knew no master.
    pub masterless: Vec<(u16, u64)>,
    /// What no node may say.
    pub oddities: Vec<String>,
    /// How many changes were acknowledged.
    pub acknowledged: u64,
    /// The name that the last of them changed.
    pub latest: usize,
    /// The last lock that was taken, with its token.
    pub grant: Option<(RequestId, i64)>,
}

/// What the last look at the cluster has found.
#[derive(Debug, Default)]
pub struct Effects {
    pub asked_ns: u64,
    pub names: BTreeSet<String>,
}

impl Right {
    pub const ALL: [Self; 7] =
        [Self::Read, Self::Write, Self::Other, Self::Queue, Self::Lock, Self::News, Self::Script];

    /// The rule of `ACL SETUSER` that grants it.
    pub const fn rule(self) -> &'static str {
        match self {
            Self::Read => "%R~k:*",
            Self::Write => "%W~k:*",
            Self::Other => "~o:*",
            Self::Queue => "~q:*",
            Self::Lock => "~l:*",
            Self::News => "&news",
            Self::Script => "+eval",
        }
    }
}

impl Rights {
    pub const ALL: Self = Self((1 << Right::ALL.len()) - 1);

    pub const fn has(self, right: Right) -> bool {
        self.0 >> right as u8 & 1 == 1
    }

    pub const fn toggled(self, right: Right) -> Self {
        Self(self.0 ^ 1 << right as u8)
    }
}

impl Act {
    /// For how long a wait lasts at most, in milliseconds.
    pub const WAIT_MS: u64 = 900;

    /// The rights that it needs. A [fruitless](Answer::Fruitless) one has needed only the first.
    pub const fn needs(self) -> &'static [Right] {
        match self {
            Self::LogIn(_) | Self::Watch => &[],
            Self::Get | Self::List | Self::Notice(_) => &[Right::Read],
            Self::Set => &[Right::Write],
            Self::Transact => &[Right::Write, Right::Other],
            Self::Script => &[Right::Script, Right::Write],
            Self::Guard => &[Right::Lock, Right::Write],
            Self::Take | Self::Release(_) | Self::Await => &[Right::Lock],
            Self::Push | Self::Move => &[Right::Queue],
            Self::Publish | Self::Subscribe | Self::Hear(_) => &[Right::News],
        }
    }

    /// The prefixes of the keys and locks that it names after its request.
    pub const fn makes(self) -> &'static [&'static str] {
        match self {
            Self::Set | Self::Script | Self::Guard => &["k:"],
            Self::Transact => &["k:", "o:"],
            Self::Take => &["l:"],
            Self::Move => &["q:"],
            Self::LogIn(_)
            | Self::Get
            | Self::List
            | Self::Release(_)
            | Self::Await
            | Self::Push
            | Self::Publish
            | Self::Subscribe
            | Self::Watch
            | Self::Hear(_)
            | Self::Notice(_) => &[],
        }
    }
}

impl Ledger {
    /// Notes a request whose answer is not known yet.
    pub fn begin(
        &mut self,
        node: u16,
        login: Option<RequestId>,
        act: Act,
        now_ns: u64,
    ) -> RequestId {
        let (began_ns, ready_ns, ended_ns, answer) = (now_ns, now_ns, u64::MAX, Answer::Unknown);
        self.requests.push(Request { node, login, act, began_ns, ready_ns, ended_ns, answer });
        RequestId(self.requests.len() - 1)
    }

    pub fn end(&mut self, id: RequestId, answer: Answer, now_ns: u64) {
        if answer != Answer::Unknown {
            (self.requests[id.0].answer, self.requests[id.0].ended_ns) = (answer, now_ns);
        }
    }

    pub fn request(&self, id: RequestId) -> &Request {
        &self.requests[id.0]
    }

    pub fn iter(&self) -> impl Iterator<Item = (RequestId, &Request)> {
        (0..).map(RequestId).zip(&self.requests)
    }

    /// The account that the connection of a request has logged in to, and when it asked for that.
    /// After a login that failed, the connection is user 0.
    pub fn login_of(&self, request: &Request) -> Option<(Account, u64)> {
        let login = self.request(request.login?);
        let (Act::LogIn(account), Answer::Served) = (login.act, login.answer) else { return None };
        Some((account, login.began_ns))
    }

    /// All that a name may have stood for between two times; none where it had no user.
    pub(crate) fn possible(
        &self,
        user: usize,
        from_ns: u64,
        until_ns: u64,
    ) -> impl Iterator<Item = Option<Account>> {
        let changes = &self.users[user];
        let starts =
            [(0, None)].into_iter().chain(changes.iter().map(|it| (it.sent_ns, it.account)));
        let ends = changes.iter().map(|it| it.acknowledged_ns).chain([u64::MAX]);
        let overlaps =
            move |((start, account), end)| (start <= until_ns && from_ns <= end).then_some(account);
        starts.zip(ends).filter_map(overlaps)
    }
}

impl fmt::Display for RequestId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "#{}", self.0)
    }
}
