//! HTTP/2 connections that the clients of one thread share.
//!
//! A general HTTP/2 client takes as much CPU for a request as the server that it is to measure. This one sends header
//! blocks that were encoded once, takes no locks, and writes the requests of all its clients with one system call.

mod headers;
mod session;
#[cfg(test)]
mod tests;

use std::cell::RefCell;
use std::future::poll_fn;
use std::io;
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use kuberaft_client::client::Endpoint;
use kuberaft_client::tls::{Connector, Wire, refusal};
use tokio::io::{AsyncReadExt, AsyncWrite};
use tokio::sync::{Mutex, OwnedSemaphorePermit, Semaphore};
use tokio::task::spawn_local;

use self::headers::StatusReader;
use self::session::Http2Session;
use crate::{CallError, dial};

/// Room for one read from the socket.
const READ_BYTES: usize = 32 << 10;
/// The most that a caller may leave in [`Http2Stream::body`], and the most that may wait for the socket.
const BUFFERED_BYTES_MAX: usize = 64 << 20;

/// What the requests of a connection are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Dialect {
    Http,
    Grpc,
}

/// A connection to one endpoint. The next request dials again if it has ended.
pub(super) struct Http2Link {
    endpoint: Endpoint,
    tls: Option<Connector>,
    /// The header field, encoded; empty without credentials.
    authorization: Vec<u8>,
    dialect: Dialect,
    connection: Mutex<Rc<Multiplexer>>,
}

/// What the streams of a connection share with the task that has its socket.
struct Multiplexer {
    session: RefCell<Http2Session>,
    socket_task: RefCell<Option<Waker>>,
    free_streams: Arc<Semaphore>,
}

/// A request and its answer. Dropping it cancels the request.
pub(super) struct Http2Stream {
    /// What has come of the answer's body. The caller removes what it has read.
    pub(super) body: BytesMut,
    id: u32,
    connection: Rc<Multiplexer>,
    _permit: OwnedSemaphorePermit,
}

impl Http2Link {
    /// Opens `count` connections, spread over the endpoints in turn.
    ///
    /// # Errors
    /// The first endpoint that cannot be reached, or that does not understand this client.
    pub(super) async fn connect(
        endpoints: &[Endpoint],
        (tls, authorization): (Option<&Connector>, Option<&str>),
        dialect: Dialect,
        count: usize,
        timeout: Duration,
    ) -> Result<Rc<[Self]>, String> {
        let (mut links, tls) = (Vec::new(), tls.map(Connector::with_http2));
        for endpoint in endpoints.iter().cycle().take(count) {
            let dialled =
                tokio::time::timeout(timeout, Multiplexer::dial(endpoint, tls.as_ref(), dialect)).await;
            let dialled = dialled.unwrap_or_else(|elapsed| Err(elapsed.into()));
            let connection =
                dialled.map_err(|error| format!("cannot connect to {endpoint}: {error}"))?.into();
            let authorization = authorization.map_or_default(headers::authorization);
            links.push(Self {
                endpoint: endpoint.clone(),
                tls: tls.clone(),
                authorization,
                dialect,
                connection,
            });
        }
        Ok(links.into())
    }

    /// The header block of a request. In [`Dialect::Http`] it ends with the path.
    pub(super) fn head(&self, method: &str, path: &str) -> Vec<u8> {
        [headers::request(self.dialect, &self.endpoint, method, path), self.authorization.clone()].concat()
    }

    /// Begins a request as soon as the server allows one more.
    pub(super) async fn open(&self, head: &[u8], has_body: bool) -> Result<Http2Stream, CallError> {
        let mut current = self.connection.lock().await;
        if !current.session.borrow().is_open() {
            let dialled = Box::pin(Multiplexer::dial(&self.endpoint, self.tls.as_ref(), self.dialect)).await;
            *current = dialled.map_err(|error| CallError::new(CallError::CONNECT).because(&error))?;
        }
        let connection = Rc::clone(&current);
        drop(current);
        let lost = || CallError::new(CallError::CONNECTION_LOST);
        let permit = Arc::clone(&connection.free_streams).acquire_owned().await.map_err(|_| lost())?;
        let id = connection.change(|session| session.open(head, has_body)).ok_or_else(lost)?;
        Ok(Http2Stream { body: BytesMut::new(), id, connection, _permit: permit })
    }
}

impl Multiplexer {
    /// Connects, and waits for the server's settings: a server that refuses this client's certificate says so instead.
    async fn dial(endpoint: &Endpoint, tls: Option<&Connector>, dialect: Dialect) -> io::Result<Rc<Self>> {
        let (mut wire, mut input) = (dial(endpoint, tls).await?, BytesMut::new());
        let mut session = Http2Session::new(StatusReader::new(dialect));
        let greeted = poll_fn(|cx| match exchange(&mut session, &mut wire, &mut input, cx) {
            Poll::Ready(Err(error)) => Poll::Ready(Err(error)),
            _ => session.streams_max.map_or(Poll::Pending, |streams| Poll::Ready(Ok(streams))),
        });
        let streams_max = greeted.await.map_err(|error| match refusal(&error) {
            Some(refusal) => refusal,
            None if endpoint.is_tls => error,
            None => io::Error::other(format!("{error}; if it uses TLS, use https://")),
        })?;
        let free_streams = Arc::new(Semaphore::new((streams_max as usize).min(Semaphore::MAX_PERMITS)));
        let connection = Rc::new(Self { session: session.into(), socket_task: None.into(), free_streams });
        let shared = Rc::clone(&connection);
        spawn_local(poll_fn(move |cx| {
            let mut session = shared.session.borrow_mut();
            shared.socket_task.replace(Some(cx.waker().clone()));
            let Err(error) = ready!(exchange(&mut session, &mut wire, &mut input, cx));
            session.close(0, &error);
            Poll::Ready(())
        }));
        Ok(connection)
    }

    /// The socket's task runs after all clients that are awake now, so it writes their frames together.
    fn change<T>(&self, change: impl FnOnce(&mut Http2Session) -> T) -> T {
        let mut session = self.session.borrow_mut();
        let result = change(&mut session);
        if !session.out.is_empty()
            && let Some(task) = self.socket_task.take()
        {
            task.wake();
        }
        result
    }
}

/// Writes and reads until the socket must be waited for, or fails.
fn exchange(
    session: &mut Http2Session,
    wire: &mut Wire,
    input: &mut BytesMut,
    cx: &mut Context<'_>,
) -> Poll<io::Result<std::convert::Infallible>> {
    loop {
        let written = write(&mut session.out, Pin::new(wire), cx);
        if written.is_pending() && session.out.len() > BUFFERED_BYTES_MAX {
            return Poll::Pending;
        }
        input.reserve(READ_BYTES);
        // A server that ends the connection may have sent the reason, so the read's error comes before the write's.
        match pin!(wire.read_buf(input)).poll(cx)? {
            Poll::Ready(0) => return Poll::Ready(Err(io::ErrorKind::UnexpectedEof.into())),
            Poll::Ready(_) => {
                session.receive(input).map_err(|why| io::Error::other(format!("no HTTP/2: {why}")))?;
            }
            Poll::Pending => {
                ready!(written)?;
                return Poll::Pending;
            }
        }
    }
}

fn write(out: &mut BytesMut, mut wire: Pin<&mut Wire>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
    while !out.is_empty() {
        match ready!(wire.as_mut().poll_write(cx, out))? {
            0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
            bytes => out.advance(bytes),
        }
    }
    wire.poll_flush(cx)
}

impl Http2Stream {
    /// Sends a part of the request's body. The part must not be empty.
    pub(super) fn send(&self, part: Bytes, is_last: bool) {
        self.connection.change(|session| session.send(self.id, part, is_last));
    }

    /// Waits until [`Http2Stream::body`] has grown. False at the end of the answer.
    ///
    /// # Errors
    /// The answer has ended with an error status, or the connection has ended.
    pub(super) async fn receive(&mut self) -> Result<bool, CallError> {
        if self.body.len() > BUFFERED_BYTES_MAX {
            return Err(CallError::new("answer_too_large"));
        }
        let part = poll_fn(|cx| self.connection.change(|session| session.poll_part(self.id, cx))).await?;
        Ok(part.map(|part| self.body.unsplit(part)).is_some())
    }
}

impl Drop for Http2Stream {
    fn drop(&mut self) {
        self.connection.change(|session| session.release(self.id));
    }
}
