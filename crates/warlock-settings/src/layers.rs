//! Reads settings from file, environment and flags, and puts the layers on top of each other.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use toml::de::{DeTable, DeValue};

use super::address::Resolver;
use super::given::{Given, HIDDEN, bare, is_secret, without_login};
use super::home::Home;
use super::keys::{Key, Kind, Standard, key_of, keys};
use super::problem::{Place, Problem, Problems};
use super::redis::{self, Meaning, UNDECIDED, is_redis_conf, other_ports, setting_of};
use super::suggestions::suggested_setting;
use super::value::{self, Values};
use super::{Settings, check, text};

/// The variables of `warlock-admin`, which often shares an environment with a node.
/// `WARLOCK_PASSWORD` still gets a warning, because it may be meant to protect the node.
const ADMIN_VARIABLES: &[&str] = &["WARLOCK_ADDR", "WARLOCK_CREDENTIALS"];

/// Everything that was said about settings, before it is checked.
#[derive(Clone, Debug, Default)]
pub struct Layers {
    /// The file and its content.
    pub file: Option<(PathBuf, String)>,
    /// Environment variables. Those of settings have the prefix `WARLOCK_`.
    pub environment: Vec<(String, String)>,
    /// Values of flags, by key path or by the name that `redis-server` has for the flag.
    pub flags: Vec<(String, String)>,
    /// Without one, `localhost` is the only host name to listen on.
    pub resolver: Option<Resolver>,
}

impl Layers {
    /// Reads `path` and takes its content as the file.
    ///
    /// # Errors
    /// [`Problems`] if it cannot be read or is no text.
    pub fn read_file(&mut self, path: &Path) -> Result<(), Problems> {
        let unreadable = |why: String| {
            Problems(vec![Problem {
                place: None,
                subject: path.display().to_string(),
                complaint: format!("cannot read the settings file: {why}"),
            }])
        };
        let read = text::read(path).map_err(|error| unreadable(error.to_string()))?;
        let text = String::from_utf8_lossy(&read).into_owned();
        // Redis takes comments in any encoding.
        if text.as_bytes() != read && !is_redis_conf(&text) {
            return Err(unreadable("it is not UTF-8".into()));
        }
        self.file = Some((path.to_owned(), text));
        Ok(())
    }

    /// Makes a cluster of its own of a node for which nothing says to which one it belongs, with
    /// data where its user may write. `--port` moves its other ports too.
    pub fn stand_alone(&mut self) {
        let is_given = |path: &str| {
            let variable = key_of(path).map(Key::variable);
            self.flags.iter().any(|(flag, _)| flag == path || setting_of(flag) == Some(path))
                || self.environment.iter().any(|(name, _)| Some(name) == variable.as_ref())
        };
        if is_given("node_id") || is_given("cluster.initial_members") {
            return;
        }
        // Who joins gets another id if that is taken.
        let joins = is_given("cluster.join");
        let variable = |name| self.variable(name).map(PathBuf::from);
        let home = || Some(variable("HOME")?.join(".local/share"));
        let data = variable("XDG_DATA_HOME").or_else(home).map(|it| it.join("warlock"));
        let data = data.map(|path| ("data_dir", path.display().to_string()));
        let own = [("node_id", "1".to_owned()), ("cluster.start", "bootstrap".to_owned())];
        let is_own = |path: &str| !(is_given(path) || joins && path == "cluster.start");
        let port = self.flags.iter().find(|(flag, _)| flag == "port");
        let ports = port.and_then(|(_, port)| bare(port).parse().ok()).map(other_ports);
        let ports = ports.into_iter().flatten().map(|(path, port)| (path, port.to_string()));
        let own = own.into_iter().chain(data).chain(ports).filter(|(path, _)| is_own(path));
        let own: Vec<_> = own.map(|(path, value)| (path.to_owned(), value)).collect();
        self.flags.extend(own);
    }

    /// Checks everything and makes settings of it.
    pub fn settings(&self) -> Result<Settings, Problems> {
        self.settings_over(|_| false)
    }

    /// The same for a node of which the data directory may know its cluster, which
    /// `knows_its_cluster` says of a path: who belongs to that is not asked of the settings then.
    pub fn settings_over(
        &self,
        knows_its_cluster: impl FnOnce(&Path) -> bool,
    ) -> Result<Settings, Problems> {
        let mut reading = self.read();
        let is_member = knows_its_cluster(Path::new(reading.values.text("data_dir")));
        if !reading.unparsed {
            reading.required(is_member);
        }
        if reading.problems.is_empty() {
            reading.problems = check::relations(&reading.values, is_member);
        }
        if reading.problems.is_empty() {
            reading.warnings.extend(check::cautions(&reading.values));
            Ok(Settings::from_values(&reading.values, reading.warnings))
        } else {
            Err(Problems(reading.problems))
        }
    }

    /// The settings without the values that are invalid, and without any check of how they fit
    /// together. `None` if they name no node.
    #[must_use]
    pub fn usable_settings(&self) -> Option<Settings> {
        let Reading { values, warnings, .. } = self.read();
        values.has("node_id").then(|| Settings::from_values(&values, warnings))
    }

    /// Whether a flag or a variable gives the key with this path.
    #[must_use]
    pub fn overrides(&self, path: &'static str) -> bool {
        let values = self.read().values;
        values.has(path) && matches!(values.origin(path).1, Place::Flag(_) | Place::Environment(_))
    }

    /// The paths of the keys to which `other` gives another value.
    #[must_use]
    pub fn differences(&self, other: &Self) -> Vec<&'static str> {
        let (own, other) = (self.read().values, other.read().values);
        let value = |values: &Values, path| values.has(path).then(|| values.value(path).clone());
        let paths = keys().iter().map(|key| key.path);
        paths.filter(|path| value(&own, *path) != value(&other, *path)).collect()
    }

    /// Names the memory limits that do not fit into the `limit` in bytes that `source` sets.
    #[must_use]
    pub fn memory_excess(&self, limit: u64, source: &str) -> Option<String> {
        check::memory_excess(&self.read().values, limit, source)
    }

    fn read(&self) -> Reading {
        let mut reading = Reading::new(self.resolver);
        if let Some((path, text)) = &self.file {
            reading.file(path, text);
        }
        reading.environment(&self.environment);
        reading.flags(&self.flags);
        self.expand_home(&mut reading);
        reading
    }

    fn expand_home(&self, reading: &mut Reading) {
        let beside_file = self.file.as_ref().and_then(|(path, _)| path.parent());
        let places: Vec<&Path> = [Path::new("")].into_iter().chain(beside_file).collect();
        let home = Home { path: self.variable("HOME"), places: &places };
        reading.problems.extend(home.expand_all(&mut reading.values, &mut reading.warnings));
    }

    fn variable(&self, wanted: &str) -> Option<&str> {
        let found = self.environment.iter().find(|(name, _)| name == wanted);
        found.map(|(_, value)| value.as_str()).filter(|value| !value.is_empty())
    }
}

/// Layers put so far.
#[derive(Debug)]
struct Reading {
    values: Values,
    problems: Vec<Problem>,
    warnings: Vec<String>,
    /// The file is not TOML: what it holds is unknown, so nothing in it counts as missing.
    unparsed: bool,
    /// The keys of the file so far. TOML does not know that two spellings are one key.
    in_file: BTreeSet<&'static str>,
}

impl Reading {
    fn new(resolver: Option<Resolver>) -> Self {
        let (values, in_file) = (Values::standard(resolver), BTreeSet::new());
        Self { values, problems: Vec::new(), warnings: Vec::new(), unparsed: false, in_file }
    }

    fn file(&mut self, path: &Path, text: &str) {
        let file = File { path, text };
        match DeTable::parse(text) {
            Ok(table) => self.table(&file, "", table.get_ref()),
            Err(error) => {
                let offset = error.span().map_or(0, |span| span.start);
                let advice = is_redis_conf(text).then(|| redis::advice(path, text));
                let advice = advice.or_else(|| file.unquoted(offset));
                let complaint = advice.unwrap_or_else(|| error.message().replace('\n', ", "));
                let problem = Problem::new(file.place(offset), "not TOML".into(), complaint);
                self.problems.push(problem);
                self.unparsed = true;
            }
        }
    }

    fn table(&mut self, file: &File<'_>, section: &str, table: &DeTable<'_>) {
        for (name, value) in table {
            let path = join(section, &name.get_ref().to_ascii_lowercase().replace('-', "_"));
            let place = file.place(name.span().start);
            if let Some(key) = key_of(&path) {
                if !self.in_file.insert(key.path) {
                    let complaint = "is given twice, in two spellings".to_owned();
                    self.problems.push(Problem::new(place.clone(), path, complaint));
                }
                let given = Given::from_toml(value.get_ref());
                let place = wrong_member(key, value.get_ref()).map_or(place, |at| file.place(at));
                self.problems.extend(self.values.put(key, &given, place));
            } else if let (UNDECIDED, DeValue::Table(lines)) = (&*path, value.get_ref()) {
                self.problems.extend(lines.values().map(|line| {
                    let text = line.get_ref().as_str().unwrap_or_default();
                    let text = text.replace(char::is_control, " ");
                    let complaint = format!("{text}. Delete this line when you have decided");
                    let subject = "a protection of Redis is lost".to_owned();
                    Problem::new(file.place(line.span().start), subject, complaint)
                }));
            } else if is_section(&path) {
                if let DeValue::Table(inner) = value.get_ref() {
                    self.table(file, &path, inner);
                } else {
                    let given = Given::from_toml(value.get_ref());
                    let subject = format!("{path} = {}", given.shown(&path));
                    let complaint = format!("is a section: write [{path}] and its keys below");
                    self.problems.push(Problem::new(place, subject, complaint));
                }
            } else {
                self.problems.push(unknown(place, &path));
            }
        }
    }

    fn environment(&mut self, variables: &[(String, String)]) {
        let names: Vec<(String, &'static Key)> =
            keys().iter().map(|key| (key.variable(), key)).collect();
        for (variable, value) in variables {
            let capitals = variable.to_ascii_uppercase();
            if !capitals.starts_with("WARLOCK_") {
                continue;
            }
            let place = Place::Environment(variable.clone());
            let spelled = variable.replace(['-', '.'], "_");
            if let Some((_, key)) = names.iter().find(|(name, _)| *name == spelled) {
                self.problems.extend(self.values.put(key, &Given::Text(value.clone()), place));
                continue;
            }
            if is_service_variable(variable, value) || ADMIN_VARIABLES.contains(&variable.as_str())
            {
                continue;
            }
            // Other programs use the prefix too, so only a likely typo is refused.
            let hint = suggested_setting(&capitals, names.iter().map(|(name, _)| name.as_str()));
            if !hint.is_empty() && capitals == *variable {
                let complaint = format!("no setting has this variable{hint}");
                let name = if is_secret(hint.trim_end_matches(['"', '?'])) {
                    "password"
                } else {
                    variable
                };
                let subject = format!("value {}", Given::Text(value.clone()).shown(name));
                self.problems.push(Problem::new(place, subject, complaint));
                continue;
            }
            // The value may be a secret.
            self.warnings.push(format!("{place} is ignored: no setting has this variable{hint}"));
        }
    }

    fn flags(&mut self, flags: &[(String, String)]) {
        let mut taken = Vec::new();
        for (name, value) in flags {
            let Some((key, given)) = self.flag(name, value) else { continue };
            self.problems.extend(self.values.put(key, &given, Place::Flag(name.clone())));
            taken.push((name, key, given));
        }
        for (position, (name, key, given)) in taken.iter().enumerate() {
            // Among Warlock's own flags, --bootstrap and --join override cluster.start.
            let is_foreign = |other: &str| name.as_str() != key.path || other != key.path;
            let mut later = taken[position + 1..].iter();
            let other = later.rfind(|it| it.1.path == key.path && is_foreign(it.0));
            if let Some((other, ..)) = other.filter(|_| self.values.would_change(key, given)) {
                let subject = format!("{} = {}", key.path, given.shown(key.path));
                let complaint = format!("--{other} gives another value: leave one of them out");
                self.problems.push(Problem::new(Place::Flag((*name).clone()), subject, complaint));
            }
        }
    }

    /// The setting that a flag gives, if it gives one.
    fn flag(&mut self, name: &str, value: &str) -> Option<(&'static Key, Given)> {
        let place = Place::Flag(name.to_owned());
        if let Some(key) = key_of(name) {
            return Some((key, Given::Text(value.to_owned())));
        }
        match redis::meaning(name, value) {
            Some(Meaning::Setting(path, value)) => {
                return Some((key_of(path)?, Given::Text(value)));
            }
            Some(Meaning::Lowered(path, most)) => {
                self.warnings.push(format!("{place} is lowered to {most}, the maximum of {path}"));
                return Some((key_of(path)?, Given::Text(most.to_string())));
            }
            Some(Meaning::Holds) => {}
            Some(Meaning::Ignored(why)) => {
                self.warnings.push(format!("{place} has no effect: {why}"));
            }
            Some(Meaning::Refused(why)) => {
                self.problems.push(Problem::new(place, "refused".to_owned(), why.to_owned()));
            }
            None => self.problems.push(unknown(place, name)),
        }
        None
    }

    /// Reports the required keys that are missing, unless a given value was already refused.
    fn required(&mut self, is_member: bool) {
        for key in keys() {
            let Standard::Required(example) = key.standard else {
                continue;
            };
            let start = format!("{} = ", key.path);
            let is_unclear = self.problems.iter().any(|it| it.subject.starts_with("cluster.start"));
            let needs_members = self.values.starts_from_members() && !is_member && !is_unclear;
            if key.path == "cluster.initial_members" && !needs_members {
                continue;
            }
            if self.values.has(key.path)
                || self.problems.iter().any(|problem| problem.subject.starts_with(&start))
            {
                continue;
            }
            let instead = match key.path {
                "cluster.initial_members" => {
                    " To start alone or to join a cluster, use --bootstrap or --join."
                }
                _ => "",
            };
            let example = example.lines().next().unwrap_or(example);
            self.problems.push(Problem {
                place: None,
                subject: key.path.to_owned(),
                complaint: format!(
                    "missing: give it in the file (like {example}), as --{} or as {}. {}{instead}",
                    key.flag(),
                    key.variable(),
                    key.comment
                ),
            });
        }
    }
}

/// A file while it is read.
struct File<'a> {
    path: &'a Path,
    text: &'a str,
}

impl File<'_> {
    fn place(&self, offset: usize) -> Place {
        let before = self.text.as_bytes().iter().take(offset);
        let line = 1 + before.filter(|byte| **byte == b'\n').count();
        Place::File(self.path.to_owned(), line)
    }

    /// The way out if the line at `offset` gives a text without quotes or a number with a unit,
    /// which TOML's parser takes for a number or a date that is wrong.
    fn unquoted(&self, offset: usize) -> Option<String> {
        let start = self.text.get(..offset)?.rfind('\n').map_or(0, |end| end + 1);
        let (name, value) = self.text[start..].lines().next()?.split_once('=')?;
        let value = value.split('#').next().unwrap_or(value).trim();
        let is_text = !value.is_empty() && !value.contains(['"', '\'', '[', ']', '{', '}']);
        if !is_text || DeValue::parse(value).is_ok() {
            return None;
        }
        let value = if is_secret(name.trim()) { HIDDEN.to_owned() } else { without_login(value) };
        Some(format!("put the text in quotes: {} = {value:?}", name.trim()))
    }
}

/// Where the member stands that makes a list of members wrong, if one of them does.
fn wrong_member(key: &Key, value: &DeValue<'_>) -> Option<usize> {
    let (Kind::Members, DeValue::Table(members)) = (key.kind, value) else { return None };
    let mut pairs = Vec::new();
    let (name, _) = members.iter().find(|(name, address)| {
        pairs.push((name.get_ref().to_string(), Given::from_toml(address.get_ref())));
        value::members(&Given::Table(pairs.clone())).is_err()
    })?;
    Some(name.span().start)
}

/// Whether Kubernetes or a Docker link sets this variable for a service whose name starts with
/// `warlock`. `WARLOCK_CLIENT_PORT=tcp://10.0.0.1:6379` is one, `WARLOCK_CLIENT_PORT=6379` is not.
fn is_service_variable(name: &str, value: &str) -> bool {
    let is_url = ["tcp://", "udp://", "sctp://"].iter().any(|scheme| value.starts_with(scheme));
    let is_number = |word: &str| word.parse::<u16>().is_ok();
    let words: Vec<&str> = name.split('_').collect();
    match words[..] {
        [.., "SERVICE", "HOST"] => true,
        [.., "PORT"] if is_url => true,
        [.., "PORT", port, "TCP" | "UDP" | "SCTP"]
        | [.., "PORT", port, "TCP" | "UDP" | "SCTP", "PROTO" | "PORT" | "ADDR"] => is_number(port),
        _ => words.windows(2).any(|pair| pair == ["SERVICE", "PORT"]),
    }
}

fn join(section: &str, name: &str) -> String {
    if section.is_empty() { name.to_owned() } else { format!("{section}.{name}") }
}

fn is_section(path: &str) -> bool {
    !path.is_empty() && keys().iter().any(|key| key.section() == path)
}

fn unknown(place: Place, path: &str) -> Problem {
    let name = path.rsplit_once('.').map_or(path, |(_, name)| name);
    let sections = keys().iter().map(Key::section).filter(|section| !section.is_empty());
    let mut hint = suggested_setting(path, keys().iter().map(|key| key.path).chain(sections));
    if hint.is_empty() {
        let elsewhere: Vec<&str> =
            keys().iter().filter(|key| key.name() == name).map(|key| key.path).collect();
        if !elsewhere.is_empty() {
            hint = format!("; did you mean {}?", elsewhere.join(" or "));
        }
    }
    let complaint = format!("there is no such setting{hint}");
    // A quoted key of TOML may hold anything, or nothing: the message must stay one clear line.
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    let subject = match path {
        "" => format!("{path:?}"),
        plain if plain.bytes().all(is_plain) => plain.to_owned(),
        odd => format!("{odd:?}"),
    };
    Problem::new(place, subject, complaint)
}
