//! `GET /v1/elections`: the record of elections, which `/metrics` shows too.

use axum::extract::Request;
use kuberaft_client::client::internal::{ElectionEntry, ElectionsReport};
use kuberaft_core::supervisor::MemberState;
use kuberaft_runtime::driver::{ElectionCause, Handle, ReplicaStatus};

use super::HttpResult;
use super::json::json;
use super::query::Parameters;
use crate::service::Service;

pub(super) fn list(service: &Service, request: &Request) -> HttpResult {
    Parameters::parse(request.uri().query(), &[])?;
    let state = service.oversight.state();
    let status = service.handle().ok().map(Handle::status);
    Ok(json(&report(&state, status.as_ref())))
}

/// Returns the record that the supervisor has published in `state`.
pub(super) fn report(state: &MemberState, status: Option<&ReplicaStatus>) -> ElectionsReport {
    let record = &state.facts.elections;
    let mut totals = record.totals();
    for cause in ElectionCause::ALL {
        totals.entry(cause.as_str().to_owned()).or_default();
    }
    let elections = record.latest().iter().map(|election| ElectionEntry {
        term: election.term,
        time_ms: election.unix_ms,
        from: Some(election.from.clone()).filter(|name| !name.is_empty()),
        to: election.to.clone(),
        cause: election.cause.clone(),
        leaderless_ms: election.leaderless_ms,
    });
    // The winner records its election once it has heard the others' accounts, which is a moment after they follow it.
    let recorded_term = record.latest().last().map(|election| election.term);
    let lists_leader =
        status.is_some_and(|status| status.leader.is_some() && recorded_term >= Some(status.term));
    ElectionsReport {
        cluster_id: status.map(|status| status.cluster_id),
        elections: elections.collect(),
        totals,
        pending: !(lists_leader && state.facts.are_elections_compared),
    }
}
