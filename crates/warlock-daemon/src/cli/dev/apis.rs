//! The ports that a node of a development cluster opens only where they are free.

use std::net::{SocketAddr, TcpListener};

use super::{DevOptions, PORT_SPAN, complain, loopback};

#[derive(Clone, Copy, Debug)]
pub(super) struct Api {
    /// Its setting, which may be given only to turn it off.
    pub(super) setting: &'static str,
    name: &'static str,
    /// Its distance from the client port.
    offset: u16,
}

pub(super) const GATEWAY: Api =
    Api { setting: "gateway.listen", name: "gateway", offset: 3 * PORT_SPAN };
pub(super) const ETCD: Api =
    Api { setting: "etcd.listen", name: "etcd API", offset: 4 * PORT_SPAN };
pub(super) const APIS: [Api; 2] = [GATEWAY, ETCD];

impl Api {
    pub(super) fn is_set_by(flag: &str) -> bool {
        APIS.iter().any(|api| api.setting == flag)
    }

    /// Its address on a node, unless it is turned off. The highest base ports leave no room for it.
    pub(super) fn address(self, options: &DevOptions, node: u16) -> Option<SocketAddr> {
        let port = (options.base_port + node - 1).checked_add(self.offset);
        port.filter(|_| self.is_wanted(options)).map(loopback)
    }

    pub(super) fn complain_without_room(self, options: &DevOptions, node: u16) {
        if self.is_wanted(options) && self.address(options, node).is_none() {
            complain(&format!(
                "node {node} has no {}: choose a lower --base-port for one",
                self.name
            ));
        }
    }

    /// Takes it out of the command line of a node if its port is taken.
    pub(super) fn drop_if_taken(self, node: u16, arguments: &mut Vec<String>) {
        if let Some((place, address)) = self.find(arguments)
            && let Err(error) = TcpListener::bind(address)
        {
            let (name, port) = (self.name, address.port());
            complain(&format!(
                "node {node} has no {name}, because port {port} cannot be used: {error}; stop what \
                 uses it or choose another --base-port"
            ));
            arguments.drain(place..place + 2);
        }
    }

    /// The place of its flag in a command line, and its address.
    pub(super) fn find(self, arguments: &[String]) -> Option<(usize, SocketAddr)> {
        let place = arguments.iter().position(|it| it.strip_prefix("--") == Some(self.setting))?;
        Some((place, arguments.get(place + 1)?.parse().ok()?))
    }

    fn is_wanted(self, options: &DevOptions) -> bool {
        options.settings.iter().all(|(flag, _)| flag != self.setting)
    }
}
