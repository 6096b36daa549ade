//! `doctor`: looks at the machine and the settings that a server would have here, and says what to change.

mod disk;
mod finding;
mod machine;
mod settings;

use std::ffi::OsString;
use std::path::Path;

use finding::Verdict;

use crate::{DAMAGED, Outcome, WELL, print, variables};

const HELP: &str = "\
doctor [FILE] [--NAME VALUE...]...

Looks at what decides how fast and how safe a server is here: io_uring, the data directory's file system and sync
time, swap, huge pages, file limits, processors, protected mode, the way to other nodes. Run it as the server's user,
with its variables or the arguments of its start; in a container, within that. It writes and removes one small file.

Exit status: 0 = nothing to mend, advice aside, 1 = data may be lost or exposed, or the server would not start.
";

/// Does it; the exit status. The start script has turned all arguments but `--help` into variables.
pub(crate) fn run(words: &[OsString]) -> Outcome<u8> {
    if !words.is_empty() {
        return Ok(print(HELP, WELL));
    }
    let read = |path: &Path| std::fs::read_to_string(path).ok();
    let data = std::path::absolute(variables::text("DATA_DIR").unwrap_or_else(|| "/data".into()))?;
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let mut findings = disk::examine(&data, variables::word("IO").as_deref(), &read);
    findings.extend(machine::examine(&read, cores, settings::max_clients()));
    findings.extend(settings::examine(&data, cores));
    let has_problem = findings.iter().any(|finding| finding.verdict == Verdict::Problem);
    let text: String = findings.iter().map(ToString::to_string).collect();
    Ok(print(&text, if has_problem { DAMAGED } else { WELL }))
}
