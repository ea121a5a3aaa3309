//! What clients ask for that have a user.

use warlock_checkers::actors::LOCK_MS;
use warlock_checkers::ledger::{Account, Act, Answer, Ledger, RequestId, Right};

use super::person::{Duty, Expected, Person};

/// Words end at spaces, so the script has none.
const SCRIPT: &str = "return\tredis.call('set',ARGV[1],1)";

impl Person {
    /// The next commands of a client that is no administrator.
    pub(super) fn work(&mut self, now_ns: u64, ledger: &mut Ledger) {
        if let Some(id) = self.line.transaction.take() {
            ledger.requests[id.0].ready_ns = now_ns;
            return self.ask("EXEC", Expected::Answer(id));
        }
        if self.line.login.is_none() {
            let Some(account) = self.account(ledger) else { return };
            self.request(Act::LogIn(account), now_ns, ledger);
            // Otherwise the first commands are in one pipeline with the login.
            if self.random.chance(500) {
                return;
            }
        }
        match self.duty {
            Duty::Waiter => {
                let act = self.random.pick(&[Act::Move, Act::Move, Act::Await]);
                self.request(act, now_ns, ledger);
            }
            Duty::Listener => {
                for act in [Act::Watch, Act::Subscribe] {
                    let line = (self.line.login, act, Answer::Served);
                    if !ledger.requests.iter().any(|it| (it.login, it.act, it.answer) == line) {
                        self.request(act, now_ns, ledger);
                    }
                }
            }
            Duty::Worker | Duty::Administrator => {
                for _ in 0..self.random.pick(&[1, 1, 2, 3]) {
                    let act = self.act(ledger);
                    self.request(act, now_ns, ledger);
                    if act == Act::Transact {
                        break;
                    }
                }
            }
        }
    }

    /// Adds the commands of an act to what is sent next.
    pub(super) fn request(&mut self, act: Act, now_ns: u64, ledger: &mut Ledger) {
        let id = self.begin(act, now_ns, ledger);
        let (take, token) = ledger.grant.unwrap_or((id, 1));
        let command = match act {
            Act::LogIn(Account { user, password, .. }) => {
                self.line.login = Some(id);
                format!("{} u{user} p{password}", self.random.pick(&["AUTH", "HELLO 3 AUTH"]))
            }
            Act::Transact => return self.ask("MULTI", Expected::Begun(id)),
            Act::Get => "GET k:any".to_owned(),
            Act::List => "KEYS k:#*".to_owned(),
            Act::Set => format!("SET k:{id} 1"),
            Act::Script => format!("EVAL {SCRIPT} 0 k:{id}"),
            Act::Guard => format!("LOCK.GUARD l:{take} {token} SET k:{id} 1"),
            Act::Take => format!("LOCK.ACQUIRE l:{id} {id} PX {LOCK_MS}"),
            Act::Release(_) => format!("LOCK.RELEASE l:{take} {token}"),
            Act::Await => format!("LOCK.ACQUIRE l:all {id} PX 1500 BLOCK {}", Act::WAIT_MS),
            Act::Push => format!("RPUSH q:all {id}"),
            Act::Move => format!("BLMOVE q:all q:{id} LEFT LEFT {}e-3", Act::WAIT_MS),
            Act::Publish => format!("PUBLISH news {id}"),
            Act::Subscribe => "SUBSCRIBE news".to_owned(),
            Act::Watch => "PSUBSCRIBE __keyspace@0__:k:*".to_owned(),
            Act::Hear(_) | Act::Notice(_) => unreachable!("messages come unasked"),
        };
        self.ask(&command, Expected::Answer(id));
    }

    /// Fills a transaction. Its `EXEC` follows in the next step, when the rights may be others.
    pub(super) fn queue_writes(&mut self, id: RequestId) {
        self.ask(&format!("SET k:{id} 1"), Expected::Queued);
        self.ask(&format!("SET o:{id} 1"), Expected::Queued);
        self.line.transaction = Some(id);
    }

    /// The account to log in to: mostly as it is now, and otherwise as it was.
    fn account(&mut self, ledger: &Ledger) -> Option<Account> {
        let recent = ledger.users.len().saturating_sub(1 + self.random.index(3));
        let user = if self.random.chance(500) { ledger.latest } else { recent };
        let mut accounts = ledger.users.get(user)?.iter().rev().filter_map(|it| it.account);
        accounts.nth(self.random.pick(&[0, 0, 0, 0, 0, 0, 1, 2]))
    }

    /// What a worker does next: mostly something that the last change of its user bears on.
    fn act(&mut self, ledger: &Ledger) -> Act {
        let mut acts = vec![Act::Get, Act::Get, Act::List, Act::Set, Act::Transact, Act::Script];
        acts.extend([Act::Take, Act::Publish]);
        acts.extend(ledger.grant.iter().flat_map(|(take, _)| [Act::Guard, Act::Release(*take)]));
        let changed = self.changed_right(ledger).filter(|_| self.random.chance(600));
        let mut aimed = acts.clone();
        aimed.retain(|act| changed.is_some_and(|right| act.needs().contains(&right)));
        self.random.pick(if aimed.is_empty() { &acts } else { &aimed })
    }

    /// The right that the last change has given to this client's user, or taken from it.
    fn changed_right(&self, ledger: &Ledger) -> Option<Right> {
        let Act::LogIn(account) = ledger.request(self.line.login?).act else { return None };
        let [before, after] = ledger.users[account.user].last_chunk()?.map(|it| it.account);
        let (before, after) = (before?.rights, after?.rights);
        Right::ALL.into_iter().find(|right| before.has(*right) != after.has(*right))
    }
}
