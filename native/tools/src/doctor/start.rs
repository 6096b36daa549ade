//! Whether the server would start, decided by the code that a start runs.

use std::fs::OpenOptions;
use std::net::TcpListener;
use std::path::Path;
use std::process::{Command, Stdio};

use ferric_config::{Environment, Settings, Value};
use ferric_consensus::member::store_dir;
use ferric_engine::io::PosixIo;
use ferric_server::config::startup::{self, Effective};

use super::finding::Finding;
use crate::platform::{Os, Platform};

pub(super) fn refused(why: String) -> Finding {
    Finding::new("settings", why).problem("The server would not start. Correct the cause.")
}

/// The settings that a start with these variables would use, and the metrics of its certificates.
/// `notes` are warnings about its arguments.
pub(super) fn examine(
    env: &Environment,
    notes: &[String],
    is_running_closed: bool,
    findings: &mut Vec<Finding>,
) -> Result<(Settings, Effective, String), Finding> {
    let settings = startup::load(env).map_err(refused)?;
    let store = store_dir(&PosixIo, Path::new(settings.get("data-dir").text().unwrap_or_default()));
    startup::check_conversion(&settings).map_err(refused)?;
    let (effective, warnings) = startup::dry_run_with_store(&settings, &store).map_err(refused)?;
    let mut expiries = String::new();
    let tls = tls(&settings, env).map(|metrics| expiries = metrics);
    let errors = [addresses(&settings), files(&settings), group(&settings), tls];
    if errors.iter().all(Result::is_ok) {
        findings.push(Finding::new("settings", "valid"));
    }
    findings.extend(errors.into_iter().filter_map(Result::err).map(refused));
    let remarks = notes.iter().chain(&settings.warnings);
    findings.extend(remarks.map(|remark| Finding::new("settings", remark).advise("")));
    // The store of a running server cannot be read, and it keeps a password that a file has lost.
    let warnings = warnings.iter().filter(|_| !is_running_closed);
    findings.extend(warnings.map(|warning| Finding::new("users", warning).advise("")));
    Ok((settings, effective, expiries))
}

/// Tries the addresses with any free port, since a running server holds the configured ones.
fn addresses(settings: &Settings) -> Result<(), String> {
    for (name, ports) in [
        (
            "bind",
            &["port", "tls-port", "redis-cluster-port", "sentinel-port", "sentinel-data-port"][..],
        ),
        ("health-bind", &["health-port"]),
        ("http-bind", &["http-port", "https-port"]),
    ] {
        if !ports.iter().any(|port| matches!(settings.get(port), Value::Integer(1..))) {
            continue;
        }
        let name = if *settings.get(name) == Value::None { "bind" } else { name };
        for address in settings.get(name).addresses() {
            TcpListener::bind((*address, 0))
                .map_err(|error| format!("{name}: cannot listen on {address}: {error}"))?;
        }
    }
    Ok(())
}

/// The server creates these files, but not their directories, except for the data directory.
fn files(settings: &Settings) -> Result<(), String> {
    let data = Path::new(settings.get("data-dir").text().unwrap_or_default());
    for name in ["audit", "unix-socket"] {
        let Value::Text(path) = settings.get(name) else { continue };
        let dir = Path::new(path).parent().unwrap_or(Path::new("/"));
        if !dir.is_dir() && !data.starts_with(dir) {
            return Err(format!("{name}: the directory of {path} does not exist"));
        }
        if name == "audit"
            && Path::new(path).is_file()
            && let Err(error) = OpenOptions::new().append(true).open(path)
        {
            return Err(format!("{name}: cannot write to {path}: {error}"));
        }
    }
    Ok(())
}

/// Runs `chgrp` as the server does for its socket, but on a scratch file.
fn group(settings: &Settings) -> Result<(), String> {
    let (Some(_), Some(group)) =
        (settings.get("unix-socket").text(), settings.get("unix-socket-group").text())
    else {
        return Ok(());
    };
    match Os::run_on_scratch_file(Command::new("chgrp").args(["--", group])) {
        Ok(output) if output.status.success() => Ok(()),
        Ok(_) => {
            Err(format!("unix-socket-group: {group} is not a group that this user can assign"))
        }
        Err(error) => Err(format!("unix-socket-group: cannot run chgrp: {error}")),
    }
}

/// Elixir loads the certificates. `eval` validates the configuration without starting a server.
fn tls(settings: &Settings, env: &Environment) -> Result<String, String> {
    const REPORT: &str = "FerricStore.Application.print_certificate_metrics()";
    let users = ["tls-port", "https-port", "redis-cluster-tls", "sentinel-tls"];
    if users.iter().all(|it| matches!(settings.get(it), Value::None | Value::Bool(false))) {
        return Ok(String::new());
    }
    let output = std::env::current_exe().and_then(|tool| {
        let mut script = Command::new(tool.with_file_name("ferricstore"));
        script
            .args(["eval", REPORT])
            .env_clear()
            .envs(env.variables())
            .stdin(Stdio::null())
            .output()
    });
    let output = output.map_err(|error| format!("cannot check the TLS files: {error}"))?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    let message = String::from_utf8_lossy(&output.stderr);
    Err(message.trim().trim_start_matches("FerricStore cannot start: ").to_owned())
}
