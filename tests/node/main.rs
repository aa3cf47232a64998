//! Whole nodes inside this process: configuration, start, health and peer connections.

mod config;
mod embedded;
mod health;
mod node_parts;
mod peer_tcp;
mod start;
