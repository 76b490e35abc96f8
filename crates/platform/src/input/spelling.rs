//! Suggestions for misspelt names of settings.

/// Jaro similarity above which a name is suggested; clap uses the same for flags.
const SIMILARITY_MIN: f64 = 0.7;
/// No name is longer, and the comparison takes quadratic time.
const NAME_BYTES_MAX: usize = 128;

/// Returns the candidate that `name` is most likely a misspelling of, if any is close. Case and the choice of `-` or `_` do
/// not count.
pub fn nearest<'a>(name: &str, candidates: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    if name.len() > NAME_BYTES_MAX {
        return None;
    }
    let plain = |name: &str| name.to_ascii_lowercase().replace('_', "-");
    let name = plain(name);
    let scored = candidates.into_iter().map(|candidate| (strsim::jaro(&name, &plain(candidate)), candidate));
    let close = scored.filter(|(similarity, _)| *similarity > SIMILARITY_MIN);
    close.max_by(|one, other| one.0.total_cmp(&other.0)).map(|(_, candidate)| candidate)
}

/// Returns whether `word` may be `name` with a typing mistake or another ending. Short words that merely share some letters, such
/// as `leader` and `lease`, pass the measure of [`nearest`] and not this one.
#[must_use]
pub fn is_slip_for(word: &str, name: &str) -> bool {
    let word = word.to_ascii_lowercase();
    word.len() <= NAME_BYTES_MAX
        && (name.starts_with(&word)
            || word.starts_with(name)
            || strsim::osa_distance(&word, name) <= (word.len() / 4).max(1))
}

/// Returns how many letters must be added, removed, replaced or swapped to turn `word` into `name`. Case does not count.
#[must_use]
pub fn typos_between(word: &str, name: &str) -> usize {
    if word.len() > NAME_BYTES_MAX {
        return usize::MAX;
    }
    strsim::osa_distance(&word.to_ascii_lowercase(), &name.to_ascii_lowercase())
}

/// Whether Kubernetes sets this variable for a Service. If the Service is called `kuberaft` or `etcd`, its variables look
/// like misspelt settings.
#[must_use]
pub fn is_service_link(name: &str, value: &str) -> bool {
    let is_address = ["tcp://", "udp://", "sctp://"].iter().any(|scheme| value.starts_with(scheme));
    let names_port = name.split("_PORT_").skip(1).any(|rest| rest.starts_with(|c: char| c.is_ascii_digit()));
    name.ends_with("_SERVICE_HOST")
        || name.contains("_SERVICE_PORT")
        || names_port
        || (name.ends_with("_PORT") && is_address)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_close_name_is_suggested() {
        let suggest = |name| nearest(name, ["name", "client-addr", "peer-addr", "quota-bytes"]);
        assert_eq!(["client_addr", "clientAddr", "client-address"].map(suggest), [Some("client-addr"); 3]);
        assert_eq!(["QUOTA_BYTE", "quota"].map(suggest), [Some("quota-bytes"); 2]);
        assert_eq!(["nmae", "", "zzz"].map(suggest), [Some("name"), None, None]);
    }

    #[test]
    fn the_variables_of_a_service_are_recognised() {
        for name in ["SERVICE_HOST", "SERVICE_PORT_CLIENT", "PORT", "LEADER_PORT_7001_TCP_ADDR"] {
            assert!(is_service_link(&format!("KUBERAFT_{name}"), "tcp://10.0.0.1:7001"), "{name}");
        }
        assert!(!is_service_link("KUBERAFT_PORT", "7001") && !is_service_link("KUBERAFT_KUBE_SERVICE", "kv"));
    }
}
