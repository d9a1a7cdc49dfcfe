//! Formats the responses to four-letter commands as ZooKeeper 3.9.6 does.
//!
//! Paths are escaped with [`EscapedField`], because the path of a watch or a failed request can
//! contain any character.

use std::fmt::{self, Write};

use oxkeeper_java_text::{JavaDate, Zone};
use oxkeeper_proto::SessionId;

use super::Command;
use super::view::*;
use crate::logging::EscapedField;
use crate::metrics::{
    JavaDouble, PathRate, Value, report, report_oxkeeper_keys, report_provider_keys,
};

const NOT_SERVING: &str = "This ZooKeeper instance is not currently serving requests";

/// Returns whether the answer grows with the connections, the sessions or the watches.
pub fn has_long_response(command: Command) -> bool {
    let needs = command.view_parts();
    needs.connections || needs.sessions || needs.watches_by_path || needs.watches_by_session
}

/// Writes the answer to an allowed command into a `String`, or into [`ChunkWriter`] if it may be
/// long. The caller has executed `srst`, `crst` and `stmk` already. [`Command::TelnetClose`] has no
/// answer.
pub fn render(command: Command, view: &ServerView<'_>, out: &mut impl Write) -> fmt::Result {
    match command {
        Command::Ruok => return out.write_str("imok"),
        Command::Envi => return environment(view, out),
        Command::Gtmk | Command::Stmk => return write!(out, "{}", view.trace_mask),
        Command::TelnetClose => return Ok(()),
        Command::Hlth => {
            return view.health.iter().try_for_each(|health| writeln!(out, "{}", health.to_json()));
        }
        Command::Isro if !view.serving => return out.write_str("null"),
        Command::Hash if !view.serving => return out.write_str(NOT_SERVING),
        _ if !view.serving => return writeln!(out, "{NOT_SERVING}"),
        _ => {}
    }
    match command {
        Command::Busy => view.busy_paths.iter().try_for_each(|PathRate { path, reads, writes }| {
            writeln!(out, "{reads:.1}\t{writes:.1}\t{}", EscapedField(path))
        }),
        Command::Conf => configuration(view, out),
        Command::Cons => {
            view.connections
                .iter()
                .try_for_each(|connection| self::connection(connection, false, out))?;
            writeln!(out)
        }
        Command::Crst => writeln!(out, "Connection stats reset."),
        Command::Dirs => writeln!(
            out,
            "datadir_size: {}\nlogdir_size: {}",
            view.data_dir_size_bytes, view.log_dir_size_bytes
        ),
        Command::Dump => dump(view, out),
        Command::Ftfl => view
            .keeper_features
            .list()
            .try_for_each(|(name, is_offered)| writeln!(out, "{name}\t{}", u8::from(is_offered))),
        Command::Hash => view
            .digests
            .iter()
            .try_for_each(|entry| writeln!(out, "{:x}: {}", entry.zxid, entry.digest)),
        // The server crate renders these: it knows the leadership transfer's result and the client
        // rates.
        Command::Rqld | Command::Ydld | Command::Clts => Ok(()),
        Command::Isro => out.write_str(if view.mode == Mode::ReadOnly { "ro" } else { "rw" }),
        Command::Mntr => monitor(view, out),
        Command::Srst => writeln!(out, "Server stats reset."),
        Command::Srvr => statistics(view, false, out),
        Command::Stat => statistics(view, true, out),
        Command::Wchc => watches(view.watches_by_session, false, out),
        Command::Wchp => watches(view.watches_by_path, true, out),
        Command::Wchs => {
            let WatchSummary { connections, paths, watches } = view.watch_summary;
            writeln!(
                out,
                "{connections} connections watching {paths} paths\nTotal watches:{watches}"
            )
        }
        Command::Ruok
        | Command::Envi
        | Command::Gtmk
        | Command::Stmk
        | Command::TelnetClose
        | Command::Hlth => {
            unreachable!("answered before the server's state was asked for")
        }
    }
}

fn environment(view: &ServerView<'_>, out: &mut impl Write) -> fmt::Result {
    writeln!(out, "Environment:")?;
    view.environment.iter().try_for_each(|(key, value)| writeln!(out, "{key}={value}"))
}

fn configuration(view: &ServerView<'_>, out: &mut impl Write) -> fmt::Result {
    let row = &view.configuration;
    writeln!(out, "clientPort={}", row.client_port)?;
    writeln!(out, "secureClientPort={}", row.secure_client_port)?;
    writeln!(out, "dataDir={}", row.data_dir)?;
    writeln!(out, "dataDirSize={}", view.data_dir_size_bytes)?;
    writeln!(out, "dataLogDir={}", row.data_log_dir)?;
    writeln!(out, "dataLogSize={}", view.log_dir_size_bytes)?;
    writeln!(out, "tickTime={}", row.tick_time_ms)?;
    writeln!(out, "maxClientCnxns={}", row.max_client_connections)?;
    writeln!(out, "minSessionTimeout={}", row.min_session_timeout_ms)?;
    writeln!(out, "maxSessionTimeout={}", row.max_session_timeout_ms)?;
    writeln!(out, "clientPortListenBacklog={}", row.client_port_listen_backlog)?;
    writeln!(out, "serverId={}", row.server_id)?;
    let Some(quorum) = &row.quorum else { return Ok(()) };
    let ports = |ports: &[u16]| ports.iter().map(u16::to_string).collect::<Vec<_>>().join("|");
    writeln!(out, "initLimit={}", quorum.init_limit)?;
    writeln!(out, "syncLimit={}", quorum.sync_limit)?;
    writeln!(out, "electionAlg={}", quorum.election_algorithm)?;
    writeln!(out, "electionPort={}", ports(&quorum.election_ports))?;
    writeln!(out, "quorumPort={}", ports(&quorum.quorum_ports))?;
    writeln!(out, "peerType={}", u8::from(quorum.observer))?;
    match &quorum.membership {
        // The answer has a blank behind the colon, and no newline at its end.
        Some(membership) => write!(out, "membership: \n{membership}"),
        None => Ok(()),
    }
}

fn connection(view: &ConnectionView, brief: bool, out: &mut impl Write) -> fmt::Result {
    let ConnectionView { address, interest_ops, queued, received, sent, .. } = view;
    write!(
        out,
        " {}[{interest_ops:x}](queued={queued},recved={received},sent={sent}",
        JavaAddress(*address)
    )?;
    if let Some(session) =
        view.session.as_ref().filter(|session| !brief && session.id != SessionId::NONE)
    {
        let ConnectionSession { id, last_operation, established_ms, timeout_ms, .. } = session;
        write!(out, ",sid={id},lop={last_operation},est={established_ms},to={timeout_ms}")?;
        if session.last_cxid >= 0 {
            write!(out, ",lcxid={:#x}", session.last_cxid)?;
        }
        write!(out, ",lzxid={:#x},lresp={}", session.last_zxid, session.last_response_ms)?;
        let (last, min) = (session.last_latency_ms, session.min_latency_ms);
        write!(
            out,
            ",llat={last},minlat={min},avglat={},maxlat={}",
            session.average_latency_ms, session.max_latency_ms
        )?;
    }
    out.write_str(")\n")
}

fn statistics(view: &ServerView<'_>, with_clients: bool, out: &mut impl Write) -> fmt::Result {
    let statistics = &view.statistics;
    writeln!(out, "Zookeeper version: {}", view.version)?;
    if view.mode == Mode::ReadOnly {
        writeln!(out, "READ-ONLY mode; serving only read-only clients")?;
    }
    if with_clients {
        writeln!(out, "Clients:")?;
        view.connections
            .iter()
            .try_for_each(|connection| self::connection(connection, true, out))?;
        writeln!(out)?;
    }
    let (min, average, max) = (
        statistics.latency_min_ms,
        JavaDouble(statistics.latency_average_ms),
        statistics.latency_max_ms,
    );
    writeln!(out, "Latency min/avg/max: {min}/{average}/{max}")?;
    writeln!(out, "Received: {}", statistics.packets_received)?;
    writeln!(out, "Sent: {}", statistics.packets_sent)?;
    writeln!(out, "Connections: {}", statistics.connections)?;
    writeln!(out, "Outstanding: {}", statistics.outstanding)?;
    writeln!(out, "Zxid: {}", statistics.zxid)?;
    writeln!(out, "Mode: {}", view.mode.as_str())?;
    writeln!(out, "Node count: {}", statistics.nodes)?;
    if view.mode == Mode::Leader {
        let [last, min, max] = statistics.proposal_sizes;
        writeln!(out, "Proposal sizes last/min/max: {last}/{min}/{max}")?;
    }
    Ok(())
}

fn dump(view: &ServerView<'_>, out: &mut impl Write) -> fmt::Result {
    let utc;
    let zone = match view.zone {
        Some(zone) => zone,
        None => {
            utc = Zone::utc();
            &utc
        }
    };
    writeln!(out, "SessionTracker dump:")?;
    match &view.sessions {
        SessionsView::Tracked { local, global } => {
            if let Some(local) = local {
                out.write_str("Local ")?;
                session_sets(local, zone, out)?;
                out.write_str("Global ")?;
            }
            session_sets(global, zone, out)?;
        }
        SessionsView::Learner { local, global } => {
            if let Some(local) = local {
                out.write_str("Local ")?;
                session_sets(local, zone, out)?;
            }
            writeln!(out, "Global Sessions({}):", global.len())?;
            let mut sorted = global.clone();
            sorted.sort_unstable();
            sorted
                .iter()
                .try_for_each(|(session, timeout_ms)| writeln!(out, "{session}\t{timeout_ms}ms"))?;
        }
    }
    writeln!(out, "ephemeral nodes dump:")?;
    writeln!(out, "Sessions with Ephemerals ({}):", view.ephemeral_sessions)?;
    if let Some(ephemerals) = view.ephemerals {
        ephemerals.walk(&mut |entry| match entry {
            Entry::Session(session) => writeln!(out, "{session}:"),
            Entry::Path(path) => writeln!(out, "\t{}", EscapedField(path)),
        })?;
    }
    writeln!(out, "Connections dump:")?;
    let connections: usize =
        view.connection_buckets.iter().map(|bucket| bucket.connections.len()).sum();
    writeln!(out, "Connections Sets ({})/({connections}):", view.connection_buckets.len())?;
    let mut buckets: Vec<&ConnectionBucket> = view.connection_buckets.iter().collect();
    buckets.sort_by_key(|bucket| bucket.expires_ms);
    buckets.iter().try_for_each(|bucket| {
        bucket_head(bucket.connections.len(), bucket.expires_ms, zone, out)?;
        bucket.connections.iter().try_for_each(|(address, session)| {
            writeln!(out, "\tip: {} sessionId: {session}", JavaAddress(*address))
        })
    })
}

fn session_sets(buckets: &[SessionBucket], zone: &Zone, out: &mut impl Write) -> fmt::Result {
    let sessions: usize = buckets.iter().map(|bucket| bucket.sessions.len()).sum();
    writeln!(out, "Session Sets ({})/({sessions}):", buckets.len())?;
    let mut sorted: Vec<&SessionBucket> = buckets.iter().collect();
    sorted.sort_by_key(|bucket| bucket.expires_ms);
    sorted.iter().try_for_each(|bucket| {
        bucket_head(bucket.sessions.len(), bucket.expires_ms, zone, out)?;
        bucket.sessions.iter().try_for_each(|session| writeln!(out, "\t{session}"))
    })
}

fn bucket_head(members: usize, expires_ms: i64, zone: &Zone, out: &mut impl Write) -> fmt::Result {
    writeln!(out, "{members} expire at {}:", JavaDate { epoch_ms: expires_ms, zone })
}

fn watches(listing: Option<&dyn Listing>, by_path: bool, out: &mut impl Write) -> fmt::Result {
    if let Some(listing) = listing {
        listing.walk(&mut |entry| match (entry, by_path) {
            (Entry::Path(path), true) => writeln!(out, "{}", EscapedField(path)),
            (Entry::Session(session), true) => writeln!(out, "\t{session}"),
            (Entry::Session(session), false) => writeln!(out, "{session}"),
            (Entry::Path(path), false) => writeln!(out, "\t{}", EscapedField(path)),
        })?;
    }
    writeln!(out)
}

fn monitor(view: &ServerView<'_>, out: &mut impl Write) -> fmt::Result {
    let mut line = |key: &str, value: Value<'_>| writeln!(out, "zk_{}\t{value}", EscapedField(key));
    line("version", Value::Text(view.version))?;
    line("server_state", Value::Text(view.mode.as_str()))?;
    let Some(metrics) = view.metrics else { return Ok(()) };
    if let Some(peer_state) = metrics.peer_state {
        line("peer_state", Value::Text(peer_state))?;
    }
    if let Some(id) = metrics.observer_master_id {
        line("observer_master_id", Value::Integer(id))?;
    }
    if metrics.families.is_some_and(<[_]>::is_empty) {
        return Ok(());
    }
    // Beside the Prometheus provider Java prints only that provider's keys. Collectors need the
    // plain ones, so both are printed.
    report(metrics.reading, metrics.gauges, &mut line)?;
    report_provider_keys(metrics.families.unwrap_or_default(), &mut line)?;
    let Some(health) = &view.health else { return Ok(()) };
    report_oxkeeper_keys(health, view.elections.as_ref(), |key, value| {
        line(key, Value::Integer(value))
    })
}

/// Collects text and passes it on in chunks, so that a long answer needs little memory here. The
/// receiver ends the answer with an error if it is too long.
pub struct ChunkWriter<F: FnMut(&[u8]) -> fmt::Result> {
    buffer: String,
    sink: F,
}

impl<F: FnMut(&[u8]) -> fmt::Result> ChunkWriter<F> {
    /// Least length of a chunk, which may be longer by one line.
    pub const CHUNK_BYTES: usize = 16 * 1024;

    /// `sink` receives the chunks.
    pub fn new(sink: F) -> Self {
        Self { buffer: String::new(), sink }
    }

    /// Passes on the last chunk.
    pub fn finish(mut self) -> fmt::Result {
        if self.buffer.is_empty() { Ok(()) } else { (self.sink)(self.buffer.as_bytes()) }
    }
}

impl<F: FnMut(&[u8]) -> fmt::Result> Write for ChunkWriter<F> {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        self.buffer.push_str(text);
        if self.buffer.len() < Self::CHUNK_BYTES {
            return Ok(());
        }
        let result = (self.sink)(self.buffer.as_bytes());
        self.buffer.clear();
        result
    }
}
