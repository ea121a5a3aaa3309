use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use warlock_wal::ClusterKey;

use super::keys::{KEY_BYTES_MAX, KEYS_MAX};
use super::*;

const CLUSTER: Option<ClusterId> = Some(ClusterId::new(5));

fn secret(number: u8) -> Secret {
    Secret::new([number; 32])
}

/// A state that names these secrets; 0 stands for none.
fn standing(version: u64, current: u8, next: u8) -> Standing {
    let name = |number| (number > 0).then(|| fingerprint(&secret(number)));
    let (secret, next_secret) = (name(current), name(next));
    let encrypted = Standing { is_encrypted: true, ..Standing::default() };
    Standing { cluster: CLUSTER, version, secret, next_secret, ..encrypted }
}

/// The accepted secrets, where that of the identity file is 0.
fn accepted(keyring: &Keyring) -> Vec<u8> {
    let first = ClusterKey { id: ClusterId::new(5), secret: secret(0) };
    keyring.keys().accepted(&first).iter().map(|key| key.secret.expose()[0]).collect()
}

#[test]
fn keys_survive_a_restart_in_a_file_that_only_the_owner_reads() {
    let directory = tempfile::tempdir().unwrap();
    let (keyring, path) = (
        Keyring::open(&AnchoredPath::plain(directory.path()), CLUSTER).unwrap(),
        directory.path().join(KEYRING_FILE),
    );
    keyring.follow(&Standing { cluster: CLUSTER, version: 3, ..Standing::default() }).unwrap();
    assert!(!path.exists(), "a cluster without keys has no keyring");
    let name = keyring.add_secret(secret(1)).unwrap();
    keyring.add_authority([7; 32], &"k".repeat(KEY_BYTES_MAX)).unwrap();
    keyring.add_authority([8; 32], &"k".repeat(KEY_BYTES_MAX + 1)).unwrap_err();
    keyring.follow(&standing(4, 0, 1)).unwrap();
    assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);

    let keyring = Keyring::open(&AnchoredPath::plain(directory.path()), CLUSTER).unwrap();
    assert_eq!(keyring.keys().secret(&name).unwrap().expose(), &[1; 32]);
    assert_eq!(keyring.authority_key(&[7; 32]).unwrap().len(), KEY_BYTES_MAX);
    assert_eq!(*keyring.keys().standing(), standing(4, 0, 1));
}

#[test]
fn a_retired_secret_is_forgotten_and_no_replay_brings_it_back() {
    let directory = tempfile::tempdir().unwrap();
    let keyring = Keyring::open(&AnchoredPath::plain(directory.path()), CLUSTER).unwrap();
    let names = [1, 2, 3].map(|number| keyring.add_secret(secret(number)).unwrap());
    assert_eq!(accepted(&keyring), [0]);
    let history = [(0, 1, &[0, 1][..]), (1, 0, &[1]), (1, 2, &[1, 2]), (2, 0, &[2])];
    for (version, (current, next, expected)) in (1..).zip(history) {
        keyring.follow(&standing(version, current, next)).unwrap();
        assert_eq!(accepted(&keyring), expected);
    }
    let keyring = Keyring::open(&AnchoredPath::plain(directory.path()), CLUSTER).unwrap();
    for (version, (current, next, _)) in (1..).zip(history) {
        keyring.follow(&standing(version, current, next)).unwrap();
        assert_eq!(accepted(&keyring), [2]);
    }
    // The third was made for an announcement that is still on its way.
    assert_eq!(names.map(|name| keyring.keys().secret(&name).is_some()), [false, true, true]);
}

#[test]
fn a_secret_that_is_lacking_replaces_nothing_until_it_comes() {
    let directory = tempfile::tempdir().unwrap();
    let keyring = Keyring::open(&AnchoredPath::plain(directory.path()), CLUSTER).unwrap();
    keyring.follow(&standing(2, 1, 0)).unwrap();
    assert_eq!(accepted(&keyring), [0]);
    keyring.add_secret(secret(1)).unwrap();
    assert!(keyring.keys().is_behind(&standing(2, 1, 0)));
    keyring.follow(&standing(2, 1, 0)).unwrap();
    assert_eq!(accepted(&keyring), [1]);
}

#[test]
fn refused_announcements_push_out_no_key_in_force() {
    let directory = tempfile::tempdir().unwrap();
    let keyring = Keyring::open(&AnchoredPath::plain(directory.path()), CLUSTER).unwrap();
    keyring.add_secret(secret(1)).unwrap();
    keyring.follow(&standing(1, 1, 0)).unwrap();
    (2..20).for_each(|number| _ = keyring.add_secret(secret(number)).unwrap());
    assert_eq!((keyring.keys().secrets.len(), accepted(&keyring)), (KEYS_MAX, vec![1]));
}

#[test]
fn a_recovered_cluster_keeps_the_keys_and_can_prove_where_it_comes_from() {
    let [old, joiner] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let keyring = Keyring::open(&AnchoredPath::plain(old.path()), CLUSTER).unwrap();
    keyring.add_secret(secret(1)).unwrap();
    keyring.follow(&standing(9, 1, 0)).unwrap();
    let (former, recovered) = (ClusterId::new(5), Some(ClusterId::new(6)));
    let original = keyring.keys();
    assert!(original.warrants(former).is_empty());

    let keys = Keyring::open(&AnchoredPath::plain(old.path()), recovered).unwrap().keys();
    Keyring::open(&AnchoredPath::plain(joiner.path()), None).unwrap().adopt(&keys).unwrap();
    let keyring = Keyring::open(&AnchoredPath::plain(joiner.path()), recovered).unwrap();
    assert!(original.yields_to(former, &keyring.keys().warrants(former)));
    let of_backups = ClusterKey { id: former, secret: secret(0) }.ended().secret;
    assert!(!original.yields_to(former, &[of_backups]) && Keys::default().yields_to(former, &[]));
    assert_eq!((accepted(&keyring), keyring.keys().standing().version), (vec![1], 0));
    assert_eq!(
        accepted(&Keyring::open(&AnchoredPath::plain(joiner.path()), None).unwrap()),
        [0],
        "it had not joined"
    );
}

#[test]
fn every_damage_is_noticed() {
    let mut keys = Keys::default();
    keys.add_secret(secret(1));
    keys.add_authority([7; 32], "key");
    let good = format::file(&keys);
    for place in 0..good.len() {
        let mut bad = good.clone();
        bad[place] ^= 1;
        assert_eq!(format::parse(&bad).unwrap_err(), format::Flaw::Damaged);
        assert_eq!(format::parse(&good[..place]).unwrap_err(), format::Flaw::Damaged);
    }
    assert_eq!(format::file(&format::parse(&good).unwrap()), good);
}
