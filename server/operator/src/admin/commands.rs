//! Builds the responses to ZooKeeper's read-only AdminServer commands (`/commands/*`). It adds what
//! the common `ServerView` lacks: quorum state, system properties and the last snapshot.

use super::AttachedServer;
use super::authorization::namespaces_for;
use super::listable::Listable;
use oxkeeper_auth::Identity;
use oxkeeper_monitor::admin::commands::{
    AdminCommand, AdminView, MemberView, NOT_SERVING, ObserverView, QuorumView,
};
use oxkeeper_monitor::admin::responses;
use oxkeeper_monitor::four_letter::{Mode, ServerView, environment};
use oxkeeper_proto::Zxid;
use oxkeeper_replica::wire::java_address::JavaAddress;
use oxkeeper_server_node::dispatch::status::Status;
use oxkeeper_zab::{Member, MemberAddress, Role};
use std::path::PathBuf;
use std::time::UNIX_EPOCH;

impl AttachedServer {
    /// Returns the answer to a command. It has only the paths that `ids` could list.
    pub(super) fn render(&self, command: AdminCommand, ids: Option<&[Identity]>) -> String {
        let services = &self.services;
        let quorum = self.quorum_view();
        let properties =
            if command == AdminCommand::SystemProperties { self.properties() } else { Vec::new() };
        // The secrets in the initial configuration are already masked, unlike in ZooKeeper.
        let initial = services
            .config
            .initial_config
            .as_ref()
            .filter(|_| command == AdminCommand::InitialConfiguration && quorum.is_none());

        let now = services.now();
        let namespaces = namespaces_for(self, ids);
        self.views.gather_as(command.view_parts(), Status::is_serving, namespaces, |server| {
            if command.requires_serving() && !server.serving {
                return responses::failure(command.name(), NOT_SERVING);
            }

            let dispatcher = &self.dispatcher;
            let listable = |listing, is_by_path| Listable { listing, is_by_path, dispatcher, ids };
            let ephemerals = listable(server.ephemerals, false);
            let watches_by_session = listable(server.watches_by_session, false);
            let watches_by_path = listable(server.watches_by_path, true);
            let server = &ServerView {
                ephemerals: Some(&ephemerals),
                watches_by_session: Some(&watches_by_session),
                watches_by_path: Some(&watches_by_path),
                ..server.clone()
            };

            let view = AdminView {
                server,
                // ZooKeeper omits the quorum state during an election and in read-only mode.
                quorum: quorum.as_ref().filter(|_| server.serving && server.mode != Mode::ReadOnly),
                initial_configuration: initial.map(|text| text.reveal()),
                properties: &properties,
                last_snapshot: if command == AdminCommand::LastSnapshot {
                    last_snapshot(&services.data.current_path(&services.config.snap_dir()))
                } else {
                    None
                },
                uptime_ms: services.uptime_ms(),
                monotonic_offset_ms: now.mono_ms as i64 - now.wall_ms,
            };
            responses::render(command, &view)
        })
    }

    /// Returns what a member knows about its ensemble.
    pub(crate) fn quorum_view(&self) -> Option<QuorumView> {
        self.services.config.ensemble.as_ref()?;
        let core = self.dispatcher.core();
        let peer = core.peer();
        let config = peer.config();

        let own_member = config.members.get(&peer.me());
        let addresses = |port: fn(&MemberAddress) -> u16| {
            own_member
                .iter()
                .flat_map(|member| &member.addresses)
                .map(|address| (address.host.clone(), port(address)))
                .collect()
        };
        let client = |member: Option<&Member>| {
            let client = member.and_then(|member| member.client.as_ref());
            client.map_or_else(String::new, |client| format!("{}:{}", client.host, client.port))
        };

        let leader = peer.upstream().and_then(|leader| config.members.get(&leader));
        let voters = config.voters().map(|sid| {
            let member = config.members.get(&sid);
            let host_ports = |port: fn(&MemberAddress) -> u16| {
                member
                    .iter()
                    .flat_map(|member| &member.addresses)
                    .map(|address| format!("{}:{}", address.host, port(address)))
                    .collect()
            };
            MemberView {
                sid: sid.0,
                server_addresses: host_ports(|address| address.quorum_port),
                election_addresses: host_ports(|address| address.election_port),
                client_address: client(member),
                is_observer: false,
            }
        });

        let observers =
            peer.learners().into_iter().filter(|learner| learner.is_observer && learner.is_synced);
        let observers = observers.filter_map(|learner| {
            let link = self.dispatcher.links.as_ref()?.get(learner.link)?;
            Some(ObserverView {
                remote_address: JavaAddress(link.peer).to_string(),
                sid: learner.sid.0,
                traffic: link.traffic(),
            })
        });

        Some(QuorumView {
            my_id: peer.me().0,
            is_leader: peer.role() == Role::Leading,
            leader_id: peer.upstream().map_or(-1, |leader| leader.0),
            leader_host: leader
                .and_then(|leader| leader.addresses.first())
                .map_or_else(String::new, |address| address.host.clone()),
            zab_state: match peer.role() {
                Role::Looking => "election",
                _ if peer.is_serving() => "broadcast",
                _ => "synchronization",
            }
            .to_owned(),
            is_voting: config.is_voter(peer.me()),
            quorum_addresses: addresses(|address| address.quorum_port),
            election_addresses: addresses(|address| address.election_port),
            client_address: client(own_member),
            voters: voters.collect(),
            observers: observers.collect(),
        })
    }

    /// Resets the statistics of the links with observers.
    pub(super) fn reset_traffic(&self) {
        let Some(links) = &self.dispatcher.links else { return };
        let learners = self.dispatcher.core().peer().learners();
        for learner in learners.iter().filter(|learner| learner.is_observer) {
            if let Some(link) = links.get(learner.link) {
                link.reset_traffic();
            }
        }
    }

    /// Returns the properties that ZooKeeper lists: those that were set, and those of the system
    /// that have a meaning here.
    fn properties(&self) -> Vec<(String, String)> {
        let environment = environment::gather(&oxkeeper_monitor::version::full());
        let system_properties = environment.into_iter().filter(|(key, _)| {
            key.starts_with("os.") || key.starts_with("user.") || key.starts_with("java.io.")
        });
        let mut properties: std::collections::BTreeMap<String, String> = system_properties
            .filter(|(key, _)| !key.starts_with("os.memory"))
            .map(|(key, value)| (key.to_owned(), value))
            .collect();

        properties.insert("file.separator".to_owned(), "/".to_owned());
        properties.insert("line.separator".to_owned(), "\n".to_owned());
        properties.insert("path.separator".to_owned(), ":".to_owned());
        properties.extend(
            self.services
                .config
                .properties
                .iter_masked()
                .map(|(key, value)| (key.to_owned(), value.into_owned())),
        );
        properties.into_iter().collect()
    }
}

/// Returns the zxid of the newest snapshot and when it was written, in seconds since 1970.
fn last_snapshot(directory: &std::path::Path) -> Option<(Zxid, i64)> {
    let files = std::fs::read_dir(directory).ok()?.flatten();
    let newest: Option<(Zxid, PathBuf)> = files
        .filter_map(|file| {
            Some((oxkeeper_store::names::snapshot_zxid(file.file_name().to_str()?)?, file.path()))
        })
        .max_by_key(|(zxid, _)| *zxid);
    let (zxid, path) = newest?;

    let modified =
        std::fs::metadata(path).ok()?.modified().ok()?.duration_since(UNIX_EPOCH).ok()?;
    Some((zxid, modified.as_secs() as i64))
}
