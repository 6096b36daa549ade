//! The handle through which sessions refer to a user.

use std::sync::Arc;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::sync::atomic::{AtomicBool, AtomicU64};

use arc_swap::ArcSwap;

use super::user::User;

/// A user's name and current rules.
pub struct Account {
    name: Box<[u8]>,
    /// The user has no restrictions, so a command's permission check only reads this flag.
    unrestricted: AtomicBool,
    /// The user has been deleted.
    closed: AtomicBool,
    user: ArcSwap<User>,
    revision: AtomicU64,
}

impl Account {
    pub(super) fn new(name: &[u8], user: User) -> Arc<Account> {
        let unrestricted = AtomicBool::new(user.is_unrestricted());
        let (closed, user) = (AtomicBool::new(false), ArcSwap::from_pointee(user));
        Arc::new(Account {
            name: name.into(),
            unrestricted,
            closed,
            user,
            revision: AtomicU64::new(0),
        })
    }

    /// The user's name.
    pub fn name(&self) -> &[u8] {
        &self.name
    }

    /// Whether the user has no restrictions.
    #[inline]
    pub fn is_unrestricted(&self) -> bool {
        self.unrestricted.load(Relaxed)
    }

    /// The user's current rules.
    pub fn user(&self) -> Arc<User> {
        self.user.load_full()
    }

    /// Changes both before and after the rights do, so that no reader of either misses that.
    #[inline]
    pub fn revision(&self) -> u64 {
        self.revision.load(SeqCst)
    }

    /// Replaces the rules. They also apply to clients that are already connected.
    pub(super) fn set(&self, user: User) {
        let unrestricted = user.is_unrestricted();
        // A new revision restarts the user's running scripts, which a new password need not.
        let old = self.user();
        let step = u64::from(old.root != user.root || old.selectors != user.selectors);
        self.revision.fetch_add(step, SeqCst);
        // The flag may be true only while the visible rules, old or new, are unrestricted.
        self.unrestricted.store(false, Relaxed);
        self.user.store(Arc::new(user));
        self.unrestricted.store(unrestricted, Relaxed);
        self.revision.fetch_add(step, SeqCst);
    }

    /// Marks the user as deleted and revokes all permissions of its clients.
    pub(super) fn close(&self) {
        self.set(User::new(false));
        self.closed.store(true, Relaxed);
    }

    /// Whether the user was removed.
    pub fn is_closed(&self) -> bool {
        self.closed.load(Relaxed)
    }

    /// Writes the user's line for ACL LIST and the ACL file.
    pub fn describe(&self, text: &mut Vec<u8>) {
        text.extend_from_slice(b"user ");
        text.extend_from_slice(&self.name);
        text.push(b' ');
        self.user().describe(text);
    }
}
