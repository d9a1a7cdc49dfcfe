//! Finds out which system packages are missing, and installs them as root on Debian.

use std::process::Command;

use super::is_in_path;
use crate::process::execute;

/// Packages that are not needed if their program has been installed in another way. This is also
/// how they are found on other distributions.
const PROGRAMS: &[(&str, &str)] = &[("binutils", "readelf"), ("procps", "ps")];

/// Installs those of Debian's packages that are missing.
///
/// # Errors
/// If this process cannot install packages, or apt fails.
pub(crate) fn install_packages(packages: &[&str]) -> Result<(), String> {
    let missing = missing(packages);
    if missing.is_empty() {
        return Ok(());
    }
    if !can_install() {
        return Err(advice(&missing));
    }

    println!("installing {}", missing.join(" "));
    update()?;
    let mut install = Command::new("apt-get");
    install.args(["-qq", "-y", "--no-install-recommends", "install"]).args(&missing);
    execute(install.env("DEBIAN_FRONTEND", "noninteractive"))
}

/// # Errors
/// If packages are missing that this process cannot install.
pub(super) fn check_installable(packages: &[&str]) -> Result<(), String> {
    let missing = missing(packages);
    if missing.is_empty() || can_install() { Ok(()) } else { Err(advice(&missing)) }
}

/// Downloads the package lists, which a container image usually lacks.
pub(crate) fn update() -> Result<(), String> {
    execute(Command::new("apt-get").args(["-qq", "update"]))
}

pub(crate) fn can_install() -> bool {
    rustix::process::geteuid().is_root() && is_in_path("apt-get")
}

fn missing<'a>(packages: &[&'a str]) -> Vec<&'a str> {
    let mut missing = packages.to_vec();
    missing.sort_unstable();
    missing.dedup();
    missing.retain(|package| !program_of(package).is_some_and(is_in_path));
    missing.retain(|package| !is_installed(package));
    missing
}

pub(super) fn program_of(package: &str) -> Option<&'static str> {
    PROGRAMS.iter().find(|(name, _)| *name == package).map(|(_, program)| *program)
}

fn is_installed(package: &str) -> bool {
    let query = Command::new("dpkg-query").args(["-W", "-f", "${Status}", package]).output();
    query.is_ok_and(|output| output.stdout.starts_with(b"install ok"))
}

fn advice(missing: &[&str]) -> String {
    let packages = missing.join(" ");
    let programs: Option<Vec<&str>> = missing.iter().copied().map(program_of).collect();
    let elsewhere = match programs {
        Some(programs) => format!("Elsewhere, put these programs in PATH: {}", programs.join(" ")),
        None => "These tests run on no other distribution".to_owned(),
    };
    format!("packages are missing. On Debian, run as root: apt-get install {packages}\n{elsewhere}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_package_is_missing_once() {
        let package = "oxkeeper-no-such-package";
        assert_eq!(missing(&[package, package]), [package]);
    }

    #[test]
    fn advice_names_the_packages_and_their_programs() {
        let text = advice(&["binutils", "procps"]);
        assert!(text.contains("apt-get install binutils procps\n"), "{text}");
        assert!(text.ends_with("PATH: readelf ps"), "{text}");
        assert!(advice(&["procps", "zookeeper"]).ends_with("no other distribution"));
    }
}
