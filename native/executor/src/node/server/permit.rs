//! Whether a session may run a command: disabled commands, ACL rules and a read-only store.

use ferric_commands::Args;
use ferric_commands::table::{CommandEntry, Flag, Trait, lookup, named_by};

use super::Server;
use crate::node::session::Session;
use crate::state::acl;
use crate::state::acl::{CallOrigin, DatabaseScope, User};
use crate::state::refusal;

/// The reply to a client's write during a live migration.
pub const READ_ONLY: &str = "READONLY You can't write against a read only replica.";

impl Server {
    /// Whether a command is available, that is, not disabled.
    #[inline]
    pub fn has(&self, entry: &CommandEntry) -> bool {
        self.node.disabled.as_ref().is_none_or(|disabled| !disabled.contains(entry))
    }

    /// The error line, without its `-`, if the arguments name a disabled command.
    #[inline]
    pub(crate) fn missing(&self, args: Args<'_>) -> Option<Vec<u8>> {
        let disabled = self.node.disabled.as_ref()?;
        let container = lookup(args.first()?).filter(|entry| disabled.contains(entry));
        container
            .or_else(|| named_by(args).filter(|entry| disabled.contains(entry)))
            .map(|_| refusal::disabled(disabled, args))
    }

    /// Checks that the session's user may run a command with these arguments, and records a denial.
    /// Every path that runs commands calls this.
    ///
    /// # Errors
    /// The error line, without its `-`.
    #[inline(always)]
    pub fn permit(
        &self,
        session: &Session,
        entry: &CommandEntry,
        args: Args<'_>,
        origin: CallOrigin,
    ) -> Result<(), Vec<u8>> {
        if let Some(disabled) = &self.node.disabled
            && disabled.contains(entry)
        {
            return Err(refusal::disabled(disabled, args));
        }
        let account = session.account();
        if !account.is_unrestricted() {
            let version = self.config().redis_version();
            let scope = self.database_scope(session);
            self.node.acl.check(
                account,
                session.client(),
                acl::Request { entry, args, scope },
                origin,
                version,
            )?;
        }
        if entry.has(Flag::Write) && self.is_read_only() && refuses(session, entry) {
            return Err(READ_ONLY.into());
        }
        Ok(())
    }

    /// The databases of the session's next command. One that is queued follows the queued SELECTs;
    /// EXEC checks it again in the database in which it really runs.
    pub fn database_scope(&self, session: &Session) -> DatabaseScope {
        let queued = session.multi().and_then(|multi| multi.selected);
        DatabaseScope { selected: queued.unwrap_or(session.db()), count: self.databases() }
    }

    /// Refuses a user whose rules a node of the cluster cannot read.
    pub fn admit_user(&self, user: &User) -> Result<(), &'static str> {
        if user.has_database_rules() { self.check_database_rules() } else { Ok(()) }
    }

    /// Whether the session's user may run this command and read any key besides.
    pub(crate) fn reads_all_keys(&self, session: &Session, args: Args<'_>) -> bool {
        let account = session.account();
        account.is_unrestricted()
            || named_by(args).is_some_and(|entry| {
                account.user().reads_all_keys(entry, args, self.database_scope(session))
            })
    }

    /// See [`ferric_commands::Caller::may_use_key`].
    pub(crate) fn may_use_key(
        &self,
        session: &Session,
        args: Args<'_>,
        key: &[u8],
        writes: bool,
    ) -> bool {
        let account = session.account();
        let allows = |entry| {
            let scope = self.database_scope(session);
            account.user().allows_further_key((entry, args), scope, key, writes)
        };
        let is_allowed = account.is_unrestricted() || named_by(args).is_some_and(allows);
        if !is_allowed {
            self.acl().note("key", CallOrigin::Top, key, account.name(), session.client());
        }
        is_allowed
    }

    /// Whether clients' writes are refused. A cluster's follower leaves that to its leader, which
    /// may know of a takeover sooner.
    #[inline]
    pub fn is_read_only(&self) -> bool {
        self.engine().has_source() && self.serves()
    }

    /// The reply to commands that would add data, while they are refused for lack of memory.
    #[inline]
    pub(crate) fn growth_refusal(&self, session: &Session) -> Option<&'static str> {
        if self.config().eviction().is_exhausted() {
            return Some(refusal::OUT_OF_MEMORY);
        }
        // A replayed command has succeeded on its source, and its script may ignore errors.
        (self.engine().account().is_starved() && !session.is_replaying())
            .then_some(refusal::STARVED)
    }
}

/// Whether a write is refused while the store is read-only.
pub fn refuses(session: &Session, entry: &CommandEntry) -> bool {
    !session.origin.is_source() && !entry.is(Trait::ManagesStore)
}
