//! Keeps out the web pages that a user of the gateway happens to visit (G4).
//!
//! A browser names such a page in `Origin`. If the page's own name was made to resolve to the
//! gateway (DNS rebinding), the browser takes both for one origin, and `Host` has that name.

use std::net::{Ipv4Addr, Ipv6Addr};
use std::sync::Arc;

use axum::http::header::{HOST, ORIGIN};
use axum::http::{HeaderValue, Request, Version};
use warlock_bridge::link::{App, AppPort};

use super::Site;
use super::refusal::Refusal;

pub(super) struct Sites {
    hosts: Vec<String>,
    origins: Vec<String>,
}

/// What a request has to do with an app. Either kind acts as the user of the app (G6).
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Visitor {
    /// It was sent to a host of the app.
    OfApp(Arc<App>),
    /// A page of the app has sent it to another name, as it does to reach a certain node.
    FromApp(Arc<App>),
    Other,
}

/// A host without a dot at its end, and a port.
type Authority<'a> = (&'a str, Option<u16>);

impl Sites {
    pub(super) const fn new(hosts: Vec<String>, origins: Vec<String>) -> Self {
        Self { hosts, origins }
    }

    /// Judges `Host` and `Origin`. Returns the origin if it is an allowed one.
    pub(super) fn judge<B>(
        &self,
        request: &Request<B>,
        is_tls: bool,
        site: &impl Site,
    ) -> Result<(Option<HeaderValue>, Visitor), Refusal> {
        let own = target(request)?;
        if let Some(port) = request.extensions().get() {
            return self.judge_at(port, request, own.map_or("localhost", |it| it.0), site);
        }
        let visitor = match own.map(|(host, _)| (host, site.app(host))) {
            Some((_, Some(app))) => Visitor::OfApp(app),
            Some((host, None)) if site.is_of_former_app(host) => {
                return Err(Refusal::FormerApp(host.to_owned()));
            }
            Some((host, None)) if !self.is_host(host) && !site.is_announced(host) => {
                return Err(Refusal::ForeignHost(host.to_owned()));
            }
            Some(_) | None => Visitor::Other,
        };
        let mut origins = request.headers().get_all(ORIGIN).iter();
        let Some(origin) = origins.next() else { return Ok((None, visitor)) };
        let text = origin.to_str().unwrap_or_default();
        let own = own.map(|own| (if is_tls { "https" } else { "http" }, own));
        let is_own =
            own.zip(split_origin(text)).is_some_and(|(own, it)| is_same(own, it, is_equal));
        let allowed = match (split_origin(text).and_then(|(_, (host, _))| site.app(host)), visitor)
        {
            (Some(app), Visitor::Other) => Some(Visitor::FromApp(app)),
            (Some(app), visitor) => Some(visitor).filter(|it| *it == Visitor::OfApp(app)),
            (None, _) if split_origin(text).is_some_and(|(_, it)| site.is_of_former_app(it.0)) => {
                None
            }
            (None, visitor) => (is_own || self.is_origin(text)).then_some(visitor),
        };
        let allowed = allowed.filter(|_| origins.next().is_none());
        let visitor = allowed.ok_or_else(|| Refusal::ForeignOrigin(text.to_owned()))?;
        Ok((Some(origin.clone()), visitor))
    }

    /// The same for a request to `host` at the port of an app. A page that another machine has
    /// served at this port may fail over to it.
    fn judge_at<B>(
        &self,
        port: &AppPort,
        request: &Request<B>,
        host: &str,
        site: &impl Site,
    ) -> Result<(Option<HeaderValue>, Visitor), Refusal> {
        let app = site.app(&port.host).ok_or_else(|| Refusal::FormerApp(port.host.to_string()))?;
        let is_of_app = |host| site.app(host).is_some_and(|it| it == app);
        if !self.is_host(host) && !is_of_app(host) {
            return Err(Refusal::ForeignHost(host.to_owned()));
        }
        let mut origins = request.headers().get_all(ORIGIN).iter();
        let Some(origin) = origins.next() else { return Ok((None, Visitor::OfApp(app))) };
        let text = origin.to_str().unwrap_or_default();
        let is_page = split_origin(text).is_some_and(|(_, (other, number))| {
            is_of_app(other) || (number == Some(port.number) && is_near(host, other))
        });
        match (is_page || self.is_origin(text)) && origins.next().is_none() {
            true => Ok((Some(origin.clone()), Visitor::OfApp(app))),
            false => Err(Refusal::ForeignOrigin(text.to_owned())),
        }
    }

    fn is_host(&self, host: &str) -> bool {
        host.starts_with('[')
            || host.parse::<Ipv4Addr>().is_ok()
            || is_equal("localhost", host)
            || self.hosts.iter().any(|pattern| matches(pattern.trim_end_matches('.'), host))
    }

    fn is_origin(&self, origin: &str) -> bool {
        let given = split_origin(origin);
        self.origins.iter().any(|pattern| {
            let both = split_origin(pattern).zip(given);
            pattern == "*" || both.is_some_and(|(pattern, it)| is_same(pattern, it, matches))
        })
    }
}

/// What the request was sent to. Only HTTP/1.0, which no browser speaks, may leave that out.
fn target<B>(request: &Request<B>) -> Result<Option<Authority<'_>>, Refusal> {
    let mut hosts = request.headers().get_all(HOST).iter();
    let text = match (hosts.next(), hosts.next(), request.uri().authority()) {
        (None, _, None) if request.version() == Version::HTTP_10 => return Ok(None),
        (None, _, None) | (_, Some(_), _) => None,
        (_, None, Some(authority)) => Some(authority.as_str()),
        (Some(host), None, None) => host.to_str().ok(),
    };
    text.and_then(split_authority).map(Some).ok_or(Refusal::BadHost)
}

/// Whether `other` is the same host, or a machine of the local network. Such a machine could also
/// announce the name of an app.
fn is_near(host: &str, other: &str) -> bool {
    let is_in_network = |own: Ipv4Addr, other: Ipv4Addr| {
        own.octets()[..2] == other.octets()[..2] || (own.is_private() && other.is_private())
    };
    let addresses = host.parse().ok().zip(other.parse().ok());
    is_equal(host, other) || addresses.is_some_and(|(own, other)| is_in_network(own, other))
}

fn split_authority(text: &str) -> Option<Authority<'_>> {
    let (host, port) = text.rsplit_once(':').filter(|_| !text.ends_with(']')).unwrap_or((text, ""));
    let port = if port.is_empty() { None } else { Some(port.parse().ok()?) };
    let of_name = |byte: u8| byte.is_ascii_alphanumeric() || b".-_*".contains(&byte);
    let is_host = match host.strip_prefix('[').and_then(|it| it.strip_suffix(']')) {
        // A zone may follow the address.
        Some(six) => six.split('%').next()?.parse::<Ipv6Addr>().is_ok(),
        None => !host.is_empty() && host.bytes().all(of_name),
    };
    is_host.then(|| (host.strip_suffix('.').unwrap_or(host), port))
}

fn split_origin(text: &str) -> Option<(&str, Authority<'_>)> {
    let (scheme, rest) = text.split_once("://")?;
    Some((scheme, split_authority(rest)?))
}

fn is_same(
    (scheme, (host, port)): (&str, Authority<'_>),
    (other_scheme, (other_host, other_port)): (&str, Authority<'_>),
    is_same_host: fn(&str, &str) -> bool,
) -> bool {
    let usual = if scheme == "https" { 443 } else { 80 };
    is_equal(scheme, other_scheme)
        && port.unwrap_or(usual) == other_port.unwrap_or(usual)
        && is_same_host(host, other_host)
}

const fn is_equal(one: &str, other: &str) -> bool {
    one.eq_ignore_ascii_case(other)
}

/// A `*` at the start of the pattern stands for one character or more.
fn matches(pattern: &str, host: &str) -> bool {
    let Some(end) = pattern.strip_prefix('*') else { return is_equal(pattern, host) };
    let start = host.len().checked_sub(end.len()).filter(|start| *start > 0);
    start.and_then(|start| host.get(start..)).is_some_and(|it| is_equal(end, it))
}

#[cfg(test)]
mod tests {
    use super::super::tests::Plain;
    use super::*;

    fn request(headers: &[(&str, &str)]) -> Request<()> {
        headers.iter().fold(Request::builder(), |all, it| all.header(it.0, it.1)).body(()).unwrap()
    }

    fn judge(headers: &[(&str, &str)], is_tls: bool) -> Result<Visitor, Refusal> {
        let owned = |words: &[&str]| words.iter().map(|it| (*it).to_owned()).collect();
        let origins = owned(&["https://app.test", "http://*.dev.test:3000"]);
        let request = request(headers);
        let sites = Sites::new(owned(&["DB.test.", "*.api.test"]), origins);
        sites.judge(&request, is_tls, &Plain::open()).map(|(_, visitor)| visitor)
    }

    #[test]
    fn a_page_of_an_app_acts_as_that_app_or_not_at_all() {
        let visitor = |host, origin| judge(&[("host", host), ("origin", origin)], false).ok();
        let app = || Plain::open().app("a.local").unwrap();
        assert_eq!(judge(&[("host", "a.local:80")], false).ok(), Some(Visitor::OfApp(app())));
        assert_eq!(visitor("a.local", "http://a.local"), Some(Visitor::OfApp(app())));
        assert_eq!(visitor("a.local", "https://app.test"), Some(Visitor::OfApp(app())));
        assert_eq!(visitor("192.0.2.1:81", "http://a.local"), Some(Visitor::FromApp(app())));
        assert_eq!(visitor("b.local", "http://a.local"), None);
        assert_eq!(visitor("a.local", "http://other.test"), None);
        assert_eq!(visitor("other.test", "http://a.local"), None);
    }

    #[test]
    fn the_port_of_an_app_serves_only_it_and_only_pages_of_the_local_network() {
        let visitor = |host, origin| {
            let mut request = request(&[("host", host), ("origin", origin)]);
            request.extensions_mut().insert(AppPort { number: 81, host: "a.local".into() });
            let sites = Sites::new(Vec::new(), Vec::new());
            sites.judge(&request, false, &Plain::open()).ok().map(|(_, visitor)| visitor)
        };
        for (host, origin, is_served) in [
            ("192.0.2.1:81", "http://192.0.2.1:81", true),
            ("192.0.2.1:81", "http://192.0.3.7:81", true),
            ("10.1.0.1:81", "http://10.2.0.1:81", true),
            ("localhost:81", "http://localhost:81", true),
            ("192.0.2.1:81", "http://a.local", true),
            ("192.0.2.1:81", "http://192.0.2.1", false),
            ("192.0.2.1:81", "http://203.0.113.1:81", false),
            ("192.0.2.1:81", "http://b.local:81", false),
            ("b.local:81", "http://b.local:81", false),
            ("other.test:81", "http://other.test:81", false),
        ] {
            let expected = Plain::open().app("a.local").filter(|_| is_served).map(Visitor::OfApp);
            assert_eq!(visitor(host, origin), expected, "{origin} to {host}");
        }
    }

    #[test]
    fn a_host_is_an_address_or_a_known_name() {
        let verdict = |host| judge(&[("host", host)], false);
        for host in [
            "192.0.2.1",
            "192.0.2.1:80",
            "[::1]",
            "[2001:DB8::1]:8379",
            "[fe80::1%25eth0]:1",
            "LocalHost:1",
            "localhost.",
            "db.test",
            "db.TEST.:1",
            "db.test:",
            "a.b.api.test",
        ] {
            assert!(verdict(host).is_ok(), "{host}");
        }
        for host in [
            "other.test",
            "localhost.other.test",
            "127.0.0.1.other.test",
            "api.test",
            "xapi.test",
            "a.db.test",
            "2130706433",
        ] {
            assert!(matches!(verdict(host), Err(Refusal::ForeignHost(_))), "{host}");
        }
        for host in ["", "::1", "[other.test]", "db.test:x", "a@db.test", "a/.api.test", "[::1"] {
            assert!(matches!(verdict(host), Err(Refusal::BadHost)), "{host}");
        }
        assert!(judge(&[], false).is_err());
        assert!(judge(&[("host", "db.test"), ("host", "db.test")], false).is_err());
    }

    #[test]
    fn an_origin_is_the_gateways_own_or_a_listed_one() {
        let allows =
            |host, origin, is_tls| judge(&[("host", host), ("origin", origin)], is_tls).is_ok();
        assert!(allows("db.test:8379", "http://db.test:8379", false));
        assert!(allows("[::1]:443", "https://[::1]", true));
        assert!(allows("db.test", "https://app.test", false));
        assert!(allows("db.test", "http://a.dev.test:3000", true));
        assert!(!allows("db.test:8379", "http://db.test:8379", true));
        for origin in [
            "null",
            "",
            "http://db.test:8380",
            "http://db.test",
            "https://db.test:8379",
            "http://localhost:8379",
            "http://app.test",
            "https://app.test.other.test",
            "https://app.test:444",
            "http://dev.test:3000",
            "https://app.test/",
        ] {
            assert!(!allows("db.test:8379", origin, false), "{origin}");
        }
    }
}
