//! Reads `oxkeeper.ensembleSizeFile`, in which an orchestrator signals the wanted number of voters.

use log::{info, warn};
use std::fs::File;
use std::io::{self, Read as _};
use std::path::PathBuf;

const MAX_BYTES: u64 = 256;

pub(super) struct SizeFile {
    path: PathBuf,
    /// The last outcome, so that each change is logged once.
    last: Option<Result<usize, String>>,
}

impl SizeFile {
    pub(super) fn new(path: PathBuf) -> Self {
        Self { path, last: None }
    }

    /// Returns the size, or `None` if the file is missing or invalid, as it may be while it is
    /// being replaced.
    pub(super) fn read(&mut self) -> Option<usize> {
        let text = File::open(&self.path).and_then(|file| io::read_to_string(file.take(MAX_BYTES)));
        let is_missing = text.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::NotFound);
        // Helm deletes and recreates the ConfigMap in each upgrade, so a file that disappears
        // after a valid read is not worth a warning.
        if is_missing && matches!(self.last, Some(Ok(_))) {
            return None;
        }

        let outcome = text.map_err(|error| error.to_string()).and_then(|text| parse(&text));
        if self.last.as_ref() != Some(&outcome) {
            let path = self.path.display();
            match &outcome {
                Ok(size) => info!("Wanted ensemble size is {size}, from {path}"),
                Err(error) => warn!(
                    "Cannot read oxkeeper.ensembleSizeFile {path}: {error}. The last valid size, \
                     if any, still applies"
                ),
            }
        }
        self.last.insert(outcome).clone().ok()
    }
}

fn parse(text: &str) -> Result<usize, String> {
    let size = text.trim_start_matches('\u{feff}').trim().parse().ok().filter(|size| *size > 0);
    size.ok_or_else(|| "expected one positive integer".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ensemble_size_file_must_contain_one_positive_integer() {
        for text in ["3", "3\n", "\u{feff} 3\r\n"] {
            assert_eq!(parse(text), Ok(3), "{text:?}");
        }
        for text in ["", "0", "-1", "3.0", "3\n5", "three", "3\0"] {
            assert!(parse(text).is_err(), "{text:?}");
        }
    }
}
