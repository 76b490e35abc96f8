//! A cluster's health, as members report it and tools show it. Codes are strings, so that those of later versions pass through.
#![allow(missing_docs, reason = "fields whose names say it")]

use serde::{Deserialize, Serialize};

/// How much a finding matters, the worst first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Severity {
    /// Requests fail, or data is at risk.
    Critical,
    /// The cluster serves, but needs attention.
    Warning,
    /// Nothing is broken, but this is unwise in production.
    Advice,
}

impl Severity {
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Critical => "critical",
            Self::Warning => "warning",
            Self::Advice => "advice",
        }
    }
}

/// One thing that is wrong.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Finding {
    pub severity: Severity,
    pub code: String,
    /// A member's name; empty for the whole cluster.
    pub subject: String,
    /// One sentence. It has no figures that change, because it is also a metric's label.
    pub summary: String,
    pub advice: String,
    /// Measurements, or the original error.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub detail: String,
    /// A URL.
    pub runbook: String,
}

/// What one member concludes about its cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HealthReport {
    pub state: String,
    /// The state, for people.
    pub headline: String,
    /// `None` if the cluster is healthy.
    pub severity: Option<Severity>,
    /// Who leads, and how many failures the cluster tolerates.
    pub summary: String,
    /// The voters that can fail without stopping writes. `None` without a leader.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure_tolerance: Option<usize>,
    /// The worst first.
    pub findings: Vec<Finding>,
}
