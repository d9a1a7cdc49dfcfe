//! The stages of a request. A read is answered by [`read`]. A write is checked by [`prepare`], and
//! after its commit applied by [`apply`], which puts the replies and events into an [`inbox`].

pub mod apply;
pub mod audit;
pub mod commits;
pub mod denial;
pub mod hidden_events;
pub mod inbox;
pub(crate) mod overlay;
pub mod prepare;
pub mod read;
pub(crate) mod rejections;
