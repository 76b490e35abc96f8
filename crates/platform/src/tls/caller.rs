//! What the certificate of a caller at the peer port says, beyond that the CA has signed it. The transport decides by it
//! whether the caller is a member, since the same CA may sign for clients.

use kuberaft_client::tls::Wire;
use kuberaft_client::tls::internal::certificates;
use tokio_rustls::rustls::client::verify_server_name;
use tokio_rustls::rustls::pki_types::{CertificateDer, UnixTime};
use tokio_rustls::rustls::server::ParsedCertificate;
use x509_parser::parse_x509_certificate;

use super::{Acceptor, PeerTls};

/// What a member's own settings say about the certificates that the other members call with.
#[derive(Clone, Debug)]
pub(super) struct OwnCall {
    /// What this member presents when it calls.
    pub(super) certificate: CertificateDer<'static>,
    /// That is also its peer port's certificate.
    pub(super) is_also_served: bool,
}

/// The verified chain of a caller.
#[derive(Debug)]
pub struct CallerCertificate {
    leaf: CertificateDer<'static>,
    intermediates: Vec<CertificateDer<'static>>,
    own: OwnCall,
}

impl CallerCertificate {
    /// Returns the certificate on `wire`, or `None` if the handshake has checked all there is to check: it is derived from the
    /// peer secret, it has a name that the operator allows, or none was asked for.
    #[must_use]
    pub fn to_check(tls: &PeerTls, wire: &Wire) -> Option<Self> {
        let own = tls.dialled_port().material().own_call.clone()?;
        let Wire::Tls(stream) = wire else { return None };
        let (leaf, intermediates) = stream.get_ref().1.peer_certificates()?.split_first()?;
        Some(Self { leaf: leaf.clone(), intermediates: intermediates.to_vec(), own })
    }

    /// Returns whether this member calls with a certificate other than its port's. Those of the others need not name a host then.
    #[must_use]
    pub fn members_have_separate_ones(&self) -> bool {
        !self.own.is_also_served
    }

    /// Returns whether a server could present it.
    #[must_use]
    pub fn allows_serving(&self) -> bool {
        let Ok((_, parsed)) = parse_x509_certificate(&self.leaf) else { return false };
        let usage = parsed.extended_key_usage();
        usage.is_ok_and(|usage| usage.is_none_or(|usage| usage.value.any || usage.value.server_auth))
    }

    /// Returns whether it has the subject and the names of this member's own, as when all members share one.
    #[must_use]
    pub fn is_like_own(&self) -> bool {
        let (Ok((_, shown)), Ok((_, own))) =
            (parse_x509_certificate(&self.leaf), parse_x509_certificate(&self.own.certificate))
        else {
            return false;
        };
        shown.subject() == own.subject() && shown.subject_alternative_name() == own.subject_alternative_name()
    }

    /// Returns whether it is valid for `host`, a DNS name or an IP address.
    #[must_use]
    pub fn is_for(&self, host: &str) -> bool {
        let Ok(parsed) = ParsedCertificate::try_from(&self.leaf) else { return false };
        certificates::server_name(host).is_ok_and(|host| verify_server_name(&parsed, &host).is_ok())
    }

    /// Returns whether the client port would accept it as a client's.
    #[must_use]
    pub fn is_accepted_by(&self, client_port: &Acceptor) -> bool {
        client_port.accepted_port().material().callers.as_ref().is_some_and(|verifier| {
            verifier.verify_client_cert(&self.leaf, &self.intermediates, UnixTime::now()).is_ok()
        })
    }

    /// Returns its DNS names.
    #[must_use]
    pub fn dns_names(&self) -> Vec<String> {
        parse_x509_certificate(&self.leaf).map_or_default(|(_, parsed)| certificates::dns_names(&parsed))
    }

    /// Returns its subject, for the log.
    #[must_use]
    pub fn subject(&self) -> String {
        parse_x509_certificate(&self.leaf).map_or_default(|(_, parsed)| parsed.subject().to_string())
    }
}
