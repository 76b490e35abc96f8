//! The earlier paths of [`crate::client`], for programs that were written against them.
#![allow(deprecated)]

use std::ops::{Deref, DerefMut};

use tokio::io::{AsyncRead, AsyncWrite};

pub use crate::client::{
    Answered, ClientError, ClientRequest, PutResult as Written, delete_request, get_request,
    get_text_request, named, parse_put, put_request, set_text_request, status_request,
};
use crate::client::{Consistency, GetResult};
use crate::kv::KeyValue;
use crate::tls::Connector;
use crate::types::Revision;

/// A [`client::Client`](crate::client::Client) whose `get` returns a [`Found`]. All other methods are that type's.
#[deprecated(note = "use `kuberaft::client::Client`")]
#[derive(Debug)]
pub struct Client(crate::client::Client);

/// What a read found.
#[deprecated(note = "use `kuberaft::client::GetResult`")]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Found {
    /// The key's content.
    pub content: KeyValue,
    /// The store's revision when it was read.
    pub revision: Revision,
}

#[allow(clippy::missing_errors_doc, reason = "each method links to the one that it calls")]
impl Client {
    /// See [`client::Client::connect`](crate::client::Client::connect).
    pub async fn connect(endpoint: &str) -> Result<Self, ClientError> {
        crate::client::Client::connect(endpoint).await.map(Self)
    }

    /// See [`client::Client::connect_with`](crate::client::Client::connect_with).
    pub async fn connect_with(endpoint: &str, tls: Option<&Connector>) -> Result<Self, ClientError> {
        crate::client::Client::connect_with(endpoint, tls).await.map(Self)
    }

    /// See [`client::Client::over`](crate::client::Client::over).
    pub async fn over<S>(stream: S, endpoint: &str) -> Result<Self, ClientError>
    where
        S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        crate::client::Client::over(stream, endpoint).await.map(Self)
    }

    /// See [`client::Client::get`](crate::client::Client::get).
    pub async fn get(&mut self, key: &[u8], consistency: Consistency) -> Result<Option<Found>, ClientError> {
        Ok(self.0.get(key, consistency).await?.map(Found::from))
    }
}

impl Deref for Client {
    type Target = crate::client::Client;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl DerefMut for Client {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.0
    }
}

impl From<Client> for crate::client::Client {
    fn from(client: Client) -> Self {
        client.0
    }
}

impl From<GetResult> for Found {
    fn from(GetResult { value, mod_revision, create_revision, version, revision }: GetResult) -> Self {
        Self { content: KeyValue { value, create_revision, mod_revision, version }, revision }
    }
}

/// Lets code that is being ported read `found.value`, as it does with a [`GetResult`].
impl Deref for Found {
    type Target = KeyValue;

    fn deref(&self) -> &KeyValue {
        &self.content
    }
}
