//! The rights of an application's user, and of somebody on call.
//!
//! They list what is allowed, so that a new kind of command is not allowed by accident. The manual
//! shows the same rules in `docs/using/secure-clients.md`, and a test compares the two.

use std::collections::{BTreeMap, BTreeSet};

use warlock_client::{FromValue, Value};

use crate::cli::user::NewUser;

/// What clients send to connect and to find the master. `@dangerous` includes all of `@admin`. The
/// commands behind it are in that category, but reach no further than the user's keys.
const COMMON: &str = "+@read +@pubsub +@transaction +@connection +cluster +sentinel -@dangerous \
                      +info +role +time +keys +sort_ro +acl|whoami +warlock|ready +warlock|version \
                      +script|load +script|exists +eval_ro +evalsha_ro +fcall_ro";
/// Precedes [`COMMON`]. Libraries of functions belong to all users.
const WRITING: &str = "+@write +@lock -function +eval +evalsha +fcall";
/// The last rule. The console's page Live needs it, and shows only what the user may read.
const WATCHING: &str = " +warlock|watch";

/// What the tools and the console need to show the cluster and its locks, and to force one.
const OPERATOR: &str = "+ping +info +client|setname +acl|whoami +warlock|status +warlock|members \
                        +warlock|membership +warlock|overview +warlock|history +warlock|usage \
                        +warlock|ready +warlock|version +lock.list +lock.scan +lock.info \
                        +lock.queue +lock.check +lock.history +lock.force +session.list \
                        +session.scan +session.info +etcd.lease_ro";

/// The events that Sentinel clients subscribe to. `PSUBSCRIBE` needs a rule with its exact pattern.
const SENTINEL_EVENTS: &str =
    "&[-+]* &switch-master &[-+]sdown &[-+]odown &+slave &+sentinel &+slave-reconf-done";

/// The rules of a user: its own, and then its further selectors.
#[derive(Debug)]
pub(super) struct Recipe(Vec<Selector>);

#[derive(Debug)]
struct Selector {
    /// The rules for keys and channels, whose order has no effect.
    names: BTreeSet<String>,
    commands: String,
}

impl Recipe {
    pub(super) fn of(user: &NewUser) -> Self {
        if user.operator {
            return Self(vec![Selector::new("~*", OPERATOR)]);
        }
        let mut commands = match user.read_only {
            true => format!("{COMMON} -publish -spublish"),
            false => format!("{WRITING} {COMMON} +sort +restore"),
        };
        if user.etcd {
            commands.push_str(" +@etcd -etcd.import");
            commands.push_str(if user.read_only { " -etcd.lease" } else { "" });
        }
        commands.push_str(WATCHING);
        let key = if user.read_only { "%R~" } else { "~" };
        if user.all_keys {
            return Self(vec![Selector::new(&format!("{key}* &*"), &commands)]);
        }
        let each = |starts: &[&str]| -> String {
            let rules = |it: String| starts.iter().map(move |start| format!("{start}{it}* "));
            user.prefix.iter().map(|it| literal(it)).flat_map(rules).collect()
        };
        // The user may hear these events, but must not forge them.
        let events = each(&["&", "&__lock__:", "&__keyspace@0__:"]);
        let events = format!("{events} &__keyevent@0__:* &__redis__:invalidate {SENTINEL_EVENTS}");
        let mut selectors = vec![
            Selector::new(&each(&[key, &format!("{key}__watch__:"), "&"]), &commands),
            Selector::new(&events, "+subscribe +psubscribe"),
        ];
        if !user.read_only {
            // The channel of a session has a random name. A pattern would reveal those of others.
            let names = format!("{} &__session__:*", each(&["~"]));
            selectors.push(Selector::new(&names, "+subscribe +lock.acquire"));
        }
        Self(selectors)
    }

    /// The rules in a reply to `ACL GETUSER`.
    pub(super) fn described(fields: &BTreeMap<String, Value>) -> Option<Self> {
        let others: Vec<BTreeMap<String, Value>> =
            Vec::from_value(fields.get("selectors")?.clone()).ok()?;
        let all = [fields].into_iter().chain(&others);
        all.map(Selector::described).collect::<Option<_>>().map(Self)
    }

    /// Whether both give access to the same data. [`WATCHING`] makes no difference to that.
    pub(super) fn is_like(&self, other: &Self) -> bool {
        fn access(it: &Selector) -> (&BTreeSet<String>, &str) {
            (&it.names, it.commands.trim_suffix(WATCHING))
        }
        self.0.iter().map(access).eq(other.0.iter().map(access))
    }

    /// The arguments of `ACL SETUSER`.
    pub(super) fn rules(&self) -> Vec<String> {
        let (own, others) = self.0.split_first().expect("a user has rules of its own");
        let others = others.iter().map(|it| format!("({})", it.rules().join(" ")));
        own.rules().into_iter().chain(others).collect()
    }
}

impl Selector {
    fn new(names: &str, commands: &str) -> Self {
        let names = names.split_whitespace().map(str::to_owned).collect();
        Self { names, commands: commands.to_owned() }
    }

    fn described(fields: &BTreeMap<String, Value>) -> Option<Self> {
        let text = |name: &str| String::from_value(fields.get(name)?.clone()).ok();
        let names = format!("{} {}", text("keys")?, text("channels")?);
        let selector = Self::new(&names, text("commands")?.strip_prefix("-@all ")?);
        (!fields.contains_key("databases")).then_some(selector)
    }

    fn rules(&self) -> Vec<String> {
        self.names.iter().cloned().chain(self.commands.split(' ').map(str::to_owned)).collect()
    }
}

/// The pattern that matches only this text.
fn literal(text: &str) -> String {
    let escape = |it: char| "*?[]\\".contains(it).then_some('\\').into_iter().chain([it]);
    text.chars().flat_map(escape).collect()
}
