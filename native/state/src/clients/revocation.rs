//! Disconnects a client whose user was deleted, without losing the reply to the command that
//! deleted it.

use std::sync::atomic::Ordering::Relaxed;

use super::Client;

const IDLE: u8 = 0;
const FORWARDING: u8 = 1;
const REVOKED: u8 = 2;

impl Client {
    /// Closes the connection, after any outstanding replies from the leader.
    pub fn revoke(&self) {
        let marked = self.forwarding.compare_exchange(FORWARDING, REVOKED, Relaxed, Relaxed);
        if marked.is_err() || self.is_blocked() {
            self.dismiss();
        }
    }

    pub fn begin_forwarding(&self) {
        self.forwarding.store(FORWARDING, Relaxed);
    }

    pub fn is_revoked(&self) -> bool {
        self.forwarding.load(Relaxed) == REVOKED
    }

    /// Returns true if the client was revoked since `begin_forwarding`.
    pub fn end_forwarding(&self) -> bool {
        self.forwarding.swap(IDLE, Relaxed) == REVOKED
    }
}
