//! What an import would leave out or store wrongly. The user has to confirm each of these.

use kuberaft_types::internal::shown_key;

/// A file may have other names in each line.
const UNKNOWN_FIELDS_MAX: usize = 10;

/// A way in which the store would differ from what was exported.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Loss {
    Leased,
    UnknownField(String),
    ConsulFlags,
    /// etcdctl was run with `--limit`.
    Incomplete,
    /// etcdctl was run with `--keys-only`.
    NoValues,
    LooksLikeEtcd,
    LooksLikeConsul,
}

impl Loss {
    fn describe(&self) -> String {
        match self {
            Self::Leased => "keys with a TTL or a lease are skipped, because an export does not have their remaining time. \
                             Their owner may recreate them; otherwise write them with `kuberaft put --ttl`"
                .into(),
            Self::UnknownField(name) if name.eq_ignore_ascii_case("ttl") => format!(
                "the unknown field `{name}` is dropped; imported keys never expire, so write those with `kuberaft put --ttl`"
            ),
            Self::UnknownField(name) => format!("the unknown field `{}` is dropped", shown_key(name.as_bytes())),
            Self::ConsulFlags => "Consul's `flags` are not supported, so they are dropped".into(),
            Self::Incomplete => {
                "the export has only a part of the keys (`more` is true): export them without --limit".into()
            }
            Self::NoValues => "no key has a value, so all become empty: export them without --keys-only".into(),
            Self::LooksLikeEtcd => "this looks like an export of etcdctl, but its base64 keys and values are stored undecoded. \
                                    Pass --from etcd to decode them, or --from kuberaft if they are text"
                .into(),
            Self::LooksLikeConsul => "this looks like an export of Consul, but its base64 values are stored undecoded. \
                                      Pass --from consul to decode them, or --from kuberaft if they are text"
                .into(),
        }
    }
}

/// Each kind of loss in a file, with the line that first shows it.
#[derive(Default)]
pub(super) struct Losses {
    found: Vec<(u64, Loss)>,
    /// Those that later lines have disproved.
    ruled_out: Vec<Loss>,
}

impl Losses {
    pub(super) fn add(&mut self, line: u64, loss: Loss) {
        let is_known = self.ruled_out.contains(&loss) || self.found.iter().any(|(_, known)| *known == loss);
        if !is_known {
            self.found.push((line, loss));
        }
    }

    pub(super) fn add_unknown_field(&mut self, line: u64, name: String) {
        let named = self.found.iter().filter(|(_, loss)| matches!(loss, Loss::UnknownField(_))).count();
        if named < UNKNOWN_FIELDS_MAX {
            self.add(line, Loss::UnknownField(name));
        }
    }

    /// Withdraws a suspicion, for the rest of the file too.
    pub(super) fn rule_out(&mut self, loss: Loss) {
        if !self.ruled_out.contains(&loss) {
            self.found.retain(|(_, known)| *known != loss);
            self.ruled_out.push(loss);
        }
    }

    /// Returns a sentence for each, about the file `name`.
    pub(super) fn describe(&self, name: &str) -> Vec<String> {
        self.found.iter().map(|(line, loss)| format!("line {line} of {name}: {}", loss.describe())).collect()
    }
}
