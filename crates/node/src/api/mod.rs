//! What clients speak to a node: a module for each protocol. All of them share the client port, which [`connection`] serves.

pub mod connection;
#[cfg(test)]
mod footprint_tests;
mod grpc;
pub mod http;
mod request;
