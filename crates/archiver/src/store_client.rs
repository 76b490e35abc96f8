//! An HTTP client for object stores whose uploads may be slow, as long as they do not stall.
//!
//! The read timeout of the HTTP library starts with the request, so it includes the time to send the body. Requests with a
//! body therefore get a client of their own. If one stalls, the library's `TCP_USER_TIMEOUT` ends it after 30 s on Linux.

use std::time::Duration;

use futures_util::future::BoxFuture;
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpRequest, HttpResponse, HttpService, ReqwestConnector,
};

/// A body up to this size takes no time worth counting.
const SMALL_BODY_BYTES: usize = 64 << 10;
/// The limit for one part of an upload. It ends a request that a store has received and never answers.
const PART_TIMEOUT: Duration = Duration::from_mins(30);

/// Makes the clients, from the options that the user gave.
#[derive(Debug)]
pub(crate) struct SlowUploads;

impl HttpConnector for SlowUploads {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let connector = ReqwestConnector::default();
        let large = connector.connect(&options.clone().with_read_timeout(PART_TIMEOUT))?;
        Ok(HttpClient::new(ClientsBySize { small: connector.connect(options)?, large }))
    }
}

#[derive(Debug)]
struct ClientsBySize {
    small: HttpClient,
    large: HttpClient,
}

impl HttpService for ClientsBySize {
    fn call<'own: 'future, 'future>(
        &'own self,
        request: HttpRequest,
    ) -> BoxFuture<'future, Result<HttpResponse, HttpError>>
    where
        Self: 'future,
    {
        let is_large = request.body().content_length() > SMALL_BODY_BYTES;
        Box::pin(if is_large { &self.large } else { &self.small }.execute(request))
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn the_read_timeout_ends_a_silent_small_request_and_not_a_slow_upload() {
        kuberaft_client::tls::use_ring();
        let (limit, body_bytes) = (Duration::from_millis(20), 1 << 20);
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/", listener.local_addr().unwrap());
        let options = ClientOptions::new().with_allow_http(true).with_read_timeout(limit);
        let client = SlowUploads.connect(&options).unwrap();
        let put = |bytes| client.execute(hyper::Request::put(&url).body(vec![b'x'; bytes].into()).unwrap());
        let slow_store = async {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut piece = vec![0; body_bytes / 8];
            for _ in 0..8 {
                tokio::time::sleep(limit).await;
                stream.read_exact(&mut piece).await.unwrap();
            }
            stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n").await.unwrap();
            stream
        };
        let (response, _stream) = tokio::join!(put(body_bytes), slow_store);
        assert_eq!(response.unwrap().status(), 200);
        assert_eq!(put(1).await.unwrap_err().kind(), object_store::client::HttpErrorKind::Timeout);
    }
}
