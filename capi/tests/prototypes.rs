//! Compares the headers with the Rust functions: cbindgen writes their prototypes, and the C
//! compiler reports conflicting types. cbindgen cannot see the functions that the macros in
//! `memory.rs` define.

use std::path::Path;
use std::process::Command;

/// The files that define exported functions.
const SOURCES: &[&str] = &[
    "src/handle.rs",
    "src/init.rs",
    "src/requests.rs",
    "src/multi.rs",
    "src/log.rs",
    "src/errors.rs",
    "src/memory.rs",
    "mt/src/calls.rs",
];

/// The C types of the Rust type names.
const TYPES: &str = "
typedef struct _zhandle Handle;
typedef clientid_t ClientId;
typedef zoo_op_t Op;
typedef zoo_op_result_t OpResult;
typedef struct buffer Buffer;
typedef struct Stat Stat;
typedef struct ACL_vector ACL_vector;
typedef struct String_vector String_vector;
typedef struct ClientInfo_vector ClientInfo_vector;
typedef struct sockaddr sockaddr;
typedef struct timeval timeval;
typedef watcher_fn WatcherFn;
typedef log_callback_fn LogCallback;
typedef void_completion_t VoidFn;
typedef stat_completion_t StatFn;
typedef data_completion_t DataFn;
typedef strings_completion_t StringsFn;
typedef strings_stat_completion_t StringsStatFn;
typedef string_completion_t StringFn;
typedef string_stat_completion_t StringStatFn;
typedef acl_completion_t AclFn;
typedef client_info_completion_t ClientInfoFn;
typedef number_completion_t NumberFn;
typedef ZooWatcherType WatcherType;
typedef ZooAddWatchMode AddMode;
typedef ZooLogLevel LevelNumber;
";

/// Functions without a matching declaration: the headers declare the completion of a removal as a
/// pointer to its type, and lack two functions that Apache's C client exports.
const EXCLUDED: &[&str] =
    &["zoo_aremove_watches", "zoo_aremove_all_watches", "zoo_lock_auth", "zoo_unlock_auth"];

#[test]
fn the_headers_match_the_exported_functions() {
    let capi = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut config = cbindgen::Config {
        language: cbindgen::Language::C,
        style: cbindgen::Style::Type,
        no_includes: true,
        ..Default::default()
    };
    config.export.item_types = vec![cbindgen::ItemType::Functions];
    config.export.exclude = EXCLUDED.iter().map(|name| (*name).to_owned()).collect();
    let mut builder = cbindgen::Builder::new().with_config(config);
    for source in SOURCES {
        builder = builder.with_src(capi.join(source));
    }
    let mut prototypes = Vec::new();
    builder.generate().expect("cbindgen reads the sources").write(&mut prototypes);
    let prototypes = String::from_utf8(prototypes).expect("C is text");
    let count = prototypes.matches(");").count();
    assert!(count >= 85, "only {count} functions:\n{prototypes}");
    let text = format!(
        "#include <stdbool.h>\n#include <zookeeper.h>\n#include <zookeeper_log.h>\n#include \
         <zookeeper_ext.h>\n{TYPES}\n{prototypes}"
    );
    let directory = tempfile::tempdir().expect("a directory");
    let source = directory.path().join("prototypes.c");
    std::fs::write(&source, &text).expect("written");
    // Once for each library: THREADED enables the declarations of the synchronous functions.
    for threading in [&["-DTHREADED"][..], &[]] {
        let mut command = Command::new("cc");
        command.args(["-fsyntax-only", "-Wall", "-Werror"]).args(threading);
        let output = command
            .arg("-I")
            .arg(capi.join("../include/zookeeper"))
            .arg(&source)
            .output()
            .expect("the C compiler runs");
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    }
}
