//! The page `/metrics` of the etcd port.

use std::sync::Arc;

use axum::http::{HeaderMap, HeaderValue, Response, header};
use prometheus_client::encoding::text;
use prometheus_client::registry::Registry;
use warlock_bridge::link::Peer;
use warlock_node::Shared;

use super::collector::etcd::EtcdCollector;
use super::exposition::Format;
use super::guard::{SecurityHints, admit};

pub(crate) struct EtcdMetrics {
    collector: EtcdCollector,
    hints: SecurityHints,
}

impl EtcdMetrics {
    pub(crate) fn new(shared: Arc<Shared>, hints: SecurityHints) -> Self {
        Self { collector: EtcdCollector::new(shared), hints }
    }

    pub(crate) fn sample_peers(&self) {
        self.collector.sample_peers();
    }

    /// The node's series in the classic format, or the refusal of `tls-http` or `http-auth`.
    pub(crate) fn page(&self, visitor: &Peer, headers: &HeaderMap) -> Response<String> {
        if let Err(refusal) = admit(&self.collector.shared, &self.hints, visitor, headers) {
            return refusal.page();
        }
        let (mut registry, mut series) = (Registry::with_prefix("etcd"), String::new());
        registry.register_collector(Box::new(self.collector.clone()));
        text::encode_registry(&mut series, &registry).expect("a string takes any text");
        let mut page = Response::new(Format::Classic.render(series));
        let kind = HeaderValue::from_static(Format::Classic.content_type());
        page.headers_mut().insert(header::CONTENT_TYPE, kind);
        page
    }
}
