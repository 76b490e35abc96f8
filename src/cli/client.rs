//! What the client commands have in common: whom they ask, for how long, and how they put failures.

use std::future::Future;
use std::time::Duration;

use clap::{Args, ValueEnum};
use kuberaft_client::client::internal::reporting_silence;
use kuberaft_client::client::wire::NO_CREDENTIALS;
use kuberaft_client::client::{ClientError, ClusterClient, WriteOutcome};
use kuberaft_client::store::{ErrorKind, Store};
use kuberaft_client::{client, store};
use kuberaft_server::config::Span;
use tokio::signal::unix::{SignalKind, signal};

use super::CliError;
use super::endpoints::Endpoints;
use super::outcome::Outcome;

/// The flags that client commands share.
#[derive(Clone, Debug, Args)]
pub(super) struct ClientFlags {
    #[command(flatten)]
    pub(super) endpoints: Endpoints,

    /// Timeout for each request
    #[arg(
        long,
        value_name = "DURATION",
        env = "KUBERAFT_TIMEOUT",
        hide_env_values = true,
        default_value = "5s",
        help_heading = "Connection",
        hide_short_help = true
    )]
    pub(super) timeout: Span,
}

/// How reads are done.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub(super) enum ReadMode {
    /// Sees every write that was acknowledged before.
    #[default]
    Linearizable,
    /// Whatever the asked node holds.
    Stale,
}

impl From<ReadMode> for client::Consistency {
    fn from(consistency: ReadMode) -> Self {
        match consistency {
            ReadMode::Linearizable => Self::Linearizable,
            ReadMode::Stale => Self::Stale,
        }
    }
}

impl ClientFlags {
    /// A client of the whole cluster.
    pub(super) fn cluster(&self) -> Result<ClusterClient, CliError> {
        self.cluster_from(0)
    }

    /// As [`ClientFlags::cluster`], but it begins at a later endpoint. `first` wraps around.
    pub(super) fn cluster_from(&self, first: usize) -> Result<ClusterClient, CliError> {
        check_timeout(self.timeout.0)?;
        let mut endpoints = self.endpoints.all()?;
        let first = first.checked_rem(endpoints.len()).unwrap_or(0);
        endpoints.rotate_left(first);
        let cluster = ClusterClient::new(endpoints.iter().map(ToString::to_string), self.timeout.0)
            .map_err(|error| CliError::Usage(error.to_string()))?;
        let cluster = reporting_silence(&cluster, warn_of_silence);
        let cluster = match self.endpoints.credentials()? {
            Some(credentials) => cluster.with_credentials(credentials),
            None => cluster,
        };
        Ok(match self.endpoints.connector()? {
            Some(tls) => cluster.with_tls(tls),
            None => cluster,
        })
    }

    pub(super) fn store(&self) -> Result<Store, CliError> {
        Ok(store::internal::store_of(&self.cluster()?))
    }

    pub(super) fn explain_store(&self, error: &store::Error) -> CliError {
        match (error.request_error(), error.kind()) {
            (Some(cause), _) => self.explain(cause),
            (None, ErrorKind::LeaseLost | ErrorKind::LockLost) => {
                CliError::Detailed(Outcome::NotFound, error.to_string())
            }
            (None, _) => CliError::Failed(error.to_string()),
        }
    }

    /// A request's failure, as told to people.
    pub(super) fn explain(&self, error: &ClientError) -> CliError {
        let message = match error {
            ClientError::Connect { .. } => format!(
                "no node is reachable at {} ({error}); check --endpoints, or start a local cluster with `kuberaft dev`",
                self.endpoints.names()
            ),
            ClientError::Problem(problem) if problem.reason.as_deref() == Some(NO_CREDENTIALS) => {
                format!("{error}; pass --user, --token-file or --peer-secret-file")
            }
            _ => with_likely_cause(error),
        };
        match Outcome::of(error) {
            Some(outcome) => CliError::Detailed(outcome, message),
            None => CliError::Failed(message),
        }
    }

    /// As [`ClientFlags::explain`], for a route that only the ops port responds to with 404.
    pub(super) fn explain_client_route(&self, error: &ClientError) -> CliError {
        match error {
            ClientError::Problem(problem) if problem.status == 404 => CliError::Failed(format!(
                "one of {} is an ops port: set --endpoints to a client port",
                self.endpoints.names()
            )),
            _ => self.explain(error),
        }
    }

    /// A write's failure, as told to people: also whether it may have been applied.
    pub(super) fn explain_write(&self, error: &ClientError) -> CliError {
        let is_applied = matches!(error, ClientError::Problem(problem) if problem.code == "reads_gone");
        match (self.explain(error), error.outcome()) {
            (explained, WriteOutcome::Unknown) if !is_applied => explained.reworded(|message| {
                format!("{message}; the write may have been applied, or may still be: read the key to check")
            }),
            (explained, _) => explained,
        }
    }
}

/// Names an endpoint that hangs. The command goes on with the next one, so nothing else would show why it was slow.
pub(super) fn warn_of_silence(endpoint: &str, waited: Duration) {
    let message = format!("warning: {endpoint} did not respond within {:.1} s", waited.as_secs_f64());
    // Standard error may be a full pipe, and this thread may have to renew a lock or end its command.
    let (printed, is_printed) = std::sync::mpsc::channel::<()>();
    let _ = std::thread::Builder::new().spawn(move || {
        note!("{message}");
        drop(printed);
    });
    let _ = is_printed.recv_timeout(Duration::from_millis(100));
}

/// Describes a failure, with a hint if it is typical of an endpoint that is not a node's client port.
pub(super) fn with_likely_cause(error: &ClientError) -> String {
    match error {
        ClientError::NotSent(_) | ClientError::Broken(_) => format!(
            "{error}; if the node is up, check that --endpoints has its client port (--client-addr), not its peer port"
        ),
        ClientError::Unexpected { status: 404, .. } => format!(
            "{error}; the endpoint does not serve kuberaft's API. If it is an etcd, copy its keys with \
             `etcdctl get --prefix '' -w json > keys.json` and `kuberaft import keys.json`"
        ),
        _ => error.to_string(),
    }
}

fn check_timeout(timeout: Duration) -> Result<(), CliError> {
    if timeout.is_zero() {
        return Err(CliError::Usage("--timeout must be greater than zero".to_owned()));
    }
    Ok(())
}

/// Runs a command's requests on this thread.
pub(super) fn block_on<T>(work: impl Future<Output = Result<T, CliError>>) -> Result<T, CliError> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| CliError::Failed(format!("cannot start a runtime: {error}")))?;
    let result = runtime.block_on(work);
    // Dropping it would wait for the lookup of the Kubernetes client, which has its own.
    runtime.shutdown_background();
    result
}

/// The same work, cancelled on SIGINT or SIGTERM, so that what it holds is dropped and cleans up. Also in a container,
/// where the first process ends by no signal that it does not listen to.
pub(super) async fn unless_interrupted<T>(
    work: impl Future<Output = Result<T, CliError>>,
) -> Result<T, CliError> {
    let listen =
        |kind| signal(kind).map_err(|error| CliError::Failed(format!("cannot listen for signals: {error}")));
    let (mut interrupt, mut terminate) = (listen(SignalKind::interrupt())?, listen(SignalKind::terminate())?);
    let signal = tokio::select! {
        done = work => return done,
        _ = interrupt.recv() => "SIGINT",
        _ = terminate.recv() => "SIGTERM",
    };
    Err(CliError::Interrupted(signal))
}
