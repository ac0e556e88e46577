//! How many connections wait until a local server accepts them, as the kernel reports it.
//!
//! The kernel ignores new connections while that queue is full (`tcp-backlog`). From outside this looks like a
//! firewall.

use primacy_core::Address;
use std::fs::File;
use std::io::{BufRead, BufReader};
use std::net::IpAddr;

const TABLES: [&str; 2] = ["/proc/net/tcp", "/proc/net/tcp6"];
/// The state of a listening socket in these tables.
const LISTEN: &str = "0A";

/// The number of waiting connections; 0 if it cannot be read. Blocks.
pub(super) fn length(address: &Address) -> u64 {
    let ips = primacy_runtime::addresses_of(&address.host, address.port);
    let tables = TABLES.iter().filter_map(|table| File::open(table).ok());
    // Listening sockets come first. The connections behind them may be many.
    let listeners = tables.flat_map(|table| {
        BufReader::new(table).lines().skip(1).map_while(|line| Listener::parse(&line.ok()?))
    });
    let ours = listeners.filter(|l| l.port == address.port && (l.ip.is_unspecified() || ips.contains(&l.ip)));
    ours.map(|listener| listener.waiting).sum()
}

#[derive(Debug, PartialEq, Eq)]
struct Listener {
    ip: IpAddr,
    port: u16,
    waiting: u64,
}

impl Listener {
    /// Reads a line of a table; none for a socket that does not listen.
    fn parse(line: &str) -> Option<Listener> {
        let mut fields = line.split_whitespace().skip(1);
        let (ip, port) = fields.next()?.split_once(':')?;
        fields.nth(1).filter(|state| *state == LISTEN)?;
        let (_, waiting) = fields.next()?.split_once(':')?;
        Some(Listener {
            ip: parse_ip(ip)?,
            port: u16::from_str_radix(port, 16).ok()?,
            waiting: u64::from_str_radix(waiting, 16).ok()?,
        })
    }
}

/// The kernel prints an address as words of 32 bits, in the byte order of the machine.
fn parse_ip(hex: &str) -> Option<IpAddr> {
    let word = |at| u32::from_str_radix(hex.get(at..at + 8)?, 16).ok().map(u32::to_ne_bytes);
    let bytes = (0..hex.len()).step_by(8).map(word).collect::<Option<Vec<_>>>()?.concat();
    let v4 = <[u8; 4]>::try_from(&bytes[..]).map(IpAddr::from);
    v4.or_else(|_| <[u8; 16]>::try_from(&bytes[..]).map(IpAddr::from)).ok()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    #[cfg(target_endian = "little")]
    fn listening_sockets_are_read_and_connections_are_not() {
        let line = |local: &str, state: &str| {
            Listener::parse(&format!(
                "   0: {local}:18EB 00000000:0000 {state} 00000000:00000200 00:00000000"
            ))
        };
        let listener = |ip: &str| Some(Listener { ip: ip.parse().unwrap(), port: 6379, waiting: 512 });
        assert_eq!(line("0100007F", LISTEN), listener("127.0.0.1"));
        assert_eq!(line("00000000000000000000000001000000", LISTEN), listener("::1"));
        assert_eq!(line("0100007F", "01"), None);
        assert_eq!(line("0100007", LISTEN), None);
    }
}
