//! Flow control, which keeps one client from starving the others: shared replies, time slices, the
//! output budget and rate limits.

use super::*;
use oxkeeper_replica::limits::flow::Wait;
use oxkeeper_replica::limits::flow::{Action, Eviction, Output, OutputAccount, SendAttempt};
use oxkeeper_replica::limits::rates::{Rule, Subject};
use oxkeeper_replica::wire::frame::SharedPart;
use std::cell::Cell;
use std::num::NonZeroU64;
use std::sync::atomic::Ordering::Relaxed;

thread_local! {
    static CLOCK_US: Cell<u64> = const { Cell::new(1_000_000_000) };
}

/// A clock by which each piece of work takes longer than a slice.
fn slow_clock() -> u64 {
    CLOCK_US.set(CLOCK_US.get() + 2000);
    CLOCK_US.get()
}

fn list(xid: i32, path: &str) -> Vec<u8> {
    request(xid, OpCode::GET_CHILDREN, |out| {
        GetDataRequest { path: Some(path.into()), watch: false }.write(out)
    })
}

fn ping() -> Vec<u8> {
    request(-2, OpCode::PING, |_| {})
}

fn child(number: i32) -> String {
    format!("/q/{number:01000}")
}

impl World {
    /// Returns a world with a client, and `/q` with children whose names have 1,000 bytes.
    fn with_children(count: i32) -> (Self, u32) {
        let mut world = Self::new();
        let (slot, _) = world.client();
        world.frame(slot, &create(1, "/q", 0));
        (0..count).for_each(|number| _ = world.frame(slot, &create(1, &child(number), 0)));
        world.sync();
        world.replies(slot);
        (world, slot)
    }

    fn xids(&mut self, slot: u32) -> Vec<i32> {
        self.replies(slot).into_iter().map(|(xid, ..)| xid).collect()
    }

    /// Returns the shared part of a reply.
    fn shared_part(&mut self, slot: u32, frame: &[u8]) -> SharedPart {
        let (frame, mut out) = ((frame, self.now.mono_ms), Vec::new());
        self.front.frame_with_shared_parts(self.now, &self.tree, slot, frame, &mut out);
        assert!(
            out.len() < 100 && self.front.shared_parts().len() == 1,
            "{} bytes are copied",
            out.len()
        );
        self.front.shared_parts().remove(0)
    }

    /// Lets time pass, and gives the connection slices until it has no backlog. Returns their
    /// number.
    fn work(&mut self, ms: u64, slot: u32) -> usize {
        self.now.mono_ms += ms;
        self.front.refresh_rate_limits(&mut self.sockets);
        self.front.drain(self.now, &self.tree, &mut self.sockets);
        let mut slices = 0;
        while self.front.has_backlog(slot) {
            self.front.begin_slice(CLOCK_US.get());
            self.front.run_backlog(self.now, &self.tree, slot, &mut self.sockets);
            slices += 1;
        }
        self.submit();
        self.sync();
        slices
    }

    fn limit(&mut self, rules: &[Rule]) -> Arc<Limits> {
        self.limits.rates.replace(rules);
        self.front.refresh_rate_limits(&mut self.sockets);
        self.limits.clone()
    }
}

#[test]
fn shared_reply_buffers_are_unaffected_by_later_writes() {
    let (mut world, slot) = World::with_children(20);
    world.frame(slot, &set(1, "/q", &[1; 50_000], -1));
    world.sync();
    let changes = [set(2, "/q", &[2; 50_000], -1), create(3, "/q/new", 0)];
    for (read, change) in [get(100, "/q", false), list(101, "/q")].iter().zip(changes) {
        let [(_, first), (_, second)] = [0; 2].map(|_| world.shared_part(slot, read));
        assert_eq!(first.as_ptr(), second.as_ptr());
        let before = first.to_vec();
        world.frame(slot, &change);
        world.sync();
        assert!(*first == before && *world.shared_part(slot, read).1 != before);
    }
}

#[test]
fn shared_buffers_of_reads_between_writes_are_sent_in_order() {
    let (mut world, slot) = World::with_children(0);
    let texts = ["a", "b", "c"].map(|letter| letter.repeat(20_000));
    for (xid, text) in (1..).zip(&texts) {
        assert_eq!(world.frame(slot, &set(xid, "/q", text.as_bytes(), -1)), Flow::Continue);
        world.frame(slot, &get(100 + xid, "/q", false));
    }
    world.sync();
    assert!(world.data(slot) == texts);
}

#[test]
fn a_queued_read_with_a_large_reply_pauses_the_connection() {
    for (children, expected) in [(3, Flow::Continue), (8000, Flow::Continue), (8400, Flow::Pause)] {
        let (mut world, slot) = World::with_children(children);
        world.frame(slot, &create(1, "/q/own", 0));
        assert_eq!(world.frame(slot, &list(100, "/q")), expected);
        assert_eq!(world.front.is_paused(slot), expected == Flow::Pause);
        world.sync();
        let sent = frames(world.sockets.out(slot));
        assert_eq!(sent[1].1[..4], (children + 1).to_be_bytes(), "it sees its own write");
        assert!(!world.front.is_paused(slot));
    }
}

#[test]
fn a_backlog_of_events_counts_as_a_reply_only_until_that_reply_is_sent() {
    let (mut world, writer) = World::with_children(0);
    let (watcher, _) = world.client();
    world.frame(watcher, &get(100, "/q", true));
    let reply_bytes = world.sockets.out(watcher).len();
    world.frame(writer, &set(1, "/q", b"", -1));
    world.sync();

    let total_bytes = world.sockets.out(watcher).len();
    assert!(total_bytes > reply_bytes);
    for sent in 0..total_bytes {
        let offered_bytes = total_bytes - sent;
        assert_eq!(world.front.flow().has_only_events(watcher, offered_bytes), sent >= reply_bytes);
        let attempt = SendAttempt { offered_bytes, sent_bytes: 1, has_progressed: true };
        world.front.record_send_attempt(world.now, watcher, attempt);
    }
    assert!(!world.front.flow().has_only_events(watcher, 1), "the next reply counts");
}

/// Returns a server whose pending output has this size, and the holder of that output.
fn under_pressure(children: i32, used_mib: usize) -> (World, u32, Output) {
    let (mut world, slot) = World::with_children(children);
    let mut account = OutputAccount::new(&world.limits.unsent);
    let mut ballast = Output::default();
    ballast.settle(used_mib << 20, &mut account);
    world.front.sync_budget(&mut account);
    (world, slot, ballast)
}

#[test]
fn only_huge_child_lists_wait_for_memory_and_at_most_a_quarter_of_the_timeout() {
    for (children, used_mib, waits) in [
        (60, 200, false),
        (1000, 127, false),
        (1000, 200, false),
        (1100, 90, true),
        (1100, 200, true),
    ] {
        let (mut world, slot, _ballast) = under_pressure(children, used_mib);
        world.frame(slot, &list(100, "/q"));
        world.work(0, slot);
        if waits {
            world.work(900, slot);
            assert_eq!(world.front.flow().read_wait_reason(slot, 0), Some(Wait::Memory));
            world.work(100, slot);
        }
        assert_eq!((world.xids(slot), world.front.is_paused(slot)), (vec![100], false));
    }
}

#[test]
fn a_huge_reply_is_not_built_far_above_the_reader_ceiling() {
    for (used_mib, is_served) in [(625, true), (626, false)] {
        let (mut world, slot, _ballast) = under_pressure(1100, used_mib);
        world.limits.unsent.set_free_memory(1000 << 20);
        world.frame(slot, &list(100, "/q"));

        for (ms, is_closed) in [(900, false), (100, !is_served)] {
            world.work(ms, slot);
            world.front.review(world.now, &mut world.sockets);
            let last = std::iter::from_fn(|| world.front.poll_action(world.now)).last();
            assert_eq!(last == Some((slot, Action::Close(Eviction::NoMemory))), is_closed);
        }
        assert_eq!(world.xids(slot) == [100], is_served);
    }
}

#[test]
fn large_child_lists_are_paced_above_twice_the_output_budget() {
    let (mut world, slot, _ballast) = under_pressure(500, 129);
    world.frame(slot, &list(100, "/q"));
    world.work(0, slot);
    assert_eq!(world.xids(slot), [100]);
    world.frame(slot, &list(101, "/q"));
    world.work(200, slot);
    assert_eq!(world.front.flow().read_wait_reason(slot, 0), Some(Wait::Memory));
    world.work(100, slot);
    assert_eq!(world.xids(slot), [101]);
}

#[test]
fn a_slow_read_is_reported_with_its_processing_time() {
    let (mut world, slot) = World::with_children(20);
    world.front.set_clock(slow_clock);
    world.front.set_slow_request_threshold(1);
    world.front.begin_slice(CLOCK_US.get());
    (0..10).for_each(|_| _ = world.frame(slot, &get(100, "/q", false)));
    assert!(!world.front.is_slice_over(), "cheap reads do not look at the clock");
    world.frame(slot, &list(101, "/q"));
    assert!(world.front.is_slice_over());
    let slow = world.front.stats().slowest.take().unwrap();
    assert_eq!((&*slow.path, slow.latency_ms, slow.wait), ("/q", 2, None));
    assert_eq!(world.front.connections().next().unwrap().stats.latency.max_ms, 2);
    world.frame(slot, &set(1, "/q", b"", -1));
    world.sync();
    let slow = world.front.stats().slowest.take().unwrap();
    assert_eq!((&*slow.path, slow.op, slow.wait), ("/q", OpCode::SET_DATA, Some(Wait::Commit)));
}

#[test]
fn many_watches_are_registered_and_removed_in_time_slices() {
    let (mut world, slot) = World::with_children(0);
    world.front.set_clock(slow_clock);
    let paths = |kind: &str| (0..3000).map(|at| format!("/{kind}/{at:020}")).collect::<Vec<_>>();
    // The znodes of the first list are gone, and those of the second are not there yet.
    let frame = request(-8, OpCode::SET_WATCHES, |out| {
        out.long(0);
        for paths in [paths("gone"), paths("absent"), Vec::new()] {
            out.int(paths.len() as i32);
            for path in paths.iter() {
                out.ustring(Some(path));
            }
        }
    });
    assert_eq!(world.frame(slot, &frame), Flow::Pause);
    assert_eq!(world.work(0, slot), 6);
    let replies = world.replies(slot);
    assert!(replies[..3000].iter().all(|(xid, ..)| *xid == -1));
    assert_eq!(replies[3000..], [(-8, 2, 0)]);
    assert_eq!(world.shared.watches().watch_count(), 3000);

    world.front.closed(slot);
    let mut drains = 0;
    while world.shared.watches().watch_count() > 0 {
        assert_ne!(world.accept(), slot, "the next connection would get the watches");
        world.front.drain(world.now, &world.tree, &mut world.sockets);
        drains += 1;
    }
    assert!(drains > 10, "{drains}");
    (0..2).for_each(|_| world.front.drain(world.now, &world.tree, &mut world.sockets));
    assert_eq!(world.accept(), slot);
}

#[test]
fn events_of_overlapping_watchers_keep_their_order() {
    let (mut world, writer) = World::with_children(0);
    let watch = |mode| {
        request(1, OpCode::ADD_WATCH, |out| {
            out.ustring(Some("/q"));
            out.int(mode);
        })
    };
    let [recursive, twin, of_parent, both] = [0; 4].map(|_| world.client().0);
    for (slot, mode) in [(recursive, 1), (twin, 1), (of_parent, 0), (both, 0), (both, 1)] {
        world.frame(slot, &watch(mode));
        world.replies(slot);
    }
    for is_overlapping in [true, false] {
        let first = world.tree.last_zxid().0 + 1;
        for number in first..first + 30 {
            world.frame(writer, &create(1, &child(number as i32), 0));
        }
        world.frame(twin, &set(2, "/", b"", -1));
        world.sync();
        let events = |times| (first..first + 30).flat_map(move |zxid| vec![(-1, zxid, 0); times]);
        assert!(world.replies(recursive).into_iter().eq(events(1)));
        assert!(world.replies(of_parent).into_iter().eq(events(1)));
        assert!(world.replies(twin).into_iter().eq(events(1).chain([(2, first + 30, 0)])));
        if is_overlapping {
            assert!(world.replies(both).into_iter().eq(events(2)));
            world.front.closed(both);
        }
    }
}

fn rule(subject: Subject, [reads, writes, bytes]: [u64; 3]) -> Rule {
    let [reads, writes, bytes] = [reads, writes, bytes].map(NonZeroU64::new);
    Rule { subject, reads, writes, bytes, is_count_only: false }
}

fn below_q() -> Subject {
    Subject::Path("/q".to_owned())
}

#[test]
fn rate_limited_requests_wait_in_order_and_pings_bypass_them() {
    let (mut world, slot) = World::with_children(0);
    let (other, _) = world.client();
    world.limit(&[rule(below_q(), [0, 2, 0])]);
    for xid in 1..=4 {
        world.frame(slot, &set(xid, "/q", xid.to_string().as_bytes(), -1));
        world.frame(slot, &get(100 + xid, "/q", false));
    }
    world.sync();
    assert_eq!(world.data(slot), ["1", "2"]);
    world.frame(slot, &ping());
    world.frame(other, &get(100, "/q", false));
    world.frame(other, &create(1, "/quiet", 0));
    world.work(499, slot);
    assert_eq!((world.xids(slot), world.xids(other)), (vec![-2], vec![100, 1]));
    world.work(1, slot);
    assert_eq!(world.data(slot), ["3"]);
    // Without the rule nothing waits any longer.
    world.limit(&[]);
    world.work(0, slot);
    assert_eq!(world.data(slot), ["4"]);
    assert!(world.front.is_idle(slot));
}

#[test]
fn a_rate_limited_client_keeps_its_session_while_it_pings() {
    let mut world = World::new();
    let (slot, session) = world.client();
    let everybody = Subject::Address { address: [127, 0, 0, 0].into(), bits: 8 };
    world.limit(&[rule(everybody, [0, 0, 1])]);
    (100..200).for_each(|xid| _ = world.frame(slot, &get(xid, "/", false)));
    for second in 0..12 {
        world.frame(slot, &ping());
        world.work(1000, slot);
        world.handle(Input::Tick);
        assert_eq!(world.xids(slot), [-2, 100 + second], "one in a quarter of the timeout");
        world.front.review(world.now, &mut world.sockets);
        assert_eq!(world.front.poll_action(world.now), None);
    }
    assert!(world.tree.session_timeout_ms(session).is_some());
}

#[test]
fn rate_limits_count_multi_operations_and_reply_bytes() {
    let (mut world, slot) = World::with_children(20);
    let multi = request(1, OpCode::MULTI, |out| {
        for path in ["/q", "/q", "/", "/q"] {
            MultiHeader { kind: OpCode::SET_DATA.0, done: false, err: -1 }.write(out);
            SetDataRequest { path: Some(path.into()), data: None, version: -1 }.write(out);
        }
        MultiHeader { kind: -1, done: true, err: -1 }.write(out);
    });
    for (rates, frame, expected_ms) in
        [([0, 2, 0], multi, 500), ([0, 0, 16_000], list(2, "/q"), 260)]
    {
        let limits = world.limit(&[rule(below_q(), rates)]);
        world.frame(slot, &frame);
        assert_eq!(limits.rates.rules()[0].delayed_ms.load(Relaxed), expected_ms);
        world.work(expected_ms, slot);
        assert_eq!(world.replies(slot).len(), 1);
    }
}

#[test]
fn a_count_only_rate_limit_delays_nothing() {
    let (mut world, slot) = World::with_children(0);
    let limits = world.limit(&[Rule { is_count_only: true, ..rule(below_q(), [3, 0, 0]) }]);
    (100..110).for_each(|xid| _ = world.frame(slot, &get(xid, "/q", false)));
    assert_eq!(world.replies(slot).len(), 10);
    let limit = &limits.rates.rules()[0];
    assert_eq!([&limit.requests, &limit.exceeded].map(|count| count.load(Relaxed)), [10, 7]);
}

#[test]
fn a_silent_throttled_client_is_closed_after_its_timeout_and_expires_one_timeout_later() {
    // The pool takes 20 MB. Of 60 MB, the rest trickles in from the sockets.
    for mut unread in [10, 40, 120] {
        let mut world = World::new();
        let (slot, session) = world.client();
        world.limit(&[rule(below_q(), [0, 1, 0])]);
        let (write, mut closed_ms) = (set(1, "/q", &vec![0; 500_000], -1), None);
        let expired_ms = (250..60_000).step_by(250).find(|&ms| {
            while unread > 0 && world.front.may_read(slot, 0) {
                world.frame(slot, &write);
                unread -= 1;
            }
            world.work(250, slot);
            world.front.review(world.now, &mut world.sockets);
            while let Some((_, action)) = world.front.poll_action(world.now) {
                if action == Action::KeepAlive {
                    world.front.presume_alive(world.now, slot);
                } else {
                    assert_eq!(action, Action::Close(Eviction::Unverifiable));
                    world.front.closed(slot);
                    closed_ms = Some(ms);
                }
            }
            world.submit();
            world.handle(Input::Tick);
            world.tree.session_timeout_ms(session).is_none()
        });
        assert_eq!(closed_ms, Some(4000));
        assert!((8000..=10_250).contains(&expired_ms.unwrap()), "{expired_ms:?}");
    }
}
