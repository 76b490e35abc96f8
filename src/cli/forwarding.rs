//! A way to the pods of a StatefulSet from outside of Kubernetes, through the API server.

use std::net::SocketAddr;
use std::sync::{Arc, mpsc};
use std::thread;

use kuberaft_client::client::Endpoint;
use kuberaft_server::k8s::{Admin, AdministratorAccess, Finding, KubeError, ObservedStatefulSet};
use kuberaft_types::Address;
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Mutex;

use super::client::block_on;
use super::{CliError, release_access};

/// Which pods a port of this machine leads to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ports {
    /// One port that leads to any pod that is ready, the same as long as it answers.
    One,
    /// A port for each pod.
    ForEachPod,
}

/// Ports of this machine that lead to a StatefulSet until the process ends.
#[derive(Clone, Debug)]
pub(super) struct ForwardedPorts {
    /// Its name, behind that of its namespace.
    pub(super) stateful_set: String,
    /// In the order of the pods' names.
    pub(super) addresses: Vec<SocketAddr>,
    /// The pod of each address, if it has its own.
    pub(super) pods: Vec<String>,
    /// Whether the pods speak TLS there.
    pub(super) is_tls: bool,
    /// The name that their certificates have, whoever has issued them: that of the client Service.
    pub(super) server_name: String,
    pub(super) access: AdministratorAccess,
}

impl ForwardedPorts {
    pub(super) fn endpoints(&self) -> Vec<Endpoint> {
        let endpoint = |local: &SocketAddr| Endpoint {
            address: Address { host: local.ip().to_string(), port: local.port() },
            is_tls: self.is_tls,
        };
        self.addresses.iter().map(endpoint).collect()
    }
}

/// Opens ports to the StatefulSet `[NAMESPACE/]NAME`, or without a name to the only one of kuberaft's chart in the namespace.
/// With `reads_access`, it also reads the release's CA and credential.
pub(super) fn forward(name: &str, ports: Ports, reads_access: bool) -> Result<ForwardedPorts, CliError> {
    let (opened_in, opened) = mpsc::channel();
    let name = name.to_owned();
    // A runtime of its own: a command may do its work where nothing else runs meanwhile.
    thread::spawn(move || {
        let failed = opened_in.clone();
        let served = block_on(async {
            let (forwarded, tunnels) = open(&name, ports, reads_access).await?;
            let _ = opened_in.send(Ok(forwarded));
            futures_util::future::join_all(tunnels.into_iter().map(Tunnel::serve)).await;
            Ok(())
        });
        if let Err(error) = served {
            let _ = failed.send(Err(error));
        }
    });
    opened.recv().unwrap_or_else(|_| Err(CliError::Failed("cannot forward any port".to_owned())))
}

/// What Kubernetes knows of the StatefulSet `[NAMESPACE/]NAME`, for a report.
pub(super) async fn findings(name: &str) -> Result<Vec<Finding>, CliError> {
    let (admin, name) = find(name).await?;
    Ok(admin.findings(&name).await)
}

/// The API server with the namespace, and the StatefulSet's name.
pub(super) async fn find(name: &str) -> Result<(Admin, String), CliError> {
    let (namespace, name) = match name.split_once('/') {
        Some((namespace, name)) => (Some(namespace), name),
        None => (None, name),
    };
    let admin = Admin::connect(namespace).await.map_err(|error| failed(&error))?;
    let name = if name.is_empty() { only_one(&admin).await? } else { name.to_owned() };
    Ok((admin, name))
}

async fn open(
    name: &str,
    ports: Ports,
    reads_access: bool,
) -> Result<(ForwardedPorts, Vec<Tunnel>), CliError> {
    let (admin, name) = find(name).await?;
    let stateful_set = format!("{}/{name}", admin.namespace());
    let set = admin.look(&name).await.map_err(|error| failed(&error))?;
    let set = set.ok_or_else(|| CliError::Failed(format!("there is no StatefulSet {stateful_set}")))?;
    let wanted = match ports {
        Ports::One => vec![None],
        Ports::ForEachPod => set.pods.keys().map(|pod| Some(pod.clone())).collect(),
    };
    if set.pods.is_empty() {
        return Err(CliError::Failed(format!("StatefulSet {stateful_set} has no pods")));
    }
    let access =
        if reads_access { release_access::read(&admin, &name).await } else { AdministratorAccess::default() };
    let (admin, port) = (Arc::new(admin), set.client_port);
    let mut tunnels = Vec::new();
    for pod in wanted {
        let listener = TcpListener::bind(("127.0.0.1", 0)).await;
        let listener = listener.map_err(|error| CliError::Failed(format!("cannot listen: {error}")))?;
        let target = Target {
            admin: Arc::clone(&admin),
            name: name.clone(),
            port,
            fixed: pod,
            last: Mutex::default(),
        };
        tunnels.push(Tunnel { listener, target: Arc::new(target) });
    }
    let addresses = tunnels.iter().map(|tunnel| tunnel.listener.local_addr()).collect::<Result<_, _>>();
    let addresses = addresses.map_err(|error| CliError::Failed(error.to_string()))?;
    let pods = tunnels.iter().filter_map(|tunnel| tunnel.target.fixed.clone()).collect();
    Ok((
        ForwardedPorts {
            stateful_set,
            addresses,
            pods,
            is_tls: set.is_client_tls,
            server_name: name,
            access,
        },
        tunnels,
    ))
}

fn failed(error: &KubeError) -> CliError {
    CliError::Failed(error.to_string())
}

/// The StatefulSet that is meant if none is named.
async fn only_one(admin: &Admin) -> Result<String, CliError> {
    let found = admin.stateful_sets().await.map_err(|error| failed(&error))?;
    match &found[..] {
        [one] => Ok(one.clone()),
        [] => {
            let why = format!("no kuberaft StatefulSet found in namespace {}", admin.namespace());
            Err(CliError::Failed(why))
        }
        several => Err(CliError::Usage(format!(
            "found several StatefulSets: choose one of {} with --kube",
            several.join(", ")
        ))),
    }
}

struct Tunnel {
    listener: TcpListener,
    target: Arc<Target>,
}

impl Tunnel {
    async fn serve(self) {
        while let Ok((tcp, _)) = self.listener.accept().await {
            let target = Arc::clone(&self.target);
            tokio::spawn(async move {
                if let Err(error) = target.carry(tcp).await {
                    note!("cannot reach a pod: {error}");
                }
            });
        }
    }
}

/// Where a port leads.
struct Target {
    admin: Arc<Admin>,
    /// Of the StatefulSet.
    name: String,
    port: u16,
    /// Always this pod.
    fixed: Option<String>,
    /// Otherwise, the pod that answered last.
    last: Mutex<Option<String>>,
}

impl Target {
    async fn carry(&self, mut tcp: TcpStream) -> Result<(), CliError> {
        let mut last = self.last.lock().await;
        let known = self.fixed.as_ref().or(last.as_ref());
        let opened = match known {
            Some(pod) => self.admin.forward(pod, self.port).await,
            None => Err(KubeError::Timeout),
        };
        let mut stream = match opened {
            Ok(stream) => stream,
            Err(error) if self.fixed.is_some() => return Err(failed(&error)),
            Err(_) => {
                let pod =
                    ready_pod(self.admin.look(&self.name).await.map_err(|error| failed(&error))?.as_ref())?;
                let stream = self.admin.forward(&pod, self.port).await.map_err(|error| failed(&error))?;
                *last = Some(pod);
                stream
            }
        };
        drop(last);
        // Either side may end it at any time.
        let _ = copy_bidirectional(&mut tcp, &mut stream).await;
        Ok(())
    }
}

/// A pod that is ready, or else any that is not being deleted: it says what it lacks.
fn ready_pod(set: Option<&ObservedStatefulSet>) -> Result<String, CliError> {
    let pods = || set.iter().flat_map(|set| set.pods.values()).filter(|seen| !seen.pod.is_terminating);
    let chosen = pods().find(|seen| seen.pod.is_ready).or_else(|| pods().next());
    chosen
        .map(|seen| seen.pod.name.clone())
        .ok_or_else(|| CliError::Failed("the StatefulSet has no pods".to_owned()))
}
