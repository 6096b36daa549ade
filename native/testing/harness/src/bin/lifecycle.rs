//! Upgrades, replaces, adds, removes and repairs the nodes of a cluster under checked load.

use std::error::Error;
use std::path::Path;
use std::process::ExitCode;

use ferric_harness::cluster::lifecycle::{self, Plan};
use ferric_harness::cluster::release_of;
use ferric_harness::options::{Options, program};
use ferric_harness::rng::{Rng, fresh_seed};
use ferric_harness::server::{Product, Scratch};

const HELP: &str = "\
Upgrades, replaces, adds, removes and repairs the nodes of a cluster under load, and checks that the
history is linearizable and that no acknowledged write is missing.

  --older PATH    the start script of the release to upgrade from; without it, the cluster
                  starts from a single server's data
  --short         replace only one node, skip the hung disk, and compare the nodes less often
  --seed N        the clients' behavior; by default another one each time
  --server PATH   the start script of the release under test
  --keep          keep logs and data even after a success";

fn main() -> ExitCode {
    program("lifecycle", HELP, run)
}

fn run() -> Result<(), Box<dyn Error>> {
    let options = Options::from_process(&["older", "seed", "server"], &["short", "keep"])?;
    let Product::Release(script) = options.product("server") else {
        return Err("--server must be the start script of a release".into());
    };
    let plan = Plan {
        release: release_of(&script)?,
        older: options.text("older").map(Path::new).map(release_of).transpose()?,
        is_short: options.has("short"),
    };
    let seed = options.number("seed")?.unwrap_or_else(fresh_seed);
    println!("seed {seed}");
    let mut scratch = Scratch::new("lifecycle")?;
    let outcome = lifecycle::run(&plan, scratch.path(), &mut Rng::new(seed));
    if outcome.is_err() || options.has("keep") {
        scratch.keep();
        println!("logs and data are kept in {}", scratch.path().display());
    }
    outcome?;
    println!("1 passed, 0 failed");
    Ok(())
}
