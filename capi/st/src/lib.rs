//! The exports of `libzookeeper_st`: the functions of `oxkeeper-capi`, driven by the application's
//! event loop.

pub use oxkeeper_capi as capi;

oxkeeper_capi::shell! {
    threaded: false,
    make: oxkeeper_capi::single_threaded::new_engine
}
