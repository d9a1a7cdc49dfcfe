//! The trait that executes the core's outputs. It is the boundary between the deterministic state
//! machines and real or simulated threads, sockets and files.

use crate::core::{Core, Output};
use crate::execution::apply::Commit;
use crate::execution::inbox::{Item, Service};
use bytes::Bytes;
use oxkeeper_proto::{KeyRecord, Zxid};
use oxkeeper_zab::{ConfigStep, DiskStep, PeerStep};

/// A process around a [`Core`]: a server or a simulated one. Each method executes one [`Output`].
/// None may wait for a disk or a socket: slow work goes into a queue, in the order of the calls.
pub trait Effects {
    /// The core that produces the outputs.
    fn core(&mut self) -> &mut Core;

    /// See [`Output::Append`].
    fn append(&mut self, zxid: Zxid, payload: Bytes);

    /// See [`Output::Disk`].
    fn disk_step(&mut self, step: DiskStep);

    /// See [`Output::Peer`].
    fn peer_step(&mut self, step: PeerStep);

    /// See [`Output::Config`].
    fn config_step(&mut self, step: ConfigStep);

    /// See [`Output::SaveSessionKey`].
    fn save_session_key(&mut self, record: KeyRecord);

    /// See [`Output::SaveConfirmation`].
    fn save_confirmation(&mut self);

    /// See [`Output::Apply`]. The implementation takes the commits out of the vector. The core
    /// reuses whatever allocation is left in it.
    fn apply(&mut self, commits: &mut Vec<Commit>);

    /// See [`Output::Front`].
    fn send_to_front(&mut self, front: u16, item: Item);

    /// See [`Output::Serve`].
    fn serve(&mut self, service: Service);

    /// See [`Output::CatchUp`].
    fn catch_up(&mut self);

    /// Executes all outputs. Call this before the next input of the core.
    fn execute_outputs(&mut self) {
        while let Some(output) = self.core().poll() {
            match output {
                Output::Append { zxid, payload } => self.append(zxid, payload),
                Output::Disk(step) => self.disk_step(step),
                Output::Peer(step) => self.peer_step(step),
                Output::Config(step) => self.config_step(step),
                Output::SaveSessionKey(record) => self.save_session_key(record),
                Output::SaveConfirmation => self.save_confirmation(),
                Output::Apply(mut commits) => {
                    self.apply(&mut commits);
                    self.core().reuse(commits);
                }
                Output::Front { front, item } => self.send_to_front(front, item),
                Output::Serve(service) => self.serve(service),
                Output::CatchUp => self.catch_up(),
            }
        }
    }
}
