//! What a kuberaft process needs around it, and an application does not: [`metrics`], the listening side of [`tls`], and the
//! parsers of users' [`input`].

pub mod input;
pub mod metrics;
pub mod tls;
