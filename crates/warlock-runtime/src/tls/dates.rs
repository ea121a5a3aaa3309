//! Finds the certificates that have expired, or soon will.

use std::time::Duration;

use rustls::pki_types::CertificateDer;
use warlock_node::Date;
use warlock_node::access::status::CertificateNotice;

use super::files::Loaded;
use super::limits::NOTICE_MAX;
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

    /// What an operator has to know at `now`. A certificate that lives for hours is named only in
    /// the last fifth of its life.
    pub(super) fn notice(&self, now: Duration) -> Option<CertificateNotice> {
        let is_valid = |it: &Validity| (it.begins..=it.ends).contains(&now);
        let is_notable = |it: &&Validity| {
            let notice = NOTICE_MAX.min(it.ends.saturating_sub(it.begins) / 5);
            now + notice > it.ends || (self.kind == CHAIN && now < it.begins)
        };
        let first = self.all.iter().filter(is_notable).min_by_key(|it| (is_valid(it), it.ends))?;
        let (verb, date) = match () {
            () if now < first.begins => ("is not valid before", first.begins),
            () if now > first.ends => ("expired on", first.ends),
            () => ("expires on", first.ends),
        };
        let (subject, date) = (first.subject.escape_debug(), Date(date.as_secs() * 1_000_000));
        let (place, remedy) = match self.kind {
            BUILT_IN => ("the built-in authority", "run `warlock-admin cert rotate-ca`"),
            setting => (setting, "replace the file"),
        };
        // A chain needs all its certificates, and a list of authorities only one.
        let is_unusable =
            if self.kind == CHAIN { !is_valid(first) } else { !self.all.iter().any(is_valid) };
        let message = format!("the certificate \"{subject}\" of {place} {verb} {date}: {remedy}");
        Some(CertificateNotice { node: None, kind: self.kind, is_unusable, message })
    }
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
