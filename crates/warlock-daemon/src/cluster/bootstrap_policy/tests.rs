use std::fs;
use std::path::Path;

use warlock_node::incarnation_of;
use warlock_paxos::{Membership, NodeId, View};
use warlock_runtime::keyring::Keyring;
use warlock_settings::Layers;
use warlock_store::access::{Access, Change, PendingKeys, Trust, TrustChange};
use warlock_store::entry::User;
use warlock_wal::{CHARTER_FILE, ClusterId, ClusterKey};

use super::enact::Drafter;
use super::founding::try_out;
use super::*;

const ADMIN: &str = "user admin on >horse-battery ~* &* +@all\n";
const TOKEN: &str = "q83vEjRWeJCrze8SNFZ4kKvN7xI0VniQq83vEjRWeJA=\n";
const PROTECTED: (&str, &str) = ("security.protected", "on");

/// The directory of a founder, with the files that its settings name.
struct Founder {
    place: tempfile::TempDir,
    identity: Identity<FsDisk>,
}

impl Founder {
    fn new() -> Self {
        let (place, seed) = (tempfile::tempdir().unwrap(), Secret::new([1; 32]));
        let (disk, incarnation) = (FsDisk::open(place.path()).unwrap(), incarnation_of(&seed));
        let identity = Identity::create(disk, "warlock", NodeId::new(1), incarnation, seed);
        Self { place, identity: identity.unwrap() }
    }

    fn path(&self) -> &Path {
        self.place.path()
    }

    /// The value of a setting for a file is its content.
    fn settings(&self, given: &[(&str, &str)]) -> Result<Settings, String> {
        let mut layers = Layers::default();
        let directory = self.path().display().to_string();
        let usual = [("node_id", "1"), ("cluster.start", "bootstrap"), ("data_dir", &directory)];
        for (key, value) in usual.into_iter().chain(given.iter().copied()) {
            let file = key.ends_with("_file").then(|| format!("{directory}/{key}"));
            file.iter().for_each(|file| fs::write(file, value).unwrap());
            layers.flags.push((key.to_owned(), file.unwrap_or_else(|| value.to_owned())));
        }
        layers.settings().map_err(|problems| problems.to_string())
    }

    fn read(&self, given: &[(&str, &str)]) -> Result<Protection, String> {
        let settings = self.settings(given)?;
        Protection::read(&settings, &self.identity, false).map_err(|error| error.to_string())
    }

    fn record(&mut self, policy: Option<&BootstrapPolicy>) {
        store(self.path(), self.identity.incarnation(), policy).unwrap();
        let key = ClusterKey { id: ClusterId::new(7), secret: Secret::new([7; 32]) };
        let first = Membership::new(View::new(1), [NodeId::new(1)]);
        self.identity.record_founding(key, first.record().clone()).unwrap();
    }
}

#[test]
fn the_settings_count_only_until_the_directory_has_a_cluster() {
    let mut open = Founder::new();
    assert_eq!(open.read(&[("security.protected", "off")]).unwrap().closure, None);
    let closure = open.read(&[]).unwrap().closure;
    assert_eq!(closure, Some(Closure { is_total: false, until: Until::Member }));
    open.record(None);
    let later = open.read(&[PROTECTED, ("security.users_file", "nonsense")]).unwrap();
    assert_eq!((later.closure, later.founding.terms), (None, Terms::default()));

    let mut closed = Founder::new();
    let founding = closed.read(&[("security.users_file", ADMIN)]).unwrap().founding;
    closed.record(Some(&BootstrapPolicy::Found(7, founding.clone())));
    let later = closed.read(&[]).unwrap();
    assert_eq!(later.closure, Some(Closure { is_total: true, until: Until::Founded(7) }));
    assert_eq!(later.founding, founding);
    let file = fs::read(closed.path().join(CHARTER_FILE)).unwrap();
    assert!(!String::from_utf8_lossy(&file).contains("horse-battery"));
}

#[test]
fn a_damaged_charter_stops_the_node_and_that_of_another_directory_does_not_count() {
    let mut founder = Founder::new();
    founder.record(Some(&BootstrapPolicy::Inherit(9, true)));
    assert_eq!(load(founder.path(), Incarnation::new(5)).unwrap(), None);
    let path = founder.path().join(CHARTER_FILE);
    let whole = fs::read(&path).unwrap();
    for length in 0..whole.len() {
        fs::write(&path, &whole[..length]).unwrap();
        assert!(founder.read(&[]).unwrap_err().contains("charter is damaged"));
    }
}

#[test]
fn a_token_and_users_enforce_everything() {
    let both = [("cluster.token_file", TOKEN), ("security.users_file", ADMIN)];
    for (given, is_enforced) in [(&both[..], true), (&both[..1], false), (&both[1..], false)] {
        let protection = Founder::new().read(given).unwrap();
        let access = try_out(&protection.founding.changes).unwrap();
        assert_eq!(access.policy.tls_clients.is_required(), is_enforced);
        assert_eq!(access.users.acting(User::ANONYMOUS).is_err(), is_enforced);
        assert_eq!(access.policy.join_token.is_required(), protection.token.is_some());
    }
}

#[test]
fn a_password_and_a_policy_close_the_node_and_survive_in_its_policy() {
    let password = ("security.password", "hunter2");
    for given in [&[password][..], &[password, ("security.users_file", "user default on ~* +@all")]]
    {
        let protection = Founder::new().read(given).unwrap();
        let users = &try_out(&protection.founding.changes).unwrap().users;
        assert!(users.acting(User::ANONYMOUS).is_err());
        assert!(users.named(b"default").unwrap().accepts(b"hunter2"));
    }
    let mut founder = Founder::new();
    let protection = founder.read(&[password, ("cluster.eviction", "volatile-ttl")]).unwrap();
    assert_eq!(protection.closure, Some(Closure { is_total: true, until: Until::Member }));
    founder.record(Some(&BootstrapPolicy::Found(7, protection.founding.clone())));
    assert_eq!(founder.read(&[]).unwrap().founding, protection.founding);
    assert!(
        !fs::read(founder.path().join(CHARTER_FILE)).unwrap().windows(7).any(|it| it == b"hunter2")
    );
}

#[test]
fn files_with_which_the_cluster_would_never_open_stop_the_node() {
    let join_token = format!("warlock-join-1.{0}.{0}", "ab".repeat(32));
    let reader = ("security.users_file", "user reader on >pw ~* +get\n");
    for (given, complaint) in [
        (&[("cluster.token_file", "short")][..], "at least 32 random bytes"),
        (&[("cluster.token_file", &*join_token)], "it holds a join token"),
        (&[("security.users_file", "user admin +nosuchcommand\n")], "security.users_file = "),
        (&[("cluster.token_file", TOKEN), reader], "no user who can log in"),
    ] {
        let error = Founder::new().read(given).unwrap_err();
        assert!(error.contains(complaint), "{error}");
        let founder = Founder::new();
        let error = check_files(&founder.settings(given).unwrap(), false).unwrap_err().to_string();
        assert!(error.contains(complaint), "{error}");
    }
}

#[test]
fn a_check_only_notes_the_faults_of_files_that_the_node_does_not_need() {
    let founder = Founder::new();
    let (users, token) = (("security.users_file", "nonsense"), ("cluster.token_file", "short"));
    assert_eq!(check_files(&founder.settings(&[token]).unwrap(), true).unwrap().len(), 1);
    assert!(check_files(&founder.settings(&[users]).unwrap(), true).is_err());
    let join_token = format!("warlock-join-1.{0}.{0}", "ab".repeat(32));
    let of_joiner = |file| {
        let mut settings = founder.settings(&[file]).unwrap();
        settings.cluster.start = ClusterStart::Join { address: None, observer: false };
        check_files(&settings, false).map_err(|error| error.to_string())
    };
    assert!(of_joiner(users).unwrap_err().contains("security.users_file"));
    assert!(of_joiner((token.0, TOKEN)).unwrap_err().contains("holds no join token"));
    assert_eq!(of_joiner((token.0, &join_token)), Ok(Vec::new()));
}

#[test]
fn a_successor_replaces_the_secret_and_an_authority_whose_key_it_lacks() {
    for has_key in [false, true] {
        let place = tempfile::tempdir().unwrap();
        let keyring = Keyring::open(&AnchoredPath::plain(place.path()), None).unwrap();
        let (old, key_pem) = warlock_runtime::tls::authority::generate().unwrap();
        if has_key {
            keyring.add_authority(old.fingerprint, &key_pem).unwrap();
        }
        let (authority, secret) = (Some(old.clone()), Some([1; 32]));
        let keys = PendingKeys { authority: authority.clone(), secret, holders: Vec::new() };
        let past = [
            TrustChange::Announce { authority: authority.clone(), secret, after: None },
            TrustChange::Activate(keys.id()),
        ];
        let mut drafter = Drafter {
            policy: BootstrapPolicy::Inherit(9, true),
            generator: KeyGenerator::new(keyring),
        };
        let act = drafter.next_act(&Access {
            trust: Trust { authority, secret, ..Trust::default() },
            ..Access::default()
        });
        let changes = [past.map(Change::Trust).to_vec(), act.unwrap().unwrap().changes].concat();
        let access = try_out(&changes).unwrap();
        let Trust { authority, next_authority: None, secret, pending: None } = &access.trust else {
            panic!("{access:?}");
        };
        let (authority, keyring) = (authority.as_ref().unwrap(), &drafter.generator.keyring);
        assert_eq!((*authority == old, access.founded), (has_key, Some(9)));
        assert!(access.policy.is_protected);
        assert!(keyring.authority_key(&authority.fingerprint).is_some());
        assert!(keyring.keys().secret(&secret.unwrap()).is_some());
    }
}
