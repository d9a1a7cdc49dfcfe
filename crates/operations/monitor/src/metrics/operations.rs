//! Maps each opcode to its `op_count_*` counter.

use super::table::Counter;
use oxkeeper_proto::{ControlKind, InternalKind, OpCode, OpKind, ReadKind, WriteKind};

/// Returns the counter of an operation. Authentication requests have none, as in ZooKeeper.
#[inline]
pub(super) fn counter_of(op: OpCode) -> Option<Counter> {
    Some(match op.kind()? {
        OpKind::Read(kind) => match kind {
            ReadKind::Exists => Counter::OpCountExists,
            ReadKind::GetData | ReadKind::KeeperFlags => Counter::OpCountGetData,
            ReadKind::GetAcl => Counter::OpCountGetAcl,
            ReadKind::GetChildren | ReadKind::GetChildren2 | ReadKind::FilteredList => {
                Counter::OpCountGetChildren
            }
            ReadKind::Ping => Counter::OpCountPing,
            ReadKind::CheckWatches => Counter::OpCountCheckWatches,
            ReadKind::RemoveWatches => Counter::OpCountRemoveWatches,
            ReadKind::MultiRead | ReadKind::KeeperMultiRead => Counter::OpCountMultiRead,
            ReadKind::SetWatches | ReadKind::SetWatches2 => Counter::OpCountSetWatches,
            ReadKind::GetEphemerals => Counter::OpCountGetEphemerals,
            ReadKind::GetAllChildrenNumber => Counter::OpCountGetAllChildrenNumber,
            ReadKind::AddWatch => Counter::OpCountAddWatch,
            ReadKind::WhoAmI => Counter::OpCountWhoAmI,
        },
        OpKind::Write(kind) => match kind {
            WriteKind::Create
            | WriteKind::Create2
            | WriteKind::CreateContainer
            | WriteKind::CreateTtl
            | WriteKind::CreateIfNotExists => Counter::OpCountCreate,
            WriteKind::Delete | WriteKind::RemoveRecursive => Counter::OpCountDelete,
            WriteKind::SetData => Counter::OpCountSetData,
            WriteKind::SetAcl => Counter::OpCountSetAcl,
            WriteKind::Multi | WriteKind::KeeperMulti => Counter::OpCountMulti,
            WriteKind::CheckNotExists => Counter::OpCountCheck,
            WriteKind::Reconfig => Counter::OpCountReconfig,
        },
        OpKind::Control(kind) => match kind {
            ControlKind::Sync => Counter::OpCountSync,
            ControlKind::CloseSession => Counter::OpCountCloseSession,
            ControlKind::Auth | ControlKind::Sasl => return None,
        },
        OpKind::Internal(kind) => match kind {
            InternalKind::Check => Counter::OpCountCheck,
            InternalKind::DeleteContainer => Counter::OpCountDelete,
            InternalKind::CreateSession => Counter::OpCountCreateSession,
            InternalKind::Notification | InternalKind::Error => return None,
        },
    })
}
