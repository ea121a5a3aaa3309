//! The registry in a cluster that requires TLS and a login (D9).

use std::io::{Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::{fs, thread};

use serde_json::json;
use warlock_tests::{Http, Secured};

use super::{assert_message, hyperty, registry};

const PATH: &str = "/hyperty/user/ana-of-example/a";
const USER: &[u8] = b"ana-of-example";

#[test]
fn a_write_needs_a_certificate_and_the_traffic_shows_no_user_id() {
    let cluster = registry(1).start();
    let (address, body) = (cluster.node(1).gateway_address(), hyperty(json!({})));
    let exchange = |mut http: Http| {
        http.json("PUT", PATH, &body).assert_status(200);
        http.get("/hyperty/url/a").assert_status(200);
    };
    let shows_user = |bytes: Vec<u8>| bytes.windows(USER.len()).any(|it| it == USER);
    let plain = capture(address, |relay| exchange(Http::connect(relay).unwrap()));
    assert_eq!(plain.map(shows_user), [true; 2]);

    let secured = Secured::new(cluster);
    secured.exec("CONFIG SET tls-auth-clients-user CN");
    secured.exec("ACL SETUSER runtime on ~registry:* +@all -@admin");
    let identity = secured.done(&["cert", "issue", "runtime"]);
    let ca = fs::read_to_string(&secured.ca).unwrap();
    let connect = |relay| Http::connect_tls(relay, &ca, Some(&identity)).unwrap();
    let encrypted = capture(address, |relay| exchange(connect(relay)));
    assert_eq!(encrypted.map(shows_user), [false; 2]);
    assert_message(&secured.cluster.node(1).gateway().get(PATH), 403, "https");

    let mut anonymous = secured.gateway(1, None);
    assert_message(&anonymous.json("PUT", PATH, &body), 401, "");
    assert_message(&anonymous.get(PATH), 401, "");
    secured.exec("ACL SETUSER default reset on nopass %R~registry:* +@all -@admin");
    anonymous.get("/hyperty/user/ana-of-example").assert_status(200);
    for (method, path) in [("PUT", PATH), ("DELETE", PATH), ("GET", "/registry/updated")] {
        let response = anonymous.json(method, path, &body);
        assert_message(&response, 401, "log in");
        assert!(response.header("www-authenticate").is_some());
    }

    // A user who may make only some of the writes makes none.
    secured.exec("ACL SETUSER runtime -hsetex");
    let response = secured.gateway(1, Some(&identity)).json("PUT", &format!("{PATH}2"), &body);
    assert_message(&response, 403, "HSETEX");
    secured.exec("ACL SETUSER runtime +hsetex -time");
    let response = secured.gateway(1, Some(&identity)).json("PUT", &format!("{PATH}2"), &body);
    assert_message(&response, 403, "'time' command");
    anonymous.get("/hyperty/url/a2").assert_status(404);
}

#[test]
fn an_element_of_a_foreign_page_does_not_take_the_changes() {
    let cluster = registry(1).start();
    let mut http = cluster.node(1).gateway();
    http.json("PUT", PATH, &hyperty(json!({}))).assert_status(200);
    let browser = [("User-Agent", "Mozilla/5.0"), ("Accept-Language", "en")];
    for headers in [&[("Sec-Fetch-Site", "cross-site")][..], &browser] {
        assert_message(&http.request("GET", "/registry/updated", headers, b""), 400, "fetch()");
    }
    http.get("/registry/updated").assert_status(200);
}

/// What passes in each direction between `client` and `target`, through a relay.
fn capture(target: SocketAddr, client: impl FnOnce(SocketAddr) + Send) -> [Vec<u8>; 2] {
    let listener = TcpListener::bind((target.ip(), 0)).expect("a port is free");
    let relay = listener.local_addr().expect("it is bound");
    let copy = |mut from: &TcpStream, mut to: &TcpStream| {
        let (mut record, mut buffer) = (Vec::new(), [0; 4096]);
        while let Ok(length @ 1..) = from.read(&mut buffer) {
            record.extend_from_slice(&buffer[..length]);
            _ = to.write_all(&buffer[..length]);
        }
        _ = to.shutdown(Shutdown::Both);
        record
    };
    thread::scope(|scope| {
        scope.spawn(move || client(relay));
        let (near, _) = listener.accept().expect("the client connects");
        let far = TcpStream::connect(target).expect("the gateway listens");
        thread::scope(|scope| {
            let replies = scope.spawn(|| copy(&far, &near));
            [copy(&near, &far), replies.join().expect("the copy ends")]
        })
    })
}
