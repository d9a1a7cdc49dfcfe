//! The parts of the server form layers: each uses only those before it.

const LAYERS: [&str; 10] = [
    "system",
    "tls",
    "sasl",
    "peers",
    "dispatch",
    "clients",
    "disk",
    "operator",
    "preflight",
    "lifecycle",
];

#[test]
fn no_part_uses_a_later_one() {
    oxkeeper_testkit::assert_layers(env!("CARGO_MANIFEST_DIR"), &LAYERS);
}
