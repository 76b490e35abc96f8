//! Which user of this machine owns the other end of a loopback connection, by the kernel's tables of TCP sockets (`proc_net(5)`).

use std::fs::File;
use std::io::{BufRead, BufReader};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

/// An IPv6 socket can be connected to an IPv4 address, so a caller may be in either.
const TABLES: [&str; 2] = ["/proc/self/net/tcp", "/proc/self/net/tcp6"];

/// Returns the ID of the user whose socket at `local` is connected to `remote`. `None` if no process has such a socket, or if
/// the kernel does not tell. Blocks.
pub(super) fn socket_owner(local: SocketAddr, remote: SocketAddr) -> Option<u32> {
    let tables = TABLES.iter().filter_map(|path| File::open(path).ok());
    let mut rows = tables.flat_map(|table| BufReader::new(table).lines().map_while(Result::ok));
    rows.find_map(|row| owner_in(&row, local, remote))
}

/// Returns whether the kernel lists the socket that listens at `bound`. Blocks.
pub(super) fn is_listed(bound: SocketAddr) -> bool {
    let nobody: IpAddr =
        if bound.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    socket_owner(bound, SocketAddr::new(nobody, 0)).is_some()
}

fn owner_in(row: &str, local: SocketAddr, remote: SocketAddr) -> Option<u32> {
    let fields: Vec<&str> = row.split_ascii_whitespace().collect();
    let [_slot, row_local, row_remote, _state, _queues, _timer, _retransmits, uid, _timeout, inode, ..] =
        fields[..]
    else {
        return None;
    };
    // A socket that its process has closed has no inode, and is listed as root's whoever made it.
    let is_held = inode != "0";
    let is_wanted = is_address(row_local, local) && is_address(row_remote, remote);
    (is_held && is_wanted).then(|| uid.parse().ok()).flatten()
}

fn is_address(field: &str, address: SocketAddr) -> bool {
    field.split_once(':').is_some_and(|(ip, port)| {
        u16::from_str_radix(port, 16) == Ok(address.port())
            && parse_ip(ip) == Some(address.ip().to_canonical())
    })
}

/// The kernel prints an address as 32-bit words in the machine's byte order.
fn parse_ip(hex: &str) -> Option<IpAddr> {
    let mut bytes = Vec::new();
    for word in hex.as_bytes().chunks(8) {
        bytes.extend(u32::from_str_radix(str::from_utf8(word).ok()?, 16).ok()?.to_ne_bytes());
    }
    let ip = match <[u8; 4]>::try_from(bytes) {
        Ok(v4) => IpAddr::from(v4),
        Err(bytes) => IpAddr::from(<[u8; 16]>::try_from(bytes).ok()?),
    };
    Some(ip.to_canonical())
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn a_connection_has_an_owner_only_while_its_process_holds_it() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap();
        let caller = TcpStream::connect(port).unwrap();
        let (_accepted, from) = listener.accept().unwrap();
        // The table is no snapshot: while other sockets come and go, one reading can miss a row.
        let owner = (0..10).find_map(|_| socket_owner(from, port));
        assert_eq!(owner, Some(rustix::process::geteuid().as_raw()));
        assert!((0..10).any(|_| is_listed(port)));
        drop(caller);
        assert_eq!(socket_owner(from, port), None);
    }

    #[test]
    #[cfg(target_endian = "little")]
    fn an_ipv6_socket_that_is_connected_to_an_ipv4_address_is_found() {
        let mapped = "0000000000000000FFFF00000100007F";
        let row = format!("0: {mapped}:9753 {mapped}:1B58 01 0:0 00:0 0 1000 0 49416 1");
        let (caller, port) = ("127.0.0.1:38739".parse().unwrap(), "127.0.0.1:7000".parse().unwrap());
        assert_eq!(owner_in(&row, caller, port), Some(1000));
        assert_eq!(owner_in(&row, port, caller), None);
    }
}
