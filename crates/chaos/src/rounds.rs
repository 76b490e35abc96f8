//! The rounds: wait for health, strike, heal, wait for health, judge.

use std::time::Duration;

use kuberaft_client::client::Credentials;
use tokio::time::{Instant, sleep, timeout};

use crate::apps::{Apps, GuaranteeReport, real_clients};
use crate::faults::{Fault, FaultPlan};
use crate::health::misunderstanding;
use crate::reach::authenticated;
use crate::report::{JudgedRound, Verdict};
use crate::target::{FaultError, FaultTarget};
use crate::{FinalReport, Load, LoadSettings};

/// Load before the fault, and after full health is back.
const LEAD_IN: Duration = Duration::from_millis(500);
const TAIL: Duration = Duration::from_millis(500);
/// How long the last reading may take once something went wrong: the cluster may be beyond answering.
const LAST_READING_TIMEOUT: Duration = Duration::from_mins(1);

/// The mean time between two steps of an application. It keeps their load below that of the pulse.
const APP_PACE: Duration = Duration::from_millis(200);

/// One round.
#[derive(Clone, Debug)]
pub struct RoundRow {
    /// From 1.
    pub number: usize,
    pub fault: Fault,
    pub victims: Vec<String>,
    /// How long the fault lasted, until it was healed; none for those that are over at once.
    pub held: Option<Duration>,
    /// From the fault to full health; none if that did not come back.
    pub healthy_after: Option<Duration>,
    /// What the load saw; none if no load ran.
    pub load: Option<JudgedRound>,
}

impl RoundRow {
    /// Whether something was lost or read wrongly, which further rounds might cover up.
    #[must_use]
    pub fn is_broken(&self) -> bool {
        self.load
            .as_ref()
            .is_some_and(|load| load.report.lost_writes > 0 || load.verdict == Verdict::Violated)
    }
}

/// What a run has got to, for a caller that shows progress.
pub enum StrikeProgress<'a> {
    /// A wait for full health begins.
    Settling,
    /// That wait goes on.
    Unhealthy { lacking: &'a str },
    /// A fault begins. Rounds count from 1.
    Striking { round: usize, fault: &'a Fault, victims: &'a [String] },
    /// The wait or the fault is over, for better or worse.
    Ended,
    /// A round is over.
    Judged(&'a RoundRow),
    /// The run was told to stop, and heals its faults.
    Interrupted,
    /// An interrupted run reads its writes back, unless it is told to stop once more.
    ReadingBack,
}

/// What a run came to.
pub struct StrikeOutcome {
    /// The rounds that got as far as being judged.
    pub rows: Vec<RoundRow>,
    /// None if the run was cut short before all was read once more.
    pub last: Option<FinalReport>,
    /// Empty if no load ran.
    pub guarantees: Vec<GuaranteeReport>,
    /// What ended the run early, and what is wrong, for people.
    pub problems: Vec<String>,
}

type Observer<'a> = &'a mut dyn FnMut(StrikeProgress<'_>);

/// What the rounds are like.
pub struct Rounds<'a> {
    pub count: usize,
    pub plan: &'a FaultPlan,
    /// How long a fault that lasts does.
    pub hold: Duration,
    /// Longest wait for full health.
    pub settle: Duration,
    pub credentials: Option<Credentials>,
}

impl Rounds<'_> {
    /// Runs the rounds, heals, and reads all back. Each completion of `stop` skips a step: first the remaining rounds, then the
    /// reading.
    pub async fn strike<T: FaultTarget>(
        &self,
        target: &mut T,
        settings: LoadSettings,
        mut stop: impl AsyncFnMut(),
        observe: Observer<'_>,
    ) -> StrikeOutcome {
        let (mut rows, mut problems) = (Vec::new(), Vec::new());
        let (mut load, mut apps) = (None, None);
        let work = async {
            let reach = target.reach();
            observe(StrikeProgress::Settling);
            tokio::select! {
                healthy = settled(target, self.settle, observe) => drop(healthy?),
                why = misunderstanding(reach) => return Err(why.into()),
            }
            let (prefix, seed) = (format!("chaos/{}/apps/", settings.run), settings.seed);
            let reach = authenticated(target.reach(), self.credentials.clone());
            let service = target.service().map(|service| authenticated(service, self.credentials.clone()));
            let load = load.insert(Load::start(reach.clone(), service, settings).await?);
            // They run through all rounds, because what one fault leaves behind may only show in the next.
            let apps = apps.insert(Apps::start(&real_clients(&reach), &prefix, seed, APP_PACE));
            self.run(target, (load, apps), &mut rows, observe).await?;
            apps.finish().await;
            Ok::<_, FaultError>(())
        };
        let done = tokio::select! {
            done = work => Some(done),
            () = stop() => None,
        };
        let is_interrupted = done.is_none();
        if let Some(done) = done {
            problems.extend(done.err().map(|trouble| trouble.to_string()));
        } else {
            observe(StrikeProgress::Interrupted);
            problems.push(format!("interrupted after {} of {} rounds", rows.len(), self.count));
        }
        if let Err(trouble) = target.heal().await {
            problems.push(format!("not healed: {trouble}"));
        }
        let mut last = None;
        if let Some(load) = load {
            let limit = if problems.is_empty() { Duration::MAX } else { LAST_READING_TIMEOUT };
            if is_interrupted {
                observe(StrikeProgress::ReadingBack);
            }
            let finishing = async {
                if let Some(apps) = &mut apps {
                    apps.clean_up().await;
                }
                load.finish_run().await
            };
            tokio::select! {
                read = timeout(limit, finishing) => last = read.ok().map(|run| run.report),
                () = stop() => {}
            }
        }
        match &last {
            Some(last) => problems.extend(last.problems()),
            None => problems.push("the writes were not read back at the end".to_owned()),
        }
        let guarantees = apps.map_or_default(|apps| apps.reports());
        for GuaranteeReport { name, violations, .. } in &guarantees {
            problems.extend(violations.iter().map(|violation| format!("{name}: {violation}")));
        }
        StrikeOutcome { rows, last, guarantees, problems }
    }

    /// Runs all rounds. Adds a row for each that got as far as being judged. May be dropped; the target is to be healed
    /// then.
    async fn run<T: FaultTarget>(
        &self,
        target: &mut T,
        (load, apps): (&Load, &Apps),
        rows: &mut Vec<RoundRow>,
        observe: Observer<'_>,
    ) -> Result<(), FaultError> {
        for number in 0..self.count {
            let fault = self.plan.fault(number);
            observe(StrikeProgress::Settling);
            settled(target, self.settle, observe).await?;
            load.begin_round(&format!("{}-{fault}", number + 1)).await;
            let (row, trouble) = self.round(target, load, number, fault, observe).await?;
            observe(StrikeProgress::Judged(&row));
            let is_broken =
                row.is_broken() || apps.reports().iter().any(|report| !report.violations.is_empty());
            rows.push(row);
            trouble.map_or(Ok(()), Err)?;
            if is_broken {
                return Err(FaultError::Broken);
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
        observe: Observer<'_>,
    ) -> Result<(RoundRow, Option<FaultError>), FaultError> {
        sleep(LEAD_IN).await;
        observe(StrikeProgress::Settling);
        let (members, leader) = settled(target, self.settle, observe).await?;
        let victims = self.plan.victims(number, &members, &leader);
        observe(StrikeProgress::Striking { round: number + 1, fault: &fault, victims: &victims });
        let struck_at = Instant::now();
        let mut held = None;
        let ended = async {
            target.strike(&fault.kind, &victims).await?;
            if target.lasts(&fault.kind) {
                sleep(self.hold).await;
                target.heal().await?;
                held = Some(struck_at.elapsed());
            }
            settled(target, self.settle, observe).await
        }
        .await;
        let healthy_after = struck_at.elapsed();
        observe(StrikeProgress::Ended);
        if ended.is_ok() {
            sleep(TAIL).await;
        }
        let load = load.end_round().await;
        let healthy_after = ended.is_ok().then_some(healthy_after);
        let row = RoundRow { number: number + 1, fault, victims, held, healthy_after, load };
        Ok((row, ended.err()))
    }
}

/// Waits for full health: names of the members and of the leader.
async fn settled<T: FaultTarget>(
    target: &mut T,
    limit: Duration,
    observe: Observer<'_>,
) -> Result<(Vec<String>, String), FaultError> {
    let deadline = Instant::now() + limit;
    loop {
        let health = target.look().await?;
        match health.leader {
            Ok(leader) => return Ok((health.members, leader)),
            Err(lacking) if Instant::now() >= deadline => {
                observe(StrikeProgress::Ended);
                return Err(FaultError::Unhealthy { limit, lacking });
            }
            Err(lacking) => observe(StrikeProgress::Unhealthy { lacking: &lacking }),
        }
        sleep(target.look_interval()).await;
    }
}
