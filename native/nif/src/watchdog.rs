//! Starts the process's watchdog, logs its alarms and shows them to Elixir.

use std::time::Duration;

use ferric_commands::table;
use ferric_runtime::watchdog::{self, Alarm, Host};
use rustler::{Atom, NifMap};

use crate::{atoms, logging};

/// How long Elixir's Logger gets to take an alarm.
const LOGGER_TIMEOUT: Duration = Duration::from_secs(2);

const HOST: Host = Host { command_name, stuck, continued };

fn command_name(index: usize) -> &'static str {
    table::entries().get(index).map_or("a command", |entry| &entry.full_name)
}

fn stuck(alarm: &Alarm, timeout: Duration) {
    log::error!(
        "the server is stuck: it has made no progress for {} s. Restart it, and report this as a \
         bug; see docs/operations/monitoring.md#a-stuck-server. Its threads: {}",
        timeout.as_secs(),
        alarm.threads.join("; ")
    );
    // The stuck thread may be a scheduler, without which the VM cannot log.
    std::thread::sleep(LOGGER_TIMEOUT);
    logging::write_errors_to_stderr();
}

fn continued() {
    log::warn!("the server is no longer stuck");
}

/// Starts the watchdog, or changes its timeout. 0 turns it off.
#[rustler::nif]
fn configure_watchdog(timeout_s: u32) -> Result<Atom, String> {
    let configured = watchdog::configure(Duration::from_secs(timeout_s.into()), HOST);
    configured.map(|()| atoms::ok()).map_err(|error| error.to_string())
}

#[derive(NifMap)]
#[rustler(encode)]
struct AlarmTerm {
    age_ms: u64,
    threads: Vec<String>,
}

/// Takes no lock of a store, and needs no dirty scheduler, since a stuck store may have them all.
#[rustler::nif]
fn watchdog_alarm() -> Option<AlarmTerm> {
    let Alarm { raised_at, threads } = watchdog::alarm()?;
    let age_ms = raised_at.elapsed().as_millis().try_into().unwrap_or(u64::MAX);
    Some(AlarmTerm { age_ms, threads })
}
