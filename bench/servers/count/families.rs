//! One request for each family of commands whose cost grows with its data.

use ferric_harness::client::{Client, encode};
use ferric_resp::Value;

use crate::Failure;
use crate::budgets::Count;
use crate::instructions::ProfiledServer;

const PIPELINES: u32 = 10;
const DEPTH: u32 = 16;
/// Spreads the requests' numbers over all cursors of a scan. Cursors that lie close together meet
/// the same few keys, whose number depends on the hash seed.
const STRIDE: u32 = 6_066_317;

const DATA: &str = "
    for n = 1, 2000 do
        redis.call('SET', 'key:' .. n, n)
        redis.call('PFADD', 'dense', n, -n)
    end
    for n = 1, 300 do
        redis.call('HSET', 'hash', 'field:' .. n, string.rep('v', 100))
        redis.call('GEOADD', 'places', 13 + n / 300, 38 + n % 17 / 17, n)
        for copy = 1, 2 do
            redis.call('SADD', 'set' .. copy, 'member:' .. n * copy)
            redis.call('ZADD', 'zset' .. copy, n / 7, 'member:' .. n * copy)
        end
    end
    for n = 1, 80 do
        redis.call('SADD', 'small', 'member:' .. n)
        redis.call('PFADD', 'sparse', n)
        redis.call('ZADD', 'scores', n / 7, n)
        redis.call('RPUSH', 'list', 'item:' .. n)
    end
    redis.call('SET', 'text', string.rep('text ', 40))
    redis.call('SETBIT', 'bits', 80000, 1)
    redis.call('SETBIT', 'bits', 16000000, 1)";

/// Each name and its commands. `#` stands for a number that differs from request to request, and
/// `...` for 100 different words.
const REQUESTS: [(&str, &str); 26] = [
    ("SCAN with a pattern", "SCAN 0 COUNT 500 MATCH *99*"),
    ("SCAN from any cursor", "SCAN #"),
    ("KEYS with a pattern", "KEYS key:1*"),
    ("INFO", "INFO"),
    ("PFCOUNT of two keys", "PFCOUNT dense sparse"),
    ("PFMERGE, dense", "PFMERGE union dense sparse"),
    ("PFMERGE, sparse", "PFMERGE union:# sparse"),
    ("BITPOS", "BITPOS bits 1"),
    ("SINTERCARD", "SINTERCARD 2 set1 set2"),
    ("ZINTER with scores", "ZINTER 2 zset1 zset2 WITHSCORES"),
    ("SORT ALPHA", "SORT small ALPHA"),
    ("ZUNION", "ZUNION 2 zset1 zset2"),
    ("SRANDMEMBER of 20", "SRANDMEMBER small 20"),
    ("GEOSEARCH", "GEOSEARCH places FROMLONLAT 13.5 38.5 BYRADIUS 20 km WITHCOORD WITHDIST"),
    ("HGETALL", "HGETALL hash"),
    ("HSET of a new hash, HLEN", "HSET hash:# ...; HLEN hash:#"),
    ("SADD of a new set", "SADD set:# ..."),
    ("RENAME and back", "RENAME set1 renamed; RENAME renamed set1"),
    ("DUMP", "DUMP text"),
    ("DUMP of scores", "DUMP scores"),
    ("INFO all", "INFO all"),
    ("CONFIG GET", "CONFIG GET maxmemory"),
    ("BITOP", "BITOP XOR result dense text dense"),
    ("LRANGE", "LRANGE list 0 99"),
    ("RPOPLPUSH and back", "RPOPLPUSH list other; RPOPLPUSH other list"),
    ("COPY of a hash", "HLEN hash; COPY hash copy REPLACE"),
];

/// Instructions per request. The server should be empty.
pub fn observe(server: &mut ProfiledServer) -> Result<Vec<Count>, Failure> {
    let mut client = Client::connect(server.port)?;
    exchange(&mut client, &[vec!["EVAL", DATA, "0"]])?;
    let mut counts = Vec::new();
    for (name, request) in REQUESTS {
        // The first use of a value decodes it, and uncommitted records cost more to read.
        send_pipeline(&mut client, request, PIPELINES)?;
        client.call(&["SAVE"])?;
        let total = server.during(&name.replace(' ', "-"), || {
            (0..PIPELINES).try_for_each(|number| send_pipeline(&mut client, request, number))
        })?;
        let instructions = total / f64::from(PIPELINES * DEPTH);
        counts.push(Count { name: name.into(), instructions, varies: true });
    }
    Ok(counts)
}

fn send_pipeline(client: &mut Client, request: &str, number: u32) -> Result<(), Failure> {
    let words: Vec<_> = (0..100).map(|word| format!("element:{word:08}")).collect();
    let request = request.replace("...", &words.join(" "));
    let numbers = (number * DEPTH..(number + 1) * DEPTH).map(|it| (it * STRIDE).to_string());
    let requests: Vec<_> = numbers.map(|number| request.replace('#', &number)).collect();
    let commands = requests.iter().flat_map(|request| request.split("; "));
    exchange(client, &commands.map(|command| command.split(' ').collect()).collect::<Vec<_>>())
}

fn exchange(client: &mut Client, commands: &[Vec<&str>]) -> Result<(), Failure> {
    let mut bytes = Vec::new();
    for command in commands {
        encode(&mut bytes, command);
    }
    client.send(&bytes)?;
    for command in commands {
        if let Value::Error(text) = client.reply()?.value {
            return Err(format!("{}: {}", command[0], String::from_utf8_lossy(&text)).into());
        }
    }
    Ok(())
}
