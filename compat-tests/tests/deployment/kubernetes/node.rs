//! Prepares the mounts and the network of the sandbox for a kubelet.

use std::fs;

use crate::kubernetes::shell::NODE_SHELL;

/// The node's address on the pods' bridge. The files in `config` have it too.
pub(super) const ADDRESS: &str = "10.244.0.1";
pub(super) const SERVICE_RANGE: &str = "10.96.0.0/16";

pub(super) fn prepare() {
    assert_eq!(NODE_SHELL.run("ip -o link show up"), "", "the sandbox must have no network");
    NODE_SHELL.run(
        "hostname node
         mount -t tmpfs -o mode=755 tmpfs /run
         mkdir lib /run/cluster
         mount --bind . /run/cluster
         mount --bind lib /var/lib
         mount --bind log /var/log
         mount -t sysfs sysfs /sys
         mount -t cgroup2 cgroup2 /sys/fs/cgroup
         mount --make-rshared /",
    );
    // Without a fixed MAC address, the bridge takes that of a pod and loses it with the pod.
    NODE_SHELL.run(&format!(
        "ip link set lo up
         ip link add cni0 address 02:00:00:00:00:01 type bridge
         ip address add {ADDRESS}/16 dev cni0
         ip link set cni0 up
         ip route add {SERVICE_RANGE} dev cni0"
    ));
}

/// Protects the host from a plain `cargo test -- --ignored`.
pub(super) fn assert_sandboxed() {
    let map = fs::read_to_string("/proc/self/uid_map").expect("uid_map");
    let maps_real_root = map.lines().any(|line| line.split_whitespace().nth(1) == Some("0"));
    assert!(
        !maps_real_root && std::os::unix::process::parent_id() == 1,
        "not in the sandbox: run `cargo xtask test kubernetes`"
    );
}
