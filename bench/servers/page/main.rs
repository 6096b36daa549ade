//! Writes the pages of benchmark results: runs the benchmarks that their templates name and inserts
//! the tables. A benchmark that is not run keeps the result that it has. See bench/README.md.

mod chart;
mod summary;
mod tables;
mod template;

use std::fs;
use std::path::Path;
use std::process::{Command, ExitCode, Stdio};
use std::time::Instant;

use ferric_harness::machine;
use ferric_harness::options::{Options, program};

use template::Page;

type Failure = Box<dyn std::error::Error>;

const HELP: &str = "bench-page --peers PROGRAM,… --kvrocks PROGRAM [--only NAME,…] [--resume] \
    [--commit HASH] | --load NAME --from FILE --commit HASH | --render";

/// Each template, and the page that is written from it.
const PAGES: [(&str, &str); 2] =
    [("bench/page.md.in", "docs/benchmarks.md"), ("bench/targets.md.in", "bench/targets.md")];

/// The results that are not on the page yet, newest first. An interrupted run resumes from them.
const PENDING: &str = "target/bench-page.md";

/// The benchmarks that compare with all peers, and those that compare with Kvrocks.
const WITH_PEERS: [&str; 5] = ["memory", "resp", "sessions", "tail", "workloads"];
const WITH_KVROCKS: [&str; 2] = ["collections", "large"];

fn main() -> ExitCode {
    program("bench-page", HELP, run)
}

fn run() -> Result<(), Failure> {
    let has = |flag: &str| std::env::args().any(|word| word == flag);
    let templates = read_all(&PAGES.map(|(template, _)| template))?;
    let runs = template::runs(&templates)?;
    let find = |name: &str| {
        let run = runs.iter().copied().find(|run| run.0 == name);
        run.ok_or(format!("no template has a line '@run {name} …'"))
    };
    if has("--render") {
        Options::from_process(&[], &["render"])?;
    } else if has("--load") {
        let options = Options::from_process(&["load", "from", "commit"], &[])?;
        let (name, arguments) = find(required(&options, "load")?)?;
        let output = fs::read_to_string(required(&options, "from")?)?;
        save(name, arguments, &origin(arguments, required(&options, "commit")?)?, &output)?;
    } else {
        let options = Options::from_process(&["peers", "kvrocks", "only", "commit"], &["resume"])?;
        let chosen = match options.text("only") {
            Some(names) => names.split(',').map(find).collect::<Result<_, _>>()?,
            None => runs.clone(),
        };
        measure_all(&chosen, &options)?;
    }
    publish(&runs)
}

fn read_all(paths: &[&str]) -> std::io::Result<String> {
    paths.iter().map(fs::read_to_string).collect()
}

fn required<'a>(options: &'a Options, name: &str) -> Result<&'a str, String> {
    options.text(name).ok_or(format!("--{name} is missing"))
}

/// A failure does not stop the other benchmarks.
fn measure_all(runs: &[(&str, &str)], options: &Options) -> Result<(), Failure> {
    let head = output_of("git", &["rev-parse", "--short=8", "HEAD"])?;
    let commit = options.text("commit").unwrap_or(&head);
    let mut failed = Vec::new();
    for &(name, arguments) in runs {
        if options.has("resume") && template::result(&pending()?, name).is_some() {
            continue;
        }
        println!("scripts/bench {arguments}");
        let started = Instant::now();
        if let Err(error) = measure(name, arguments, commit, options) {
            eprintln!("{name} failed: {error}");
            failed.push(name);
        }
        println!("took {} s", started.elapsed().as_secs());
    }
    if failed.is_empty() {
        return Ok(());
    }
    let failed = failed.join(", ");
    Err(format!("{failed} failed; add --resume to repeat that, or --render the rest").into())
}

fn measure(name: &str, arguments: &str, commit: &str, options: &Options) -> Result<(), Failure> {
    // The quotes are for a reader's shell.
    let mut words: Vec<_> = arguments.split(' ').map(|word| word.trim_matches('\'')).collect();
    let mut origin = origin(arguments, commit)?;
    // The named loads of `tail` choose their peer, and name it in their rows.
    if WITH_PEERS.contains(&words[0]) && !words.contains(&"--loads") {
        let peers = required(options, "peers")?;
        words.extend(["--peers", peers]);
        origin += &format!("\nPeers: {}.", versions(peers)?);
    } else if WITH_KVROCKS.contains(&words[0]) {
        let text = output_of(required(options, "kvrocks")?, &["--version"])?;
        let version = text.split_whitespace().find(|word| word.starts_with(char::is_numeric));
        origin += &format!("\nPeer: Kvrocks {}.", version.ok_or("Kvrocks reports no version")?);
    }
    save(name, arguments, &origin, &output_of("scripts/bench", &words)?)
}

fn origin(arguments: &str, commit: &str) -> Result<String, Failure> {
    let disk = if arguments.starts_with("volume") && !arguments.contains("--disk local") {
        "modelled network volume".to_owned()
    } else {
        format!("local, {}", output_of("findmnt", &["-fno", "FSTYPE", "-T", "."])?)
    };
    Ok(format!("Commit: {commit}. Disk: {disk}. Machine: {}.", machine::description()))
}

fn command_block(arguments: &str) -> String {
    format!("```sh\nscripts/bench {arguments}\n```\n")
}

fn save(name: &str, arguments: &str, origin: &str, output: &str) -> Result<(), Failure> {
    let tables = tables::render(&tables::parse(output));
    if tables.is_empty() {
        return Err(format!("the output has no table\n{output}").into());
    }
    let result = format!("{}\n{origin}\n{tables}", command_block(arguments));
    fs::create_dir_all("target")?;
    Ok(fs::write(PENDING, template::marked(name, &result) + &pending()?)?)
}

fn pending() -> std::io::Result<String> {
    if Path::new(PENDING).exists() { fs::read_to_string(PENDING) } else { Ok(String::new()) }
}

/// Writes the pages and their charts.
fn publish(runs: &[(&str, &str)]) -> Result<(), Failure> {
    let paths = PAGES.map(|(_, page)| page);
    let results = pending()? + &read_all(&paths)?;
    // A result may be moving to the other page, so nothing is written until both are rendered.
    let mut files = Vec::new();
    for (template_path, path) in PAGES {
        let template = fs::read_to_string(template_path)?;
        let page = Page::render(&template, &results)?;
        for (name, svg) in page.charts {
            files.push((format!("docs/images/{name}.svg"), svg));
        }
        let notice = format!("<!-- Written by `scripts/bench all` from {template_path}. -->\n");
        files.push((path.to_owned(), notice + &page.text));
    }
    for (path, text) in files {
        fs::write(path, text)?;
    }
    if Path::new(PENDING).exists() {
        fs::remove_file(PENDING)?;
    }
    println!("wrote {}", paths.join(" and "));
    let written = read_all(&paths)?;
    let outdated = runs.iter().filter(|run| !written.contains(&command_block(run.1)));
    let names: Vec<_> = outdated.map(|run| run.0).collect();
    if !names.is_empty() {
        println!("measured with an earlier command: {}", names.join(","));
    }
    Ok(())
}

fn output_of(program: &str, arguments: &[&str]) -> Result<String, Failure> {
    let output = Command::new(program).args(arguments).stderr(Stdio::inherit()).output()?;
    let text = String::from_utf8(output.stdout)?;
    if !output.status.success() {
        return Err(format!("{program}: {}\n{text}", output.status).into());
    }
    Ok(text.trim().to_owned())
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
