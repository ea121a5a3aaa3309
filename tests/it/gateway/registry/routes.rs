//! Every route with each of its statuses, through each of three nodes (D1).

use serde_json::{Value as Json, json};
use warlock_tests::{Http, Response, eventually};

use super::{assert_message, data_object, encoded, hyperty, ids, registry};

const USER: &str = "/hyperty/user/user%3A%2F%2Fexample.org%2Fana+work@mail.org";
const MAIL: &str = "/hyperty/email/ana+work@mail.org";

/// Sends each request to the next node.
struct Rotation(Vec<Http>);

impl Rotation {
    fn next(&mut self) -> &mut Http {
        self.0.rotate_left(1);
        &mut self.0[0]
    }

    fn get(&mut self, path: &str) -> Response {
        self.next().get(path)
    }

    fn put(&mut self, path: &str, body: &Json) -> Response {
        self.next().json("PUT", path, body)
    }

    fn delete(&mut self, path: &str) -> Response {
        self.next().request("DELETE", path, &[], b"")
    }

    #[track_caller]
    fn finds(&mut self, path: &str, status: u16, expected: &[&str]) {
        assert_eq!(ids(self.get(path).assert_status(status)), expected, "{path}");
    }

    #[track_caller]
    fn misses(&mut self, path: &str) {
        assert_message(&self.get(path), 404, "Not Found");
    }
}

#[test]
fn every_route_gives_each_of_its_statuses_through_any_node() {
    let mut cluster = registry(3).start();
    for first in 0..3 {
        let mut nodes = Rotation(cluster.nodes.iter().map(|node| node.gateway()).collect());
        nodes.0.rotate_left(first);
        register(&mut nodes);
        look_up(&mut nodes, 200);
        change(&mut nodes);
        look_up(&mut nodes, 408);
        delete(&mut nodes);
        data_objects(&mut nodes);
        cluster.node(1).connect().ok(&["FLUSHALL"]);
    }
    let mut http = cluster.node(1).gateway();
    let paths = http.get("/openapi.json").json()["paths"].clone();
    assert!(paths["/hyperty/user/{user}/{id}"]["put"].is_object() && paths["/live"].is_object());

    cluster.node_mut(3).kill();
    eventually("the node counts as down", || {
        let live = http.get("/live").json();
        let counts = [&live["Database cluster size"], &live["Database up nodes"]];
        if counts == ["3", "2"] { Ok(()) } else { Err(live.to_string()) }
    });
    cluster.node_mut(2).kill();
    eventually("the registry is down", || {
        let response = http.get("/live");
        if response.status == 200 { Err(response.text()) } else { Ok(response) }
    });
    assert_message(&http.get(USER), 503, "");
}

fn register(nodes: &mut Rotation) {
    nodes.misses(USER);
    nodes.finds("/registry/updated", 200, &[]);
    let a = hyperty(json!({"guid": "g", "expires": 99_999, "p2pHandler": "p"}));
    assert_message(&nodes.put(&format!("{USER}/a"), &a), 200, "Hyperty created");
    let b = hyperty(json!({"guid": "g", "resources": ["video", "chat"], "dataSchemes": ["x"]}));
    nodes.put(&format!("{USER}/b"), &b).assert_status(200);
    assert_message(&nodes.put("/hyperty/user/bob/a", &a), 404, "Not Found");
    for name in ["resources", "dataSchemes", "descriptor", "expires", "status", "runtime"] {
        let mut partial = a.clone();
        partial.as_object_mut().expect("an object").remove(name);
        assert_message(&nodes.put(&format!("{USER}/c"), &partial), 400, name);
    }
    let found = nodes.get("/hyperty/url/a").json();
    let added = json!({
        "guid": "g", "p2pHandler": "p", "hypertyID": "a",
        "userID": "user://example.org/ana+work@mail.org",
        "startingTime": found["lastModified"], "lastModified": found["startingTime"],
    });
    assert_eq!(found, hyperty(added));
    assert_eq!(nodes.get(USER).json()["a"], found);
    assert_eq!(nodes.get("/live").assert_status(200).json()["Hyperties_stored"], "2");
    nodes.finds("/registry/updated", 200, &[]);
}

fn look_up(nodes: &mut Rotation, status: u16) {
    for path in [USER, MAIL, "/hyperty/guid/g"] {
        nodes.finds(path, status, &["a", "b"]);
        nodes.misses(&format!("{path}x"));
    }
    for path in [format!("{USER}/hy"), format!("{USER}/hyperty"), format!("{MAIL}/hyperty")] {
        nodes.finds(&format!("{path}?resources=chat"), status, &["a", "b"]);
        nodes.finds(&format!("{path}?resources=voice,chat&dataSchemes=comm"), status, &["a"]);
        nodes.finds(&format!("{path}?dataSchemes=x&other=1"), status, &["b"]);
        for query in ["", "?other=1", "?resources=voice%2Cvideo", "?resources=comm"] {
            nodes.misses(&format!("{path}{query}"));
        }
    }
    for path in ["/hyperty/url/a".to_owned(), format!("{USER}/a")] {
        assert_eq!(nodes.get(&path).assert_status(status).json()["hypertyID"], "a");
        nodes.misses(&format!("{path}x"));
    }
    for path in ["/hyperty/user/bob/a", "/hyperty/nothing", &format!("{MAIL}/a?resources=chat")] {
        nodes.misses(path);
    }
}

fn change(nodes: &mut Rotation) {
    for changed in ["true", "false"] {
        let answer = nodes.put("/hyperty/url/a", &json!({})).assert_status(200).json();
        assert_eq!(answer, json!({"message": "Keep alive", "statusChanged": changed}));
    }
    let answer = nodes.put("/hyperty/url/a", &json!({"descriptor": "e"})).json();
    assert_eq!(answer, json!({"message": "Hyperty updated", "statusChanged": "false"}));
    let a = nodes.get("/hyperty/url/a").json();
    assert_eq!([&a["status"], &a["descriptor"], &a["runtime"]], ["live", "e", "r"]);
    assert_message(&nodes.put("/hyperty/url/c", &json!({})), 404, "Not Found");
    assert_message(&nodes.put("/hyperty/url/c", &json!({"expires": 1})), 404, "Not Found");

    nodes.next().request("HEAD", "/registry/updated", &[], b"").assert_status(405);
    assert_eq!(nodes.get("/registry/updated").json(), json!({"a": a}));
    nodes.put("/hyperty/url/a", &json!({})).assert_status(200);
    nodes.finds("/registry/updated", 200, &[]);

    let answer = nodes.put("/hyperty/url/a", &json!({"status": "disconnected"})).json();
    assert_eq!(answer["statusChanged"], "true");
    nodes.finds(USER, 200, &["a", "b"]);
    nodes.put("/hyperty/url/b", &json!({"expires": 0})).assert_status(200);
    nodes.finds("/registry/updated", 200, &["a", "b"]);
}

fn delete(nodes: &mut Rotation) {
    assert_message(&nodes.delete("/hyperty/user/bob/a"), 404, "Not Found");
    nodes.put("/hyperty/url/a", &json!({})).assert_status(200);
    for id in ["a", "b"] {
        assert_message(&nodes.delete(&format!("{USER}/{id}")), 200, "Hyperty deleted");
        assert_message(&nodes.delete(&format!("{USER}/{id}")), 404, "Not Found");
    }
    for path in [USER, MAIL, "/hyperty/guid/g", "/hyperty/url/a"] {
        nodes.misses(path);
    }
    let gone = json!({"a": {"hypertyID": "a", "status": "disconnected"}});
    assert_eq!(nodes.get("/registry/updated").json(), gone);
    assert_eq!(nodes.get("/live").json()["Hyperties_stored"], "0");
}

fn data_objects(nodes: &mut Rotation) {
    let (url, other) = ("comm://example.org/1", "url");
    let (at, objects) = (encoded(url), "/hyperty/dataobject");
    let created = nodes.put(&format!("{objects}/{at}"), &data_object(json!({"url": "forged"})));
    assert_message(&created, 200, "Data object created");
    let second = data_object(json!({"resources": ["video"], "status": "disconnected"}));
    nodes.put(&format!("{objects}/{other}"), &second).assert_status(200);
    assert_message(&nodes.put(&format!("{objects}/x"), &hyperty(json!({}))), 400, "reporter");
    assert_eq!(nodes.get(&format!("{objects}/url/{at}")).assert_status(200).json()["url"], url);
    nodes.get(&format!("{objects}/url/{other}")).assert_status(200);
    for path in ["name/n", "reporter/h"] {
        nodes.finds(&format!("{objects}/{path}"), 200, &[url, other]);
    }
    for path in ["name/n".to_owned(), "reporter/h".to_owned(), format!("url/{at}")] {
        nodes.finds(&format!("{objects}/{path}/do?resources=chat&dataSchemes=comm"), 200, &[url]);
        for rest in ["x", "/do", "/do?other=1", "/do?resources=fax", "/x?resources=chat"] {
            nodes.misses(&format!("{objects}/{path}{rest}"));
        }
    }
    nodes.misses(&format!("{objects}/user/n"));

    let path = format!("/dataobject/url/{at}");
    let answer = nodes.put(&path, &json!({})).assert_status(200).json();
    assert_eq!(answer, json!({"message": "Keep alive", "statusChanged": "true"}));
    let answer = nodes.put(&path, &json!({"name": "m", "reporter": "i"})).json();
    assert_eq!(answer["message"], "data object updated");
    for (path, id) in [("name/m", url), ("reporter/i", url), ("name/n", other)] {
        nodes.finds(&format!("{objects}/{path}"), 200, &[id]);
    }
    nodes.finds(&format!("{objects}/reporter/h"), 200, &[other]);
    assert_message(&nodes.put("/dataobject/url/x", &json!({})), 404, "Not Found");
    assert_eq!(nodes.get("/registry/updated").json()[url]["status"], "live");
}
