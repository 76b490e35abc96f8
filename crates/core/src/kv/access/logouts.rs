//! The logins that were logged out. A token proves itself by its signature, so only a replicated list can end it at every member.

use kuberaft_types::FeatureLevel;

use super::{Access, AccessError, LoginStamp, Principal};
use crate::kv::digest::digest_bytes;
use crate::kv::tree::Tree;

/// From this level on, an entry names the login of its token, and a login can be ended.
pub const LOGOUT_LEVEL: FeatureLevel = FeatureLevel(12);
/// Each takes 24 bytes of the record of access control, which every change of it hashes.
const LOGOUTS_MAX: usize = 16_384;
/// So that no user keeps the others from logging out.
const USER_LOGOUTS_MAX: usize = LOGOUTS_MAX / 16;

/// Identifies a login. A token shares it with its successors.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LoginId(pub u64);

/// A request to end a login. Apply has no clock, so it brings the times, in seconds of Unix time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Logout {
    /// Whose login it is.
    pub user: String,
    /// Which of that user's logins.
    pub id: LoginId,
    /// Earlier logouts that need not be kept beyond this are dropped.
    pub now: u64,
    /// By then, every token of the login has expired.
    pub keep_until: u64,
}

impl Logout {
    /// Returns whether it ends the very login by which `principal` is known.
    pub(in crate::kv) fn is_of(&self, principal: &Principal) -> bool {
        let Principal::User { name, login: Some(login) } = principal else { return false };
        **name == self.user && login.id == Some(self.id)
    }
}

/// What is kept of a [`Logout`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::kv) struct EndedLogin {
    /// Only for counting, so a digest will do. It keeps the size independent of the name.
    pub(in crate::kv) user_digest: u64,
    pub(in crate::kv) keep_until: u64,
}

/// A clone costs nothing, and shares what later changes leave alone.
#[derive(Clone, Debug, Default)]
pub(in crate::kv) struct Logouts(pub(in crate::kv) Tree<(LoginId, EndedLogin)>);

impl PartialEq for Logouts {
    fn eq(&self, other: &Self) -> bool {
        self.0.iter().eq(other.0.iter())
    }
}

impl Eq for Logouts {}

impl Logouts {
    pub(super) fn add(&mut self, logout: &Logout) -> Result<(), AccessError> {
        for (id, _) in self.0.clone().iter().filter(|(_, ended)| ended.keep_until < logout.now) {
            self.0.remove(id);
        }
        let user_digest = digest_bytes(0, logout.user.as_bytes());
        let own = self.0.iter().filter(|(_, ended)| ended.user_digest == user_digest).count();
        // Dropping an older one instead would bring its token back.
        if own >= USER_LOGOUTS_MAX || self.0.sum() >= LOGOUTS_MAX {
            return Err(AccessError::TooManyLogouts);
        }
        self.0.insert((logout.id, EndedLogin { user_digest, keep_until: logout.keep_until }));
        Ok(())
    }
}

impl Access {
    /// Returns whether this login was logged out.
    #[must_use]
    pub fn is_logged_out(&self, id: LoginId) -> bool {
        self.logouts.0.get(&id).is_some()
    }

    pub(super) fn has_logged_out(&self, principal: &Principal) -> bool {
        let Principal::User { login: Some(LoginStamp { id: Some(id), .. }), .. } = principal else {
            return false;
        };
        self.is_logged_out(*id)
    }
}
