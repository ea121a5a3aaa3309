//! The two text formats of metrics: OpenMetrics, and the classic format of Prometheus.
//!
//! Both have the same series. The classic format names a counter with its suffix in `HELP` and
//! `TYPE`, has no `UNIT`, and has a gauge in the place of `info`.

use axum::http::{HeaderMap, header};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Format {
    OpenMetrics,
    Classic,
}

impl Format {
    /// The format that a request prefers. Wildcards get the classic one, which every tool reads:
    /// `curl` sends `*/*`. A request without `Accept` gets OpenMetrics.
    pub(super) fn wanted(headers: &HeaderMap) -> Self {
        let values = headers.get_all(header::ACCEPT).iter().filter_map(|it| it.to_str().ok());
        let ranges: Vec<(&str, f32)> =
            values.flat_map(|it| it.split(',')).map(parse_range).collect();
        let quality = |kind: &str| {
            let named = ranges.iter().filter(|(name, _)| name.eq_ignore_ascii_case(kind));
            named.map(|(_, quality)| *quality).fold(0.0, f32::max)
        };
        let (open, classic) = (quality("application/openmetrics-text"), quality("text/plain"));
        match ranges.is_empty() || (open > 0.0 && open >= classic) {
            true => Self::OpenMetrics,
            false => Self::Classic,
        }
    }

    pub(super) const fn content_type(self) -> &'static str {
        match self {
            Self::OpenMetrics => "application/openmetrics-text; version=1.0.0; charset=utf-8",
            Self::Classic => "text/plain; version=0.0.4; charset=utf-8",
        }
    }

    /// A page in OpenMetrics, in this format. `# EOF` stays, as a comment.
    pub(super) fn render(self, page: String) -> String {
        if self == Self::OpenMetrics {
            return page;
        }
        let (mut out, mut help) = (String::with_capacity(page.len()), "");
        for line in page.lines().filter(|line| !line.starts_with("# UNIT ")) {
            let described = |prefix: &str| line.strip_prefix(prefix)?.split_once(' ');
            if let Some((_, text)) = described("# HELP ") {
                help = text;
            } else if let Some((name, kind)) = described("# TYPE ") {
                let (suffix, kind) = match kind {
                    "counter" => ("_total", kind),
                    "info" => ("_info", "gauge"),
                    _ => ("", kind),
                };
                out += &format!("# HELP {name}{suffix} {help}\n# TYPE {name}{suffix} {kind}\n");
            } else {
                out.extend([line, "\n"]);
            }
        }
        out
    }
}

/// The media type and the quality of one part of an `Accept` header.
fn parse_range(range: &str) -> (&str, f32) {
    let mut parts = range.split(';').map(str::trim);
    let kind = parts.next().unwrap_or_default();
    (kind, parts.find_map(|it| it.strip_prefix("q=")?.parse().ok()).unwrap_or(1.0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_accept_header_chooses() {
        assert_eq!(Format::wanted(&HeaderMap::new()), Format::OpenMetrics);
        let prometheus = "application/openmetrics-text;version=1.0.0,application/openmetrics-text;\
                          version=0.0.1;q=0.75,text/plain;version=0.0.4;q=0.5,*/*;q=0.1";
        for (accept, format) in [
            (prometheus, Format::OpenMetrics),
            ("text/plain, Application/OpenMetrics-Text", Format::OpenMetrics),
            ("application/openmetrics-text; q=0.2, text/plain; version=0.0.4", Format::Classic),
            ("application/openmetrics-text;q=0", Format::Classic),
            ("text/plain; version=0.0.4", Format::Classic),
            ("*/*", Format::Classic),
        ] {
            let headers = HeaderMap::from_iter([(header::ACCEPT, accept.parse().unwrap())]);
            assert_eq!(Format::wanted(&headers), format, "{accept}");
        }
    }
}
