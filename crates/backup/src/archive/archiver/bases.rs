//! Takes a base backup whenever the newest state has none, or only an old one.

use std::convert::Infallible;
use std::time::Duration;

use kuberaft_types::internal::Backoff;

use super::{Archive, Archiver, ArchiverError, ArchiverEvent, CurrentArchive, for_each_archive};
use crate::archive::plan::upkeep::is_base_due;

/// Between two attempts. Backups of the same second would have the same name, and a store that loses each one must not keep
/// the cluster busy with sending them.
const ATTEMPTS: Backoff = Backoff::between(Duration::from_secs(2), Duration::from_mins(1));

pub(super) async fn run<'a>(archiver: Archiver<'a>, current: &CurrentArchive<'a>) -> Infallible {
    for_each_archive(archiver, current, take_bases).await
}

async fn take_bases(archive: &Archive<'_>) -> Infallible {
    let Archiver { clock, source, schedule, report, .. } = archive.archiver;
    let mut backoff = ATTEMPTS;
    let mut own_at = None;
    let mut judged = None;
    loop {
        let progress = || Some((archive.stored.get()?, archive.round_done.get(), archive.audit_done.get()));
        archive.archiver.until(|| progress() != judged).await;
        judged = progress();
        // The auditor reports a store that fails.
        let Ok(route) = archive.route().await else { continue };
        let since_own = own_at.map(|at| clock.elapsed().saturating_sub(at));
        let is_due = route.is_none_or(|route| {
            is_base_due(&archive.reader.catalog(), &route, schedule.base_interval, clock.wall(), since_own)
        });
        if !is_due && !archive.wants_base.get() {
            backoff.reset();
            continue;
        }
        let began = clock.elapsed();
        let was_wanted = archive.wants_base.take();
        match source.save_base(archive.member.get()).await {
            Ok(about) => {
                report(ArchiverEvent::BaseSaved(&about));
                own_at = Some(began);
                if joins_log(archive).await {
                    backoff.reset();
                }
            }
            Err(cause) => {
                archive.wants_base.update(|is_wanted| is_wanted || was_wanted);
                report(ArchiverEvent::Retrying(&ArchiverError::Base(cause)));
            }
        }
        clock.sleep((began + backoff.pause()).saturating_sub(clock.elapsed())).await;
    }
}

/// Waits until the log has reached a new base, and that is read back. Returns whether the newest state can be restored then.
async fn joins_log(archive: &Archive<'_>) -> bool {
    let begun = archive.rounds_begun.get();
    archive.wants_round.set(true);
    archive.archiver.until(|| archive.round_done.get() > begun).await;
    archive.has_new_base.set(true);
    archive.audited(&archive.audit_done).await;
    !archive.wants_base.get() && archive.route().await.is_ok_and(|route| route.is_some())
}
