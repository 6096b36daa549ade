//! macOS, and the queries for which Linux needs nothing else.

use std::ffi::CStr;
use std::mem::MaybeUninit;
use std::path::Path;

use super::{CpuTime, Memory, Platform};

/// The unit of `ru_maxrss`, in bytes.
const RSS_UNIT: u64 = if cfg!(target_os = "macos") { 1 } else { 1024 };

/// Uses POSIX calls instead of `/proc`.
pub struct Portable;

impl Platform for Portable {
    fn cpu_time() -> Option<CpuTime> {
        let seconds = |time: libc::timeval| time.tv_sec as f64 + time.tv_usec as f64 / 1e6;
        let (own, children) = (usage(libc::RUSAGE_SELF)?, usage(libc::RUSAGE_CHILDREN)?);
        Some(CpuTime {
            user: seconds(own.ru_utime),
            system: seconds(own.ru_stime),
            children_user: seconds(children.ru_utime),
            children_system: seconds(children.ru_stime),
        })
    }

    fn memory() -> Memory {
        let peak = usage(libc::RUSAGE_SELF).map_or(0, |usage| usage.ru_maxrss as u64 * RSS_UNIT);
        #[cfg(target_os = "macos")]
        let (resident, anonymous) = super::macos::resident_and_footprint().unwrap_or_default();
        // POSIX reports only the peak.
        #[cfg(not(target_os = "macos"))]
        let (resident, anonymous) = (peak, 0);
        let machine = sysconf(libc::_SC_PHYS_PAGES).saturating_mul(sysconf(libc::_SC_PAGESIZE));
        Memory { resident, anonymous, page_tables: 0, resident_peak: peak.max(resident), machine }
    }

    fn system() -> String {
        let mut names = MaybeUninit::<libc::utsname>::uninit();
        // SAFETY: there is space for the result. It is read only after the call has filled it with
        // NUL-terminated strings.
        let kernel = unsafe {
            (libc::uname(names.as_mut_ptr()) == 0).then(|| {
                let names = names.assume_init_ref();
                [names.sysname.as_ptr(), names.release.as_ptr()]
                    .map(|name| CStr::from_ptr(name).to_string_lossy().into_owned())
            })
        };
        let parts = kernel.into_iter().flatten().chain([std::env::consts::ARCH.to_owned()]);
        parts.collect::<Vec<_>>().join(" ")
    }

    fn read_system_file(_path: &Path) -> Option<String> {
        None
    }

    fn may_bind_schedulers() -> bool {
        false
    }
}

fn usage(who: libc::c_int) -> Option<libc::rusage> {
    // Zeroed, because musl leaves the reserved fields as they are.
    let mut usage = MaybeUninit::<libc::rusage>::zeroed();
    // SAFETY: there is space for the result, and all zeros are a valid value.
    unsafe { (libc::getrusage(who, usage.as_mut_ptr()) == 0).then(|| usage.assume_init()) }
}

/// 0 if the system does not know the value.
pub(super) fn sysconf(name: libc::c_int) -> u64 {
    // SAFETY: the call takes no pointer.
    u64::try_from(unsafe { libc::sysconf(name) }).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::super::Os;
    use super::*;

    #[test]
    fn posix_calls_agree_with_this_platform() {
        let (portable, own) = (Portable::memory(), Os::memory());
        // In a container, /proc may show less memory than the machine has.
        assert!(portable.machine >= own.machine && own.machine > 0);
        assert!((1 << 20..portable.machine).contains(&portable.resident), "{portable:?}");
        let release = Os::read_system_file(Path::new("/proc/sys/kernel/osrelease"));
        assert!(Portable::system().contains(release.unwrap_or_default().trim()));
        assert!(Portable::cpu_time().is_some_and(|time| time.user + time.system > 0.0));
    }
}
