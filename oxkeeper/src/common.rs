//! What several tools share: output, dates, addresses, credentials, signals and the location of files.

pub(crate) mod calendar;
pub(crate) mod locate;
pub(crate) mod output;
pub(crate) mod point_in_time;
pub(crate) mod security;
pub(crate) mod session;
pub(crate) mod signals;
pub(crate) mod url;
