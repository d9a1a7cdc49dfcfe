//! The system properties that a JVM sets by itself, which files may name as `${user.home}`.

// The fields of a line in `/etc/passwd`.
const NAME_FIELD: usize = 0;
const UID_FIELD: usize = 2;
const HOME_FIELD: usize = 5;

/// Returns the value that a JVM would give a property on this machine.
#[must_use]
pub fn property(name: &str) -> Option<String> {
    let variable = |name| std::env::var(name).ok();
    let fixed = match name {
        // Java takes these from the user database. The environment variables are only a fallback,
        // because a service often runs without `USER` and `HOME`.
        "user.name" => return account(NAME_FIELD).or_else(|| variable("USER")),
        "user.home" => return account(HOME_FIELD).or_else(|| variable("HOME")),
        "user.dir" => return Some(std::env::current_dir().ok()?.display().to_string()),
        "java.home" => return variable("JAVA_HOME"),
        "java.io.tmpdir" => "/tmp",
        "file.separator" => "/",
        "path.separator" => ":",
        "line.separator" => "\n",
        "os.name" => match std::env::consts::OS {
            "linux" => "Linux",
            "macos" => "Mac OS X",
            other => other,
        },
        _ => return None,
    };
    Some(fixed.to_owned())
}

/// Returns a field of this user's line in `/etc/passwd`.
fn account(field: usize) -> Option<String> {
    let user = rustix::process::geteuid().as_raw().to_string();
    let accounts = std::fs::read_to_string("/etc/passwd").ok()?;
    let line = accounts.lines().find(|line| line.split(':').nth(UID_FIELD) == Some(&user))?;
    line.split(':').nth(field).map(str::to_owned)
}
