//! Splits a cluster into groups under checked load.

use std::error::Error;
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use ferric_harness::cluster::network::{self, Network};
use ferric_harness::cluster::release_of;
use ferric_harness::cluster::sharding::{self, MAX_NODES, Plan, Scene};
use ferric_harness::disk::NOT_ALLOWED_STATUS;
use ferric_harness::options::Options;
use ferric_harness::rng::{Rng, fresh_seed};
use ferric_harness::server::{Product, Scratch};

const HELP: &str = "\
Splits a cluster into groups and moves slots under load, and checks that the history is linearizable
and that nothing is lost or applied twice.

  --scene NAME       faults: two splits with kills and partitions in every phase
                     abort:  an aborted split, and then one with the same nodes
                     moves:  from one group to three and back, with kills and partitions
                     grow:   the same with small groups, and without faults
                     quiet:  a split without faults, and then the outage of each group
                     disk:   the disk space after a split
                     short:  small groups, with kills and an outage (the default)
  --loopback         run the first three without namespaces, which need root, and so without partitions
  --max-pause-ms N   fail if a split or a move without faults delays a request for longer
  --megabytes N      the data of `disk` (64)
  --seed N           the faults and the clients' behavior; by default another one each time
  --server PATH      the start script of the release under test
  --keep             keep logs and data even after a success

Status 77: this machine allows no namespaces, and nothing was tested.";

const MEGABYTES: u64 = 64;

fn main() -> ExitCode {
    if std::env::args().any(|word| word == "--help") {
        println!("{HELP}");
        return ExitCode::SUCCESS;
    }
    run().unwrap_or_else(|error| {
        eprintln!("sharding: {error}");
        ExitCode::FAILURE
    })
}

fn run() -> Result<ExitCode, Box<dyn Error>> {
    let valued = ["scene", "max-pause-ms", "megabytes", "seed", "server"];
    let options = Options::from_process(&valued, &["loopback", "keep"])?;
    let Product::Release(script) = options.product("server") else {
        return Err("--server must be the start script of a release".into());
    };
    let plan = Plan {
        release: release_of(&script)?,
        max_pause: options.number("max-pause-ms")?.map(Duration::from_millis),
        megabytes: options.number("megabytes")?.unwrap_or(MEGABYTES),
    };
    let scene = match options.text("scene").unwrap_or("short") {
        "faults" => Scene::Faults,
        "abort" => Scene::Abort,
        "quiet" => Scene::Quiet,
        "disk" => Scene::Disk,
        "short" => Scene::Short,
        "moves" => Scene::Moves,
        "grow" => Scene::Grow,
        other => return Err(format!("there is no scene '{other}'; see --help").into()),
    };
    let seed = options.number("seed")?.unwrap_or_else(fresh_seed);
    let play = |network, dir: &Path| {
        println!("seed {seed}");
        let outcome = sharding::run(scene, &plan, network, dir, &mut Rng::new(seed));
        outcome.map_or_else(
            |why| {
                eprintln!("sharding: {why}");
                ExitCode::FAILURE
            },
            |()| {
                println!("1 passed, 0 failed");
                ExitCode::SUCCESS
            },
        )
    };
    if let Some(dir) = network::inside() {
        return Ok(play(Network::namespaces_for(MAX_NODES)?, Path::new(&dir)));
    }
    let mut scratch = Scratch::new("sharding")?;
    let status = if !matches!(scene, Scene::Faults | Scene::Abort | Scene::Moves)
        || options.has("loopback")
    {
        play(Network::loopback()?, scratch.path())
    } else {
        match network::enter(scratch.path()) {
            Ok(status) => ExitCode::from(status.code().map_or(1, |code| code as u8)),
            Err(why) => {
                eprintln!("sharding: {why}; --loopback does without");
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
