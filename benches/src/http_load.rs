//! Load over HTTP/1.1, on connections that stay open.

use std::net::SocketAddr;

use httparse::{EMPTY_HEADER, Response, Status, parse_chunk_size};

use crate::closed_loop::{Answer, ClosedLoop, Protocol};
use crate::link::Access;
use crate::system::System;
use crate::workload::{Load, OperationSource, Workload};
use crate::{Context as _, Error, Result};

/// Makes the method and target, and the body, of the request for a key.
pub type Template = fn(key: &str) -> (String, String);

/// A system, reached through one route of its HTTP interface. Every response must have status 200.
pub struct Route<'a> {
    /// The system behind the route.
    pub system: &'a dyn System,
    /// Where it serves HTTP.
    pub address: SocketAddr,
    /// The requests.
    pub template: Template,
}

impl System for Route<'_> {
    fn description(&self) -> &str {
        self.system.description()
    }

    fn pids(&self) -> Vec<u32> {
        self.system.pids()
    }

    fn connect(&self, workload: &Workload) -> Result<Box<dyn Load>> {
        let (source, host) = (OperationSource::new(workload), self.address.to_string());
        let http = Http { source, host, template: self.template };
        Ok(Box::new(ClosedLoop::open(self.address, workload, &Access::default(), http)?))
    }
}

struct Http {
    source: OperationSource,
    host: String,
    template: Template,
}

impl Protocol for Http {
    fn append_operation(&mut self, _connection: usize, out: &mut Vec<u8>) {
        let key = self.source.next_operation().key;
        let (line, body) = (self.template)(&String::from_utf8_lossy(&key));
        let length = match body.len() {
            0 => String::new(),
            length => format!("Content-Type: application/json\r\nContent-Length: {length}\r\n"),
        };
        for part in [&line, " HTTP/1.1\r\nHost: ", &self.host, "\r\n", &length, "\r\n", &body] {
            out.extend_from_slice(part.as_bytes());
        }
    }

    fn scan(input: &[u8]) -> Result<Option<Answer>> {
        let mut headers = [EMPTY_HEADER; 32];
        let mut response = Response::new(&mut headers);
        let Status::Complete(head) = response.parse(input).context("a response")? else {
            return Ok(None);
        };
        if response.code != Some(200) {
            return Err(Error::new(format!("the server says: {}", String::from_utf8_lossy(input))));
        }
        let mut headers = response.headers.iter();
        let body = match headers.find(|it| it.name.eq_ignore_ascii_case("content-length")) {
            Some(it) => Some(String::from_utf8_lossy(it.value).parse().context("a length")?),
            None => chunked_length(&input[head..])?,
        };
        let length = body.map(|body: usize| head + body).filter(|length| *length <= input.len());
        Ok(length.map(|length| Answer { length, is_miss: false }))
    }
}

/// The length of a chunked body with its trailer, or `None` while it is incomplete.
fn chunked_length(input: &[u8]) -> Result<Option<usize>> {
    let mut at = 0;
    loop {
        let size = parse_chunk_size(input.get(at..).unwrap_or_default()).context("a chunk")?;
        let Status::Complete((line, size)) = size else { return Ok(None) };
        if size == 0 {
            let end = input[at..].windows(4).position(|bytes| bytes == b"\r\n\r\n");
            return Ok(end.map(|end| at + end + 4));
        }
        at += line + usize::try_from(size).context("a chunk")? + 2;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_response_counts_only_when_it_is_complete() {
        for response in [
            "HTTP/1.1 200 OK\r\ncontent-length: 3\r\n\r\nabc",
            "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n0\r\n\r\n",
            "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1\r\na\r\n0\r\nA: b\r\n\r\n",
        ] {
            let (bytes, length) = (response.as_bytes(), response.len());
            assert!((0..length).all(|cut| Http::scan(&bytes[..cut]).unwrap().is_none()));
            let twice = Http::scan(&bytes.repeat(2)).unwrap();
            assert_eq!(twice, Some(Answer { length, is_miss: false }));
        }
    }

    #[test]
    fn another_status_fails_the_load() {
        let error = Http::scan(b"HTTP/1.1 404 Not Found\r\n\r\n").unwrap_err();
        assert!(error.to_string().contains("404"), "{error}");
    }
}
