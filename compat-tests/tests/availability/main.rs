//! What clients see while servers crash, pause or lose the network.

mod chaos;
mod failover;
mod failure_detection;
mod fault_matrix;
mod healthy_leader;
mod leader_kills;
mod locks;
mod session_failover;
