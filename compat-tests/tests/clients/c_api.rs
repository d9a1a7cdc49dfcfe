//! Compares our C library with Debian's original: symbols, layouts, and the transcript of every
//! function, with each library on each server.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use oxkeeper_compat_tests::cases;
use oxkeeper_compat_tests::clients::c_library::{
    Implementation, Threading, archive, command_with_library, compile,
    compile_with_thread_sanitizer, cyrus_flags, install_prefix, output, output_within,
    tsan_command, under_valgrind,
};
use oxkeeper_compat_tests::servers::subject::{Options, Server, Subject, TemporaryDirectory};
use oxkeeper_compat_tests::support::paths::workspace;

/// Time limit of a program that takes seconds.
const TIMEOUT: Duration = Duration::from_secs(120);

/// What the original exports only if it is built with OpenSSL and Cyrus SASL, which Debian's is
/// not.
const TLS_AND_SASL_SYMBOLS: &[&str] = &[
    "zookeeper_init_ssl",
    "zookeeper_init_sasl",
    "zoo_sasl_make_basic_callbacks",
    "zoo_sasl_make_password_callbacks",
];

/// Returns whether a name is an extension: from 3.10 or `zookeeper_ext.h`.
fn is_extension(name: &str, threading: Threading) -> bool {
    let header = std::fs::read_to_string(workspace().join("include/zookeeper/zookeeper_ext.h"))
        .expect("our header");
    let (common, threaded) = header.split_once("#ifdef THREADED").expect("two parts");
    let declares =
        |text: &str| [' ', '*'].iter().any(|before| text.contains(&format!("{before}{name}(")));
    TLS_AND_SASL_SYMBOLS.contains(&name)
        || name == "zoo_version_str"
        || declares(common)
        || (threading == Threading::Multi && declares(threaded))
}

/// Returns the dynamic symbols of a library: name, kind, and the size of data.
fn symbols(library: &Path) -> BTreeMap<String, String> {
    let text = output(Command::new("readelf").args(["-W", "--dyn-syms"]).arg(library));
    let mut symbols = BTreeMap::new();
    for line in text.lines() {
        let columns: Vec<&str> = line.split_whitespace().collect();
        if let [_, _, size, kind, binding, visibility, section, name] = columns[..]
            && section != "UND"
            && matches!(kind, "FUNC" | "OBJECT")
        {
            let size = if kind == "OBJECT" { size } else { "" };
            assert_eq!((binding, visibility), ("GLOBAL", "DEFAULT"), "{name}");
            symbols.insert(name.to_owned(), format!("{kind} {size}"));
        }
    }
    assert!(symbols.len() > 100, "{}: {text}", library.display());
    symbols
}

#[test]
fn shared_libraries_export_only_apache_symbols_and_extensions() {
    for threading in Threading::BOTH {
        let (original, oxkeeper_result) = (
            symbols(&Implementation::Apache.library(threading)),
            symbols(&Implementation::Oxkeeper.library(threading)),
        );
        for (name, kind) in &original {
            assert_eq!(oxkeeper_result.get(name), Some(kind), "{threading:?}: {name}");
        }
        for name in oxkeeper_result.keys().filter(|name| !original.contains_key(*name)) {
            assert!(
                is_extension(name, threading),
                "{threading:?}: {name} is exported without need"
            );
        }
        let kinds = output(
            Command::new("nm")
                .args(["-D", "--defined-only"])
                .arg(Implementation::Oxkeeper.library(threading)),
        );
        assert_eq!(
            kinds.lines().filter(|line| line.contains(" R ")).count(),
            30,
            "constants are read-only"
        );
        assert_eq!(
            kinds.lines().filter(|line| line.contains(" D ")).count(),
            6,
            "variables are writable"
        );
        let dynamic = output(
            Command::new("readelf")
                .args(["-W", "-d"])
                .arg(Implementation::Oxkeeper.library(threading)),
        );
        assert!(dynamic.contains(&format!("[lib{}.so.2]", threading.library())), "{dynamic}");
        assert!(
            !dynamic.contains("SYMBOLIC"),
            "data copied to executables must be used: {dynamic}"
        );
        let versions = output(
            Command::new("readelf")
                .args(["-W", "-V"])
                .arg(Implementation::Oxkeeper.library(threading)),
        );
        assert!(
            !versions.contains("Version definition"),
            "the original's symbols have no versions: {versions}"
        );
    }
}

#[test]
fn static_libraries_export_only_the_c_api() {
    let header = std::fs::read_to_string(workspace().join("include/zookeeper/zookeeper.jute.h"))
        .expect("our header");
    let declared = functions_of_header(&header);
    assert!(declared.len() >= 230, "{}", declared.len());
    for threading in Threading::BOTH {
        let text = Command::new("nm")
            .args(["-g", "--defined-only"])
            .arg(archive(threading))
            .output()
            .expect("nm")
            .stdout;
        let defined: BTreeSet<String> = String::from_utf8_lossy(&text)
            .lines()
            .filter_map(|line| Some(line.split_whitespace().nth(2)?.to_owned()))
            .collect();
        let archive_only = [
            "create_buffer_oarchive",
            "close_buffer_oarchive",
            "create_buffer_iarchive",
            "close_buffer_iarchive",
            "get_buffer",
            "get_buffer_len",
        ];
        let shared = symbols(&Implementation::Oxkeeper.library(threading)).into_keys();
        let expected: BTreeSet<String> =
            shared.chain(declared.clone()).chain(archive_only.map(String::from)).collect();
        let differing: Vec<_> = defined.symmetric_difference(&expected).collect();
        assert!(differing.is_empty(), "{threading:?}: {differing:?}");
    }
}

/// Returns the names before `(` in declarations at the beginning of a line.
fn functions_of_header(text: &str) -> Vec<String> {
    let lines = text.lines().filter(|line| line.ends_with(");") && !line.starts_with(' '));
    lines
        .filter_map(|line| Some(line.split('(').next()?.split([' ', '*']).next_back()?.to_owned()))
        .collect()
}

/// Returns the prototypes of all functions in a header, as the compiler understands them.
fn prototypes(implementation: Implementation, threading: Threading) -> BTreeMap<String, String> {
    let directory = TemporaryDirectory::new();
    let (source, list) = (directory.path.join("all.c"), directory.path.join("list"));
    std::fs::write(&source, "#include <zookeeper.h>\n#include <zookeeper_log.h>\n")
        .expect("written");
    let mut command = Command::new("gcc");
    command
        .args(["-fsyntax-only", "-aux-info"])
        .arg(&list)
        .arg("-I")
        .arg(implementation.headers(threading));
    if threading == Threading::Multi {
        command.arg("-DTHREADED");
    }
    output(command.arg(&source));
    let headers = implementation.headers(threading).display().to_string();
    let text = std::fs::read_to_string(&list).expect("a list");
    let header_lines = text.lines().filter(|line| line.starts_with(&format!("/* {headers}")));
    header_lines
        .filter_map(|line| {
            let prototype = line.split_once("*/ ")?.1.trim();
            let name = prototype.split(" (").next()?.split([' ', '*']).next_back()?;
            Some((name.to_owned(), prototype.to_owned()))
        })
        .collect()
}

#[test]
fn function_prototypes_match_the_apache_headers() {
    for threading in Threading::BOTH {
        let (original, oxkeeper_result) = (
            prototypes(Implementation::Apache, threading),
            prototypes(Implementation::Oxkeeper, threading),
        );
        assert!(original.len() > 300, "{}", original.len());
        for (name, prototype) in &original {
            assert_eq!(oxkeeper_result.get(name), Some(prototype), "{threading:?}");
        }
    }
}

/// Structures and members that the headers declare by hand.
const STRUCTURES: &[(&str, &[&str])] = &[
    ("struct buffer", &["len", "buff"]),
    ("clientid_t", &["client_id", "passwd"]),
    ("zcert_t", &["certstr", "ca", "cert", "key", "passwd"]),
    ("zsock_t", &["sock", "cert"]),
    (
        "zoo_op_t",
        &[
            "type",
            "create_op.path",
            "create_op.data",
            "create_op.datalen",
            "create_op.buf",
            "create_op.buflen",
            "create_op.acl",
            "create_op.flags",
            "create_op.ttl",
            "delete_op.path",
            "delete_op.version",
            "set_op.path",
            "set_op.data",
            "set_op.datalen",
            "set_op.version",
            "set_op.stat",
            "check_op.path",
            "check_op.version",
        ],
    ),
    ("zoo_op_result_t", &["err", "value", "valuelen", "stat"]),
    (
        "struct iarchive",
        &[
            "start_record",
            "end_record",
            "start_vector",
            "end_vector",
            "deserialize_Bool",
            "deserialize_Int",
            "deserialize_Long",
            "deserialize_Buffer",
            "deserialize_String",
            "priv",
        ],
    ),
    (
        "struct oarchive",
        &[
            "start_record",
            "end_record",
            "start_vector",
            "end_vector",
            "serialize_Bool",
            "serialize_Int",
            "serialize_Long",
            "serialize_Buffer",
            "serialize_String",
            "priv",
        ],
    ),
];

/// Returns a program that prints sizes, offsets and values. Structures of records come from our
/// generated header.
fn layout_program() -> String {
    let mut text = String::from(
        "#include <stddef.h>\n#include <zookeeper.h>\n#include <zookeeper_log.h>\n#define SIZE(t) \
         printf(\"sizeof %s %zu\\n\", #t, sizeof(t))\n#define AT(t, m) printf(\"%s.%s %zu \
         %zu\\n\", #t, #m, offsetof(t, m), sizeof(((t *)0)->m))\n#define VALUE(v) printf(\"%s \
         %lld\\n\", #v, (long long)(v))\nstatic void acl(const char *n, struct ACL_vector *v) { \
         printf(\"%s %d %d %s %s\\n\", n, v->count, v->data->perms, v->data->id.scheme, \
         v->data->id.id); }\nint main(void) {\n",
    );
    let records = std::fs::read_to_string(workspace().join("include/zookeeper/zookeeper.jute.h"))
        .expect("our header");
    let mut open = String::new();
    for line in records.lines() {
        if let Some(name) = line.strip_prefix("struct ").and_then(|rest| rest.strip_suffix(" {")) {
            name.clone_into(&mut open);
            text += &format!("SIZE(struct {name});\n");
        } else if let Some(field) =
            line.strip_prefix("    ").and_then(|rest| rest.strip_suffix(';'))
        {
            let field = field.rsplit([' ', '*']).next().expect("a name");
            text += &format!("AT(struct {open}, {field});\n");
        }
    }
    for (kind, members) in STRUCTURES {
        text += &format!("SIZE({kind});\n");
        for member in *members {
            text += &format!("AT({kind}, {member});\n");
        }
    }
    for kind in
        ["ZooLogLevel", "ZooWatcherType", "enum ZOO_ERRORS", "watcher_fn", "void_completion_t"]
    {
        text += &format!("SIZE({kind});\n");
    }
    // All names that our headers define as numbers.
    let header = std::fs::read_to_string(workspace().join("include/zookeeper/zookeeper.h"))
        .expect("our header");
    let operations =
        std::fs::read_to_string(workspace().join("include/zookeeper/proto.h")).expect("our header");
    for line in header.lines().chain(operations.lines()) {
        let line = line.trim();
        let constant =
            line.strip_prefix("extern ZOOAPI const int ").and_then(|rest| rest.strip_suffix(';'));
        let code = line
            .split_once(" = ")
            .map(|(name, _)| name)
            .filter(|name| name.starts_with('Z') && !name.contains(' '));
        let macro_ = line
            .strip_prefix("#define ")
            .filter(|rest| rest.split(' ').count() == 2 && !rest.contains('"'));
        if let Some(name) = constant.or(code).or_else(|| macro_?.split(' ').next()) {
            text += &format!("VALUE({name});\n");
        }
    }
    text += "acl(\"open\", &ZOO_OPEN_ACL_UNSAFE); acl(\"read\", &ZOO_READ_ACL_UNSAFE); \
             acl(\"creator\", &ZOO_CREATOR_ALL_ACL);\nprintf(\"%s %s %s %s %s\\n\", \
             ZOO_ANYONE_ID_UNSAFE.scheme, ZOO_ANYONE_ID_UNSAFE.id, ZOO_AUTH_IDS.scheme, \
             ZOO_AUTH_IDS.id, ZOO_CONFIG_NODE);\nVALUE(logLevel); \
             zoo_set_debug_level(ZOO_LOG_LEVEL_DEBUG); VALUE(logLevel); \
             zoo_set_debug_level((ZooLogLevel)0); VALUE(logLevel); \
             zoo_set_debug_level((ZooLogLevel)9); VALUE(logLevel);\nVALUE(zoo_get_log_stream() == \
             stderr);\nreturn 0;\n}\n";
    text
}

#[test]
fn struct_layouts_and_constants_match_the_apache_headers() {
    let program = layout_program();
    for threading in Threading::BOTH {
        let mut outputs = Vec::new();
        for implementation in [Implementation::Apache, Implementation::Oxkeeper] {
            for (compiler, extension) in [("gcc", "c"), ("g++", "cpp")] {
                let directory = TemporaryDirectory::new();
                let (source, executable) = (
                    directory.path.join(format!("layout.{extension}")),
                    directory.path.join("layout"),
                );
                std::fs::write(&source, &program).expect("written");
                let mut command = Command::new(compiler);
                // offsetof in an anonymous union is an extension of C++.
                command.args(
                    ["-w", "-fpermissive"]
                        .iter()
                        .filter(|flag| compiler == "g++" || **flag == "-w"),
                );
                command
                    .arg("-I")
                    .arg(implementation.headers(threading))
                    .arg(&source)
                    .arg("-o")
                    .arg(&executable)
                    .arg(implementation.library(threading));
                output(&mut command);
                outputs.push((
                    (implementation, compiler),
                    output(&mut command_with_library(&executable, threading, implementation)),
                ));
                // Compiled with the original, run with ours: the program's copies of data come from
                // our library.
                outputs.push((
                    (implementation, "on ours"),
                    output(&mut command_with_library(
                        &executable,
                        threading,
                        Implementation::Oxkeeper,
                    )),
                ));
            }
        }
        assert!(outputs[0].1.lines().count() > 400, "{}", outputs[0].1);
        for (which, text) in &outputs[1..] {
            assert_eq!(&outputs[0].1, text, "{threading:?} {which:?}");
        }
    }
}

#[test]
fn headers_compile_without_warnings_as_c_and_cpp() {
    /// A switch over the original's values stays complete, and ours have the same type.
    const WATCHER_TYPES: &str = "ZooWatcherType f(ZooWatcherType type) {
        switch (type) { case ZWATCHTYPE_CHILD: case ZWATCHTYPE_DATA: case ZWATCHTYPE_ANY: break; }
        return ZWATCHTYPE_PERSISTENT;
    }";
    for (compiler, language, standard) in [
        ("gcc", "c", "gnu99"),
        ("gcc", "c", "c11"),
        ("gcc", "c", "c2x"),
        ("g++", "c++", "c++11"),
        ("g++", "c++", "c++20"),
        ("g++", "c++", "c++23"),
    ] {
        for header in [
            "zookeeper.h",
            "zookeeper_log.h",
            "zookeeper_ext.h",
            "recordio.h",
            "zookeeper.jute.h",
            "proto.h",
            "zookeeper_version.h",
        ] {
            let directory = TemporaryDirectory::new();
            let source = directory.path.join("one");
            let usage = if header == "zookeeper_ext.h" { WATCHER_TYPES } else { "" };
            std::fs::write(&source, format!("#include <zookeeper/{header}>\n{usage}"))
                .expect("written");
            let mut command = Command::new(compiler);
            command
                .args([
                    "-fsyntax-only",
                    "-Wall",
                    "-Wextra",
                    "-Werror",
                    "-D_GNU_SOURCE",
                    "-x",
                    language,
                ])
                .arg(format!("-std={standard}"));
            command.arg("-I").arg(install_prefix().join("include"));
            if standard.ends_with("11") {
                command.args(["-DHAVE_OPENSSL_H", "-DHAVE_CYRUS_SASL_H"]).args(cyrus_flags());
            }
            output(command.arg("-DTHREADED").arg(&source));
        }
    }
}

/// Runs `api.c` on both servers, for each pair of the library that it is linked with and the
/// library that it loads. All transcripts must equal that of the first pair on ZooKeeper.
fn compare_api_transcripts(pairs: &[(Implementation, Implementation)]) {
    let options = Options::test_defaults();
    let servers =
        [Server::start(Subject::Java39, &options), Server::start(Subject::Oxkeeper, &options)];

    for threading in Threading::BOTH {
        let mut transcripts = Vec::new();
        for &(linked, loaded) in pairs {
            let program = compile("api.c", threading, linked, &[]);
            for server in &servers {
                let run = format!("{threading:?}, {linked:?} on {loaded:?}, {}", server.subject);
                let mut command = command_with_library(&program.path, threading, loaded);
                command
                    .arg(server.address().to_string())
                    .args((loaded == Implementation::Oxkeeper).then_some("exact"));
                let (code, text) = output_within(&mut command, TIMEOUT);
                assert_eq!(code, 0, "{run}:\n{text}");
                assert!(!text.contains("in vain"), "{run}:\n{text}");
                transcripts.push((run, text));
            }
        }

        let (_, reference) = &transcripts[0];
        assert!(reference.lines().count() > 300, "{reference}");
        for (run, text) in &transcripts[1..] {
            for (expected, line) in reference.lines().zip(text.lines()) {
                assert_eq!(expected, line, "{run}");
            }
            assert_eq!(reference.lines().count(), text.lines().count(), "{run}:\n{text}");
        }
    }
}

/// Needs no Apache library, so it runs on every distribution.
#[test]
fn c_api_behaves_the_same_on_both_servers() {
    compare_api_transcripts(&[(Implementation::Oxkeeper, Implementation::Oxkeeper)]);
}

#[test]
fn c_api_behaves_the_same_with_both_libraries_and_both_servers() {
    compare_api_transcripts(&[
        (Implementation::Apache, Implementation::Apache),
        (Implementation::Apache, Implementation::Oxkeeper),
        (Implementation::Oxkeeper, Implementation::Oxkeeper),
    ]);
}

/// Removes dates, ids and times from the output of the original's programs.
fn masked(text: &str) -> Vec<String> {
    let is_stable = |line: &&str| {
        ![
            "ctime",
            "mtime",
            "czxid",
            "mzxid",
            "time =",
            "Got a new session id",
            "Watcher SESSION_EVENT",
        ]
        .iter()
        .any(|label| line.contains(label))
    };
    // One thread prints an event and the end of its line apart, and another can print this between.
    let text = text.replace("_STATECreating [", "_STATE\nCreating [");
    text.lines().filter(|line| !line.is_empty()).filter(is_stable).map(str::to_owned).collect()
}

/// Runs Debian's shell and load generator with our library, without recompiling them, and our
/// versions of both.
#[test]
fn debian_cli_and_load_gen_run_on_the_oxkeeper_library() {
    let server = Server::start(Subject::Oxkeeper, &Options::test_defaults());
    let address = server.address().to_string();
    let debian = Path::new("/usr/lib/zookeeper/bin");
    let bin = install_prefix().join("bin");
    let script = [
        "create /cli",
        "create /cli",
        "set /cli hello",
        "get /cli",
        "create +s /cli/s-",
        "create2 +c /cli/c",
        "ls /cli",
        "ls2 /cli",
        "sync /cli",
        "delete /cli",
        "get /none",
    ];
    let clean = ["delete /cli/s-0000000000", "delete /cli/c", "delete /cli"];
    let mut transcripts = Vec::new();
    for (program, threading, implementation) in [
        (debian.join("cli_mt"), Threading::Multi, Implementation::Apache),
        (debian.join("cli_mt"), Threading::Multi, Implementation::Oxkeeper),
        (bin.join("cli_mt"), Threading::Multi, Implementation::Oxkeeper),
        (bin.join("cli_st"), Threading::Single, Implementation::Oxkeeper),
    ] {
        let mut transcript = Vec::new();
        for command in script.iter().chain(&clean) {
            let mut cli = command_with_library(&program, threading, implementation);
            let (code, text) =
                output_within(cli.arg(&address).arg(format!("cmd:{command}")), TIMEOUT);
            assert_eq!(code, 0, "{} {command}: {text}", program.display());
            transcript.extend(masked(&text));
        }
        transcripts.push((program, implementation, transcript));
    }
    for (program, implementation, transcript) in &transcripts[1..] {
        assert_eq!(&transcripts[0].2, transcript, "{} on {implementation:?}", program.display());
    }
    for program in [debian.join("load_gen"), bin.join("load_gen")] {
        let mut load = command_with_library(&program, Threading::Multi, Implementation::Oxkeeper);
        let (code, text) =
            output_within(load.args([&address, "/load", "40"]), Duration::from_secs(3));
        assert_eq!(code, -1, "it never ends by itself:\n{text}");
        assert!(!text.contains("ZOO_ERROR") && text.contains("ZOO_INFO@"), "{text}");
        let mut clean = command_with_library(&program, Threading::Multi, Implementation::Oxkeeper);
        let (code, text) = output_within(clean.args([&address, "/load", "clean"]), TIMEOUT);
        assert_eq!(code, 0, "{text}");
        assert!(text.contains("Successfully deleted a subtree starting at /load"), "{text}");
    }
}

/// Bugs of the original that our library does not have, and its extensions: null pointers, chroot
/// of the configuration, containers in multis, local removal, fork, IPv6 in brackets, the log's
/// format, `zookeeper_ext.h`.
#[test]
fn extensions_and_fixes_of_apache_library_bugs_work() {
    let options = Options::test_defaults().property("zookeeper.extendedTypesEnabled", "true");
    let servers =
        [Subject::Java39, Subject::Oxkeeper].map(|subject| Server::start(subject, &options));
    for threading in Threading::BOTH {
        let program = compile(
            "beyond.c",
            threading,
            Implementation::Oxkeeper,
            &["-fsanitize=address,undefined", "-fno-omit-frame-pointer"],
        );
        for server in &servers {
            let subject = server.subject;
            let mut command =
                command_with_library(&program.path, threading, Implementation::Oxkeeper);
            let (code, text) = output_within(command.arg(server.address().to_string()), TIMEOUT);
            assert_eq!(code, 0, "{threading:?} {subject}:\n{text}");
            let last = text.lines().last().unwrap_or_default();
            assert!(
                last.ends_with(" checks, 0 failures") && !last.starts_with("0 "),
                "{threading:?} {subject}:\n{text}"
            );
        }
    }
}

/// Python's ctypes and Go's cgo, which need only the C names.
#[test]
fn ctypes_and_cgo_behave_the_same_with_both_libraries() {
    let sources = workspace().join("compat-tests/c");
    let directory = TemporaryDirectory::new();
    let go = directory.path.join("go-program");
    let mut build = Command::new("go");
    build.current_dir(sources.join("cgo")).args(["build", "-o"]).arg(&go).arg(".");
    build.env(
        "CGO_CFLAGS",
        format!("-I{}", Implementation::Oxkeeper.headers(Threading::Multi).display()),
    );
    build.env(
        "CGO_LDFLAGS",
        Implementation::Oxkeeper.library(Threading::Multi).display().to_string(),
    );
    build.env("GOFLAGS", "-mod=mod").env("CGO_ENABLED", "1");
    output(&mut build);
    let server = Server::start(Subject::Oxkeeper, &Options::test_defaults());
    for (program, script) in [(Path::new("python3"), Some(sources.join("client.py"))), (&go, None)]
    {
        let mut transcripts = Vec::new();
        for implementation in [Implementation::Apache, Implementation::Oxkeeper] {
            let mut command = command_with_library(program, Threading::Multi, implementation);
            let (code, text) =
                output_within(command.args(&script).arg(server.address().to_string()), TIMEOUT);
            assert_eq!(code, 0, "{} {implementation:?}:\n{text}", program.display());
            transcripts.push(text);
        }
        assert!(transcripts[0].lines().count() > 10, "{}", transcripts[0]);
        assert_eq!(transcripts[0], transcripts[1], "{}", program.display());
    }
}

/// Runs every function under valgrind: no uninitialised reads, no leaks.
fn c_api_is_clean_under_valgrind(_case: &str, threading: Threading) {
    let server = Server::start(Subject::Oxkeeper, &Options::test_defaults());
    let program = compile("api.c", threading, Implementation::Oxkeeper, &[]);
    let mut command = under_valgrind(&program.path, threading);
    let (code, text) =
        output_within(command.arg(server.address().to_string()).arg("exact"), TIMEOUT);
    assert_eq!(code, 0, "{threading:?}:\n{text}");
}

cases!(
    c_api_is_clean_under_valgrind,
    c_api_is_clean_under_valgrind,
    [multi_threaded(Threading::Multi), single_threaded(Threading::Single),]
);

/// Runs every function, and `beyond.c` with its threads and fork, under ThreadSanitizer in program
/// and library. `OXKEEPER_RACE_ROUNDS` sets the number of rounds.
fn thread_sanitizer_finds_no_race(_case: &str, source: &str, arguments: &[&str]) {
    let rounds: usize =
        std::env::var("OXKEEPER_RACE_ROUNDS").map_or(1, |text| text.parse().expect("a number"));
    let options = Options::test_defaults().property("zookeeper.extendedTypesEnabled", "true");
    let server = Server::start(Subject::Oxkeeper, &options);
    let program = compile_with_thread_sanitizer(source);
    for round in 0..rounds {
        let mut command = tsan_command(&program.path);
        let (code, text) =
            output_within(command.arg(server.address().to_string()).args(arguments), TIMEOUT);
        assert!(
            code == 0 && !text.contains("ThreadSanitizer"),
            "{source}, round {round}: {code}\n{text}"
        );
    }
}

cases!(
    thread_sanitizer_finds_no_race,
    thread_sanitizer_finds_no_race,
    [standard_api("api.c", &["exact"]), extensions("beyond.c", &[]),]
);

/// Runs every function under AddressSanitizer: no double free, use after free, or leak.
fn c_api_is_clean_under_address_sanitizer(_case: &str, threading: Threading) {
    let server = Server::start(Subject::Oxkeeper, &Options::test_defaults());
    let program = compile(
        "api.c",
        threading,
        Implementation::Oxkeeper,
        &["-fsanitize=address,undefined", "-fno-omit-frame-pointer"],
    );
    let mut command = command_with_library(&program.path, threading, Implementation::Oxkeeper);
    let (code, text) =
        output_within(command.arg(server.address().to_string()).arg("exact"), TIMEOUT);
    assert_eq!(code, 0, "{threading:?}:\n{text}");
    assert!(!text.contains("runtime error"), "{threading:?}:\n{text}");
}

cases!(
    c_api_is_clean_under_address_sanitizer,
    c_api_is_clean_under_address_sanitizer,
    [multi_threaded(Threading::Multi), single_threaded(Threading::Single),]
);
