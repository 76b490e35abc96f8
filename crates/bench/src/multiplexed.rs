//! A client of kuberaft's HTTP API that shares an HTTP/2 connection with others.

use std::rc::Rc;

use bytes::Bytes;
use kuberaft_client::client::Consistency;

use crate::CallError;
use crate::http::{problem_code, read_query};
use crate::http2::Http2Link;
use crate::key::RequestTemplate;
use crate::tally::OperationKind;

/// A client: one of the shared connections, and the next one after a failure.
pub(super) struct Multiplexed {
    links: Rc<[Http2Link]>,
    at: usize,
    value: Bytes,
    consistency: Consistency,
    put: RequestTemplate,
    get: RequestTemplate,
}

impl Multiplexed {
    /// A client that begins with connection `at` (modulo their number).
    pub(super) fn new(links: Rc<[Http2Link]>, at: usize, (value, consistency): (Bytes, Consistency)) -> Self {
        let at = at % links.len();
        let put = RequestTemplate::new("", |target| links[at].head("PUT", target));
        let get = RequestTemplate::new(read_query(consistency), |target| links[at].head("GET", target));
        Self { links, at, value, consistency, put, get }
    }

    /// The next call goes over the next connection.
    pub(super) fn fail_over(&mut self) {
        *self = Self::new(Rc::clone(&self.links), self.at + 1, (self.value.clone(), self.consistency));
    }

    /// Writes or reads the key of this number.
    ///
    /// # Errors
    /// The problem's code, or what happened to the connection.
    pub(super) async fn call(&mut self, kind: OperationKind, number: u64) -> Result<(), CallError> {
        let done = self.exchange(kind, number).await;
        if done.as_ref().is_err_and(CallError::is_unavailable) {
            self.fail_over();
        }
        done
    }

    async fn exchange(&mut self, kind: OperationKind, number: u64) -> Result<(), CallError> {
        let (head, has_body) = match kind {
            OperationKind::Put => (&mut self.put, !self.value.is_empty()),
            OperationKind::Get => (&mut self.get, false),
        };
        let mut stream = self.links[self.at].open(head.with(number), has_body).await?;
        if has_body {
            stream.send(self.value.clone(), true);
        }
        loop {
            match stream.receive().await {
                Ok(true) => {}
                Ok(false) => return Ok(()),
                Err(error) => {
                    return Err(problem_code(&stream.body).map_or(error, |code| CallError::new(&code)));
                }
            }
        }
    }
}
