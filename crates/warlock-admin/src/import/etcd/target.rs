//! Fills the cluster with `ETCD.IMPORT`, and reads it back.

use std::collections::BTreeSet;

use bytes::Bytes;
use warlock_errors::ErrorCode;
use warlock_etcd_messages::KeyValue;
use warlock_resp::Value;

use crate::import::cluster::Cluster;
use crate::import::connection::{Requests, bytes, items};
use crate::import::endpoint::Endpoint;
use crate::import::limits::{BATCH_COMMANDS, BATCH_LENGTH, PIPELINE_LENGTH};
use crate::import::unfit;
use crate::output::failure::Failure;

/// One run of an import. After a failover, any request may be executed twice.
pub(super) struct Target {
    cluster: Cluster,
    run: String,
}

impl Target {
    pub(super) fn new(cluster: Cluster) -> Self {
        let run = getrandom::u64().expect("the system has random numbers") >> 1;
        Self { cluster, run: run.to_string() }
    }

    /// Returns the revision at which the keys can be read.
    pub(super) fn begin(&mut self, revision: i64) -> Result<i64, Failure> {
        let reply = accepted(self.step("BEGIN", &[revision.to_string().into()])?)?;
        integer(&reply).ok_or_else(|| Failure::unexpected("ETCD.IMPORT"))
    }

    /// Deletes all etcd keys and leases. `BEGIN` refuses if a lease is left.
    pub(super) fn clear(&mut self) -> Result<(), Failure> {
        for id in self.lease_ids()? {
            self.cluster.call(&["ETCD.LEASE", "REVOKE", &id.to_string()].map(str::as_bytes))?;
        }
        let everything = ["ETCD.TXN", "DEL", "\0", "TO", "\0"].map(str::as_bytes);
        accepted(self.cluster.call(&everything)?).map(drop)
    }

    pub(super) fn add_keys(&mut self, pairs: &[KeyValue]) -> Result<(), Failure> {
        let (mut words, mut length) = (Vec::new(), 0);
        for (index, pair) in pairs.iter().enumerate() {
            let numbers = [pair.create_revision, pair.mod_revision, pair.version, pair.lease];
            words.extend([pair.key.clone(), pair.value.clone()]);
            words.extend(numbers.map(|it| Bytes::from(it.to_string())));
            length += pair.key.len() + pair.value.len();
            if length >= BATCH_LENGTH || index + 1 == pairs.len() {
                accepted(self.step("KEYS", &words)?)?;
                (words, length) = (Vec::new(), 0);
            }
        }
        Ok(())
    }

    /// Adds leases by their ids and seconds. The cluster raises 0 to its least time to live.
    pub(super) fn add_leases(&mut self, leases: &[(i64, u64)]) -> Result<(), Failure> {
        for batch in leases.chunks(BATCH_COMMANDS) {
            let mut requests = Requests::default();
            for (id, ttl) in batch {
                let (id, ttl) = (id.to_string(), ttl.to_string());
                requests.push(&["ETCD.IMPORT", "LEASE", &self.run, &id, &ttl].map(str::as_bytes));
            }
            let replies = self.cluster.exchange(&requests)?;
            replies.into_iter().try_for_each(|reply| accepted(reply).map(drop))?;
        }
        Ok(())
    }

    /// A repeated `END` is refused, but so is `ABORT` then. Reading back tells how the run ended.
    pub(super) fn end(&mut self) -> Result<(), Failure> {
        match accepted(self.step("END", &[])?) {
            Err(failure) if self.abort()? => Err(failure),
            Ok(_) | Err(_) => Ok(()),
        }
    }

    /// Drops what was imported. Says whether the run was still going.
    pub(super) fn abort(&mut self) -> Result<bool, Failure> {
        Ok(accepted(self.step("ABORT", &[])?).is_ok())
    }

    /// The next keys at a revision, and none at the end.
    pub(super) fn page(&mut self, revision: i64, after: &[u8]) -> Result<Vec<KeyValue>, Failure> {
        let options = format!("TO \0 REV {revision} BYTES {PIPELINE_LENGTH}");
        let start = [after, &[0]].concat();
        let mut words = vec![&b"ETCD.TXN_RO"[..], b"GET", &start];
        words.extend(options.split(' ').map(str::as_bytes));
        self.list(&words, |pair| {
            let [key, value, created, revision, version, lease] = items(pair) else { return None };
            Some(KeyValue {
                key: Bytes::copy_from_slice(bytes(key)),
                value: Bytes::copy_from_slice(bytes(value)),
                create_revision: integer(created)?,
                mod_revision: integer(revision)?,
                version: integer(version)?,
                lease: integer(lease)?,
            })
        })
    }

    /// The setting `etcd.request_max`, if the node serves the API and the user may ask.
    pub(super) fn request_bytes_max(&mut self) -> Option<u64> {
        let reply = self.cluster.call(&["WARLOCK", "STATUS"].map(str::as_bytes)).ok()?;
        let status: serde_json::Value = serde_json::from_slice(bytes(&reply)).ok()?;
        status["etcd_request_bytes_max"].as_u64()
    }

    pub(super) fn lease_ids(&mut self) -> Result<BTreeSet<i64>, Failure> {
        self.list(&[b"ETCD.LEASE_RO", b"LIST"], integer).map(BTreeSet::from_iter)
    }

    /// The array with which the reply to a read begins.
    fn list<T>(
        &mut self,
        words: &[&[u8]],
        parse: fn(&Value) -> Option<T>,
    ) -> Result<Vec<T>, Failure> {
        let reply = accepted(self.cluster.call(words)?)?;
        let list = items(&reply).first().and_then(|it| items(it).iter().map(parse).collect());
        list.ok_or_else(|| Failure::unexpected(&String::from_utf8_lossy(words[0])))
    }

    fn step(&mut self, verb: &str, arguments: &[Bytes]) -> Result<Value, Failure> {
        let mut words = ["ETCD.IMPORT", verb, &self.run].map(str::as_bytes).to_vec();
        words.extend(arguments.iter().map(|it| &it[..]));
        self.cluster.call(&words)
    }
}

fn accepted(reply: Value) -> Result<Value, Failure> {
    let Value::Error(text) = reply else { return Ok(reply) };
    let next = match ErrorCode::of_reply(&text) {
        Some(code) => code.remedy(),
        None => "`warlock-admin status` shows the cluster's etcd keys and leases.",
    };
    Err(unfit(format!("the cluster refuses: {}", text.trim_start_matches("ERR ")), next))
}

const fn integer(value: &Value) -> Option<i64> {
    if let Value::Integer(number) = value { Some(*number) } else { None }
}
