//! Runs the store's [walk](oxkeeper_store::walk) within the budget of a search.
//!
//! Startup refuses a gap. Here it is normal: a member that got a snapshot from its leader has a
//! hole, and a running server purges, appends and truncates while its logs are read.

use crate::entry::{Gap, TxnPosition};
use crate::error::Error;
use crate::files::History;
use oxkeeper_proto::Zxid;
use oxkeeper_store::walk::{self, DataFile};
use std::cell::Cell;
use std::ops::ControlFlow;

/// What a walk over the logs finds next.
pub(crate) enum Step<'a> {
    /// A transaction and the payload of its log record.
    Record(TxnPosition, &'a [u8]),
    Gap(Gap),
}

/// Whether a walk continues.
pub(crate) type Flow = Result<ControlFlow<()>, Error>;

impl History<'_> {
    /// Passes everything after a zxid to `visit`, until that breaks.
    pub(crate) fn walk(
        &self,
        after: Zxid,
        mut visit: impl FnMut(Step<'_>) -> Flow,
    ) -> Result<(), Error> {
        let failure = Cell::new(None);
        let fail = |error| failure.set(Some(error));
        let last_change =
            |file: &DataFile| Some(self.coverage_of(file).map_err(fail).ok()??.last_change);

        let mut handle = |step: walk::Step<'_>| {
            match step {
                walk::Step::Log(_) => self.charge_file_open()?,
                walk::Step::Skipped(record) => self.charge_bytes(record.payload.len())?,
                walk::Step::Record(at, record) => {
                    self.charge_bytes(record.payload.len())?;
                    return visit(Step::Record(at, record.payload));
                }
                walk::Step::Gap(gap) => return visit(Step::Gap(gap)),
                walk::Step::Fault(_) | walk::Step::Note(_) | walk::Step::End(_) => {}
            }
            Ok(ControlFlow::Continue(()))
        };
        self.files.walk(after, &last_change, &mut |step| {
            handle(step).map_err(fail).unwrap_or(ControlFlow::Break(()))
        })?;
        failure.take().map_or(Ok(()), Err)
    }

    /// Returns the highest zxid in the files.
    ///
    /// # Errors
    /// A log cannot be read, or the budget is spent.
    pub fn last_zxid(&self) -> Result<Zxid, Error> {
        let mut last = self.files.max_file_zxid();
        self.walk(last, |step| {
            if let Step::Record(at, _) = step {
                last = last.max(at.zxid);
            }
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(last)
    }
}
