//! Tests that each module of the server depends only on lower layers.

const LAYERS: &[&str] = &[
    "system",
    "tls",
    "sasl",
    "peers::timers",
    "peers::host",
    "peers::socket",
    "peers::handshake",
    "peers::election",
    "peers::quorum",
    "peers::peer_thread",
    "peers",
    "observation",
    "dispatch",
    "clients",
    "disk",
    "operator",
    "preflight",
    "lifecycle",
];

#[test]
fn modules_depend_only_on_lower_layers() {
    oxkeeper_testkit::assert_layers(env!("CARGO_MANIFEST_DIR"), LAYERS);
}
