//! Drops privileges to those of a server's user. Any process can claim to be a server, and name any
//! file or address in its settings. So every action that follows from those settings runs with the
//! rights of that process's user, never with root's.

use std::io;

use crate::platform::{kernel, own_user};

/// The real user and the groups of a process.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Owner {
    pub user: u32,
    pub group: u32,
    pub groups: Vec<u32>,
}

impl Owner {
    /// The owner of a process, unless that is this command's user or root.
    ///
    /// # Errors
    /// The process has ended, so its settings cannot be attributed to a user.
    pub(crate) fn if_other(pid: u32) -> io::Result<Option<Owner>> {
        let gone = || io::Error::other(format!("process {pid} has ended"));
        let owner = kernel::owner(pid).ok_or_else(gone)?;
        Ok(Some(owner).filter(|owner| owner.user != own_user() && owner.user != 0))
    }

    /// Permanently switches this process to the owner's user and groups.
    pub(crate) fn assume(&self) -> io::Result<()> {
        let check = |status| if status == 0 { Ok(()) } else { Err(io::Error::last_os_error()) };
        // SAFETY: the pointer and the length describe `groups`; the other calls take only numbers.
        unsafe {
            check(libc::setgroups(self.groups.len() as _, self.groups.as_ptr()))?;
            check(libc::setgid(self.group))?;
            check(libc::setuid(self.user))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn if_other_ignores_the_own_user_and_fails_for_an_ended_process() {
        assert_eq!(kernel::owner(std::process::id()).map(|it| it.user), Some(own_user()));
        assert_eq!(Owner::if_other(std::process::id()).expect("it runs"), None);
        assert!(Owner::if_other(i32::MAX as u32).is_err());
    }
}
