//! `warlock-admin backup` against a node that sends the snapshot of a future release.

use std::net::TcpListener;
use std::process::{Command, Output};
use std::{fs, thread};

use serde_json::{Value as Json, json};
use tempfile::TempDir;
use warlock_support::ports::free_address;
use warlock_tests::releases::{Release, data};
use warlock_tests::{Client, admin, text};

use crate::operations::upgrade::crc32c;

const PART_BYTES: usize = 1000;
const FUTURE: u8 = 99;

/// A snapshot without its checksums, as `docs/internals/format-snapshot.md` describes it.
#[derive(Clone)]
struct Snapshot {
    header: Vec<u8>,
    chunks: Vec<Vec<u8>>,
}

impl Snapshot {
    /// The header and the first chunk of a real backup, and a kind of chunk that no release has.
    fn with_unknown_records() -> Self {
        let directory = TempDir::new().unwrap();
        let file = data::unpack(&Release::at("beb6d3f"), "memory", directory.path());
        let file = fs::read(file).unwrap();
        let length = |at: usize| u32::from_le_bytes(*file[at..].first_chunk().unwrap()) as usize;
        let end = 146 + length(134) + length(138) + length(142);
        let first = file[end + 8..][..length(end)].to_vec();
        Self { header: file[..end].to_vec(), chunks: vec![first, vec![b'?'; 3 * PART_BYTES]] }
    }

    fn encode(&self) -> Vec<u8> {
        let mut file = self.header.clone();
        let mut checksums = crc32c(&[&file[..8], &file[12..]].concat()).to_le_bytes().to_vec();
        file[8..12].copy_from_slice(&checksums);
        for (number, chunk) in (0_u64..).zip(self.chunks.iter().chain([&Vec::new()])) {
            let length = u32::try_from(chunk.len()).unwrap().to_le_bytes();
            let checksum = crc32c(&[&number.to_le_bytes()[..], &length, chunk].concat());
            checksums.extend(checksum.to_le_bytes());
            file.extend([&length[..], &checksum.to_le_bytes(), chunk].concat());
        }
        let mut footer = b"WLKsnend".to_vec();
        footer.extend((file.len() as u64 + 32).to_le_bytes());
        footer.extend((self.chunks.len() as u64 + 1).to_le_bytes());
        footer.extend(crc32c(&checksums).to_le_bytes());
        footer.extend(crc32c(&footer).to_le_bytes());
        [file, footer].concat()
    }
}

/// A file for each version number that a later release can raise.
fn newer_files() -> [(&'static str, Vec<u8>); 3] {
    let snapshot = Snapshot::with_unknown_records();
    let changed = |change: fn(&mut Snapshot)| {
        let mut snapshot = snapshot.clone();
        change(&mut snapshot);
        snapshot.encode()
    };
    [
        ("feature version", changed(|it| it.header[44] = FUTURE)),
        ("snapshot version", changed(|it| it.chunks[0][1] = FUTURE)),
        ("format version", changed(|it| it.header[12] = FUTURE)),
    ]
}

/// Starts a stand-in for a node that offers `file` as its backup, and returns its address.
fn offer(file: &[u8]) -> String {
    offer_with(file, "+OK\r\n")
}

/// Offers a backup like `offer`, with this reply to the confirmation of the backup.
fn offer_with(file: &[u8], confirmed: &'static str) -> String {
    let listener = TcpListener::bind(free_address().unwrap()).unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let file = file.to_vec();
    thread::spawn(move || {
        for mut peer in listener.incoming().flatten().flat_map(Client::new) {
            let file = file.clone();
            thread::spawn(move || {
                while let Ok(request) = peer.receive() {
                    let _closed = peer.send_raw(&reply(&text(&request), &file, confirmed));
                }
            });
        }
    });
    address
}

fn reply(request: &str, file: &[u8], confirmed: &str) -> Vec<u8> {
    let bulk = |bytes: &[u8]| [format!("${}\r\n", bytes.len()).as_bytes(), bytes, b"\r\n"].concat();
    let object = |object: Json| bulk(object.to_string().as_bytes());
    match Vec::from_iter(request.trim_matches(['[', ']']).split(' '))[..] {
        ["HELLO", ..] => b"%0\r\n".to_vec(),
        ["WARLOCK", "MEMBERSHIP"] => {
            object(json!({"node": 1, "view": 1, "transitional": false, "members": []}))
        }
        ["WARLOCK", "STATUS"] => object(json!({
            "cluster": "released", "view": 1, "master": 1, "nodes": [], "feature_version": FUTURE,
            "reads": "lease",
        })),
        ["WARLOCK", "BACKUP"] => {
            object(json!({"node": 1, "slot": 5, "bytes": file.len(), "part_bytes": PART_BYTES}))
        }
        ["WARLOCK", "BACKUP", "CONFIRM"] => confirmed.into(),
        ["WARLOCK", "BACKUP", _, offset] => {
            bulk(file[offset.parse().unwrap()..].chunks(PART_BYTES).next().unwrap())
        }
        _ => b"+OK\r\n".to_vec(),
    }
}

fn run(directory: &TempDir, address: &str, arguments: &str) -> Output {
    let mut command = Command::new(admin());
    command.current_dir(directory).args(["--addr", address]).args(arguments.split(' '));
    command.output().unwrap()
}

#[track_caller]
fn assert_ends(output: &Output, code: i32, message: &str) {
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.code() == Some(code) && said.contains(message), "{output:?}");
}

#[test]
fn a_newer_backup_is_saved_with_a_warning() {
    for (version, file) in newer_files() {
        let directory = TempDir::new().unwrap();
        let address = offer(&file);
        let warning = format!("not verified, because a newer version wrote it: {version} {FUTURE}");

        let saved = run(&directory, &address, "--json backup saved");
        assert_ends(&saved, 0, &warning);
        assert_eq!(fs::read(directory.path().join("saved")).unwrap(), file);
        let summary: Json = serde_json::from_slice(&saved.stdout).unwrap();
        assert_eq!(summary["verified"], "checksums");
        assert_eq!(summary["bytes"], file.len());
        assert_eq!(summary.get("digest"), Some(&Json::Null));
        assert_eq!(summary["cluster"] == "released", version != "format version");

        let piped = run(&directory, &address, "backup -");
        assert_ends(&piped, 0, &warning);
        assert_eq!(piped.stdout, file);

        assert_ends(&run(&directory, &address, "verify saved"), 1, &warning);
        assert_ends(&run(&directory, &address, "export dump.rdb"), 1, "[backup-too-new]");
    }
}

#[test]
fn a_backup_is_good_although_its_node_takes_no_confirmation() {
    let [(_, file), ..] = newer_files();
    for (reply, is_reported) in [
        ("-ERR syntax error. Try WARLOCK HELP.\r\n", false),
        ("-REFUSED this node has sent no backup since its start [no-backup-sent]\r\n", true),
    ] {
        let directory = TempDir::new().unwrap();
        let saved = run(&directory, &offer_with(&file, reply), "backup saved");
        let said = String::from_utf8_lossy(&saved.stderr);
        assert!(saved.status.success(), "{said}");
        assert_eq!(said.contains("monitoring may miss it"), is_reported, "{said}");
        assert_eq!(fs::read(directory.path().join("saved")).unwrap(), file);
    }
}

#[track_caller]
fn assert_refused(file: &[u8], message: &str) {
    let directory = TempDir::new().unwrap();
    let address = offer(file);
    assert_ends(&run(&directory, &address, "backup saved"), 1, message);
    assert_eq!(directory.path().read_dir().unwrap().count(), 0);
    let piped = run(&directory, &address, "backup -");
    assert_ends(&piped, 1, message);
    assert!(piped.stdout.len() < file.len());
}

#[test]
fn a_damaged_newer_backup_is_refused() {
    for (_, file) in newer_files() {
        // In the header, in the last chunk, and in the footer.
        for offset in [20, file.len() - 100, file.len() - 1] {
            let mut damaged = file.clone();
            damaged[offset] ^= 1;
            assert_refused(&damaged, "damaged");
        }
        assert_refused(&file[..file.len() - 32], "damaged or cut short");
        assert_refused(&[&file[..], b"more"].concat(), "damaged or cut short");
    }
}

#[test]
fn unknown_records_without_a_newer_version_are_refused() {
    let mut snapshot = Snapshot::with_unknown_records();
    assert_refused(&snapshot.encode(), "cannot be restored");
    snapshot.chunks[0][1] = 0;
    assert_refused(&snapshot.encode(), "cannot be restored");
}
