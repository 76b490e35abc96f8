//! Takes a base backup whenever the newest state has none, or only an old one.

use std::convert::Infallible;
use std::time::Duration;

use kuberaft_replica::parts::snapshot::file::About;
use kuberaft_types::internal::Backoff;

use super::{Archive, Archiver, ArchiverError, ArchiverEvent, CurrentArchive, for_each_archive};
use crate::archive::plan::budget::BaseOverflows;
use crate::archive::plan::route::Route;
use crate::archive::plan::upkeep::is_base_due;
use crate::archive::ports::StoreFull;

/// Between two attempts. Backups of the same second would have the same name, and a store that loses each one must not keep
/// the cluster busy with sending them.
const ATTEMPTS: Backoff = Backoff::between(Duration::from_secs(2), Duration::from_mins(1));

pub(super) async fn run<'a>(archiver: Archiver<'a>, current: &CurrentArchive<'a>) -> Infallible {
    for_each_archive(archiver, current, take_bases).await
}

async fn take_bases(archive: &Archive<'_>) -> Infallible {
    let Archiver { clock, schedule, report, .. } = archive.archiver;
    let mut backoff = ATTEMPTS;
    let mut own_at = None;
    let mut judged = None;
    let mut overflows = BaseOverflows::default();
    loop {
        let progress = || Some((archive.stored.get()?, archive.round_done.get(), archive.audit_done.get()));
        archive.archiver.until(|| progress() != judged).await;
        judged = progress();
        // The auditor reports a store that fails.
        let Ok(route) = archive.route().await else { continue };
        let since_own = own_at.map(|at| clock.elapsed().saturating_sub(at));
        let is_due = route.as_ref().is_none_or(|route| {
            let catalog = archive.reader.catalog();
            is_base_due(&catalog, route, schedule.base_interval, clock.wall(), since_own)
                || archive.space.limits.get().is_some_and(|limits| limits.calls_for_base(&catalog, route))
        });
        if !is_due && !archive.wants_base.get() {
            backoff.reset();
            continue;
        }
        let began = clock.elapsed();
        let was_wanted = archive.wants_base.take();
        let saved = save(archive, route.as_ref(), &mut overflows).await;
        archive.space.release_base();
        match saved {
            Ok(about) => {
                report(ArchiverEvent::BaseSaved(&about));
                own_at = Some(began);
                if joins_log(archive).await {
                    backoff.reset();
                }
            }
            Err(error) => {
                archive.wants_base.update(|is_wanted| is_wanted || was_wanted);
                report(ArchiverEvent::Retrying(&error));
            }
        }
        clock.sleep((began + backoff.pause()).saturating_sub(clock.elapsed())).await;
    }
}

/// Makes room for a base, and saves it.
async fn save(
    archive: &Archive<'_>,
    newest: Option<&Route>,
    overflows: &mut BaseOverflows,
) -> Result<About, ArchiverError> {
    archive.make_room_for_base(newest, *overflows).await?;
    let if_full = archive.space.overflowed(*overflows);
    let saved = archive.archiver.source.save_base(archive.member.get()).await;
    match &saved {
        Ok(_) => *overflows = BaseOverflows::default(),
        Err(cause) if cause.is::<StoreFull>() => *overflows = if_full,
        Err(_) => {}
    }
    saved.map_err(ArchiverError::Base)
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
