//! Installing, starting, reloading and upgrading Oxkeeper, and migrating to it.

mod containers;
mod kubernetes;
mod migration_guide;
mod old_versions;
mod packages;
mod process;
mod reload;
mod rollback_check;
mod rolling_migration;
mod upgrade;
