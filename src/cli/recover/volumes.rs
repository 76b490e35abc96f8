//! What the volumes of a release hold, and which of them a recovery continues with.

use kuberaft_types::{ClusterId, LogIndex, LogPosition, NodeId, Revision};
use serde::Deserialize;

/// Parts of the errors by which `recover` says that a directory holds no member's data.
const NO_DATA: [&str; 3] =
    ["holds nothing to recover", "holds no node's data", "was removed from its cluster"];

/// What `recover -o json` reports of a member's data.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub(super) struct MemberData {
    pub(super) done: bool,
    pub(super) problem: Option<String>,
    node_id: NodeId,
    pub(super) old_cluster_id: ClusterId,
    pub(super) cluster_id: ClusterId,
    last: LogPosition,
    /// The entry that removed the member, if this is the copy that it left behind.
    pub(super) removed_by: Option<LogIndex>,
    revision: Revision,
    keys: usize,
    /// Absent if the pod runs an earlier release.
    #[serde(default)]
    voters: Vec<NodeId>,
    dropped: Vec<OtherNode>,
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
struct OtherNode {
    node_id: NodeId,
}

/// What one volume holds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum VolumeContent {
    Member(Box<MemberData>),
    Nothing,
    /// It may hold anything, for this reason.
    Unknown(String),
}

impl VolumeContent {
    /// Reads the log of a pod that ran `recover -o json`.
    pub(super) fn from_log(log: &str) -> Self {
        match log.lines().find_map(|line| serde_json::from_str(line).ok()) {
            Some(data) => Self::Member(data),
            None if NO_DATA.iter().any(|text| log.contains(text)) => Self::Nothing,
            None => Self::Unknown(log.trim().trim_start_matches("error: ").to_owned()),
        }
    }

    pub(super) fn describe(&self, cluster: ClusterId) -> String {
        match self {
            Self::Member(data) if data.old_cluster_id == cluster => format!(
                "term {}, index {}, revision {}, {} keys{}",
                data.last.term,
                data.last.index,
                data.revision,
                data.keys,
                if data.removed_by.is_some() { ", left behind by a removed member" } else { "" }
            ),
            Self::Member(data) => format!("data of another cluster, {}", data.old_cluster_id),
            Self::Nothing => "no member's data".to_owned(),
            Self::Unknown(why) => format!("cannot be read: {why}"),
        }
    }
}

/// Returns the member with the latest log, or why there must be no recovery.
pub(super) fn choose(
    cluster: ClusterId,
    volumes: &[(String, VolumeContent)],
    is_forced: bool,
) -> Result<&str, String> {
    let mut left = Vec::new();
    for (member, content) in volumes {
        match content {
            VolumeContent::Member(data) if data.old_cluster_id == cluster => left.push((member, data)),
            VolumeContent::Member(data) if data.removed_by.is_some() => {}
            VolumeContent::Nothing => {}
            _ if is_forced => {}
            _ => {
                return Err(format!(
                    "the volume of {member} may hold data that a recovery would delete. If it is lost for good, delete \
                     its claim or add --force"
                ));
            }
        }
    }
    let latest =
        left.iter().max_by_key(|(_, data)| (data.last.term, data.last.index, data.removed_by.is_none()));
    let (member, data) = latest.ok_or("no volume holds data of this cluster; restore a backup instead")?;
    let members = data.dropped.iter().map(|other| other.node_id).chain([data.node_id]);
    let voters = if data.voters.is_empty() { members.collect() } else { data.voters.clone() };
    let has_data =
        |id: &&NodeId| left.iter().any(|(_, data)| data.node_id == **id && data.removed_by.is_none());
    let present = voters.iter().filter(has_data).count();
    if present > voters.len() / 2 && !is_forced {
        return Err(format!(
            "{present} of {} voters have their data, which is a quorum. Find out why their pods are not \
             serving, or pass --force to recover anyway",
            voters.len()
        ));
    }
    Ok(member)
}

#[cfg(test)]
mod tests {
    use kuberaft_types::{LogIndex, Term};

    use super::*;

    const LOST: ClusterId = ClusterId(7);

    /// A member of a cluster of five voters and the learner 6.
    fn member(id: u64, cluster: ClusterId, term: u64, index: u64) -> VolumeContent {
        let report = serde_json::json!({
            "done": false, "node_id": NodeId(id), "old_cluster_id": cluster, "cluster_id": ClusterId(8),
            "last": LogPosition { term: Term(term), index: LogIndex(index) }, "revision": 5, "keys": 2,
            "voters": ([1, 2, 3, 4, 5].map(NodeId)), "dropped": [],
        });
        VolumeContent::from_log(&format!("error: nothing was changed\n{report}\n"))
    }

    fn chosen(contents: &[VolumeContent], is_forced: bool) -> String {
        let volumes: Vec<_> =
            contents.iter().enumerate().map(|(at, one)| (at.to_string(), one.clone())).collect();
        choose(LOST, &volumes, is_forced).map_or_else(|why| why, str::to_owned)
    }

    #[test]
    fn the_highest_term_wins_over_the_longest_log() {
        let empty = VolumeContent::from_log(
            "error: /data holds nothing to recover: its node has not joined a cluster",
        );
        assert_eq!(chosen(&[member(1, LOST, 2, 90), empty.clone(), member(3, LOST, 3, 50)], false), "2");
        assert!(chosen(&[empty], true).contains("restore a backup"));
    }

    #[test]
    fn a_surviving_quorum_is_not_recovered_and_a_learner_is_no_part_of_one() {
        let left = |third| [member(1, LOST, 2, 9), member(2, LOST, 2, 8), member(third, LOST, 2, 7)];
        assert!(chosen(&left(3), false).starts_with("3 of 5 voters"));
        assert_eq!([chosen(&left(3), true), chosen(&left(6), false)], ["0", "0"]);
    }

    #[test]
    fn copies_of_removed_members_count_by_their_logs_and_form_no_quorum() {
        let removed = |id, cluster, index| match member(id, cluster, 2, index) {
            VolumeContent::Member(data) => {
                VolumeContent::Member(Box::new(MemberData { removed_by: Some(LogIndex(9)), ..*data }))
            }
            other => other,
        };
        let copies =
            [removed(1, LOST, 8), removed(2, LOST, 9), removed(3, LOST, 7), removed(4, ClusterId(9), 99)];
        assert_eq!(chosen(&copies, false), "1");
        assert_eq!(chosen(&[member(1, LOST, 2, 9), removed(2, LOST, 9)], false), "0");
    }

    #[test]
    fn a_volume_with_unknown_or_foreign_data_is_deleted_only_by_force() {
        for other in [VolumeContent::from_log("OOMKilled"), member(2, ClusterId(9), 8, 99)] {
            let volumes = [member(1, LOST, 2, 9), other];
            assert!(chosen(&volumes, false).starts_with("the volume of 1 may hold data"));
            assert_eq!(chosen(&volumes, true), "0");
        }
    }
}
