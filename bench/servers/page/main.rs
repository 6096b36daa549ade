//! Writes docs/benchmarks.md: runs each benchmark that the template names and inserts its tables.
//!
//! The template is Markdown with these lines:
//!
//! - `@machine` becomes the hardware, the commit and the versions of the peers;
//! - `@run ARGUMENTS` becomes the command and the tables that `scripts/bench ARGUMENTS` prints;
//! - `@chart NAME TITLE` becomes a chart of the ratios in the tables of the previous `@run`;
//! - `@bar LOAD | SERVER | LABEL` lines limit the next chart to these rows of the first table.

mod chart;
mod tables;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};
use std::time::Instant;

use ferric_harness::machine;
use ferric_harness::options::{Options, program};

use tables::Table;

type Failure = Box<dyn std::error::Error>;

const HELP: &str = "bench-page --peers PROGRAM,PROGRAM… --kvrocks PROGRAM [--resume] | --render";
const TEMPLATE: &str = "bench/page.md.in";
const PAGE: &str = "docs/benchmarks.md";

/// Each benchmark's output, from which an interrupted run resumes.
const OUTPUTS: &str = "target/bench-page";

/// The benchmarks that compare with all peers.
const WITH_PEERS: [&str; 5] = ["memory", "resp", "sessions", "tail", "workloads"];

/// The name under which the text for `@machine` is saved.
const MACHINE: &str = "machine";

fn main() -> ExitCode {
    program("bench-page", HELP, run)
}

fn run() -> Result<(), Failure> {
    let options = Options::from_process(&["peers", "kvrocks"], &["resume", "render"])?;
    if !options.has("render") {
        measure_all(&options)?;
    }
    render()
}

/// Runs the benchmarks that have no saved output. A failure does not stop the others.
fn measure_all(options: &Options) -> Result<(), Failure> {
    let peers = options.text("peers").ok_or("--peers is missing")?;
    let kvrocks = options.text("kvrocks").ok_or("--kvrocks is missing")?;
    if !options.has("resume") && Path::new(OUTPUTS).exists() {
        fs::remove_dir_all(OUTPUTS)?;
    }
    fs::create_dir_all(OUTPUTS)?;
    if !saved_path(MACHINE).exists() {
        fs::write(saved_path(MACHINE), describe_machine(peers, kvrocks)?)?;
    }
    let template = fs::read_to_string(TEMPLATE)?;
    for arguments in template.lines().filter_map(|line| line.strip_prefix("@run ")) {
        if !saved_path(arguments).exists() {
            println!("scripts/bench {arguments}");
            let started = Instant::now();
            match measure(arguments, peers) {
                Ok(()) => println!("took {} s", started.elapsed().as_secs()),
                Err(error) => eprintln!("scripts/bench {arguments} failed: {error}"),
            }
        }
    }
    Ok(())
}

/// Writes the page and its charts from the template and the saved outputs.
fn render() -> Result<(), Failure> {
    let mut page = format!("<!-- Written by `scripts/bench all` from {TEMPLATE}. -->\n");
    let mut latest: Vec<Table> = Vec::new();
    let template = fs::read_to_string(TEMPLATE)?;
    let mut bars = Vec::new();
    for line in template.lines() {
        if line == "@machine" {
            page += &saved_output(MACHINE)?;
        } else if let Some(arguments) = line.strip_prefix("@run ") {
            latest = tables::parse(&saved_output(arguments)?);
            page += &format!("```sh\nscripts/bench {arguments}\n```\n");
            page += &tables::render(&latest);
        } else if let Some(row) = line.strip_prefix("@bar ") {
            bars.push(row);
        } else if let Some(rest) = line.strip_prefix("@chart ") {
            let (name, title) = rest.split_once(' ').ok_or("@chart needs a name and a title")?;
            let svg = match latest.first() {
                Some(table) if !bars.is_empty() => chart::selected(title, table, &bars),
                _ => chart::ratios(title, &latest),
            };
            bars.clear();
            let svg = svg.ok_or(format!("no ratios for chart {name}"))?;
            fs::write(format!("docs/images/{name}.svg"), svg)?;
            page += &format!("![{title}](images/{name}.svg)\n");
        } else {
            page += line;
            page += "\n";
        }
    }
    fs::write(PAGE, &page)?;
    println!("wrote {PAGE}");
    Ok(())
}

fn saved_path(name: &str) -> PathBuf {
    Path::new(OUTPUTS).join(name.replace(|c: char| !c.is_alphanumeric(), "-"))
}

fn saved_output(name: &str) -> Result<String, String> {
    fs::read_to_string(saved_path(name))
        .map_err(|error| format!("no result for '{name}' ({error}); --resume measures it"))
}

fn measure(arguments: &str, peers: &str) -> Result<(), Failure> {
    let mut command = Command::new("scripts/bench");
    // The quotes are for a reader's shell.
    command.args(arguments.split(' ').map(|word| word.trim_matches('\''))).stderr(Stdio::inherit());
    if arguments.split(' ').next().is_some_and(|name| WITH_PEERS.contains(&name)) {
        command.args(["--peers", peers]);
    }
    let output = command.output()?;
    let text = String::from_utf8(output.stdout)?;
    if !output.status.success() {
        return Err(format!("{}\n{text}", output.status).into());
    }
    if tables::parse(&text).is_empty() {
        return Err(format!("it printed no table\n{text}").into());
    }
    Ok(fs::write(saved_path(arguments), text)?)
}

fn describe_machine(peers: &str, kvrocks: &str) -> Result<String, Failure> {
    let commit = Command::new("git").args(["rev-parse", "--short=8", "HEAD"]).output()?.stdout;
    let kvrocks = String::from_utf8(Command::new(kvrocks).arg("--version").output()?.stdout)?;
    let kvrocks = kvrocks.split_whitespace().find(|word| word.starts_with(char::is_numeric));
    Ok(format!(
        "- Machine: {}.\n- Commit: {}.\n- Peers: {}. Beyond memory: Kvrocks {}.\n",
        machine::description(),
        String::from_utf8(commit)?.trim(),
        versions(peers)?,
        kvrocks.ok_or("Kvrocks reports no version")?,
    ))
}

fn versions(peers: &str) -> Result<String, Failure> {
    let mut names = Vec::new();
    for peer in peers.split(',') {
        // For example "Valkey server v=9.1.0 sha=…".
        let text = String::from_utf8(Command::new(peer).arg("--version").output()?.stdout)?;
        let mut words = text.split(' ');
        let name = words.next().unwrap_or_default();
        let version = words.find_map(|word| word.strip_prefix("v="));
        names.push(format!("{name} {}", version.ok_or(format!("{peer} reports no version"))?));
    }
    Ok(names.join(", "))
}
