//! A cluster that faults are done to.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use super::Reach;
use super::faults::StrikeKind;
use super::health::ClusterHealth;

/// A fault could not be done or undone, or something happened that no fault explains.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FaultError(pub String);

impl fmt::Display for FaultError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// A cluster that faults are done to. Any of its futures may be dropped; [`FaultTarget::heal`] then undoes what was begun.
#[expect(async_fn_in_trait, reason = "no caller needs the futures to be `Send`")]
pub trait FaultTarget {
    /// How members are reached.
    fn reach(&self) -> Arc<dyn Reach>;

    /// How the Service in front of them is, if there is one that can be.
    fn service(&self) -> Option<Arc<dyn Reach>>;

    /// Pause between two looks.
    fn look_interval(&self) -> Duration;

    /// How it is now.
    async fn look(&mut self) -> Result<ClusterHealth, FaultError>;

    /// Does it to the victims, which are members. Those that do not last are done when this returns.
    async fn strike(&mut self, kind: &StrikeKind, victims: &[String]) -> Result<(), FaultError>;

    /// Whether it lasts until it is healed.
    fn lasts(&self, kind: &StrikeKind) -> bool;

    /// Undoes all that lasts, and all that was interrupted.
    async fn heal(&mut self) -> Result<(), FaultError>;
}
