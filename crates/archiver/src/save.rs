//! Saves a backup of a running cluster: [`download`] into a sink, then [`finish`], [`confirm`] and [`prune`].

use std::fs;
use std::io::BufReader;
use std::path::{Path, PathBuf};
use std::time::Duration;

use http_body_util::BodyExt;
use kuberaft_backup::{
    ArchiveStore, Backup, Keyring, Retention, Sealer, archive_bases, backups_in, verify_chunks,
};
use kuberaft_client::client::internal::snapshot_within;
use kuberaft_client::client::{ClientError, Consistency, Endpoint, StatusReport};
use kuberaft_replica::parts::snapshot::file::{About, FileError, Totals};

use crate::connection::ClusterAccess;
use crate::error::{SaveError, SnapshotRefusal, StoreError};
use crate::file::{FileTarget, Partial};
use crate::observer::{ArchiveNotice, ArchiveObserver, TransferKind};
use crate::runtime::wall_time;
use crate::shelf::Shelf;
use crate::sink::SnapshotSink;
use crate::store::{ShelfStore, is_refused};

/// A node may pause its snapshot for so long, whatever the time limit of its first word is.
const PIECE_TIMEOUT_MIN: Duration = Duration::from_secs(30);
/// A node that waits for a leader until the deadline gets this long to say so.
const REFUSAL_TIME: Duration = Duration::from_secs(1);

/// A snapshot that is where it was to go.
pub struct Saved {
    /// Path or URL.
    pub path: PathBuf,
    /// What it says of itself.
    pub about: About,
    /// What it holds.
    pub totals: Totals,
    /// Its size.
    pub bytes: u64,
}

/// Checks what came, and gives it its name: one of its own on `shelf`, or else `file`.
///
/// # Errors
/// The snapshot fails the check, or the store fails.
pub async fn finish(
    file: Option<&Path>,
    shelf: Option<&Shelf>,
    sink: SnapshotSink,
    keyring: &Keyring,
    observer: &dyn ArchiveObserver,
) -> Result<Saved, SaveError> {
    let named = |about: &About| match shelf {
        Some(shelf) => shelf.join(&Backup::name_of(about)),
        None => file.unwrap_or(Path::new("-")).to_owned(),
    };
    let (about, totals, bytes) = match sink {
        SnapshotSink::Streams(stream) => stream.finish()?,
        SnapshotSink::Uploads(upload) => upload.finish(observer).await?,
        SnapshotSink::Replaces(partial) => {
            let (about, totals) = verify(&partial, keyring).map_err(SaveError::Invalid)?;
            let target = named(&about);
            let FileTarget::Regular(place) = FileTarget::of(&target)? else {
                return Err(SaveError::Replaced(target));
            };
            partial.publish(&place)?;
            let metadata =
                fs::metadata(&place).map_err(|error| StoreError::file("inspect", &place, error))?;
            (about, totals, metadata.len())
        }
    };
    Ok(Saved { path: named(&about), about, totals, bytes })
}

/// Tells the cluster that a backup is stored, beginning with the member that has sent it. The backup is good even if nobody
/// listens: the cluster then goes on advising one.
pub async fn confirm(access: &ClusterAccess, sender: &Endpoint, saved: &Saved) {
    let About { cluster_id, taken_unix_ms, .. } = saved.about;
    let report = serde_json::json!({ "cluster_id": cluster_id, "taken_unix_ms": taken_unix_ms });
    let others = access.endpoints.iter().filter(|endpoint| *endpoint != sender);
    for endpoint in std::iter::once(sender).chain(others) {
        if access.report(endpoint, "/v1/snapshot/stored", &report).await {
            return;
        }
    }
}

/// Removes backups that need not be kept, and returns which. The bases of an archive stay.
///
/// # Errors
/// [`SaveError::NotPruned`].
pub async fn prune(
    shelf: &Shelf,
    retention: Retention,
    saved: &Saved,
    keyring: &Keyring,
    observer: &dyn ArchiveObserver,
) -> Result<Vec<PathBuf>, SaveError> {
    // Credentials that may only write are enough to keep everything.
    if retention == Retention::default() {
        return Ok(Vec::new());
    }
    // A backup is old only if the member's clock says so too.
    let now_unix_ms = wall_time().unix_ms().min(saved.about.taken_unix_ms);
    let store = ShelfStore::open(shelf, keyring, observer)?;
    let pruned = async {
        let backups = backups_in(&store).await?;
        let new = Backup::new(&Backup::name_of(&saved.about), 0);
        let expired: Vec<_> =
            new.iter().flat_map(|new| retention.expired(&backups, new, now_unix_ms)).collect();
        let bases = archive_bases(&store, saved.about.cluster_id, &expired).await?;
        if !bases.is_empty() {
            observer.notice(ArchiveNotice::BasesKept(bases.len()));
        }
        let mut removed = Vec::new();
        let mut refusal = None;
        for old in expired.iter().filter(|old| !bases.contains(old)) {
            match store.remove(old.name.clone()).await {
                Ok(()) => removed.push(shelf.join(&old.name)),
                // A legal hold on one backup must not keep all the later ones.
                Err(failure) if is_refused(&failure) => refusal = refusal.or(Some(failure)),
                Err(failure) => return Err(failure),
            }
        }
        refusal.map_or(Ok(removed), Err)
    };
    pruned.await.map_err(|error| SaveError::NotPruned { saved: saved.path.clone(), error })
}

/// Writes the snapshot of the first endpoint that provides a whole one to `sink`, and returns that endpoint. If none does, the
/// cluster's other members are asked. If this fails or is cancelled, call [`SnapshotSink::abort`].
///
/// # Errors
/// No node provides a whole snapshot, or the sink fails.
pub async fn download(
    access: &ClusterAccess,
    consistency: Consistency,
    sink: &mut SnapshotSink,
    keyring: &Keyring,
    observer: &dyn ArchiveObserver,
) -> Result<Endpoint, SaveError> {
    let mut attempts =
        Attempts { consistency, sink, keyring, observer, refusals: Vec::new(), broken: None, known: None };
    for endpoint in &access.endpoints {
        if attempts.save_from(access, endpoint).await? {
            return Ok(endpoint.clone());
        }
    }
    // Only the endpoints that the user has named explain a failure.
    let refusals = std::mem::take(&mut attempts.refusals);
    let may_help =
        attempts.broken.is_some() || refusals.iter().any(|(_, refusal)| may_differ_elsewhere(refusal));
    // A stale backup is meant to have the state of a certain member.
    if let Some((endpoint, known)) =
        attempts.known.take().filter(|_| may_help && consistency != Consistency::Stale)
    {
        for (route, status) in access.members_behind(&endpoint, &known).await {
            // A transfer that has broken off may well succeed at the same member.
            let is_worth_it =
                status.healthy && (status.node_id != known.node_id || attempts.broken.is_some());
            if is_worth_it && attempts.save_from(&access.via(&route), &route.endpoint).await? {
                return Ok(endpoint);
            }
        }
    }
    Err(attempts.broken.unwrap_or(SaveError::NoNode(refusals)))
}

/// Returns whether a member has responded, and blames itself and not the request.
fn may_differ_elsewhere(refusal: &SnapshotRefusal) -> bool {
    matches!(refusal, SnapshotRefusal::Client(ClientError::Problem(problem)) if problem.status >= 500 || problem.status == 429)
}

/// The attempts of one [`download`].
struct Attempts<'a> {
    consistency: Consistency,
    sink: &'a mut SnapshotSink,
    keyring: &'a Keyring,
    observer: &'a dyn ArchiveObserver,
    refusals: Vec<(Endpoint, SnapshotRefusal)>,
    /// The latest transfer that has broken off.
    broken: Option<SaveError>,
    /// What the latest member has said before its snapshot. Once it has died, it cannot name the others.
    known: Option<(Endpoint, StatusReport)>,
}

impl Attempts<'_> {
    /// Returns whether the sink has a whole snapshot, and an error if no other member can help.
    async fn save_from(&mut self, access: &ClusterAccess, endpoint: &Endpoint) -> Result<bool, SaveError> {
        let asking = ask(access, endpoint, self.consistency, &mut self.known);
        match tokio::time::timeout(access.timeout + REFUSAL_TIME, asking).await {
            Ok(Ok((body, bytes))) => {
                let timeout = access.timeout.max(PIECE_TIMEOUT_MIN);
                match receive(body, bytes, self.sink, self.keyring.sealer(), timeout, self.observer).await {
                    Err(error @ (SaveError::Broken(_) | SaveError::Stalled(_)))
                        if self.sink.start_over(self.observer).await? =>
                    {
                        self.broken = Some(error);
                    }
                    received => return received.map(|()| true),
                }
            }
            Ok(Err(error)) => self.refusals.push((endpoint.clone(), SnapshotRefusal::Client(error))),
            Err(_) => {
                self.observer.notice(ArchiveNotice::Silent { endpoint, waited: access.timeout });
                self.refusals.push((endpoint.clone(), SnapshotRefusal::Timeout(access.timeout)));
            }
        }
        Ok(false)
    }
}

/// Returns the snapshot, and about how many bytes it has.
async fn ask(
    access: &ClusterAccess,
    endpoint: &Endpoint,
    consistency: Consistency,
    known: &mut Option<(Endpoint, StatusReport)>,
) -> Result<(hyper::body::Incoming, Option<u64>), ClientError> {
    // On a connection of its own, because a proxy may close one after each response. The backup does not depend on it.
    let status = async { access.dial(endpoint).await?.status_and_usage().await };
    let snapshot =
        async { snapshot_within(&mut access.connect(endpoint).await?, consistency, access.timeout).await };
    let (status, snapshot) = tokio::join!(tokio::time::timeout(access.timeout, status), snapshot);
    let (status, usage) = status.ok().and_then(Result::ok).unzip();
    *known = status.map(|status| (endpoint.clone(), status)).or(known.take());
    Ok((snapshot?.into_body(), usage.flatten().map(|usage| usage.bytes + usage.history_bytes)))
}

async fn receive(
    mut body: hyper::body::Incoming,
    expected_bytes: Option<u64>,
    sink: &mut SnapshotSink,
    mut sealer: Sealer,
    timeout: Duration,
    observer: &dyn ArchiveObserver,
) -> Result<(), SaveError> {
    let progress = observer.transfer(TransferKind::Saving { is_sized: expected_bytes.is_some() });
    let mut received_bytes = 0;
    loop {
        let piece = tokio::time::timeout(timeout, body.frame()).await;
        let Some(piece) = piece.map_err(|_| SaveError::Stalled(timeout))? else { break };
        if let Ok(bytes) = piece.map_err(SaveError::Broken)?.into_data() {
            sink.write(&bytes, &sealer.seal(&bytes)).await?;
            received_bytes += bytes.len() as u64;
            progress.set_total(expected_bytes.unwrap_or(0).max(received_bytes));
            progress.advance(bytes.len() as u64);
        }
    }
    sink.write(&[], &sealer.finish()).await
}

/// Reads a snapshot to its end.
fn verify(partial: &Partial, keyring: &Keyring) -> Result<(About, Totals), FileError> {
    let file = partial.reread().and_then(|file| keyring.open(file)).map_err(FileError::Io)?;
    verify_chunks(Box::new(BufReader::with_capacity(1 << 20, file)))
}
