//! The routes of keys, locks, sessions and commands. Each check runs on every backend.

mod calls;
mod commands;
mod keys;
mod locks;

use serde_json::{Value as Json, json};
use warlock_support::needs;
use warlock_tests::{Cluster, Http, Node, Response};

fn check_all(backend: &str) {
    let builder = Cluster::builder().nodes(1).with_gateway();
    let cluster = builder.set("backend.kind", &format!("{backend:?}")).start();
    let node = cluster.node(1);
    keys::listings_have_each_key_once(node);
    keys::names_and_values_are_any_bytes(node);
    keys::a_key_has_a_ttl_or_a_session(node);
    keys::conditions_follow_the_standard(node);
    keys::concurrent_conditional_writes_lose_nothing(node);
    locks::a_token_extends_and_releases(node);
    locks::waiters_are_served_or_leave(node);
    locks::a_session_holds_its_locks(node);
    commands::replies_keep_their_values(node);
    commands::the_status_tells_whether_it_was_executed(node);
    commands::no_command_changes_or_holds_up_a_shared_connection(node);
    commands::a_serial_is_used_exactly_by_a_200(node);
    commands::a_pipeline_runs_in_order_and_once(node);
    commands::a_list_without_the_right_to_multi_executes_nothing(node);
    commands::renewals_pass_a_pause_in_each_wrapper(node);
    calls::a_decided_call_has_a_result(node);
    calls::an_undecided_call_is_a_problem(node);
    calls::a_transaction_is_executed_once(node);
    calls::a_commit_tells_what_was_written(node, backend);
    calls::the_node_describes_commands(node);
    // An older backing Redis needs a script for this.
    if backend != "redis" {
        keys::conditions_need_no_further_rights(node);
    }
}

#[test]
fn on_memory() {
    check_all("memory");
}

#[test]
fn on_ordered() {
    check_all("ordered");
}

#[test]
fn on_disk() {
    check_all("disk");
}

#[test]
fn on_redis() {
    needs!("redis-server");
    check_all("redis");
}

/// A request without header fields and body.
#[track_caller]
fn send(http: &mut Http, method: &str, path: &str) -> Response {
    http.request(method, path, &[], b"")
}

#[track_caller]
fn open_session(http: &mut Http) -> Json {
    http.json("POST", "/v1/sessions", &json!({"ttl": "5m"})).assert_status(201).json()["id"].take()
}

/// A connection of a new user with these rules.
#[track_caller]
fn user(node: &Node, name: &str, rules: &str) -> Http {
    let words = ["ACL", "SETUSER", name, "on", ">secret"].into_iter().chain(rules.split(' '));
    node.connect().ok(&words.collect::<Vec<_>>());
    node.gateway().with_login(name, "secret")
}
