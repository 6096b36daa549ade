//! `doctor`: checks the machine and the settings that a server would use here.

mod archive;
mod certificates;
mod cloud_tier;
mod disk;
mod env_file;
mod finding;
mod groups;
mod libraries;
mod machine;
mod metrics;
mod migration;
mod permissions;
mod report;
mod running;
mod saves;
mod settings;
mod start;

use std::ffi::OsString;
use std::path::Path;
use std::time::SystemTime;

use ferric_config::Environment;
use ferric_server::platform::{Os, Platform};

pub(crate) use env_file::service_environment;
use finding::{Finding, Severity};

use crate::instance::Server;
use crate::{EXIT_OK, EXIT_PROBLEM, Outcome, print};

pub(crate) const HELP: &str = "\
doctor [--env-file PATH] [--report PATH] [FILE | -] [--NAME VALUE...]...

Validates the settings as `start` does, then checks what affects speed and safety: io_uring, the
data directory's file system and sync time, swap, huge pages, file limits, processors, protected
mode, file permissions, the expiry of certificates, the round trip to other nodes, the archive, the
age of the HTTP library and a running migration. It writes and removes one small file.

Run it as the server's user, and for a container inside the container. If the server is running,
its actual settings are checked, unless your variables or arguments contradict them. Otherwise
give it the variables and arguments of the `start`.

    --env-file PATH   also read variables from this file, in systemd's syntax. In the Debian
                      package the default is /etc/ferricstore.env; an empty PATH reads none
    --report PATH     also write a report for a bug to this new file, or with - to the standard
                      output. It describes the machine, the settings and the running server, even
                      a stuck one, and has no secrets, keys or values

Exit status: 0 = no problem, though there may be advice; 1 = data may be lost or exposed, the
server's certificate has expired, or the server would not start.
";

/// The server to examine, and this command's own settings.
struct Target {
    env: Environment,
    /// Warnings about the arguments.
    notes: Vec<String>,
    /// The variables come from a file that was named, so the running server's do not replace them.
    is_complete: bool,
    server: Option<Server>,
}

/// Runs the command and returns its exit status.
pub(crate) fn run(args: &[OsString]) -> Outcome<u8> {
    let mut args: Vec<String> = args.iter().map(|arg| arg.to_string_lossy().into_owned()).collect();
    let report = take_option(&mut args, "--report")?;
    let findings = match &report {
        Some(path) => report::write(path, args)?,
        None => examine(args),
    };
    let has_problem = findings.iter().any(|finding| finding.severity == Severity::Problem);
    let mut text: String = findings.iter().map(ToString::to_string).collect();
    match report.as_deref() {
        None => {}
        Some(report::STANDARD_OUTPUT) => text.clear(),
        Some(path) => text += &format!("\nThe report is in {path}. Read it before you share it.\n"),
    }
    Ok(print(&text, if has_problem { EXIT_PROBLEM } else { EXIT_OK }))
}

/// Removes an option of `doctor` from the arguments, and returns its value.
fn take_option(arguments: &mut Vec<String>, name: &str) -> Result<Option<String>, String> {
    let is_option = |word: &String| word.split('=').next() == Some(name);
    let Some(index) = arguments.iter().position(is_option) else { return Ok(None) };
    match arguments.remove(index).split_once('=') {
        Some((_, path)) => Ok(Some(path.to_owned())),
        None if arguments.get(index).is_some_and(|next| !next.starts_with("--")) => {
            Ok(Some(arguments.remove(index)))
        }
        None => Err(format!("{name} has no value")),
    }
}

fn examine(arguments: Vec<String>) -> Vec<Finding> {
    let mut findings = Vec::new();
    let outcome = locate(arguments, &mut findings).and_then(|it| check(it, &mut findings));
    findings.extend(outcome.err());
    findings
}

/// Reads the variables, finds the running server and becomes its user.
fn locate(mut arguments: Vec<String>, findings: &mut Vec<Finding>) -> Result<Target, Finding> {
    let path = take_option(&mut arguments, "--env-file")
        .map_err(|why| Finding::new("variables", why).problem("Name a file."))?;
    let is_complete = path.as_ref().is_some_and(|path| !path.is_empty());
    let mut env = env_file::environment(path, findings)?;
    let notes = crate::start::apply(&arguments, &mut env).map_err(start::refused)?.notes;
    let server = Server::find(&env, !arguments.is_empty()).map_err(start::refused)?;
    server.iter().try_for_each(running::assume_owner)?;
    Ok(Target { env, notes, is_complete, server })
}

/// Stops at a wrong setting: every other check depends on the settings.
fn check(target: Target, findings: &mut impl Extend<Finding>) -> Result<(), Finding> {
    let Target { env, notes, is_complete, mut server } = target;
    let current = server.as_mut().and_then(running::current);
    let migration = server.as_ref().and_then(|server| migration::examine(&server.settings()?));
    let running = server.as_ref().and_then(Server::settings);
    let is_running = server.is_some();
    let is_own = is_complete || server.as_ref().is_some_and(|it| !it.differences(&env).is_empty());
    let mut of_settings = Vec::new();
    let env = running::choose(env, server, (is_complete, current), &mut of_settings);
    let current = current.filter(|_| !is_own);
    let is_closed = current.is_some_and(|it| it.needs_login);
    let started = start::examine(&env, &notes, is_closed, &mut of_settings);
    findings.extend(of_settings);
    let (settings, effective, expiries) = started?;
    let effective = current.unwrap_or(effective);
    let read = Os::read_system_file;
    let data = Path::new(settings.get("data-dir").text().unwrap_or_default());
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    findings.extend(disk::examine(data, settings.get("io").text(), &read));
    let metrics = is_running.then(|| metrics::fetch(&env, &settings)).flatten().unwrap_or_default();
    findings.extend(metrics::disk_limit(&metrics));
    findings.extend(cloud_tier::examine(&settings, data));
    findings.extend(cloud_tier::describe(&metrics));
    findings.extend(machine::memory(settings.get("max-memory").integer().unwrap_or(0)));
    findings.extend(machine::examine(&read, cores, effective.max_clients as u64));
    findings.extend(settings::examine(
        &settings,
        effective,
        crate::start::configure_threads(&settings),
    ));
    findings.extend(permissions::examine(&settings, &env, data));
    let in_use = if is_own { "" } else { &metrics };
    findings.extend(certificates::examine([in_use, &expiries], SystemTime::now()));
    findings.extend(metrics::peers(&metrics).filter(|_| settings.cluster.is_some()));
    findings.extend(saves::examine(&settings));
    findings.extend(groups::examine(&settings, data));
    findings.extend(metrics::zone_majority(&metrics));
    findings.extend(archive::examine(&settings, running.as_ref()));
    findings.extend(libraries::examine());
    findings.extend(migration.into_iter().flatten());
    Ok(())
}
