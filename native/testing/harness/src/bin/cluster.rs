//! Runs three nodes under faults, with clients that check their replies.

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use ferric_harness::cluster::faults::Kind;
use ferric_harness::cluster::network::{self, Network};
use ferric_harness::cluster::test::{self, Plan};
use ferric_harness::cluster::{Failure, cases, counters, outage, release_of, replacement};
use ferric_harness::disk::NOT_ALLOWED_STATUS;
use ferric_harness::options::Options;
use ferric_harness::rng::{Rng, fresh_seed};
use ferric_harness::server::{Product, Scratch};

const HELP: &str = "\
Kills, freezes and stops the nodes of a cluster, cuts links between them and fills a disk, under load, and checks that clients
are told the truth and nothing that was acknowledged is lost.

  --seconds N       time under faults (60)
  --seed N          what is random comes from it; by default another one each time
  --fault NAME      only this kind, or several: kill,freeze
                    kill kill-two kill-all freeze stop one-way link alone full-disk
  --clocks          the nodes' clocks jump as well, up to 10 s apart; needs libfaketime
  --clients N       (8)
  --loopback        nodes on ports of this machine instead of namespaces, which take root: links stay whole
  --server PATH     the start script of a release
  --keep            leaves logs and data in any case
  --expect-loss     nodes acknowledge before they sync; succeeds if the checks notice what that loses

  --case NAME       single situations instead: crash-writers, eviction, empty-disk, huge-frame, or all

  --once N          kills the leader N times while clients retry with ONCE; counters must be exact
                    With --expect-loss they retry without it, which must be noticed

  --outage NAME     measures how long nobody is served when this happens to the leader:
                    kill freeze stop alone full-disk failed-disk hung-disk
  --follower        the same when it happens to a follower
  --times N         how often (10)

  --replace MB      measures the replacement of a node with this much data, under write load

Status 77: this machine does not allow it, and nothing was tested.";

/// Default time under faults, in seconds.
const SECONDS: u64 = 60;
const CLIENTS: u64 = 8;

fn main() -> ExitCode {
    if std::env::args().any(|word| word == "--help") {
        println!("{HELP}");
        return ExitCode::SUCCESS;
    }
    run().unwrap_or_else(|error| {
        eprintln!("cluster: {error}");
        ExitCode::FAILURE
    })
}

fn run() -> Result<ExitCode, Box<dyn std::error::Error>> {
    let options = Options::from_process(
        &[
            "seconds", "seed", "fault", "clients", "server", "case", "outage", "times", "replace",
            "once",
        ],
        &["loopback", "expect-loss", "follower", "clocks", "keep"],
    )?;
    let plan = plan(&options)?;
    if let Some(dir) = network::inside() {
        return Ok(work(&options, &plan, Network::namespaces()?, Path::new(&dir))?);
    }
    let mut scratch = Scratch::new("cluster")?;
    let status = if let Some(names) = options.text("case") {
        let seed = options.number("seed")?.unwrap_or_else(fresh_seed);
        let outcome = cases::run(names, &plan.release, scratch.path(), &mut Rng::new(seed));
        outcome
            .inspect_err(|why| println!("seed {seed}: {why}"))
            .map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
    } else if let Some(megabytes) = options.number("replace")? {
        replacement::run(&plan.release, scratch.path(), megabytes.max(1))
            .inspect_err(|why| eprintln!("cluster: {why}"))
            .map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
    } else if options.has("loopback") {
        work(&options, &plan, Network::loopback()?, scratch.path())?
    } else {
        match network::enter(scratch.path()) {
            Ok(status) => ExitCode::from(status.code().map_or(1, |code| code as u8)),
            Err(why) => {
                eprintln!("cluster: {why}; --loopback does without");
                ExitCode::from(NOT_ALLOWED_STATUS)
            }
        }
    };
    if status == ExitCode::FAILURE || options.has("keep") {
        scratch.keep();
        println!("logs and data are kept in {}", scratch.path().display());
    }
    Ok(status)
}

fn plan(options: &Options) -> Result<Plan, String> {
    let Product::Release(script) = options.product("server") else {
        return Err("--server must be the start script of a release".into());
    };
    let release = release_of(&script)?;
    let durability = if options.has("expect-loss") { "async" } else { "quorum" };
    Ok(Plan {
        release,
        time: Duration::from_secs(options.number("seconds")?.unwrap_or(SECONDS)),
        kinds: kinds(options)?,
        clients: options.number("clients")?.unwrap_or(CLIENTS).clamp(1, 100) as usize,
        faketime: options.has("clocks").then(faketime).transpose()?,
        durability,
    })
}

fn faketime() -> Result<PathBuf, String> {
    let path = format!("/usr/lib/{}-linux-gnu/faketime/libfaketimeMT.so.1", std::env::consts::ARCH);
    std::fs::canonicalize(path).map_err(|_| "--clocks needs Debian's package libfaketime".into())
}

fn kinds(options: &Options) -> Result<Vec<Kind>, String> {
    let is_possible = |kind: &Kind| !options.has("loopback") || !kind.needs_namespaces();
    let Some(names) = options.text("outage").or(options.text("fault")) else {
        let kinds = Kind::ALL.iter().map(|(_, kind)| *kind).filter(is_possible);
        return Ok(kinds.filter(|kind| !kind.needs_faulty_disk()).collect());
    };
    let kind = |name: &str| match Kind::ALL.iter().find(|(known, _)| *known == name) {
        Some((_, kind)) if kind.needs_faulty_disk() && !options.has("outage") => {
            Err(format!("{name} is only available with --outage"))
        }
        Some((_, kind)) if is_possible(kind) => Ok(*kind),
        Some(_) => Err(format!("{name} does not go with --loopback")),
        None => Err(format!("there is no fault '{name}', see --help")),
    };
    names.split(',').map(kind).collect()
}

fn work(options: &Options, plan: &Plan, network: Network, dir: &Path) -> Result<ExitCode, String> {
    let said = |error: Failure| error.to_string();
    let times = options.number("times")?;
    if options.has("outage") {
        let times = times.unwrap_or(10).max(1);
        let outages =
            outage::run(&plan.release, network, dir, plan.kinds[0], options.has("follower"), times);
        let outages = outages.map_err(said)?;
        let ms = |at: usize| outages.get(at).map_or(0, Duration::as_millis);
        println!(
            "no service: p50 {} ms, p90 {} ms, worst {} ms",
            ms(outages.len() / 2),
            ms(outages.len() * 9 / 10),
            ms(outages.len() - 1)
        );
        return Ok(ExitCode::SUCCESS);
    }
    test(options, plan, network, dir)
}

fn test(options: &Options, plan: &Plan, network: Network, dir: &Path) -> Result<ExitCode, String> {
    let seed = options.number("seed")?.unwrap_or_else(fresh_seed);
    let (expected, mut rng) = (options.has("expect-loss"), Rng::new(seed));
    let outcome = if let Some(kills) = options.number("once")? {
        let (release, clients) = (&plan.release, plan.clients);
        let plan = counters::Plan { release, kills, clients, uses_once: !expected };
        counters::run(&plan, network, dir, &mut rng)
    } else {
        println!("seed {seed}, {:?}, {} clients", plan.time, plan.clients);
        test::run(plan, network, dir, &mut rng)
    };
    let found = match outcome {
        Ok(()) => None,
        Err(Failure::Broken(why)) => Some(why),
        Err(error) => return Err(error.to_string()),
    };
    if let Some(why) = &found {
        println!("seed {seed}: {why}");
    }
    let passed = found.is_some() == expected;
    println!(
        "{}",
        match (passed, expected) {
            (true, false) => "1 passed, 0 failed",
            (true, true) => "that was noticed\n1 passed, 0 failed",
            (false, false) => "0 passed, 1 failed",
            (false, true) => "nodes that lose data were not noticed\n0 passed, 1 failed",
        }
    );
    Ok(if passed { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
