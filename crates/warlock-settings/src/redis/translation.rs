//! Writes the settings that match a redis.conf, and names what has no counterpart.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::net::Ipv4Addr;
use std::path::Path;

use super::conf::{self, Directive, Includes};
use super::directives::{CLIENT_CERTIFICATES, Meaning, NO_SENTINEL, meaning, takes_several_words};
use super::other_ports;
use super::protections::{self, UNDECIDED, UNKNOWN};
use crate::check;
use crate::given::Given;
use crate::keys::{Key, Kind, key_of, keys};
use crate::password::Password;
use crate::problem::{Place, Problem, Problems};
use crate::value::{Value, Values};

/// The width of the comments.
const WIDTH: usize = 80;

const DEFAULT_PORT: u16 = 6379;

const PASSWORD: &str = "security.password";
const USERS_FILE: &str = "security.users_file";

/// The rules of `default` in a new Redis, as `CONFIG REWRITE` writes them.
const ALL_RIGHTS: [&[&str]; 4] =
    [&["on"], &["~*", "allkeys"], &["&*", "allchannels"], &["+@all", "allcommands"]];

/// What `check-config` makes of a redis.conf.
#[derive(Debug, PartialEq, Eq)]
pub struct Translation {
    /// A settings file. Its comments name everything that has no counterpart. If that is a
    /// protection, no node starts with the file as it is.
    pub toml: String,
    /// What the operator must see to, one line each.
    pub differences: Vec<String>,
}

/// What to do with a redis.conf that was given as the settings of a node.
#[must_use]
pub fn advice(path: &Path, text: &str) -> String {
    let is_sentinel = |line: &str| {
        line.split_whitespace().next().is_some_and(|it| it.eq_ignore_ascii_case("sentinel"))
    };
    if text.lines().any(is_sentinel) {
        return format!("this is a file of Redis Sentinel. {NO_SENTINEL}");
    }
    format!(
        "this is a file of Redis. Convert it with `warlockd check-config {} > warlock.toml`, and \
         run `warlockd --config warlock.toml`",
        path.display()
    )
}

/// Translates the redis.conf at `path`, which has this `text`.
///
/// # Errors
/// [`Problems`] if it is malformed, is that of a Sentinel, or has values that no node takes.
pub fn translate(path: &Path, text: &str, includes: Includes) -> Result<Translation, Problems> {
    let directives = conf::read(path, text, includes).map_err(|it| Problems(vec![it]))?;
    if let Some(first) = directives.iter().find(|it| it.name == "sentinel") {
        let problem =
            Problem::new(first.place.clone(), "sentinel".into(), advice(path, "sentinel"));
        return Err(Problems(vec![problem]));
    }
    let mut draft = Draft::default();
    directives.iter().for_each(|directive| draft.add(directive));
    draft.listen(&directives);
    draft.users(path, &directives);
    draft.complete();
    draft.client_certificates(&directives);
    let values = draft.checked()?;
    let mut lost = protections::lost(&directives);
    lost.extend(draft.revived_password(&directives));
    let is_lost = |text: &String| lost.iter().any(|it| text.starts_with(&heading(it)));
    draft.differences.retain(|it| !is_lost(it));
    for names in draft.ignored.values_mut() {
        names.retain(|name| lost.iter().all(|it| it.subject != *name));
    }
    draft.ignored.retain(|_, names| !names.is_empty());
    let toml = draft.written(path, &values) + &undecided(&lost);
    let differences = draft.differences.into_iter().chain(lost.iter().map(Problem::to_string));
    Ok(Translation { toml, differences: differences.collect() })
}

/// The location and the subject with which the text of a problem starts.
fn heading(problem: &Problem) -> String {
    Problem { complaint: String::new(), ..problem.clone() }.to_string()
}

/// The section that keeps a node from starting without these protections.
fn undecided(lost: &[Problem]) -> String {
    const HEAD: &str = "PROTECTIONS THAT ARE LOST. The node does not start until you have deleted \
                        each of these lines. Replace its protection, or accept the loss.";
    let lines = (1..).zip(lost).map(|(number, it)| (number, quoted(&it.to_string())));
    let lines = Vec::from_iter(lines.map(|(number, text)| format!("{number} = {text}\n")));
    match lost {
        [] => String::new(),
        _ => format!("\n{}[{UNDECIDED}]\n{}", comment(HEAD), lines.concat()),
    }
}

/// A value for a setting, where it comes from, and a comment for the reader.
struct Entry {
    value: String,
    place: Place,
    comment: String,
}

#[derive(Default)]
struct Draft {
    /// By key. As in Redis, the last directive counts.
    entries: BTreeMap<&'static str, Entry>,
    differences: Vec<String>,
    /// The names of the directives without effect, by reason.
    ignored: BTreeMap<&'static str, Vec<String>>,
    problems: Vec<Problem>,
}

impl Draft {
    fn add(&mut self, directive: &Directive) {
        let (name, place, value) = (directive.shown_name(), &directive.place, directive.value());
        let problem = |complaint: &str| Problem::new(place.clone(), name.into(), complaint.into());
        let reason = match meaning(&directive.name, &value) {
            Some(Meaning::Setting(..))
                if directive.words.len() != 1 && !takes_several_words(name) =>
            {
                return self.problems.push(problem("takes one value: put it in quotes"));
            }
            Some(Meaning::Setting(..))
                if value.contains(char::REPLACEMENT_CHARACTER)
                    && directive.words.iter().all(|it| str::from_utf8(it).is_ok()) =>
            {
                return self.problems.push(problem("its value is not UTF-8: save the file so"));
            }
            Some(Meaning::Setting(PASSWORD, _)) => {
                let hashed = Password::parse(&directive.words[0]).map(Password::hashed);
                return self.set(
                    PASSWORD,
                    hashed.unwrap_or_default(),
                    place,
                    "requirepass, hashed",
                );
            }
            Some(Meaning::Setting(key, value)) => return self.set(key, value, place, name),
            Some(Meaning::Lowered(key, most)) => {
                let comment = format!("{name}, lowered to the maximum");
                self.set(key, most.to_string(), place, &comment);
                let complaint = format!("is lowered to {most}, the maximum of {key}");
                return self.differences.push(problem(&complaint).to_string());
            }
            Some(Meaning::Holds) => "Warlock does this anyway",
            Some(Meaning::Ignored(reason)) => reason,
            Some(Meaning::Refused(_)) if name == "user" => return,
            Some(Meaning::Refused(why)) => return self.differences.push(problem(why).to_string()),
            None => return self.differences.push(problem(UNKNOWN).to_string()),
        };
        let names = self.ignored.entry(reason).or_default();
        if names.iter().all(|it| it != name) {
            names.push(name.to_owned());
        }
    }

    fn set(&mut self, key: &'static str, value: String, place: &Place, comment: &str) {
        self.entries.insert(key, Entry { value, place: place.clone(), comment: comment.into() });
    }

    /// Combines `bind` and the ports.
    fn listen(&mut self, directives: &[Directive]) {
        let last = |name: &str| directives.iter().rfind(|it| it.name == name);
        let number = |name| last(name)?.value().parse::<u16>().ok().filter(|it| *it != 0);
        let is_off = last("port").is_some_and(|it| it.value() == "0");
        if let Some(port) = last("port").filter(|_| !is_off && number("port").is_none()) {
            let complaint = "must be a number from 0 to 65535".to_owned();
            self.problems.push(Problem::new(port.place.clone(), "port".into(), complaint));
        }
        let tls_port = number("tls-port").filter(|_| is_off);
        let port = number("port").or(tls_port).unwrap_or(DEFAULT_PORT);
        let bind = last("bind").and_then(|it| meaning("bind", &it.value()));
        let (hosts, comment) = match bind {
            _ if is_off && tls_port.is_none() => ("127.0.0.1".into(), "port 0: this machine only"),
            Some(Meaning::Setting(_, hosts)) => (hosts, "bind, port"),
            Some(_) | None => ("0.0.0.0 -[::]".to_owned(), "port; without bind, every interface"),
        };
        let addresses: Vec<_> = hosts.split_whitespace().map(|it| format!("{it}:{port}")).collect();
        let place = last("bind").or(last("port")).map_or(Place::Default, |it| it.place.clone());
        self.set("client.listen", addresses.join(", "), &place, comment);
        for (key, other) in other_ports(port) {
            self.set(key, format!("127.0.0.1:{other}"), &Place::Default, "");
        }
    }

    /// Carries the `user` directives over. Their rules hold passwords, so they are not printed: the
    /// settings name a file instead, without which the node does not start.
    fn users(&mut self, path: &Path, directives: &[Directive]) {
        let users: Vec<_> = directives.iter().filter(|it| it.name == "user").collect();
        let Some(first) = users.first() else { return };
        let current =
            self.entries.get(PASSWORD).and_then(|it| Password::parse(it.value.as_bytes()));
        match plain_default(first).filter(|_| users.len() == 1) {
            Some(None) => return,
            Some(Some(password)) if current.is_none_or(|it| it == password) => {
                return self.set(PASSWORD, password.hashed(), &first.place, "user default, hashed");
            }
            Some(Some(_)) | None => {}
        }
        let file = std::path::absolute(path).unwrap_or_default().with_extension("acl");
        let file = file.display().to_string();
        let remedy = format!("copy all lines that start with `user` into {file:?}");
        let problem = Problem::new(first.place.clone(), "user".into(), remedy);
        self.differences.push(problem.to_string());
        if self.entries.get(USERS_FILE).is_none_or(|it| it.value.is_empty()) {
            self.set(USERS_FILE, file, &first.place, "user: make this file first");
        }
    }

    /// Redis ignores `requirepass` where its users define `default`. A node accepts both passwords.
    fn revived_password(&self, directives: &[Directive]) -> Option<Problem> {
        const COMPLAINT: &str = "Redis ignores it if the users define default, and a node accepts \
                                 both passwords. Delete security.password unless clients use it";
        let given = |key| self.entries.get(key).filter(|it| !it.value.is_empty());
        let may_define_default = |it: &Directive| {
            it.name == "aclfile"
                || (it.name == "user" && it.words.first().is_some_and(|name| name == b"default"))
        };
        given(USERS_FILE).filter(|_| directives.iter().any(may_define_default))?;
        let place = given(PASSWORD)?.place.clone();
        Some(Problem::new(place, "requirepass".into(), COMPLAINT.into()))
    }

    /// Redis demands a certificate of each TLS client unless it is told otherwise. A server that
    /// has no other guard must not become open.
    fn client_certificates(&mut self, directives: &[Directive]) {
        let last = |name: &str| directives.iter().rfind(|it| it.name == name);
        let Some(port) = last("tls-port").filter(|it| it.value() != "0") else { return };
        let is_demand = |it: &Directive| meaning(&it.name, &it.value()) != Some(Meaning::Holds);
        if !last("tls-auth-clients").is_none_or(is_demand) {
            return;
        }
        if last("tls-auth-clients").is_none() {
            let complaint = format!("is yes, as Redis has it by default: {CLIENT_CERTIFICATES}");
            let problem = Problem::new(port.place.clone(), "tls-auth-clients".into(), complaint);
            self.differences.push(problem.to_string());
        }
        if last("port").is_some_and(|it| it.value() == "0") {
            let comment = "tls-auth-clients: other machines must log in";
            self.set("security.protected", "on".into(), &port.place, comment);
        }
    }

    /// Adds what Redis does by default, and what a node needs besides.
    fn complete(&mut self) {
        self.set("node_id", "1".into(), &Place::Default, "");
        self.set("cluster.start", "bootstrap".into(), &Place::Default, "a cluster of one node");
        let Some(dir) = self.entries.get_mut("data_dir") else { return };
        dir.comment = "dir; `warlock-admin import` loads its data".to_owned();
        // Redis opens its files from there.
        let dir = dir.value.clone();
        for (key, entry) in &mut self.entries {
            let is_file = key_of(key).is_some_and(|key| matches!(key.kind, Kind::File));
            if is_file && !entry.value.is_empty() {
                entry.value = Path::new(&dir).join(&entry.value).display().to_string();
            }
        }
    }

    fn checked(&mut self) -> Result<Values, Problems> {
        // The file may be that of another machine, whose names need not resolve here.
        let mut values = Values::standard(Some(|_| Ok(vec![Ipv4Addr::new(192, 0, 2, 1).into()])));
        let mut problems = std::mem::take(&mut self.problems);
        for (key, entry) in self.in_order() {
            let given = Given::Text(entry.value.clone());
            problems.extend(values.put(key, &given, entry.place.clone()));
        }
        if problems.is_empty() {
            problems = check::relations(&values, false);
        }
        if problems.is_empty() { Ok(values) } else { Err(Problems(problems)) }
    }

    fn in_order(&self) -> impl Iterator<Item = (&'static Key, &Entry)> {
        keys().iter().filter_map(|key| Some((key, self.entries.get(key.path)?)))
    }

    fn written(&self, path: &Path, values: &Values) -> String {
        let mut text = comment(&format!("The settings of Warlock that match {path:?}."));
        let mut section = "";
        for (key, Entry { value, comment, .. }) in self.in_order() {
            if key.section() != section {
                section = key.section();
                let _ = write!(text, "\n[{section}]\n");
            }
            let value = match values.value(key.path) {
                Value::Number(number) if number.to_string() == *value => value.clone(),
                Value::Text(word) if matches!(key.kind, Kind::Choice(_)) => quoted(word),
                Value::Number(_)
                | Value::Text(_)
                | Value::PerMille(_)
                | Value::Listen(_)
                | Value::Members(_) => quoted(value),
            };
            let mark = if comment.is_empty() { "" } else { "  # " };
            let _ = writeln!(text, "{} = {value}{mark}{comment}", key.name());
        }
        if !self.differences.is_empty() {
            text.push_str("\n# NO COUNTERPART. Warlock behaves differently here:\n");
            text.extend(self.differences.iter().map(|it| format!("#\n{}", comment(it))));
        }
        if !self.ignored.is_empty() {
            text.push_str("\n# No counterpart, and none is needed:\n");
        }
        for (reason, names) in &self.ignored {
            let _ = write!(text, "#\n{}", comment(&format!("{}: {reason}", names.join(", "))));
        }
        text
    }
}

/// The password of a `user` directive that gives `default` all rights and at most one password.
fn plain_default(directive: &Directive) -> Option<Option<Password>> {
    let (_, rules) = directive.words.split_first().filter(|(name, _)| *name == b"default")?;
    let is_any = |rule: &[u8], words: &[&str]| words.iter().any(|it| it.as_bytes() == rule);
    let has_all = ALL_RIGHTS.iter().all(|right| rules.iter().any(|rule| is_any(rule, right)));
    let is_usual = |rule: &&Vec<u8>| {
        is_any(rule, &["sanitize-payload", "alldbs"]) || is_any(rule, &ALL_RIGHTS.concat())
    };
    let others: Vec<&[u8]> = rules.iter().filter(|it| !is_usual(it)).map(Vec::as_slice).collect();
    match others[..] {
        _ if !has_all => None,
        [b"nopass"] => Some(None),
        [[b'#', digits @ ..]] => Password::from_hex(digits).map(Some),
        [[b'>', password @ ..]] => Password::parse(password).map(Some),
        _ => None,
    }
}

/// A TOML string.
fn quoted(text: &str) -> String {
    let escaped = text.chars().map(|it| match it {
        '"' | '\\' => format!("\\{it}"),
        _ if it.is_control() => format!("\\u{:04x}", u32::from(it)),
        _ => it.to_string(),
    });
    format!("\"{}\"", escaped.collect::<String>())
}

/// Lines of a TOML comment.
fn comment(text: &str) -> String {
    let mut lines: Vec<String> = Vec::new();
    for word in text.split(' ') {
        match lines.last_mut().filter(|line| line.len() + word.len() < WIDTH) {
            Some(line) => line.extend([" ", word]),
            None => lines.push(format!("# {word}")),
        }
    }
    lines.join("\n") + "\n"
}
