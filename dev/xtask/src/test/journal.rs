//! The results of a release check, one tab-separated line per run of a step. No line is ever
//! removed, so a repeated step keeps its first result.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use crate::stage::path_error;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Status {
    Passed,
    Skipped,
    Failed,
}

impl Status {
    pub(super) fn label(self) -> &'static str {
        match self {
            Self::Passed => "ok",
            Self::Skipped => "skipped",
            Self::Failed => "FAILED",
        }
    }
}

pub(super) struct Record {
    pub step: String,
    pub status: Status,
    pub commit: String,
    pub seconds: u64,
    /// Why the step failed or was skipped.
    pub reason: String,
}

impl Record {
    fn parse(line: &str) -> Option<Self> {
        let fields: Vec<&str> = line.splitn(5, '\t').collect();
        let [step, label, commit, seconds, reason] = fields[..] else { return None };
        let statuses = [Status::Passed, Status::Skipped, Status::Failed];
        Some(Self {
            step: step.to_owned(),
            status: statuses.into_iter().find(|status| status.label() == label)?,
            commit: commit.to_owned(),
            seconds: seconds.parse().ok()?,
            reason: reason.to_owned(),
        })
    }
}

pub(super) struct Journal {
    file: PathBuf,
    records: Vec<Record>,
}

impl Journal {
    /// Reads the results in a directory, which need not exist.
    pub(super) fn load(directory: &Path) -> Result<Self, String> {
        let file = directory.join("results.tsv");
        let text = match fs::read_to_string(&file) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
            result => result.map_err(path_error(&file))?,
        };
        let mut records = Vec::new();
        for (line, number) in text.lines().zip(1..).filter(|(line, _)| !line.is_empty()) {
            let invalid =
                || format!("{}:{number}: invalid result; delete the line", file.display());
            records.push(Record::parse(line).ok_or_else(invalid)?);
        }
        Ok(Self { file, records })
    }

    /// Returns a step's results, the oldest first.
    pub(super) fn results(&self, step: &str) -> Vec<&Record> {
        self.records.iter().filter(|record| record.step == step).collect()
    }

    pub(super) fn latest(&self, step: &str) -> Option<Status> {
        self.results(step).last().map(|record| record.status)
    }

    /// Returns the log directory of the next run, which is named after its line.
    pub(super) fn next_log_directory(&self) -> PathBuf {
        self.file.with_file_name(format!("{:03}", self.records.len() + 1))
    }

    pub(super) fn append(&mut self, record: Record) -> Result<(), String> {
        self.records.push(record);
        self.save().map_err(path_error(&self.file))
    }

    /// Replaces the file atomically, so that a crash or a full disk leaves no partial line.
    fn save(&self) -> io::Result<()> {
        let temporary = self.file.with_extension("tmp");
        let mut file = File::create(&temporary)?;
        for Record { step, status, commit, seconds, reason } in &self.records {
            let reason = reason.replace('\n', " ");
            writeln!(file, "{step}\t{}\t{commit}\t{seconds}\t{reason}", status.label())?;
        }
        file.sync_all()?;
        fs::rename(temporary, &self.file)
    }
}
