//! Collects the output of `envi`: ZooKeeper's eighteen keys about the process and host, in its
//! order.
//!
//! All keys are present because scripts look them up by name. JVM-only values are `<NA>`, as
//! ZooKeeper prints for unset properties. Scripts compute used memory as total minus free, so total
//! and max are the process's memory limit, and free is that limit minus the resident set.

use oxkeeper_kernel::{process, resources};
use std::ffi::CStr;
use std::fs;

/// ZooKeeper's text for a property without a value.
const ABSENT: &str = "<NA>";

/// Returns keys and values in the order of the response. It reads some small system files;
/// unknown values are `<NA>`, or 0 for memory.
pub fn gather(version: &str) -> Vec<(&'static str, String)> {
    let absent = || ABSENT.to_owned();
    let user = User::current();
    let directory = std::env::current_dir().map(|path| path.display().to_string());
    let memory = Memory::current();

    vec![
        ("zookeeper.version", version.to_owned()),
        ("host.name", host_name().unwrap_or_else(absent)),
        ("java.version", absent()),
        ("java.vendor", absent()),
        ("java.home", absent()),
        ("java.class.path", absent()),
        ("java.library.path", absent()),
        ("java.io.tmpdir", std::env::temp_dir().display().to_string()),
        ("java.compiler", absent()),
        ("os.name", oxkeeper_java_text::system::property("os.name").unwrap_or_else(absent)),
        ("os.arch", java_architecture(std::env::consts::ARCH).to_owned()),
        ("os.version", non_empty_text(rustix::system::uname().release()).unwrap_or_else(absent)),
        ("user.name", user.name.unwrap_or_else(absent)),
        ("user.home", user.home.unwrap_or_else(absent)),
        ("user.dir", directory.unwrap_or_else(|_| absent())),
        ("os.memory.free", format!("{}MB", memory.allowed_mb.saturating_sub(memory.resident_mb))),
        ("os.memory.max", format!("{}MB", memory.allowed_mb)),
        ("os.memory.total", format!("{}MB", memory.allowed_mb)),
    ]
}

fn non_empty_text(name: &CStr) -> Option<String> {
    Some(name.to_str().ok()?.trim().to_owned()).filter(|name| !name.is_empty())
}

/// Returns Java's name for an architecture.
fn java_architecture(rust: &str) -> &str {
    match rust {
        "x86_64" => "amd64",
        "x86" => "i386",
        "powerpc64" => "ppc64le",
        other => other,
    }
}

/// Returns the canonical hostname of this machine according to `/etc/hosts`.
#[must_use]
pub fn host_name() -> Option<String> {
    let name = non_empty_text(rustix::system::uname().nodename())?;
    let hosts = fs::read_to_string("/etc/hosts").unwrap_or_default();
    Some(canonical(&name, &hosts).to_owned())
}

/// Returns the canonical name of the host `name`, as Java's resolver finds it. `hosts` is the text
/// of the hosts file. The address of `name` is looked up there, and the first name listed for that
/// address is returned. DNS is not queried.
fn canonical<'a>(name: &'a str, hosts: &'a str) -> &'a str {
    let entries = || {
        hosts.lines().filter_map(|line| {
            let mut words = line.split('#').next()?.split_whitespace();
            Some((words.next()?, words))
        })
    };

    let Some((address, _)) = entries().find(|(_, names)| names.clone().any(|found| found == name))
    else {
        return name;
    };
    entries()
        .find(|(found, _)| *found == address)
        .and_then(|(_, mut names)| names.next())
        .unwrap_or(name)
}

struct User {
    name: Option<String>,
    home: Option<String>,
}

impl User {
    fn current() -> Self {
        let id = rustix::process::geteuid().as_raw().to_string();
        let users = fs::read_to_string("/etc/passwd").unwrap_or_default();
        let variable = |name| std::env::var(name).ok().filter(|value| !value.is_empty());
        let Self { name, home } = Self::find(&id, &users);
        Self { name: name.or_else(|| variable("USER")), home: home.or_else(|| variable("HOME")) }
    }

    /// Looks up a uid in the text of `/etc/passwd`, whose lines are
    /// `name:password:uid:gid:comment:home:shell`.
    fn find(id: &str, users: &str) -> Self {
        let fields = users
            .lines()
            .map(|line| line.split(':').collect::<Vec<_>>())
            .find(|fields| fields.get(2) == Some(&id));
        let field = |index: usize| {
            fields.as_ref().and_then(|fields| fields.get(index)).map(|field| (*field).to_owned())
        };
        Self { name: field(0), home: field(5) }
    }
}

struct Memory {
    allowed_mb: u64,
    resident_mb: u64,
}

impl Memory {
    fn current() -> Self {
        let megabytes = |bytes: Option<u64>| bytes.unwrap_or(0) >> 20;
        Self {
            allowed_mb: megabytes(resources::allowed_memory_bytes()),
            resident_mb: megabytes(process::resident_bytes()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn canonical_host_name_is_read_from_the_hosts_file() {
        let hosts = "127.0.0.1 localhost\n# 10.0.0.9 wrong\n10.0.0.5\tkeeper.example.org keeper # \
                     this one\n::1 localhost ip6\n";
        for (name, expected) in [
            ("keeper", "keeper.example.org"),
            ("localhost", "localhost"),
            ("ip6", "localhost"),
            ("other", "other"),
        ] {
            assert_eq!(canonical(name, hosts), expected);
        }
        assert_eq!(canonical("keeper", ""), "keeper");
    }

    #[test]
    fn user_is_looked_up_by_uid() {
        let users = "root:x:0:0:root:/root:/bin/sh\nzookeeper:x:104:110::/var/lib/zookeeper:/bin/\
                     false\nbroken\n";
        let user = User::find("104", users);
        assert_eq!(
            (user.name.as_deref(), user.home.as_deref()),
            (Some("zookeeper"), Some("/var/lib/zookeeper"))
        );
        assert!(User::find("7", users).name.is_none());
    }

    #[test]
    fn envi_has_no_empty_values_and_reports_memory_usage() {
        let environment = gather("3.9.6-x, built on y");
        assert!(environment.iter().all(|(_, value)| !value.is_empty() && !value.contains('\n')));
        let of = |key| {
            &environment.iter().find(|(found, _)| *found == key).expect("every key is there").1
        };
        assert_eq!(of("zookeeper.version"), "3.9.6-x, built on y");
        let megabytes =
            |key| of(key).strip_suffix("MB").expect("a unit").parse::<u64>().expect("a number");
        assert!(megabytes("os.memory.total") >= megabytes("os.memory.free"));
        assert!(megabytes("os.memory.total") > 0);
    }
}
