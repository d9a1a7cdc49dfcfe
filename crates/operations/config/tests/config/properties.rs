//! Loads each Java properties test vector in `compat-tests/vectors/config` as a zoo.cfg.

use std::path::PathBuf;

use oxkeeper_config as config;
use oxkeeper_config::args::{Request, Source};

/// None of these files is a valid configuration, so each must produce an error message.
#[test]
fn properties_test_vectors_are_rejected_without_panicking() {
    let directory =
        PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../../../compat-tests/vectors/config");
    for file in std::fs::read_dir(&directory).expect("vectors") {
        let path = file.expect("directory entry").path();
        if path.extension().is_none_or(|extension| extension != "properties") {
            continue;
        }
        let request = Request { source: Source::File(path.clone()), ..Request::default() };
        let error = config::load(&request).expect_err("no dataDir and clientPort, or two servers");
        assert_eq!(error.exit_code, 2, "{}", path.display());
        assert!(!error.message.is_empty(), "{}", path.display());
    }
}
