//! What clients may ask of a kuberaft node ([`service`]), and its translation to HTTP and etcd's API ([`api`]).

pub mod api;
pub mod credentials;
pub mod etcd;
mod ledger;
pub mod logging;
mod request_error;
pub mod service;
mod settings;
pub mod source;
mod traffic;
