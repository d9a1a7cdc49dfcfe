//! The client protocol on a standalone server: responses beside ZooKeeper's, limits and overload.

mod batches;
mod flow_control;
mod harmful_requests;
mod long_acls;
mod multi_read_limits;
mod overload;
mod random_requests;
mod resource_exhaustion;
mod scripts;
mod size_limits;
