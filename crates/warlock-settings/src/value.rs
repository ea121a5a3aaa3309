//! Single values: what a given value means for a key of some kind.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;

use rustls::pki_types::ServerName;
use toml::de::DeValue;
use warlock_paxos::NodeId;

use super::address::{self, Listen, Resolver, Service};
use super::given::Given;
use super::keys::{Key, Kind, Standard, keys};
use super::problem::{Place, Problem, suggestion};
use super::{number, sites};

/// The most members of a cluster.
pub(crate) const MEMBERS_MAX: usize = 7;

/// The most entries of a list of names, such as `tls.names`.
pub(crate) const HOSTS_MAX: usize = 64;

/// Words that Redis and other programs have for one of a choice.
const SYNONYMS: &[(&str, &str)] = &[
    ("always", "fsync"),
    ("automatic", "auto"),
    ("err", "error"),
    ("notice", "info"),
    ("nothing", "error"),
    ("plain", "text"),
    ("primary", "master"),
    ("valkey", "redis"),
    ("verbose", "debug"),
    ("warning", "warn"),
];

/// A value that its kind allows.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Value {
    Text(String),
    Number(u64),
    PerMille(u64),
    /// Empty only for an API that is off.
    Listen(Vec<Listen>),
    Members(BTreeMap<NodeId, String>),
}

impl Kind {
    /// Takes the value, or says what is allowed. `below` is the address that it replaces.
    fn take(
        self,
        given: &Given,
        below: &[Listen],
        resolver: Option<Resolver>,
    ) -> Result<Value, String> {
        let text = || given.text().filter(|text| !text.contains('\0')).map(str::to_owned);
        let word = || given.word().ok_or("must be text in quotes");
        match self {
            Self::Number(min, max) => number::count(given, min, max).map(Value::Number),
            Self::Size(min, max) => number::size(given, min, max).map(Value::Number),
            Self::Time(min, max, unit) => number::time(given, min, max, unit).map(Value::Number),
            Self::Ratio(limit) => number::per_mille(given, limit).map(Value::PerMille),
            Self::Name => given
                .word()
                .filter(|name| is_name(name))
                .map(|name| Value::Text(name.to_owned()))
                .ok_or_else(|| "must be 1 to 64 letters, digits, '.', '_' or '-'".to_owned()),
            Self::Path => text()
                .filter(|path| !path.is_empty())
                .map(Value::Text)
                .ok_or_else(|| "must be a path in quotes".to_owned()),
            Self::File | Self::Text | Self::Password => {
                text().map(Value::Text).ok_or_else(|| "must be text in quotes".to_owned())
            }
            Self::Mode => mode(given),
            Self::Hosts => list(given, host),
            Self::Sites => list(given, sites::host),
            Self::Origins => list(given, sites::origin),
            Self::Switch => switch(&given.word().unwrap_or_default().to_lowercase())
                .map(|is_on| Value::Text(is_on.to_string()))
                .ok_or_else(|| "must be true or false".to_owned()),
            Self::Listen(service @ (Service::Gateway | Service::Etcd)) => {
                sites::listen(given, service, below, resolver).map(Value::Listen)
            }
            Self::Listen(service) => {
                address::listen(given, service, below, resolver).map(Value::Listen)
            }
            Self::Advertise(_) | Self::Server if word()?.is_empty() => {
                Ok(Value::Text(String::new()))
            }
            Self::Advertise(service) => address::remote(word()?, service).map(Value::Text),
            Self::Server => address::server(word()?).map(Value::Text),
            Self::Choice(words) => choice(given, words),
            Self::Preset(name) => preset(name, word()?).map(Value::Text),
            Self::Members => members(given),
        }
    }
}

/// What a word in lower case means for a switch.
pub(crate) fn switch(word: &str) -> Option<bool> {
    match word {
        "on" | "yes" | "y" | "true" | "1" | "enable" | "enabled" => Some(true),
        "off" | "no" | "n" | "false" | "0" | "disable" | "disabled" => Some(false),
        _ => None,
    }
}

/// The value of a replicated setting as `CONFIG GET` shows it, or nothing.
fn preset(name: &str, word: &str) -> Result<String, String> {
    if word.is_empty() {
        return Ok(String::new());
    }
    let mut settings = warlock_store::Settings::default();
    let outcome = settings.set(name, word.replace('_', "-").as_bytes());
    outcome.map(|()| settings.get(name)).map_err(|why| format!("is no {name}: {why}"))
}

fn is_name(name: &str) -> bool {
    let allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    (1..=64).contains(&name.len()) && name.bytes().all(allowed)
}

/// Reads the digits as `chmod` does, even those of a TOML integer. The value is always a text.
fn mode(given: &Given) -> Result<Value, String> {
    given
        .word()
        .and_then(|digits| u32::from_str_radix(digits.trim_start_matches("0o"), 8).ok())
        .filter(|mode| *mode <= 0o777)
        // In redis.conf, 0 asks for the default.
        .map(|mode| Value::Text(format!("{:03o}", if mode == 0 { 0o700 } else { mode })))
        .ok_or_else(|| "must be permissions in octal, like \"700\" or \"770\"".to_owned())
}

/// Takes an array, or a text with commas. The value is always the text.
fn list(given: &Given, take: fn(&str) -> Result<String, String>) -> Result<Value, String> {
    let words = given.words().filter(|_| is_quoted(given));
    let words = words.ok_or("must be names in quotes")?.into_iter().filter(|it| !it.is_empty());
    let names: Vec<String> = words.map(take).collect::<Result<_, _>>()?;
    if names.len() > HOSTS_MAX {
        return Err(format!("must have at most {HOSTS_MAX} names"));
    }
    Ok(Value::Text(names.join(",")))
}

/// A name in a certificate.
fn host(host: &str) -> Result<String, String> {
    match ServerName::try_from(host.strip_prefix("*.").unwrap_or(host)) {
        Ok(_) => Ok(host.to_owned()),
        Err(_) => Err(format!("{host:?} must be a host name or IP address, without a port")),
    }
}

fn is_quoted(given: &Given) -> bool {
    if let Given::List(items) = given {
        items.iter().all(is_quoted)
    } else {
        given.text().is_some()
    }
}

fn choice(given: &Given, words: &'static [&'static str]) -> Result<Value, String> {
    let text = given.word().unwrap_or_default().to_lowercase();
    let synonym = SYNONYMS.iter().find(|(other, _)| *other == text).map(|(_, word)| *word);
    let as_switch = switch(&text).map(|is_on| if is_on { "on" } else { "off" });
    if let Some(word) =
        [Some(&*text), synonym, as_switch].into_iter().flatten().find(|it| words.contains(it))
    {
        return Ok(Value::Text(word.to_owned()));
    }
    let hint = suggestion(&text, words.iter().copied());
    Err(format!("must be one of \"{}\"{hint}", words.join("\", \"")))
}

pub(crate) fn members(given: &Given) -> Result<Value, String> {
    let pairs = match given {
        Given::Table(pairs) => pairs.clone(),
        Given::Text(_) | Given::List(_) if is_quoted(given) => {
            let list = given.words().unwrap_or_default().join(" ");
            let list = list.replace(" =", "=").replace("= ", "=");
            let pairs = list.split_whitespace().map(|it| it.split_once('=').unwrap_or((it, "")));
            pairs.map(|(id, address)| (id.to_owned(), Given::Text(address.to_owned()))).collect()
        }
        Given::Text(_) | Given::List(_) | Given::Integer(..) | Given::Literal(_) | Given::Date => {
            return Err("must be a table of node ids and addresses, like 1 = \"host:7379\"".into());
        }
    };
    let mut members = BTreeMap::new();
    for (id, address) in &pairs {
        let number = id.strip_prefix('n').unwrap_or(id).parse().ok();
        let node = number.filter(|number: &u16| *number != 0).ok_or_else(|| {
            let id = Given::Text(id.clone()).shown("");
            format!("member {id} is not a node id: must be a whole number from 1 to 65535")
        })?;
        let address = address::remote(address.word().unwrap_or_default(), Service::Peers)
            .map_err(|why| format!("member {node} has the address {}: {why}", address.shown("")))?;
        if let Some((other, _)) = members.iter().find(|(_, known)| **known == address) {
            return Err(format!(
                "{other} and n{node} have the same address {address:?}: each needs its own"
            ));
        }
        if members.insert(NodeId::new(node), address).is_some() {
            return Err(format!("member {node} is listed twice"));
        }
    }
    if members.is_empty() || members.len() > MEMBERS_MAX {
        return Err(format!("has {} members: must be 1 to {MEMBERS_MAX}", members.len()));
    }
    Ok(Value::Members(members))
}

/// Values by key, with the place each comes from.
#[derive(Debug)]
pub(crate) struct Values {
    by_key: BTreeMap<&'static str, (Value, Given, Place)>,
    resolver: Option<Resolver>,
}

impl Values {
    /// The defaults.
    pub(crate) fn standard(resolver: Option<Resolver>) -> Self {
        let mut values = Self { by_key: BTreeMap::new(), resolver };
        for key in keys() {
            if let Standard::Default(toml) = key.standard {
                let value = DeValue::parse(toml).expect("defaults are TOML");
                let problem = values.put(key, &Given::from_toml(value.get_ref()), Place::Default);
                assert!(problem.is_none(), "a default breaks its own rule: {problem:?}");
            }
        }
        values
    }

    /// Replaces the value of `key`, or says why it is not allowed there.
    pub(crate) fn put(
        &mut self,
        key: &'static Key,
        given: &Given,
        place: Place,
    ) -> Option<Problem> {
        match self.take(key, given) {
            Ok(value) => {
                self.by_key.insert(key.path, (value, given.clone(), place));
                None
            }
            Err(allowed) => Some(Problem::new(place, subject(key.path, given), allowed)),
        }
    }

    /// Whether putting a value would replace that of `key` by another.
    pub(crate) fn would_change(&self, key: &Key, given: &Given) -> bool {
        self.take(key, given)
            .is_ok_and(|value| self.has(key.path) && value != *self.value(key.path))
    }

    fn take(&self, key: &Key, given: &Given) -> Result<Value, String> {
        let is_address = matches!(key.kind, Kind::Listen(_)) && self.has(key.path);
        key.kind.take(given, if is_address { self.listen(key.path) } else { &[] }, self.resolver)
    }

    /// Replaces the text of `path`. Messages still show the value as it was given.
    pub(crate) fn replace_text(&mut self, path: &'static str, text: String) {
        let (value, ..) = self.by_key.get_mut(path).expect("only values that exist are replaced");
        *value = Value::Text(text);
    }

    pub(crate) fn has(&self, path: &str) -> bool {
        self.by_key.contains_key(path)
    }

    /// Whether a new data directory starts from `cluster.initial_members`.
    pub(crate) fn starts_from_members(&self) -> bool {
        !self.has("cluster.start") || self.text("cluster.start") == "members"
    }

    /// A problem with the value of `path`, shown with its place.
    pub(crate) fn problem(&self, path: &'static str, complaint: String) -> Problem {
        let (given, place) = self.origin(path);
        Problem::new(place.clone(), subject(path, given), complaint)
    }

    /// How and where the value of `path` was given.
    pub(crate) fn origin(&self, path: &'static str) -> (&Given, &Place) {
        let (_, given, place) = self.by_key.get(path).expect("only values that exist are compared");
        (given, place)
    }

    pub(crate) fn text(&self, path: &'static str) -> &str {
        let Value::Text(text) = self.value(path) else { unexpected(path) };
        text
    }

    pub(crate) fn list(&self, path: &'static str) -> Vec<String> {
        self.text(path).split_terminator(',').map(str::to_owned).collect()
    }

    pub(crate) fn file(&self, path: &'static str) -> Option<PathBuf> {
        Some(self.text(path)).filter(|text| !text.is_empty()).map(PathBuf::from)
    }

    pub(crate) fn number(&self, path: &'static str) -> u64 {
        let Value::Number(number) = self.value(path) else { unexpected(path) };
        *number
    }

    pub(crate) fn per_mille(&self, path: &'static str) -> u64 {
        let Value::PerMille(thousandths) = self.value(path) else { unexpected(path) };
        *thousandths
    }

    pub(crate) fn listen(&self, path: &'static str) -> &[Listen] {
        let Value::Listen(addresses) = self.value(path) else { unexpected(path) };
        addresses
    }

    /// The first address to listen on.
    pub(crate) fn socket(&self, path: &'static str) -> SocketAddr {
        self.listen(path)[0].address
    }

    pub(crate) fn members(&self, path: &'static str) -> BTreeMap<NodeId, String> {
        let Value::Members(members) = self.value(path) else { unexpected(path) };
        members.clone()
    }

    /// A number whose range fits into 16 bits.
    pub(crate) fn small(&self, path: &'static str) -> u16 {
        u16::try_from(self.number(path)).expect("the range of the key fits 16 bits")
    }

    /// A number that counts things in memory.
    pub(crate) fn size(&self, path: &'static str) -> usize {
        usize::try_from(self.number(path)).unwrap_or(usize::MAX)
    }

    pub(crate) fn value(&self, path: &'static str) -> &Value {
        debug_assert!(keys().iter().any(|key| key.path == path), "{path} is a key");
        &self.by_key.get(path).expect("every key has a value when settings are made").0
    }
}

fn subject(path: &str, given: &Given) -> String {
    format!("{path} = {}", given.shown(path))
}

fn unexpected(path: &str) -> ! {
    panic!("{path} is read as a type that its kind does not make")
}
