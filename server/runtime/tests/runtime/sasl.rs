//! Tests how the client authentication options load their files.

use oxkeeper_config::args::{self, Invocation};
use oxkeeper_config::{self as config, ServerConfig};
use oxkeeper_monitor::metrics::Metrics;
use oxkeeper_proto::SessionId;
use oxkeeper_server_runtime::sasl::scheme_options;
use std::fs;
use std::path::Path;

fn load(directory: &Path, lines: &str) -> ServerConfig {
    let file = directory.join("zoo.cfg");
    fs::write(&file, format!("dataDir={}\nclientPort=0\n{lines}", directory.display())).unwrap();
    let parsed = args::parse([file.display().to_string()], |_| None).unwrap();
    let Invocation::Serve(request) = parsed else { panic!("{parsed:?}") };
    config::load(&request).unwrap().config
}

/// Members may have got the file by different ways.
#[test]
fn trailing_newline_is_stripped_from_the_session_secret() {
    let directory = Path::new(env!("CARGO_TARGET_TMPDIR")).join("session-secret");
    fs::create_dir_all(&directory).unwrap();
    let secret = directory.join("secret");
    let config = load(&directory, &format!("oxkeeper.session.secretFile={}\n", secret.display()));
    let password = |content: &str| {
        fs::write(&secret, content).unwrap();
        let options = scheme_options(&config, &Metrics::new())
            .unwrap_or_else(|failure| panic!("{failure:?}"));
        options.session_secret.unwrap().password(SessionId(7))
    };
    let expected = password("0123456789abcdef");
    assert_eq!(password("0123456789abcdef\n"), expected);
    assert_eq!(password("0123456789abcdef\r\n"), expected);
    assert_ne!(password("0123456789abcdef\n\n"), expected);
    assert_ne!(password("0123456789abcdef "), expected);
}
