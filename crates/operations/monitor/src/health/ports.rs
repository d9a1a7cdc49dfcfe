//! Describes the TLS and authentication settings of each port, for `status` and the console.

use oxkeeper_admin_api::health as api;

/// Whether a port accepts TLS.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PortTls {
    /// Plaintext connections only.
    Off,
    /// Both kinds.
    Optional,
    /// No plaintext connections.
    Required,
}

/// A port, or the quorum ports, and what it requires of clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Port {
    /// `clients`, `members`, `admin` or `metrics`.
    pub purpose: &'static str,
    /// Its number. The ports between members have none here, since each member has its own.
    pub number: Option<u16>,
    /// Whether it accepts TLS.
    pub tls: PortTls,
    /// Whether a TLS client must present a certificate.
    pub needs_certificate: bool,
    /// Whether authentication is required.
    pub needs_auth: bool,
}

impl Port {
    /// Summarises the settings, listing only requirements that are enforced.
    fn security_summary(&self) -> String {
        let tls = match (self.tls, self.needs_certificate) {
            (PortTls::Off, _) => "plain",
            (PortTls::Optional, _) => "plain or TLS",
            (PortTls::Required, false) => "TLS",
            (PortTls::Required, true) => "TLS with certificate",
        };
        format!("{tls}{}", if self.needs_auth { ", login required" } else { "" })
    }

    pub(super) fn api_view(&self) -> api::Port {
        let tls = match self.tls {
            PortTls::Off => "off",
            PortTls::Optional => "optional",
            PortTls::Required => "required",
        };

        api::Port {
            purpose: self.purpose.to_owned(),
            port: self.number,
            tls: tls.to_owned(),
            needs_certificate: self.needs_certificate && self.tls == PortTls::Required,
            needs_login: self.needs_auth,
            protection: self.security_summary(),
        }
    }
}
