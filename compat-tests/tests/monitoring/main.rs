//! The AdminServer, four-letter commands, metrics, health checks and the console.

mod admin_server;
mod alerts;
mod collectors;
mod console;
mod dashboard;
mod four_letter_commands;
mod health;
mod metrics;
mod reactors;
