"""The dashboard's longer queries. In all PromQL here, `{%}` selects the chosen cluster."""

# Members are scraped at different moments, so after a failover the latest samples can show two leaders, or none.
CLAIMS = "(kuberaft_raft_term{%} and kuberaft_raft_is_leader{%} == 1)"
LED_TERM = "max(kuberaft_raft_term{%} and kuberaft_raft_has_leader{%} == 1)"
WINNER = f'kuberaft_election_timestamp_seconds{{%}} and on (term) count_values("term", {LED_TERM})'
# The leader of the highest term: by its own sample, else by another member's record of its election, else the latest claim.
LEADER = (f"group by (pod) ({CLAIMS} == scalar({LED_TERM})"
          f' or on () label_replace({WINNER}, "pod", "$1", "to", "(.*)") or on () topk(1, {CLAIMS}))')

# A replaced pod has a new address, and its old series linger for a while.
HAS_LEADER = "max by (pod) (kuberaft_raft_has_leader{%})"
ROLES = f"3 * {LEADER} or 1 + {HAS_LEADER} or 0 * max by (pod) (up{{%}})"


def at_leader(metric: str) -> str:
    return f"{metric}{{%}} and on (instance) topk(1, {CLAIMS})"


VOTERS = "max(kuberaft_raft_voters{%} and kuberaft_raft_has_leader{%} == 1)"
REPORTED_TOLERANCE = f"max({at_leader('kuberaft_raft_failure_tolerance')})"
# Only the leader knows it, so there is none until a new leader is scraped. -1 is an outage: no member knows a leader.
TOLERANCE = f"{REPORTED_TOLERANCE} or (0 * max(up{{%}}) - 1 unless on () kuberaft_raft_has_leader{{%}} == 1)"

# The member whose report counts, as in `kuberaft status`: one that knows a leader, in the highest term, preferably the leader.
REPORTER = ("topk(1, 2 * kuberaft_raft_term{%} + kuberaft_raft_is_leader{%}"
            " and kuberaft_raft_has_leader{%} == scalar(max(kuberaft_raft_has_leader{%}))"
            " and on (instance) kuberaft_health_state{%})")


def reported(metric: str, label: str, numbers: dict[str, int]) -> str:
    """Returns the reporter's series of a metric, with the values of a label as numbers, which Grafana can colour and sort."""
    numbered = " or ".join(f'{number} * {metric}{{%, {label}="{value}"}}' for value, number in numbers.items())
    return f"({numbered}) and on (instance) {REPORTER}"


STATES = {"no_quorum": 1, "degraded": 2, "healthy": 3, "needs_attention": 4, "out_of_space": 5, "fenced": 6, "no_leader": 7,
          "starting": 8}
# A deleted pod is no target, so not even `up` shows that all are gone. That is -1.
HEALTH = f"max({reported('kuberaft_health_state', 'state', STATES)}) or 0 * max(up{{%}}) or vector(-1)"
# The time before the first scrape is not an outage. That is -2.
HEALTH_OVER_TIME = f"({HEALTH}) and on () last_over_time(up{{%}}[1d]) or vector(-2)"
# The gauge is 0 outside Kubernetes, wherever the voters run, so the findings come first.
LAYOUTS = {"majority_in_one_zone": 1, "majority_on_one_machine": 3, "single_voter": 4}
SPREAD = (f"max({reported('kuberaft_health_finding', 'code', LAYOUTS)}"
          f" or 2 * {at_leader('kuberaft_kube_majority_on_one_node')} or 0 * {at_leader('kuberaft_health_state')})")
SEVERITIES = {"advice": 1, "warning": 2, "critical": 3}
FINDINGS = f"max by (summary, code) ({reported('kuberaft_health_finding', 'severity', SEVERITIES)})"
# Each series of a pod is one process, and each change within a series another. With dual stack, each IP family has them all.
STARTS = 'label_replace(changes(process_start_time_seconds{%}[$__range]) + 1, "family", "IPv6", "instance", "[[].*")'
RESTARTS = f"max by (pod) (sum by (pod, family) ({STARTS})) - 1"


def per_election(metric: str, window: str = "[$__range]") -> str:
    return f"max by (term, from, to, cause) (max_over_time(kuberaft_election_{metric}_seconds{{%}}{window}))"


ELECTED_AT = f"({per_election('timestamp')} > time() - $__range_s)"
LEADERLESS = f"{per_election('leaderless')} and {ELECTED_AT}"
TOTAL = "max by (cause) (kuberaft_cluster_elections_total{%})"
LISTED = f"(count by (cause) {ELECTED_AT} or 0 * {TOTAL})"
TOTAL_BEFORE = ("(max by (cause) (max_over_time(kuberaft_cluster_elections_total{%}[5m] offset $__range))"
                f" or min_over_time({TOTAL}[$__range:$__interval]))")
# The records have exact times, also of elections before the first scrape, and a reinstallation does not confuse them.
# But members list only 16, so beyond that number the counter may know of more.
ELECTIONS = f"({TOTAL} - {TOTAL_BEFORE} > {LISTED} and on () count{ELECTED_AT} >= 16) or {LISTED}"

# A member's own index leaps when it catches up, so this is the slope of the highest one.
COMMIT = "kuberaft_raft_commit_index{%}"
COMMIT_RATE = (f"clamp_min(max({COMMIT}) - max({COMMIT} offset $__rate_interval), 0)"
               f" / (max(timestamp({COMMIT})) - max(timestamp({COMMIT} offset $__rate_interval)) > 0)")


def rate_per_pod(selector: str) -> str:
    """Returns each pod's rate once, although dual stack may have it scraped at two addresses."""
    return f"max without (instance) (rate({selector}[$__rate_interval]))"


def rate(labels: str, selector: str) -> str:
    return f"sum by ({labels}) ({rate_per_pod(selector)})"


def quantile(share: float, labels: str, histogram: str, matchers: str = "%") -> str:
    buckets = rate(f"{labels}, le" if labels else "le", f"{histogram}_bucket{{{matchers}}}")
    return f"histogram_quantile({share}, {buckets})"


# Probes are not clients, and calls of the JSON gateway count as gRPC. KuberaftRequestsFailing has the same matchers.
HTTP_ROUTES = '%, route!~"/livez|/readyz|/health|/metrics|/v3/.*"'
HTTP = f"kuberaft_http_requests_total{{{HTTP_ROUTES}}}"
HTTP_FAILED = f'kuberaft_http_requests_total{{{HTTP_ROUTES}, code=~"429|499|5.."}}'
GRPC = 'grpc_server_handled_total{%, grpc_type="unary"}'
# These wait for another client, so it is normal that they take long or are cancelled.
WAITING = '"Lock|Campaign"'
GRPC_FAILED = (f'grpc_server_handled_total{{%, grpc_type="unary", grpc_method!~{WAITING},'
               ' grpc_code=~"Canceled|DataLoss|DeadlineExceeded|Internal|ResourceExhausted|Unavailable"}')
REQUESTS = f"sum({rate_per_pod(HTTP)} or {rate_per_pod(GRPC)})"
FAILED_SHARE = f"sum({rate_per_pod(HTTP_FAILED)} or {rate_per_pod(GRPC_FAILED)}) / ({REQUESTS} > 0)"


def usage(used: str, limit: str, labels: str = "") -> str:
    return f"max by ({labels}) (kuberaft_{used}{{%}} / (kuberaft_{limit}{{%}} > 0))"


def archive(metric: str) -> str:
    return f"kuberaft_archive_{metric}{{%}}"


def archive_age(event: str) -> str:
    # The archiver's clock may be ahead of Prometheus's.
    return f"clamp_min(time() - max({archive(f'{event}_timestamp_seconds')} > 0), 0)"


def while_following(metric: str) -> str:
    return f'max({at_leader(metric)}) and on () kuberaft_follow_phase{{%, phase=~"shadow|forwarding|promoting|aborting"}} == 1'
