//! Runs a replica: its threads ([`driver`]) and gRPC between peers ([`transport`]). It knows nothing of clients.

mod channel;
pub mod driver;
mod holds;
mod listener;
mod member_urls;
mod resident;
mod stale_readers;
pub mod supervision;
pub mod time_slice;
pub mod transport;
mod turn_waker;

pub use channel::{Dial, open as open_channel};
pub use holds::{HeldKey, HoldSafety, HoldsRequest, HoldsResponses};
pub use listener::PortListener;
pub use member_urls::{AdvertisedUrls, MemberUrls, dialled};
pub use resident::resident_bytes;
pub use stale_readers::StaleReaders;
pub use turn_waker::TurnWaker;
