//! The host name that Java's client puts into a server's principal.

use std::ffi::{CStr, CString};
use std::net::{IpAddr, ToSocketAddrs as _};
use std::ptr::{null, null_mut};

/// `NI_MAXHOST`.
const MAX_NAME_BYTES: usize = 1025;

/// Like `InetAddress.getCanonicalHostName`: the name from a reverse lookup, if it resolves to the
/// address again. May wait for a name server.
pub fn canonical_host(address: IpAddr) -> Option<String> {
    let address = address.to_canonical();
    let name = reverse_lookup(address)?;
    let mut found = (name.as_str(), 0).to_socket_addrs().ok()?;
    found.any(|it| it.ip() == address).then(|| name.to_lowercase())
}

fn reverse_lookup(address: IpAddr) -> Option<String> {
    let literal = CString::new(address.to_string()).ok()?;
    let mut name = [0_u8; MAX_NAME_BYTES];

    // SAFETY: the pointers are to values that outlive the calls, or null where that is allowed.
    // Zeros are a valid `addrinfo`. A successful `getaddrinfo` returns at least one entry.
    let status = unsafe {
        // This only converts the address to the platform's `sockaddr`.
        let hints = libc::addrinfo { ai_flags: libc::AI_NUMERICHOST, ..std::mem::zeroed() };
        let mut info = null_mut();
        if libc::getaddrinfo(literal.as_ptr(), null(), &hints, &mut info) != 0 {
            return None;
        }
        let status = libc::getnameinfo(
            (*info).ai_addr,
            (*info).ai_addrlen,
            name.as_mut_ptr().cast(),
            MAX_NAME_BYTES as libc::socklen_t,
            null_mut(),
            0,
            libc::NI_NAMEREQD,
        );
        libc::freeaddrinfo(info);
        status
    };

    let name = CStr::from_bytes_until_nul(&name).ok()?.to_str().ok()?;
    (status == 0).then(|| name.to_owned())
}
