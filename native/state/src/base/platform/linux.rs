//! Linux, through `/proc`. Source: proc(5).

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::LazyLock;

use super::portable::{Portable, sysconf};
use super::{CpuTime, Memory, Platform};

/// The name of an Erlang virtual machine's process.
const ERLANG_VM: &str = "beam.smp";

/// Reads `/proc`.
pub struct Linux;

impl Platform for Linux {
    fn cpu_time() -> Option<CpuTime> {
        Portable::cpu_time()
    }

    fn memory() -> Memory {
        // As in Redis, it is that of the start.
        static MACHINE: LazyLock<Option<u64>> =
            LazyLock::new(|| kilobytes(&fs::read_to_string("/proc/meminfo").ok()?, "MemTotal:"));
        let status = status().unwrap_or_default();
        Memory {
            resident: kilobytes(&status, "VmRSS:").unwrap_or(0),
            anonymous: kilobytes(&status, "RssAnon:").unwrap_or(0),
            page_tables: kilobytes(&status, "VmPTE:").unwrap_or(0),
            resident_peak: kilobytes(&status, "VmHWM:").unwrap_or(0),
            machine: MACHINE.unwrap_or(0),
        }
    }

    fn resident_memory() -> Memory {
        static FILE: LazyLock<Option<File>> = LazyLock::new(|| File::open("/proc/self/statm").ok());
        let mut text = [0; 256];
        let len = FILE.as_ref().and_then(|file| file.read_at(&mut text, 0).ok()).unwrap_or(0);
        let text = str::from_utf8(&text[..len]).unwrap_or_default();
        resident_of(text, sysconf(libc::_SC_PAGESIZE)).unwrap_or_else(Linux::memory)
    }

    fn system() -> String {
        Portable::system()
    }

    fn read_system_file(path: &Path) -> Option<String> {
        fs::read_to_string(path).ok()
    }

    fn may_bind_schedulers() -> bool {
        let processes = fs::read_dir("/proc").into_iter().flatten().flatten();
        let mut names = processes.filter_map(|process| {
            let is_process = process.file_name().as_encoded_bytes().iter().all(u8::is_ascii_digit);
            if is_process { fs::read_to_string(process.path().join("comm")).ok() } else { None }
        });
        !names.any(|name| name.trim_end() == ERLANG_VM)
    }
}

/// The text of `/proc/self/status`. The file stays open, which halves the cost of reading it.
fn status() -> Option<String> {
    const PATH: &str = "/proc/self/status";
    static FILE: LazyLock<Option<File>> = LazyLock::new(|| File::open(PATH).ok());
    let mut text = vec![0; 4096];
    match FILE.as_ref().and_then(|file| file.read_at(&mut text, 0).ok()) {
        Some(len) if len < text.len() => text.truncate(len),
        _ => text = fs::read(PATH).ok()?,
    }
    String::from_utf8(text).ok()
}

/// Reads the text of `/proc/self/statm`. `None` if it shows no pages of files, as under gVisor.
fn resident_of(statm: &str, page_bytes: u64) -> Option<Memory> {
    let mut sizes = statm.split(' ').skip(1).map(|pages| pages.parse::<u64>().ok());
    let resident = sizes.next()?? * page_bytes;
    let of_files = sizes.next()?.filter(|pages| *pages > 0)? * page_bytes;
    Some(Memory { resident, anonymous: resident.saturating_sub(of_files), ..Memory::default() })
}

/// The value of a line `label <number> kB`, in bytes.
fn kilobytes(text: &str, label: &str) -> Option<u64> {
    let line = &text[memchr::memmem::find(text.as_bytes(), label.as_bytes())? + label.len()..];
    let number = line.split_ascii_whitespace().next()?.parse::<u64>().ok()?;
    number.checked_mul(1024)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn anonymous_memory_is_what_no_file_backs() {
        let memory = resident_of("9000 500 200 10 0 400 0\n", 4096).expect("valid");
        assert_eq!((memory.resident, memory.anonymous), (500 * 4096, 300 * 4096));
        assert_eq!(resident_of("9000 500 0 0 0 0 0\n", 4096), None);
        assert_eq!(resident_of("", 4096), None);
    }

    #[test]
    fn kilobyte_lines() {
        let text = "VmPeak:\t  900 kB\nVmRSS:\t   12 kB\nOdd: x kB\n";
        assert_eq!(kilobytes(text, "VmRSS:"), Some(12 * 1024));
        assert_eq!(kilobytes(text, "Odd:"), None);
        assert_eq!(kilobytes(text, "None:"), None);
    }

    #[test]
    fn each_query_sees_the_current_memory() {
        let before = Linux::memory().anonymous;
        let block = std::hint::black_box(vec![1u8; 64 << 20]);
        assert!(Linux::memory().anonymous > before + block.len() as u64 / 2);
    }
}
