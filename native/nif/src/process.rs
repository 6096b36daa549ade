//! Signal handling and in-place restart of the operating system process.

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

/// Signals that request a shutdown.
const SHUTDOWN_SIGNALS: [Signal; 3] = [Signal::SIGTERM, Signal::SIGINT, Signal::SIGHUP];

/// The Erlang process that is notified of shutdown signals.
static LISTENER: Mutex<Option<LocalPid>> = Mutex::new(None);

/// Subscribes the calling process to shutdown signals, including pending ones, as
/// `{ferric_signal, name}`.
///
/// This covers the signals that the start script blocks, because the VM would drop those that
/// arrive while it boots. Returns false if none is blocked, in which case the VM handles them.
#[rustler::nif]
fn await_signals(env: Env<'_>) -> Result<bool, String> {
    let mut held = SigSet::thread_get_mask().map_err(|error| error.to_string())?;
    for signal in Signal::iterator().filter(|signal| !SHUTDOWN_SIGNALS.contains(signal)) {
        held.remove(signal);
    }
    if held.iter().next().is_none() {
        return Ok(false);
    }
    if LISTENER.lock().replace(env.pid()).is_some() {
        // The thread is already running.
        return Ok(true);
    }
    let thread = thread::Builder::new().name("ferric-signals".into());
    let thread = thread.spawn(move || forward_signals(held));
    thread.map(|_| true).map_err(|error| error.to_string())
}

fn forward_signals(held: SigSet) {
    let mut messages = OwnedEnv::new();
    while let Ok(signal) = held.wait() {
        let Some(pid) = *LISTENER.lock() else { continue };
        let message = (atoms::ferric_signal(), signal.as_str());
        if messages.send_and_clear(&pid, |_| message).is_err() {
            // The listener exits last, so everything is closed and no Erlang process is left to
            // stop the VM.
            std::process::exit(0);
        }
    }
}

/// Re-executes this program with the same process ID, arguments and environment. Returns only on
/// failure, with the reason.
#[rustler::nif(schedule = "DirtyIo")]
fn run_anew() -> String {
    let Err(error) = try_to_restart();
    error.to_string()
}

fn try_to_restart() -> std::io::Result<std::convert::Infallible> {
    let (arguments, environment) = platform::start_strings()?;
    let mut arguments = split_at_nul(&arguments);
    let program = arguments.next().ok_or_else(|| std::io::Error::other("no program"))?;
    let pairs = split_at_nul(&environment).filter_map(|pair| {
        let at = pair.as_bytes().iter().position(|&byte| byte == b'=')?;
        let (name, value) = pair.as_bytes().split_at(at);
        Some((OsStr::from_bytes(name), OsStr::from_bytes(&value[1..])))
    });
    set_close_on_exec()?;
    // Block the signals as the start script did, so that they stay pending until the new program
    // subscribes. If the script did not block them, `env` lacks this option.
    let mut command = if LISTENER.lock().is_some() {
        let mut command = Command::new("env");
        command.arg("--block-signal=TERM,INT,HUP").arg(program);
        command
    } else {
        Command::new(program)
    };
    Err(command.args(arguments).env_clear().envs(pairs).exec())
}

/// Sets close-on-exec. Otherwise the port mapper, for example, would consider the old program
/// alive.
fn set_close_on_exec() -> std::io::Result<()> {
    for entry in std::fs::read_dir(platform::DESCRIPTORS)? {
        let number = entry?.file_name().to_str().and_then(|name| name.parse().ok());
        if let Some(number) = number.filter(|number: &RawFd| *number > 2) {
            // SAFETY: the borrow ends with this call, which only sets a flag, or fails if the
            // descriptor has been closed in the meantime.
            let file = unsafe { BorrowedFd::borrow_raw(number) };
            let _ = fcntl(file, FcntlArg::F_SETFD(FdFlag::FD_CLOEXEC));
        }
    }
    Ok(())
}

fn split_at_nul(bytes: &[u8]) -> impl Iterator<Item = &OsStr> {
    bytes.strip_suffix(b"\0").unwrap_or(bytes).split(|&byte| byte == 0).map(OsStr::from_bytes)
}
