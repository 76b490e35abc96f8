//! Every finding, with its words. `docs/health.md` lists them, and a test compares the two.

use kuberaft_types::internal::{Finding, Severity, shown_name};

use super::vitals::Ailment;

const MANUAL: &str = "https://github.com/kuberaft/kuberaft/blob/main/docs/";

pub(super) struct FindingText {
    pub(super) code: &'static str,
    pub(super) severity: Severity,
    /// `{}` stands for a member. Without it, the finding is about the cluster.
    pub(super) summary: &'static str,
    advice: &'static str,
    pub(super) page: &'static str,
}

macro_rules! findings {
    ($($name:ident $code:literal $severity:ident $page:literal $summary:literal $advice:literal;)*) => {
        /// A kind of finding. Its code is part of the HTTP API and of the metrics.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum FindingCode { $($name),* }

        impl FindingCode {
            pub(super) const ALL: &[Self] = &[$(Self::$name),*];

            pub(super) fn text(self) -> FindingText {
                match self {
                    $(Self::$name => FindingText {
                        code: $code, severity: Severity::$severity, summary: $summary, advice: $advice, page: $page,
                    }),*
                }
            }
        }
    };
}

findings! {
    NoQuorum "no_quorum" Critical "repair/down.md#there-is-no-leader" "No majority of the voters is responding."
        "Writes and linearizable reads fail until enough members are back.";
    NoLeader "no_leader" Critical "repair/down.md#there-is-no-leader" "There is no leader."
        "Writes and linearizable reads fail until a majority elects one.";
    QuotaExceeded "quota_exceeded" Critical "repair/full.md#it-is-full" "The store has reached its quota."
        "New data is rejected. Free space in the store, or raise --quota-bytes on all members.";
    MemoryQuotaExceeded "memory_quota_exceeded" Critical "repair/full.md#it-is-full" "The store has reached its memory quota."
        "New data is rejected. Free space in the store, or give all members more memory and raise --memory-quota-bytes.";
    AlarmRaised "alarm_raised" Critical "repair/full.md#it-is-full" "An administrator has raised the NOSPACE alarm."
        "New data is rejected until “etcdctl alarm disarm” clears it.";
    Fenced "fenced" Critical "repair/fix-standby.md#a-cluster-is-fenced" "This cluster is fenced."
        "It refuses writes, and its data may be out of date. Move its clients to the promoted standby.";
    StateDiffers "state_differs" Critical "repair.md#members-have-different-data" "The state of {} differs from another member's."
        "Find out which copy is right before you replace any.";

    MemberDown "member_down" Warning "repair/down.md#a-member-is-down" "{} is not responding."
        "Check its process and the network.";
    LinkDown "link_down" Warning "repair/sick.md#a-link-is-slow-or-down" "{} receives nothing from a member that is running."
        "Check the network between the two, in both directions.";
    LogStalled "log_stalled" Warning "repair/sick.md#a-member-is-sick" "The disk of {} has stalled in a flush of the log."
        "Other members take over if they can. Check the volume.";
    ReadsStalled "reads_stalled" Warning "repair/sick.md#a-member-is-sick" "The disk of {} has stalled in a read of values."
        "Other members take over if they can. Check the volume.";
    CheckpointStalled "checkpoint_stalled" Warning "repair/sick.md#a-member-is-sick" "The disk of {} has stalled in a checkpoint."
        "Other members take over if they can. Check the volume.";
    SlowCpu "slow_cpu" Warning "repair/sick.md#a-member-is-sick" "{} is slow: it gets much less CPU time than the others."
        "Check its CPU limit, swapping, and the other work on its machine.";
    SlowDisk "slow_disk" Warning "repair/sick.md#a-member-is-sick" "{} is slow: its disk takes much longer than the others'."
        "Check whether the volume is throttled, shared or failing.";
    SlowNetwork "slow_network" Warning "repair/sick.md#a-member-is-sick" "{} is slow: its messages take much longer than the others'."
        "Check its network for packet loss. If it is far away on purpose, raise --heartbeat-interval.";
    NotCaughtUp "not_caught_up" Warning "repair/sick.md#a-member-is-sick" "The data is not up to date on {}."
        "It is not ready until it has caught up with the leader.";
    CutOff "cut_off" Warning "repair/sick.md#a-link-is-slow-or-down" "{} is not in touch with the leader."
        "Writes and linearizable reads fail there. Check the network in both directions.";
    Unapplied "unapplied" Warning "repair/down.md#a-member-has-stopped-applying" "Apply is behind on {}."
        "Reads there wait until it has caught up.";
    NotVoting "not_voting" Warning "repair/down.md#a-learner-is-not-promoted" "The promotion to voter is pending for {}."
        "Do not stop another member until it is complete.";
    Waiting "waiting" Warning "troubleshooting.md" "{} is waiting." "";
    DiskLow "disk_low" Warning "repair/full.md#a-disk-is-filling-up" "The disk is nearly full on {}."
        "No new data is stored there. Enlarge the disk, delete other files, or delete keys and compact.";
    LogDamaged "log_damaged" Warning "repair.md#the-log-or-the-stored-keys-are-damaged" "The log of {} is damaged."
        "It drops the damaged part, unless repairs are off. Do not restart it before, and check its disk.";
    StateDamaged "state_damaged" Warning "repair.md#the-log-or-the-stored-keys-are-damaged" "The stored state of {} is damaged."
        "It writes the state again, unless repairs are off or the disk is full. Check its disk.";
    ValueDamaged "value_damaged" Warning "repair.md#a-value-is-damaged" "{} has failed to read a value from its disk."
        "It takes another member's copy if it can. If this lasts, its log names the key and the way out.";
    RepairBlocked "repair_blocked" Warning "repair.md#a-repair-is-blocked" "{} is damaged and cannot repair itself." "";
    PodStuck "pod_stuck" Warning "repair/down.md#a-member-is-down" "The pod of {} is stuck." "";
    KubernetesDenied "kubernetes_denied" Warning "changing-values.md#a-new-service-account" "The Kubernetes API denies access to {}." "";
    ServiceMissing "service_missing" Warning "troubleshooting.md#on-kubernetes" "The members' headless Service lists no pod." "";
    QuotaTooSmall "quota_too_small" Warning "changing-values.md#less-memory-or-a-lower-quota" "The data exceeds a quota of {}."
        "New data would be rejected if it became the leader. Give it more memory or a higher quota, or delete keys.";
    NearQuota "near_quota" Warning "repair/full.md#it-is-full" "The store is near its quota."
        "At the quota, new data is rejected. Free space in the store, or raise --quota-bytes on all members.";
    NearMemoryQuota "near_memory_quota" Warning "repair/full.md#it-is-full" "The store is near its memory quota."
        "At the quota, new data is rejected. Free space in the store, or give all members more memory and raise --memory-quota-bytes.";
    TenantNearQuota "tenant_near_quota" Warning "access.md" "A tenant is near its quota."
        "Writes that would exceed it are rejected. “kuberaft quota list” shows which one it is.";
    AccessNotApplied "access_not_applied" Warning "troubleshooting.md#declared-access-is-not-applied" "The declared users and roles cannot be applied."
        "The leader's log and Events say why.";
    FollowTrouble "follow_trouble" Warning "repair/fix-standby.md#copying-has-stopped" "This cluster has trouble following its source."
        "Its data may be out of date.";
    ArchiveLate "archive_late" Warning "repair/fix-backups.md#the-archive" "The archiver has stopped reporting."
        "Writes since its last report may not be in the archive.";
    ArchiveWithoutBase "archive_without_base" Warning "repair/fix-backups.md#the-archive" "The archive has no current base backup."
        "Its newest entries cannot be restored until the archiver has taken one.";
    CertificateExpired "certificate_expired" Warning "troubleshooting.md#a-certificate-expires" "A certificate of {} has expired."
        "New connections fail until it is renewed.";

    CertificateExpiring "certificate_expiring" Advice "troubleshooting.md#a-certificate-expires" "A certificate of {} expires within a week."
        "Renew it. The member reloads the files without a restart.";
    Repaired "repaired" Advice "repair.md" "{} has repaired its data in the last 24 hours."
        "Check its disk. Keep any data that it has set aside until the cluster is healthy.";
    NoAuthentication "no_authentication" Advice "access.md" "Authentication is disabled."
        "Whoever reaches the client port can read and change every key.";
    NoClientTls "no_client_tls" Advice "tls.md" "Clients connect without TLS."
        "Values and passwords cross the network in plain text.";
    NoRecentBackup "no_recent_backup" Advice "repair/fix-backups.md#a-backup-is-overdue" "No backup is known from the last two days."
        "Replication does not protect against a wrong delete. Schedule “kuberaft snapshot save”, or run an archiver.";
    SingleVoter "single_voter" Advice "members.md" "There is only one voter."
        "Three voters tolerate a failure.";
    EvenVoters "even_voters" Advice "repair/down.md#the-number-of-voters-is-even" "The number of voters is even."
        "One voter fewer would tolerate as many failures.";
    MajorityOnOneMachine "majority_on_one_machine" Advice "repair/down.md#a-majority-runs-in-one-place" "A majority of the voters runs on one machine."
        "Losing that machine stops the cluster.";
    MajorityInOneZone "majority_in_one_zone" Advice "repair/down.md#a-majority-runs-in-one-place" "A majority of the voters runs in one zone."
        "Losing that zone stops the cluster. Spread the members over three zones.";
    SlowFlushes "slow_flushes" Advice "repair/sick.md#flushes-are-slow" "Flushes take over 25 ms on {}."
        "Every write waits for a majority to flush. Use a faster disk.";
}

impl FindingCode {
    #[must_use]
    pub fn as_str(self) -> &'static str {
        self.text().code
    }

    pub(super) fn parse(code: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|known| known.as_str() == code)
    }

    /// Returns this finding about a member, or about its cluster if the sentence names no member.
    pub(super) fn about(self, member: &str, detail: &str) -> Finding {
        let FindingText { code, severity, summary, advice, page } = self.text();
        // Without advice of its own, the finding passes on a member's message.
        let (advice, detail) =
            if advice.is_empty() { (sentence(detail), "") } else { (advice.to_owned(), detail) };
        Finding {
            severity,
            code: code.into(),
            subject: if summary.contains("{}") { member.into() } else { String::new() },
            summary: naming(summary, member),
            advice,
            detail: detail.into(),
            runbook: format!("{MANUAL}{page}"),
        }
    }
}

impl From<Ailment> for FindingCode {
    fn from(ailment: Ailment) -> Self {
        match ailment {
            Ailment::LogStalled => Self::LogStalled,
            Ailment::ReadsStalled => Self::ReadsStalled,
            Ailment::CheckpointStalled => Self::CheckpointStalled,
            Ailment::SlowCpu => Self::SlowCpu,
            Ailment::SlowDisk => Self::SlowDisk,
            Ailment::SlowNetwork => Self::SlowNetwork,
            Ailment::Stuck => Self::NotCaughtUp,
        }
    }
}

/// Puts a member in the place of `{}`. Its name keeps its case, so that it can be copied.
pub(super) fn naming(text: &str, member: &str) -> String {
    let noun = if text.starts_with("{}") { "Node" } else { "node" };
    text.replacen("{}", &format!("{noun} {}", shown_name(member)), 1)
}

fn sentence(message: &str) -> String {
    // A message may begin with the name of a pod.
    let is_word = message.split(' ').next().is_some_and(|first| first.chars().all(char::is_alphabetic));
    let mut text = format!("{}.", message.trim_end_matches('.'));
    if let Some(initial) = text.get_mut(..1).filter(|_| is_word) {
        initial.make_ascii_uppercase();
    }
    text
}
