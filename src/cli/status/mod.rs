//! `kuberaft status`: asks every endpoint what it knows of itself.

mod names;

use std::collections::BTreeMap;
use std::fmt::Write;
use std::time::Duration;

use clap::Args;
use console::Style;
use indicatif::{BinaryBytes, HumanCount};
use kuberaft_client::client::internal::{QuotaUsage, StatusExtras, full_status};
use kuberaft_client::client::{Client, ClientError, Endpoint, StatusReport};
use kuberaft_client::tls::Connector;
use kuberaft_server::config::Span;
use kuberaft_server::k8s::{RolloutProgress, StatefulSetRollout};
use kuberaft_types::ClusterId;
use kuberaft_types::internal::{Column, Finding, Severity, Table};
use serde::Serialize;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use self::names::Names;
use super::client::{ClientFlags, block_on, unless_interrupted, with_likely_cause};
use super::outcome::Outcome;
use super::output::{Layout, Output};
use super::{CliError, forwarding, print, release_access, terminal};

/// How often is looked while waiting.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);

/// The flags of `status`.
#[derive(Clone, Debug, Args)]
pub(super) struct StatusFlags {
    #[command(flatten)]
    client: ClientFlags,

    /// Query every member of the cluster, instead of only the endpoints
    #[arg(long)]
    members: bool,

    /// Also list what is unwise in production, such as missing backups or TLS
    #[arg(long)]
    advice: bool,

    /// Wait up to this long for every endpoint to become ready
    #[arg(long, value_name = "DURATION")]
    wait: Option<Span>,

    /// With --wait, first wait for the rollout of this StatefulSet, by default in the namespace of --kube, this pod or the kubeconfig
    #[arg(long, value_name = "[NAMESPACE/]NAME", requires = "wait")]
    statefulset: Option<String>,

    #[command(flatten)]
    output: Output,
}

/// What one endpoint answered.
#[derive(Debug, Serialize)]
struct EndpointStatus {
    endpoint: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    status: Option<StatusReport>,
    #[serde(flatten)]
    extras: StatusExtras,
    /// Of the whole cluster, and only in the first answer of a ready node.
    #[serde(flatten)]
    names: Names,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
}

/// Prints the state of every node that can be reached.
pub(super) fn run(args: &StatusFlags) -> Result<(), CliError> {
    let mut answers = match args.wait {
        None => block_on(ask_all(args))?,
        Some(longest) => match block_on(unless_interrupted(wait(args, longest.0)))? {
            Some(answers) => answers,
            None => return Ok(()),
        },
    };
    let several = several_clusters(&answers);
    let ready = answers.iter().position(|answer| answer.status.as_ref().is_some_and(|status| status.healthy));
    if let Some(answer) = ready.filter(|_| several.is_none()).map(|at| &mut answers[at]) {
        answer.names = block_on(async { Ok(Names::ask(&args.client, &answer.extras).await) })?;
    }
    let printed = match args.output.layout() {
        Layout::Table => {
            if args.client.endpoints.are_default() {
                drop_vacant(&mut answers);
            }
            // Each of these speaks for one cluster, and would pass for a verdict on all the nodes.
            let names = answers.iter().map(|answer| answer.names.to_string()).collect();
            let of_cluster =
                [summary(&answers), rollback(&answers), health(&answers, args.advice), Some(names)];
            let of_cluster: String = of_cluster.into_iter().flatten().filter(|_| several.is_none()).collect();
            print::text(&(table(&answers) + &of_cluster))
        }
        Layout::Json => print::json(&answers),
    };
    if let Some(several) = several {
        return Err(CliError::Failed(several));
    }
    if answers.iter().any(|answer| answer.status.is_some()) {
        printed?;
        let mut reports = answers.iter().filter_map(|answer| answer.status.as_ref());
        let is_available = reports.any(|status| status.healthy && status.leader.is_some());
        if is_available { Ok(()) } else { Err(CliError::Negative(Outcome::Unavailable)) }
    } else {
        let suspect = if args.client.endpoints.kube().is_some() { "the pods" } else { "--endpoints" };
        Err(CliError::Detailed(Outcome::Unavailable, format!("no node is reachable; check {suspect}")))
    }
}

/// Leaves out the silent endpoints at whose ports no member can be. The default ones are a guess, and on a member's own machine
/// two of them would look like dead members.
fn drop_vacant(answers: &mut Vec<EndpointStatus>) {
    let port = |address: &str| address.rsplit(':').next().map(str::to_owned);
    let statuses = answers.iter().filter_map(|answer| answer.status.as_ref());
    let members = statuses.flat_map(|status| status.voters.iter().chain(&status.learners));
    let ports: Option<Vec<_>> = members.map(|member| port(member.client_addr.as_deref()?)).collect();
    if let Some(ports) = ports.filter(|ports| !ports.is_empty()) {
        answers.retain(|answer| {
            answer.status.is_some() || port(&answer.endpoint).is_some_and(|own| ports.contains(&own))
        });
    }
}

/// What one look while waiting found.
enum Look {
    Missing(String),
    Ready(Vec<EndpointStatus>),
    /// There is to be nobody who could answer.
    Asleep,
}

/// The answers once all are ready; `None` where there is to be nobody who could answer.
async fn wait(args: &StatusFlags, longest: Duration) -> Result<Option<Vec<EndpointStatus>>, CliError> {
    let deadline = Instant::now() + longest;
    let mut rollout = None;
    if let Some(name) = &args.statefulset {
        let name = match args.client.endpoints.kube().and_then(|kube| kube.split_once('/')) {
            Some((namespace, _)) if !name.contains('/') => format!("{namespace}/{name}"),
            _ => name.clone(),
        };
        let connected = StatefulSetRollout::connect(&name).await;
        rollout = Some(connected.map_err(|error| CliError::Failed(error.to_string()))?);
    }
    let mut said = String::new();
    loop {
        let missing = match look(args, rollout.as_ref()).await? {
            Look::Missing(missing) => missing,
            Look::Ready(answers) => return Ok(Some(answers)),
            Look::Asleep => {
                note!("the StatefulSet is scaled to zero");
                return Ok(None);
            }
        };
        if Instant::now() + LOOK_INTERVAL >= deadline {
            return Err(CliError::Detailed(
                Outcome::Unavailable,
                format!("not ready after {longest:?}: {missing}"),
            ));
        }
        if missing != said {
            note!("waiting: {missing}");
            said = missing;
        }
        sleep(LOOK_INTERVAL).await;
    }
}

async fn look(args: &StatusFlags, rollout: Option<&StatefulSetRollout>) -> Result<Look, CliError> {
    if let Some(rollout) = rollout {
        match rollout.progress().await {
            Ok(RolloutProgress::Done) => {}
            Ok(RolloutProgress::Asleep) => return Ok(Look::Asleep),
            Ok(RolloutProgress::Waiting(what)) => return Ok(Look::Missing(what)),
            Err(error) => return Ok(Look::Missing(error.to_string())),
        }
    }
    // The chart's hook starts before the members have made their CA, so it cannot mount that.
    if let Some(name) = args.statefulset.as_ref().filter(|_| args.client.endpoints.lacks_ca()) {
        let (admin, name) = forwarding::find(name).await?;
        args.client.endpoints.assume(release_access::read(&admin, &name).await);
    }
    let answers = ask_all(args).await?;
    // Only a release enables authentication by itself. Elsewhere, a script waits in order to do that next.
    let missing = answers.iter().find_map(|answer| unready(answer).or_else(|| rollout.and(closed(answer))));
    Ok(missing.map_or(Look::Ready(answers), Look::Missing))
}

/// That the nodes that answered are not of one cluster, and which is of which; `None` if they are.
fn several_clusters(answers: &[EndpointStatus]) -> Option<String> {
    let mut clusters: BTreeMap<ClusterId, Vec<&str>> = BTreeMap::new();
    for answer in answers {
        if let Some(id) = answer.status.as_ref().and_then(|status| status.cluster_id) {
            clusters.entry(id).or_default().push(&answer.endpoint);
        }
    }
    let list: Vec<String> =
        clusters.iter().map(|(id, nodes)| format!("{id} ({})", nodes.join(", "))).collect();
    (list.len() > 1).then(|| format!("these nodes belong to {} clusters: {}", list.len(), list.join(", ")))
}

/// Why requests should not be sent there.
fn unready(answer: &EndpointStatus) -> Option<String> {
    let why = match (&answer.status, &answer.error) {
        (Some(status), _) if status.healthy => return None,
        (Some(status), _) => status.reasons.join("; "),
        (None, error) => error.clone().unwrap_or_default(),
    };
    Some(format!("{}: {why}", answer.endpoint))
}

/// Why a ready member still refuses all keys.
fn closed(answer: &EndpointStatus) -> Option<String> {
    let why = "the declared users are not applied yet; see `kubectl get events`";
    answer.extras.awaits_auth.then(|| format!("{}: {why}", answer.endpoint))
}

/// Asks all endpoints, or with `--members` the members that the first one with an answer knows of.
async fn ask_all(args: &StatusFlags) -> Result<Vec<EndpointStatus>, CliError> {
    let endpoints = args.client.endpoints.all()?;
    let answers = ask_each(args, endpoints.clone()).await?;
    if !args.members {
        return Ok(answers);
    }
    let knows = |answer: &EndpointStatus| answer.status.clone().filter(|status| !status.voters.is_empty());
    let found = endpoints.iter().zip(&answers).find_map(|(asked, answer)| Some((asked, knows(answer)?)));
    let Some((asked, status)) = found else { return Ok(answers) };
    let (mut members, mut silent) = (Vec::new(), Vec::new());
    for member in status.voters.iter().chain(&status.learners) {
        let address = member.client_addr.as_ref().and_then(|address| address.parse().ok());
        match address {
            Some(address) => members.push(Endpoint { address, is_tls: asked.is_tls }),
            None => silent.push(EndpointStatus {
                endpoint: member.name.clone(),
                status: None,
                extras: StatusExtras::default(),
                names: Names::default(),
                error: Some(format!("{asked} does not know its client address")),
            }),
        }
    }
    let mut answers = ask_each(args, members).await?;
    answers.extend(silent);
    Ok(answers)
}

/// Asks these at once; their answers come in the same order.
async fn ask_each(args: &StatusFlags, endpoints: Vec<Endpoint>) -> Result<Vec<EndpointStatus>, CliError> {
    let mut asking = JoinSet::new();
    let tls = args.client.endpoints.connector()?;
    for (at, endpoint) in endpoints.into_iter().enumerate() {
        let (timeout, tls) = (args.client.timeout.0, tls.clone());
        asking.spawn(async move {
            let asked = tokio::time::timeout(timeout, ask(&endpoint, tls.as_ref())).await;
            (at, endpoint, asked.unwrap_or(Err(ClientError::Timeout { sent: true })))
        });
    }
    let mut answers = asking.join_all().await;
    answers.sort_by_key(|(at, ..)| *at);
    let answers = answers.into_iter().map(|(_, endpoint, asked)| {
        let (status, extras, error) = match asked {
            Ok((status, extras)) => (Some(status), extras, None),
            Err(error) => {
                let why = match (args.client.endpoints.pod_at(&endpoint), &error) {
                    // The tunnel closes a connection that it cannot carry to the pod.
                    (Some(pod), ClientError::NotSent(_) | ClientError::Broken(_)) => {
                        format!("pod {pod}: cannot connect to it; `kubectl describe pod` may show why")
                    }
                    (Some(pod), error) => format!("pod {pod}: {error}"),
                    (None, error) => with_likely_cause(error),
                };
                (None, StatusExtras::default(), Some(why))
            }
        };
        EndpointStatus { endpoint: endpoint.to_string(), status, extras, names: Names::default(), error }
    });
    Ok(answers.collect())
}

async fn ask(
    endpoint: &Endpoint,
    tls: Option<&Connector>,
) -> Result<(StatusReport, StatusExtras), ClientError> {
    let tls = tls.filter(|_| endpoint.is_tls);
    full_status(&mut Client::connect_with(&endpoint.address.to_string(), tls).await?).await
}

fn table(answers: &[EndpointStatus]) -> String {
    const HEADINGS: [&str; 8] = ["ENDPOINT", "NAME", "ROLE", "TERM", "LEADER", "COMMIT", "APPLIED", "HEALTH"];
    let columns = HEADINGS.map(|heading| Column::left(Style::new().bold().apply_to(heading).to_string()));
    let rows: Vec<_> =
        answers.iter().filter_map(|answer| Some(row(answer, answer.status.as_ref()?))).collect();
    // A table of no rows says nothing.
    let mut text = if rows.is_empty() { String::new() } else { Table::new(columns, rows).to_string() };
    for answer in answers {
        for reason in answer.status.iter().flat_map(|status| &status.reasons) {
            let reason = terminal::escaped(reason.as_bytes());
            writeln!(text, "{}: {reason}", answer.endpoint).expect("writing to a string cannot fail");
        }
        if let Some(error) = &answer.error {
            let error = styled(&Style::new().red(), error);
            writeln!(text, "{}: {error}", answer.endpoint).expect("writing to a string cannot fail");
        }
    }
    text
}

/// Says whether a rollback is possible, in the words of the most up-to-date node of the newest version. Without a recent upgrade, nobody asks.
fn rollback(answers: &[EndpointStatus]) -> Option<String> {
    let known =
        answers.iter().filter_map(|answer| answer.status.as_ref().zip(answer.extras.rollback.as_ref()));
    if known.clone().all(|(_, rollback)| rollback.settled) {
        return None;
    }
    // A member that is not upgraded yet speaks of going back to the version before its own.
    let (_, rollback) = known.max_by_key(|(status, _)| (status.feature_level, status.applied_index))?;
    Some(format!("{}\n", terminal::escaped(rollback.summary.as_bytes())))
}

/// Describes the store, as the most up-to-date node has it.
fn summary(answers: &[EndpointStatus]) -> Option<String> {
    let known = answers
        .iter()
        .filter_map(|answer| Some((answer.status.as_ref()?, answer.extras.usage?, &answer.extras.quota)));
    let (status, usage, fuller) = known.max_by_key(|(status, ..)| status.applied_index)?;
    // Older members report only this one.
    let total = QuotaUsage {
        name: "quota".into(),
        flag: "--quota-bytes".into(),
        bytes: usage.bytes,
        quota_bytes: usage.quota_bytes,
        ..QuotaUsage::default()
    };
    let quota = fuller.as_ref().unwrap_or(&total);
    let style = match quota.percent() {
        ..80 => Style::new().green(),
        80..100 => Style::new().yellow(),
        _ => Style::new().red(),
    };
    let mut size = BinaryBytes(usage.bytes).to_string();
    if quota.flag != total.flag {
        size = format!("{size}; {}", BinaryBytes(quota.bytes));
    }
    if quota.quota_bytes > 0 {
        let [name, flag] = [&quota.name, &quota.flag].map(|text| terminal::escaped(text.as_bytes()));
        let percent = style.apply_to(format!("{}%", quota.percent()));
        size = format!("{size} of the {} {name} ({percent}), set by {flag}", BinaryBytes(quota.quota_bytes));
    }
    if quota.has_many_leases() {
        size = format!(
            "{size}; {} leases take {} of that",
            HumanCount(quota.leases),
            BinaryBytes(quota.lease_bytes)
        );
    }
    let (keys, plural) = (HumanCount(usage.keys), if usage.keys == 1 { "" } else { "s" });
    Some(format!("\nRevision {}, {keys} key{plural}, {size}\n", status.revision))
}

/// Shows the cluster's health in the words of the node that is best placed to know.
fn health(answers: &[EndpointStatus], lists_advice: bool) -> Option<String> {
    let known = answers.iter().filter_map(|answer| answer.status.as_ref().zip(answer.extras.health.as_ref()));
    let (_, health) =
        known.max_by_key(|(status, _)| (status.leader.is_some(), status.term, status.role == "leader"))?;
    let plain = |text: &str| styled(&Style::new(), text);
    let colour = |severity| match severity {
        Some(Severity::Critical) => Style::new().red(),
        Some(Severity::Warning) => Style::new().yellow(),
        Some(Severity::Advice) => Style::new().cyan(),
        None => Style::new().green(),
    };
    let mut lines = vec![format!(
        "\n{}: {}",
        styled(&colour(health.severity).bold(), &health.headline),
        plain(&health.summary)
    )];
    let (shown, hidden): (Vec<_>, Vec<_>) =
        health.findings.iter().partition(|finding| lists_advice || finding.severity != Severity::Advice);
    for Finding { severity, summary, advice, detail, runbook, .. } in shown {
        lines.push(format!("{}: {}", styled(&colour(Some(*severity)), severity.as_str()), plain(summary)));
        lines.push(format!("  {}", plain(advice)));
        lines.extend((!detail.is_empty()).then(|| format!("  Detail: {}", plain(detail))));
        lines.push(format!("  {}", styled(&Style::new().dim(), runbook)));
    }
    if !hidden.is_empty() {
        let plural = if hidden.len() == 1 { "" } else { "s" };
        lines.push(format!("--advice lists {} suggestion{plural} for production.", hidden.len()));
    }
    Some(lines.join("\n") + "\n")
}

/// Styles text from a server. `console` leaves out the colours unless standard output is a terminal that wants them.
fn styled(style: &Style, text: &str) -> String {
    style.apply_to(terminal::escaped(text.as_bytes())).to_string()
}

fn row(answer: &EndpointStatus, status: &StatusReport) -> [String; 8] {
    let leader = status.leader.as_ref();
    let leader = leader.map(|leader| leader.name.clone().unwrap_or_else(|| leader.node_id.to_string()));
    let plain = Style::new();
    let mut findings = answer.extras.health.iter().flat_map(|health| &health.findings);
    let is_named =
        findings.any(|finding| finding.subject == status.name && finding.severity != Severity::Advice);
    let (health, colour) = match (status.healthy, status.reasons.is_empty() && !is_named) {
        (true, true) => ("ok", Style::new().green()),
        (true, false) => ("warning", Style::new().yellow()),
        (false, _) => ("not ready", Style::new().red()),
    };
    [
        answer.endpoint.clone(),
        styled(&plain, &status.name),
        styled(&if status.role == "leader" { Style::new().cyan() } else { Style::new() }, &status.role),
        status.term.to_string(),
        styled(&plain, leader.as_deref().unwrap_or("none")),
        status.commit_index.to_string(),
        status.applied_index.to_string(),
        styled(&colour, health),
    ]
}

#[cfg(test)]
mod tests {
    use kuberaft_client::client::internal::RollbackReport;
    use kuberaft_client::client::wire::MemberReport;
    use kuberaft_types::{FeatureLevel, LogIndex, NodeId, Revision, Term};

    use super::*;

    fn report(name: &str) -> StatusReport {
        StatusReport {
            cluster_id: None,
            node_id: None,
            name: name.to_owned(),
            version: "0".to_owned(),
            feature_level: FeatureLevel(0),
            cluster_feature_level: FeatureLevel(0),
            role: "follower".to_owned(),
            term: Term(3),
            leader: None,
            commit_index: LogIndex(12345),
            applied_index: LogIndex(12344),
            last_log_index: LogIndex(12345),
            snapshot_index: LogIndex(0),
            revision: Revision(0),
            state_hash: String::new(),
            voters: Vec::new(),
            learners: Vec::new(),
            healthy: false,
            reasons: vec!["no leader".to_owned()],
        }
    }

    #[test]
    fn what_is_waited_for_is_told() {
        let answer = |status: Option<StatusReport>, error: Option<&str>| EndpointStatus {
            endpoint: "a:1".to_owned(),
            status,
            extras: StatusExtras::default(),
            names: Names::default(),
            error: error.map(str::to_owned),
        };
        assert_eq!(unready(&answer(Some(report("one")), None)).unwrap(), "a:1: no leader");
        assert_eq!(unready(&answer(None, Some("refused"))).unwrap(), "a:1: refused");
        let healthy = StatusReport { healthy: true, ..report("one") };
        assert_eq!(unready(&answer(Some(healthy), None)), None);
    }

    fn answered(endpoint: &str, status: Option<StatusReport>) -> EndpointStatus {
        EndpointStatus {
            endpoint: endpoint.to_owned(),
            status,
            extras: StatusExtras::default(),
            names: Names::default(),
            error: None,
        }
    }

    #[test]
    fn a_silent_default_endpoint_is_shown_only_if_a_member_may_be_there() {
        let shown = |addresses: &[Option<&str>]| {
            let member = |address: Option<&str>| MemberReport {
                node_id: NodeId(1),
                name: String::new(),
                client_addr: address.map(str::to_owned),
            };
            let status =
                StatusReport { voters: addresses.iter().copied().map(member).collect(), ..report("one") };
            let mut answers =
                vec![answered("127.0.0.1:7001", Some(status)), answered("127.0.0.1:7003", None)];
            drop_vacant(&mut answers);
            answers.len()
        };
        assert_eq!(shown(&[Some("kv-0:7001"), Some("kv-1:7001")]), 1);
        assert_eq!(shown(&[Some("127.0.0.1:7001"), Some("localhost:7003")]), 2);
        assert_eq!(shown(&[Some("127.0.0.1:7001"), None]), 2);
        assert_eq!(shown(&[]), 2);
    }

    #[test]
    fn during_an_upgrade_the_new_version_says_whether_a_rollback_is_possible() {
        let answer = |level, applied, summary: &str| {
            let status = StatusReport {
                feature_level: FeatureLevel(level),
                applied_index: LogIndex(applied),
                ..report("one")
            };
            let mut answer = answered("a:1", Some(status));
            answer.extras.rollback = Some(RollbackReport {
                possible: level == 9,
                summary: summary.into(),
                finalizes_in_s: None,
                settled: false,
            });
            answer
        };
        assert_eq!(
            rollback(&[answer(9, 5, "possible"), answer(8, 6, "not possible")]).unwrap(),
            "possible\n"
        );
    }

    #[test]
    fn nodes_of_several_clusters_are_named() {
        let answer = |endpoint: &str, cluster: Option<u64>| EndpointStatus {
            endpoint: endpoint.to_owned(),
            status: Some(StatusReport { cluster_id: cluster.map(ClusterId), ..report("one") }),
            extras: StatusExtras::default(),
            names: Names::default(),
            error: None,
        };
        assert_eq!(
            several_clusters(&[answer("a:1", Some(1)), answer("b:1", Some(1)), answer("c:1", None)]),
            None
        );
        let found =
            several_clusters(&[answer("a:1", Some(1)), answer("b:1", Some(2)), answer("c:1", Some(1))]);
        let expected =
            "these nodes belong to 2 clusters: 0000000000000001 (a:1, c:1), 0000000000000002 (b:1)";
        assert_eq!(found.as_deref(), Some(expected));
    }

    #[test]
    fn the_table_lines_up_and_names_the_silent_ones() {
        let answer = |endpoint: &str, status: Option<StatusReport>, error: Option<&str>| EndpointStatus {
            endpoint: endpoint.to_owned(),
            status,
            extras: StatusExtras::default(),
            names: Names::default(),
            error: error.map(str::to_owned),
        };
        console::set_colors_enabled(false);
        let shown = table(&[answer("a:1", Some(report("one")), None), answer("b:1", None, Some("refused"))]);
        let expected = "\
ENDPOINT  NAME  ROLE      TERM  LEADER  COMMIT  APPLIED  HEALTH
a:1       one   follower  3     none    12345   12344    not ready
a:1: no leader
b:1: refused
";
        assert_eq!(shown, expected);
        assert_eq!(table(&[answer("b:1", None, Some("refused"))]), "b:1: refused\n");
        let waits =
            StatusReport { healthy: true, reasons: vec!["scaling down waits".into()], ..report("one") };
        let shown = table(&[answer("a:1", Some(waits), None)]);
        assert!(shown.ends_with(" warning\na:1: scaling down waits\n"), "{shown}");
    }
}
