//! Forwards `oxkeeper bench compare` and similar commands to `oxkeeper-bench`, the developers'
//! benchmark harness. It is a separate binary and is not shipped.

use oxkeeper_base::failure::Failure;
use oxkeeper_java_text::os_error_text;
use std::io::ErrorKind;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::Command;

const BINARY: &str = "oxkeeper-bench";

/// The first arguments of `oxkeeper bench` that name a command of the harness, not a server.
pub const COMMANDS: &[&str] = &["compare", "ensemble", "document", "load", "storm", "echo"];

/// Replaces this process by the harness, so that signals and the exit code need no forwarding.
/// Returns only if that fails.
///
/// A harness beside this binary is preferred to one in `PATH`: it comes from the same build.
pub fn exec(arguments: &[String]) -> Failure {
    let sibling = std::env::current_exe().ok().map(|own| own.with_file_name(BINARY));
    let binary = sibling.filter(|path| path.is_file()).unwrap_or_else(|| PathBuf::from(BINARY));
    let error = Command::new(&binary).args(arguments).exec();
    let command = arguments.first().map_or("", String::as_str);
    Failure::unexpected(if error.kind() == ErrorKind::NotFound {
        format!(
            "`oxkeeper bench {command}` needs {BINARY}, which was not found next to oxkeeper or \
             in PATH. Install it from Oxkeeper's sources with `cargo install --path dev/bench`. \
             `oxkeeper bench HOST:PORT` measures running servers without it."
        )
    } else {
        format!(
            "`oxkeeper bench {command}` cannot start {}: {}. Check its permissions and those of \
             the directories in PATH, or install it with `cargo install --path dev/bench`.",
            binary.display(),
            os_error_text(&error)
        )
    })
}
