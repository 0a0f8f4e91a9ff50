//! Asks the kernel which user owns a TCP socket of this machine. Only Linux tells, through `sock_diag(7)`.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

/// The id that Linux shows for all users whom the user namespace of this process doesn't map.
const UNMAPPED: u32 = 65534;

/// Who is at the other end of a connection within this machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PeerUser {
    Same,
    /// The superuser, if this process runs as somebody else.
    Root,
    Other,
    /// No process has that end any more.
    Gone,
}

/// A socket that a process has open.
struct OpenSocket {
    user: u32,
    is_listener: bool,
}

/// Whether the kernel tells the user of this process, which listens at `address`, from all others.
pub(crate) fn are_known(address: SocketAddr) -> bool {
    let maps_all_users = || {
        let map = std::fs::read_to_string("/proc/self/uid_map").unwrap_or_default();
        map.split_whitespace().eq(["0", "0", "4294967295"])
    };
    matches!(listener_at(address), Ok(Some(own)) if own.user != UNMAPPED || maps_all_users())
}

/// Compares the owners of both ends of a connection. `dialled` says whether this process has opened it.
pub(crate) fn peer_user(own: SocketAddr, peer: SocketAddr, dialled: bool) -> io::Result<PeerUser> {
    let theirs = match connection(peer, own)? {
        // The connection has no owner until the listener has accepted it.
        None if dialled => listener_at(peer)?,
        theirs => theirs,
    };
    Ok(match connection(own, peer)?.zip(theirs) {
        Some((ours, theirs)) if ours.user == theirs.user => PeerUser::Same,
        Some((_, OpenSocket { user: 0, .. })) => PeerUser::Root,
        Some(_) => PeerUser::Other,
        None => PeerUser::Gone,
    })
}

fn connection(local: SocketAddr, remote: SocketAddr) -> io::Result<Option<OpenSocket>> {
    Ok(find(local, remote)?.filter(|socket| !socket.is_listener))
}

fn listener_at(address: SocketAddr) -> io::Result<Option<OpenSocket>> {
    let nobody: IpAddr =
        if address.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    find(address, (nobody, 0).into())
}

/// Returns the connection with these addresses. If there is none, returns the listener at `local`.
#[cfg(target_os = "linux")]
fn find(local: SocketAddr, remote: SocketAddr) -> io::Result<Option<OpenSocket>> {
    use rustix::net::{self, AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType};

    let protocol = Some(net::netlink::SOCK_DIAG);
    let kernel = net::socket_with(
        AddressFamily::NETLINK,
        SocketType::DGRAM,
        SocketFlags::CLOEXEC,
        protocol,
    )?;
    net::send(&kernel, &sock_diag::request(local, remote), SendFlags::empty())?;
    // The kernel has answered by the time that `send` returns.
    let mut answer = [0; sock_diag::ANSWER];
    net::recv(&kernel, &mut answer[..], RecvFlags::DONTWAIT)?;
    sock_diag::decode(&answer)
}

#[cfg(not(target_os = "linux"))]
fn find(_: SocketAddr, _: SocketAddr) -> io::Result<Option<OpenSocket>> {
    Err(io::ErrorKind::Unsupported.into())
}

/// The messages of `linux/inet_diag.h`, each after a `nlmsghdr`.
#[cfg(target_os = "linux")]
mod sock_diag {
    use std::io;
    use std::net::{IpAddr, SocketAddr};

    use bytes::{Buf as _, BufMut as _};
    use rustix::net::AddressFamily;

    use super::OpenSocket;

    const REQUEST: usize = 72;
    pub(super) const ANSWER: usize = 88;

    const SOCK_DIAG_BY_FAMILY: u16 = 20;
    const NLM_F_REQUEST: u16 = 1;
    const IPPROTO_TCP: u8 = 6;
    const TCP_LISTEN: u8 = 10;

    /// Encodes an `inet_diag_req_v2`.
    pub(super) fn request(local: SocketAddr, remote: SocketAddr) -> Vec<u8> {
        let family = if local.is_ipv4() { AddressFamily::INET } else { AddressFamily::INET6 };
        let mut request = Vec::with_capacity(REQUEST);
        request.put_u32_ne(REQUEST as u32);
        request.put_u16_ne(SOCK_DIAG_BY_FAMILY);
        request.put_u16_ne(NLM_F_REQUEST);
        request.put_bytes(0, 8); // no sequence number, and no sender
        request.put_slice(&[family.as_raw() as u8, IPPROTO_TCP, 0, 0]);
        request.put_u32_ne(u32::MAX); // in any state
        request.put_u16(local.port());
        request.put_u16(remote.port());
        for address in [local, remote] {
            match address.ip() {
                IpAddr::V4(ip) => request.put_u128(u128::from(ip.to_bits()) << 96),
                IpAddr::V6(ip) => request.put_u128(ip.to_bits()),
            }
        }
        request.put_u32_ne(0); // bound to no interface
        request.put_u64_ne(u64::MAX); // with any cookie
        request
    }

    /// Decodes an `inet_diag_msg` or a `nlmsgerr`.
    pub(super) fn decode(answer: &[u8; ANSWER]) -> io::Result<Option<OpenSocket>> {
        let at = |offset: usize| &answer[offset..];
        if at(4).get_u16_ne() != SOCK_DIAG_BY_FAMILY {
            let error = io::Error::from_raw_os_error(-at(16).get_i32_ne());
            return if error.kind() == io::ErrorKind::NotFound { Ok(None) } else { Err(error) };
        }
        let state = at(17).get_u8();
        let user = at(80).get_u32_ne();
        let inode = at(84).get_u32_ne();
        // A socket that no process has open may show the user 0, whoever has made it.
        Ok((inode != 0).then_some(OpenSocket { user, is_listener: state == TCP_LISTEN }))
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use crate::base::runtime::sockets::owners::*;

    #[test]
    fn an_end_has_an_owner_only_while_a_process_has_it_open() {
        // A machine may lack IPv6.
        for listener in ["127.0.0.1:0", "[::1]:0"].into_iter().flat_map(TcpListener::bind) {
            let server = listener.local_addr().unwrap();
            assert!(are_known(server));
            let dialler = TcpStream::connect(server).unwrap();
            let client = dialler.local_addr().unwrap();
            assert_eq!(peer_user(client, server, true).unwrap(), PeerUser::Same);
            let _accepted = listener.accept().unwrap();
            assert_eq!(peer_user(server, client, false).unwrap(), PeerUser::Same);
            drop(dialler);
            assert_eq!(peer_user(server, client, false).unwrap(), PeerUser::Gone);
        }
    }
}
