//! What a store holds, for people, and for commands that delete backups.

use std::collections::BTreeSet;

use kuberaft_replica::parts::snapshot::file::About;
use kuberaft_types::{ClusterId, LogIndex, Revision};

use super::catalog::{Base, Item};
use super::object::LogObject;
use super::plan::expiry::may_be_base;
use super::plan::route::{Evidence, Router};
use super::ports::{ArchiveStore, StoreFailure};
use super::reader::{ArchiveReader, unless_unavailable};
use crate::names::{Backup, sort};

/// The backups of a store.
#[derive(Debug, Default)]
pub struct Inventory {
    /// By their names, the newest first.
    pub backups: Vec<ListedBackup>,
    /// The files that were read and cannot be used.
    pub failures: Vec<StoreFailure>,
    /// The clusters whose newest archived state cannot be reached from any backup.
    pub broken: Vec<ClusterId>,
    /// The first and last entry of each stretch that is missing within a timeline.
    pub gaps: Vec<(ClusterId, LogIndex, LogIndex)>,
}

/// One backup.
#[derive(Debug)]
pub struct ListedBackup {
    /// Its name and size.
    pub backup: Backup,
    /// Its head, if that can be read.
    pub about: Option<About>,
    /// Why it, or the log after it, cannot be read.
    pub error: Option<StoreFailure>,
    /// How far the log continues it in each timeline that has its entry, the oldest first.
    pub reaches: Vec<LogReach>,
}

/// The end of the log that continues a backup.
#[derive(Clone, Copy, Debug)]
pub struct LogReach {
    /// Which timeline that is.
    pub timeline: u32,
    /// A later one exists.
    pub is_abandoned: bool,
    /// The revision there.
    pub revision: Revision,
    /// Until when the cluster is known to have had it.
    pub unix_ms: u64,
}

/// Lists the backups of all clusters, the newest first.
///
/// # Errors
/// The store cannot be listed.
pub async fn backups_in(store: &dyn ArchiveStore) -> Result<Vec<Backup>, StoreFailure> {
    let files = store.list(String::new()).await?;
    let mut backups: Vec<Backup> =
        files.iter().filter_map(|file| Backup::new(&file.name, file.bytes)).collect();
    sort(&mut backups);
    Ok(backups)
}

/// Returns those of `backups` that an archived log in the same store builds on.
///
/// # Errors
/// The store cannot be listed.
pub async fn archive_bases<'a>(
    store: &dyn ArchiveStore,
    cluster_id: ClusterId,
    backups: &[&'a Backup],
) -> Result<Vec<&'a Backup>, StoreFailure> {
    // Without a log, no head is read, so credentials that cannot read backups are enough.
    if backups.is_empty() || store.list(LogObject::folder(cluster_id)).await?.is_empty() {
        return Ok(Vec::new());
    }
    let reader = ArchiveReader::new(store, cluster_id, 1);
    reader.list().await?;
    Ok(backups.iter().copied().filter(|backup| may_be_base(&reader.catalog(), &backup.name)).collect())
}

/// Reads the head of each backup and the last object that continues it, or with `reads_all` every file to its end.
///
/// # Errors
/// The store has failed.
pub async fn inventory(store: &dyn ArchiveStore, reads_all: bool) -> Result<Inventory, StoreFailure> {
    let unread = |backup| ListedBackup { backup, about: None, error: None, reaches: Vec::new() };
    let mut inventory = Inventory {
        backups: backups_in(store).await?.into_iter().map(unread).collect(),
        ..Inventory::default()
    };
    let clusters: BTreeSet<ClusterId> =
        inventory.backups.iter().map(|listed| listed.backup.cluster_id()).collect();
    for cluster_id in clusters {
        let reader = ArchiveReader::new(store, cluster_id, 1);
        reader.list().await?;
        if reads_all {
            let has_content = |item: &&Item| !matches!(item, Item::Log(object) if object.is_heartbeat());
            let items = reader.catalog().items.keys().filter(has_content).cloned().collect();
            reader.verify_all(items).await?;
        }
        for listed in inventory.backups.iter_mut().filter(|listed| listed.backup.is_of(cluster_id)) {
            listed.error = reader.catalog().failure(&Item::Base(listed.backup.name.clone())).cloned();
            let Some(base) = reader.catalog().base(&listed.backup.name).cloned() else { continue };
            if listed.error.is_none() {
                find_reaches(&reader, &base, listed).await?;
            }
            listed.about = Some(*base.about);
        }
        let last = reader.catalog().objects().last().copied();
        if let Some(last) = last {
            let route = reader
                .confirmed(|catalog| {
                    Router::new(catalog, Evidence::Listed).route(last.timeline.number, last.last)
                })
                .await?;
            inventory.broken.extend(route.is_none().then_some(cluster_id));
        }
        inventory.gaps.extend(reader.catalog().gaps().map(|(first, last)| (cluster_id, first, last)));
        inventory.failures.extend(reader.catalog().unknown.iter().map(|(_, failure)| failure.clone()));
        inventory.failures.extend(reader.take_found().into_iter().map(|(_, failure)| failure));
    }
    // Retention may have removed one meanwhile.
    inventory.backups.retain(|listed| listed.about.is_some() || listed.error.is_some());
    Ok(inventory)
}

async fn find_reaches(
    reader: &ArchiveReader<'_>,
    base: &Base,
    listed: &mut ListedBackup,
) -> Result<(), StoreFailure> {
    let numbers: Vec<u32> = reader.catalog().timelines().map(|objects| objects[0].timeline.number).collect();
    if numbers.len() > 1 {
        reader.attach(base.id).await?;
    }
    for &timeline in &numbers {
        let mut chain = Router::new(&reader.catalog(), Evidence::Listed).continuation(timeline, base.id);
        let mut reach = None;
        while let Some(last) = chain.last().copied() {
            if !last.is_format_1() && reader.catalog().is_sound(&Item::Log(last)) {
                break;
            }
            let pages = reader.fetch(last).await;
            reach = pages
                .iter()
                .flatten()
                .flat_map(|page| &page.stamps)
                .last()
                .map(|stamp| (stamp.revision, stamp.unix_ms));
            if reach.is_some() || (pages.is_ok() && !last.is_format_1()) {
                break;
            }
            unless_unavailable(pages.map(drop))?;
            chain.pop();
        }
        let catalog = reader.catalog();
        let end = chain.last().map_or(base.id, |last| last.last);
        let there = || catalog.touching(timeline, end.index);
        let heartbeats = there().filter(|object| object.is_heartbeat() && object.last.matches(end));
        let named = chain
            .iter()
            .chain(heartbeats)
            .filter_map(|object| Some((object.revision, object.period()?.until.unix_ms())))
            .next_back();
        if let Some((revision, unix_ms)) = named.or(reach) {
            let is_abandoned = Some(&timeline) != numbers.last();
            let revision =
                revision.max(base.about.revision).max(chain.last().map_or(revision, |last| last.revision));
            listed.reaches.push(LogReach { timeline, is_abandoned, revision, unix_ms });
        }
        let mut next = there().filter(|object| object.last.index > end.index);
        listed.error =
            listed.error.take().or(next.find_map(|object| catalog.failure(&Item::Log(*object))).cloned());
    }
    Ok(())
}
