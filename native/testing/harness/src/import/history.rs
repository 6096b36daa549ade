//! Random commands that set, renew and remove expiry times around other changes.

use crate::rng::Rng;

pub(super) const DATABASES: u64 = 2;
pub(super) const MAX_SHORT_TTL_MS: u64 = 60;

/// `$s`, `$h`, `$l`, `$t`, `$z` and `$x` are keys meant for a string, hash, list, set, sorted set
/// and stream, and `$k` is any of them. `$same` is the last key again, `$f` a field, `$n` a number
/// and `$ms` a TTL, which is short or longer than any run.
const STEPS: &[&str] = &[
    "SELECT $db",
    "SET $s $n",
    "SET $s $n PX $ms",
    "SET $s $n KEEPTTL",
    "SET $s $n NX PX $ms",
    "SET $s $n XX",
    "SET $s 1 KEEPTTL; SET $same $n IFEQ 1",
    "MSETEX 2 $s $n $s $n PX $ms",
    "PSETEX $s $ms $n",
    "INCR $s",
    "INCRBYFLOAT $s 2",
    "APPEND $s $n",
    "GETEX $s PX $ms",
    "GETEX $s PERSIST",
    "GETDEL $s",
    "PEXPIRE $k $ms",
    "PEXPIRE $k $ms; PERSIST $same",
    "PEXPIRE $k $ms; PEXPIRE $same $ms GT",
    "PEXPIRE $k $ms NX",
    "PEXPIRE $k $ms LT",
    "PERSIST $k",
    "EXISTS $k",
    "RENAME $h $h",
    "RENAMENX $s $s",
    "COPY $k $k",
    "MOVE $k $db",
    "HSET $h $f $n $f $n",
    "HSET $h $f $n $f $large",
    "HSETNX $h $f $n",
    "HINCRBY $h $f 1",
    "HINCRBYFLOAT $h $f 2",
    "HDEL $h $f",
    "HPEXPIRE $h $ms FIELDS 2 $f $f",
    "HPEXPIRE $h $ms GT FIELDS 2 $f $f",
    "HPEXPIRE $h $ms FIELDS 1 $f NX",
    // One field at a time: Redis also logs fields that had expired, and a reader of the log cannot
    // tell which.
    "HSETEX $h PX $ms FIELDS 1 a $n; HPERSIST $same FIELDS 1 a; HPERSIST $same FIELDS 1 $f",
    "HSETEX $h FIELDS 1 $f $n PX $ms",
    "HSETEX $h FXX KEEPTTL FIELDS 1 $f $n",
    "HGETEX $h PX $ms FIELDS 1 $f",
    "HGETEX $h PERSIST FIELDS 1 $f",
    "HGETDEL $h FIELDS 1 $f",
    "RPUSH $l $n $large",
    "LPUSHX $l $n",
    "LPOP $l",
    "LMOVE $l $l LEFT RIGHT",
    "SADD $t $f $f $n",
    "SPOP $t",
    "SUNIONSTORE $t $t $t",
    "ZADD $z $n $f $n $f",
    "ZINCRBY $z 1 $f",
    "ZPOPMIN $z",
    "XADD $x * $f $n",
    "XADD $x MAXLEN ~ 3 LIMIT 100 * $f $large",
    "XADD $x KEEPREF MAXLEN 9 * $f $n",
    "XTRIM $x MAXLEN ~ 1 LIMIT 100",
    "XGROUP CREATE $x g 0 MKSTREAM; XREADGROUP GROUP g $f COUNT 2 STREAMS $same >",
    "XADD $x ACKED MAXLEN ~ 2 * $f $n",
    "XTRIM $x MAXLEN 2 DELREF",
    "XADD $x IDMP p $f * $f $n",
    "XADD $x IDMPAUTO p * $f 1",
    "XCFGSET $x IDMP-MAXSIZE 2",
    "XREADGROUP GROUP g $f COUNT 2 CLAIM 0 STREAMS $x >",
    "XADD $x 9000000000000-* $f $n; XNACK $same g FAIL IDS 1 9000000000000-0 FORCE",
    "XACKDEL $x g DELREF IDS 2 9000000000000-0 9000000000000-1",
    "XDELEX $x ACKED IDS 1 9000000000000-2",
    "INCREX $s UBOUND 50 SATURATE PX $ms ENX",
    "SET $s 1 KEEPTTL; DELEX $same IFNE 2",
    "SET $s 1 KEEPTTL; DELIFEQ $same 1",
    "BITOP DIFF $s $s $s",
    "ZUNIONSTORE $z 2 $z $z AGGREGATE COUNT",
    "HSETEX $h XX PX $ms FIELDS 1 $f $n",
    "XAUTOCLAIM $x g $f 0 0 COUNT 2",
    "MULTI; INCR $s; PEXPIRE $same $ms; INCR $same; EXEC",
    "EVAL redis.call('PEXPIRE',KEYS[1],5)redis.call('PERSIST',KEYS[1]) 1 $k",
];

/// The next few commands.
pub fn step(rng: &mut Rng) -> Vec<Vec<String>> {
    step_among(STEPS, rng)
}

/// The commands of one of these steps, which may also use `$id` for an early entry of a stream, and
/// `$long` for one of six further keys.
pub fn step_among(steps: &[&str], rng: &mut Rng) -> Vec<Vec<String>> {
    let mut key = String::new();
    let commands = rng.pick(steps).split("; ");
    commands.map(|text| text.split(' ').map(|word| fill(word, rng, &mut key)).collect()).collect()
}

fn fill(word: &str, rng: &mut Rng, key: &mut String) -> String {
    match word.strip_prefix('$') {
        None => word.to_owned(),
        Some("db") => rng.below(DATABASES).to_string(),
        Some("n") => rng.below(100).to_string(),
        Some("f") => (*rng.pick(&["a", "b", "c", "d"])).to_owned(),
        Some("large") => "x".repeat(rng.between(100, 2000) as usize),
        Some("ms") if rng.chance(60) => rng.between(1, MAX_SHORT_TTL_MS).to_string(),
        Some("ms") => rng.between(100_000_000, 200_000_000).to_string(),
        Some("id") => format!("0-{}", rng.below(80)),
        Some("long") => {
            *key = (*rng.pick(&["list", "hash", "set", "zset", "text", "events"])).to_owned();
            key.clone()
        }
        Some("same") => key.clone(),
        Some(kind) => {
            let kind = if kind == "k" { *rng.pick(&["s", "h", "l", "t", "z", "x"]) } else { kind };
            *key = format!("{kind}{}", rng.below(8));
            key.clone()
        }
    }
}
