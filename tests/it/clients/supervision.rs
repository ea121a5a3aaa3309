//! What `warlock-admin lock` does with the descendants of its program.

use std::fs;
use std::process::Command;

use rustix::process::{Pid, Signal, kill_process};
use warlock_support::{Root, needs};
use warlock_tests::{Cluster, Process, admin, done, eventually};

/// Starts three deaf processes that leave the group: by `timeout`, by `setsid`, and by forking
/// twice. Each adds its id to the file `ids`, after the watchdog's.
const FUGITIVES: &str = r#"echo $PPID >ids
    export job='trap "" TERM; echo $$ >>ids; exec tail -f /dev/null'
    timeout 600 sh -c "$job" &
    setsid sh -c "$job" &
    (setsid sh -c 'sh -c "$job" &' &)"#;

/// Starts `warlock-admin lock` with a script, in the directory of the cluster.
fn lock(cluster: &Cluster, name: &str, script: &str) -> Process {
    let mut command = Command::new(admin());
    command.current_dir(cluster.directory()).arg("--addr").arg(cluster.node(1).client.to_string());
    command.args(["lock", name, "--", "sh", "-c", script]);
    Process::start(&mut command, &cluster.directory().join(format!("{name}.log")))
}

/// Takes the file `ids` once it has `count` lines.
fn take_ids(cluster: &Cluster, count: usize) -> Vec<i32> {
    let path = cluster.directory().join("ids");
    let ids = eventually("the processes run", || {
        let text = fs::read_to_string(&path).unwrap_or_default();
        let ids: Vec<i32> = text.lines().filter_map(|line| line.parse().ok()).collect();
        if ids.len() == count { Ok(ids) } else { Err(text) }
    });
    fs::remove_file(path).expect("the file was just read");
    ids
}

/// The state of a process as a letter, unless it has ended.
fn state(id: i32) -> Option<char> {
    let stat = fs::read_to_string(format!("/proc/{id}/stat")).ok()?;
    stat.rsplit_once(") ")?.1.chars().next().filter(|state| *state != 'Z')
}

fn running(ids: &[i32]) -> Result<(), String> {
    let running: Vec<_> = ids.iter().filter(|id| state(**id).is_some()).collect();
    if running.is_empty() { Ok(()) } else { Err(format!("{running:?} run")) }
}

#[test]
fn no_descendant_outlives_the_lock() {
    let cluster = Cluster::builder().nodes(1).start();
    let start = |name| {
        let holder = lock(&cluster, name, &format!("{FUGITIVES}; wait"));
        (holder, take_ids(&cluster, 4))
    };
    let (holder, ids) = start("forced");
    done(cluster.node(1), &["force-unlock", "forced", "--reason", "a test"]);
    assert_eq!((holder.finish().code, running(&ids)), (Some(12), Ok(())));

    let (holder, ids) = start("unwatched");
    kill_process(Pid::from_raw(ids[0]).unwrap(), Signal::KILL).unwrap();
    assert_eq!((holder.finish().code, running(&ids)), (Some(137), Ok(())));

    let (holder, ids) = start("killed");
    holder.kill();
    eventually("all have ended", || running(&ids));

    let (holder, ids) = (lock(&cluster, "ended", FUGITIVES), take_ids(&cluster, 4));
    await_text(&holder, "until its descendants have ended");
    done(cluster.node(1), &["force-unlock", "ended", "--reason", "a test"]);
    assert_eq!((holder.finish().code, running(&ids)), (Some(12), Ok(())));

    let holder = lock(&cluster, "both", "echo $PPID >ids; echo $$ >>ids; exec tail -f /dev/null");
    let ids = take_ids(&cluster, 2);
    holder.signal(Signal::STOP);
    kill_process(Pid::from_raw(ids[0]).unwrap(), Signal::KILL).unwrap();
    holder.kill();
    eventually("the program has ended with its watchdog", || running(&ids));
}

fn await_text(holder: &Process, text: &str) {
    eventually(text, || {
        let log = holder.log_text();
        if log.contains(text) { Ok(()) } else { Err(log) }
    });
}

#[test]
fn the_lock_is_held_until_background_work_has_ended() {
    let cluster = Cluster::builder().nodes(1).start();
    let script = "mkfifo pipe; cat pipe >copy & exit 42";
    let holder = lock(&cluster, "job", script);
    await_text(&holder, "until its descendants have ended: cat (");
    assert!(done(cluster.node(1), &["locks"]).contains("job"));
    fs::write(cluster.directory().join("pipe"), "whole").unwrap();
    assert_eq!(holder.finish().code, Some(42));
    assert_eq!(fs::read_to_string(cluster.directory().join("copy")).unwrap(), "whole");
}

#[test]
fn a_program_runs_if_the_process_group_is_outside_the_pid_namespace() {
    needs!(Root, "unshare");
    let cluster = Cluster::builder().nodes(1).start();
    let mut command = Command::new("unshare");
    command.args(["--pid", "--fork", "--mount-proc"]).arg(admin());
    command.arg("--addr").arg(cluster.node(1).client.to_string());
    command.args(["lock", "inside", "--", "sh", "-c", "exit 7"]);
    assert_eq!(Process::run(&mut command).code, Some(7));
}

#[test]
fn a_suspended_program_acts_on_a_signal() {
    let cluster = Cluster::builder().nodes(1).start();
    for wrapper in ["", "setsid"] {
        let script = format!("exec {wrapper} sh -c 'echo $$ >ids; kill -STOP $$; exit 1'");
        let (holder, id) = (lock(&cluster, "job", &script), take_ids(&cluster, 1)[0]);
        eventually("it is suspended", || match state(id) {
            Some('T') => Ok(()),
            other => Err(format!("{other:?}")),
        });
        holder.signal(Signal::TERM);
        assert_eq!(holder.finish().code, Some(143));
    }
}

#[test]
fn the_children_of_a_script_clean_up_under_the_lock() {
    let cluster = Cluster::builder().nodes(1).start();
    let (admin, address) = (admin().display(), cluster.node(1).client);
    let worker = format!(
        "trap '{admin} --addr {address} locks >seen; exit' TERM
        tail -f /dev/null & echo $$ >ids; wait"
    );
    fs::write(cluster.directory().join("worker"), worker).unwrap();
    for (name, script) in [
        ("plain", "sh worker; exit 1"),
        ("detached", "setsid sh worker; exit 1"),
        ("abandoned", "sh worker &"),
    ] {
        let holder = lock(&cluster, name, script);
        take_ids(&cluster, 1);
        if name == "abandoned" {
            await_text(&holder, "until its descendants have ended");
        }
        holder.signal(Signal::TERM);
        assert_eq!(holder.finish().code, Some(143), "{name}");
        let seen = fs::read_to_string(cluster.directory().join("seen")).unwrap();
        assert!(seen.contains(name), "{name}: {seen}");
    }
}
