//! Creates, narrows, widens, disables and deletes users, and changes their passwords.

use warlock_checkers::ledger::{Account, Act, Answer, Change, Effects, Ledger, Right, Rights};
use warlock_resp::Value;

use super::person::{Expected, Person};

/// What every user may do.
const COMMANDS: &str = "+@all -@admin";
const NOTIFICATIONS: &str = "&__keyspace@0__:k:*";

impl Person {
    /// Makes a change and feeds those who wait and listen, in turns.
    pub(super) fn administer(&mut self, now_ns: u64, ledger: &mut Ledger) {
        if std::mem::take(&mut self.has_changed) {
            let acts = [Act::Publish, Act::Set, Act::Push];
            let count = if self.random.chance(400) { acts.len() } else { acts.len() - 1 };
            return acts[..count].iter().for_each(|act| self.request(*act, now_ns, ledger));
        }
        // A change of unknown outcome may take effect at any time, so it is the last of its name.
        let is_known = |user: &usize| {
            ledger.users[*user].last().is_none_or(|it| it.acknowledged_ns < u64::MAX)
        };
        let user = self.user.filter(is_known).unwrap_or(ledger.users.len());
        ledger.users.resize(ledger.users.len().max(user + 1), Vec::new());
        let old = ledger.users[user].last().and_then(|it| it.account);
        let (account, command) = self.change(user, old);
        ledger.users[user].push(Change { sent_ns: now_ns, acknowledged_ns: u64::MAX, account });
        self.user = Some(user);
        self.ask(&command, Expected::Changed(user));
    }

    pub(super) fn take_change(
        &mut self,
        user: usize,
        answer: Answer,
        now_ns: u64,
        ledger: &mut Ledger,
    ) {
        let change = ledger.users[user].last_mut().expect("it has sent one");
        match answer {
            Answer::Served => {
                (change.acknowledged_ns, self.has_changed) = (now_ns, true);
                (ledger.latest, ledger.acknowledged) = (user, ledger.acknowledged + 1);
            }
            Answer::Refused => _ = ledger.users[user].pop(),
            Answer::Denied | Answer::Fruitless => {
                ledger.oddities.push(format!("user 0 is denied a change of u{user}"));
            }
            Answer::Unknown => {}
        }
    }

    /// Asks for the keys and locks that are named after requests.
    pub(super) fn look_for_effects(&mut self, now_ns: u64) {
        ["MULTI", "KEYS ?:#*", "LOCK.LIST l:#*"]
            .iter()
            .for_each(|it| self.ask(it, Expected::Aside));
        self.ask("EXEC", Expected::Effects(now_ns));
    }

    /// The next account of a name, and the command that brings it about.
    fn change(&mut self, user: usize, old: Option<Account>) -> (Option<Account>, String) {
        let (password, right) = (self.random.bits(), self.random.pick(&Right::ALL));
        let (new, rules) = match (old, self.random.below(100)) {
            (None, _) => {
                let (birth, rights) = (password, Rights::ALL.toggled(right));
                let new = Account { user, birth, password, is_enabled: true, rights };
                (new, format!("on >p{password} {COMMANDS} {}", all_rules(rights)))
            }
            (Some(_), 0..6) => return (None, format!("ACL DELUSER u{user}")),
            (Some(old), 6..16) => {
                (Account { password, ..old }, format!("<p{} >p{password}", old.password))
            }
            (Some(old), 16..80) if !old.is_enabled => {
                (Account { is_enabled: true, ..old }, "on".to_owned())
            }
            (Some(old), 16..23) => (Account { is_enabled: false, ..old }, "off".to_owned()),
            (Some(old), _) => {
                // Most requests are to be served, so a right is given more often than taken.
                let missing = Right::ALL.into_iter().find(|it| !old.rights.has(*it));
                let right = missing.filter(|_| self.random.chance(350)).unwrap_or(right);
                let rights = old.rights.toggled(right);
                let rules =
                    if rights.has(right) { right.rule().to_owned() } else { all_rules(rights) };
                (Account { rights, ..old }, rules)
            }
        };
        (Some(new), format!("ACL SETUSER u{user} {rules}"))
    }
}

/// Takes the reply to [`Person::look_for_effects`].
pub(super) fn note_effects(ledger: &mut Ledger, asked_ns: u64, reply: &Value) {
    let names = elements(reply).iter().flat_map(elements).filter_map(|name| {
        let Value::Bulk(name) = name else { return None };
        String::from_utf8(name.clone()).ok()
    });
    let lists = elements(reply);
    if lists.len() == 2 && lists.iter().all(|it| matches!(it, Value::Array(_))) {
        ledger.effects = Some(Effects { asked_ns, names: names.collect() });
    }
}

fn elements(value: &Value) -> &[Value] {
    if let Value::Array(all) = value { all } else { &[] }
}

/// The rules that leave a user exactly these rights.
fn all_rules(rights: Rights) -> String {
    let granted = Right::ALL.into_iter().filter(|it| rights.has(*it)).map(Right::rule);
    let rules = ["resetkeys", "resetchannels", "-eval", NOTIFICATIONS].into_iter().chain(granted);
    rules.collect::<Vec<_>>().join(" ")
}
