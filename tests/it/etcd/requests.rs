//! Draws requests, some of them invalid.

use serde_json::{Value as Json, json};
use warlock_store::conformance::Draw;

/// In order. With more than twelve, etcd would sort equal elements in no particular order.
const KEYS: [&str; 12] =
    ["\0", "a", "a\0", "a\0\0", "a\0\u{ff}", "a\x01", "a/1", "a/2", "a\u{ff}", "b", "to", "\u{ff}"];
const VALUES: [&str; 6] = ["", "1", "2", "10", "END", "\0\u{ff}"];
const LEASES: [i64; 4] = [1, 2, -3, i64::MAX];

pub(super) struct Requests {
    pub(super) draw: Draw,
    /// The newest revision, and the oldest one that can be read.
    pub(super) newest: i64,
    pub(super) floor: i64,
    /// Whether the request may be invalid already. Of several faults, either may be reported.
    is_suspect: bool,
}

impl Requests {
    pub(super) const fn new(seed: u64) -> Self {
        Self { draw: Draw(seed), newest: 1, floor: 1, is_suspect: false }
    }

    /// A method and its request.
    pub(super) fn unary(&mut self) -> (&'static str, Json) {
        self.is_suspect = false;
        let id = self.draw.one(&LEASES);
        match self.draw.below(32) {
            0..8 => ("Put", self.put()),
            // In a transaction, etcd takes this revision for a compacted one.
            8 if self.one_in(4) => ("Range", json!({"key": self.key(), "revision": -1})),
            8..16 => ("Range", self.range()),
            16..25 => ("Txn", self.transaction(0)),
            25 => ("DeleteRange", self.deletion()),
            26 | 27 => {
                let ttl = self.draw.one(&[3600, 7200, 86_400, i64::MAX]);
                ("LeaseGrant", json!({"ID": id, "TTL": ttl}))
            }
            28 => ("LeaseRevoke", json!({"ID": id})),
            29 => ("LeaseKeepAlive", json!({"ID": id})),
            30 => ("LeaseTimeToLive", json!({"ID": id, "keys": !self.one_in(4)})),
            _ => ("LeaseLeases", json!({})),
        }
    }

    pub(super) fn watch(&mut self) -> Json {
        self.is_suspect = false;
        let mut request = self.span();
        request["start_revision"] = if self.one_in(3) { 0 } else { self.any_revision() }.into();
        // Warlock keeps what the compacted revision has replaced for one more second.
        request["prev_kv"] = (self.one_in(2) && request["start_revision"] != self.floor).into();
        request["watch_id"] = self.draw.one(&[0, 7]).into();
        request["filters"] = ["NOPUT", "NODELETE"].into_iter().filter(|_| self.one_in(5)).collect();
        request
    }

    /// Often one at an end of the history, or just beyond it.
    pub(super) fn any_revision(&mut self) -> i64 {
        let (floor, within, newest) = (self.floor, self.readable_revision(), self.newest);
        self.draw.one(&[floor - 1, floor, within, within, within, newest, newest + 1]).max(1)
    }

    pub(super) fn one_in(&mut self, cases: usize) -> bool {
        self.draw.below(cases) == 0
    }

    fn may_fail(&mut self, cases: usize) -> bool {
        let may_fail = !self.is_suspect && self.one_in(cases);
        self.is_suspect |= may_fail;
        may_fail
    }

    fn readable_revision(&mut self) -> i64 {
        self.draw.one(&Vec::from_iter(self.floor..=self.newest))
    }

    fn recent_revision(&mut self) -> i64 {
        (self.newest - self.draw.one(&[0, 1, 2, 3, 5, 8, 13, 21])).max(0)
    }

    fn key(&mut self) -> &'static str {
        if self.may_fail(80) { "" } else { self.draw.one(&KEYS) }
    }

    fn span(&mut self) -> Json {
        let (key, other) = (self.key(), self.draw.one(&KEYS));
        let (key, end) = match self.draw.below(8) {
            0..3 => (key, ""),
            3 => (key, other),
            4 | 5 => (key.min(other), "\0"),
            _ => (key.min(other), key.max(other)),
        };
        json!({"key": key, "range_end": end})
    }

    fn put(&mut self) -> Json {
        let value = self.draw.one(&VALUES).repeat(if self.one_in(40) { 3000 } else { 1 });
        let mut request = json!({"key": self.key(), "value": value, "prev_kv": self.one_in(2)});
        if self.may_fail(4) {
            request["lease"] = self.draw.one(&LEASES).into();
            request["ignore_lease"] = self.one_in(15).into();
        } else if self.may_fail(5) {
            request[self.draw.one(&["ignore_value", "ignore_lease"])] = true.into();
            request["value"] = self.draw.one(&["", "", "", "given"]).into();
        }
        request
    }

    fn range(&mut self) -> Json {
        let mut request = self.span();
        let limit = self.draw.one(&[0, 0, 0, 1, 2, 5, -1]);
        request["limit"] = limit.into();
        if self.may_fail(5) {
            request["revision"] = self.any_revision().into();
        } else if self.one_in(3) {
            request["revision"] = self.readable_revision().into();
        }
        if self.one_in(2) {
            // Without an order, etcd applies the limit before it sorts.
            let orders = &["NONE", "ASCEND", "DESCEND"][usize::from(limit > 0)..];
            request["sort_order"] = self.draw.one(orders).into();
            request["sort_target"] =
                self.draw.one(&["KEY", "VERSION", "CREATE", "MOD", "VALUE"]).into();
        }
        for flag in ["keys_only", "count_only", "serializable"] {
            request[flag] = self.one_in(7).into();
        }
        for bound in ["min_mod", "max_mod", "min_create", "max_create"] {
            if self.one_in(9) {
                request[format!("{bound}_revision")] = self.recent_revision().into();
            }
        }
        request
    }

    fn deletion(&mut self) -> Json {
        let mut request = if self.one_in(2) { self.span() } else { json!({"key": self.key()}) };
        request["prev_kv"] = self.one_in(2).into();
        request
    }

    fn transaction(&mut self, depth: usize) -> Json {
        let compare: Json = (0..self.draw.below(3)).map(|_| self.comparison()).collect();
        let [success, failure]: [Json; 2] =
            [5, 4].map(|most| (0..self.draw.below(most)).map(|_| self.operation(depth)).collect());
        json!({"compare": compare, "success": success, "failure": failure})
    }

    fn operation(&mut self, depth: usize) -> Json {
        match self.draw.below(7) {
            _ if self.may_fail(200) => json!({}),
            0 if depth < 2 => json!({"request_txn": self.transaction(depth + 1)}),
            1 => json!({"request_delete_range": self.deletion()}),
            2 | 3 => json!({"request_put": self.put()}),
            _ => json!({"request_range": self.range()}),
        }
    }

    fn comparison(&mut self) -> Json {
        let revision = if self.one_in(3) { 0 } else { self.recent_revision() };
        let (target, field, operand) = match self.draw.below(5) {
            0 => ("VERSION", "version", json!(self.draw.below(4))),
            1 => ("CREATE", "create_revision", json!(revision)),
            2 => ("MOD", "mod_revision", json!(revision)),
            3 => ("VALUE", "value", json!(self.draw.one(&VALUES))),
            _ => ("LEASE", "lease", json!(self.draw.below(3))),
        };
        let mut comparison = self.span();
        comparison["result"] = self.draw.one(&["EQUAL", "GREATER", "LESS", "NOT_EQUAL"]).into();
        comparison["target"] = target.into();
        comparison[field] = operand;
        comparison
    }
}
