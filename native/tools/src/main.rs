//! `ferricstore-tool`: the commands of the release's `bin/ferricstore` that need no virtual
//! machine. It prepares a start, controls the running server, checks and repairs stores, imports
//! Redis data, examines the machine, and is a client and a benchmark.

mod arguments;
mod bench;
mod cli;
mod client;
mod cloud_tier;
mod companions;
mod completeness;
mod control;
mod distribution;
mod doctor;
mod export;
mod health;
mod help;
mod import;
mod input;
mod instance;
mod json;
mod platform;
mod progress;
mod restore;
mod start;
mod switchover;
mod text_report;
mod variables;
mod verify;
mod version;

use std::ffi::OsString;
use std::io::Write;
use std::process::ExitCode;
use std::sync::Arc;

use arguments::{Command, Invocation};
use ferric_consensus::member::store_dir;
use ferric_engine::OpenError;
use ferric_engine::io::PosixIo;
use ferric_engine::tools::{Settings, check, salvage, stat};
use progress::Display;

/// Exit statuses: success, a problem such as corruption or data loss, and failure without a result.
const EXIT_OK: u8 = 0;
const EXIT_PROBLEM: u8 = 1;
const EXIT_FAILED: u8 = 2;

/// A result whose error is a message for the user.
type Outcome<T> = Result<T, Box<dyn std::error::Error>>;

fn main() -> ExitCode {
    #[cfg(feature = "s3")]
    ferric_providers::register();
    let args: Vec<_> = std::env::args_os().skip(1).collect();
    let words: Vec<_> = args.iter().map(|arg| arg.to_string_lossy().into_owned()).collect();
    if let Some(text) = help::requested(&words) {
        return ExitCode::from(print(&text, EXIT_OK));
    }
    let name = args.first().and_then(|name| name.to_str()).unwrap_or_default();
    let outcome = match name {
        "cli" => cli::run(&args[1..]),
        "bench" => bench::run(&args[1..]),
        "doctor" => doctor::run(&args[1..]),
        "health" => health::run(&args[1..]),
        "stop" | "pid" | "restart" | "cluster" | "rpc" | "remote" => control::run(name, &args[1..]),
        "export" => return ExitCode::from(export::run(&args[1..])),
        "restore" => return ExitCode::from(restore::run(&args[1..])),
        "switchover" => return ExitCode::from(switchover::run(&args[1..])),
        "verify" => return ExitCode::from(verify::run(&args[1..])),
        "daemon" => start::daemon::run(),
        "--version" | "-v" => Ok(print(&version::line(), EXIT_OK)),
        _ => return run_on_files(name, &args),
    };
    ExitCode::from(outcome.unwrap_or_else(|error| {
        // A reader that closes the pipe early, such as `head`, needs no error message.
        if error.downcast_ref().map(std::io::Error::kind) != Some(std::io::ErrorKind::BrokenPipe) {
            eprintln!("ferricstore {name}: {error}");
        }
        // Status 1, as redis-cli uses and as Docker expects from a failed health check.
        EXIT_PROBLEM
    }))
}

/// The commands that read a store, a snapshot or a configuration.
fn run_on_files(name: &str, args: &[OsString]) -> ExitCode {
    let status = match arguments::parse(args) {
        Ok(Invocation::Help(text)) => print(text, EXIT_OK),
        Ok(Invocation::Import(options)) => import::run(&options),
        Ok(Invocation::Settings(args)) => start::run(&args, help::requested),
        Ok(Invocation::Run(command)) => run(&command).unwrap_or_else(|error| {
            eprintln!("ferricstore {name}: {error}");
            EXIT_FAILED
        }),
        Err(message) => {
            eprintln!("ferricstore {name}: {message}");
            EXIT_FAILED
        }
    };
    ExitCode::from(status)
}

fn run(command: &Command) -> Result<u8, OpenError> {
    let display = Display::new(command.progress);
    let mut settings = Settings::new(Arc::new(PosixIo));
    settings.memory = command.memory;
    settings.companions = ferric_server::sidecars::NAMES;
    settings.codec = ferric_server::value_codec();
    settings.progress = Box::new(move |progress| display.show(progress));
    if let Some(location) = &command.bucket {
        settings.cloud =
            Some(cloud_tier::open(location, &command.dir, 0).map_err(OpenError::Config)?);
    }
    if let Some(first) = export::group_directories(&command.dir).first()
        && !command.dir.join("STORE").exists()
    {
        let (dir, first) = (command.dir.display(), first.display());
        let text = format!("{dir} has a store for each group; name one at a time, such as {first}");
        return Err(OpenError::Config(text));
    }
    // A node of a cluster has its store one level down.
    let dir = store_dir(&PosixIo, &command.dir);
    let io: Arc<dyn ferric_engine::io::Io> = Arc::new(PosixIo);
    let group = ferric_server::groups::describe_directory(&io, &command.dir);
    match command.name {
        "check" => {
            let mut report = check(&dir, &mut settings)?;
            companions::verify(&mut report);
            report.notes.extend(group);
            let is_whole =
                report.is_intact() && completeness::check(&dir, settings.cloud, &mut report.notes);
            let text =
                if command.json { json::check(&report) } else { text_report::check(&report) };
            Ok(print(&text, if is_whole { EXIT_OK } else { EXIT_PROBLEM }))
        }
        "salvage" => {
            let mut report = salvage(&dir, &command.out, &mut settings)?;
            companions::verify(&mut report.found);
            report.found.notes.extend(group);
            companions::replace_corrupt(&mut report, &command.out).map_err(|error| {
                OpenError::Config(format!("cannot write to {}: {error}", command.out.display()))
            })?;
            let is_whole = completeness::check(&command.out, None, &mut report.found.notes)
                && report.is_complete();
            let text =
                if command.json { json::salvage(&report) } else { text_report::salvage(&report) };
            Ok(print(&text, if is_whole { EXIT_OK } else { EXIT_PROBLEM }))
        }
        _ => {
            let mut report = stat(&dir, &mut settings)?;
            companions::note_unknown_files(&report.others, &mut report.notes);
            report.notes.extend(group);
            report.notes.extend(completeness::note(&dir));
            let text = if command.json { json::stat(&report) } else { text_report::stat(&report) };
            Ok(print(&text, EXIT_OK))
        }
    }
}

/// Writes the result to the standard output. A broken pipe does not change the exit status.
fn print(text: &str, status: u8) -> u8 {
    match std::io::stdout().write_all(text.as_bytes()) {
        Err(error) if error.kind() != std::io::ErrorKind::BrokenPipe => EXIT_FAILED,
        _ => status,
    }
}
