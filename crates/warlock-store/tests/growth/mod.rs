//! Work grows only as the job requires. Each drawn case runs at one size and at ten times that.

mod jobs;
mod log;
mod recorded;
mod work;

use warlock_store::conformance::Draw;
use warlock_store::limits::PRESENCE_LATE_MS;
use warlock_store::{Directive, FEATURE_VERSION};
use warlock_support::needs;
use warlock_support::seeds::{number, seed, size};

use self::jobs::{JOBS, Job, expand, fill};
use self::log::{Log, NODES, Sender};

/// The clients of a job that runs beside a crowd.
const FEW: usize = 6;
/// The connections of each group begin at a multiple of this.
const CONNECTIONS_PER_GROUP: u64 = 1 << 20;

/// How the producers send their commands.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Feed {
    Transaction,
    ReversedTransaction,
    Pipeline,
    Connections,
}

/// What happens after the producers have sent their commands.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Ending {
    Answers,
    LateNode,
    LostNode,
    NewMaster,
    /// The clients of the second node disconnect together.
    Disconnects,
    /// The producers have sent nothing, and the clients time out together.
    Timeouts,
}

#[derive(Debug)]
struct Case {
    job: &'static Job,
    feed: Feed,
    ending: Ending,
    /// The nodes of the clients. The producers are at the first node.
    nodes: &'static [u16],
    /// Whether each client has a user of its own.
    has_users: bool,
    /// The clients of these jobs wait meanwhile, at other keys.
    crowds: [&'static Job; 2],
}

impl Case {
    fn draw(draw: &mut Draw, job: &'static Job) -> Self {
        use Ending::{Answers, Disconnects, LateNode, LostNode, NewMaster, Timeouts};
        let feeds = [Feed::Transaction, Feed::ReversedTransaction, Feed::Pipeline];
        let is_parallel = !job.stores_targets && draw.below(4) == 0;
        Self {
            job,
            feed: if is_parallel { Feed::Connections } else { draw.one(&feeds) },
            ending: draw.one(&[Answers, LateNode, LostNode, NewMaster, Disconnects, Timeouts]),
            nodes: draw.one::<&[u16]>(&[&NODES, &NODES, &NODES, &[1], &[2]]),
            has_users: draw.below(4) == 0,
            crowds: [(); 2].map(|()| &JOBS[draw.below(JOBS.len())]),
        }
    }

    /// The work for `clients` clients of the job, beside `crowd` clients of each crowd.
    fn work(&self, clients: usize, crowd: usize) -> u64 {
        let mut log = Log::new(FEATURE_VERSION);
        for (group, job) in (2..).zip(self.crowds) {
            // A crowd outlasts the timeouts of the job.
            let waits = job.waits.replace(" 10", " 50");
            self.gather(&mut log, job, &waits, (group, crowd), &[1, 3]);
        }
        let bystanders = log.blocked();
        let senders = self.gather(&mut log, self.job, self.job.waits, (1, clients), self.nodes);
        let waiting = log.blocked() - bystanders;
        let mut lines = expand(self.job.feeds, &prefix(1), clients);
        if self.feed == Feed::ReversedTransaction {
            lines = lines.rchunks(self.job.feeds.len()).flatten().cloned().collect();
        }
        let work = work::count(|| {
            if self.ending != Ending::Timeouts {
                self.send(&mut log, &lines);
            }
            self.end(&mut log, &senders);
        });
        let refusal = log.replies.iter().find(|reply| reply.starts_with(b"-"));
        assert_eq!(refusal.map(|it| String::from_utf8_lossy(it)), None, "{self}");
        assert!(waiting == 0 || log.blocked() < bystanders + waiting, "nobody is served: {self}");
        work
    }

    /// Makes the clients of a group begin to wait.
    fn gather(
        &self,
        log: &mut Log,
        job: &Job,
        waits: &str,
        (group, clients): (u64, usize),
        nodes: &[u16],
    ) -> Vec<Sender> {
        let prefix = prefix(group);
        let connections = (group * CONNECTIONS_PER_GROUP..).take(clients);
        let senders = nodes.iter().cycle().zip(connections);
        let mut senders = Vec::from_iter(senders.map(|(node, id)| Sender::new(*node, id)));
        if self.has_users && clients > 0 {
            let users = log.add_users(&expand(&["@#"], &prefix, clients));
            senders.iter_mut().zip(users).for_each(|(sender, user)| sender.user = user);
        }
        for line in expand(job.prepares, &prefix, clients) {
            log.send(Sender::new(1, 0), &line);
        }
        for (number, sender) in senders.iter().enumerate() {
            log.send(*sender, &fill(waits, &prefix, number));
        }
        log.commit();
        log.settle();
        senders
    }

    fn send(&self, log: &mut Log, lines: &[String]) {
        let producer = Sender::new(1, 0);
        match self.feed {
            Feed::Transaction | Feed::ReversedTransaction => log.transact(producer, lines),
            Feed::Pipeline => lines.iter().for_each(|line| log.send(producer, line)),
            Feed::Connections => {
                for (id, lines) in (0..).zip(lines.chunks(self.job.feeds.len())) {
                    lines.iter().for_each(|line| log.send(Sender::new(1, id), line));
                }
            }
        }
        log.commit();
    }

    fn end(&self, log: &mut Log, senders: &[Sender]) {
        match self.ending {
            Ending::Answers => {}
            Ending::LateNode => {
                log.answer_now(3);
                log.pass(PRESENCE_LATE_MS);
                log.answer(1);
            }
            Ending::LostNode => log.direct(1, Directive::Absent(&2_u16.to_le_bytes())),
            Ending::NewMaster => log.has_new_master = true,
            Ending::Disconnects => {
                let gone = senders.iter().filter(|sender| sender.node == 2);
                let ids = Vec::from_iter(gone.flat_map(|it| it.connection.to_le_bytes()));
                log.direct(2, Directive::Cancel(&ids));
            }
            Ending::Timeouts => log.pass(10_000),
        }
        log.commit();
        log.settle();
    }
}

impl std::fmt::Display for Case {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { job, feed, ending, nodes, has_users, crowds } = self;
        let crowds = crowds.map(|it| it.name);
        write!(out, "{}, {feed:?}, {ending:?}, nodes {nodes:?}, users {has_users}", job.name)?;
        write!(out, ", crowds {crowds:?}")
    }
}

fn prefix(group: u64) -> String {
    format!("group{group}:")
}

/// Fails with all drawn cases whose work grows by more than `percent_max` between the sizes.
fn check(percent_max: u64, work: impl Fn(&Case, usize) -> Option<u64>) {
    let (small, rounds) = if work::is_in_instructions() { (10, 1) } else { (24, size(6, 60)) };
    let (mut draw, mut faults) = (Draw(seed(1)), Vec::new());
    let rounds = 0..number("WARLOCK_GROWTH_ROUNDS", rounds);
    for (round, job) in rounds.flat_map(|round| JOBS.iter().map(move |job| (round, job))) {
        let mut case = Case::draw(&mut draw, job);
        if round == 0 {
            // This combination opens the most offers at once.
            (case.feed, case.ending, case.nodes) = (Feed::Transaction, Ending::Answers, &NODES);
        }
        let [Some(small), Some(large)] = [small, 10 * small].map(|size| work(&case, size)) else {
            continue;
        };
        let line = format!("{}% ({small} to {large}): {case}", large * 100 / small.max(1));
        faults.extend((large * 100 > small * percent_max).then_some(line));
    }
    assert!(faults.is_empty(), "work grows too fast:\n{}", faults.join("\n"));
}

#[test]
fn ten_times_the_clients_need_about_ten_times_the_work() {
    // Indexes get deeper, and buffers double.
    check(1800, |case, size| Some(case.work(size, 0)));
}

#[test]
fn a_crowd_at_other_keys_adds_no_work() {
    // A new master checks every blocked client.
    check(200, |case, size| (case.ending != Ending::NewMaster).then(|| case.work(FEW, size)));
}

#[test]
fn ten_times_the_clients_need_about_ten_times_the_instructions() {
    needs!("valgrind");
    work::repeat_in_instructions("growth::ten_times_the_clients_need_about_ten_times_the_work");
}

#[test]
fn a_crowd_at_other_keys_adds_no_instructions() {
    needs!("valgrind");
    work::repeat_in_instructions("growth::a_crowd_at_other_keys_adds_no_work");
}
