//! Finds clients that are gone without a FIN: TCP keep-alive on every connection, and pings on HTTP/2, which also pass
//! through TCP proxies.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use socket2::SockRef;
use tokio::net::TcpStream;
use tokio::time::{Sleep, sleep_until};

use super::activity::Activity;
use crate::api::http::ConnectionSettings;

/// TCP keep-alive probes within the timeout, so that one lost packet ends no connection.
const TCP_PROBES: u32 = 4;
/// Linux takes the times of TCP keep-alive in whole seconds, up to this.
const TCP_TIME_MAX: Duration = Duration::from_secs(32_767);

/// The keep-alive options of one socket.
pub(super) struct TcpKeepalive {
    /// Interval and timeout together; `None` if keep-alive is off.
    silence_max: Option<Duration>,
    is_limited: bool,
}

impl TcpKeepalive {
    /// Turns TCP keep-alive on, unless the settings turn it off.
    pub(super) fn start(tcp: &TcpStream, settings: &ConnectionSettings) -> Self {
        let silence_max = settings.keepalive().map(|(interval, timeout)| {
            let supported = |time: Duration| time.clamp(Duration::from_secs(1), TCP_TIME_MAX);
            let probes = u32::try_from(timeout.as_secs()).unwrap_or(u32::MAX).clamp(1, TCP_PROBES);
            let options = socket2::TcpKeepalive::new()
                .with_time(supported(interval))
                .with_interval(supported(timeout / probes))
                .with_retries(probes);
            if let Err(error) = SockRef::from(tcp).set_tcp_keepalive(&options) {
                tracing::warn!(%error, "cannot turn on TCP keep-alive");
            }
            supported(interval) + supported(timeout)
        });
        Self { silence_max, is_limited: false }
    }

    /// Applies the keep-alive times to data that is not acknowledged, too: TCP sends no probes while it retransmits, which
    /// it does for a quarter of an hour. The limit also ends a client that only pauses, so it is for streams that can resume.
    pub(super) fn limit_retransmissions(&mut self, tcp: &TcpStream, is_limited: bool) {
        if self.silence_max.is_some() && std::mem::replace(&mut self.is_limited, is_limited) != is_limited {
            set_user_timeout(tcp, self.silence_max.filter(|_| is_limited));
        }
    }
}

#[cfg(target_os = "linux")]
fn set_user_timeout(tcp: &TcpStream, timeout: Option<Duration>) {
    if let Err(error) = SockRef::from(tcp).set_tcp_user_timeout(timeout) {
        tracing::warn!(%error, "cannot limit TCP retransmissions");
    }
}

/// Nodes run only on Linux.
#[cfg(not(target_os = "linux"))]
fn set_user_timeout(_: &TcpStream, _: Option<Duration>) {}

/// The timer for the pings of an HTTP/2 connection. It fires only while [`Activity::needs_pings`]: otherwise pings would
/// keep unused connections open, and end those whose client pauses a download.
#[derive(Clone)]
pub(super) struct PingTimer {
    pub(super) activity: Arc<Activity>,
    pub(super) interval: Duration,
}

struct PingSleep {
    timer: PingTimer,
    sleep: Pin<Box<Sleep>>,
}

impl hyper::rt::Timer for PingTimer {
    fn sleep(&self, duration: Duration) -> Pin<Box<dyn hyper::rt::Sleep>> {
        self.sleep_until(Instant::now() + duration)
    }

    fn sleep_until(&self, deadline: Instant) -> Pin<Box<dyn hyper::rt::Sleep>> {
        Box::pin(PingSleep { timer: self.clone(), sleep: Box::pin(sleep_until(deadline.into())) })
    }
}

impl hyper::rt::Sleep for PingSleep {}

impl Future for PingSleep {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        loop {
            ready!(self.sleep.as_mut().poll(cx));
            if self.timer.activity.needs_pings() {
                return Poll::Ready(());
            }
            let again = Instant::now() + self.timer.interval;
            self.sleep.as_mut().reset(again.into());
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn the_kernel_gives_up_on_a_silent_client_after_interval_and_timeout() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let tcp = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (socket, seconds) = (SockRef::from(&tcp), Duration::from_secs);
        let off = ConnectionSettings { keepalive_interval: Duration::ZERO, ..ConnectionSettings::default() };
        TcpKeepalive::start(&tcp, &off).limit_retransmissions(&tcp, true);
        assert_eq!((socket.keepalive().unwrap(), socket.tcp_user_timeout().unwrap()), (false, None));

        let mut keepalive = TcpKeepalive::start(&tcp, &ConnectionSettings::default());
        assert_eq!((socket.keepalive().unwrap(), socket.tcp_keepalive_time().unwrap()), (true, seconds(30)));
        assert_eq!(
            socket.tcp_keepalive_interval().unwrap() * socket.tcp_keepalive_retries().unwrap(),
            seconds(20)
        );
        for (is_limited, timeout) in [(true, Some(seconds(50))), (false, None)] {
            keepalive.limit_retransmissions(&tcp, is_limited);
            assert_eq!(socket.tcp_user_timeout().unwrap(), timeout);
        }
    }
}
