//! The least of an HTTP client.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use crate::{Context as _, Error, Result};

/// Longest wait for a page.
const TIMEOUT: Duration = Duration::from_secs(10);

/// An answer.
#[derive(Clone, Debug)]
pub struct Page {
    /// Status code.
    pub status: u16,
    /// The status line and the headers.
    pub head: String,
    /// The text.
    pub body: String,
}

/// Asks for `path` on a fresh connection.
///
/// # Errors
/// The connection breaks, or the answer is not HTTP.
pub fn get(mut stream: TcpStream, path: &str) -> io::Result<Page> {
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.write_all(
        format!("GET {path} HTTP/1.1\r\nHost: warlock\r\nConnection: close\r\n\r\n").as_bytes(),
    )?;
    let mut text = String::new();
    stream.read_to_string(&mut text)?;
    let not_http = || io::Error::new(io::ErrorKind::InvalidData, text.clone());
    let (head, body) = text.split_once("\r\n\r\n").ok_or_else(not_http)?;
    let status = head.split(' ').nth(1).and_then(|code| code.parse().ok()).ok_or_else(not_http)?;
    Ok(Page { status, head: head.to_owned(), body: body.to_owned() })
}

/// The body of `http://address{path}`. Any status but 200 is an error.
pub fn http_get(address: SocketAddr, path: &str) -> Result<String> {
    let page = TcpStream::connect_timeout(&address, TIMEOUT).and_then(|stream| get(stream, path));
    match page.context(format_args!("http://{address}{path}"))? {
        Page { status: 200, body, .. } => Ok(body),
        Page { status, .. } => Err(Error::new(format!("http://{address}{path}: {status}"))),
    }
}

/// Sum of all samples of the metric `name` in a Prometheus text, whatever their labels.
pub fn metric_sum(text: &str, name: &str) -> Result<f64> {
    let mut sum = None;
    for line in text.lines() {
        let Some(rest) = line.strip_prefix(name) else {
            continue;
        };
        if !rest.starts_with(['{', ' ']) {
            continue;
        }
        let sample = rest.rsplit_once('}').map_or(rest, |(_, sample)| sample);
        let number = sample.split_whitespace().next().unwrap_or_default();
        let value: f64 = number.parse().context(format_args!("metric line {line:?}"))?;
        *sum.get_or_insert(0.0) += value;
    }
    sum.ok_or_else(|| Error::new(format!("no metric {name}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn samples_of_one_metric_are_added_up_and_others_left_alone() {
        let text = "# HELP a_total x\n# TYPE a_total counter\na_total{f=\"} 7\"} 2\n\
                    a_total{f=\"h\"} 3 1700000000\na_total_more 9\nb 1.5\n";
        assert_eq!(metric_sum(text, "a_total").unwrap().to_bits(), 5.0_f64.to_bits());
        assert_eq!(metric_sum(text, "b").unwrap().to_bits(), 1.5_f64.to_bits());
        assert!(metric_sum(text, "c").is_err());
    }
}
