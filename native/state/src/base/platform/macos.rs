//! Process information that needs macOS's own calls. Test builds compile the parser everywhere.

/// The strings that a process was started with. Each one ends in NUL, as in Linux's `/proc`.
#[derive(Debug, PartialEq, Eq)]
pub struct StartStrings {
    /// The program's name and its arguments.
    pub arguments: Vec<u8>,
    /// `NAME=value` pairs. A few that the kernel adds for the loader may follow.
    pub environment: Vec<u8>,
}

impl StartStrings {
    /// Asks the kernel, which answers only the process's user and root.
    ///
    /// # Errors
    /// The process does not exist or belongs to another user.
    #[cfg(target_os = "macos")]
    pub fn of(pid: u32) -> std::io::Result<StartStrings> {
        use std::io::Error;

        let query = |buffer: *mut u8, mut len: usize| {
            let mut name = [libc::CTL_KERN, libc::KERN_PROCARGS2, pid as libc::c_int];
            let none = std::ptr::null_mut();
            // SAFETY: the name has three parts, and `buffer` is null or has `len` bytes.
            match unsafe { libc::sysctl(name.as_mut_ptr(), 3, buffer.cast(), &mut len, none, 0) } {
                0 => Ok(len),
                _ => Err(Error::last_os_error()),
            }
        };
        // The kernel truncates the start if the buffer is too small, and its estimate can be too
        // low.
        let mut bytes = vec![0; query(std::ptr::null_mut(), 0)? + libc::PATH_MAX as usize];
        let len = query(bytes.as_mut_ptr(), bytes.len())?;
        StartStrings::parse(&bytes[..len]).ok_or_else(|| Error::other("malformed KERN_PROCARGS2"))
    }

    /// `KERN_PROCARGS2` yields the number of arguments, the program's path, NULs as padding, the
    /// arguments and the variables.
    fn parse(bytes: &[u8]) -> Option<StartStrings> {
        let (count, rest) = bytes.split_first_chunk()?;
        let count = usize::try_from(i32::from_ne_bytes(*count)).ok()?;
        let strings = rest.split_inclusive(|byte| *byte == 0).skip(1);
        let mut strings = strings.skip_while(|string| *string == b"\0");
        let arguments: Vec<&[u8]> = strings.by_ref().take(count).collect();
        let environment: Vec<&[u8]> = strings.take_while(|string| *string != b"\0").collect();
        (arguments.len() == count).then(|| StartStrings {
            arguments: arguments.concat(),
            environment: environment.concat(),
        })
    }
}

/// This process's resident memory, and its footprint: the memory that no file backs.
#[cfg(target_os = "macos")]
pub(super) fn resident_and_footprint() -> Option<(u64, u64)> {
    let mut info = std::mem::MaybeUninit::<libc::rusage_info_v0>::uninit();
    let pid = std::process::id() as libc::c_int;
    // SAFETY: the buffer has the type of that version, and is read only after the call filled it.
    let info = unsafe {
        let status = libc::proc_pid_rusage(pid, libc::RUSAGE_INFO_V0, info.as_mut_ptr().cast());
        (status == 0).then(|| info.assume_init())
    }?;
    // The footprint includes compressed pages, which are not resident.
    Some((info.ri_resident_size, info.ri_phys_footprint.min(info.ri_resident_size)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(count: i32, strings: &[u8]) -> Option<StartStrings> {
        StartStrings::parse(&[&count.to_ne_bytes(), strings].concat())
    }

    #[test]
    fn argument_count_separates_arguments_from_variables() {
        let found = parse(3, b"/bin/erl\0\0\0\0erl\0\0A=1\0B=2\0C=\0\0\0main_stack=\0");
        let expected =
            StartStrings { arguments: b"erl\0\0A=1\0".into(), environment: b"B=2\0C=\0".into() };
        assert_eq!(found, Some(expected));
    }

    #[test]
    fn a_truncated_answer_is_refused() {
        assert_eq!(parse(2, b"/bin/erl\0erl\0"), None);
        assert_eq!(parse(-1, b"/bin/erl\0erl\0"), None);
        assert_eq!(StartStrings::parse(b"\x01"), None);
    }
}
