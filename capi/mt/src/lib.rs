//! The exports of `libzookeeper_mt`: the functions of `oxkeeper-capi`, threads for each handle, and
//! the synchronous functions.

pub use oxkeeper_capi as capi;

mod calls;
mod queue;
mod resolver;
mod thread;
mod threads;
mod waker;

oxkeeper_capi::shell! {
    threaded: true,
    make: threads::new_engine
}
