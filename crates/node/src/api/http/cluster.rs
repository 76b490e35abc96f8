//! The whole cluster through one node: `GET /v1/cluster` and `GET /v1/cluster/events`.
//!
//! This node asks the other members at the peer port. So it works through a port-forward, behind an Ingress and under TLS,
//! and a browser talks to the node only that served the page.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::Request;
use axum::response::IntoResponse;
use axum::response::sse::{Event, KeepAlive, Sse};
use futures_util::future::join_all;
use futures_util::stream::{self, BoxStream, SelectAll, StreamExt};
use kuberaft_core::membership::{MemberSilence, SilenceCause};
use kuberaft_runtime::driver::unix_ms;
use kuberaft_types::NodeId;
use kuberaft_types::internal::Backoff;
use serde_json::{Map, Value, json};
use tokio::time::{Instant, Interval, interval, sleep, timeout};

use super::events::KEEP_ALIVE;
use super::json::json as answer;
use super::query::Parameters;
use super::reports::{own_reports, status_now};
use super::{Call, HttpResult};
use crate::api::request::caller::credentials;
use crate::service::{HeardReports, Service};

/// A member that says nothing for so long is silent: its status comes four times a second.
const SILENCE_MAX: Duration = Duration::from_secs(2);
/// Time between two looks at the list of members.
const MEMBERS_INTERVAL: Duration = Duration::from_secs(1);

/// `GET /v1/cluster`: every member's status as it was told just now, or why it was not. And what the caller may do through
/// this port, which has keys or not.
pub(super) async fn cluster(call: &Call, request: Request, has_keys: bool) -> HttpResult {
    Parameters::parse(request.uri().query(), &[])?;
    let caller = credentials(request.headers(), request.extensions().get()).caller;
    let may_administer = has_keys && call.service.access.may_administer(&call.permit, caller);
    let asked = Instant::now();
    let own = async {
        (call.service.node_id(), call.service.node.name.clone(), Ok(status_now(&call.service)), asked)
    };
    let others = join_all(call.service.members.others().into_iter().map(|(id, name)| async move {
        let told = match call.service.members.listen_to(id) {
            Ok(mut reports) => next_of(&mut reports).await,
            Err(error) => Err(MemberSilence::unexplained(error.detail)),
        };
        (Some(id), name, told, Instant::now())
    }));
    let (own, others) = tokio::join!(own, others);
    let members: Vec<Value> = std::iter::once(own)
        .chain(others)
        .map(|(node_id, name, told, at)| {
            let told =
                told.and_then(|told| parsed(&told).ok_or_else(|| MemberSilence::unexplained(NO_REPORT)));
            let age_ms = u64::try_from(at.elapsed().as_millis()).unwrap_or(u64::MAX);
            match told {
                Ok(status) => json!({ "node_id": node_id, "name": name, "age_ms": age_ms, "status": status }),
                Err(silence) => json!({ "node_id": node_id, "name": name, "silent": silence.why }),
            }
        })
        .collect();
    let allows = json!({ "keys": has_keys, "administration": may_administer });
    Ok(answer(&json!({ "through": call.service.node.name, "allows": allows, "members": members })))
}

/// `GET /v1/cluster/events`: what all members say of themselves, in one stream of server-sent events.
pub(super) fn events(call: &Call, request: &Request) -> HttpResult {
    Parameters::parse(request.uri().query(), &[])?;
    let reports = ClusterReports::new(Arc::clone(&call.service));
    let next = |mut reports: ClusterReports| async move { Some((reports.next().await, reports)) };
    let events =
        call.service.local.limit_event_stream(call.permit.holder(), stream::unfold(reports, next))?;
    let events = events.map(|report| Ok::<_, Infallible>(Event::default().data(report)));
    Ok(Sse::new(events).keep_alive(KeepAlive::new().interval(KEEP_ALIVE)).into_response())
}

const NO_REPORT: &str = "it sent an invalid report";

/// The next report of a member, or why there is none.
async fn next_of(reports: &mut HeardReports) -> Result<String, MemberSilence> {
    match timeout(SILENCE_MAX, reports.next()).await {
        Ok(Some(told)) => told,
        Ok(None) => Err(MemberSilence::unexplained("it closed the connection")),
        Err(_elapsed) => Err(MemberSilence {
            cause: Some(SilenceCause::Timeout),
            why: "it did not respond in time".to_owned(),
        }),
    }
}

/// A report, if it is one.
fn parsed(report: &str) -> Option<Map<String, Value>> {
    let report: Map<String, Value> = serde_json::from_str(report).ok()?;
    report.get("kind").is_some_and(Value::is_string).then_some(report)
}

/// Says whose report it is, whatever the report says of that.
fn signed(mut report: Map<String, Value>, node_id: Option<NodeId>, name: &str) -> String {
    report.insert("name".to_owned(), json!(name));
    report.insert("node_id".to_owned(), json!(node_id));
    Value::Object(report).to_string()
}

/// What all members say of themselves, this one first.
struct ClusterReports {
    service: Arc<Service>,
    members: SelectAll<BoxStream<'static, String>>,
    followed: BTreeSet<NodeId>,
    looks: Interval,
}

impl ClusterReports {
    fn new(service: Arc<Service>) -> Self {
        let of_own = Arc::clone(&service);
        let own = own_reports(Arc::clone(&service)).filter_map(move |report| {
            let report = parsed(&report).map(|report| signed(report, of_own.node_id(), &of_own.node.name));
            std::future::ready(report)
        });
        let members = SelectAll::from_iter([own.boxed()]);
        Self { service, members, followed: BTreeSet::new(), looks: interval(MEMBERS_INTERVAL) }
    }

    async fn next(&mut self) -> String {
        loop {
            tokio::select! {
                _ = self.looks.tick() => self.follow_members(),
                Some(report) = self.members.next() => return report,
            }
        }
    }

    /// Listens to new members. The streams of those that are none any more end by themselves.
    fn follow_members(&mut self) {
        let others = self.service.members.others();
        self.followed.retain(|id| others.iter().any(|(other, _)| other == id));
        for (id, name) in others {
            if self.followed.insert(id) {
                let service = Arc::clone(&self.service);
                let member = HeardMember { service, id, name, reports: None, is_silent: false };
                let next = |mut member: HeardMember| async move { Some((member.next().await?, member)) };
                self.members.push(stream::unfold(member, next).boxed());
            }
        }
    }
}

/// Another member that is listened to.
struct HeardMember {
    service: Arc<Service>,
    id: NodeId,
    name: String,
    reports: Option<HeardReports>,
    is_silent: bool,
}

impl HeardMember {
    /// What it says next, or that it is silent and why; `None` once it is no member.
    async fn next(&mut self) -> Option<String> {
        if std::mem::take(&mut self.is_silent) {
            sleep(Backoff::OUTAGE.first()).await;
        }
        if !self.service.members.others().iter().any(|(id, _)| *id == self.id) {
            return None;
        }
        let reports = match &mut self.reports {
            Some(reports) => reports,
            None => self.reports.insert(self.service.members.listen_to(self.id).ok()?),
        };
        let told = next_of(reports).await;
        let report = told.and_then(|told| parsed(&told).ok_or_else(|| MemberSilence::unexplained(NO_REPORT)));
        let report = report.unwrap_or_else(|MemberSilence { cause, why }| {
            (self.reports, self.is_silent) = (None, true);
            let silent = json!({ "kind": "silent", "time_ms": unix_ms(), "why": why, "cause": cause });
            silent.as_object().cloned().unwrap_or_default()
        });
        Some(signed(report, Some(self.id), &self.name))
    }
}
