//! Root runs no file of the service user, and changes no permissions through one. The scenarios are
//! the functions of `service_user.sh`.

use oxkeeper_compat_tests::cases;
use oxkeeper_compat_tests::servers::subject::oxkeeper_binary;

fn check(_case: &str, function: &str) {
    let script = include_str!("service_user.sh");
    let binary = oxkeeper_binary();
    super::purge::run_in_overlay(&format!("{script}\nBINARY='{}'\n{function}", binary.display()));
}

cases!(
    root_distrusts_the_service_user,
    check,
    [
        first_installation("first_installation"),
        upgrade_keeps_files_and_links("upgrade_keeps_files_and_links"),
        indirect_control("indirect_control"),
        existing_directory("existing_directory"),
        unreadable_settings("unreadable_settings"),
        pid_and_log_files("pid_and_log_files"),
    ]
);
