//! The earlier path of [`ClusterClient`], for programs that were written against it.
#![allow(deprecated)]

use std::ops::{Deref, DerefMut};
use std::time::Duration;

use super::client::Found;
pub use crate::client::MemberChange;
use crate::client::{ClientError, ClusterClient, Consistency};
use crate::tls::Connector;

/// A [`ClusterClient`] whose `get` returns a [`Found`]. All other methods are that type's.
#[deprecated(note = "use `kuberaft::client::ClusterClient`")]
#[derive(Debug)]
pub struct Cluster(ClusterClient);

#[allow(clippy::missing_errors_doc, reason = "each method links to the one that it calls")]
impl Cluster {
    /// See [`ClusterClient::new`].
    pub fn new<S: AsRef<str>>(
        endpoints: impl IntoIterator<Item = S>,
        timeout: Duration,
    ) -> Result<Self, ClientError> {
        ClusterClient::new(endpoints, timeout).map(Self)
    }

    /// See [`ClusterClient::with_tls`].
    #[must_use]
    pub fn with_tls(self, tls: Connector) -> Self {
        Self(self.0.with_tls(tls))
    }

    /// See [`ClusterClient::get`].
    pub async fn get(&mut self, key: &[u8], consistency: Consistency) -> Result<Option<Found>, ClientError> {
        Ok(self.0.get(key, consistency).await?.map(Found::from))
    }
}

impl Deref for Cluster {
    type Target = ClusterClient;

    fn deref(&self) -> &ClusterClient {
        &self.0
    }
}

impl DerefMut for Cluster {
    fn deref_mut(&mut self) -> &mut ClusterClient {
        &mut self.0
    }
}

impl From<Cluster> for ClusterClient {
    fn from(cluster: Cluster) -> Self {
        cluster.0
    }
}
