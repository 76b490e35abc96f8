//! The ranges of sizes and durations.

use std::ops::RangeInclusive;
use std::time::Duration;

use kuberaft_node::api::http::ConnectionSettings;

use super::error::{SettingError, SettingProblem};
use super::{NodeSettings, Setting, Size, Span};

/// Range of `--log-segment-bytes`.
const SEGMENT_BYTES: RangeInclusive<u32> = (64 << 10)..=(1 << 30);
/// Bytes of a request that are neither key nor value.
pub(crate) const REQUEST_OVERHEAD_BYTES: usize = 1024;
/// Largest value of `--key-bytes-max`: each byte may take three in a request's target, of which hyper takes 65,534, and
/// parameters come behind it.
pub(crate) const KEY_BYTES_MAX: usize = 20 << 10;
/// Largest value of `--request-bytes-max`: below the 12 MiB of a gRPC message, with room for what is around entries.
pub(crate) const REQUEST_BYTES_MAX: usize = 11 << 20;

/// Returns an error that names `setting` if `is_zero`.
pub(super) fn refuse_zero(setting: Setting, is_zero: bool) -> Result<(), SettingError> {
    if is_zero { Err(SettingProblem::Zero.of(setting)) } else { Ok(()) }
}

pub(super) fn check_connections(connections: &ConnectionSettings) -> Result<(), SettingError> {
    refuse_zero(Setting::StreamMemory, connections.stream_memory_bytes == Some(0))
}

pub(super) fn check_durations(node: &NodeSettings) -> Result<(), SettingError> {
    refuse_zero(Setting::RequestTimeout, node.service.request_timeout.is_zero())?;
    refuse_zero(Setting::ShutdownTimeout, node.shutdown_timeout.is_zero())?;
    refuse_zero(Setting::CheckpointInterval, node.driver.checkpoint_interval.is_zero())
}

pub(super) fn check_sizes(limits: &kuberaft_node::service::ServiceSettings) -> Result<(), SettingError> {
    let [key, value, request] =
        [limits.key_bytes_max, limits.value_bytes_max, limits.request_bytes_max].map(Size);
    refuse_zero(Setting::KeyBytesMax, key.0 == 0)?;
    refuse_zero(Setting::ValueBytesMax, value.0 == 0)?;
    if key.0 > KEY_BYTES_MAX {
        return Err(SettingProblem::KeyTooLarge(key).of(Setting::KeyBytesMax));
    }
    if request.0 > REQUEST_BYTES_MAX {
        return Err(SettingProblem::RequestTooLarge(request).of(Setting::RequestBytesMax));
    }
    let needed = key.0.saturating_add(value.0).saturating_add(REQUEST_OVERHEAD_BYTES);
    if needed > request.0 {
        return Err(SettingProblem::RequestTooSmall { request, key, value }.of(Setting::RequestBytesMax));
    }
    Ok(())
}

/// The log's files: no smaller than that an ordinary batch fits into one, and no larger than that offsets fit.
pub(super) fn log_segment_bytes(bytes: usize) -> Result<u32, SettingError> {
    let checked = u32::try_from(bytes).ok().filter(|bytes| SEGMENT_BYTES.contains(bytes));
    checked.ok_or_else(|| SettingProblem::SegmentBytes(Size(bytes)).of(Setting::LogSegmentBytes))
}

pub(super) fn check_clients(node: &NodeSettings) -> Result<(), SettingError> {
    refuse_zero(Setting::RequestMemory, node.request_memory_bytes == Some(0))?;
    refuse_zero(Setting::AnswerMemory, node.answer_memory_bytes == Some(0))?;
    // Progress so often would be most of what is sent.
    let interval = node.service.watch_progress_interval;
    if interval < Duration::from_millis(100) {
        return Err(SettingProblem::ProgressInterval(Span(interval)).of(Setting::WatchProgressInterval));
    }
    Ok(())
}
