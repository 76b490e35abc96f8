//! The TCP connection under the stream to a peer: how it recovers from loss, and what the kernel knows of its path.
//!
//! Both need Linux. Elsewhere the program is only a client.

use std::os::fd::{AsFd, OwnedFd};

use kuberaft_core::health::TcpSample;
use parking_lot::Mutex;
use tokio::net::TcpStream;

/// A second descriptor of a connection that the HTTP/2 library owns. The connection stays open until this is dropped too.
#[derive(Default)]
pub(super) struct StreamSocket(Mutex<Option<OwnedFd>>);

impl StreamSocket {
    /// Prepares `tcp` for a stream, and observes it from now on.
    pub(super) fn attach(&self, tcp: &TcpStream) {
        #[cfg(target_os = "linux")]
        linux::keep_timeouts_linear(tcp.as_fd());
        *self.0.lock() = tcp.as_fd().try_clone_to_owned().ok();
    }

    /// Returns `None` without a TCP connection. A field that the kernel lacks is 0.
    pub(super) fn sample(&self) -> Option<TcpSample> {
        let socket = self.0.lock();
        cfg_select! {
            target_os = "linux" => linux::sample(socket.as_ref()?.as_fd()),
            _ => socket.as_ref().and(None),
        }
    }
}

#[cfg(target_os = "linux")]
#[allow(unsafe_code, reason = "no library offers `TCP_INFO`")]
mod linux {
    use std::os::fd::{AsRawFd, BorrowedFd};
    use std::time::Duration;

    use kuberaft_core::health::TcpSample;

    // The places of fields in Linux's `struct tcp_info`, in words of four bytes. libc's definition depends on the C library, and may
    // lack the later ones.
    const RTT_MICROS: usize = 17;
    const TOTAL_RETRANS: usize = 25;
    const SEGS_OUT: usize = 34;
    const NOTSENT_BYTES: usize = 36;

    /// Heartbeats are too few for a fast retransmit, so each loss costs a timeout. With this option, the timeouts do not double
    /// when a packet is lost again. A kernel without it only recovers later.
    pub(super) fn keep_timeouts_linear(socket: BorrowedFd<'_>) {
        let is_on: libc::c_int = 1;
        // SAFETY: the descriptor is open, and the pointer and the length describe `is_on`.
        let _ = unsafe {
            let option = libc::TCP_THIN_LINEAR_TIMEOUTS;
            libc::setsockopt(
                socket.as_raw_fd(),
                libc::IPPROTO_TCP,
                option,
                (&raw const is_on).cast(),
                length_of(&is_on),
            )
        };
    }

    pub(super) fn sample(socket: BorrowedFd<'_>) -> Option<TcpSample> {
        let mut info = [0_u32; NOTSENT_BYTES + 1];
        let mut length = length_of(&info);
        // SAFETY: the descriptor is open, and the kernel writes at most `length` bytes to `info`.
        let result = unsafe {
            libc::getsockopt(
                socket.as_raw_fd(),
                libc::IPPROTO_TCP,
                libc::TCP_INFO,
                info.as_mut_ptr().cast(),
                &raw mut length,
            )
        };
        (result == 0).then(|| TcpSample {
            round_trip: Duration::from_micros(info[RTT_MICROS].into()),
            unsent_bytes: info[NOTSENT_BYTES],
            sent_segments: info[SEGS_OUT],
            resent_segments: info[TOTAL_RETRANS],
        })
    }

    fn length_of<T>(option: &T) -> libc::socklen_t {
        size_of_val(option).try_into().expect("a socket option is small")
    }
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use std::time::Duration;

    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn what_a_peer_does_not_read_shows_as_unsent() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let tcp = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let socket = StreamSocket::default();
        assert_eq!(socket.sample(), None);
        socket.attach(&tcp);
        let before = socket.sample().unwrap();
        assert_eq!(before.unsent_bytes, 0);
        assert!(before.round_trip > Duration::ZERO);

        tcp.writable().await.unwrap();
        let block = vec![0; 1 << 16];
        while tcp.try_write(&block).is_ok() {}
        let after = socket.sample().unwrap();
        assert!(after.unsent_bytes > 0 && after.sent_segments > before.sent_segments, "{after:?}");
    }
}
