//! What an operator does to the whole process: signals, and starting it anew.

use std::ffi::OsStr;
use std::os::fd::{BorrowedFd, RawFd};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::thread;

use nix::fcntl::{FcntlArg, FdFlag, fcntl};
use nix::sys::signal::{SigSet, Signal};
use parking_lot::Mutex;
use rustler::types::LocalPid;
use rustler::{Env, OwnedEnv};

use crate::{atoms, platform};

/// Signals that ask a server to end.
const ENDING: [Signal; 3] = [Signal::SIGTERM, Signal::SIGINT, Signal::SIGHUP];

/// Who is told of them.
static LISTENER: Mutex<Option<LocalPid>> = Mutex::new(None);

/// Has the calling process told by `{ferric_signal, name}` of signals that ask the server to end, also of those that
/// have come before. That is so for the ones which the start script holds back: the virtual machine would drop what
/// comes while it boots. False if none is held back: then they stay its business.
#[rustler::nif]
fn await_signals(env: Env<'_>) -> Result<bool, String> {
    let mut held = SigSet::thread_get_mask().map_err(|error| error.to_string())?;
    for signal in Signal::iterator().filter(|signal| !ENDING.contains(signal)) {
        held.remove(signal);
    }
    if held.iter().next().is_none() {
        return Ok(false);
    }
    if LISTENER.lock().replace(env.pid()).is_some() {
        // The thread is there already.
        return Ok(true);
    }
    let thread = thread::Builder::new().name("ferric-signals".into());
    let thread = thread.spawn(move || pass_on(held));
    thread.map(|_| true).map_err(|error| error.to_string())
}

fn pass_on(held: SigSet) {
    let mut messages = OwnedEnv::new();
    while let Ok(signal) = held.wait() {
        let Some(pid) = *LISTENER.lock() else { continue };
        let message = (atoms::ferric_signal(), signal.as_str());
        if messages.send_and_clear(&pid, |_| message).is_err() {
            // The listener ends last: everything is closed, and nobody is left who could end the process.
            std::process::exit(0);
        }
    }
}

/// Runs this process's program anew in its place: with the same process id, arguments and environment. Returns why it
/// cannot.
#[rustler::nif(schedule = "DirtyIo")]
fn run_anew() -> String {
    let Err(error) = try_to_run_anew();
    error.to_string()
}

fn try_to_run_anew() -> std::io::Result<std::convert::Infallible> {
    let (arguments, environment) = platform::start_strings()?;
    let mut arguments = words(&arguments);
    let program = arguments.next().ok_or_else(|| std::io::Error::other("no program"))?;
    let pairs = words(&environment).filter_map(|pair| {
        let at = pair.as_bytes().iter().position(|&byte| byte == b'=')?;
        let (name, value) = pair.as_bytes().split_at(at);
        Some((OsStr::from_bytes(name), OsStr::from_bytes(&value[1..])))
    });
    close_files_when_it_runs()?;
    // As the start script has done: signals wait until the new program asks for them. If it has not, `env` cannot do it.
    let mut command = if LISTENER.lock().is_some() {
        let mut command = Command::new("env");
        command.arg("--block-signal=TERM,INT,HUP").arg(program);
        command
    } else {
        Command::new(program)
    };
    Err(command.args(arguments).env_clear().envs(pairs).exec())
}

/// Else the port mapper, for one, would take the old program for alive.
fn close_files_when_it_runs() -> std::io::Result<()> {
    for entry in std::fs::read_dir(platform::DESCRIPTORS)? {
        let number = entry?.file_name().to_str().and_then(|name| name.parse().ok());
        if let Some(number) = number.filter(|number: &RawFd| *number > 2) {
            // SAFETY: the borrow ends with this call, which only marks the file, or fails if it is closed meanwhile.
            let file = unsafe { BorrowedFd::borrow_raw(number) };
            let _ = fcntl(file, FcntlArg::F_SETFD(FdFlag::FD_CLOEXEC));
        }
    }
    Ok(())
}

fn words(bytes: &[u8]) -> impl Iterator<Item = &OsStr> {
    bytes.strip_suffix(b"\0").unwrap_or(bytes).split(|&byte| byte == 0).map(OsStr::from_bytes)
}
