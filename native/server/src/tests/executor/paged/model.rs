//! Seeded random commands to two servers, whose replies must be equal. One never has pages; the
//! other has tiny ones and little memory, is compacted, and loses power.
//!
//! `FERRIC_TEST_SEED` changes the first seed, and `FERRIC_TEST_ROUNDS` multiplies their number.

use fastrand::Rng;
use ferric_runtime::sim;
use ferric_test_support::seeds;

use super::steps::{assert_same_reply, combine};
use super::store::{LITTLE_MEMORY, Store};

const STEPS: usize = 700;
const LISTS: [&str; 3] = ["l0", "l1", "l2"];
const STREAMS: [&str; 2] = ["s0", "s1"];

/// Commands to choose from; the words that `Generator::word` knows are replaced.
const PUSHES: &[&str] =
    &["RPUSH %l %E", "LPUSH %l %E", "XADD %s %new f %e", "XADD %s %new g %e h %n"];
const COMMANDS: &[&str] = &[
    "XTRIM %s MAXLEN %~ %m ACKED",
    "XTRIM %s MINID %old DELREF",
    "XADD %s ACKED MAXLEN %m %new f %e",
    "XDELEX %s DELREF IDS 2 %id %id",
    "XACKDEL %s g ACKED IDS 2 %id %id",
    "XNACK %s g FAIL IDS 2 %id %id FORCE",
    "XREADGROUP GROUP g c%n COUNT %n CLAIM 0 STREAMS %s >",
    "LPOP %l",
    "RPOP %l",
    "LPOP %l %n",
    "RPOP %l %n",
    "LMPOP 2 %l %l %end COUNT %n",
    "LMOVE %l %l %end %end",
    "LMOVEM %l %l %end %end COUNT %n OBO",
    "LMOVEM %l %l %end %end EXACTLY %n BULK",
    "LINDEX %l %i",
    "LRANGE %l %i %i",
    "LSET %l %i %e",
    "LINSERT %l AFTER %e %e",
    "LINSERT %l BEFORE %e %e",
    "LREM %l %r %e",
    "LPOS %l %e RANK %r COUNT %n",
    "LTRIM %l %n -%n",
    "SORT %l ALPHA LIMIT %n %n",
    "SORT %l BY nosort DESC LIMIT %n 99 STORE %l",
    "XADD %s MAXLEN %~ %m %new f %e",
    "XADD %s MINID %~ %old %new f %e",
    "XTRIM %s MAXLEN %~ %m",
    "XTRIM %s MINID %~ %old",
    "XTRIM %s MAXLEN ~ %m LIMIT %n",
    "XDEL %s %id %id %id %id",
    "XDEL %s %last",
    "XRANGE %s %id + COUNT %n",
    "XRANGE %s %id %id",
    "XREVRANGE %s %id - COUNT %n",
    "XREAD COUNT %n STREAMS %s %s %id %id",
    "XGROUP CREATE %s g 0 MKSTREAM",
    "XGROUP SETID %s g %id",
    "XREADGROUP GROUP g c%n COUNT %n STREAMS %s >",
    "XREADGROUP GROUP g c COUNT %n STREAMS %s %s > >",
    "XREADGROUP GROUP g c STREAMS %s 0",
    "XACK %s g %id %id %id",
    "XCLAIM %s g c 0 %id %id %id FORCE",
    "XAUTOCLAIM %s g d 0 %id COUNT %n",
    "XINFO STREAM %s",
    "XINFO STREAM %s FULL COUNT %n",
    "XINFO GROUPS %s",
    "DUMP %l",
    "DUMP %s",
];
/// Drawn more often than the other commands, so that groups have enough pending entries for pages.
const PENDING: &[&str] = &[
    "XGROUP CREATE %s %g 0 MKSTREAM",
    "XREADGROUP GROUP %g c%n COUNT %m STREAMS %s >",
    "XREADGROUP GROUP %g c%n COUNT %n CLAIM %n STREAMS %s >",
    "XREADGROUP GROUP %g c%n COUNT %n STREAMS %s %id",
    "XACK %s %g %id %id %id %id",
    "XNACK %s %g SILENT IDS 3 %id %id %id",
    "XCLAIM %s %g c%n %n %id %id %id IDLE %n",
    "XAUTOCLAIM %s %g c%n %n %id COUNT %n JUSTID",
    "XPENDING %s %g",
    "XPENDING %s %g IDLE %n %id + %m",
    "XPENDING %s %g - %id %n c%n",
    "XINFO CONSUMERS %s %g",
];
const RARE: &[&str] = &[
    "XGROUP DELCONSUMER %s %g c%n",
    "XGROUP DESTROY %s h",
    "RENAME %l %l",
    "RENAME %s %s",
    "COPY %l %l REPLACE",
    "COPY %s %s REPLACE",
    "COPY %l %l DB 1 REPLACE",
    "COPY %s %s DB 1 REPLACE",
    "MOVE %l 1",
    "SWAPDB 0 1",
    "DEL %l",
    "PEXPIRE %l 100000000",
];

pub(super) struct Generator {
    pub rng: Rng,
    /// The milliseconds of the newest stream ID.
    pub newest: u64,
}

impl Generator {
    fn pick(&mut self, choices: &[&str]) -> String {
        choices[self.rng.usize(..choices.len())].to_owned()
    }

    /// One of a few elements, so that searches find some; of very different lengths.
    fn element(&mut self) -> String {
        let n = self.rng.usize(..24);
        format!("{n}{}", "x".repeat([0, 3, 20, 300][n % 4]))
    }

    fn word(&mut self, template: &str) -> String {
        let recent = |back: u64| self.newest.saturating_sub(back);
        match template {
            "%l" => self.pick(&LISTS),
            "%s" => self.pick(&STREAMS),
            "%g" => self.pick(&["g", "g", "h"]),
            "%e" => self.element(),
            "%E" => {
                (0..self.rng.usize(1..40)).map(|_| self.element()).collect::<Vec<_>>().join(" ")
            }
            "%n" => self.rng.u32(1..12).to_string(),
            "-%n" => format!("-{}", self.rng.u32(1..12)),
            "c%n" => self.pick(&["c", "d"]),
            "%m" => self.rng.u32(30..90).to_string(),
            "%i" => self.rng.i32(-150..150).to_string(),
            "%r" => self.rng.i32(-3..4).to_string(),
            "%end" => self.pick(&["LEFT", "RIGHT"]),
            "%~" => self.pick(&["~", "="]),
            "%id" => format!("{}-0", recent(self.rng.u64(..90))),
            "%old" => format!("{}-0", recent(self.rng.u64(60..200))),
            "%last" => format!("{}-0", self.newest),
            "%new" => {
                self.newest += 1;
                format!("{}-0", self.newest)
            }
            word => word.to_owned(),
        }
    }

    fn command(&mut self) -> String {
        let template = match self.rng.u32(..100) {
            0..35 => self.pick(PUSHES),
            35..80 => self.pick(COMMANDS),
            80..96 => self.pick(PENDING),
            _ => self.pick(RARE),
        };
        template.split(' ').map(|word| self.word(word)).collect::<Vec<_>>().join(" ")
    }

    /// A few commands: one after the other, in a transaction or in a script.
    pub(super) fn step(&mut self) -> Vec<u8> {
        let commands: Vec<String> = (0..self.rng.usize(1..5)).map(|_| self.command()).collect();
        combine(&mut self.rng, &commands)
    }
}

/// Returns how often commands stopped for the disk, how many were long calls, and after how many
/// steps there were pending entries in pages.
fn run(seed: u64) -> [usize; 3] {
    let page_size = [48, 300, 1500][seed as usize % 3];
    let (mut plain, mut paged) = (Store::new(0, u64::MAX), Store::new(page_size, LITTLE_MEMORY));
    let configure = format!("CONFIG SET stream-node-max-entries {}", 2 + seed % 4);
    [&mut plain, &mut paged].into_iter().for_each(|store| _ = store.run(&configure));
    let mut generator = Generator { rng: Rng::with_seed(seed), newest: 0 };
    let mut paged_steps = 0;
    for step in 0..STEPS {
        assert_same_reply([&mut plain, &mut paged], &generator.step(), seed, step);
        paged_steps += usize::from(STREAMS.iter().any(|key| paged.paged_pending(key) > 0));
        if step % 16 == 0 {
            [&mut plain, &mut paged].into_iter().for_each(|store| store.pass_time(1));
        }
        match generator.rng.u32(..200) {
            0..20 => paged.engine().tidy_pages(),
            20..30 => paged.engine().sweep_now(),
            30..32 => paged.compact(),
            32 => _ = paged.run("DEBUG RELOAD"),
            33..36 => {
                // These writes are not synced, so the crash may lose any part of them.
                paged.engine().tidy_pages();
                paged = paged.crashed(generator.rng.u64(..));
                paged.run(&configure);
                // A restart forgets the consumers' empty polls.
                plain = plain.crashed(seed);
                plain.run(&configure);
                assert_eq!(paged.run("DEBUG DIGEST"), plain.run("DEBUG DIGEST"), "seed {seed}");
            }
            _ => {}
        }
    }
    assert!(paged.page_records() > 0 && plain.page_records() == 0, "seed {seed}");
    assert_eq!(paged.run("DEBUG DIGEST"), plain.run("DEBUG DIGEST"), "seed {seed}");
    paged.run("FLUSHALL");
    assert_eq!(paged.page_records(), 0, "seed {seed}");
    [paged.cold_stops, paged.long_calls, paged_steps]
}

#[test]
#[ignore = "slow"]
fn pages_change_no_reply() {
    let (mut cold, mut long, mut paged_steps) = (0, 0, 0);
    for [stops, calls, steps] in seeds(3).map(|seed| sim::run(seed, || run(seed))) {
        (cold, long, paged_steps) = (cold + stops, long + calls, paged_steps + steps);
    }
    assert!(paged_steps > STEPS / 4, "pending entries were in pages after {paged_steps} steps");
    assert!(cold > 0 && long > 0, "{cold} stops for the disk, {long} long calls");
}
