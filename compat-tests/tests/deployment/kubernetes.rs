//! The Helm chart and the images on a real Kubernetes with one node.
//!
//! `cargo xtask real kubernetes` runs these tests in unprivileged namespaces, in a directory with
//! the tools, images and charts. The scenarios share one cluster. Each installs a release into a
//! Kubernetes namespace of its own, and operates it under a checked write load.

mod cluster;
mod leaders;
mod load;
mod manual;
mod node;
mod pods;
mod release;
mod shell;
mod volumes;

mod backup;
mod kerberos;
mod restart;
mod rollback;
mod scale;
mod upgrade;
