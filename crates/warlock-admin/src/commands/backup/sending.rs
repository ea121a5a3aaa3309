//! Copies an RDB file into a running Redis or Valkey, with one `RESTORE` for each key.

use std::fs::File;
use std::io::{self, BufReader};
use std::mem;
use std::path::{Path, PathBuf};
use std::time::Duration;

use warlock_client::{Client, Credentials};
use warlock_errors::ErrorCode;
use warlock_rdb::write::Dialect;
use warlock_rdb::{Piece, read_pieces};
use warlock_resp::Value;
use warlock_resp::text::{escape, quote};

use super::series::Membership;
use super::writer::on_thread;
use crate::cli::export::Export;
use crate::cluster::login::{password_in, with_files};
use crate::cluster::query::describe;
use crate::import::connection::{Connection, Requests, bytes};
use crate::import::libraries;
use crate::import::source::{Side, Source};
use crate::output::failure::Failure;
use crate::output::{Output, counted};

/// How long the server may make no progress.
const STALL_MAX: Duration = Duration::from_secs(60);

/// The most commands and bytes that are sent before their replies are read.
const BATCH_COMMANDS: usize = 256;
const BATCH_BYTES: usize = 1 << 20;

pub(super) const AFTER_A_PART: &str =
    "The server may have a part of the data. Remove the cause, and export again with --overwrite.";

/// The server that gets the data.
pub(super) struct Receiver {
    server: Source,
    connection: Connection,
    dialect: Dialect,
    may_replace: bool,
    is_warlock: bool,
    /// The commands that are not sent yet, and what each is about.
    batch: (Requests, Vec<String>),
    database: u64,
}

/// Why the data was not passed on.
enum Stop {
    Unreadable(warlock_rdb::Error),
    Failed(Failure),
}

/// What is done with each key and library.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Pass {
    /// Fail if the server has it, or cannot select its database.
    Check,
    Copy,
}

impl Receiver {
    /// Connects, if the export names a server.
    pub(super) async fn of(export: &Export) -> Result<Option<Self>, Failure> {
        let Some(url) = export.url() else {
            if export.target_ca.is_none() && export.target_cert.is_none() {
                return Ok(None);
            }
            let failure = Failure::new(ErrorCode::InvalidUsage, "the --target flags need a server");
            return Err(failure.advise("Name it as rediss://HOST:PORT."));
        };
        let certificate = export.target_cert.as_deref().zip(export.target_key.as_deref());
        let trust = with_files(Credentials::default(), export.target_ca.as_deref(), certificate)?;
        let server =
            Source::at(url, &trust, password_in("REDISCLI_AUTH"), (Side::Target, STALL_MAX))?;
        let (wanted, may_replace) =
            (export.server.map(crate::cli::export::Server::dialect), export.overwrite);
        on_thread(move || Self::connect(server, wanted, may_replace).map(Some)).await
    }

    fn connect(
        server: Source,
        wanted: Option<Dialect>,
        may_replace: bool,
    ) -> Result<Self, Failure> {
        let mut connection = server.connect()?;
        let info = connection.call(&[b"INFO"]).map_err(|error| server.lost(&error))?;
        let info = String::from_utf8_lossy(bytes(&info)).into_owned();
        let has = |line: &str| info.lines().any(|it| it == line);
        let unfit = |what: &str, next| {
            failure(format!("{} {what}; nothing was copied", server.address), next)
        };
        // Every node of Warlock takes writes.
        let is_warlock = info.contains("warlock_version:");
        let is_replica = has("role:slave") && !is_warlock;
        if has("redis_mode:sentinel") || has("server_mode:sentinel") || is_replica {
            return Err(unfit("is not a master", "Name the master."));
        } else if has("cluster_enabled:1") {
            let next = "Export into a single server, and use redis-cli --cluster import.";
            return Err(unfit("is a node of a Redis Cluster", next));
        }
        let dialect =
            Dialect::of_server(&info).or(wanted.filter(|_| !info.contains("redis_version:")));
        let dialect = dialect.ok_or_else(|| {
            unfit(
                "is older than Redis 7.0, or does not answer INFO",
                "Use a newer server, allow INFO, or give its version with --for.",
            )
        })?;
        Ok(Self {
            server,
            connection,
            dialect,
            may_replace,
            is_warlock,
            batch: Default::default(),
            database: 0,
        })
    }

    /// Fails if the server may be a node of the source, whose newer writes the copy would undo.
    pub(super) async fn require_other_than(mut self, source: &Client) -> Result<Self, Failure> {
        if !self.is_warlock {
            return Ok(self);
        }
        let own = describe::<Membership>(source, "MEMBERSHIP").await?.cluster_id;
        on_thread(move || {
            let reply = self.connection.call(&[b"WARLOCK", b"MEMBERSHIP"]);
            let reply = reply.map_err(|error| self.server.lost(&error))?;
            match serde_json::from_slice::<Membership>(bytes(&reply)) {
                Ok(other) if other.cluster_id != own => Ok(self),
                Ok(_) => Err(failure(
                    format!("{} is a node of the cluster that is exported", self.server.address),
                    "Name the cluster with --addr, and another server as the target.",
                )),
                Err(_) => Err(failure(
                    format!("{} does not say which cluster it belongs to", self.server.address),
                    "Allow its user WARLOCK MEMBERSHIP.",
                )),
            }
        })
        .await
    }

    /// The format that the server takes.
    pub(super) const fn dialect(&self) -> Dialect {
        self.dialect
    }

    /// Copies a file in that format, and returns the address of the server.
    pub(super) async fn take(mut self, file: PathBuf, output: Output) -> Result<String, Failure> {
        on_thread(move || {
            let evicted = self.evicted()?;
            self.pass(Pass::Check, &file, output)?;
            self.pass(Pass::Copy, &file, output)
                .map_err(|it| unfinished(it.advise(AFTER_A_PART)))?;
            if self.evicted()? != evicted {
                let message = format!("{} has evicted keys meanwhile", self.server.address);
                let next = "Raise its maxmemory, and export again with --overwrite.";
                return Err(unfinished(failure(message, next)));
            }
            Ok(self.server.address)
        })
        .await
    }

    fn pass(&mut self, pass: Pass, file: &Path, output: Output) -> Result<(), Failure> {
        let unreadable = |error: &dyn ToString| {
            failure(
                format!("cannot read the export: {}", error.to_string()),
                "Check TMPDIR, and export again.",
            )
        };
        let mut bytes =
            BufReader::new(File::open(file).map_err(|error: io::Error| unreadable(&error))?);
        let (verb, mut count) = (if pass == Pass::Check { "checked" } else { "copied" }, 0);
        let read = read_pieces(&mut bytes, self.dialect, &mut |piece| {
            self.add(pass, piece).map_err(Stop::Failed)?;
            count += 1;
            if self.batch.0.count() >= BATCH_COMMANDS || self.batch.0.length() >= BATCH_BYTES {
                self.send().map_err(Stop::Failed)?;
                output.progress(&format!("{} {verb}", counted(count, "key")));
            }
            Ok(())
        });
        match read {
            Ok(()) => self.send(),
            Err(Stop::Unreadable(error)) => Err(unreadable(&error)),
            Err(Stop::Failed(failure)) => Err(failure),
        }
    }

    fn add(&mut self, pass: Pass, piece: Piece) -> Result<(), Failure> {
        let replace = self.may_replace.then_some(&b"REPLACE"[..]);
        match piece {
            Piece::Key { database, key, deadline_ms, payload } => {
                self.select(database);
                let date = deadline_ms.unwrap_or(0).to_string();
                let words = match pass {
                    Pass::Check if self.may_replace => return Ok(()),
                    Pass::Check => vec![b"EXISTS", &key[..]],
                    Pass::Copy => [b"RESTORE", &key[..], date.as_bytes(), &payload, b"ABSTTL"]
                        .into_iter()
                        .chain(replace)
                        .collect(),
                };
                self.batch.0.push(&words);
                let name = quote(&key[..key.len().min(200)]);
                self.batch.1.push(format!("the key {name} of database {database}"));
            }
            Piece::Library(code) => {
                let subject = format!("the library {}", quote(libraries::name(&code)));
                if pass == Pass::Copy {
                    self.batch.0.push(&[b"FUNCTION", b"LOAD", b"REPLACE", &code]);
                    self.batch.1.push(subject);
                } else if !self.may_replace {
                    let own = libraries::list(&mut self.server)?
                        .map_err(|why| self.refused(&subject, &why))?;
                    if own.get(libraries::name(&code)).is_some_and(|own| *own != code) {
                        return Err(self.exists(&subject));
                    }
                }
            }
        }
        Ok(())
    }

    /// The first pass has shown that the server has the database before any key is copied.
    fn select(&mut self, database: u64) {
        if mem::replace(&mut self.database, database) != database {
            self.batch.0.select(database);
            self.batch.1.push(format!("database {database}"));
        }
    }

    fn send(&mut self) -> Result<(), Failure> {
        let (requests, subjects) = mem::take(&mut self.batch);
        let replies =
            self.connection.exchange(&requests).map_err(|error| self.server.lost(&error))?;
        for (reply, subject) in replies.iter().zip(subjects) {
            if let Value::Error(text) = reply {
                return Err(self.refused(&subject, text));
            } else if *reply == Value::Integer(1) {
                return Err(self.exists(&subject));
            }
        }
        Ok(())
    }

    fn evicted(&mut self) -> Result<Option<String>, Failure> {
        let info =
            self.connection.call(&[b"INFO", b"stats"]).map_err(|error| self.server.lost(&error))?;
        let info = String::from_utf8_lossy(bytes(&info));
        Ok(info.lines().find(|line| line.starts_with("evicted_keys:")).map(str::to_owned))
    }

    fn exists(&self, subject: &str) -> Failure {
        let message = format!("{} has {subject} already; nothing was copied", self.server.address);
        Failure::new(ErrorCode::FileExists, message)
            .advise("Empty the server, or pass --overwrite.")
    }

    fn refused(&self, subject: &str, reply: &str) -> Failure {
        let reply = escape(reply);
        let message = format!("{} refuses {subject}: {reply}", self.server.address);
        failure(message, "Nothing was copied. Remove the cause, and export again.")
    }
}

impl From<warlock_rdb::Error> for Stop {
    fn from(error: warlock_rdb::Error) -> Self {
        Self::Unreadable(error)
    }
}

/// The server has a part of the keys.
fn unfinished(failure: Failure) -> Failure {
    Failure { code: ErrorCode::Unknown, ..failure }
}

const fn failure(message: String, next: &'static str) -> Failure {
    Failure { code: ErrorCode::CommandRejected, message, next }
}
