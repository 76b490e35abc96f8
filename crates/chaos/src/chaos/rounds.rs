//! The rounds: wait for health, strike, heal, wait for health, judge.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::report::{RoundRow, round_line};
use crate::chaos::Load;
use crate::cli::progress::ProgressLine;
use kuberaft_chaos::internal::{Fault, FaultPlan};
use kuberaft_chaos::internal::{FaultError, FaultTarget};

/// Load before the fault, and after full health is back.
const LEAD_IN: Duration = Duration::from_millis(500);
const TAIL: Duration = Duration::from_millis(500);

/// What the rounds are like.
pub(super) struct Rounds<'a> {
    pub(super) count: usize,
    pub(super) plan: &'a FaultPlan,
    /// How long a fault that lasts does.
    pub(super) hold: Duration,
    /// Longest wait for full health.
    pub(super) settle: Duration,
}

impl Rounds<'_> {
    /// Runs all rounds. Adds a row for each that got as far as being judged. May be dropped; the target is to be healed
    /// then.
    pub(super) async fn run<T: FaultTarget>(
        &self,
        target: &mut T,
        load: &Load,
        rows: &mut Vec<RoundRow>,
    ) -> Result<(), FaultError> {
        let width = (0..self.count).map(|round| self.plan.fault(round).to_string().len()).max().unwrap_or(0);
        for number in 0..self.count {
            let fault = self.plan.fault(number);
            settled(target, self.settle, &mut ProgressLine::new()).await?;
            load.begin(&format!("{}-{fault}", number + 1)).await;
            let (row, trouble) = self.round(target, load, number, fault).await?;
            note!("{}", round_line(&row, self.count, width));
            let is_broken = row.is_broken();
            rows.push(row);
            trouble.map_or(Ok(()), Err)?;
            if is_broken {
                return Err(FaultError("stopped early, so that the failure can be inspected".to_owned()));
            }
        }
        Ok(())
    }

    /// One round under load, from the choice of victims to the judgement.
    async fn round<T: FaultTarget>(
        &self,
        target: &mut T,
        load: &Load,
        number: usize,
        fault: Fault,
    ) -> Result<(RoundRow, Option<FaultError>), FaultError> {
        sleep(LEAD_IN).await;
        let (members, leader) = settled(target, self.settle, &mut ProgressLine::new()).await?;
        let victims = self.plan.victims(number, &members, &leader);
        let mut progress = ProgressLine::new();
        progress.show(&format!("round {}: {fault} strikes {}", number + 1, victims.join(", ")));
        let struck_at = Instant::now();
        let mut held = None;
        let ended = async {
            target.strike(&fault.kind, &victims).await?;
            if target.lasts(&fault.kind) {
                sleep(self.hold).await;
                target.heal().await?;
                held = Some(struck_at.elapsed());
            }
            settled(target, self.settle, &mut progress).await
        }
        .await;
        let healthy_after = struck_at.elapsed();
        progress.clear();
        if ended.is_ok() {
            sleep(TAIL).await;
        }
        let report = load.end().await;
        let healthy_after = ended.is_ok().then_some(healthy_after);
        let row = RoundRow { number: number + 1, fault, victims, held, healthy_after, report };
        Ok((row, ended.err()))
    }
}

/// Waits for full health: names of the members and of the leader.
pub(super) async fn settled<T: FaultTarget>(
    target: &mut T,
    limit: Duration,
    progress: &mut ProgressLine,
) -> Result<(Vec<String>, String), FaultError> {
    let deadline = Instant::now() + limit;
    loop {
        let health = target.look().await?;
        match health.leader {
            Ok(leader) => return Ok((health.members, leader)),
            Err(lacking) if Instant::now() >= deadline => {
                progress.clear();
                let seconds = limit.as_secs();
                return Err(FaultError(format!("no full health within {seconds} s: {lacking}")));
            }
            Err(lacking) => progress.waiting_for(&format!("full health ({lacking})")),
        }
        sleep(target.look_interval()).await;
    }
}
