//! Counts instructions, with Valgrind.
//!
//! Virtual machines seldom have performance counters, and counters in the product would cost its
//! users something and miss the loops that nobody thought of. Valgrind's tool Massif counts several
//! times as fast as Callgrind does, and writes its count wherever a running program asks it to.

use std::ffi::CString;
use std::io::{BufRead, BufReader, ErrorKind, PipeReader, PipeWriter};
use std::os::fd::AsRawFd;
use std::process::Command;

use ferric_test_support::skip;

/// The client requests of valgrind.h and callgrind.h.
const RUNNING_ON_VALGRIND: usize = 0x1001;
const MONITOR_COMMAND: usize = 0x1202;
const CALLGRIND_ZERO_STATS: usize = 0x4354_0001;
const CALLGRIND_DUMP_STATS_AT: usize = 0x4354_0003;

const MASSIF: [&str; 4] =
    ["--tool=massif", "--time-unit=i", "--heap=no", "--massif-out-file=/dev/null"];

/// Names a folder that gets a Callgrind profile of each measurement, in place of the counts.
const PROFILES: &str = "FERRIC_COSTS_PROFILES";

/// Runs `body` under Valgrind, by starting the test with this name again.
pub fn under_valgrind(test: &str, body: impl FnOnce()) {
    if request(RUNNING_ON_VALGRIND, 0) != 0 {
        return body();
    }
    if !cfg!(all(target_os = "linux", any(target_arch = "x86_64", target_arch = "aarch64"))) {
        return skip("costs", "instructions are counted only on Linux, on x86-64 and AArch64");
    }
    let mut valgrind = Command::new("valgrind");
    match std::env::var(PROFILES) {
        Ok(folder) => valgrind
            .arg("--tool=callgrind")
            .arg(format!("--callgrind-out-file={folder}/callgrind.out")),
        Err(_) => valgrind.args(MASSIF),
    };
    valgrind.args(["--quiet", "--vgdb=no"]).arg(std::env::current_exe().expect("this program"));
    match valgrind.args(["--exact", test, "--include-ignored", "--nocapture"]).output() {
        Err(error) if error.kind() == ErrorKind::NotFound => skip("costs", "valgrind is missing"),
        output => {
            let output = output.expect("Valgrind starts");
            eprint!("{}", String::from_utf8_lossy(&output.stderr));
            let summary = String::from_utf8_lossy(&output.stdout);
            assert!(summary.contains("ok. 1 passed"), "{}: {summary}", output.status);
        }
    }
}

/// Counts the instructions of all threads. Those of `malloc` and `free` are left out.
pub struct Meter {
    snapshots: BufReader<PipeReader>,
    _writer: PipeWriter,
    take_snapshot: CString,
    is_profiling: bool,
    has_valgrind: bool,
}

impl Meter {
    pub fn new() -> Meter {
        let (reader, writer) = std::io::pipe().expect("a pipe");
        let command = format!("snapshot /proc/self/fd/{}", writer.as_raw_fd());
        Meter {
            snapshots: BufReader::new(reader),
            _writer: writer,
            take_snapshot: CString::new(command).expect("no zero byte"),
            has_valgrind: request(RUNNING_ON_VALGRIND, 0) != 0,
            is_profiling: std::env::var_os(PROFILES).is_some(),
        }
    }

    /// The instructions that `work` takes; 0 without Valgrind. `label` names its profile.
    pub fn count(&mut self, label: &str, work: &mut dyn FnMut()) -> u64 {
        if !self.has_valgrind {
            work();
            return 0;
        }
        if self.is_profiling {
            let label = CString::new(label).expect("no zero byte");
            request(CALLGRIND_ZERO_STATS, 0);
            work();
            request(CALLGRIND_DUMP_STATS_AT, label.as_ptr().expose_provenance());
            return 0;
        }
        let command = self.take_snapshot.as_ptr().expose_provenance();
        request(MONITOR_COMMAND, command);
        work();
        request(MONITOR_COMMAND, command);
        let before = self.next_count();
        self.next_count() - before
    }

    fn next_count(&mut self) -> u64 {
        let mut lines = (&mut self.snapshots).lines().map(|line| line.expect("a snapshot"));
        lines.find_map(|line| line.strip_prefix("time=")?.parse().ok()).expect("a count")
    }
}

/// Makes a client request of Valgrind. Returns 0 without Valgrind.
fn request(code: usize, argument: usize) -> usize {
    let block = [code, argument, 0, 0, 0, 0];
    let mut result = 0;
    // SAFETY: the rotations add up to two whole turns, and the exchange changes nothing. Valgrind
    // recognises the sequence, reads the block and the string that it may point to, and sets `rdx`.
    #[cfg(target_arch = "x86_64")]
    unsafe {
        std::arch::asm!(
            "rol rdi, 3", "rol rdi, 13", "rol rdi, 61", "rol rdi, 51", "xchg rbx, rbx",
            in("rax") block.as_ptr(), inout("rdx") result, options(nostack),
        );
    }
    // SAFETY: as above, with the result in `x3`.
    #[cfg(target_arch = "aarch64")]
    unsafe {
        std::arch::asm!(
            "ror x12, x12, #3", "ror x12, x12, #13", "ror x12, x12, #51", "ror x12, x12, #61",
            "orr x10, x10, x10",
            in("x4") block.as_ptr(), inout("x3") result, options(nostack),
        );
    }
    result
}
