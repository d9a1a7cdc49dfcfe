//! The requests that a simulated client makes.

use super::*;

impl Client {
    /// Makes a request, which waits as a frame. `learned` is the highest zxid that any client has
    /// learned.
    pub fn ask(&mut self, now_ms: u64, random: &mut Random, learned: i64) {
        if self.is_reading {
            return self.ask_reader(now_ms, random);
        }
        self.number += 1;
        let number = self.number;
        if number > 1 && self.ask_in_dialect(now_ms) {
            return;
        }
        let (index, node) = (self.index, random.below(12));
        let own = format!("/client{index}");
        let some = format!("{own}/n{node}");
        let size = [0, 10, 300, 700, 3000][random.below(5) as usize];
        let data = marked(number, size as usize);
        match random.below(100) {
            _ if number == 1 => self.create(now_ms, &own, &data, CreateMode::PERSISTENT),
            0..20 => self.create(now_ms, &some, &data, CreateMode::PERSISTENT),
            20..25 => self.ask_reaped(now_ms, random, &own, &data),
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
            81..85 => self.ask_watched(now_ms, random, &data),
            95..97 => self.sync(now_ms, &own, learned),
            85..95 => {
                // Some requests change the znodes of another client.
                let whose = if random.one_in(3) { random.below(4) } else { index as u64 };
                let path = match random.below(6) {
                    0 => format!("/shared{}", random.below(4)),
                    1..4 => format!("/client{whose}"),
                    _ => format!("/client{whose}/n{node}"),
                };
                let what = [
                    What::Data,
                    What::Data,
                    What::Data,
                    What::Exists,
                    What::Exists,
                    What::Children,
                    What::Children,
                    What::Acl,
                ][random.below(8) as usize];
                let watch = random.one_in(2) && !matches!(what, What::Acl);
                self.read(now_ms, path, what, watch, random.one_in(2));
            }
            97 if random.one_in(3) => {
                self.closing = Some(self.next_xid);
                self.next_xid += 1;
                self.machine.close(now_ms, PendingRequests::Await);
            }
            _ => self.set(now_ms, &own, &data),
        }
        let learned = self.drain(now_ms);
        assert_eq!(learned, [], "a request alone shows nothing");
    }

    /// Makes a request of ClickHouse Keeper's dialect, and returns whether one was drawn.
    fn ask_in_dialect(&mut self, now_ms: u64) -> bool {
        // The flags are those of one connection, so no request may wait for the next.
        let speaker = self.speaker.as_mut().filter(|_| matches!(self.line, Line::Up { .. }));
        let request = speaker.and_then(|it| it.request(self.next_xid, &marked(self.number, 10)));
        let Some((code, body)) = request else { return false };
        let read = Reading { path: String::new(), what: What::Keeper, watch: false };
        let operation = Operation::Raw { op: OpCode(code), body: &body, watch: None };
        self.submit(
            now_ms,
            &operation,
            OpCode(code),
            clickhouse::op::is_read(code).then_some(read),
        );
        let learned = self.drain(now_ms);
        assert_eq!(learned, [], "a request alone shows nothing");
        true
    }

    /// Makes a request on znodes of its own.
    pub fn ask_to_write(&mut self, now_ms: u64, random: &mut Random) {
        if self.is_reading {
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
        let learned = self.drain(now_ms);
        assert_eq!(learned, [], "a request alone shows nothing");
    }

    /// Makes one write of so many bytes.
    pub fn ask_to_write_much(&mut self, now_ms: u64, bytes: usize) {
        self.number += 1;
        self.create(
            now_ms,
            "/much-",
            &marked(self.number, bytes),
            CreateMode::PERSISTENT_SEQUENTIAL,
        );
        let learned = self.drain(now_ms);
        assert_eq!(learned, [], "a request alone shows nothing");
    }

    /// Starts another client program, which connects to this server.
    pub fn head_for(&mut self, now_ms: u64, server: usize) {
        self.heads_for = Some(server);
        self.die(now_ms);
    }

    /// Searches for its own sequential znode, as recipes for locks do.
    pub fn ask_for_own(&mut self, now_ms: u64) {
        if self.is_reading {
            return;
        }
        self.read(now_ms, format!("/client{}", self.index), What::Children, false, true);
        let learned = self.drain(now_ms);
        assert_eq!(learned, [], "a request alone shows nothing");
    }

    /// Makes a request to a server without a leader.
    fn ask_reader(&mut self, now_ms: u64, random: &mut Random) {
        let path = format!("/client{}", random.below(4));
        match random.below(8) {
            0 => self.set(now_ms, &path, b"refused"),
            1 => self.create(now_ms, &path, b"refused", CreateMode::EPHEMERAL),
            2 => self.multi(now_ms, random, &path),
            3 => self.sync(now_ms, &path, i64::MAX),
            4 => self.read(now_ms, path, What::Children, false, random.one_in(2)),
            5 => self.read(now_ms, path, What::Exists, false, false),
            _ => self.read(now_ms, path, What::Data, false, false),
        }
        let learned = self.drain(now_ms);
        assert_eq!(learned, [], "a request alone shows nothing");
    }

    /// Sends a sync, which waits as a frame.
    pub fn ask_for_sync(&mut self, now_ms: u64, learned: i64) {
        self.sync(now_ms, "/", learned);
        let learned = self.drain(now_ms);
        assert_eq!(learned, [], "a request alone shows nothing");
    }

    /// Sends a reconfiguration, which waits as a frame.
    pub fn reconfigure(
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
        let learned = self.drain(now_ms);
        assert_eq!(learned, [], "a request alone shows nothing");
    }

    /// Makes a request on the znodes with persistent watches only.
    fn ask_watched(&mut self, now_ms: u64, random: &mut Random, data: &[u8]) {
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
            6 => self.read(now_ms, path, What::Children, false, true),
            _ => {
                let is_recursive = random.one_in(2);
                let mode = if is_recursive {
                    AddWatchMode::PersistentRecursive
                } else {
                    AddWatchMode::Persistent
                };
                let watcher = if is_recursive { BELOW } else { AGAIN };
                let operation = Operation::AddWatch { path: top.as_bytes(), mode, watcher };
                // One znode has a persistent watch, and the other a recursive one.
                if (top == "/watched0") == is_recursive {
                    let read =
                        Some(Reading { path: top.clone(), what: What::Stays(mode), watch: true });
                    self.submit(now_ms, &operation, OpCode::ADD_WATCH, read);
                }
            }
        }
    }

    /// Makes a request on containers and TTL nodes.
    fn ask_reaped(&mut self, now_ms: u64, random: &mut Random, own: &str, data: &[u8]) {
        let (container, outlived) = (format!("{own}/container"), format!("{own}/outlived"));
        let below = format!("{}/n", if random.one_in(2) { &container } else { &outlived });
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
            5..9 => self.set(now_ms, &outlived, data),
            _ => self.create_for(
                now_ms,
                &outlived,
                data,
                CreateMode::PERSISTENT_WITH_TTL,
                1 + random.below(1000) as i64,
            ),
        }
    }

    fn read(&mut self, now_ms: u64, path: String, what: What, watch: bool, with_stat: bool) {
        let (named, watcher) = (path.clone(), watch.then_some(ONCE));
        let path = named.as_bytes();
        let (operation, op) = match what {
            What::Data => (Operation::GetData { path, watch: watcher }, OpCode::GET_DATA),
            What::Exists => (Operation::Exists { path, watch: watcher }, OpCode::EXISTS),
            What::Children if with_stat => {
                (Operation::GetChildren { path, watch: watcher, with_stat }, OpCode::GET_CHILDREN2)
            }
            What::Children => {
                (Operation::GetChildren { path, watch: watcher, with_stat }, OpCode::GET_CHILDREN)
            }
            What::Acl => (Operation::GetAcl { path }, OpCode::GET_ACL),
            What::Stays(_) | What::Keeper => unreachable!("no plain read"),
        };
        self.submit(now_ms, &operation, op, Some(Reading { path: named.clone(), what, watch }));
    }

    fn sync(&mut self, now_ms: u64, path: &str, learned: i64) {
        self.submit(now_ms, &Operation::Sync { path: path.as_bytes() }, OpCode::SYNC, None);
        self.unanswered.back_mut().expect("it was put there just now").least_zxid = Some(learned);
    }

    fn submit(
        &mut self,
        now_ms: u64,
        operation: &Operation<'_>,
        op: OpCode,
        read: Option<Reading>,
    ) {
        let xid = self.next_xid;
        self.next_xid += 1;
        self.unanswered.push_back(Unanswered { xid, op, read, least_zxid: None });
        self.machine.submit(now_ms, xid as u64, operation).expect("the session is open");
    }

    fn create(&mut self, now_ms: u64, path: &str, data: &[u8], mode: CreateMode) {
        self.create_for(now_ms, path, data, mode, -1);
    }

    fn create_for(&mut self, now_ms: u64, path: &str, data: &[u8], mode: CreateMode, ttl_ms: i64) {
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

    /// ACLs that differ and forbid nothing.
    fn set_acl(&mut self, now_ms: u64, random: &mut Random, path: &str) {
        let id = format!("10.0.0.{}", random.below(3));
        let (anyone, other) = (
            AclRef::OPEN[0],
            AclRef { perms: 1 + random.below(30) as i32, scheme: b"ip", id: id.as_bytes() },
        );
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
        let marked = marked(self.number, 10);
        let data = Some(&marked[..]);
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

/// Returns data that tell which request of its client has written them, if there is room for that.
fn marked(number: u64, size: usize) -> Vec<u8> {
    let mut data = vec![b'a' + (number % 26) as u8; size];
    if let Some((mark, rest)) = data.split_first_mut()
        && let Some(place) = rest.first_chunk_mut()
    {
        (*mark, *place) = (MARK, number.to_be_bytes());
    }
    data
}
