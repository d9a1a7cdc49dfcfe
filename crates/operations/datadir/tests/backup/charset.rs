//! Restores and verification of a tree with non-ASCII paths.

use super::{Server, build};
use oxkeeper_datadir::restore::Point;
use oxkeeper_datadir::snapshot;
use oxkeeper_proto::Zxid;
use oxkeeper_store::Directories;
use std::path::Path;

fn start(directory: &Path) -> Server {
    Server { path_prefix: "/Zürich", ..Server::start(&Directories::single(directory), 0) }
}

#[test]
fn digests_in_another_charset_are_reported_as_not_verified() {
    let data = tempfile::tempdir().unwrap();
    let mut server = start(data.path());
    server.digest_error = 1;
    server.create(5);
    server.snapshot();
    server.create(3);

    let file = data.path().join("version-2/snapshot.5");
    let verdict = snapshot::verify(&file).unwrap();
    assert_eq!(verdict.problem, None);
    assert!(verdict.note.unwrap().contains("not verified"));

    for (from, zxid) in [(data.path(), 3), (data.path(), 5), (data.path(), 8), (&file, 5)] {
        let restored = build(from, Point::Zxid(Zxid(zxid))).unwrap();
        assert_eq!(restored.digests_matched, 0);
        assert!(restored.notes.concat().contains("not verified"), "{from:?} at {zxid}");
    }
}

#[test]
fn unverified_digests_need_an_override_only_if_they_may_show_a_loss() {
    let data = tempfile::tempdir().unwrap();
    let may_lack_changes = |from: &Path| {
        let restored = build(from, Point::End).unwrap();
        assert!(restored.is_unverified);
        restored.check_unverified_digests().is_err()
    };

    // The digests differ from the first non-ASCII path on, and so does that of a snapshot.
    let mut server = Server::start(&Directories::single(data.path()), 0);
    server.create(2);
    server.path_prefix = "/Zürich";
    server.digest_error = 1;
    server.create(3);
    assert!(!may_lack_changes(data.path()));
    server.snapshot();
    server.create(1);
    assert!(!may_lack_changes(data.path()));

    // Without logs, the snapshot may be fuzzy.
    assert!(may_lack_changes(&data.path().join("version-2/snapshot.5")));

    // The end of the previous epoch may be missing.
    server.log.roll().unwrap();
    server.tree.set_last_zxid(Zxid::new(1, 0));
    server.create(1);
    assert!(may_lack_changes(data.path()));
}

#[test]
fn a_mismatch_after_a_match_fails_and_the_zxid_before_it_is_restorable() {
    let data = tempfile::tempdir().unwrap();
    let mut server = start(data.path());
    server.create(2);
    server.digest_error = 1;
    server.create(3);

    let Err(failure) = build(data.path(), Point::End) else { panic!("a mismatch was excused") };
    assert!(failure.message.starts_with("Digest mismatch at zxid 0x3:"), "{failure}");
    assert!(build(data.path(), Point::Zxid(Zxid(2))).unwrap().notes.is_empty());
}

#[test]
fn an_older_snapshot_with_matching_digests_is_preferred() {
    let [data, other] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let mut server = start(data.path());
    server.create(8);
    let mut other_server = start(other.path());
    other_server.clock_error_ms = 1;
    other_server.create(5);
    other_server.snapshot();
    let name = "version-2/snapshot.5";
    std::fs::copy(other.path().join(name), data.path().join(name)).unwrap();

    assert_eq!(build(data.path(), Point::End).unwrap().tree.digest(), server.tree.digest());
}
