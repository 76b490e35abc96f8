//! Gives each application a client, with a mix of the ways in which real ones are set up.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use kuberaft_client::client::{Client, Credentials};
use kuberaft_client::store::Store;
use kuberaft_client::store::internal::{Dial, Dialing, dialing};

use crate::Reach;

pub(crate) struct AppClient {
    pub(super) store: Store,
    /// For calls of etcd's API.
    pub(super) dial: Arc<dyn Dial>,
    pub(super) credentials: Option<Credentials>,
}

pub(crate) type NewClient<'a> = dyn Fn(usize) -> AppClient + 'a;

impl AppClient {
    pub(super) fn new(
        dial: Arc<dyn Dial>,
        endpoints: usize,
        is_http1: bool,
        credentials: Option<Credentials>,
    ) -> Self {
        // The addresses only end up in the `Host` header and in messages.
        let builder = Store::builder((1..=endpoints.max(1)).map(|place| format!("member:{place}")));
        let builder = if is_http1 { builder.http1_only() } else { builder };
        let builder = match credentials.clone() {
            Some(credentials) => builder.credentials(credentials),
            None => builder,
        };
        let store = builder.connect_lazily().expect("the settings are valid");
        Self { store: dialing(&store, Arc::clone(&dial)), dial, credentials }
    }

    /// Opens a connection without the store's retries.
    pub(super) async fn connect(&self, member: usize) -> Option<Client> {
        let client = Client::over(self.dial.dial(member).await.ok()?, "member").await.ok()?;
        Some(client.with_credentials(self.credentials.clone()))
    }
}

/// Every other client has one address, which leads to the members in turn.
pub(crate) fn real_clients(reach: &Arc<dyn Reach>) -> impl Fn(usize) -> AppClient {
    move |number| {
        let is_balanced = number % 2 == 1;
        let dial = ReachDial { reach: Arc::clone(reach), first: number.into(), is_balanced };
        AppClient::new(
            Arc::new(dial),
            if is_balanced { 1 } else { reach.members().len() },
            number % 4 == 3,
            reach.request_credentials(),
        )
    }
}

struct ReachDial {
    reach: Arc<dyn Reach>,
    first: AtomicUsize,
    is_balanced: bool,
}

impl Dial for ReachDial {
    fn dial(&self, endpoint: usize) -> Dialing<'_> {
        Box::pin(async move {
            let members = self.reach.members();
            let place = endpoint + self.first.fetch_add(self.is_balanced.into(), Ordering::Relaxed);
            let place =
                place.checked_rem(members.len()).ok_or_else(|| io::Error::other("no member is known"))?;
            Ok(Box::new(self.reach.connect(&members[place]).await?) as _)
        })
    }
}
