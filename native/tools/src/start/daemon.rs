//! Starts the server in the background, and waits until it serves or has failed.

use std::fs;
use std::path::{Path, PathBuf};
use std::thread::sleep;
use std::time::{Duration, Instant};

use ferric_config::Environment;
use ferric_engine::io::{Io, PosixIo};

use crate::instance::{Identity, process};
use crate::{EXIT_OK, EXIT_PROBLEM, Outcome};

/// `run_erl` writes this line to the log at every start.
const START_MARK: &str = "===== LOGGING STARTED";
const READY: &str = "is ready: listening on ";
const REFUSAL: &str = "FerricStore cannot start: ";
/// A node says this if it starts only once an operator has added or replaced it.
const AWAITS_OPERATOR: &str = "this node has no cluster yet: peer ";
/// Recovery may take longer; the command then returns while the server continues to start.
const TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// A scan of /proc can miss `run_erl` while it forks.
const MAX_MISSES: u32 = 5;

/// Creates a directory for pipes and logs: in the release if possible, else in the data directory.
pub(super) fn make_tmp(
    preferred: PathBuf,
    identity: &Identity,
    env: &Environment,
) -> Result<PathBuf, String> {
    let is_usable = |tmp: &Path| {
        ["log", "pipe"].iter().all(|name| PosixIo.create_dir(&tmp.join(name)).is_ok())
            && nix::unistd::access(&tmp.join("log"), nix::unistd::AccessFlags::W_OK).is_ok()
    };
    let tmp = if !env.raw("RELEASE_TMP").is_empty() || is_usable(&preferred) {
        preferred
    } else {
        super::data_dir(env).join(format!(".ferricstore_{}", identity.port))
    };
    if is_usable(&tmp) {
        return Ok(tmp);
    }
    Err(format!(
        "{} is not writable. Set FERRICSTORE_DATA_DIR to a directory for the data, or RELEASE_TMP \
         to one for the daemon's log",
        tmp.display()
    ))
}

/// Runs `daemon` with the variables that `settings` has exported, and returns its exit status.
pub(crate) fn run() -> Outcome<u8> {
    let tmp = std::env::var("RELEASE_TMP")?;
    let (log, pipe) = (Path::new(&tmp).join("log"), format!("{tmp}/pipe/"));
    let earlier = read_log(&log);
    if !super::prepared_script()?.arg("daemon").status()?.success() {
        return Ok(EXIT_PROBLEM);
    }
    let (deadline, mut misses) = (Instant::now() + TIMEOUT, 0);
    while Instant::now() < deadline {
        sleep(POLL_INTERVAL);
        // Check before reading the log, so that the log has the last lines of a server that has
        // exited.
        let runs = process::with_arguments(|it| it.contains(&&*pipe)).next().is_some();
        let text = read_log(&log);
        let text = since(&earlier, &text);
        if let Some((status, line)) = outcome(text) {
            line.into_iter().for_each(super::report);
            return Ok(status);
        }
        misses = if runs { 0 } else { misses + 1 };
        if misses > MAX_MISSES {
            return Err(format!("the server has exited; see its log in {}", log.display()).into());
        }
    }
    eprintln!("FerricStore is still starting; see its log in {}", log.display());
    Ok(EXIT_OK)
}

/// The exit status and the line to report, once the log shows that waiting is of no use.
fn outcome(text: &str) -> Option<(u8, Option<&str>)> {
    let line_from = |start| Some(text[text.find(start)?..].split_once('\n')?.0.trim_end());
    if let Some(line) = line_from(REFUSAL) {
        return Some((EXIT_PROBLEM, Some(line)));
    }
    if text.contains(READY) {
        return Some((EXIT_OK, None));
    }
    let advice = line_from(AWAITS_OPERATOR).filter(|line| line.contains("`cluster replace "))?;
    Some((EXIT_OK, Some(advice)))
}

/// The generations of the log, oldest first. `run_erl` keeps five of 100 kB each.
fn read_log(dir: &Path) -> String {
    let files = fs::read_dir(dir).into_iter().flatten().flatten();
    let files = files.filter(|file| file.file_name().to_string_lossy().starts_with("erlang.log."));
    let dated = |file: fs::DirEntry| Some((file.metadata().ok()?.modified().ok()?, file.path()));
    let mut files: Vec<_> = files.filter_map(dated).collect();
    files.sort();
    let bytes: Vec<u8> =
        files.iter().flat_map(|(_, it)| fs::read(it).unwrap_or_default()).collect();
    String::from_utf8_lossy(&bytes).into_owned()
}

/// The log of the last start, if that began after the log had the contents `earlier`.
fn since<'t>(earlier: &str, text: &'t str) -> &'t str {
    // After a rotation the log no longer begins as it did.
    let added = text.strip_prefix(earlier).unwrap_or(text);
    added.rfind(START_MARK).map_or("", |start| &added[start..])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_that_waits_for_an_operator_is_not_waited_for() {
        let advice =
            format!("{AWAITS_OPERATOR}a already belongs to a cluster; run `cluster replace b`");
        assert_eq!(outcome(&format!("[notice] {advice}\r\n")), Some((EXIT_OK, Some(&*advice))));
        assert_eq!(outcome(&advice), None);
        assert_eq!(outcome(&format!("{AWAITS_OPERATOR}a cannot be reached\n")), None);
    }

    #[test]
    fn the_outcome_of_an_earlier_start_is_ignored() {
        let earlier = format!("oldest\n{START_MARK} 1\n{READY}\n");
        assert_eq!(since(&earlier, &earlier), "");
        let new = format!("{START_MARK} 2\nbooting\n");
        assert_eq!(since(&earlier, &(earlier.clone() + &new)), new);
        assert_eq!(since(&earlier, &(earlier.replace("oldest\n", "") + &new)), new);
    }
}
