//! Tests format detection, rendering and limits. `vectors/README.md` describes the captured data.

use oxkeeper_value::{
    Format, MAX_DEPTH, MAX_INPUT_BYTES, MAX_OUTPUT_BYTES, View, decode, decode_with_limit,
};

const HBASE_MASTER: &[u8] = include_bytes!("vectors/hbase-master.bin");

#[track_caller]
fn assert_view(data: impl AsRef<[u8]>, format: Format, lines: &[&str]) {
    assert_eq!(decode(data.as_ref()), View { format, text: lines.join("\n"), is_truncated: false });
}

#[test]
fn hbase_master_is_decoded() {
    let lines = [
        r#"# written by "master:16000""#,
        "1 {",
        r#"  1: "master1.example.com""#,
        "  2: 16000",
        "  3: 1798601160782",
        "}",
        "2: 0",
        "3: 16010",
    ];
    assert_view(HBASE_MASTER, Format::HBase, &lines);
    // Without the metadata.
    assert_view(&HBASE_MASTER[25..], Format::HBase, &lines[1..]);
}

#[test]
fn hbase_message_of_printable_bytes_is_not_text() {
    let lines = [r#"# written by "master:16000""#, r#"1: "cf5e452e-3658-4bdb-aa01-9040e2d56d73""#];
    assert_view(include_bytes!("vectors/hbase-id.bin"), Format::HBase, &lines);
}

#[test]
fn incomplete_hbase_data_falls_back_to_hex() {
    assert_eq!(decode(&HBASE_MASTER[..24]).format, Format::Binary);
    assert!(decode(&HBASE_MASTER[..39]).text.ends_with("|PBUF....master|"));
}

#[test]
fn active_namenode_is_decoded() {
    let lines =
        [r#"1: "mycluster""#, r#"2: "nn1""#, r#"3: "nn1.example.com""#, "4: 8020", "5: 8019"];
    assert_view(include_bytes!("vectors/namenode.bin"), Format::Protobuf, &lines);
}

#[test]
fn active_resource_manager_is_decoded_although_it_is_utf8() {
    let lines = [r#"1: "yarn-cluster""#, r#"2: "rm1""#];
    assert_view(include_str!("vectors/resource-manager.bin"), Format::Protobuf, &lines);
}

#[test]
fn kafka_broker_is_indented() {
    let expected = r#"{
  "features": {},
  "listener_security_protocol_map": {
    "PLAINTEXT": "PLAINTEXT"
  },
  "endpoints": [
    "PLAINTEXT://broker1.example.com:9092"
  ],
  "jmx_port": -1,
  "port": 9092,
  "host": "broker1.example.com",
  "version": 5,
  "timestamp": "1798601176684"
}"#;
    assert_view(include_bytes!("vectors/kafka-broker.bin"), Format::Json, &[expected]);
}

#[test]
fn json_keeps_numbers_escapes_and_duplicate_keys() {
    let json = r#"{"z":[18446744073709551617 ,1.10,-0,1E999],"z":"\ud800\"],\\"}"#;
    let lines = [
        "{",
        r#"  "z": [18446744073709551617, 1.10, -0, 1E999],"#,
        r#"  "z": "\ud800\"],\\""#,
        "}",
    ];
    assert_view(json, Format::Json, &lines);
    assert_view(format!("\u{feff} {json}\r\n"), Format::Json, &lines);
}

#[test]
fn text_is_not_mistaken_for_another_format() {
    for text in ["", "80", "hi", "[section]", "{\"a\":1,}", "{}{}", "PBUFFER", "größe\t1\n\nb"] {
        assert_view(text, Format::Text, &[text]);
    }
    assert_view("\u{feff}a\r\nb\r\n", Format::Text, &["a", "b"]);
}

#[test]
fn control_characters_are_escaped_in_every_format() {
    assert_view("a\rb\u{9b}\u{202e}", Format::Text, &[r"a\u000db\u009b\u202e"]);
    assert_view("[\"\u{202e}\"]", Format::Json, &["[", r#"  "\u202e""#, "]"]);
    assert_view("\x12\x05\"\n\u{202e}", Format::Protobuf, &[r#"2: "\"\n\u202e""#]);
    let dump = [
        "00000000  1b 5b 32 4a 63 61 66 e9  20 61 75 20 6c 61 69 74  |.[2Jcaf. au lait|",
        "00000010  7f                                                |.|",
    ];
    assert_view(b"\x1b[2Jcaf\xe9 au lait\x7f", Format::Binary, &dump);
}

#[test]
fn protobuf_scalars_are_exact() {
    let minus_one = b"\x08\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01";
    assert_view(minus_one, Format::Protobuf, &["1: -1  # unsigned 18446744073709551615"]);
    assert_view(b"\x15\0\0\xc0\x3f", Format::Protobuf, &["2: 1069547520  # float 1.5"]);
    let double = b"\x19\0\0\0\0\0\0\xf8\x3f";
    assert_view(double, Format::Protobuf, &["3: 4609434218613702656  # double 1.5"]);
    assert_view(b"\x0a\0", Format::Protobuf, &[r#"1: """#]);
}

#[test]
fn invalid_protobuf_falls_back_to_hex() {
    for (name, data) in [
        ("field 0", &b"\0\0\0\x01"[..]),
        ("padded varint", b"\x08\x80\0"),
        ("65 bits", b"\x08\xff\xff\xff\xff\xff\xff\xff\xff\xff\x02"),
        ("length past the end", b"\x0a\xff\xff\xff\xff\x0f"),
        ("trailing byte", b"\x08\x01\x08"),
        ("group", b"\x0b\x0c"),
    ] {
        assert_eq!(decode(data).format, Format::Binary, "{name}");
    }
}

#[test]
fn depth_is_limited() {
    let json = |depth| decode(("[".repeat(depth) + &"]".repeat(depth)).as_bytes()).format;
    assert_eq!(
        [MAX_DEPTH, MAX_DEPTH + 1, 100_000].map(json),
        [Format::Json, Format::Text, Format::Text]
    );

    let message: Vec<u8> = (0..60).rev().flat_map(|level| [0x12, 2 * level]).collect();
    let text = decode(&message).text;
    assert_eq!(text.matches("2 {").count(), MAX_DEPTH);
    assert!(text.contains("00000000  12 34 12 32"), "{text}");
}

#[test]
fn input_size_is_limited() {
    let view = decode("€".repeat(MAX_INPUT_BYTES).as_bytes());
    assert_eq!(
        (view.format, view.text.len(), view.is_truncated),
        (Format::Text, MAX_INPUT_BYTES - 1, true)
    );
    assert_eq!(decode_with_limit(&vec![8; MAX_INPUT_BYTES], 10).format, Format::Protobuf);
    assert_eq!(decode_with_limit(&vec![8; MAX_INPUT_BYTES + 2], 10).format, Format::Binary);
}

#[test]
fn output_size_is_limited() {
    let json = "[".repeat(MAX_DEPTH) + &"0,".repeat(200_000) + "0" + &"]".repeat(MAX_DEPTH);
    let view = decode(json.as_bytes());
    assert!(view.is_truncated && view.text.len() <= MAX_OUTPUT_BYTES);
    assert_eq!(decode_with_limit("€€".as_bytes(), 5).text, "€");
}
