//! `kuberaft ui`: where the page is, and a way to it from outside of Kubernetes.

mod relay;

use clap::Args;
use kuberaft_client::client::Client;
use tokio::net::TcpListener;

use self::relay::Relay;
use super::client::{ClientFlags, block_on, unless_interrupted, warn_of_silence};
use super::forwarding::Ports;
use super::{CliError, browser, print};

/// The flags of `ui`.
#[derive(Clone, Debug, Args)]
pub(super) struct UiFlags {
    #[command(flatten)]
    client: ClientFlags,

    /// With --kube: local port to forward to the web UI until Ctrl-C; 0 picks a free port
    #[arg(long, value_name = "PORT", default_value_t = 0)]
    port: u16,
}

/// `ui` has no arguments that could be taken for a name, so there `--kube` alone is enough: the only StatefulSet of kuberaft's
/// chart in the namespace.
pub(super) fn optional_name(command: clap::Command) -> clap::Command {
    command
        .mut_subcommand("ui", |ui| ui.mut_arg("kube", |kube| kube.num_args(0..=1).default_missing_value("")))
}

/// Prints the page's address; with `--kube` it leads there until the command is ended.
pub(super) fn run(args: &UiFlags) -> Result<(), CliError> {
    let Some(name) = args.client.endpoints.kube() else { return block_on(local(&args.client)) };
    let endpoints = &args.client.endpoints;
    let forwarded = endpoints.forward(name, Ports::One)?;
    let relay = Relay::new(forwarded.addresses[0], endpoints.connector()?, endpoints.credentials()?)?;
    block_on(unless_interrupted(async {
        let listening = TcpListener::bind(("127.0.0.1", args.port))
            .await
            .and_then(|listener| Ok((listener.local_addr()?, listener)));
        let (address, listener) =
            listening.map_err(|error| CliError::Failed(format!("cannot listen: {error}")))?;
        let url = relay.url(address);
        print::text(&format!("{url}\n"))?;
        note!("forwarding to StatefulSet {}; press Ctrl-C to stop", forwarded.stateful_set);
        browser::offer(url);
        Err(CliError::Failed(format!("cannot accept connections: {}", relay.serve(listener).await)))
    }))
}

/// The page of the first node that answers.
async fn local(client: &ClientFlags) -> Result<(), CliError> {
    let tls = client.endpoints.connector()?;
    let mut why = None;
    for endpoint in client.endpoints.all()? {
        let address = endpoint.address.to_string();
        let tls = tls.as_ref().filter(|_| endpoint.is_tls);
        let connect = async { Client::connect_with(&address, tls).await?.status().await };
        match tokio::time::timeout(client.timeout.0, connect).await {
            Ok(Ok(_)) => {
                let scheme = if endpoint.is_tls { "https" } else { "http" };
                return print::text(&format!("{scheme}://{}/ui\n", endpoint.address));
            }
            Ok(Err(error)) => why = Some(client.explain(&error)),
            Err(_elapsed) => warn_of_silence(&address, client.timeout.0),
        }
    }
    Err(why.unwrap_or_else(|| CliError::Failed("no node responded in time".to_owned())))
}
