//! Finds the certificates that have expired, or soon will.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use rustls::pki_types::CertificateDer;
use warlock_node::Date;
use warlock_node::access::status::CertificateNotice;
use warlock_resp::text::escape;

use super::files::Loaded;
use super::limits::{CLIENT_NOTICES_MAX, CLIENTS_MAX, NOTICE_MAX};
use super::subject::{Validity, validity};

/// The dates of the certificates of one kind.
#[derive(Debug)]
pub(super) struct Dates {
    kind: &'static str,
    all: Vec<Validity>,
}

impl Dates {
    /// Those of the operator's files, and of the built-in `authorities`.
    pub(super) fn of(files: &Loaded, authorities: &[CertificateDer<'_>]) -> Vec<Self> {
        let kinds = [
            (CHAIN, files.own.as_ref().map_or(&[][..], |it| &it.cert[..])),
            ("tls.ca_file", &files.client_authorities),
            ("tls.etcd_ca_file", &files.etcd_authorities),
            ("tls.peer_ca_file", &files.peer_authorities),
            (BUILT_IN, authorities),
        ];
        kinds.map(|(kind, it)| Self { kind, all: it.iter().filter_map(validity).collect() }).into()
    }

    /// How long it takes until the built-in authority is valid, if `kind` names that.
    pub(super) fn wait(&self, kind: &str, now: Duration) -> Option<Duration> {
        self.all.first().filter(|_| self.kind == kind)?.begins.checked_sub(now)
    }

    /// What an operator has to know at `now`.
    pub(super) fn notice(&self, now: Duration) -> Option<CertificateNotice> {
        let is_valid = |it: &Validity| (it.begins..=it.ends).contains(&now);
        let is_notable = |it: &&Validity| {
            now + notice_time(it) > it.ends
                || ([CHAIN, BUILT_IN].contains(&self.kind) && now < it.begins)
        };
        let first = self.all.iter().filter(is_notable).min_by_key(|it| (is_valid(it), it.ends))?;
        let (place, remedy) = match self.kind {
            BUILT_IN => ("the built-in authority", "run `warlock-admin cert rotate-ca`"),
            setting => (setting, "replace the file"),
        };
        // A chain needs all its certificates, and a list of authorities only one.
        let is_unusable =
            if self.kind == CHAIN { !is_valid(first) } else { !self.all.iter().any(is_valid) };
        let message = format!("{}: {remedy}", sentence(first, place, now));
        Some(CertificateNotice { node: None, kind: self.kind, is_unusable, message })
    }
}

/// The certificate that clients have last shown for each subject, since the node's start.
#[derive(Debug, Default)]
pub(super) struct ClientDates(Mutex<BTreeMap<String, Validity>>);

impl ClientDates {
    pub(super) fn note(&self, certificate: &CertificateDer<'_>) {
        let (Some(shown), mut all) = (validity(certificate), self.0.lock()) else { return };
        all.insert(shown.subject.clone(), shown);
        if all.len() > CLIENTS_MAX {
            let latest = all.values().max_by_key(|it| it.ends).map(|it| it.subject.clone());
            all.remove(&latest.unwrap_or_default());
        }
    }

    /// Those that end soon, the earliest first. One that has long expired is forgotten.
    pub(super) fn ending(&self, now: Duration) -> Vec<Validity> {
        let mut all = self.0.lock();
        all.retain(|_, it| now < it.ends + notice_time(it));
        let mut soon =
            Vec::from_iter(all.values().filter(|it| now + notice_time(it) > it.ends).cloned());
        soon.sort_by_key(|it| it.ends);
        soon
    }

    pub(super) fn notices(&self, now: Duration) -> impl Iterator<Item = CertificateNotice> {
        self.ending(now).into_iter().take(CLIENT_NOTICES_MAX).map(move |it| {
            let message =
                sentence(&it, "a client", now) + ": renew it, as with `warlock-admin cert issue`";
            CertificateNotice { node: None, kind: "client", is_unusable: false, message }
        })
    }
}

/// How long before its end a certificate is named. For a short life, that is the last fifth.
fn notice_time(certificate: &Validity) -> Duration {
    NOTICE_MAX.min(certificate.ends.saturating_sub(certificate.begins) / 5)
}

fn sentence(certificate: &Validity, place: &str, now: Duration) -> String {
    let (verb, date) = match () {
        () if now < certificate.begins => ("is not valid before", certificate.begins),
        () if now > certificate.ends => ("expired on", certificate.ends),
        () => ("expires on", certificate.ends),
    };
    let (subject, date) = (escape(&certificate.subject), Date(date.as_secs() * 1_000_000));
    format!("the certificate \"{subject}\" of {place} {verb} {date}")
}

const CHAIN: &str = "tls.cert_file";
const BUILT_IN: &str = "ca";

#[cfg(test)]
mod tests {
    use super::*;

    fn day(number: u64) -> Duration {
        Duration::from_secs(number * 86_400)
    }

    #[test]
    fn a_certificate_is_named_shortly_before_its_end_and_is_unusable_after_it() {
        let valid = |begins, ends| Validity {
            subject: "CN=a".into(),
            begins: day(begins),
            ends: day(ends),
        };
        for (kind, all, today, expected) in [
            (CHAIN, vec![valid(10, 100)], 85, None),
            (CHAIN, vec![valid(10, 100)], 87, Some(("expires on 1970-04-11", false))),
            (CHAIN, vec![valid(10, 15)], 13, None),
            (CHAIN, vec![valid(10, 100)], 9, Some(("is not valid before", true))),
            (CHAIN, vec![valid(10, 100), valid(0, 20)], 21, Some(("expired on", true))),
            (BUILT_IN, vec![valid(10, 100), valid(0, 20)], 21, Some(("rotate-ca", false))),
            (BUILT_IN, vec![valid(10, 100)], 9, Some(("is not valid before", true))),
            ("tls.ca_file", vec![valid(0, 20)], 21, Some(("tls.ca_file expired", true))),
        ] {
            let notice = Dates { kind, all }.notice(day(today));
            assert_eq!(
                notice.as_ref().map(|it| it.is_unusable),
                expected.map(|it| it.1),
                "{notice:?}"
            );
            assert!(notice.zip(expected).is_none_or(|(it, (text, _))| it.message.contains(text)));
        }
    }
}
