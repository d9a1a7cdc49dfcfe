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

/// Returns whether the response grows with the connections, the sessions or the watches.
pub fn has_long_response(command: Command) -> bool {
    let parts = command.view_parts();
    parts.connections || parts.sessions || parts.watches_by_path || parts.watches_by_session
}

/// Writes the response to an allowed command into a `String`, or into [`ChunkWriter`] if it may be
/// long. The caller has executed `srst`, `crst` and `stmk` already. [`Command::TelnetClose`] has no
/// response.
pub fn render(command: Command, view: &ServerView<'_>, out: &mut impl Write) -> fmt::Result {
    match command {
        // These work whether or not the server is serving.
        Command::Ruok => out.write_str("imok"),
        Command::Envi => environment(view, out),
        Command::Gtmk | Command::Stmk => write!(out, "{}", view.trace_mask),
        Command::TelnetClose => Ok(()),
        Command::Hlth => match &view.health {
            Some(health) => writeln!(out, "{}", health.to_json()),
            None => Ok(()),
        },

        // ZooKeeper ends these two responses without a newline.
        Command::Isro if !view.serving => out.write_str("null"),
        Command::Hash if !view.serving => out.write_str(NOT_SERVING),
        _ if !view.serving => writeln!(out, "{NOT_SERVING}"),

        Command::Busy => busy_paths(view, out),
        Command::Conf => configuration(view, out),
        Command::Cons => connections(view, false, out),
        Command::Crst => writeln!(out, "Connection stats reset."),
        Command::Dirs => writeln!(
            out,
            "datadir_size: {}\nlogdir_size: {}",
            view.data_dir_size_bytes, view.log_dir_size_bytes
        ),
        Command::Dump => dump(view, out),
        Command::Ftfl => keeper_features(view, out),
        Command::Hash => digests(view, out),
        // The server crate renders these responses, because only it knows the result of a
        // leadership transfer (`rqld`, `ydld`) and the rates of the clients (`clts`).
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
    }
}

fn environment(view: &ServerView<'_>, out: &mut impl Write) -> fmt::Result {
    writeln!(out, "Environment:")?;
    for (key, value) in &view.environment {
        writeln!(out, "{key}={value}")?;
    }
    Ok(())
}

fn busy_paths(view: &ServerView<'_>, out: &mut impl Write) -> fmt::Result {
    for PathRate { path, reads, writes } in &view.busy_paths {
        writeln!(out, "{reads:.1}\t{writes:.1}\t{}", EscapedField(path))?;
    }
    Ok(())
}

fn keeper_features(view: &ServerView<'_>, out: &mut impl Write) -> fmt::Result {
    for (name, is_offered) in view.keeper_features.list() {
        writeln!(out, "{name}\t{}", u8::from(is_offered))?;
    }
    Ok(())
}

fn digests(view: &ServerView<'_>, out: &mut impl Write) -> fmt::Result {
    for DigestView { zxid, digest } in &view.digests {
        writeln!(out, "{zxid:x}: {digest}")?;
    }
    Ok(())
}

fn configuration(view: &ServerView<'_>, out: &mut impl Write) -> fmt::Result {
    let config = &view.configuration;
    writeln!(out, "clientPort={}", config.client_port)?;
    writeln!(out, "secureClientPort={}", config.secure_client_port)?;
    writeln!(out, "dataDir={}", config.data_dir)?;
    writeln!(out, "dataDirSize={}", view.data_dir_size_bytes)?;
    writeln!(out, "dataLogDir={}", config.data_log_dir)?;
    writeln!(out, "dataLogSize={}", view.log_dir_size_bytes)?;
    writeln!(out, "tickTime={}", config.tick_time_ms)?;
    writeln!(out, "maxClientCnxns={}", config.max_client_connections)?;
    writeln!(out, "minSessionTimeout={}", config.min_session_timeout_ms)?;
    writeln!(out, "maxSessionTimeout={}", config.max_session_timeout_ms)?;
    writeln!(out, "clientPortListenBacklog={}", config.client_port_listen_backlog)?;
    writeln!(out, "serverId={}", config.server_id)?;

    let Some(quorum) = &config.quorum else { return Ok(()) };
    let ports = |ports: &[u16]| ports.iter().map(u16::to_string).collect::<Vec<_>>().join("|");
    writeln!(out, "initLimit={}", quorum.init_limit)?;
    writeln!(out, "syncLimit={}", quorum.sync_limit)?;
    writeln!(out, "electionAlg={}", quorum.election_algorithm)?;
    writeln!(out, "electionPort={}", ports(&quorum.election_ports))?;
    writeln!(out, "quorumPort={}", ports(&quorum.quorum_ports))?;
    writeln!(out, "peerType={}", u8::from(quorum.observer))?;

    match &quorum.membership {
        // ZooKeeper prints a space after the colon, and no final newline.
        Some(membership) => write!(out, "membership: \n{membership}"),
        None => Ok(()),
    }
}

/// Lists the connections. `brief` omits the details of their sessions, as `stat` does.
fn connections(view: &ServerView<'_>, brief: bool, out: &mut impl Write) -> fmt::Result {
    for view in &view.connections {
        connection(view, brief, out)?;
    }
    writeln!(out)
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
        write!(out, ",llat={},minlat={}", session.last_latency_ms, session.min_latency_ms)?;
        write!(out, ",avglat={},maxlat={}", session.average_latency_ms, session.max_latency_ms)?;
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
        connections(view, true, out)?;
    }

    let min = statistics.latency_min_ms;
    let average = JavaDouble(statistics.latency_average_ms);
    let max = statistics.latency_max_ms;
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

    dump_sessions(&view.sessions, zone, out)?;
    dump_ephemerals(view, out)?;
    dump_connections(&view.connection_buckets, zone, out)
}

fn dump_sessions(sessions: &SessionsView, zone: &Zone, out: &mut impl Write) -> fmt::Result {
    writeln!(out, "SessionTracker dump:")?;
    match sessions {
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
            for (session, timeout_ms) in sorted {
                writeln!(out, "{session}\t{timeout_ms}ms")?;
            }
        }
    }
    Ok(())
}

fn dump_ephemerals(view: &ServerView<'_>, out: &mut impl Write) -> fmt::Result {
    writeln!(out, "ephemeral nodes dump:")?;
    writeln!(out, "Sessions with Ephemerals ({}):", view.ephemeral_sessions)?;
    if let Some(ephemerals) = view.ephemerals {
        ephemerals.walk(&mut |entry| match entry {
            Entry::Session(session) => writeln!(out, "{session}:"),
            Entry::Path(path) => writeln!(out, "\t{}", EscapedField(path)),
        })?;
    }
    Ok(())
}

fn dump_connections(
    buckets: &[ConnectionBucket],
    zone: &Zone,
    out: &mut impl Write,
) -> fmt::Result {
    writeln!(out, "Connections dump:")?;
    let connections: usize = buckets.iter().map(|bucket| bucket.connections.len()).sum();
    writeln!(out, "Connections Sets ({})/({connections}):", buckets.len())?;

    let mut sorted: Vec<&ConnectionBucket> = buckets.iter().collect();
    sorted.sort_by_key(|bucket| bucket.expires_ms);
    for bucket in sorted {
        bucket_head(bucket.connections.len(), bucket.expires_ms, zone, out)?;
        for (address, session) in &bucket.connections {
            writeln!(out, "\tip: {} sessionId: {session}", JavaAddress(*address))?;
        }
    }
    Ok(())
}

fn session_sets(buckets: &[SessionBucket], zone: &Zone, out: &mut impl Write) -> fmt::Result {
    let sessions: usize = buckets.iter().map(|bucket| bucket.sessions.len()).sum();
    writeln!(out, "Session Sets ({})/({sessions}):", buckets.len())?;

    let mut sorted: Vec<&SessionBucket> = buckets.iter().collect();
    sorted.sort_by_key(|bucket| bucket.expires_ms);
    for bucket in sorted {
        bucket_head(bucket.sessions.len(), bucket.expires_ms, zone, out)?;
        for session in &bucket.sessions {
            writeln!(out, "\t{session}")?;
        }
    }
    Ok(())
}

fn bucket_head(members: usize, expires_ms: i64, zone: &Zone, out: &mut impl Write) -> fmt::Result {
    writeln!(out, "{members} expire at {}:", JavaDate { epoch_ms: expires_ms, zone })
}

fn watches(listing: Option<&dyn Listing>, by_path: bool, out: &mut impl Write) -> fmt::Result {
    if let Some(listing) = listing {
        listing.walk(&mut |entry| {
            let is_key = matches!(entry, Entry::Path(_)) == by_path;
            if !is_key {
                out.write_char('\t')?;
            }
            match entry {
                Entry::Path(path) => EscapedField(path).write_to(out)?,
                Entry::Session(session) => session.write_to(out)?,
            }
            out.write_char('\n')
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

    // An empty list means that the configured provider has no metrics.
    if metrics.families.is_some_and(<[_]>::is_empty) {
        return Ok(());
    }

    // With the Prometheus provider, ZooKeeper prints only that provider's keys. Collectors need the
    // default provider's keys, so both are printed.
    report(metrics.reading, metrics.gauges, &mut line)?;
    report_provider_keys(metrics.families.unwrap_or_default(), &mut line)?;

    let Some(health) = &view.health else { return Ok(()) };
    report_oxkeeper_keys(metrics.reading, health, view.elections.as_ref(), |key, value| {
        line(key, Value::Integer(value))
    })
}

/// Collects text and passes it to `sink` in chunks, so that a long response needs little memory.
/// The sink can abort a response that is too long by returning an error.
pub struct ChunkWriter<F: FnMut(&[u8]) -> fmt::Result> {
    buffer: String,
    sink: F,
}

impl<F: FnMut(&[u8]) -> fmt::Result> ChunkWriter<F> {
    /// Minimum length of a chunk, which may be longer by one line.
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
    #[inline]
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
