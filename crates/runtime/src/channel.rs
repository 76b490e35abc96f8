//! Opens gRPC channels, to peers and to a followed cluster.

use std::io;

use futures_util::TryFutureExt;
use futures_util::future::BoxFuture;
use hyper_util::rt::TokioIo;
use kuberaft_client::tls::Wire;
use tonic::transport::{Channel, Endpoint, Error};

/// Opens the socket below a channel. It is not a type parameter, because tonic's whole client is compiled anew for each type.
pub type Dial = Box<dyn FnMut() -> BoxFuture<'static, io::Result<Wire>> + Send>;

/// Connects, and calls `dial` again whenever the channel needs a new connection.
///
/// # Errors
/// The first connection fails.
pub async fn open(endpoint: Endpoint, mut dial: Dial) -> Result<Channel, Error> {
    endpoint.connect_with_connector(tower::service_fn(move |_| dial().map_ok(TokioIo::new))).await
}
