//! The file of `--auth-file`, which keeps a digest password out of the process list.

use oxkeeper_base::failure::Failure;
use oxkeeper_java_text::encoding;
use std::fs::File;
use std::io::Read;
use std::path::Path;

/// The size limit of the file. It stops the read if the user names a wrong file, such as the
/// endless `/dev/zero`.
const MAX_BYTES: usize = 64 << 10;

/// `USER:PASSWORD`, which debug output hides.
#[derive(Clone)]
pub(crate) struct Credentials(pub String);

impl Credentials {
    /// Returns the value of the header `Authorization`, unless a header cannot carry this login.
    pub(crate) fn header(&self) -> Option<String> {
        (!self.0.contains(char::is_control)).then(|| format!("digest {}", self.0))
    }
}

impl std::fmt::Debug for Credentials {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_tuple("Credentials").finish_non_exhaustive()
    }
}

/// Reads `USER:PASSWORD`.
///
/// # Errors
/// The file is unreadable, or, as a usage error, is not one `USER:PASSWORD` in printable ASCII.
/// Spaces are refused because ZooKeeper's AdminServer rejects them. Messages never quote the file.
pub fn read(file: &Path) -> Result<String, Failure> {
    let mut bytes = Vec::new();
    File::open(file)
        .and_then(|source| source.take(MAX_BYTES as u64).read_to_end(&mut bytes))
        .map_err(|error| Failure::of_file(file, &error))?;

    let text = encoding::decode(&bytes);
    let text = text.trim();
    let has_both =
        text.split_once(':').is_some_and(|(user, password)| ![user, password].contains(&""));
    if has_both && bytes.len() < MAX_BYTES && text.chars().all(|c| c.is_ascii_graphic()) {
        return Ok(text.to_owned());
    }

    Err(Failure::usage(format!(
        "Invalid credentials file {}: expected one line USER:PASSWORD, in ASCII without spaces",
        file.display()
    )))
}
