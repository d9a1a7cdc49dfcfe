//! The Helm chart and the images on a real Kubernetes with one node.
//!
//! `cargo xtask test kubernetes` runs these tests in unprivileged namespaces, in a directory with
//! the tools, images and charts. The scenarios share one cluster. Each installs a release into a
//! Kubernetes namespace of its own, and operates it under a checked write load.
//!
//! One client writes through the Service, and one directly to each pod. After each operation, every
//! pod must have every acknowledged write and the right number of voters. No server may crash, and
//! no two leaders may commit at the same time. `oxkeeper cli` and `preflight` run inside a pod with
//! each kind of authentication. The logs of the cluster and of all pods are saved in
//! `target/kubernetes/logs`.
//!
//! Each operation prints its longest write pause, for all clients together and for the Service's
//! client, which includes its reconnects. Pauses depend on the machine, so they never fail a run;
//! their resolution is 0.3 s. CoreDNS caches for 30 s, which delays each new pod by up to that
//! time.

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
