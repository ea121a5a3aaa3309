//! The files and the token that `init`, `join TOKEN` and `user add` of a release have written keep
//! working.

use std::fs;

use warlock_support::{Root, needs};
use warlock_tests::releases::enrolment::{self, INIT, Machines, SETTINGS, USER_ADD};
use warlock_tests::releases::{Release, names};
use warlock_tests::{Programs, WallClock};

#[test]
fn released_machines_keep_their_logins_and_admit_a_new_one() {
    needs!(Root, "ip", WallClock::library());
    for release in Release::since(4) {
        let mut machines = Machines::new(&release, &Programs::current());
        let join = format!("join {}", machines.unpack(&release));
        let files = |machines: &Machines| {
            let read = |id, name| fs::read_to_string(machines.root(id).join(name)).unwrap();
            [1, 2].map(|id| [SETTINGS, "etc/warlock/root.credentials"].map(|name| read(id, name)))
        };
        let recorded = files(&machines);
        (1..=2).for_each(|id| machines.start(id));
        for (id, line) in [(1, INIT), (2, &join)] {
            machines.done(id, "wait-ready");
            assert_eq!(machines.done(id, "exec ACL WHOAMI").trim(), format!("warlock-root-n{id}"));
            // Release 0.4.0 has not stored its token, and a new one is a change.
            let is_new_token = line == INIT && release.feature_version() == Some(4);
            assert_eq!(machines.enrol(id, line)["changed"], is_new_token);
            let again = machines.enrol(id, line);
            assert_eq!((&again["seat"], &again["changed"]), (&"voter".into(), &false.into()));
        }
        assert_eq!(files(&machines), recorded);

        let joined = machines.enrol(3, &join);
        machines.start(3);
        assert_eq!(machines.enrol(3, &join)["seat"], "voter");
        let settings = fs::read_to_string(machines.root(3).join(SETTINGS)).unwrap();
        assert!(settings.contains("[etcd]") && settings.contains("[gateway]"), "{settings}");

        let as_app = |line: &str| format!("--credentials app.credentials exec {line}");
        assert_eq!(machines.done(3, &as_app("GET app:key")).trim(), "value");
        assert!(machines.admin(3, &as_app("GET other")).log.contains("NOPERM"));
        assert!(machines.done(3, USER_ADD).contains("exists"));
        assert!(machines.done(3, "quota").contains("app:"));

        let current = enrolment::names(&machines.enrol(4, "init"), &joined);
        let lost = names::lost(&Release::last().lines("enrolment.list"), &current);
        assert_eq!(lost, [""; 0], "{}", release.commit);
    }
}
