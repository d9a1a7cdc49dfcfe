//! Prints addresses as Java does, for tools that parse log lines and four-letter commands.

use core::net::{IpAddr, SocketAddr};
use std::fmt;

/// An address as Java (14 and later) prints it if the name was not looked up: `/127.0.0.1:2181` or
/// `/[0:0:0:0:0:0:0:1]:2181`. IPv4-mapped addresses are printed as IPv4.
#[derive(Clone, Copy, Debug)]
pub struct JavaAddress(pub SocketAddr);

impl fmt::Display for JavaAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0.ip().to_canonical() {
            IpAddr::V4(ip) => write!(f, "/{ip}:{}", self.0.port()),
            IpAddr::V6(ip) => {
                let [a, b, c, d, e, g, h, i] = ip.segments();
                write!(f, "/[{a:x}:{b:x}:{c:x}:{d:x}:{e:x}:{g:x}:{h:x}:{i:x}")?;
                if let SocketAddr::V6(address) = self.0
                    && address.scope_id() != 0
                {
                    write!(f, "%{}", address.scope_id())?;
                }
                write!(f, "]:{}", self.0.port())
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_print_as_java_prints_them() {
        for (address, text) in [
            ("127.0.0.1:51036", "/127.0.0.1:51036"),
            ("[::1]:40002", "/[0:0:0:0:0:0:0:1]:40002"),
            ("[::ffff:10.1.2.3]:7", "/10.1.2.3:7"),
            ("[2001:db8::ab:0]:65535", "/[2001:db8:0:0:0:0:ab:0]:65535"),
        ] {
            assert_eq!(JavaAddress(address.parse().unwrap()).to_string(), text);
        }
    }
}
