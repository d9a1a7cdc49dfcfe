//! Entry point of the `oxkeeper` binary. The code is in the library, because Cargo compiles a library
//! in parallel with its dependencies, but a binary only after all of them are complete.

#![forbid(unsafe_code)]

fn main() -> std::process::ExitCode {
    oxkeeper::main()
}
