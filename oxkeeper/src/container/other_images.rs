//! Notices the data of another image. If only the image of a deployment is replaced, its volume is
//! still mounted where that image kept the data, and this server would serve an empty tree.

use oxkeeper_base::failure::Failure;
use oxkeeper_store::names;
use std::fs;
use std::path::Path;

const DEFAULT_DATA_DIR: &str = "/data";
/// The maker of each image, with its `dataDir` and `dataLogDir`.
const IMAGES: [(&str, &str, &str); 2] = [
    ("Bitnami", "/bitnami/zookeeper/data", "/bitnami/zookeeper/data"),
    ("Confluent", "/var/lib/zookeeper/data", "/var/lib/zookeeper/log"),
];

/// Fails if `data_dir` is the default and empty, while another image's directory has data.
pub(super) fn check(data_dir: Option<&Path>) -> Result<(), Failure> {
    check_with(data_dir, has_data)
}

fn check_with(data_dir: Option<&Path>, has_data: impl Fn(&Path) -> bool) -> Result<(), Failure> {
    if data_dir.is_none_or(|dir| dir != Path::new(DEFAULT_DATA_DIR) || has_data(dir)) {
        return Ok(());
    }

    for (maker, data, log) in IMAGES {
        if let Some(found) = [data, log].into_iter().find(|dir| has_data(Path::new(dir))) {
            return Err(Failure::usage(format!(
                "Not starting with an empty {DEFAULT_DATA_DIR}: {found} has the data of {maker}'s \
                 image. To use it, set ZOO_DATA_DIR={data} and ZOO_DATA_LOG_DIR={log}, or dataDir \
                 and dataLogDir in your own zoo.cfg. To start empty, unmount that volume"
            )));
        }
    }
    Ok(())
}

fn has_data(directory: &Path) -> bool {
    let entries = fs::read_dir(directory.join(names::VERSION_DIRECTORY)).into_iter().flatten();
    let mut files = entries.flatten().filter_map(|entry| entry.file_name().into_string().ok());
    files.any(|name| names::snapshot_zxid(&name).or(names::log_zxid(&name)).is_some())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_empty_default_directory_beside_other_data_is_refused() {
        const BITNAMI: &str = "/bitnami/zookeeper/data";
        for (data_dir, filled, advice) in [
            ("/data", &[BITNAMI][..], Some("ZOO_DATA_LOG_DIR=/bitnami/zookeeper/data")),
            ("/data/", &["/var/lib/zookeeper/log"], Some("ZOO_DATA_DIR=/var/lib/zookeeper/data")),
            ("/data", &[], None),
            ("/data", &["/data", BITNAMI], None),
            ("/elsewhere", &[BITNAMI], None),
        ] {
            let has_data = |dir: &Path| filled.iter().any(|it| Path::new(it) == dir);
            let refusal = check_with(Some(Path::new(data_dir)), has_data).err();
            assert_eq!(refusal.is_some(), advice.is_some(), "{data_dir} {filled:?}");
            assert!(refusal.zip(advice).is_none_or(|(it, advice)| it.message.contains(advice)));
        }
    }

    #[test]
    fn only_snapshots_and_logs_are_data() {
        for (name, is_data) in [("snapshot.0", true), ("log.1", true), ("currentEpoch", false)] {
            let directory = tempfile::tempdir().unwrap();
            assert!(!has_data(directory.path()));
            fs::create_dir(directory.path().join("version-2")).unwrap();
            fs::write(directory.path().join("version-2").join(name), "").unwrap();
            assert_eq!(has_data(directory.path()), is_data, "{name}");
        }
    }
}
