//! How the ports of a server are protected, for `status` and the console.

use crate::json::Json;

/// Whether a port takes TLS.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PortTls {
    /// Plain connections only.
    Off,
    /// Both kinds.
    Optional,
    /// No plain connections.
    Required,
}

/// A port, or the ports between members, with what every caller must bring.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Port {
    /// `clients`, `members`, `admin` or `metrics`.
    pub purpose: &'static str,
    /// Its number. The ports between members have none here, since each member has its own.
    pub number: Option<u16>,
    /// Whether it takes TLS.
    pub tls: PortTls,
    /// Whether a caller with TLS must show a certificate.
    pub needs_certificate: bool,
    /// Whether a caller must log in.
    pub needs_login: bool,
}

impl Port {
    /// Describes the protection for people. What a caller can go around counts as optional.
    fn protection(&self) -> String {
        let tls = match (self.tls, self.needs_certificate) {
            (PortTls::Off, _) => "plain",
            (PortTls::Optional, _) => "plain or TLS",
            (PortTls::Required, false) => "TLS",
            (PortTls::Required, true) => "TLS with certificate",
        };
        format!("{tls}{}", if self.needs_login { ", login required" } else { "" })
    }

    pub(super) fn write(&self, json: &mut Json) {
        json.key("purpose").text(self.purpose);
        match self.number {
            Some(number) => json.key("port").integer(number),
            None => json.key("port").null(),
        }
        json.key("tls").text(match self.tls {
            PortTls::Off => "off",
            PortTls::Optional => "optional",
            PortTls::Required => "required",
        });
        let needs_certificate = self.needs_certificate && self.tls == PortTls::Required;
        json.key("needs_certificate").boolean(needs_certificate);
        json.key("needs_login").boolean(self.needs_login);
        json.key("protection").text(&self.protection());
    }
}
