//! Measures how close the server is to its limits, for the health checks: disk space, file
//! descriptors, memory, `jute.maxbuffer`, and sequence and version counters. It reads precomputed
//! values and never walks the tree.

use oxkeeper_auth::{Identity, Schemes};
use oxkeeper_config::ServerConfig;
use oxkeeper_kernel::resources::{self, Disk, ResourceUsage};
use oxkeeper_monitor::health::{Limit, Usage};
use oxkeeper_proto::acl::AclEntry;
use oxkeeper_proto::{OpCode, perms};
use oxkeeper_replica::front::LargeFrame;
use oxkeeper_server_node::dispatch::dispatcher::Dispatcher;
use oxkeeper_server_node::dispatch::services::Services;
use oxkeeper_server_node::observation::health::Resources;
use oxkeeper_tree::{CLIENT_LIMIT_BYTES, LONG_REPLY_BYTES, OutlierKind, Tree};
use std::path::PathBuf;
use std::time::{Duration, Instant};

/// Number of znodes or clients to report per limit.
const MAX_REPORTED: usize = 3;
/// Range of the resource polling interval.
const MIN_INTERVAL: Duration = Duration::from_secs(1);
const MAX_INTERVAL: Duration = Duration::from_secs(10);
/// The interval is this multiple of a poll's duration, since a poll may list all descriptors.
const POLL_INTERVAL_FACTOR: u32 = 100;

/// The recipient of a health report. The report is public, but znode paths and client details are
/// not.
#[derive(Clone, Copy)]
pub(crate) enum Audience<'a> {
    /// The log and the service manager, which get all names.
    Operator,
    /// A caller who could connect as a client with these identities.
    Client(&'a [Identity]),
    /// A caller that no client port would accept.
    Unauthorized,
}

impl Audience<'_> {
    pub(crate) fn sees_clients(self, services: &Services) -> bool {
        match self {
            Self::Operator => true,
            Self::Client(ids) => services.schemes.admits(ids),
            Self::Unauthorized => false,
        }
    }

    fn sees_path(self, services: &Services, tree: &Tree, path: &str) -> bool {
        match self {
            Self::Client(ids) => {
                self.sees_clients(services) && can_read_path(services, tree, ids, path)
            }
            Self::Operator | Self::Unauthorized => self.sees_clients(services),
        }
    }
}

/// Returns whether these identities may read the znode at a path and each one above it. Only the
/// znode itself may be missing: the ACL of a deleted parent may have hidden the name.
pub(crate) fn can_read_path(
    services: &Services,
    tree: &Tree,
    ids: &[Identity],
    path: &str,
) -> bool {
    let schemes = &services.schemes;
    let readable = tree.nodes_on_path(path).try_fold(0, |count, node| {
        schemes.permits(node.acl(), perms::READ, ids).then_some(count + 1)
    });
    readable.is_some_and(|count| count >= path.matches('/').count() || bypasses_acls(schemes, ids))
}

/// Returns whether these identities could find the children of a znode: it exists, and they may
/// read it and each one above it. The root's path may be empty.
pub(crate) fn can_list_children(
    services: &Services,
    tree: &Tree,
    ids: &[Identity],
    path: &str,
) -> bool {
    let path = if path.is_empty() { "/" } else { path };
    can_read_path(services, tree, ids, path)
        && (tree.get(path).is_some() || bypasses_acls(&services.schemes, ids))
}

/// Returns whether no ACL can deny these identities anything, as for the super user.
pub(crate) fn bypasses_acls(schemes: &Schemes, ids: &[Identity]) -> bool {
    let nobody = [AclEntry { perms: 0, scheme: "world".into(), id: "anyone".into() }];
    schemes.permits(&nobody, perms::READ, ids)
}

/// Polls disk, descriptor and memory usage until shutdown. It runs on its own thread, so that a
/// hung disk blocks neither probes nor session expiry.
pub fn watch_resources(services: &Services) {
    while !services.is_stopping() {
        let started = Instant::now();
        let disks = disks(&services.config, |path| services.data.current_path(&path));
        let descriptors = resources::descriptors();
        let memory = resources::memory();
        services.health.limits.set_resources(Resources { disks, descriptors, memory });

        let interval = started.elapsed() * POLL_INTERVAL_FACTOR;
        std::thread::park_timeout(interval.clamp(MIN_INTERVAL, MAX_INTERVAL));
    }
}

/// Returns the disks of the log and of the snapshots. `locate` follows a moved directory.
pub fn disks(config: &ServerConfig, locate: impl Fn(PathBuf) -> PathBuf) -> Vec<(PathBuf, Disk)> {
    // `version-2` may be a mount or a link of its own. Before the first start it may be missing.
    let disk = |directory: &PathBuf| {
        let disk = resources::disk(&locate(directory.join("version-2")));
        Some((directory.clone(), disk.or_else(|| resources::disk(directory))?))
    };

    let mut disks: Vec<_> =
        [&config.data_log_dir, &config.data_dir].into_iter().filter_map(disk).collect();
    disks.dedup_by_key(|(_, disk)| disk.device);
    disks
}

/// Returns the usage of each limit. Briefly locks the core, and then the tree.
pub(crate) fn usages(dispatcher: &Dispatcher, audience: Audience<'_>, now_ms: u64) -> Vec<Usage> {
    let services = &*dispatcher.services;
    let mut usages = resource_usages(services.health.limits.resources());

    let mut sessions: Vec<_> = dispatcher.core().sessions_near_ephemeral_limit().collect();
    sessions.sort_by_key(|(_, used, _)| std::cmp::Reverse(*used));
    usages.extend(sessions.into_iter().take(MAX_REPORTED).map(|(session, used, max)| Usage {
        limit: Limit::Ephemerals,
        subject: session.to_string(),
        is_visible: audience.sees_clients(services),
        used: used as u64,
        max: max.max(1) as u64,
    }));

    let buffer_bytes = u64::from(services.config.jute_max_buffer_bytes).max(1);
    // Assume that a raised `jute.maxbuffer` was also raised on the clients.
    let reply_bytes = buffer_bytes.max(CLIENT_LIMIT_BYTES as u64);
    let frames = services.health.limits.large_frames(now_ms);

    let tree = dispatcher.tree();
    for kind in OutlierKind::ALL {
        let (limit, max) = match kind {
            OutlierKind::ChildList => (Limit::ChildList, reply_bytes),
            OutlierKind::Data => (Limit::Data, buffer_bytes),
            OutlierKind::Sequence => (Limit::Sequence, i32::MAX as u64),
            OutlierKind::Version => (Limit::Version, i32::MAX as u64),
        };
        usages.extend(tree.outliers(kind, MAX_REPORTED).into_iter().map(|(path, used)| {
            let is_visible = audience.sees_path(services, &tree, &path);
            Usage { limit, subject: path, is_visible, used, max }
        }));
    }

    for (limit, max) in [(Limit::Reply, reply_bytes), (Limit::Request, buffer_bytes)] {
        let is_reported = |frame: &&LargeFrame| {
            frame.is_request == (limit == Limit::Request) && could_recur(frame, &tree)
        };
        usages.extend(frames.iter().filter(is_reported).take(MAX_REPORTED).map(|frame| {
            let is_visible = match &frame.path {
                Some(path) => audience.sees_path(services, &tree, path),
                None => audience.sees_clients(services),
            };
            Usage { limit, subject: describe(frame), is_visible, used: frame.bytes as u64, max }
        }));
    }
    usages
}

fn resource_usages(Resources { disks, descriptors, memory }: Resources) -> Vec<Usage> {
    disk_usages(&disks)
        .chain(usage(Limit::Descriptors, "", descriptors))
        .chain(usage(Limit::Memory, "", memory))
        .collect()
}

/// Returns the bytes and inodes that are used on these disks.
pub fn disk_usages(disks: &[(PathBuf, Disk)]) -> impl Iterator<Item = Usage> {
    disks
        .iter()
        .flat_map(|(directory, disk)| {
            let name = directory.display().to_string();
            [usage(Limit::Disk, &name, disk.bytes), usage(Limit::Inodes, &name, disk.inodes)]
        })
        .flatten()
}

fn usage(limit: Limit, subject: &str, share: Option<ResourceUsage>) -> Option<Usage> {
    let ResourceUsage { used, max } = share?;
    Some(Usage { limit, subject: subject.to_owned(), is_visible: true, used, max })
}

/// Returns false if the znode that has caused a long reply has shrunk since, or is gone.
fn could_recur(frame: &LargeFrame, tree: &Tree) -> bool {
    /// What a reply has besides the data: a header, the data's length, and a Stat.
    const REPLY_OVERHEAD_BYTES: u64 = 16 + 4 + 68;
    let Some(path) = &frame.path else { return true };
    tree.get(path).is_some_and(|node| {
        let bytes = match frame.op {
            OpCode::GET_DATA => OutlierKind::Data.of(node) + REPLY_OVERHEAD_BYTES,
            _ => OutlierKind::ChildList.of(node),
        };
        bytes >= LONG_REPLY_BYTES as u64
    })
}

/// Names the operation and the client. The port is left out: a client that refuses a reply connects
/// again and again, and that is one finding.
fn describe(LargeFrame { op, path, peer, session, .. }: &LargeFrame) -> String {
    let op = op.name().unwrap_or("(unknown operation)");
    let host = peer.ip().to_canonical();
    let path = path.as_ref().map_or(String::new(), |path| format!(" {path}"));
    format!("{op}{path} from {host} (session {session})")
}
