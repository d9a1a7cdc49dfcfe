//! Implements the `who` command, which lists the holder, waiters and watchers of a lock znode.
//!
//! Ephemeral owners come from the local tree, and all servers contribute connection details.
//! Permissions match the client port: listing children requires READ, and a child's owner requires
//! READ or ADMIN on that child. Another client's address and identities require ADMIN on both the
//! queried znode and the one that the client owns or watches.
//!
//! A *contender* is a child whose name is that of a known lock or election recipe. A child's
//! *ticket* is its parsed name, a [`LockNodeName`].

use super::fan_out::{FanOut, MemberResponse};
use super::handlers::MAX_WATCHERS;
use super::{ClientAdmin, truncate};
use crate::refusal::Refusal;
use oxkeeper_admin_api::client_admin::{Connection, Owner, Watcher, Who};
use oxkeeper_admin_api::members::{self, LockResponse, LockWatcher};
use oxkeeper_admin_api::{OnMember, Session};
use oxkeeper_auth::{Identity, PermissionCache};
use oxkeeper_proto::lock_recipe::{LockNodeName, LockRoles};
use oxkeeper_proto::{SessionId, path, perms};
use oxkeeper_server_peers::election::rpc::CHUNK_BYTES;
use oxkeeper_tree::{Node, OwnerKind};
use std::collections::{BTreeMap, BinaryHeap};
use std::time::{Duration, Instant};

/// Limit on the listed ephemerals.
const MAX_LISTED: usize = 2000;
/// These limits make a query to the other servers fit into one message.
const MAX_PATH_BYTES: usize = 4096;
const MAX_NAME_BYTES: usize = 1024;
/// Bytes per child in a query, in addition to its name.
const ENTRY_BYTES: usize = 24;
/// Limit for the pass over the children, which is enough for some millions.
const SEARCH_TIME: Duration = Duration::from_secs(4);

/// The position of a znode in a lock's queue, see [`LockNodeName::rank`].
type Rank = (u64, i64);

/// An ephemeral znode, a contender for the lock, or a child with a sequence number that may be one.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct OwnedNode {
    rank: Rank,
    /// Empty for the znode that was asked for.
    name: String,
    ticket: LockNodeName,
    /// `None` if the znode is not ephemeral, or the caller may not see the Stat.
    owner: Option<SessionId>,
    /// `None` if the caller may not see the Stat.
    ctime: Option<i64>,
    /// Whether the caller has ADMIN on this znode.
    is_admin: bool,
}

impl OwnedNode {
    fn is_persistent(&self) -> bool {
        self.owner.is_none() && self.ctime.is_some()
    }
}

/// Collects the first znodes of a lock.
#[derive(Default)]
struct Candidates {
    /// The znodes with the lowest ranks so far, at most [`MAX_LISTED`].
    first: BinaryHeap<OwnedNode>,
    /// Persistent children that may be entries of a queue rather than of a lock. They are listed
    /// only if an ephemeral sibling is a contender.
    ambiguous: BinaryHeap<OwnedNode>,
    has_ephemeral_contender: bool,
    ephemeral_count: usize,
}

impl Candidates {
    fn offer(&mut self, owned: OwnedNode) {
        self.ephemeral_count += usize::from(!owned.is_persistent());
        self.has_ephemeral_contender |= owned.owner.is_some() && owned.ticket.is_contender();
        let is_ambiguous = owned.is_persistent() && !owned.ticket.is_unambiguous();
        let heap = if is_ambiguous { &mut self.ambiguous } else { &mut self.first };
        heap.push(owned);
        if heap.len() > MAX_LISTED {
            heap.pop();
        }
    }

    fn into_sorted(mut self) -> Vec<OwnedNode> {
        if self.has_ephemeral_contender {
            self.first.append(&mut self.ambiguous);
        }
        let mut sorted = self.first.into_sorted_vec();
        sorted.truncate(MAX_LISTED);
        sorted
    }
}

/// What the tree says about a znode.
struct Lock {
    /// In the order of their sequence numbers.
    owned: Vec<OwnedNode>,
    /// Includes the ephemerals that `owned` omits.
    ephemeral_count: usize,
    /// Whether the caller has ADMIN on the queried znode.
    is_admin: bool,
}

/// What the servers report about the clients of a lock.
#[derive(Default)]
struct LockClients {
    owners: BTreeMap<SessionId, OnMember<Connection>>,
    /// The watchers that the caller may see, each with the rank of the child that it watches.
    watchers: Vec<(Option<Rank>, Watcher)>,
    watch_count: usize,
    has_hidden_watcher: bool,
}

impl LockClients {
    fn add_owners(&mut self, answer: &MemberResponse<LockResponse>) {
        for owner in &answer.response.owners {
            // A member may still have the connection that a client has left, so the newest wins.
            if let Some(Session(session)) = owner.session
                && self
                    .owners
                    .get(&session)
                    .is_none_or(|known| owner.connected_ms < known.item.connected_ms)
            {
                self.owners.insert(session, answer.with_member(owner.clone()));
            }
        }
    }
}

/// The caller of one search.
struct Caller<'a> {
    client_admin: &'a ClientAdmin,
    ids: &'a [Identity],
    session: SessionId,
    /// Caches ACL checks, because many children may share one long ACL.
    permissions: PermissionCache,
}

pub(crate) fn child_path(parent: &str, name: &str) -> String {
    match name {
        "" => parent.to_owned(),
        _ => format!("{}/{name}", parent.trim_end_matches('/')),
    }
}

impl ClientAdmin {
    /// Answers for a caller with these identities, and with this session if it has one.
    ///
    /// # Errors
    /// The znode does not exist, the caller may not read it, or too many queries are running.
    pub(crate) fn who(
        &self,
        ids: &[Identity],
        session: SessionId,
        path: &str,
    ) -> Result<Who, Refusal> {
        if path.len() > MAX_PATH_BYTES {
            let text =
                format!("Path too long: the who command accepts at most {MAX_PATH_BYTES} bytes.");
            return Err(Refusal::new(400, text));
        }
        path::validate(path)
            .map_err(|error| Refusal::new(400, format!("Invalid path: {error}.")))?;

        let mut caller =
            Caller { client_admin: self, ids, session, permissions: Default::default() };
        self.throttle.run(|| self.is_stopping(), || caller.who(path))
    }
}

impl Caller<'_> {
    fn permits(&mut self, node: &Node<'_>, permission: i32) -> bool {
        let schemes = &self.client_admin.dispatcher.services.schemes;
        self.permissions.permits(schemes, node.acl(), permission, self.ids)
    }

    /// Returns what the caller may know of a znode, or `None` if it is not to be listed.
    fn owned_node(
        &mut self,
        node: &Node<'_>,
        name: &str,
        ticket: LockNodeName,
    ) -> Option<OwnedNode> {
        let is_admin = self.permits(node, perms::ADMIN);
        let stat = (is_admin || self.permits(node, perms::READ)).then(|| node.stat());
        let owner = match (&stat, node.owner_kind()) {
            (Some(_), OwnerKind::Ephemeral(owner)) => Some(owner),
            // A sequential child with a hidden Stat and a persistent contender are listed without
            // an owner. Either may hold the lock, so omitting it could make a waiter look like the
            // holder.
            (None, _) if ticket.sequence.is_some() => None,
            _ if ticket.is_contender() => None,
            _ => return None,
        };

        let rank = ticket.rank(stat.as_ref().map_or(0, |stat| stat.czxid));
        let name = truncate(name, MAX_NAME_BYTES);
        let ctime = stat.map(|stat| stat.ctime);
        Some(OwnedNode { rank, name, ticket, owner, ctime, is_admin })
    }

    /// Finds the first ephemerals. The tree is locked for some hundred children at a time.
    fn read_from_tree(&mut self, path: &str) -> Result<Lock, Refusal> {
        let dispatcher = &self.client_admin.dispatcher;
        let started = Instant::now();
        let mut candidates = Candidates::default();
        let mut is_admin = false;

        for page in 0.. {
            let tree = dispatcher.tree();
            let node = tree.get(path).ok_or(Refusal::new(404, "There is no such znode."))?;
            if !self.permits(&node, perms::READ) {
                return Err(Refusal::new(
                    403,
                    "Permission denied: READ is required on this znode.",
                ));
            }
            is_admin = self.permits(&node, perms::ADMIN);

            if page == 0
                && let Some(owned) = self.owned_node(&node, "", LockNodeName::default())
            {
                candidates.offer(owned);
            }
            let Some(names) = node.children_page(page) else { break };
            let parent = node.stat();
            for name in names {
                if let Some(child) = tree.get(&child_path(path, name))
                    && let Some(owned) =
                        self.owned_node(&child, name, LockNodeName::of(name, &parent))
                {
                    candidates.offer(owned);
                }
            }

            drop(tree);
            dispatcher.yield_to_waiters();
            if started.elapsed() > SEARCH_TIME || self.client_admin.is_stopping() {
                return Err(Refusal::new(
                    503,
                    "The search timed out: this znode has too many children.",
                ));
            }
        }
        Ok(Lock {
            ephemeral_count: candidates.ephemeral_count,
            owned: candidates.into_sorted(),
            is_admin,
        })
    }

    /// Returns the role of the ephemeral at `path`. That of a sequential one depends on its
    /// siblings, and is the neutral `owner` if the caller cannot list them.
    fn own_role(&mut self, path: &str) -> &'static str {
        let Some((parent, name)) = path.rsplit_once('/') else { return "owner" };
        let parent = if parent.is_empty() { "/" } else { parent };
        let parent_stat = self.client_admin.dispatcher.tree().get(parent).map(|node| node.stat());
        let Some(ticket) = parent_stat.map(|stat| LockNodeName::of(name, &stat)) else {
            return "owner";
        };
        if ticket.sequence.is_none() {
            return "holder";
        }
        if !ticket.is_contender() {
            return "owner";
        }

        let Ok(lock) = self.read_from_tree(parent) else { return "owner" };
        let name = truncate(name, MAX_NAME_BYTES);
        let mut roles = LockRoles::default();
        for sibling in &lock.owned {
            let role = roles.next(sibling.ticket, sibling.owner);
            if sibling.name == name && sibling.ticket == ticket {
                return role;
            }
        }
        "owner"
    }

    fn who(&mut self, path: &str) -> Result<Who, Refusal> {
        let lock = self.read_from_tree(path)?;
        let is_ephemeral = lock.owned.iter().any(|owned| owned.name.is_empty());
        let own_role = is_ephemeral.then(|| self.own_role(path));
        let now_ms = self.client_admin.dispatcher.services.now().wall_ms;
        let mut fan_out = FanOut::new(self.client_admin);
        let LockClients { owners, watchers, watch_count, has_hidden_watcher } =
            self.query_clients(&mut fan_out, path, &lock);
        let may_see_all =
            lock.is_admin && lock.owned.iter().all(|owned| owned.is_admin) && !has_hidden_watcher;

        let mut roles = LockRoles::default();
        let row = |owned: &OwnedNode| {
            let session = owned.owner;
            let client = session.and_then(|session| owners.get(&session));
            let is_shown = (lock.is_admin && owned.is_admin) || session == Some(self.session);
            let shown = client.filter(|_| is_shown).map(|client| &client.item);
            // An ephemeral has no children, so it is the only row.
            let role = own_role.unwrap_or_else(|| roles.next(owned.ticket, session));
            Owner {
                role: role.to_owned(),
                path: child_path(path, &owned.name),
                sequence: owned.ticket.sequence,
                session: session.map(Session),
                age_ms: owned.ctime.map(|ctime| (now_ms - ctime).max(0)),
                is_connected: match session {
                    Some(_) if client.is_some() => Some(true),
                    Some(_) => fan_out.is_complete().then_some(false),
                    None => None,
                },
                member: client.and_then(|client| client.member),
                address: shown.map(|client| client.address.clone()),
                identities: shown.map(|client| client.identities.clone()),
                connected_ms: shown.map(|client| client.connected_ms),
                opened_on: None,
            }
        };

        Ok(Who {
            path: path.to_owned(),
            ephemerals: lock.owned.iter().map(row).collect(),
            ephemeral_count: lock.ephemeral_count,
            watchers: watchers.into_iter().map(|(_, row)| row).collect(),
            watch_count: Some(watch_count),
            may_see_all: Some(may_see_all),
            missing: fan_out.missing(),
        })
    }

    /// Asks all servers for the connections of the lock's owners and watchers.
    fn query_clients(&mut self, fan_out: &mut FanOut<'_>, path: &str, lock: &Lock) -> LockClients {
        let mut clients = LockClients::default();
        for (number, batch) in batches(&lock.owned, path).into_iter().enumerate() {
            let sessions = batch.iter().filter_map(|owned| Some(owned.owner?.0));
            let children: Vec<&OwnedNode> = batch
                .iter()
                .filter(|owned| !owned.name.is_empty() && owned.ctime.is_some())
                .collect();
            let answers = fan_out.query_all(&members::Lock {
                path: path.to_owned(),
                itself: number == 0,
                sessions: sessions.collect(),
                names: children.iter().map(|owned| owned.name.clone()).collect(),
            });

            for answer in &answers {
                clients.add_owners(answer);
                clients.watch_count += answer.response.watch_count;
                for lock_watcher in &answer.response.watchers {
                    match self.watcher(answer, lock_watcher, path, lock, &children) {
                        Some(watcher) if clients.watchers.len() < 2 * MAX_WATCHERS => {
                            clients.watchers.push(watcher)
                        }
                        Some(_) => {}
                        None => clients.has_hidden_watcher = true,
                    }
                }
            }
        }

        clients.watchers.sort_by_cached_key(|(rank, row)| {
            (*rank, row.client.item.session.map(|session| session.0.to_string()))
        });
        clients
    }

    /// Returns a watcher and its sort key, or `None` if the caller may not see it. Even the session
    /// id is then hidden: no client request reveals it, and it can be enough to hijack the session.
    fn watcher(
        &mut self,
        answer: &MemberResponse<LockResponse>,
        lock_watcher: &LockWatcher,
        path: &str,
        lock: &Lock,
        children: &[&OwnedNode],
    ) -> Option<(Option<Rank>, Watcher)> {
        let (rank, watched, is_admin) = match lock_watcher.child {
            Some(at) => {
                let child = children.get(at)?;
                (Some(child.rank), child_path(path, &child.name), child.is_admin)
            }
            None => {
                let watched = path.get(..lock_watcher.length)?;
                let tree = self.client_admin.dispatcher.tree();
                (None, watched.to_owned(), self.permits(&tree.get(watched)?, perms::ADMIN))
            }
        };

        let is_own = lock_watcher.client.session == Some(Session(self.session));
        let client = answer.with_member(lock_watcher.client.clone());
        let row = Watcher { client, path: watched, kind: lock_watcher.kind.clone() };
        (is_own || (is_admin && lock.is_admin)).then_some((rank, row))
    }
}

/// Splits the ephemerals into as many requests as they need, and at least one.
fn batches<'a>(owned: &'a [OwnedNode], path: &str) -> Vec<&'a [OwnedNode]> {
    let mut batches = Vec::new();
    let mut first = 0;
    let mut bytes = path.len();
    for (at, entry) in owned.iter().enumerate() {
        bytes += entry.name.len() + ENTRY_BYTES;
        if bytes > CHUNK_BYTES {
            batches.push(&owned[first..at]);
            first = at;
            bytes = path.len() + entry.name.len() + ENTRY_BYTES;
        }
    }
    batches.push(&owned[first..]);
    batches
}
