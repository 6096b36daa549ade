//! Imports of append-only files, compared with what their writer loads from them.
//!
//! A reference server runs a random history with short TTLs and stops. Its directory is imported
//! into FerricStore, the reference server restarts from it, and both must then hold the same data.

mod contents;
pub mod history;

use std::error::Error;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use ferric_resp::Value;

use crate::client::Client;
use crate::rng::Rng;
use crate::server::{Durability, Product, Scratch, Server, Settings};

type Outcome<T> = Result<T, Box<dyn Error>>;

/// How long the reference server may take to rewrite its log or to stop.
const TIMEOUT: Duration = Duration::from_secs(120);

/// Runs one history on `reference` and imports it into `server`. Returns the number of keys.
///
/// # Errors
/// The first difference, or why there is nothing to compare.
pub fn compare(reference: &Path, server: &Server, seed: u64, commands: u64) -> Outcome<usize> {
    let Product::Release(script) = &server.settings().product else {
        return Err("--server must be a FerricStore release".into());
    };
    let scratch = Scratch::new("import-source")?;
    let directory = scratch.path().join("data");
    let mut settings = Settings::new(Product::Redis, Durability::Soon, directory.clone());
    settings.redis_program = reference.to_owned();
    // Consecutive seeds cover both kinds of base file, before and after a rewrite.
    let preamble = if seed & 1 == 0 { "yes" } else { "no" };
    settings.more.push(("aof-use-rdb-preamble".into(), preamble.into()));
    let source = Server::start(settings.clone())?;
    write_history(&mut source.connect()?, seed, commands)?;
    // This ends the log, so that it lacks the deletions of the keys that expire from now on.
    source.connect()?.call(&["CONFIG", "SET", "appendonly", "no"])?;
    // Until every short TTL has run out, so that no key expires during the comparison.
    std::thread::sleep(Duration::from_millis(2 * history::MAX_SHORT_TTL_MS));
    let live = contents::read(&mut source.connect()?)?;
    source.terminate();
    source.wait(TIMEOUT)?;

    let mut ours = server.connect()?;
    ours.call(&["FLUSHALL"])?;
    let import = Command::new(script)
        .args(["import", "--port", &server.port().to_string()])
        .arg(&directory)
        .output()?;
    if !import.status.success() {
        let output = String::from_utf8_lossy(&[import.stdout, import.stderr].concat()).into_owned();
        return Err(format!("import ended with {}:\n{output}", import.status).into());
    }
    let restarted = Server::start(settings)?;
    let expected = contents::read(&mut restarted.connect()?)?;
    let found = contents::read(&mut ours)?;
    // Redis 8.8 loses a field whose TTL was removed if it loads its log after that TTL has run out.
    // Keeping what the server held before it stopped is right too.
    let differs = |key: &&String| ![expected.get(*key), live.get(*key)].contains(&found.get(*key));
    match expected.keys().chain(found.keys()).find(differs) {
        None if expected.is_empty() => Err("the history left no keys to compare".into()),
        None => Ok(expected.len()),
        Some(key) => {
            let (expected, found) = (expected.get(key), found.get(key));
            Err(format!("{key} differs\n  reference: {expected:?}\n  imported:  {found:?}").into())
        }
    }
}

fn write_history(client: &mut Client, seed: u64, commands: u64) -> Outcome<()> {
    let mut rng = Rng::new(seed);
    for number in 0..commands {
        // Late, so that much of the final state comes from the base file.
        if seed & 2 == 0 && number == commands * 9 / 10 {
            client.call(&["BGREWRITEAOF"])?;
        }
        // Errors are expected: types clash, and each server lacks some of the commands.
        history::step(&mut rng).iter().try_for_each(|words| client.call(words).map(drop))?;
    }
    let began = Instant::now();
    while began.elapsed() < TIMEOUT {
        let Value::Bulk(info) = client.call(&["INFO", "persistence"])? else { break };
        if String::from_utf8_lossy(&info).contains("aof_rewrite_in_progress:0") {
            return Ok(());
        }
        std::thread::sleep(Duration::from_millis(10));
    }
    Err("the reference server did not finish rewriting its log".into())
}
