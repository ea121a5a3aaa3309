//! Network addresses as text.

/// Splits `host:port` or `[host]:port`. The port is 0 if it is missing or malformed.
#[must_use]
pub fn split_address(address: &str) -> (&str, u16) {
    let Some((host, port)) = address.rsplit_once(':') else { return (address, 0) };
    let host = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
    (host, port.parse().unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_of_every_kind_are_split() {
        assert_eq!(split_address("10.0.0.1:7001"), ("10.0.0.1", 7001));
        assert_eq!(split_address("[::1]:7001"), ("::1", 7001));
        assert_eq!(split_address("node.example:1"), ("node.example", 1));
        assert_eq!(split_address(""), ("", 0));
    }
}
