//! Sets the SONAME, by which programs linked with Apache's C client find the library.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rustc-cdylib-link-arg=-Wl,-soname,libzookeeper_mt.so.2");
    // A name lookup, or a callback that closed its handle, may still run after `dlclose`.
    println!("cargo::rustc-cdylib-link-arg=-Wl,-z,nodelete");
}
