//! Lets a command keep what it has worked out about the open transaction's writes, so that the
//! next one need not go through all of them again.

use std::any::Any;
use std::cell::RefCell;

use super::Access;

/// Ends when its transaction ends, resumes earlier writes, or flushes or exchanges key spaces.
pub struct Memo {
    /// What the command has kept.
    pub value: Box<dyn Any + Send>,
    /// The keys that have been [announced](crate::Observer::announced) since, in any key space.
    pub announced: Vec<Box<[u8]>>,
}

pub(super) type MemoSlot = RefCell<Option<Box<Memo>>>;

impl Access<'_> {
    /// Keeps a value for [`Access::take_memo`], if a transaction is open.
    pub fn keep_memo(&mut self, value: Box<dyn Any + Send>) {
        if let Some(transaction) = &mut self.transaction {
            *transaction.memo.get_mut() = Some(Box::new(Memo { value, announced: Vec::new() }));
        }
    }

    /// Takes the open transaction's memo.
    pub fn take_memo(&mut self) -> Option<Memo> {
        self.transaction.as_mut()?.memo.take().map(|memo| *memo)
    }

    /// Tells the observer and the memo of a key.
    pub(super) fn announce(&self, space: u16, key: &[u8]) {
        self.core.expiry.observer().announced(space, key);
        if let Some(transaction) = &self.transaction
            && let Some(memo) = &mut *transaction.memo.borrow_mut()
        {
            memo.announced.push(key.into());
        }
    }
}
