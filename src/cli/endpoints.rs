//! Which nodes a client command talks to, and how it knows that they are the right ones.

use std::path::PathBuf;
use std::sync::OnceLock;

use clap::Args;
use kuberaft_client::client::{Credentials, Endpoint};
use kuberaft_client::tls::{Connector, ConnectorSettings, IdentitySettings};
use kuberaft_platform::tls::{PeerSecrets, administrator_connector};
use kuberaft_server::k8s::AdministratorAccess;
use kuberaft_types::Address;
use kuberaft_types::internal::split_scheme;

use super::CliError;
use super::credentials::CredentialFlags;
use super::forwarding::{ForwardedPorts, Ports, forward};
use super::list::{CommaSeparated, list};
use super::release_access::MemberPod;

/// Client addresses of a local cluster that `dev` starts with its default ports; the first is also that of a lone
/// `serve`.
pub(super) const DEFAULT: &str = "127.0.0.1:7001,127.0.0.1:7003,127.0.0.1:7005";

/// The flags that all client commands share.
#[derive(Clone, Debug, Args)]
pub(super) struct Endpoints {
    /// Client addresses of the nodes, tried in order. Prefix an address with https:// for TLS
    #[arg(
        long = "endpoints",
        value_name = "HOST:PORT,…",
        env = "KUBERAFT_ENDPOINTS",
        hide_env_values = true,
        value_parser = list(parse),
        default_value = DEFAULT,
        help_heading = "Connection",
        hide_short_help = true
    )]
    addresses: Vec<CommaSeparated<Given>>,

    /// Connect to the pods of this StatefulSet through the Kubernetes API server, instead of --endpoints
    #[arg(long, value_name = "[NAMESPACE/]STATEFULSET", env = "KUBERAFT_KUBE", hide_env_values = true)]
    #[arg(help_heading = "Connection", hide_short_help = true)]
    kube: Option<String>,

    /// Use these saved connection settings; see `kuberaft context`
    #[arg(long, value_name = "NAME", env = "KUBERAFT_CONTEXT", hide_env_values = true)]
    #[arg(help_heading = "Connection", hide_short_help = true)]
    context: Option<String>,

    /// The ports that lead there, once they are open.
    #[arg(skip)]
    forwarded: OnceLock<ForwardedPorts>,

    /// What stands in for the flags that are not given.
    #[arg(skip)]
    release: OnceLock<AdministratorAccess>,

    #[command(flatten)]
    pub(super) auth: CredentialFlags,

    #[command(flatten)]
    tls: TlsFlags,
}

/// The flags of commands that talk to nodes which may speak TLS.
#[derive(Clone, Debug, Args)]
pub(super) struct TlsFlags {
    /// CA certificates to trust (PEM). Implies TLS for endpoints without a scheme [default: the system's CAs]
    #[arg(
        id = "tls_ca",
        long = "tls-ca",
        value_name = "FILE",
        env = "KUBERAFT_TLS_CA",
        hide_env_values = true,
        help_heading = "TLS",
        hide_short_help = true
    )]
    ca: Option<PathBuf>,

    /// Client certificate (PEM), for nodes that require one
    #[arg(
        id = "tls_cert",
        long = "tls-cert",
        value_name = "FILE",
        env = "KUBERAFT_TLS_CERT",
        hide_env_values = true,
        requires = "tls_key",
        help_heading = "TLS",
        hide_short_help = true
    )]
    cert: Option<PathBuf>,

    /// Private key of the client certificate (PEM)
    #[arg(
        id = "tls_key",
        long = "tls-key",
        value_name = "FILE",
        env = "KUBERAFT_TLS_KEY",
        hide_env_values = true,
        requires = "tls_cert",
        help_heading = "TLS",
        hide_short_help = true
    )]
    key: Option<PathBuf>,

    /// Name to expect in the server's certificate [default: the host of the endpoint]
    #[arg(
        id = "tls_server_name",
        long = "tls-server-name",
        value_name = "NAME",
        env = "KUBERAFT_TLS_SERVER_NAME",
        hide_env_values = true,
        help_heading = "TLS",
        hide_short_help = true
    )]
    server_name: Option<String>,

    /// Authenticate as an administrator, with a certificate or token derived from the members' shared secret
    #[arg(
        id = "administrator_secret",
        long = "peer-secret-file",
        value_name = "FILE",
        env = "KUBERAFT_PEER_SECRET_FILE",
        hide_env_values = true,
        help_heading = "TLS",
        hide_short_help = true
    )]
    secret: Option<PathBuf>,
}

/// An endpoint as it was written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Given {
    pub(super) address: Address,
    /// `https` or `http`, if it was said.
    is_tls: Option<bool>,
}

impl Given {
    /// Where nothing is said, it speaks TLS if the command has flags for that.
    pub(super) fn is_tls(&self, flags: &TlsFlags) -> bool {
        self.is_tls.unwrap_or(flags.are_given())
    }
}

impl TlsFlags {
    /// Whether there is any: a command that names an authority wants TLS.
    pub(super) fn are_given(&self) -> bool {
        self.ca.is_some() || self.cert.is_some() || self.server_name.is_some()
    }

    /// Whether the command line says who the caller is.
    fn identify_caller(&self) -> bool {
        self.cert.is_some() || self.secret.is_some()
    }

    /// By what nodes are verified.
    pub(super) fn connector(&self) -> Result<Connector, CliError> {
        self.connector_for(&AdministratorAccess::default())
    }

    /// The same, with what `release` has in place of the flags that are not given.
    pub(super) fn connector_for(&self, release: &AdministratorAccess) -> Result<Connector, CliError> {
        let identity = self.cert.clone().zip(self.key.clone());
        let settings = ConnectorSettings {
            ca: self.ca.clone(),
            identity: identity.map(|(cert, key)| IdentitySettings { cert, key }),
            server_name: self.server_name.clone(),
        };
        administrator_connector(
            &settings,
            release.ca.as_deref(),
            self.secret.as_deref(),
            secrets_of(release)?.as_ref(),
        )
        .map_err(failed)
    }

    /// Returns the token of the members' secret if that is given, and otherwise that of `release`, unless a certificate names
    /// the caller.
    pub(super) fn administrator_token(
        &self,
        release: &AdministratorAccess,
    ) -> Result<Option<Credentials>, CliError> {
        let secrets = match &self.secret {
            Some(path) => Some(PeerSecrets::read(path).map_err(failed)?),
            None if self.identify_caller() => None,
            None => secrets_of(release)?,
        };
        let identity = secrets.map(|secrets| secrets.administrator()).transpose().map_err(failed)?;
        Ok(identity.and_then(|identity| Credentials::token(identity.token()).ok()))
    }
}

fn failed(error: impl std::fmt::Display) -> CliError {
    CliError::Failed(error.to_string())
}

fn secrets_of(release: &AdministratorAccess) -> Result<Option<PeerSecrets>, CliError> {
    let secrets = release.secret.as_deref().map(PeerSecrets::parse).transpose();
    secrets.map_err(|error| CliError::Failed(format!("the release's secret for administrators: {error}")))
}

impl Endpoints {
    /// The StatefulSet that is to be reached through the API server; empty: the only one.
    pub(super) fn kube(&self) -> Option<&str> {
        self.kube.as_deref()
    }

    pub(super) fn are_default(&self) -> bool {
        let addresses = self.given().into_iter().map(|endpoint| endpoint.address.to_string());
        self.kube.is_none() && addresses.eq(DEFAULT.split(','))
    }

    /// In the order given, or of the pods' names.
    pub(super) fn all(&self) -> Result<Vec<Endpoint>, CliError> {
        let Some(name) = self.kube() else {
            let given = self.given();
            if self.tls.are_given() && !given.iter().any(|endpoint| endpoint.is_tls) {
                return Err(CliError::Usage(
                    "TLS settings are given, but every endpoint has http://, so nothing would be encrypted. Write https://, or \
                     remove --tls-ca, --tls-cert and --tls-server-name, also from the variables and the context"
                        .to_owned(),
                ));
            }
            return Ok(given);
        };
        Ok(self.forward(name, Ports::ForEachPod)?.endpoints())
    }

    /// Opens ports to the StatefulSet `name`, unless that was done.
    pub(super) fn forward(&self, name: &str, ports: Ports) -> Result<&ForwardedPorts, CliError> {
        if let Some(forwarded) = self.forwarded.get() {
            return Ok(forwarded);
        }
        let needs_nothing = self.tls.ca.is_some() && (self.auth.are_given() || self.tls.identify_caller());
        let forwarded = forward(name, ports, !needs_nothing)?;
        self.assume(forwarded.access.clone());
        Ok(self.forwarded.get_or_init(|| forwarded))
    }

    /// Uses the CA and the credential of a release where no flag names others. The first call counts.
    pub(super) fn assume(&self, release: AdministratorAccess) {
        self.release.get_or_init(|| release);
    }

    /// Whether an endpoint that was given has TLS, and nothing names its CA yet.
    pub(super) fn lacks_ca(&self) -> bool {
        self.kube.is_none()
            && self.tls.ca.is_none()
            && self.release.get().is_none()
            && self.given().iter().any(|endpoint| endpoint.is_tls)
    }

    fn release(&self) -> Result<&AdministratorAccess, CliError> {
        let endpoints = self.all()?;
        Ok(self.release.get_or_init(|| {
            let is_asked =
                |pod: &MemberPod| endpoints.iter().all(|endpoint| pod.is_own(&endpoint.address.host));
            MemberPod::of_environment().filter(is_asked).map_or_default(|pod| pod.access())
        }))
    }

    /// Returns the pod that one of [`Endpoints::all`] leads to, with `--kube`.
    pub(super) fn pod_at(&self, endpoint: &Endpoint) -> Option<&str> {
        let forwarded = self.forwarded.get()?;
        let at =
            forwarded.addresses.iter().position(|own| own.to_string() == endpoint.address.to_string())?;
        forwarded.pods.get(at).map(String::as_str)
    }

    fn given(&self) -> Vec<Endpoint> {
        let endpoint =
            |given: &Given| Endpoint { address: given.address.clone(), is_tls: given.is_tls(&self.tls) };
        self.addresses.iter().flat_map(|list| &list.0).map(endpoint).collect()
    }

    /// As people read them.
    pub(super) fn names(&self) -> String {
        match self.forwarded.get().map(|forwarded| forwarded.stateful_set.as_str()).or(self.kube()) {
            Some(name) => format!("StatefulSet {name}"),
            None => self.given().iter().map(ToString::to_string).collect::<Vec<_>>().join(", "),
        }
    }

    /// By what those that speak TLS are verified; `None` if none does.
    pub(super) fn connector(&self) -> Result<Option<Connector>, CliError> {
        if !self.all()?.iter().any(|endpoint| endpoint.is_tls) {
            return Ok(None);
        }
        let connector = self.tls.connector_for(self.release()?)?;
        match self.forwarded.get() {
            Some(forwarded) => connector.expecting(&forwarded.server_name).map(Some).map_err(failed),
            None => Ok(Some(connector)),
        }
    }

    /// A user's credentials, or else an administrator's token: a node with TLS may not ask for a certificate.
    pub(super) fn credentials(&self) -> Result<Option<Credentials>, CliError> {
        match self.auth.credentials()? {
            Some(own) => Ok(Some(own)),
            None => self.tls.administrator_token(self.release()?),
        }
    }
}

/// An address, also if written as a URL.
pub(super) fn parse(text: &str) -> Result<Given, String> {
    let (is_tls, address) = split_scheme(text.trim());
    let address = Address::parse_dial(address).map_err(|error| format!("{error}"))?;
    if address.port == 0 || address.is_wildcard() {
        return Err(format!("{address} is only a listen address: use a node's host and port"));
    }
    Ok(Given { address, is_tls })
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct TestCommand {
        #[command(flatten)]
        endpoints: Endpoints,
    }

    fn names(line: &str) -> String {
        let words = std::iter::once("command").chain(line.split_whitespace());
        TestCommand::try_parse_from(words).unwrap().endpoints.names()
    }

    #[test]
    fn addresses_may_be_written_as_urls() {
        let address = |text| parse(text).unwrap().address.to_string();
        assert_eq!([address("http://a:1/"), address(" [::1]:1")], ["a:1", "[::1]:1"]);
        let is_tls = |text| parse(text).unwrap().is_tls;
        assert_eq!(["https://a:1", "http://a:1", "a:1"].map(is_tls), [Some(true), Some(false), None]);
        assert!(parse("a").unwrap_err().contains("expected host:port"));
        assert!(parse("0.0.0.0:7001").unwrap_err().contains("only a listen address"));
    }

    #[test]
    fn a_command_that_names_an_authority_wants_tls() {
        assert_eq!(names("--endpoints a:1,https://b:1"), "a:1, https://b:1");
        assert_eq!(names("--endpoints a:1,http://b:1 --tls-ca f"), "https://a:1, b:1");
        assert!(TestCommand::try_parse_from(["command", "--tls-cert", "f"]).is_err());
    }
}
