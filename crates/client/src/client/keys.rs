//! Many keys at once, from the client's side.

use bytes::Bytes;
use hyper::Method;

use super::admin::{json, json_request};
use super::cluster::{ClusterClient, RequestKind};
use super::connection::{
    ClientError, GetResult, encode, named, parse_get, parse_json, request, target, timeout_parameter,
};
use super::wire::{
    CompactReport, CompactRequest, Consistency, DeletedReport, KeyPage, TxnReport, TxnRequest,
};
use crate::link::Link;
use crate::types::{IdempotencyKey, Revision};

/// Which keys a listing shows, and what of them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Listing {
    /// Keys that begin so; empty: all.
    pub prefix: Bytes,
    /// Most keys of a page; `None`: the server's choice.
    pub limit: Option<u64>,
    /// At this revision; `None`: now.
    pub revision: Option<Revision>,
    /// Without values.
    pub keys_only: bool,
    /// How fresh the first page is.
    pub consistency: Consistency,
}

impl Listing {
    fn target(&self, cursor: Option<&str>) -> String {
        let mut target = format!("/v1/kv?prefix={}", encode(&self.prefix));
        let mut add = |parameter: String| target.extend(["&", &parameter]);
        if let Some(limit) = self.limit {
            add(format!("limit={limit}"));
        }
        match (cursor, self.revision) {
            (Some(cursor), _) => add(format!("cursor={cursor}")),
            (None, Some(revision)) => add(format!("revision={revision}")),
            (None, None) => {}
        }
        if self.keys_only {
            add("keys_only=true".to_owned());
        }
        if self.consistency == Consistency::Stale {
            add("consistency=stale".to_owned());
        }
        target
    }
}

/// An async function is compiled by the crate that awaits it, which may not be optimized. This one is compiled here.
#[inline(never)]
fn parse_page(response: &hyper::Response<Bytes>) -> Result<KeyPage, ClientError> {
    parse_json(response)
}

impl ClusterClient {
    /// Reads a key as it was at `revision`; `None` if it did not exist then.
    ///
    /// # Errors
    /// As [`ClusterClient::list`].
    pub async fn get_at(&mut self, key: &[u8], revision: Revision) -> Result<Option<GetResult>, ClientError> {
        let get = |timeout| {
            let parameters =
                [("revision", &*revision.to_string()), ("timeout", &timeout_parameter(Some(timeout)))];
            request(Method::GET, target(key, &parameters), Bytes::new())
        };
        parse_get(self.run(RequestKind::Read, &get).await)
    }

    /// A page of keys in their order; the first, or the one that `cursor` of the page before it names.
    ///
    /// # Errors
    /// The last one before the deadline; the problem `compacted` if the history of that revision is gone.
    pub async fn list(&mut self, listing: &Listing, cursor: Option<&str>) -> Result<KeyPage, ClientError> {
        self.link.list(listing, cursor).await
    }

    /// Deletes all keys that begin with `prefix`, once, as [`ClusterClient::put_once`] sets one.
    ///
    /// # Errors
    /// As [`ClusterClient::put_once`].
    pub async fn delete_prefix_once(
        &mut self,
        prefix: &[u8],
        name: &IdempotencyKey,
    ) -> Result<DeletedReport, ClientError> {
        let delete = |timeout| {
            let timeout = timeout_parameter(Some(timeout));
            let target = format!("/v1/kv?prefix={}&timeout={timeout}", encode(prefix));
            named(request(Method::DELETE, target, Bytes::new())?, name)
        };
        parse_json(&self.run(RequestKind::Idempotent, &delete).await?)
    }

    /// Carries out a transaction, once, as [`ClusterClient::put_once`] sets a key.
    ///
    /// # Errors
    /// As [`ClusterClient::put_once`].
    pub async fn txn_once(
        &mut self,
        txn: &TxnRequest,
        name: &IdempotencyKey,
    ) -> Result<TxnReport, ClientError> {
        self.link.txn(txn, name).await
    }

    /// Drops the history before a revision, which must have been reached.
    ///
    /// # Errors
    /// As [`ClusterClient::put`]; the problem `compacted` if that was done already.
    pub async fn compact(&mut self, revision: Revision) -> Result<CompactReport, ClientError> {
        let body = json(&CompactRequest { revision });
        let post = |timeout| {
            let target = format!("/v1/compact?timeout={}", timeout_parameter(Some(timeout)));
            json_request(Method::POST, target, body.clone())
        };
        parse_json(&self.run(RequestKind::Write, &post).await?)
    }
}

impl Link {
    pub(crate) async fn list(&self, listing: &Listing, cursor: Option<&str>) -> Result<KeyPage, ClientError> {
        self.list_with(listing, cursor, "").await
    }

    /// `more` is further query parameters, each after an `&`.
    pub(crate) async fn list_with(
        &self,
        listing: &Listing,
        cursor: Option<&str>,
        more: &str,
    ) -> Result<KeyPage, ClientError> {
        let target = listing.target(cursor) + more;
        let get = |timeout| {
            request(
                Method::GET,
                format!("{target}&timeout={}", timeout_parameter(Some(timeout))),
                Bytes::new(),
            )
        };
        parse_page(&self.run(RequestKind::Read, &get).await?)
    }

    pub(crate) async fn txn(
        &self,
        txn: &TxnRequest,
        name: &IdempotencyKey,
    ) -> Result<TxnReport, ClientError> {
        let body = json(txn);
        let post = |timeout| {
            let target = format!("/v1/txn?timeout={}", timeout_parameter(Some(timeout)));
            named(json_request(Method::POST, target, body.clone())?, name)
        };
        parse_json(&self.run(RequestKind::Idempotent, &post).await?)
    }
}
