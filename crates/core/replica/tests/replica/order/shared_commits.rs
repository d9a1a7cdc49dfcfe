//! A session's writes share commits, also with reads between them, and the replies to those reads
//! take bounded memory.

use super::*;
use oxkeeper_proto::records::Id;
use oxkeeper_replica::execution::commits::Commits;
use oxkeeper_replica::limits::Budget;
use oxkeeper_replica::limits::flow::{Output as Unsent, OutputAccount};
use oxkeeper_replica::wire::clickhouse::KeeperExtensions;

const MIB: usize = 1 << 20;

fn read(op: OpCode, path: &str) -> Vec<u8> {
    request(100, op, |out| GetDataRequest { path: Some(path.into()), watch: false }.write(out))
}

fn small_write() -> Vec<u8> {
    set(1, "/small", b"x", -1)
}

/// Combines requests into a `multi` or a `multiRead`.
fn multi(op: OpCode, parts: &[Vec<u8>]) -> Vec<u8> {
    request(1, op, |out| {
        for part in parts {
            let mut reader = Reader::new(part);
            let kind = RequestHeader::read(&mut reader).unwrap().kind;
            MultiHeader { kind, done: false, err: -1 }.write(out);
            out.extend(reader.rest());
        }
        MultiHeader { kind: -1, done: true, err: -1 }.write(out);
    })
}

/// Sets an ACL of about this size, which lets everybody do everything.
fn set_acl(path: &str, bytes: usize) -> Vec<u8> {
    let list = open();
    let mut acl = to_records(&list);
    let id = format!("{}:hash", "u".repeat(bytes));
    let id = Id { scheme: Some("digest".into()), id: Some(id.into()) };
    acl.push(Acl { perms: perms::READ, id });
    request(1, OpCode::SET_ACL, |out| {
        SetAclRequest { path: Some(path.into()), acl: Some(acl), version: -1 }.write(out)
    })
}

/// Returns `count` times a write and a read.
fn pairs(count: usize, write: &[u8], read: &[u8]) -> Vec<Vec<u8>> {
    [write, read].repeat(count).into_iter().map(<[u8]>::to_vec).collect()
}

/// What a pipeline has cost.
struct Cost {
    commits: usize,
    /// The most that the core has built for reads in one commit.
    max_reply_bytes: usize,
}

impl World {
    /// Returns a world with a client, an empty `/small` and `/queue`, and 100 kB in `/large`.
    fn with_budget(budget: Budget) -> (Self, u32) {
        let mut limits = Limits::default();
        limits.unsent = budget;
        let mut world = Self::with_limits(limits);
        let (slot, _) = world.client();
        world.run(slot, &["/small", "/queue", "/large"].map(|path| create(1, path, 0)));
        world.run(slot, &[set(1, "/large", &vec![0; 100_000], -1)]);
        (world, slot)
    }

    fn with_znodes() -> (Self, u32) {
        Self::with_budget(Budget::default())
    }

    /// Handles frames until the connection is paused. Returns their number.
    fn offer(&mut self, slot: u32, frames: &[Vec<u8>]) -> usize {
        let mut count = 0;
        while count < frames.len() && !self.front.is_paused(slot) {
            self.frame(slot, &frames[count]);
            count += 1;
        }
        count
    }

    /// Commits all proposals. Returns the size of the replies to reads that the core has built.
    fn commit(&mut self) -> usize {
        self.handle(Input::LogSynced { through: self.proposed });
        let mut commits = std::mem::take(&mut self.commits);
        let fronts = std::slice::from_ref(&self.shared);
        apply(&mut self.tree, fronts, &mut commits, &self.schemes, MAX_LENGTH, &mut self.meter);

        let inbox = self.shared.inbox.lock().unwrap();
        let mut bytes: usize = inbox.shared_parts.iter().map(|(_, part)| part.len()).sum();
        for item in &inbox.items {
            if let Item::Reply { bytes: frame, answered, .. } = item
                && !answered.write
            {
                bytes += frame.len();
            }
        }
        drop(inbox);

        self.apply();
        bytes
    }

    /// Runs the pipeline of a client that reads its replies. Commits only when the front takes no
    /// more requests, as if commits were slow.
    fn run(&mut self, slot: u32, requests: &[Vec<u8>]) -> Cost {
        let mut cost = Cost { commits: 0, max_reply_bytes: 0 };
        let mut rest = requests;
        let mut replies = Vec::new();
        while replies.len() < requests.len() {
            rest = &rest[self.offer(slot, rest)..];
            cost.max_reply_bytes = cost.max_reply_bytes.max(self.commit());
            cost.commits += 1;

            replies.extend(self.replies(slot));
            while self.front.has_backlog(slot) {
                self.front.run_backlog(self.now, &self.tree, slot, &mut self.sockets);
                replies.extend(self.replies(slot));
            }
            assert!(cost.commits <= requests.len(), "the pipeline is stuck");
        }

        assert!(replies.iter().all(|(.., error)| *error == 0), "a request has failed");
        cost
    }
}

#[test]
fn writes_share_commits_up_to_8_mib_of_replies_or_128_reads() {
    for (data_bytes, count, commits) in [
        (100, 128, 1),
        (100, 129, 2),
        (10_000, 200, 2),
        (100_000, 84, 1),
        (100_000, 85, 2),
        (300_000, 20, 1),
        (300_000, 112, 4),
        (1_000_000, 18, 2),
    ] {
        let (mut world, slot) = World::with_znodes();
        world.run(slot, &[set(1, "/large", &vec![0; data_bytes], -1)]);

        let cost = world.run(slot, &pairs(count, &small_write(), &get(100, "/large", false)));
        assert_eq!(cost.commits, commits, "{count} reads of {data_bytes} bytes");
        assert!(cost.max_reply_bytes <= 8 * MIB);
    }
}

#[test]
fn writes_share_a_commit_with_syncs_or_child_lists_between_them() {
    let (mut world, slot) = World::with_znodes();
    let create_child = create(1, "/queue/item-", 2);
    world.run(slot, &vec![create_child.clone(); 1000]);
    let sync = request(1, OpCode::SYNC, |out| SyncRequest { path: Some("/".into()) }.write(out));

    for between in [sync, read(OpCode::GET_CHILDREN, "/queue")] {
        assert_eq!(world.run(slot, &pairs(50, &create_child, &between)).commits, 1);
    }
}

#[test]
fn a_long_multi_read_with_a_short_reply_does_not_drain() {
    let (mut world, slot) = World::with_znodes();
    let multi_read = multi(OpCode::MULTI_READ, &vec![get(100, "/small", false); 2000]);
    assert_eq!(world.run(slot, &pairs(5, &small_write(), &multi_read)).commits, 1);
}

#[test]
fn every_kind_of_reply_counts() {
    let (mut world, slot) = World::with_budget(Budget::new(8 * MIB));
    world.front.set_keeper_extensions(Arc::new(KeeperExtensions::new(true)));
    let create_ephemeral = create(1, &format!("/queue/{}", "n".repeat(1000)), 3);
    world.run(slot, &vec![create_ephemeral; 100]);
    world.run(slot, &[set_acl("/large", 100_000)]);

    let mut filtered_list = read(OpCode::FILTERED_LIST, "/queue");
    filtered_list.push(0);
    let check = |world: &mut World, read: Vec<u8>| {
        let cost = world.run(slot, &pairs(30, &small_write(), &read));
        assert_eq!(cost.commits, 2, "{:?}", &read[..8]);
        assert!(cost.max_reply_bytes <= 2 * MIB);
    };
    check(&mut world, read(OpCode::GET_CHILDREN2, "/queue"));
    check(&mut world, read(OpCode::GET_ACL, "/large"));
    check(&mut world, read(OpCode::GET_EPHEMERALS, "/"));
    check(&mut world, multi(OpCode::MULTI_READ, &[get(100, "/large", false)]));

    world.run(slot, &[get(100, "/keeper/feature_flags", false)]);
    check(&mut world, filtered_list);
    check(&mut world, multi(OpCode::MULTI_READ, &vec![read(OpCode::EXISTS, "/small"); 1000]));
}

#[test]
fn replies_that_the_pipelines_own_writes_enlarge_count() {
    let fill = set(1, "/small", &vec![0; 100_000], -1);
    let get_small = get(100, "/small", false);
    let create_long = create(1, &format!("/queue/{}", "n".repeat(1000)), 3);
    let create_many = multi(OpCode::MULTI, &vec![create_long.clone(); 10]);

    for (write, read) in [
        (fill.clone(), get_small.clone()),
        (multi(OpCode::MULTI, &[fill]), get_small.clone()),
        (set(1, "/small", &[0; 3000], -1), multi(OpCode::MULTI_READ, &vec![get_small; 30])),
        (set_acl("/small", 100_000), read(OpCode::GET_ACL, "/small")),
        (create_long.clone(), read(OpCode::GET_CHILDREN, "/queue")),
        (create_long, read(OpCode::GET_EPHEMERALS, "/")),
        (create_many, read(OpCode::GET_CHILDREN, "/queue")),
    ] {
        let (mut world, slot) = World::with_budget(Budget::new(8 * MIB));
        world.offer(slot, &pairs(100, &write, &read));

        let bytes = world.commit();
        assert!((MIB..=2 * MIB).contains(&bytes), "{bytes} for {:?}", &read[..8]);
    }
}

#[test]
fn large_writes_do_not_count_in_the_replies_about_other_znodes() {
    let large = set(1, "/large", &vec![0; 10_000], -1);
    let medium = set(1, "/large", &[0; 3000], -1);
    let large_multi = multi(OpCode::MULTI, std::slice::from_ref(&large));

    for write in [large, medium, large_multi] {
        for read in [get(100, "/small", false), read(OpCode::GET_CHILDREN, "/queue")] {
            let (mut world, slot) = World::with_budget(Budget::new(8 * MIB));
            assert_eq!(world.run(slot, &pairs(120, &write, &read)).commits, 1);
        }
    }
}

#[test]
fn writes_before_the_first_read_do_not_inflate_small_replies() {
    let create_with_data = request(1, OpCode::CREATE, |out| {
        let acl = open();
        let path = Some("/large/n".into());
        CreateRequest { path, data: Some(&[0; 1000]), acl: Some(to_records(&acl)), flags: 2 }
            .write(out)
    });

    for (mut requests, read) in [
        (vec![set(1, "/large", &vec![0; 100_000], -1)], get(100, "/small", false)),
        (vec![set(1, "/large", &[0; 1000], -1); 100], read(OpCode::GET_CHILDREN, "/queue")),
        (vec![create_with_data; 100], read(OpCode::GET_CHILDREN, "/queue")),
    ] {
        let (mut world, slot) = World::with_budget(Budget::new(8 * MIB));
        requests.extend(pairs(40, &small_write(), &read));
        assert_eq!(world.run(slot, &requests).commits, 1);
    }
}

#[test]
fn small_reads_do_not_drain_when_others_have_used_up_the_allowance() {
    let (mut world, slot) = World::with_znodes();
    world.run(slot, &[set(1, "/large", &[0; 2000], -1)]);
    let others: Vec<_> = (0..120).map(|_| world.client().0).collect();

    let mut requests = vec![small_write()];
    requests.extend(vec![get(100, "/large", false); 100]);
    requests.push(small_write());
    for other in others {
        world.offer(other, &requests);
    }

    let requests = pairs(100, &small_write(), &get(100, "/small", false));
    assert_eq!(world.offer(slot, &requests), requests.len());
}

#[test]
fn a_steady_stream_below_the_limit_never_drains() {
    let (mut world, slot) = World::with_budget(Budget::new(8 * MIB));
    let batch = pairs(5, &small_write(), &get(100, "/large", false));

    // Each commit leaves the latest batch unanswered.
    for _ in 0..20 {
        let through = world.proposed;
        assert_eq!(world.offer(slot, &batch), batch.len());
        world.handle(Input::LogSynced { through });
        world.apply();
        world.replies(slot);
    }
}

#[test]
fn a_small_budget_lowers_the_limit() {
    for (budget_mib, commits) in [(1, 14), (4, 4), (8, 2)] {
        let (mut world, slot) = World::with_budget(Budget::new(budget_mib * MIB));
        let cost = world.run(slot, &pairs(40, &small_write(), &get(100, "/large", false)));
        assert_eq!(cost.commits, commits);
        assert!(cost.max_reply_bytes <= budget_mib * MIB / 4);
    }
}

#[test]
fn large_replies_drain_above_the_budget() {
    let (mut world, slot) = World::with_znodes();
    let mut account = OutputAccount::new(&world.limits.unsent);
    let mut ballast = Unsent::default();
    ballast.settle(65 * MIB, &mut account);
    world.front.sync_budget(&mut account);

    for (path, commits) in [("/small", 1), ("/large", 10)] {
        let cost = world.run(slot, &pairs(10, &small_write(), &get(100, path, false)));
        assert_eq!(cost.commits, commits);
    }
}

#[test]
fn one_connection_does_not_exhaust_the_allowance_of_its_reactor() {
    for (budget_mib, count) in [(64, 42), (4, 5)] {
        let (mut world, slot) = World::with_budget(Budget::new(budget_mib * MIB));
        let (other, _) = world.client();
        let requests = pairs(100, &small_write(), &get(100, "/large", false));

        assert!(world.offer(slot, &requests) < requests.len());
        assert_eq!(world.run(other, &requests[..2 * count]).commits, 1);
    }
}

#[test]
fn clients_that_never_read_get_bounded_replies_and_keep_no_allowance() {
    let (mut world, slot) = World::with_znodes();
    let stalled: Vec<_> = (0..20).map(|_| world.client().0).collect();
    let get_large = get(100, "/large", false);

    // Most of the reads follow the last write, and stay queued once the output is full.
    let mut requests = pairs(3, &small_write(), &get_large);
    requests.extend(vec![get_large.clone(); 100]);
    for &slot in &stalled {
        world.offer(slot, &requests);
    }
    assert!(world.commit() <= 16 * MIB);
    assert!(world.front.is_paused(stalled[0]));
    assert_eq!(world.run(slot, &pairs(84, &small_write(), &get_large)).commits, 1);

    let greedy: Vec<_> = (0..20).map(|_| world.client().0).collect();
    for &slot in &greedy {
        world.offer(slot, &pairs(100, &small_write(), &get_large));
    }
    assert!((15 * MIB..=16 * MIB).contains(&world.commit()));
}

#[test]
fn a_closed_connection_releases_its_reservation() {
    let (mut world, slot) = World::with_budget(Budget::new(8 * MIB));
    let (other, _) = world.client();
    let requests = pairs(21, &small_write(), &get(100, "/large", false));

    world.offer(other, &requests);
    world.front.closed(other);
    assert_eq!(world.run(slot, &requests).commits, 1);
}

#[test]
fn large_replies_are_built_in_several_holds_of_the_tree_lock() {
    let (mut world, slot) = World::with_znodes();
    world.offer(slot, &pairs(20, &small_write(), &get(100, "/large", false)));
    world.handle(Input::LogSynced { through: world.proposed });

    let mut queue = Commits::default();
    queue.append(&mut world.commits);
    let mut slice = Vec::new();
    queue.take(&world.tree, 2048, &mut slice);
    assert_eq!(slice.len(), 12);
}
