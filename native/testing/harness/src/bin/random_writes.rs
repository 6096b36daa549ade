//! Sends the random commands of the other tests to a running server, whose replicas the caller then
//! compares with it.

use std::error::Error;
use std::process::ExitCode;

use ferric_harness::client::Client;
use ferric_harness::differential::generate::newer::{self, Peer};
use ferric_harness::differential::{Command, Step, generate};
use ferric_harness::import::history;
use ferric_harness::options::{Options, program};
use ferric_harness::rng::Rng;

const HELP: &str = "\
random-writes --port N [--seed N] [--steps N] [--target redis7|redis8|valkey]

Sends --steps (default 300) random steps to the server on this machine's --port. They make only
data that the --target (default redis7) can hold.";

/// Words of the commands that make data which Redis 7.0 cannot hold.
const FIELD_EXPIRY: &[&str] = &["HPEXPIRE", "HSETEX", "HGETEX"];
const REDIS_8: &[&str] = &["IDMP", "IDMPAUTO", "XCFGSET", "XNACK"];

/// Steps that keep a few values long, and change them anywhere. See [`history`] for the variables.
const LONG_VALUES: &[&str] = &[
    "RPUSH list $n $large $f $n $f $large $n",
    "LPUSH list $f $large $n",
    "LINSERT list BEFORE $n $f; LINSERT list AFTER $n $large",
    "LREM list 2 $f; LREM list -1 $n; LSET list $n $n",
    "LMOVE list list RIGHT LEFT; LTRIM list 1 -2",
    "HSET hash $n $large $n $n; HDEL hash $n",
    "HPEXPIRE hash $ms FIELDS 3 $n $n $n; HPERSIST hash FIELDS 2 $n $n",
    "SADD set $large $n $n $f; SPOP set",
    "ZADD zset $n $large $n $n -0 $f inf $n; ZREMRANGEBYRANK zset 2 3",
    "APPEND text $large; SETRANGE text $n $f; SETBIT text 400000 0",
    "XGROUP CREATE events g 0 MKSTREAM; XADD events 0-* f $large; XADD events 0-* $f $n",
    "XADD events MAXLEN ~ 60 0-* f $large; XREADGROUP GROUP g $f COUNT 3 STREAMS events >",
    "XDEL events $id $id $id $id; XACK events g $id $id $id $id $id $id",
    "XREADGROUP GROUP g $f COUNT 9 STREAMS events 0; XAUTOCLAIM events g $f 0 $id COUNT 2",
    "XCLAIM events g $f 0 $id $id FORCE; XTRIM events MAXLEN 40 ACKED",
    "RENAME $long moved; PEXPIRE moved 100000000; RENAME moved $same",
    "COPY $long copy DB $db REPLACE; PERSIST $same",
    "MOVE $long 2; SWAPDB 2 3; SELECT 3; MOVE $same 0; FLUSHDB; SELECT 0",
    "SUNIONSTORE copy set $t; ZUNIONSTORE ranked 2 zset $z",
];

fn main() -> ExitCode {
    program("random-writes", HELP, run)
}

fn run() -> Result<(), Box<dyn Error>> {
    let options = Options::from_process(&["port", "seed", "steps", "target"], &[])?;
    let port = options.number("port")?.ok_or("--port is missing")?;
    let seed = options.number("seed")?.unwrap_or(0);
    let (peer, excluded) = match options.text("target").unwrap_or("redis7") {
        "redis7" => (None, [FIELD_EXPIRY, REDIS_8].concat()),
        "valkey" => (Some(Peer::Valkey), REDIS_8.to_vec()),
        "redis8" => (Some(Peer::Redis), Vec::new()),
        other => return Err(format!("unknown target {other}").into()),
    };
    let rng = &mut Rng::new(seed);
    let mut commands = Vec::new();
    for _ in 0..options.number("steps")?.unwrap_or(300) {
        if rng.chance(10) {
            commands.push(vec![b"MULTI".to_vec()]);
            (0..rng.between(2, 8)).for_each(|_| commands.extend(step(rng)));
            commands.push(vec![b"EXEC".to_vec()]);
        } else {
            commands.extend(step(rng));
        }
    }
    for step in peer.into_iter().flat_map(|peer| newer::session(seed, peer).steps) {
        if let Step::Pipeline { commands: more, .. } = step {
            commands.extend(more);
        }
    }
    commands
        .retain(|words| !excluded.iter().any(|it| words.iter().any(|word| word == it.as_bytes())));
    let mut client = Client::connect(port.try_into()?)?;
    // Errors are expected: types clash, and many commands are invalid on purpose.
    Ok(commands.iter().try_for_each(|words| client.call(words).map(drop))?)
}

fn step(rng: &mut Rng) -> Vec<Command> {
    let commands = match rng.below(4) {
        0 => history::step(rng),
        1 => history::step_among(LONG_VALUES, rng),
        _ => return vec![generate::data_command(rng)],
    };
    commands.into_iter().map(|words| words.into_iter().map(Vec::from).collect()).collect()
}
