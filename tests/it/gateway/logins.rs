//! Passwords, certificates, tokens and tickets (G3), and the connections behind them (G1).

use serde_json::json;
use warlock_tests::{Client, Cluster, Http, Node, Secured, eventually};

const KEY: &str = "/v1/keys/app:k";

/// Turns `default` off, and returns the administrator's connection.
pub(crate) fn close(node: &Node) -> Client {
    let mut admin = node.connect();
    admin.ok(&["ACL", "SETUSER", "admin", "on", ">root", "~*", "&*", "+@all"]);
    admin.ok(&["AUTH", "admin", "root"]);
    admin.ok(&["ACL", "SETUSER", "default", "off"]);
    add_app(&mut admin);
    admin
}

pub(crate) fn add_app(admin: &mut Client) {
    admin.ok(&["ACL", "SETUSER", "app", "reset", "on", ">secret", "~app:*", "+@all"]);
}

/// The `Authorization` header with a new token.
#[track_caller]
pub(crate) fn token(http: &mut Http, query: &str) -> String {
    let reply = http.request("POST", &format!("/v1/login{query}"), &[], b"");
    format!("Bearer {}", reply.assert_status(200).json()["token"].as_str().expect("a token"))
}

pub(crate) fn app(node: &Node) -> Http {
    node.gateway().with_login("app", "secret")
}

pub(crate) fn bearer(node: &Node, token: &str) -> Http {
    node.gateway().with_header("Authorization", token)
}

#[track_caller]
fn put(http: &mut Http) -> u16 {
    http.request("PUT", KEY, &[], b"v").status
}

#[test]
fn a_password_and_its_tokens_stop_working_with_the_user() {
    let mut cluster = Cluster::builder().with_gateway().start();
    // A follower applies a change of users only after the master has acknowledged it.
    let (master, follower) = (cluster.master(), cluster.follower());
    let (node, mut anonymous) = (cluster.node(follower), cluster.node(follower).gateway());
    assert!(put(&mut anonymous) < 300);
    let mut admin = close(cluster.node(master));
    assert_eq!(put(&mut anonymous), 401);
    let refusal = node.gateway().with_login("app", "wrong").get(KEY);
    refusal.assert_problem(401, "WRONGPASS");
    assert!(refusal.header("www-authenticate").unwrap().starts_with("Basic "));
    app(node).get("/v1/keys/other").assert_problem(403, "NOPERM");

    for change in ["SETUSER app resetpass >other", "SETUSER app off", "DELUSER app"] {
        let mut basic = app(node);
        let [mut busy, mut idle] = [(); 2].map(|()| bearer(node, &token(&mut basic, "")));
        assert!(put(&mut basic) < 300 && put(&mut busy) < 300);
        admin.ok(&Vec::from_iter(["ACL"].into_iter().chain(change.split(' '))));
        assert_eq!((put(&mut basic), put(&mut busy)), (401, 401), "{change}");
        basic.get(KEY).assert_problem(401, "WRONGPASS");
        if change.contains("resetpass") {
            idle.get(KEY).assert_problem(401, "invalid-token");
        }
        add_app(&mut admin);
        assert_eq!(basic.get(KEY).text(), "v");
        busy.get(KEY).assert_problem(401, "invalid-token");
        idle.get(KEY).assert_problem(401, "invalid-token");
    }
    let log = node.log_text();
    assert!(!log.contains("secret") && !log.contains("warlock-token"), "{log}");
}

/// The status of an event stream that is opened with a ticket.
fn redeem(node: &Node, ticket: &str) -> u16 {
    let path = format!("/v1/watch?match=app:*&ticket={ticket}");
    node.gateway().events(&path, &[]).map_or(0, |events| events.response.status)
}

fn ticket(http: &mut Http) -> String {
    let reply = http.request("POST", "/v1/tickets", &[], b"");
    reply.assert_status(200).json()["ticket"].as_str().expect("a ticket").to_owned()
}

#[test]
fn tokens_and_tickets_work_and_end_on_every_node() {
    let mut cluster = Cluster::builder().with_gateway().start();
    close(cluster.node(1));
    let [kept, ended] = [(); 2].map(|()| token(&mut app(cluster.node(1)), ""));
    let mut holders = [1, 2, 3].map(|id| bearer(cluster.node(id), &ended));
    assert_eq!(holders.each_mut().map(put), [204; 3]);
    let [used, unused] = [(); 2].map(|()| ticket(&mut holders[1]));
    assert_eq!([3, 3, 1].map(|id| redeem(cluster.node(id), &used)), [200, 401, 401]);
    holders[2].request("DELETE", "/v1/login", &[], b"").assert_status(204);
    assert_eq!(holders.each_mut().map(put), [401; 3]);
    assert_eq!(redeem(cluster.node(1), &unused), 401, "a ticket ends with its token");
    cluster.nodes.iter_mut().for_each(Node::kill);
    cluster.nodes.iter_mut().for_each(Node::start);
    for node in &cluster.nodes {
        let verdict = |token: &str| {
            eventually("the node judges a token after its restart", || {
                let http = Http::connect(node.gateway_address()).map_err(|it| it.to_string())?;
                match http.with_header("Authorization", token).get(KEY) {
                    response if response.status >= 500 => Err(format!("{response:?}")),
                    response => Ok(response),
                }
            })
        };
        verdict(&kept).assert_status(200);
        verdict(&ended).assert_problem(401, "invalid-token");
    }
}

#[test]
fn a_node_without_a_master_hands_out_a_token_of_its_own() {
    let mut cluster = Cluster::builder().with_gateway().start();
    close(cluster.node(1));
    [2, 3].into_iter().for_each(|id| cluster.node_mut(id).kill());
    let node = cluster.node(1);
    eventually("the master is lost", || node.known_master().err().ok_or_else(String::new));
    let mut http = bearer(node, &token(&mut node.gateway().with_login("admin", "root"), ""));
    http.json("POST", "/v1/command", &json!(["WARLOCK", "STATUS"])).assert_status(200);
    http.request("DELETE", "/v1/login", &[], b"").assert_status(204);
    http.get(KEY).assert_problem(401, "invalid-token");
}

#[test]
fn a_token_expires_can_be_ended_and_gets_no_other() {
    let cluster = Cluster::builder().nodes(1).with_gateway().start();
    let node = cluster.node(1);
    close(node);
    let mut brief = bearer(node, &token(&mut app(node), "?ttl=1s"));
    let login = json!({"user": "app", "password": "secret"});
    let reply = node.gateway().json("POST", "/v1/login", &login).assert_status(200).json();
    assert_eq!((&reply["user"], &reply["expires_in"]), (&json!("app"), &json!(3600)));
    let mut http = bearer(node, &format!("Bearer {}", reply["token"].as_str().unwrap()));
    assert!(put(&mut http) < 300);
    http.request("POST", "/v1/login", &[], b"").assert_problem(401, "NOAUTH");
    http.request("DELETE", "/v1/login", &[], b"").assert_status(204);
    http.get(KEY).assert_problem(401, "invalid-token");
    token(&mut app(node), "?ttl=24h");
    app(node)
        .request("POST", "/v1/login?ttl=86401", &[], b"")
        .assert_problem(400, "invalid-request");
    eventually("the token expires", || match brief.get(KEY) {
        response if response.status == 401 => Ok(()),
        response => Err(format!("{response:?}")),
    });
}

#[test]
fn a_certificate_gets_a_token_that_never_becomes_another_user() {
    let secured = Secured::new(Cluster::builder().nodes(1).with_gateway().start());
    secured.exec("ACL SETUSER app on ~app:* +@all");
    secured.exec("CONFIG SET tls-auth-clients-user CN");
    let identity = secured.done(&["cert", "issue", "app"]);
    let token = token(&mut secured.gateway(1, Some(&identity)), "");
    let mut http = secured.gateway(1, None).with_header("Authorization", &token);
    assert!(put(&mut http) < 300);
    secured.exec("ACL SETUSER default on nopass ~* +@all");
    secured.exec("CONFIG SET tls-auth-clients-user off");
    http.get(KEY).assert_problem(401, "invalid-token");
    let log_in =
        |identity| secured.gateway(1, Some(identity)).request("POST", "/v1/login", &[], b"");
    log_in(&identity).assert_problem(401, "NOAUTH");
}

#[test]
fn a_login_takes_parameters_as_other_routes_do_and_repeats_no_password() {
    let cluster = Cluster::builder().nodes(1).with_gateway().start();
    close(cluster.node(1));
    let mut http = cluster.node(1).gateway();
    let mut log_in = |query: &str, body: &str| {
        http.request("POST", &format!("/v1/login?{query}"), &[], body.as_bytes())
    };
    for (query, body) in [
        ("ttl=1m", "user=app&password=secret"),
        ("", "username=app&password=secret&ttl=60"),
        ("", r#"{"user": "app", "password": "secret", "ttl": "1m"}"#),
    ] {
        assert_eq!(log_in(query, body).assert_status(200).json()["expires_in"], 60, "{body}");
    }
    for (query, body, fault) in [
        ("password=secret", "user=app", "send password in the body"),
        ("tll=1", "", "'tll' is no parameter"),
        ("ttl=1", "ttl=1", "given twice"),
        ("", "password=secret%", "not encoded"),
        ("", "password=a&secret", "not encoded"),
    ] {
        let text = log_in(query, body).assert_status(400).text();
        assert!(text.contains(fault) && !text.contains("secret"), "{text}");
    }
    log_in("", "user=app").assert_problem(401, "NOAUTH");
}

#[test]
fn the_http_clients_at_one_address_count_once_among_those_without_tls() {
    let cluster = Cluster::builder().nodes(1).with_gateway().start();
    let mut http = cluster.node(1).gateway();
    assert!(put(&mut http) < 300 && http.get(KEY).status == 200);
    let status = cluster.node(1).connect().text(&["WARLOCK", "SECURE", "STATUS"]);
    assert_eq!(status.matches("127.0.0.1 (HTTP)").count(), 2, "one in each list: {status}");
}

#[test]
fn guesses_are_counted_by_the_node_and_logged_in_clients_go_on() {
    let cluster = Cluster::builder().nodes(1).with_gateway().start();
    let node = cluster.node(1);
    let (mut admin, mut basic) = (close(node), app(node));
    let mut holder = bearer(node, &token(&mut basic, ""));
    assert!(put(&mut basic) < 300);
    let guess = |number: u32| node.gateway().with_login("app", &number.to_string());
    (0..10).for_each(|number| guess(number).get(KEY).assert_problem(401, "WRONGPASS"));
    let mut waiting: Vec<_> = (10..60).map(guess).collect();
    waiting.iter_mut().for_each(|it| it.send("GET", KEY, &[], b"").unwrap());
    // Both need a new connection to the node for this.
    assert_eq!((basic.get(KEY).text(), holder.get(KEY).text()), ("v".into(), "v".into()));
    node.gateway().with_login("admin", "root").get(KEY).assert_status(200);
    assert!(admin.text(&["ACL", "LOG"]).contains("addr=127.0.0.1:"));
    // One verdict a second does not reach them all.
    let refused = waiting.iter_mut().map(|it| it.receive().unwrap()).find(|it| it.status != 401);
    refused.unwrap().assert_problem(429, "too-many-logins");
}

#[test]
fn closed_connections_and_oversized_commands_cost_no_other_request() {
    let builder = Cluster::builder().nodes(1).with_gateway();
    let cluster = builder.set("client.request_bytes_max", "32768").start();
    let (node, mut admin) = (cluster.node(1), cluster.node(1).connect());
    let mut http = node.gateway();
    for _ in 0..20 {
        assert!(put(&mut http) < 300 && http.get(KEY).status == 200);
        assert_ne!(admin.text(&["CLIENT", "KILL", "LIB-NAME", "warlock-gateway"]), "0");
    }
    for length in [40_000, 400_000].repeat(5) {
        let mut large = node.gateway();
        large.send("PUT", "/v1/keys/large", &[], &vec![b'x'; length]).unwrap();
        assert!(put(&mut http) < 300);
        large.receive().unwrap().assert_problem(413, "command-too-large");
    }
    assert_eq!(admin.text(&["EXISTS", "large"]), "0");
}
