//! The requests that a simulated client makes.

use super::*;

impl Client {
    /// Makes a request, which waits as a frame. `max_seen_zxid` is the highest zxid that any client
    /// has learned.
    pub(crate) fn submit_random_request(
        &mut self,
        now_ms: u64,
        random: &mut Random,
        max_seen_zxid: i64,
    ) {
        if self.is_read_only {
            return self.submit_to_read_only_server(now_ms, random);
        }

        self.number += 1;
        let number = self.number;
        if number > 1 && self.submit_extension_request(now_ms) {
            return;
        }

        let index = self.index;
        let node = random.below(12);
        let own = format!("/client{index}");
        let some = format!("{own}/n{node}");
        let size = [0, 10, 300, 700, 3000][random.below(5) as usize];
        let data = numbered_data(number, size as usize);

        match random.below(100) {
            _ if number == 1 => self.create(now_ms, &own, &data, CreateMode::PERSISTENT),
            0..20 => self.create(now_ms, &some, &data, CreateMode::PERSISTENT),
            20..25 => self.submit_container_or_ttl_request(now_ms, random, &own, &data),
            25..50 => self.set(now_ms, &some, &data),
            50..52 => self.set_acl(now_ms, random, &some),
            52..60 => self.submit(
                now_ms,
                &Operation::Delete { path: some.as_bytes(), version: -1 },
                OpCode::DELETE,
                None,
            ),
            60..65 => self.create(
                now_ms,
                &format!("{own}/n{node}/s-"),
                &data,
                CreateMode::PERSISTENT_SEQUENTIAL,
            ),
            65..72 => {
                self.create(now_ms, &format!("{own}/n{}", 20 + node), &data, CreateMode::EPHEMERAL)
            }
            72..75 => self.create(
                now_ms,
                &format!("/shared{}", random.below(4)),
                &data,
                CreateMode::EPHEMERAL,
            ),
            75..81 => self.multi(now_ms, random, &own),
            81..85 => self.submit_on_watched_znodes(now_ms, random, &data),
            95..97 => self.sync(now_ms, &own, max_seen_zxid),
            85..95 => {
                // Some requests change the znodes of another client.
                let owner = if random.one_in(3) { random.below(4) } else { index as u64 };
                let path = match random.below(6) {
                    0 => format!("/shared{}", random.below(4)),
                    1..4 => format!("/client{owner}"),
                    _ => format!("/client{owner}/n{node}"),
                };
                let kind = [
                    ReadKind::Data,
                    ReadKind::Data,
                    ReadKind::Data,
                    ReadKind::Exists,
                    ReadKind::Exists,
                    ReadKind::Children,
                    ReadKind::Children,
                    ReadKind::Acl,
                ][random.below(8) as usize];
                let watch = random.one_in(2) && !matches!(kind, ReadKind::Acl);
                self.read(now_ms, path, kind, watch, random.one_in(2));
            }
            97 if random.one_in(3) => {
                self.closing = Some(self.next_xid);
                self.next_xid += 1;
                self.machine.close(now_ms, PendingRequests::Await);
            }
            _ => self.set(now_ms, &own, &data),
        }

        self.drain_after_request(now_ms);
    }

    /// Makes a request of ClickHouse Keeper's dialect, and returns whether one was drawn.
    fn submit_extension_request(&mut self, now_ms: u64) -> bool {
        // The flags are those of one connection, so no request may wait for the next.
        let extensions = self
            .extensions
            .as_mut()
            .filter(|_| matches!(self.connection, ConnectionState::Up { .. }));
        let request =
            extensions.and_then(|it| it.request(self.next_xid, &numbered_data(self.number, 10)));
        let Some((code, body)) = request else { return false };

        let read = PendingRead { path: String::new(), kind: ReadKind::Keeper, watch: false };
        let operation = Operation::Raw { op: OpCode(code), body: &body, watch: None };
        self.submit(
            now_ms,
            &operation,
            OpCode(code),
            clickhouse::op::is_read(code).then_some(read),
        );
        self.drain_after_request(now_ms);
        true
    }

    /// Makes a request on znodes of its own.
    pub(crate) fn submit_write(&mut self, now_ms: u64, random: &mut Random) {
        if self.is_read_only {
            return;
        }

        let own = format!("/client{}", self.index);
        match random.below(3) {
            0 => self.set(now_ms, &own, b"errand"),
            1 => self.create(
                now_ms,
                &format!("{own}/errand-"),
                b"",
                CreateMode::EPHEMERAL_SEQUENTIAL,
            ),
            _ => self.create(now_ms, &own, b"", CreateMode::PERSISTENT),
        }
        self.drain_after_request(now_ms);
    }

    /// Makes one write with `bytes` bytes of data.
    pub(crate) fn submit_large_write(&mut self, now_ms: u64, bytes: usize) {
        self.number += 1;
        self.create(
            now_ms,
            "/much-",
            &numbered_data(self.number, bytes),
            CreateMode::PERSISTENT_SEQUENTIAL,
        );
        self.drain_after_request(now_ms);
    }

    /// Starts another client program, which connects to this server.
    pub(crate) fn restart_on_server(&mut self, now_ms: u64, server: usize) {
        self.forced_server = Some(server);
        self.restart(now_ms);
    }

    /// Searches for its own sequential znode, as recipes for locks do.
    pub(crate) fn list_own_children(&mut self, now_ms: u64) {
        if self.is_read_only {
            return;
        }
        self.read(now_ms, format!("/client{}", self.index), ReadKind::Children, false, true);
        self.drain_after_request(now_ms);
    }

    /// Makes a request to a server without a leader.
    fn submit_to_read_only_server(&mut self, now_ms: u64, random: &mut Random) {
        let path = format!("/client{}", random.below(4));
        match random.below(8) {
            0 => self.set(now_ms, &path, b"refused"),
            1 => self.create(now_ms, &path, b"refused", CreateMode::EPHEMERAL),
            2 => self.multi(now_ms, random, &path),
            3 => self.sync(now_ms, &path, i64::MAX),
            4 => self.read(now_ms, path, ReadKind::Children, false, random.one_in(2)),
            5 => self.read(now_ms, path, ReadKind::Exists, false, false),
            _ => self.read(now_ms, path, ReadKind::Data, false, false),
        }
        self.drain_after_request(now_ms);
    }

    /// Sends a sync, which waits as a frame.
    pub(crate) fn submit_sync(&mut self, now_ms: u64, max_seen_zxid: i64) {
        self.sync(now_ms, "/", max_seen_zxid);
        self.drain_after_request(now_ms);
    }

    /// Sends a reconfiguration, which waits as a frame.
    pub(crate) fn reconfigure(
        &mut self,
        now_ms: u64,
        joining: Option<&str>,
        leaving: Option<&str>,
        members: Option<&str>,
        from_config: i64,
    ) {
        let [joining, leaving, members] =
            [joining, leaving, members].map(|text| text.map(str::as_bytes));
        let operation = Operation::Reconfig { joining, leaving, members, from_config };
        self.submit(now_ms, &operation, OpCode::RECONFIG, None);
        self.drain_after_request(now_ms);
    }

    fn drain_after_request(&mut self, now_ms: u64) {
        let events = self.drain(now_ms);
        assert_eq!(events, [], "a request alone shows nothing");
    }

    /// Makes a request on the znodes with persistent watches only.
    fn submit_on_watched_znodes(&mut self, now_ms: u64, random: &mut Random, data: &[u8]) {
        let top = format!("/watched{}", random.below(2));
        let below = format!("{top}/n{}", random.below(3));
        let path = if random.one_in(2) { top.clone() } else { below.clone() };

        match random.below(8) {
            0 => self.create(now_ms, &top, data, CreateMode::PERSISTENT),
            1..3 => self.create(
                now_ms,
                &below,
                data,
                if random.one_in(2) { CreateMode::EPHEMERAL } else { CreateMode::PERSISTENT },
            ),
            3 => self.submit(
                now_ms,
                &Operation::Delete { path: path.as_bytes(), version: -1 },
                OpCode::DELETE,
                None,
            ),
            4..6 => self.set(now_ms, &path, data),
            6 => self.read(now_ms, path, ReadKind::Children, false, true),
            _ => {
                let is_recursive = random.one_in(2);
                let mode = if is_recursive {
                    AddWatchMode::PersistentRecursive
                } else {
                    AddWatchMode::Persistent
                };
                let watcher = if is_recursive { RECURSIVE_WATCHER } else { PERSISTENT_WATCHER };
                let operation = Operation::AddWatch { path: top.as_bytes(), mode, watcher };
                // One znode has a persistent watch, and the other a recursive one.
                if (top == "/watched0") == is_recursive {
                    let read = Some(PendingRead {
                        path: top.clone(),
                        kind: ReadKind::AddWatch(mode),
                        watch: true,
                    });
                    self.submit(now_ms, &operation, OpCode::ADD_WATCH, read);
                }
            }
        }
    }

    /// Makes a request on containers and TTL nodes.
    fn submit_container_or_ttl_request(
        &mut self,
        now_ms: u64,
        random: &mut Random,
        own: &str,
        data: &[u8],
    ) {
        let container = format!("{own}/container");
        let ttl_node = format!("{own}/outlived");
        let below = format!("{}/n", if random.one_in(2) { &container } else { &ttl_node });

        match random.below(12) {
            0 => self.create(now_ms, &container, data, CreateMode::CONTAINER),
            1..3 => self.create(
                now_ms,
                &below,
                data,
                if random.one_in(2) { CreateMode::EPHEMERAL } else { CreateMode::PERSISTENT },
            ),
            3..5 => self.submit(
                now_ms,
                &Operation::Delete { path: below.as_bytes(), version: -1 },
                OpCode::DELETE,
                None,
            ),
            5..9 => self.set(now_ms, &ttl_node, data),
            _ => self.create_with_ttl(
                now_ms,
                &ttl_node,
                data,
                CreateMode::PERSISTENT_WITH_TTL,
                1 + random.below(1000) as i64,
            ),
        }
    }

    fn read(&mut self, now_ms: u64, path: String, kind: ReadKind, watch: bool, with_stat: bool) {
        let named = path.clone();
        let watcher = watch.then_some(ONE_SHOT_WATCHER);
        let path = named.as_bytes();
        let (operation, op) = match kind {
            ReadKind::Data => (Operation::GetData { path, watch: watcher }, OpCode::GET_DATA),
            ReadKind::Exists => (Operation::Exists { path, watch: watcher }, OpCode::EXISTS),
            ReadKind::Children if with_stat => {
                (Operation::GetChildren { path, watch: watcher, with_stat }, OpCode::GET_CHILDREN2)
            }
            ReadKind::Children => {
                (Operation::GetChildren { path, watch: watcher, with_stat }, OpCode::GET_CHILDREN)
            }
            ReadKind::Acl => (Operation::GetAcl { path }, OpCode::GET_ACL),
            ReadKind::AddWatch(_) | ReadKind::Keeper => unreachable!("no plain read"),
        };
        self.submit(now_ms, &operation, op, Some(PendingRead { path: named.clone(), kind, watch }));
    }

    fn sync(&mut self, now_ms: u64, path: &str, max_seen_zxid: i64) {
        self.submit(now_ms, &Operation::Sync { path: path.as_bytes() }, OpCode::SYNC, None);
        self.pending.back_mut().expect("it was put there just now").min_zxid = Some(max_seen_zxid);
    }

    fn submit(
        &mut self,
        now_ms: u64,
        operation: &Operation<'_>,
        op: OpCode,
        read: Option<PendingRead>,
    ) {
        let xid = self.next_xid;
        self.next_xid += 1;
        self.pending.push_back(PendingRequest { xid, op, read, min_zxid: None });
        self.machine.submit(now_ms, xid as u64, operation).expect("the session is open");
    }

    fn create(&mut self, now_ms: u64, path: &str, data: &[u8], mode: CreateMode) {
        self.create_with_ttl(now_ms, path, data, mode, -1);
    }

    fn create_with_ttl(
        &mut self,
        now_ms: u64,
        path: &str,
        data: &[u8],
        mode: CreateMode,
        ttl_ms: i64,
    ) {
        let acl = Some(AclRef::OPEN);
        let operation = Operation::Create {
            path: path.as_bytes(),
            data: Some(data),
            acl,
            mode,
            ttl_ms,
            with_stat: false,
        };
        self.submit(now_ms, &operation, OpCode::CREATE, None);
    }

    fn set(&mut self, now_ms: u64, path: &str, data: &[u8]) {
        self.submit(
            now_ms,
            &Operation::SetData { path: path.as_bytes(), data: Some(data), version: -1 },
            OpCode::SET_DATA,
            None,
        );
    }

    /// Sets one of several ACLs, none of which forbids anything.
    fn set_acl(&mut self, now_ms: u64, random: &mut Random, path: &str) {
        let id = format!("10.0.0.{}", random.below(3));
        let anyone = AclRef::OPEN[0];
        let other = AclRef { perms: 1 + random.below(30) as i32, scheme: b"ip", id: id.as_bytes() };
        let lists = [[anyone, anyone], [other, anyone], [anyone, other]];
        let acl = &lists[random.below(3) as usize][..];

        self.submit(
            now_ms,
            &Operation::SetAcl { path: path.as_bytes(), acl: Some(acl), version: -1 },
            OpCode::SET_ACL,
            None,
        );
    }

    fn multi(&mut self, now_ms: u64, random: &mut Random, own: &str) {
        let parts: Vec<(u64, String)> = (0..1 + random.below(3))
            .map(|_| (random.below(3), format!("{own}/n{}", random.below(12))))
            .collect();
        let numbered_data = numbered_data(self.number, 10);
        let data = Some(&numbered_data[..]);

        let operations: Vec<MultiOp<'_>> = parts
            .iter()
            .map(|(kind, path)| match kind {
                0 => MultiOp::Create {
                    path: path.as_bytes(),
                    data,
                    acl: Some(AclRef::OPEN),
                    mode: CreateMode::PERSISTENT,
                    ttl_ms: -1,
                    with_stat: false,
                },
                1 => MultiOp::SetData { path: path.as_bytes(), data, version: -1 },
                _ => MultiOp::SetData { path: own.as_bytes(), data, version: -1 },
            })
            .collect();
        self.submit(now_ms, &Operation::Multi(&operations), OpCode::MULTI, None);
    }
}

/// Returns data that starts with the number of its request, if `size` has room for it.
fn numbered_data(number: u64, size: usize) -> Vec<u8> {
    let mut data = vec![b'a' + (number % 26) as u8; size];
    if let Some((mark, rest)) = data.split_first_mut()
        && let Some(place) = rest.first_chunk_mut()
    {
        *mark = NUMBERED_DATA_PREFIX;
        *place = number.to_be_bytes();
    }
    data
}
