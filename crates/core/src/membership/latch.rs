//! The latch: one record outside of the members' disks that says which cluster was formed, so that lost volumes never
//! lead to a second one.

use kuberaft_types::ClusterId;

use super::Permission;

/// What the latch says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Latch {
    /// The API server does not answer.
    Unreachable,
    /// The API server answers with this HTTP status instead: a right is missing.
    Refused(u16),
    /// It holds something else than a cluster's id: it was edited.
    Garbled,
    /// There is none.
    Missing,
    /// No cluster was formed.
    Empty,
    /// This cluster was formed.
    Filled(ClusterId),
}

/// What a member of a cluster does at its start about the latch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wake {
    /// It starts; there is nothing to write.
    Start,
    /// It starts; its leader writes the id into the latch.
    StartAndFill,
    /// It must not start: the latch belongs to another cluster.
    Refuse(ClusterId),
}

impl Permission {
    /// Whether a node has it where there is no latch: nobody else decides, and nobody knows who was told of an intent.
    ///
    /// # Errors
    /// Why not.
    pub fn without_latch(self) -> Result<(), String> {
        match self {
            Self::ForgetIntent => Err("another node may already have been invited".into()),
            Self::Intend | Self::Form(_) | Self::BeBound(_) => Ok(()),
        }
    }
}

/// Whether the latch permits what a node on its way into a cluster wants to do. For [`Permission::Form`] it was to be filled
/// before. `claims` are those of the expected pods' volumes.
///
/// # Errors
/// What is waited for, for people.
pub fn permits(latch: Latch, permission: Permission, name: &str, claims: &[String]) -> Result<(), String> {
    match (permission, latch) {
        (Permission::Intend, _) => may_form(latch, None, name, claims),
        (Permission::Form(_), Latch::Empty) => {
            Err("cannot record the cluster id in the ConfigMap; retrying".into())
        }
        (Permission::Form(id), _) => may_form(latch, Some(id), name, claims),
        // It is filled before anyone is told.
        (Permission::ForgetIntent, Latch::Empty) => Ok(()),
        (Permission::ForgetIntent, _) => {
            Err(format!("another node may already know the cluster id in ConfigMap {name}"))
        }
        (Permission::BeBound(id), Latch::Filled(filled)) if id == filled => Ok(()),
        (Permission::BeBound(id), Latch::Filled(filled)) => {
            Err(format!("ConfigMap {name} names cluster {filled}, so this pod will not join {id}"))
        }
        (Permission::BeBound(_), _) => {
            Err(format!("ConfigMap {name} must name the cluster before this pod can join one"))
        }
    }
}

/// Whether a node whose disk and whose peers' disks are all empty may form a cluster under the id `intended` (its own
/// intent from before a crash, if any). `claims` are those of the expected pods' volumes.
///
/// # Errors
/// What is waited for, for people.
fn may_form(latch: Latch, intended: Option<ClusterId>, name: &str, claims: &[String]) -> Result<(), String> {
    match latch {
        Latch::Empty => Ok(()),
        Latch::Filled(id) if Some(id) == intended => Ok(()),
        Latch::Filled(id) => Err(format!(
            "ConfigMap {name} says that cluster {id} was formed, but none of its volumes is here{}: restore \
             its volumes, or run `kuberaft recover` on one of them; clear the ConfigMap's cluster-id only \
             if that cluster is permanently lost, because a new one is then formed",
            if claims.is_empty() {
                String::new()
            } else {
                format!(" ({} hold none of its data)", claims.join(", "))
            }
        )),
        Latch::Refused(_) | Latch::Garbled => Err(unusable(latch, name).unwrap_or_default()),
        Latch::Missing => Err(format!(
            "ConfigMap {name} not found: the chart creates it, and nodes do not form a cluster without it"
        )),
        Latch::Unreachable => Err(format!(
            "the Kubernetes API is not responding: ConfigMap {name} must be read before a cluster is formed"
        )),
    }
}

/// What is wrong with a latch that somebody has to mend; `None` if nobody has to.
#[must_use]
pub fn unusable(latch: Latch, name: &str) -> Option<String> {
    match latch {
        Latch::Refused(status) => Some(format!(
            "the Kubernetes API denies access to ConfigMap {name} (HTTP {status}): this pod's service \
             account needs the get and patch permissions on it"
        )),
        Latch::Garbled => Some(format!(
            "ConfigMap {name} was edited and holds an invalid cluster id: restore the id of the cluster \
             that was formed here, as recorded in its volumes and backups"
        )),
        Latch::Unreachable | Latch::Missing | Latch::Empty | Latch::Filled(_) => None,
    }
}

/// What a node that belongs to cluster `own` does. Without an answer it starts: Raft never depends on the API server.
#[must_use]
pub fn wake(latch: Latch, own: ClusterId) -> Wake {
    match latch {
        Latch::Filled(id) if id != own => Wake::Refuse(id),
        Latch::Filled(_) | Latch::Unreachable | Latch::Refused(_) | Latch::Garbled => Wake::Start,
        Latch::Missing | Latch::Empty => Wake::StartAndFill,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWN: ClusterId = ClusterId(7);
    const OTHER: ClusterId = ClusterId(8);

    #[test]
    fn only_an_empty_latch_lets_a_cluster_be_formed() {
        assert_eq!(may_form(Latch::Empty, None, "kv-cluster", &[]), Ok(()));
        let refused = Latch::Refused(403);
        for latch in [Latch::Filled(OTHER), Latch::Missing, Latch::Unreachable, refused, Latch::Garbled] {
            let why = may_form(latch, None, "kv-cluster", &[]).unwrap_err();
            assert!(why.contains("kv-cluster"), "{why}");
            assert!(may_form(latch, Some(OWN), "kv-cluster", &[]).is_err(), "{latch:?}");
        }
    }

    #[test]
    fn a_right_that_is_missing_and_an_edited_latch_are_not_an_absent_api_server() {
        let why = |latch| may_form(latch, None, "kv-cluster", &[]).unwrap_err();
        assert!(why(Latch::Unreachable).contains("is not responding"));
        assert!(why(Latch::Refused(403)).contains("(HTTP 403): this pod's service account needs"));
        assert!(why(Latch::Garbled).contains("was edited"));
    }

    #[test]
    fn the_volumes_that_are_missed_are_named() {
        let claims = ["data-kv-0".to_owned(), "data-kv-1".to_owned()];
        let why = may_form(Latch::Filled(OTHER), None, "kv-cluster", &claims).unwrap_err();
        assert!(
            why.contains("none of its volumes is here (data-kv-0, data-kv-1 hold none of its data)"),
            "{why}"
        );
        assert!(why.contains("kuberaft recover") && why.contains("permanently lost"), "{why}");
    }

    #[test]
    fn an_interrupted_forming_continues_under_its_own_id() {
        assert_eq!(may_form(Latch::Filled(OWN), Some(OWN), "kv-cluster", &[]), Ok(()));
    }

    #[test]
    fn nobody_is_told_or_bound_before_the_latch_names_the_cluster() {
        let permits = |latch, permission| permits(latch, permission, "kv-cluster", &[]).is_ok();
        let latches = [Latch::Empty, Latch::Filled(OWN), Latch::Filled(OTHER), Latch::Unreachable];
        let table = [
            (Permission::Intend, [true, false, false, false]),
            (Permission::Form(OWN), [false, true, false, false]),
            (Permission::ForgetIntent, [true, false, false, false]),
            (Permission::BeBound(OWN), [false, true, false, false]),
        ];
        for (permission, expected) in table {
            assert_eq!(latches.map(|latch| permits(latch, permission)), expected, "{permission:?}");
        }
    }

    #[test]
    fn a_cluster_starts_again_unless_the_latch_is_another_ones() {
        let cases = [
            (Latch::Filled(OWN), Wake::Start),
            (Latch::Unreachable, Wake::Start),
            (Latch::Refused(403), Wake::Start),
            (Latch::Garbled, Wake::Start),
            (Latch::Missing, Wake::StartAndFill),
            (Latch::Empty, Wake::StartAndFill),
            (Latch::Filled(OTHER), Wake::Refuse(OTHER)),
        ];
        for (latch, expected) in cases {
            assert_eq!(wake(latch, OWN), expected, "{latch:?}");
        }
    }
}
