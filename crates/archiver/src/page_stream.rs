//! The applied log as one member streams it.

use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use tokio::time::timeout;

use crate::client::Endpoint;
use crate::connection::ClusterAccess;
use crate::error::StreamError;
use crate::replica::archive::PageHead;
use crate::types::LogIndex;

/// A member sends a page several times a second, if only an empty one.
pub(crate) const SILENCE: Duration = Duration::from_secs(3);

/// The pages that one member streams.
pub(crate) struct PageStream {
    body: Incoming,
    received: BytesMut,
}

impl PageStream {
    pub(crate) async fn open(
        access: &ClusterAccess,
        endpoint: &Endpoint,
        from: Option<LogIndex>,
    ) -> Result<Self, StreamError> {
        let opening = async { access.connect(endpoint).await?.archive(from.map(|from| from.0)).await };
        let response = timeout(access.timeout, opening).await.map_err(|_| StreamError::Timeout)??;
        Ok(Self { body: response.into_body(), received: BytesMut::new() })
    }

    pub(crate) async fn next(&mut self) -> Result<(PageHead, Bytes), StreamError> {
        loop {
            if let Some(head) = PageHead::parse(&self.received).map_err(StreamError::Invalid)? {
                return Ok((head, self.received.copy_to_bytes(head.size_bytes)));
            }
            let frame = timeout(SILENCE, self.body.frame()).await.map_err(|_| StreamError::Silent)?;
            let frame = frame.ok_or(StreamError::Ended)?.map_err(StreamError::Broken)?;
            self.received.extend_from_slice(&frame.into_data().unwrap_or_default());
        }
    }
}
