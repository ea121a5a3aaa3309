//! The sections `[gateway]`, `[etcd]` and `[registry]`.

use std::net::SocketAddr;
use std::time::Duration;

use super::address::Service;
use super::given::Given;
use super::problem::Problem;
use super::sites::listen;
use super::value::Values;
use super::{given_or_else, machine};

/// Section `[gateway]`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GatewaySettings {
    /// Where the HTTP API is served, if at all.
    pub listen: Option<SocketAddr>,
    /// Further names that a request may have in `Host`, in lower case. `*` stands for any name, and
    /// `*.example.com` for any below that domain.
    pub hosts: Vec<String>,
    /// The origins whose pages may call the API, as browsers write them, with the same wildcards.
    pub origins: Vec<String>,
    /// The node announces itself and the apps by mDNS.
    pub announces: bool,
    /// A further port, and the name of the app that it serves.
    pub port_of_app: Option<(u16, String)>,
    /// The rooms in which it votes at a time.
    pub rooms_max: usize,
    /// The merger of a Yjs document leaves out what was deleted.
    pub drops_deleted_content: bool,
}

/// Section `[etcd]`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EtcdSettings {
    /// Where the etcd API is served, if at all.
    pub listen: Option<SocketAddr>,
    /// The address that its clients are told, as `HOST:PORT`, if that is not derived.
    pub advertise: Option<String>,
    /// Bytes of a request, in protobuf.
    pub request_max: usize,
    /// The threads that serve its connections.
    pub threads: usize,
    /// The version of etcd that it reports, as `MAJOR.MINOR.PATCH`.
    pub version: String,
}

/// Section `[registry]`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RegistrySettings {
    /// The gateway serves the registry.
    pub is_enabled: bool,
    /// The longest expiry of a registration, in whole seconds.
    pub expires_max: Duration,
}

impl GatewaySettings {
    pub(crate) fn of(values: &Values) -> Self {
        Self {
            listen: values.listen("gateway.listen").first().map(|it| it.address),
            hosts: values.list("gateway.hosts"),
            origins: values.list("gateway.origins"),
            announces: values.text("gateway.announce") == "true",
            port_of_app: Some((
                values.small("gateway.port_of_app"),
                values.text("gateway.app").into(),
            ))
            .filter(|(port, _)| *port > 0),
            rooms_max: values.size("gateway.rooms_max"),
            drops_deleted_content: values.text("gateway.yjs_gc") == "true",
        }
    }

    /// Whether this value of `gateway.listen` turns the gateway off.
    pub fn is_off(value: &str) -> bool {
        listen(&Given::Text(value.to_owned()), Service::Gateway, &[], None)
            .is_ok_and(|it| it.is_empty())
    }

    /// What is allowed but probably not meant.
    pub fn doubt(&self) -> Option<&'static str> {
        let mut names = self.hosts.iter().chain(&self.origins);
        match self.listen {
            None => (self.announces
                || self.port_of_app.is_some()
                || self.rooms_max > 0
                || names.next().is_some())
            .then_some("[gateway] has no effect without gateway.listen"),
            Some(_) => names.any(|it| it == "*").then_some(
                "with \"*\" in gateway.hosts or gateway.origins, any web page can use the gateway \
                 from a browser that reaches it: require a login",
            ),
        }
    }
}

impl EtcdSettings {
    pub(crate) fn of(values: &Values) -> Self {
        Self {
            listen: values.listen("etcd.listen").first().map(|it| it.address),
            advertise: Some(values.text("etcd.advertise").to_owned()).filter(|it| !it.is_empty()),
            request_max: values.size("etcd.request_max"),
            threads: given_or_else(values, "etcd.threads", machine::etcd_threads),
            version: values.text("etcd.version").trim_start_matches('v').to_owned(),
        }
    }

    /// The host of `etcd.advertise`, without brackets and port.
    pub fn advertised_host(&self) -> Option<String> {
        let (host, _) = self.advertise.as_ref()?.rsplit_once(':')?;
        Some(host.trim_matches(['[', ']']).to_owned())
    }

    /// What is allowed but probably not meant.
    pub fn doubt(&self) -> Option<&'static str> {
        (self.listen.is_none() && self.advertise.is_some())
            .then_some("etcd.advertise has no effect without etcd.listen")
    }
}

impl RegistrySettings {
    pub(crate) fn of(values: &Values) -> Self {
        Self {
            is_enabled: values.text("registry.enabled") == "true",
            expires_max: Duration::from_secs(values.number("registry.expires_max")),
        }
    }
}

/// The relations that do not hold.
pub(crate) fn relations(values: &Values) -> impl Iterator<Item = Problem> {
    let lacks = [
        (
            values.listen("gateway.listen").is_empty(),
            "the gateway serves the registry: also set gateway.listen, such as \"127.0.0.1:8379\"",
        ),
        (
            values.text("backend.kind") == "redis",
            "the registry needs feeds, and backend.kind = \"redis\" has none: choose another \
             backend",
        ),
    ];
    let is_enabled = RegistrySettings::of(values).is_enabled;
    let unmet = lacks.into_iter().filter(move |(is_lacking, _)| is_enabled && *is_lacking);
    let version = (!is_etcd_version(&EtcdSettings::of(values).version))
        .then(|| values.problem("etcd.version", "must be a version like \"3.5.30\"".to_owned()));
    unmet.map(|(_, it)| values.problem("registry.enabled", it.to_owned())).chain(version)
}

fn is_etcd_version(text: &str) -> bool {
    let is_number = |part: &str| part.parse::<u16>().is_ok_and(|it| it.to_string() == part);
    text.split('.').map(is_number).eq([true; 3])
}

#[cfg(test)]
mod tests {
    use super::super::{Layers, Settings};
    use super::*;

    fn read(lines: &str) -> Result<Settings, String> {
        let text = format!("node_id = 1\ncluster.start = \"bootstrap\"\n{lines}");
        let layers = Layers { file: Some(("w.toml".into(), text)), ..Layers::default() };
        layers.settings().map_err(|problems| problems.to_string())
    }

    #[test]
    fn the_gateway_is_off_unless_it_has_an_address() {
        assert_eq!(read("").unwrap().gateway.listen, None);
        for (given, meant) in [
            ("\"\"", None),
            ("false", None),
            ("\"Off\"", None),
            ("[]", None),
            ("true", Some("127.0.0.1:8379")),
            ("8080", Some("127.0.0.1:8080")),
            ("\":8080\"", Some("0.0.0.0:8080")),
            ("\"0.0.0.0\"", Some("0.0.0.0:8379")),
            ("\"http://localhost:80/\"", Some("127.0.0.1:80")),
            ("\"[::1]:80\"", Some("[::1]:80")),
        ] {
            let listen = read(&format!("gateway.listen = {given}")).unwrap().gateway.listen;
            assert_eq!(listen.map(|it| it.to_string()).as_deref(), meant, "{given}");
        }
    }

    #[test]
    fn hosts_and_origins_are_written_as_requests_have_them() {
        let lines = "gateway.hosts = \"API.test., https://b.test:8443/ *.c.test [::1]:80\"\n\
                     gateway.origins = [\"HTTPS://App.test:443/\", \"http://[0::1]:3000\", \
                     \"https://*.c.test\", \"tauri://localhost\"]";
        let gateway = read(lines).unwrap().gateway;
        assert_eq!(gateway.hosts, ["api.test", "b.test", "*.c.test", "::1"]);
        let origins =
            ["https://app.test", "http://[::1]:3000", "https://*.c.test", "tauri://localhost"];
        assert_eq!(gateway.origins, origins);
        assert!(gateway.doubt().unwrap().contains("without gateway.listen"));
        let open = read("gateway.listen = 80\ngateway.origins = \"*\"").unwrap();
        assert!(open.doubts().iter().any(|doubt| doubt.contains("any web page")));
    }

    #[test]
    fn the_registry_takes_a_switch_and_a_time() {
        let lines =
            "gateway.listen = 80\nregistry.enabled = \"yes\"\nregistry.expires_max = \"2h\"";
        let expected =
            RegistrySettings { is_enabled: true, expires_max: Duration::from_secs(7200) };
        assert_eq!(read(lines).unwrap().registry, expected);
    }

    #[test]
    fn what_cannot_work_is_refused_with_its_remedy() {
        for (lines, remedy) in [
            ("gateway.listen = 9379", "http.listen already takes that address"),
            ("gateway.listen = \"0.0.0.0:6379\"", "client.listen already takes that address"),
            ("gateway.listen = \"80, 81\"", "must be one address"),
            ("gateway.port = 80", "did you mean \"gateway.listen\"?"),
            ("gateway.hosts = \"a.test/api\"", "must be a host name like"),
            ("gateway.origins = \"app.test\"", "put https:// or http:// before it"),
            ("gateway.origins = \"https://app.test/page\"", "without a path"),
            ("gateway.origins = \"null\"", "serve the page over HTTP"),
            ("registry.enabled = \"perhaps\"", "must be true or false"),
            ("etcd.version = \"3.6\"", "must be a version like"),
            ("tls.etcd_ca_file = \"ca.pem\"", "also set tls.etcd_ca_user"),
            ("tls.etcd_ca_user = \"app\"", "also set tls.etcd_ca_file"),
            ("registry.expires_max = 0", "must be a time from 1 to"),
            ("registry.enabled = true", "also set gateway.listen"),
            (
                "registry.enabled = true\ngateway.listen = 80\nbackend.kind = \"redis\"",
                "choose another backend",
            ),
        ] {
            let complaint = read(lines).unwrap_err();
            assert!(complaint.contains(remedy), "{lines}: {complaint}");
        }
    }
}
