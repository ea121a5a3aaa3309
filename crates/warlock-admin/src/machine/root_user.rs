//! The administrator that root of a member is, and its stored credentials.
//!
//! The file has the password, and the id of the cluster that knows it. The certificate authority is
//! read from the data directory at each use, so it follows a rotation and a restore.

use std::io;
use std::net::{TcpStream, ToSocketAddrs as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use std::{env, fs, thread};

use sha2::{Digest as _, Sha256};
use warlock_client::internal::{Address, Tls, is_socket_path};
use warlock_client::{Credentials, text_file};
use warlock_errors::ErrorCode;
use warlock_settings::files::{Member, ROOT_CREDENTIALS_FILE};
use warlock_wal::{CA_FILE, ENROL_ADMIN_FILE};

use super::address::host_of;
use super::settings::{Found, Written};
use super::{Machine, write_file};
use crate::cli::{Action, Arguments, Stored};
use crate::output::Output;
use crate::output::failure::Failure;

const NAME_PREFIX: &str = "warlock-root-n";

/// The comment before the id of the cluster.
const CLUSTER: &str = "# Only for the cluster ";

/// How long a node at another address has for each step of showing its certificate.
const PROBE_MAX: Duration = Duration::from_secs(2);

/// How long a command waits for the node of this machine to learn of a new authority.
const TRUST_MAX: Duration = Duration::from_secs(5);

/// Pause between two looks at `ca.pem`.
const LOOK_PAUSE: Duration = Duration::from_millis(20);

/// The name of the user of the machine with this node.
pub(crate) fn name(node: u16) -> String {
    format!("{NAME_PREFIX}{node}")
}

/// The node whose machine has this user.
pub(crate) fn node_of(user: &str) -> Option<u16> {
    user.strip_prefix(NAME_PREFIX)?.parse().ok()
}

pub(crate) fn file(machine: &Machine) -> PathBuf {
    machine.settings_directory().join(ROOT_CREDENTIALS_FILE)
}

/// 256 random bits as text.
pub(crate) fn draw_secret() -> Result<String, Failure> {
    let mut random = [0; 32];
    let failed = |it| Failure::new(ErrorCode::SystemResources, format!("no random numbers: {it}"));
    getrandom::fill(&mut random).map_err(failed)?;
    Ok(hex::encode(random))
}

pub(crate) fn hash(password: &str) -> String {
    hex::encode(Sha256::digest(password))
}

/// Stores a new password, and then asks the node to set it. The node does so when it next serves.
pub(crate) fn renew(machine: &Machine, data_dir: &Path, member: &Member) -> Result<(), Failure> {
    let password = draw_secret()?;
    withdraw_request(data_dir);
    store(machine, member, &password)?;
    request(data_dir, member.node, &password)
}

pub(crate) fn store(machine: &Machine, member: &Member, password: &str) -> Result<(), Failure> {
    let (id, user) = (&member.cluster_id, name(member.node));
    let text = format!("{CLUSTER}{id}\nuser = {user}\npassword = {password}\n");
    write_file(&file(machine), &text, 0o600)
}

pub(crate) fn request(data_dir: &Path, node: u16, password: &str) -> Result<(), Failure> {
    // The node must read it, and the hash of 256 random bits is no secret.
    write_file(
        &data_dir.join(ENROL_ADMIN_FILE),
        &format!("{} {}", name(node), hash(password)),
        0o644,
    )
}

/// Whether the node has yet to set the password.
pub(crate) fn is_requested(data_dir: &Path) -> bool {
    data_dir.join(ENROL_ADMIN_FILE).exists()
}

fn withdraw_request(data_dir: &Path) {
    let _absent = fs::remove_file(data_dir.join(ENROL_ADMIN_FILE));
}

/// The stored user and password, if they are for the cluster of this `member`.
pub(crate) fn read(machine: &Machine, member: &Member) -> Option<Credentials> {
    let text = read_text(machine).ok()?;
    let id = text.lines().find_map(|line| line.strip_prefix(CLUSTER))?;
    text.parse().ok().filter(|_| member.continues(id))
}

/// Adds the authorities that the node of `data_dir` trusts.
pub(crate) fn with_ca(credentials: Credentials, data_dir: &Path) -> Option<Credentials> {
    credentials.with_ca_file(data_dir.join(CA_FILE)).ok()
}

/// Has a command line that names no login use the stored one, if it addresses that cluster.
pub(crate) fn apply(arguments: &mut Arguments) {
    let machine = Machine::this();
    let has_password = env::var_os("WARLOCK_PASSWORD").is_some_and(|it| !it.is_empty());
    let has_user = arguments.urls.iter().any(|it| it.user.is_some() || it.password.is_some());
    if has_password || has_user || arguments.login.is_given() {
        return;
    }
    match read_text(&machine) {
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
            arguments.login.stored = Stored::OnlyForRoot;
        }
        Err(_) => {}
        Ok(_) => {
            if arguments.is_addr_default {
                arguments.login.stored = Stored::Unusable;
            }
            let Some((written, member)) = machine.member() else { return };
            let credentials = read(&machine, &member);
            let Some(credentials) =
                credentials.and_then(|it| with_ca(it, &written.settings.data_dir))
            else {
                return;
            };
            if arguments.is_addr_default {
                choose_nodes(arguments, &written, &member);
            }
            if arguments.is_addr_default
                || leads_to_cluster(&arguments.addr, &written, &credentials)
            {
                arguments.login.stored = Stored::Used(credentials);
            }
        }
    }
}

/// Addresses the node of this machine. If that is stopped, a command about the whole cluster goes
/// to the other members.
fn choose_nodes(arguments: &mut Arguments, written: &Written, member: &Member) {
    let port = written.settings.shared.ports.client;
    let mut nodes =
        Vec::from_iter(member.others().iter().map(|it| format!("{}:{port}", host_of(it))));
    let is_stopped = || {
        let connected = TcpStream::connect(&written.local_address);
        connected.is_err_and(|it| it.kind() == io::ErrorKind::ConnectionRefused)
    };
    if nodes.is_empty() || arguments.action.is_about_one_node() || !is_stopped() {
        nodes = vec![written.local_address.clone()];
    } else if let Action::Check { node, .. } = &mut arguments.action {
        node.get_or_insert(member.node);
    }
    arguments.urls = nodes.iter().filter_map(|it| Address::parse(it).ok()).collect();
    arguments.addr = nodes;
}

/// Waits until the stored login trusts all of `bundle`. The node writes `ca.pem` a moment after a
/// change, and the next command may already meet a certificate of the new authority.
pub(crate) async fn await_trust(bundle: &str) {
    let machine = Machine::this();
    let Ok(Found::Written(written)) = Found::on(&machine) else { return };
    let (path, deadline) = (written.settings.data_dir.join(CA_FILE), Instant::now() + TRUST_MAX);
    while fs::read_to_string(&path).is_ok_and(|it| it != bundle) && Instant::now() < deadline {
        tokio::time::sleep(LOOK_PAUSE).await;
    }
}

/// Waits until the stored login can be used: a node writes `ca.pem` and sets the password when it
/// first serves. An earlier attempt would count as a failed login. Returns whether it has waited.
pub(crate) async fn await_login(limit: Duration, output: &Output) -> Result<bool, Failure> {
    let (machine, deadline) = (Machine::this(), Instant::now() + limit);
    let Some((written, member)) = machine.member() else { return Ok(false) };
    let (node, data_dir) = (member.node, &written.settings.data_dir);
    let Some(credentials) = read(&machine, &member) else { return Ok(false) };
    let is_pending = || is_requested(data_dir) || with_ca(credentials.clone(), data_dir).is_none();
    if !is_pending() {
        return Ok(false);
    }
    let reason = "it has not served since `init` or `join`";
    while is_pending() && Instant::now() < deadline {
        output.progress(&format!("waiting for n{node}: {reason}"));
        tokio::time::sleep(LOOK_PAUSE).await;
    }
    output.progress_end();
    if is_requested(data_dir) {
        let message = format!("n{node} is not ready after {limit:?}: {reason}");
        let next = "Start the node, read its log, or allow more time with --timeout.";
        return Err(Failure::new(ErrorCode::TimedOut, message).advise(next));
    }
    Ok(true)
}

/// systemd hands the file to the backup unit, which does not run as root.
fn read_text(machine: &Machine) -> io::Result<String> {
    let handed =
        env::var_os("CREDENTIALS_DIRECTORY").map(|it| Path::new(&it).join(ROOT_CREDENTIALS_FILE));
    let path = handed.filter(|it| it.exists()).unwrap_or_else(|| file(machine));
    text_file::read_string(&path, warlock_client::limits::CREDENTIALS_BYTES_MAX)
}

/// Whether one of the `addresses` is that of the machine's node, or shows a certificate of its
/// cluster. TLS keeps the password from other clusters in any case, but they may need no login.
fn leads_to_cluster(addresses: &[String], written: &Written, credentials: &Credentials) -> bool {
    // A Unix socket has no TLS.
    if addresses.iter().any(|it| is_socket_path(it)) {
        return false;
    }
    let own = [written.local_address.clone(), written.settings.client_address()];
    if addresses.iter().any(|it| own.contains(it)) {
        return true;
    }
    let Ok(tls) = Tls::new(credentials) else { return false };
    let (verdicts, answers) = std::sync::mpsc::channel();
    for address in addresses {
        let (tls, address, verdicts) = (tls.clone(), address.clone(), verdicts.clone());
        thread::spawn(move || verdicts.send(handshake(&tls, &address).is_ok()));
    }
    drop(verdicts);
    answers.iter().any(|is_member| is_member)
}

fn handshake(tls: &Tls, address: &str) -> io::Result<()> {
    let mut sockets = address.to_socket_addrs()?;
    let socket = sockets.find_map(|it| TcpStream::connect_timeout(&it, PROBE_MAX).ok());
    let mut socket = socket.ok_or(io::ErrorKind::NotConnected)?;
    socket.set_read_timeout(Some(PROBE_MAX))?;
    let mut session = tls.session(address)?;
    session.complete_io(&mut socket)?;
    if session.is_handshaking() { Err(io::ErrorKind::TimedOut.into()) } else { Ok(()) }
}
