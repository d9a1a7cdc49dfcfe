//! Installs the C library with the files by which compilers find it, and its programs.

use std::path::{Path, PathBuf};
use std::process::Command;

use super::archive::prelink;
use super::notices::{self, Notices};
use super::{Layout, Request};
use crate::dist::ZOOKEEPER_VERSION;
use crate::process::execute;
use crate::stage::{fill, names_in, read, set_mode};

/// Name of each library, and the flags that its programs need.
const LIBRARIES: &[(&str, &str)] = &[("zookeeper_mt", " -DTHREADED"), ("zookeeper_st", "")];

/// Version in the shared library's file name; the SONAME is `.so.2`, as since 3.4.
const FILE_VERSION: &str = "2.0.0";

/// The programs of the original's package: name, source in `capi/programs`, and library.
const PROGRAMS: &[(&str, &str, &[&str])] = &[
    ("cli_mt", "cli.c", &["-DTHREADED", "-lzookeeper_mt"]),
    ("cli_st", "cli.c", &["-lzookeeper_st"]),
    ("load_gen", "load_gen.c", &["-DTHREADED", "-lzookeeper_mt"]),
];

pub(super) fn install(request: &mut Request, root: &Path) -> Result<(), String> {
    let built = request.build.libraries(root)?;
    let (layout, lib) = (&request.layout, request.layout.libraries());
    let notices = Notices::of(root, notices::C_LIBRARY, request.build.arch)?;
    notices.install(root, &layout.stage("share/doc/liboxkeeper"))?;

    let template = |name: &str| {
        let text = read(&root.join("capi/templates").join(name))?;
        Ok::<_, String>(fill(&text, &[("@VERSION@", ZOOKEEPER_VERSION)]))
    };
    let (libdir, includedir) = directories(layout);
    // pkg-config splits its flags at blanks.
    let escaped = |path: &Path| path.to_string_lossy().replace(' ', "\\ ");
    for (name, flags) in LIBRARIES {
        let (shared, file) = (format!("lib{name}.so"), format!("lib{name}.so.{FILE_VERSION}"));
        request.binary(&built.join(&shared), &lib, &file, "--strip-unneeded")?;
        lib.link(&file, &format!("{shared}.2"))?;
        lib.link(&file, &shared)?;
        let archive = built.join(format!("lib{name}_static.a"));
        lib.make(&format!("lib{name}.a"), |path| {
            prelink(request.build.arch, &archive, path, request.should_strip)?;
            set_mode(path, 0o644)
        })?;
        let values = [
            ("@NAME@", *name),
            (" @FLAGS@", flags),
            ("@PREFIX@", &escaped(&layout.prefix)),
            ("@LIBDIR@", &escaped(&libdir)),
        ];
        let description = fill(&template("libzookeeper.pc")?, &values);
        lib.text(&format!("pkgconfig/lib{name}.pc"), &description)?;
    }
    for name in ["zookeeper-config.cmake", "zookeeper-config-version.cmake"] {
        let text = fill(&template(name)?, &[("@INCLUDEDIR@", &includedir.to_string_lossy())]);
        lib.text(&format!("cmake/zookeeper/{name}"), &text)?;
    }
    let headers = root.join("include/zookeeper");
    for name in names_in(&headers)? {
        layout.stage("include/zookeeper").copy(&headers.join(&name), &name, 0o644)?;
    }
    Ok(())
}

/// Returns the libraries' directory for pkg-config, and the headers' directory for CMake, which
/// starts from that of the libraries. Both are relative where they can be, so that an installation
/// also works in a sysroot or after it has been moved.
fn directories(layout: &Layout) -> (PathBuf, PathBuf) {
    let libdir = layout.prefix.join(&layout.libdir);
    match libdir.strip_prefix(&layout.prefix) {
        Ok(below) if below.iter().all(|step| step != "..") => {
            let up: PathBuf = below.iter().map(|_| "..").collect();
            (Path::new("${prefix}").join(below), up.join("include"))
        }
        _ => (libdir, layout.prefix.join("include")),
    }
}

pub(super) fn install_programs(request: &mut Request, root: &Path) -> Result<(), String> {
    let (layout, arch) = (&request.layout, request.build.arch);
    for (program, source, flags) in PROGRAMS {
        layout.stage("bin").make(program, |path| {
            let compiler = arch.tool(if arch.is_native() { "cc" } else { "gcc" });
            let mut compile = Command::new(compiler);
            compile.args(["-O2", "-Wall", "-Wextra", "-o"]).arg(path);
            // A new warning of a user's compiler must not stop an installation.
            compile.args(request.build.is_debug.then_some("-Werror"));
            compile.arg(root.join("capi/programs").join(source));
            compile.arg("-I").arg(layout.stage("include/zookeeper").0);
            compile.arg("-L").arg(layout.libraries().0);
            execute(compile.args(*flags).args(["-lpthread", "-ldl"]))
        })?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn directories_are_relative_if_the_libraries_lie_below_the_prefix() {
        for (libdir, for_pkg_config, for_cmake) in [
            ("lib", "${prefix}/lib", "../include"),
            ("/usr/lib/s390x-linux-gnu", "${prefix}/lib/s390x-linux-gnu", "../../include"),
            ("/lib64", "/lib64", "/usr/include"),
            ("../lib64", "/usr/../lib64", "/usr/include"),
        ] {
            let layout = Layout { libdir: libdir.into(), ..Layout::new(Path::new("/"), "/usr") };
            assert_eq!(directories(&layout), (for_pkg_config.into(), for_cmake.into()));
        }
    }
}
