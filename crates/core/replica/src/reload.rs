//! Hot reload: transfers sessions, connections and watches to a new server process, so that the
//! binary can be replaced without disconnecting clients.
//!
//! 1. The old process calls [`Front::quiesce`], stops reading, and waits for
//!    [`Front::is_quiesced`].
//! 2. [`export`] captures the sessions and connections in a [`State`], which [`State::encode`]
//!    turns into bytes.
//! 3. The new process recovers its tree up to [`State::applied`] and calls [`adopt`]. From there on
//!    it treats the clients as if they had stayed connected during an election.
//!
//! The caller transfers the sockets and handles the files. `docs/internals/reload.md` has the
//! invariants.

pub use crate::wire::handoff::{
    Busy, Connection, ExportedRead, FormatError, Paths, PauseLimit, Serving, State, TrackedSession,
    VERSION,
};

use crate::core::Core;
use crate::execution::apply::{Commit, Outcome, apply};
use crate::execution::hidden_events::{ExportedAcls, ImportedAcls};
use crate::execution::inbox::FrontShared;
use crate::front::Front;
use crate::wire::request::{ConnId, Now};
use oxkeeper_auth::Schemes;
use oxkeeper_proto::{SessionId, Zxid, path};
use oxkeeper_tree::Tree;
use oxkeeper_zab::Tail;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Captures the state of a quiesced server without changing it, so that it can continue if the
/// reload fails (`failed-reload-continues`).
///
/// The caller has applied all commits and drained each front at `now`. `attach` gets each
/// connection that can be exported, adds what only the caller knows, and returns whether to include
/// it. All other connections have to be closed.
///
/// # Errors
/// The server still has work in progress; [`Busy`] says which.
pub fn export(
    now: Now,
    tree: &Tree,
    core: &Core,
    fronts: &[&Front],
    attach: impl FnMut(ConnId, &mut Connection) -> bool,
) -> Result<State, Busy> {
    let (mut state, ids) = export_connections(now, tree, core, fronts, attach)?;
    export_watches(fronts, &ids, &mut state);
    Ok(state)
}

/// The first half of [`export`]: captures everything except the watches. It is quick, so the caller
/// learns each connection's deadline early. Also returns the id of each connection in the state.
///
/// # Errors
/// As [`export`].
pub fn export_connections(
    now: Now,
    tree: &Tree,
    core: &Core,
    fronts: &[&Front],
    mut attach: impl FnMut(ConnId, &mut Connection) -> bool,
) -> Result<(State, Vec<ConnId>), Busy> {
    let mut state = core.export(now, tree)?;
    for front in fronts {
        front.check_stopped(now, &state)?;
    }

    let mut ids = Vec::new();
    for front in fronts {
        for (id, mut connection) in front.export() {
            let is_exportable = connection.session == SessionId::NONE
                || core.export_connection(tree, &state, id, &mut connection);
            if is_exportable && attach(id, &mut connection) {
                state.connections.push(connection);
                ids.push(id);
            }
        }
    }

    let bans: BTreeMap<_, _> = fronts.iter().flat_map(|front| front.bans()).collect();
    state.bans = bans.into_iter().collect();
    Ok((state, ids))
}

/// The second half of [`export`]: adds the watches of the exported connections to `state`. This can
/// take long if there are many watches. `ids` is the list that [`export_connections`] returned.
pub fn export_watches(fronts: &[&Front], ids: &[ConnId], state: &mut State) {
    let mut acls = ExportedAcls::default();
    for (number, front) in (0..).zip(fronts) {
        let all = ids.iter().copied().zip(&mut state.connections);
        let own = all.filter(|(id, _)| id.front == number);
        front.export_watches(own, &mut state.paths, &mut acls);
    }
}

/// Installs a state in a new core and its new fronts, before the first output of the core is
/// executed. `tail` is what the recovery has left unapplied after [`State::applied`], or `None` if
/// the files do not hold that transaction.
///
/// Returns the new id of each connection of the state, or `None` for one that has to be closed.
///
/// # Panics
/// There are connections and no front.
pub fn adopt(
    now: Now,
    tree: &Tree,
    core: &mut Core,
    fronts: &mut [&mut Front],
    state: &State,
    tail: Option<Tail>,
) -> Vec<Option<ConnId>> {
    let service = core.import_state(now, tree, state, tail);
    for front in fronts.iter_mut() {
        front.import_state(now, service, &state.bans);
    }

    let mut acls = ImportedAcls::default();
    let adopt_one = |(index, connection): (usize, &Connection)| {
        let has_session = connection.session != SessionId::NONE;
        if has_session && !(service.is_some() && core.may_adopt(now, tree, connection)) {
            return None;
        }
        // The new process may have a different number of fronts, so distribute the connections
        // round-robin.
        let front = &mut fronts[index % fronts.len()];
        let id = front.adopt(now, tree, connection, &state.paths, &mut acls)?;
        if has_session {
            debug_assert_eq!(tree.last_zxid(), state.last.zxid, "resume-needs-same-tree");
            core.adopt(state, id, connection);
        }
        Some(id)
    };
    let ids = state.connections.iter().enumerate().map(adopt_one).collect();

    // A standalone server has turned protection off before it had these connections.
    core.retire_secret_passwords(tree);
    ids
}

/// Returns the content of `/zookeeper/config`.
pub fn config_node_text(tree: &Tree) -> String {
    let data = tree.get(path::CONFIG).and_then(|node| node.data());
    data.and_then(|data| str::from_utf8(data).ok()).unwrap_or_default().to_owned()
}

/// Fires the adopted watches on `/zookeeper/config`, which the server sets at startup without a
/// transaction.
pub fn fire_config_watches(tree: &mut Tree, fronts: &[Arc<FrontShared>], schemes: &Schemes) {
    let Some(stat) = tree.get(path::CONFIG).map(|node| node.stat()) else { return };
    let text = config_node_text(tree);
    let version = Zxid(stat.mzxid);
    let time_ms = stat.mtime;

    // Clears the znode first, because setting the same version again is otherwise ignored.
    tree.set_config_node("", version, time_ms);
    let outcome = Outcome::Config { version, text, time_ms };
    apply(tree, fronts, &mut [Commit { outcome, origin: None, close: None }], schemes, 0, &mut ());
}
