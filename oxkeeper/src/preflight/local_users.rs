//! Warns of data and passwords that other local users can read.

use super::Report;
use super::running::RunningServer;
use oxkeeper_config::ServerConfig;
use oxkeeper_datadir::is_world_readable;
use oxkeeper_store::Directories;

pub(super) fn check(report: &Report, config: &ServerConfig, running: Option<&RunningServer>) {
    let directories =
        Directories { data: config.data_dir.clone(), log: config.data_log_dir.clone() };
    if is_world_readable(&directories) {
        report.warn(&format!(
            "every local user can read the data in {}, but new files are closed to all but their \
             owner and group: add backup jobs and other readers to that group, then run chmod -R \
             o-rwx on version-2 in dataDir and dataLogDir",
            config.data_dir.display()
        ));
    }

    let shown = running.map(RunningServer::secrets_in_arguments).unwrap_or_default();
    if !shown.is_empty() {
        report.warn(&format!(
            "every local user can read {} in the command line of the running server, which a \
             reload keeps: restart it with Oxkeeper's zkServer.sh, or move the setting to zoo.cfg",
            shown.join(", ")
        ));
    }
}
