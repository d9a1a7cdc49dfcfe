//! TLS, SASL, Kerberos and authorization.

mod audit;
mod authorization;
mod certificate_validation;
mod cves;
mod drills;
mod file_formats;
mod generated_certificates;
mod kerberos_servers;
mod kerberos_tokens;
mod line_ports;
mod secure_clients;
mod secure_http;
mod secure_quorum;
mod secure_tools;
