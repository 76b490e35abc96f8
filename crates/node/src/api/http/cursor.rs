//! Ties a cursor to its listing. A position alone would select other keys under another prefix, range or order.
//!
//! A cursor is `CHECKSUM~POSITION`. Each route encodes its own position, and the checksum covers that and the parameters
//! that select the listing. It detects mistakes and protects nothing: permissions are checked for each page.
//!
//! Members below feature level 12 issue the position alone, and refuse a cursor with `~`. A client may get each page from
//! another member, so all use that form while such a member may be among them.

use crc32c::crc32c_append;
use kuberaft_types::FeatureLevel;

use super::Problem;
use super::problem::ProblemKinds;
use crate::service::Service;

const CHECKSUM_LEVEL: FeatureLevel = FeatureLevel(12);
/// It needs no escape in a URL, and occurs in no position.
const SEPARATOR: char = '~';

/// Identifies a listing by the parameters that decide which entries it has, and in which order.
pub(super) struct ListingId(u32);

impl ListingId {
    /// Takes each parameter's name, and its value unless it is absent. The names tell the routes apart.
    pub(super) fn of(parameters: &[(&str, Option<&[u8]>)]) -> Self {
        let mut checksum = 0;
        for (name, value) in parameters {
            // The length keeps one value from running into the next.
            let length = value.map_or(u64::MAX, |value| value.len() as u64);
            let parts = [name.as_bytes(), &length.to_be_bytes(), value.unwrap_or_default()];
            checksum = parts.into_iter().fold(checksum, crc32c_append);
        }
        Self(checksum)
    }

    /// Returns the cursor that continues this listing at `position`.
    pub(super) fn cursor(&self, service: &Service, position: String) -> String {
        if may_have_older_member(service) {
            return position;
        }
        format!("{}{SEPARATOR}{position}", self.checksum(&position))
    }

    /// Returns the position in `cursor`, or refuses a cursor of another listing.
    pub(super) fn position<'a>(&self, service: &Service, cursor: &'a str) -> Result<&'a str, Problem> {
        match cursor.split_once(SEPARATOR) {
            Some((checksum, position)) if checksum == self.checksum(position) => Ok(position),
            // Until the upgrade is final, so that a listing outlasts the restart of the last older member.
            None if !is_upgrade_final(service) => Ok(cursor),
            _ => Err(Problem::bad_request(
                "`cursor` does not belong to this listing: pass it unchanged, with the same prefix, range, order, depth \
                 and filter as for the first page, or begin again without it",
            )),
        }
    }

    fn checksum(&self, position: &str) -> String {
        format!("{:08x}", crc32c_append(self.0, position.as_bytes()))
    }
}

fn is_upgrade_final(service: &Service) -> bool {
    service.handle().is_ok_and(|replica| replica.feature_level() >= CHECKSUM_LEVEL)
}

fn may_have_older_member(service: &Service) -> bool {
    if is_upgrade_final(service) {
        return false;
    }
    let Ok(replica) = service.handle() else { return true };
    let status = replica.status();
    let state = service.oversight.state();
    let mut others = status.configuration.members().into_iter().filter(|(id, _)| *id != status.node_id);
    others.any(|(id, _)| state.levels.get(&id).is_none_or(|level| *level < CHECKSUM_LEVEL))
}
