//! Runs the programs of the JDK.

use std::ffi::OsStr;
use std::process::Command;

/// The locale of the programs that tests compare. Without one, a JVM encodes file names in ASCII,
/// and before Java 18 also passwords and its output.
pub const LOCALE: (&str, &str) = ("LC_ALL", "C.UTF-8");

/// Returns a program of the JDK, such as `java` or `javac`, in the tests' [`LOCALE`].
pub fn jdk_command(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    command.envs([LOCALE]);
    command
}
