//! Connects the disk steps of a role change with the server's core, tree and other threads.

use super::TransactionWriter;
use crate::disk::{integrity, rejoin, repair, session_key};
use crate::dispatch::log_work::Pause;
use log::{error, warn};
use oxkeeper_ledger::writer::QueueWriter;
use oxkeeper_ledger::{Ledger, Received};
use oxkeeper_monitor::health::ReplacedData;
use oxkeeper_proto::{KeyRecord, Zxid};
use oxkeeper_replica::core::Input;
use oxkeeper_server_runtime::system::locks::unpoisoned;
use oxkeeper_tree::Tree;
use oxkeeper_zab::{ConfigStep, DiskStep};
use std::io;

impl QueueWriter for TransactionWriter {
    fn handle(&mut self, input: Input) {
        self.dispatcher.handle(self.dispatcher.services.now(), [input]);
    }

    fn store_config(&mut self, step: &ConfigStep) {
        let Some(files) = &mut self.dynamic_files else { return };
        let stored = match step {
            ConfigStep::Propose(config) => files.propose(config),
            ConfigStep::Activate(config) => files.activate(config),
        };
        if let Err(error) = stored {
            error!(
                "Cannot save the dynamic configuration next to zoo.cfg: {error}. After a restart, \
                 this server will start with the previous configuration"
            );
        }
    }

    fn save_session_key(&mut self, record: &KeyRecord) -> bool {
        session_key::save(&self.dispatcher.services, record)
    }

    fn request_pause(&mut self, pause: Box<Pause>) {
        self.pause = Some(pause);
    }

    fn complete_barrier(&mut self, number: u64) {
        rejoin::complete_barrier(&self.dispatcher, self.dispatcher.services.now(), number);
    }

    fn repair_files(&mut self) {
        if self.state.ledger.is_staging() {
            return;
        }
        let Some(corruption) = integrity::find_corruption(&self.dispatcher) else { return };
        integrity::report(&self.dispatcher, &corruption);
        let log = Some(self.state.ledger.log());
        if let Err(error) = repair::run(&self.dispatcher, &self.snapshots, log) {
            warn!("Cannot repair the data files before joining the quorum: {error}");
        }
    }

    fn check_directories(&mut self, checks_permissions: bool) -> io::Result<()> {
        let services = &self.dispatcher.services;
        services.data.check_present()?;
        if checks_permissions {
            unpoisoned(services.store.lock()).check_permissions()?;
        }
        Ok(())
    }

    fn take_received_snapshot(&mut self) -> Option<Received> {
        unpoisoned(self.dispatcher.links.as_ref()?.received_snapshot.lock()).take()
    }

    fn disputed_zxid(&self) -> Option<Zxid> {
        self.dispatcher.core().peer().disputed_zxid()
    }

    fn cancel_snapshot(&mut self) {
        self.snapshots.cancel();
    }

    fn ledger_and_release(&mut self) -> (&mut Ledger, impl FnMut()) {
        (&mut self.state.ledger, || rejoin::release_tree(&self.dispatcher))
    }

    fn replace_tree(&mut self, _: DiskStep, mut tree: Box<Tree>) {
        self.dispatcher.prepare_tree(&mut tree);
        let old = std::mem::replace(&mut *self.dispatcher.tree_for_writing(), *tree);
        // Freeing a large tree takes long, so it happens after the lock has been released.
        drop(old);
    }

    fn adopt_history(&mut self, through: Zxid, set_aside: Vec<String>, mismatch: Option<Zxid>) {
        self.dispatcher.tree_for_writing().expect_digest_at(through, None);
        if let Some(mismatch) = mismatch {
            let services = &self.dispatcher.services;
            let replaced_ms = services.now().mono_ms;
            services.health.replacements.record(ReplacedData { replaced_ms, mismatch, set_aside });
        }
    }

    fn drop_leader(&mut self, reason: String) {
        error!("Sync with the leader aborted, local data unchanged: {reason}");
        if let Some(link) = self.dispatcher.links.as_ref().and_then(|links| links.drop_leader()) {
            self.handle(Input::LinkDown { link });
        }
    }
}
