//! Translates etcd's URLs and its flags for TLS.

use std::str::FromStr;

use kuberaft_client::tls::IdentitySettings;
use kuberaft_platform::tls::{PortSettings, TlsVersion};
use kuberaft_server::config::{
    ClientListener, ListedPeer, ListenPlace, Setting, SettingProblem, ValueError, list_peers,
};
use kuberaft_types::{Address, Name};

use super::given::{GivenValue, entries};
use super::spelling::rejected;
use super::translate::{Store, Translation};
use crate::cli::CliError;

/// Flags that cannot take effect without another one.
const NEEDS: [(&str, &str); 14] = [
    ("cert-file", "key-file"),
    ("key-file", "cert-file"),
    ("trusted-ca-file", "cert-file"),
    ("client-crl-file", "trusted-ca-file"),
    ("client-cert-allowed-hostname", "trusted-ca-file"),
    ("peer-cert-file", "peer-key-file"),
    ("peer-key-file", "peer-cert-file"),
    ("peer-client-cert-file", "peer-cert-file"),
    ("peer-client-cert-file", "peer-client-key-file"),
    ("peer-client-key-file", "peer-client-cert-file"),
    ("peer-trusted-ca-file", "peer-cert-file"),
    ("peer-crl-file", "peer-trusted-ca-file"),
    ("peer-cert-allowed-hostname", "peer-cert-file"),
    ("peer-cert-allowed-cn", "peer-cert-file"),
];

/// Settings of TLS and authentication whose values etcd's flags have as they are.
const UNCHANGED: [Setting; 5] = [
    Setting::ClientTlsCert,
    Setting::ClientTlsKey,
    // As in etcd, an authority is enough to demand certificates.
    Setting::ClientTlsClientCa,
    Setting::PreVote,
    Setting::AuthToken,
];

/// An address as etcd's flags have it.
struct Url(ClientListener);

impl FromStr for Url {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (scheme, rest) = text.split_once(':').unwrap_or_default();
        let place = match (scheme, rest.strip_prefix("//")) {
            ("http" | "https", Some(address)) => ListenPlace::Tcp(
                Address::parse_listen(address.trim_end_matches('/')).map_err(|error| error.to_string())?,
            ),
            ("unix" | "unixs", path) if !path.unwrap_or(rest).is_empty() => {
                ListenPlace::Unix(path.unwrap_or(rest).into())
            }
            _ => {
                return Err(
                    "expected http://host:port, https://host:port, unix://path or unixs://path".into()
                );
            }
        };
        Ok(Self(ClientListener { place, is_tls: scheme.ends_with('s') }))
    }
}

impl Url {
    fn tcp(&self) -> Option<&Address> {
        if let ListenPlace::Tcp(address) = &self.0.place { Some(address) } else { None }
    }

    fn advertised(&self) -> String {
        let tls = if self.0.is_tls { "s" } else { "" };
        match (&self.0.place, self.dialled()) {
            (ListenPlace::Unix(path), _) => format!("unix{tls}://{}", path.display()),
            (_, address) => {
                format!("http{tls}://{}", address.map_or_default(|address| address.to_string()))
            }
        }
    }

    /// Where a connection to it arrives: one to a wildcard goes to loopback.
    fn dialled(&self) -> Option<Address> {
        let address = self.tcp()?;
        Some(if address.is_wildcard() {
            Address { host: "127.0.0.1".into(), ..*address }
        } else {
            address.clone()
        })
    }
}

fn localhost(port: u16) -> Address {
    Address { host: "localhost".into(), port }
}

fn usage(what: &str) -> CliError {
    CliError::Usage(what.into())
}

impl Translation<'_> {
    fn urls(&self, name: &str) -> Result<Vec<Url>, CliError> {
        let Some(given) = self.given.get(name) else { return Ok(Vec::new()) };
        entries(&given.text()).map(|url| url.parse().map_err(|error| given.invalid(error))).collect()
    }

    /// Makes the first two TCP addresses with the client port's TLS the node's own, and the others further listeners.
    fn listen_for_clients(&mut self, urls: Vec<Url>, has_tls: bool) {
        let client_addr: Store<Address> = |s, address| s.node.client_addr = address;
        let (mut own_count, mut places) = (0, Vec::<Url>::new());
        for url in urls {
            match places.iter_mut().find(|known| {
                known.0.place == url.0.place && url.tcp().is_none_or(|address| address.port != 0)
            }) {
                Some(known) if known.0.is_tls == url.0.is_tls => {}
                Some(known) => {
                    known.0.is_tls = true;
                    self.builder.node.ports.also_plain.push(url.0.place);
                }
                None => places.push(url),
            }
        }
        for url in places {
            match (url.tcp().filter(|_| url.0.is_tls == has_tls).cloned(), own_count) {
                (Some(address), 0) => self.set(Setting::ClientAddr, address, client_addr),
                (Some(address), 1) => self.set(Setting::EtcdAddr, address, |s, a| s.node.etcd_addr = Some(a)),
                _ => {
                    self.builder.node.ports.listeners.push(url.0);
                    continue;
                }
            }
            own_count += 1;
        }
        if own_count == 0 {
            self.builder.node.ports.skips_client_addr = true;
            self.set(Setting::ClientAddr, localhost(0), client_addr);
        }
    }

    pub(super) fn client_addresses(&mut self) -> Result<(), CliError> {
        let mut urls = self.urls("listen-client-urls")?;
        if urls.is_empty() {
            urls.push("http://localhost:2379".parse().map_err(CliError::Usage)?);
        }
        urls.extend(self.urls("listen-client-http-urls")?);
        let (has_tls, has_files) =
            (urls.iter().any(|url| url.0.is_tls), self.given.get("cert-file").is_some());
        let self_signs = self.given.is("auto-tls", "true");
        if has_tls != has_files && (has_files || !self_signs) {
            return Err(usage(
                "--listen-client-urls need https:// with --cert-file, and https:// needs --cert-file or --auto-tls",
            ));
        }
        self.builder.node.ports.self_signs_for_clients = has_tls && !has_files;
        if self_signs && !has_tls {
            return Err(usage(
                "--auto-tls would encrypt nothing: use https:// in --listen-client-urls, or remove it",
            ));
        }
        if self_signs && has_files {
            self.warnings.push("--auto-tls has no effect: --cert-file is set".into());
        }
        self.listen_for_clients(urls, has_tls);
        let told = self.urls("advertise-client-urls")?;
        // With port 0, the node advertises the port that it gets.
        if let Some(first) = told.iter().filter_map(Url::dialled).find(|address| address.port != 0) {
            self.set(Setting::AdvertiseClientAddr, first, |s, a| s.advertise_client_addr = Some(a));
        }
        self.builder.node.ports.urls.client = told.iter().map(Url::advertised).collect();
        let mut metrics = self.urls("listen-metrics-urls")?;
        if !has_tls && metrics.iter().any(|url| url.0.is_tls) {
            return Err(usage("--listen-metrics-urls can use TLS only if one of --listen-client-urls does"));
        }
        let first = metrics.iter().position(|url| !url.0.is_tls && url.tcp().is_some());
        if let Some(first) = first.and_then(|at| metrics.remove(at).tcp().cloned()) {
            self.set(Setting::OpsAddr, first, |s, a| s.node.ops_addr = Some(a));
        }
        self.builder.node.ports.ops_listeners = metrics.into_iter().map(|url| url.0).collect();
        Ok(())
    }

    pub(super) fn peer_addresses(&mut self) -> Result<(), CliError> {
        let (listening, told) = (self.urls("listen-peer-urls")?, self.urls("initial-advertise-peer-urls")?);
        if listening.iter().any(|url| url.0.is_tls != listening[0].0.is_tls) {
            return Err(usage("--listen-peer-urls must all use TLS, or none of them"));
        }
        self.builder.node.ports.peer_listeners = listening.iter().map(|url| url.0.place.clone()).collect();
        self.builder.node.ports.reuses_ports = self.given.is("socket-reuse-port", "true");
        self.builder.node.ports.has_dual_wildcard = true;
        let address = listening.iter().find_map(Url::tcp).cloned().unwrap_or_else(|| localhost(2380));
        self.set(Setting::PeerAddr, address, |s, a| s.node.peer_addr = a);
        let mut is_tls = listening.iter().chain(&told).any(|url| url.0.is_tls);
        if let Some(given) = self.given.get("initial-cluster") {
            is_tls |= self.initial_cluster(given)?;
        }
        // Without TCP, the address to listen on cannot stand in for the advertised one.
        let has_tcp = listening.iter().any(|url| url.tcp().is_some());
        self.advertise_to_peers(if told.is_empty() && !has_tcp { &listening } else { &told })?;
        let self_signs = self.given.is("peer-auto-tls", "true");
        self.builder.node.ports.self_signs_for_peers = is_tls && self_signs;
        if self_signs && self.given.get("peer-cert-file").is_some() {
            self.warnings.push("--peer-auto-tls has no effect: --peer-cert-file is set".into());
        } else if self_signs && !is_tls {
            return Err(usage(
                "--peer-auto-tls would encrypt nothing: use https:// in the peer URLs of all members, or remove it",
            ));
        }
        self.wants_peer_tls = (is_tls && !self_signs).then(|| "a peer URL with https://".to_owned());
        if let Some(may_form) = self.choice("initial-cluster-state", &[("new", true), ("existing", false)])? {
            self.set(Setting::FormCluster, may_form, |s, may_form| s.node.may_form_cluster = Some(may_form));
        }
        Ok(())
    }

    fn advertise_to_peers(&mut self, told: &[Url]) -> Result<(), CliError> {
        let ports = &mut self.builder.node.ports;
        ports.urls.peer = told.iter().map(Url::advertised).collect();
        if !ports.urls.fits() {
            return Err(usage("the advertised URLs take more than 8 KiB"));
        }
        // `MemberAdd` has reserved the URL that comes first in the list of members.
        let listed = ports
            .listed_urls
            .iter()
            .filter_map(|(_, listed)| told.iter().find(|url| url.advertised() == *listed));
        let first = listed.chain(told).find_map(Url::dialled);
        match first {
            Some(first) => {
                self.set(Setting::AdvertisePeerAddr, first, |s, a| s.advertise_peer_addr = Some(a));
            }
            None => self.builder.hides_peer_addr = !told.is_empty(),
        }
        Ok(())
    }

    /// Sets the first members, and returns whether one of their URLs has TLS.
    fn initial_cluster(&mut self, given: &GivenValue) -> Result<bool, CliError> {
        let malformed = || given.invalid("expected name=http://host:port");
        let mut peers: Vec<ListedPeer> = Vec::new();
        let mut is_tls = false;
        for member in entries(&given.text()) {
            let (name, url) = member.split_once('=').ok_or_else(malformed)?;
            let name: Name = name.parse().map_err(|error| given.invalid(error))?;
            let url: Url = url.parse().map_err(|error| given.invalid(error))?;
            is_tls |= url.0.is_tls;
            let listed = &mut self.builder.node.ports.listed_urls;
            if listed.iter().any(|(_, other)| *other == url.advertised()) {
                return Err(given.invalid(format!("{} is listed twice", url.advertised())));
            }
            listed.push((name.clone(), url.advertised()));
            if peers.iter().all(|peer| peer.name != name) {
                // Members are dialled by their URLs. For a Unix socket, this list only needs an address that is unique.
                let address =
                    url.dialled().unwrap_or_else(|| Address { host: format!("{name}.invalid"), port: 1 });
                peers.push(ListedPeer { name, address });
            }
        }
        let shown: Vec<_> = peers.iter().map(|peer| format!("{}/{}", peer.name, peer.address)).collect();
        let shown = shown.join(",");
        let cluster = list_peers(peers.into_iter().map(Ok)).map_err(|error| {
            rejected(
                &SettingProblem::Flag(ValueError::new(shown.clone(), &error)).of(Setting::InitialCluster),
            )
        })?;
        self.claim(Setting::InitialCluster, shown).initial_cluster = Some(cluster);
        Ok(is_tls)
    }

    pub(super) fn tls(&mut self) -> Result<(), CliError> {
        let given = self.given;
        let demand = |name| given.get(name).filter(|given| given.value == "true");
        let needs = NEEDS.map(|(name, needed)| (given.get(name), needed));
        for (flag, needed) in [(demand("client-cert-auth"), "trusted-ca-file")].into_iter().chain(needs) {
            if let (Some(flag), None) = (flag, given.get(needed)) {
                return Err(CliError::Usage(format!("{} needs --{needed}", flag.origin)));
            }
        }
        if let Some(flag) = demand("peer-client-cert-auth") {
            self.wants_peer_tls = Some(flag.origin.clone());
        }
        for setting in UNCHANGED {
            self.pass_on(setting)?;
        }
        let file = |name| given.get(name).map(|given| given.value.clone().into());
        if let (Some((cert, key)), None) =
            (file("peer-cert-file").zip(file("peer-key-file")), given.get("peer-trusted-ca-file"))
        {
            let restricts = ["peer-cert-allowed-hostname", "peer-cert-allowed-cn"]
                .iter()
                .any(|name| given.get(name).is_some());
            let is_mutual = restricts || demand("peer-client-cert-auth").is_some();
            self.builder.node.ports.peer_identity = Some((IdentitySettings { cert, key }, is_mutual));
            self.warnings
                .push("without --peer-trusted-ca-file, peers are verified with the system's CAs".into());
            self.wants_peer_tls = None;
        } else {
            for setting in [Setting::PeerTlsCert, Setting::PeerTlsKey, Setting::PeerTlsCa] {
                self.pass_on(setting)?;
            }
        }
        let peer = &mut self.builder.node.ports.peer_tls;
        (peer.crl, peer.allowed_names) = (file("peer-crl-file"), given.list("peer-cert-allowed-hostname"));
        if let Some((cert, key)) = file("peer-client-cert-file").zip(file("peer-client-key-file")) {
            peer.dial_with(IdentitySettings { cert, key });
        }
        peer.allowed_common_names = given.list("peer-cert-allowed-cn");
        let mut client = self.protocol()?;
        (client.crl, client.allowed_names) =
            (file("client-crl-file"), given.list("client-cert-allowed-hostname"));
        self.builder.node.ports.client_tls = client;
        Ok(())
    }

    /// Versions and cipher suites of the client port.
    fn protocol(&mut self) -> Result<PortSettings, CliError> {
        let mut port = PortSettings::default();
        (port.version_min, port.version_max) =
            (self.parsed("tls-min-version")?, self.parsed("tls-max-version")?);
        if port.version_max.is_some_and(|newest| Some(newest) < port.version_min) {
            return Err(usage("--tls-min-version is above --tls-max-version"));
        }
        let Some(given) = self.given.get("cipher-suites") else { return Ok(port) };
        port.cipher_suites = self.given.list("cipher-suites");
        let (known, lacking): (Vec<&str>, Vec<&str>) =
            port.cipher_suites.iter().map(String::as_str).partition(|name| PortSettings::has_suite(name));
        // Go has these, too: suites with CBC, RC4 or without forward secrecy.
        let is_outdated = |name: &&str| {
            name.starts_with("TLS_RSA_WITH_") || name.contains("_CBC_") || name.contains("_RC4_")
        };
        if let Some(unknown) = lacking.iter().find(|name| !is_outdated(name)) {
            return Err(given.invalid(format!("{unknown} is not a cipher suite")));
        }
        if port.version_max == Some(TlsVersion::Tls12) && !known.iter().any(|name| name.contains("_WITH_")) {
            return Err(given.invalid("TLS 1.2 needs a suite with ECDHE, and AES-GCM or ChaCha20"));
        }
        if !lacking.is_empty() {
            self.warnings.push(format!(
                "these cipher suites in {} are not offered: {}",
                given.origin,
                lacking.join(", ")
            ));
        }
        Ok(port)
    }
}
