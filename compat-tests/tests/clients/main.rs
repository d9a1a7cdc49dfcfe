//! Client libraries, Oxkeeper's included, and the applications that use them.

mod c_api;
mod c_bindings;
mod c_generated;
mod c_lifecycle;
mod c_mock_server;
mod c_options;
mod c_server_kills;
mod clickhouse;
mod driver;
mod hbase;
mod kafka;
mod third_party;
