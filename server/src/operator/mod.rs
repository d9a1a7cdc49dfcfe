//! The threads that answer operators. They gather [`views`] of the running server, which
//! `oxkeeper-monitor` renders.

pub mod admin;
mod certificates;
pub mod four_letter;
pub mod health;
mod https;
pub mod limits;
mod loopback;
pub mod membership;
pub mod metrics_server;
pub mod on_call;
pub mod ports;
mod slices;
mod views;
