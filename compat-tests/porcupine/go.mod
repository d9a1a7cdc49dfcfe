module oxkeeper/porcupine

// The version of Debian 12, with which plain `cargo xtask test` must work.
go 1.19

require github.com/anishathalye/porcupine v1.3.1
