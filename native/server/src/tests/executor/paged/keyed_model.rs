//! As [`super::model`], for hashes, sets and sorted sets. The order of a hash or a set differs
//! between the two servers, so such replies are compared as sorted lines.

use fastrand::Rng;
use ferric_runtime::sim;
use ferric_test_support::seeds;

use super::steps::{assert_same_reply, combine};
use super::store::{LITTLE_MEMORY, Store};

/// The values grow, and unoptimised code merges a page for each range, so later steps cost more.
const STEPS: usize = 300;

/// Commands to choose from; the words that `Generator::word` knows are replaced.
const ADDITIONS: &[&str] = &[
    "HSET %h %FIELDS",
    "SADD %s %MEMBERS",
    "ZADD %z %SCORED",
    "ZADD lex %EQUAL",
    "GEOADD places %degrees %degrees %m %degrees %degrees %m %degrees %degrees %m",
];
const COMMANDS: &[&str] = &[
    "HGET %h %m",
    "HMGET %h %m %m %m",
    "HDEL %h %m %m %m",
    "HSETNX %h %m %v",
    "HINCRBY %h %m 1",
    "HLEN %h",
    "HEXISTS %h %m",
    "HPEXPIRE %h %ms FIELDS 3 %m %m %m",
    "HPERSIST %h FIELDS 2 %m %m",
    "HPTTL %h FIELDS 2 %m %m",
    "HSETEX %h PX %ms FIELDS 2 %m %v %m %v",
    "HGETEX %h PX %ms FIELDS 2 %m %m",
    "HGETDEL %h FIELDS 2 %m %m",
    "SREM %s %m %m %m",
    "SMOVE %s %s %m",
    "SISMEMBER %s %m",
    "SMISMEMBER %s %m %m %m",
    "SCARD %s",
    "SINTERCARD 2 %s %s LIMIT %big",
    "SUNIONCARD 3 %s %s %s",
    "SUNIONCARD 3 %s missing %s LIMIT %big",
    "SDIFFCARD 2 %s %s LIMIT %big",
    "SINTERSTORE %s %s %s",
    "SUNIONSTORE %s %s %s missing",
    "SDIFFSTORE s3 %s %s",
    "SORT %s ALPHA LIMIT %n %n",
    "SORT %z BY nosort DESC LIMIT %n %n",
    "SORT numbers GET h*->7 GET #",
    "ZADD %z GT CH %score %m %score %m",
    "ZINCRBY %z %n %m",
    "ZREM %z %m %m %m",
    "ZSCORE %z %m",
    "ZMSCORE %z %m %m",
    "ZRANK %z %m",
    "ZREVRANK %z %m WITHSCORE",
    "ZCARD %z",
    "ZCOUNT %z (%score %score",
    "ZRANGE %z %i %i WITHSCORES",
    "ZRANGE %z %score %score BYSCORE REV LIMIT %n %big",
    "ZRANGEBYSCORE %z -inf (%score WITHSCORES",
    "ZRANGEBYLEX lex [%m (%m",
    "ZREVRANGEBYLEX lex + (%m LIMIT 0 %n",
    "ZREMRANGEBYLEX lex (%m [%m",
    "ZREMRANGEBYRANK %z %n %n",
    "ZREMRANGEBYSCORE %z %score (%score",
    "ZPOPMIN %z %n",
    "ZPOPMAX %z",
    "BZMPOP 1 3 %z %z lex MAX COUNT %n",
    "ZRANGESTORE z3 %z %i %i",
    "ZUNIONSTORE %z 3 %z %z %s WEIGHTS 1 2 3",
    "ZINTERSTORE z3 2 %z %s AGGREGATE MAX",
    "ZDIFFSTORE z3 2 %z %z",
    "ZINTER 2 %z %z WITHSCORES",
    "ZINTERCARD 2 %z %s",
    "GEOSEARCH places FROMLONLAT %degrees %degrees BYRADIUS 300 km ASC WITHDIST",
    "GEOSEARCHSTORE z3 places FROMMEMBER %m BYBOX 900 900 km",
    "GEODIST places %m %m",
];
const UNORDERED: &[&str] =
    &["HGETALL %h", "HKEYS %h", "SMEMBERS %s", "SINTER %s %s", "SUNION %s %s", "SDIFF %s %s"];
const RARE: &[&str] = &[
    "RENAME %h %h",
    "COPY %s %s REPLACE",
    "COPY %z %z REPLACE",
    "COPY %z %z DB 1 REPLACE",
    "DEL %h",
    "PEXPIRE %h 100000000",
    "PERSIST %h",
];

pub(super) struct Generator(pub Rng);

impl Generator {
    fn member(&mut self) -> String {
        let n = self.0.usize(..500);
        format!("{n}{}", "x".repeat(if n % 50 == 49 { 300 } else { n % 7 }))
    }

    fn repeated(&mut self, template: &str) -> String {
        let count = self.0.usize(1..70);
        self.fill(&vec![template; count].join(" "))
    }

    fn word(&mut self, template: &str) -> String {
        match template {
            "%h" | "%s" | "%z" => format!("{}{}", &template[1..], self.0.u8(..3)),
            "%m" => self.member(),
            "[%m" | "(%m" | "(%score" => format!("{}{}", &template[..1], self.word(&template[1..])),
            "%v" => "7".repeat([1, 3, 12, 90][self.0.usize(..4)]),
            "%FIELDS" => self.repeated("%m %v"),
            "%MEMBERS" => self.repeated("%m"),
            "%SCORED" => self.repeated("%score %m"),
            "%EQUAL" => self.repeated("3 %m"),
            "%score" => (f64::from(self.0.i32(-60..60)) / 2.0).to_string(),
            "%degrees" => (f64::from(self.0.i32(0..1000)) / 100.0).to_string(),
            "%ms" => self.0.u32(1..3000).to_string(),
            "%n" => self.0.u32(1..12).to_string(),
            "%big" => self.0.u32(..200).to_string(),
            "%i" => self.0.i32(-150..150).to_string(),
            word => word.to_owned(),
        }
    }

    fn fill(&mut self, template: &str) -> String {
        template.split(' ').map(|word| self.word(word)).collect::<Vec<_>>().join(" ")
    }

    fn choose(&mut self, templates: &[&str]) -> String {
        let template = templates[self.0.usize(..templates.len())];
        self.fill(template)
    }

    fn command(&mut self) -> String {
        match self.0.u32(..100) {
            0..25 => self.choose(ADDITIONS),
            25..98 => self.choose(COMMANDS),
            _ => self.choose(RARE),
        }
    }

    /// A few commands: one after the other, in a transaction or in a script.
    pub(super) fn step(&mut self) -> Vec<u8> {
        // So that the blocking pop always finds a member.
        let mut commands = vec!["ZADD lex 3 a 3 b".to_owned()];
        commands.extend((0..self.0.usize(1..5)).map(|_| self.command()));
        commands.dedup_by(|a, b| a.starts_with("BZ") && !b.starts_with("ZADD lex"));
        combine(&mut self.0, &commands)
    }
}

fn sorted_lines(reply: &str) -> Vec<&str> {
    let mut lines: Vec<&str> = reply.lines().collect();
    lines.sort_unstable();
    lines
}

/// Returns how often commands stopped for the disk, and how many were long calls.
fn run(seed: u64) -> (usize, usize) {
    let page_size = [48, 300, 1500][seed as usize % 3];
    let (mut plain, mut paged) = (Store::new(0, u64::MAX), Store::new(page_size, LITTLE_MEMORY));
    let configure = "CONFIG SET zset-max-listpack-entries 8 set-max-intset-entries 8";
    for store in [&mut plain, &mut paged] {
        store.run(configure);
        store.run("RPUSH numbers 0 1 2");
    }
    let mut generator = Generator(Rng::with_seed(seed));
    for step in 0..STEPS {
        assert_same_reply([&mut plain, &mut paged], &generator.step(), seed, step);
        match generator.0.u32(..200) {
            0..20 => paged.engine().tidy_pages(),
            20..30 => paged.engine().sweep_now(),
            30..32 => paged.compact(),
            32 => _ = paged.run("DEBUG RELOAD"),
            33..36 => {
                paged.engine().tidy_pages();
                paged = paged.crashed(generator.0.u64(..));
                paged.run(configure);
                assert_eq!(paged.run("DEBUG DIGEST"), plain.run("DEBUG DIGEST"), "seed {seed}");
            }
            36..50 => [&mut plain, &mut paged].into_iter().for_each(|store| store.pass_time(150)),
            50..65 => {
                let command = generator.choose(UNORDERED);
                let (expected, actual) = (plain.run(&command), paged.run(&command));
                assert_eq!(
                    sorted_lines(&actual),
                    sorted_lines(&expected),
                    "seed {seed}: {command}"
                );
            }
            _ => {}
        }
    }
    assert!(paged.page_records() > 0 && plain.page_records() == 0, "seed {seed}");
    assert_eq!(paged.run("DEBUG DIGEST"), plain.run("DEBUG DIGEST"), "seed {seed}");
    paged.run("FLUSHALL");
    assert_eq!(paged.page_records(), 0, "seed {seed}");
    (paged.cold_stops, paged.long_calls)
}

#[test]
#[ignore = "slow"]
fn pages_change_no_reply() {
    let counts = seeds(3).map(|seed| sim::run(seed, || run(seed)));
    let (cold, long) = counts.fold((0, 0), |sum, it| (sum.0 + it.0, sum.1 + it.1));
    assert!(cold > 0 && long > 0, "{cold} stops for the disk, {long} long calls");
}
