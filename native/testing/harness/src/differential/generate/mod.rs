//! Random sessions.
//!
//! A command comes from a template ([`template`]) of one of the families ([`families`]). Its slots
//! are filled with arguments from small pools ([`words`]): few keys, so that commands interact, and
//! the edge values at which implementations go wrong. Some commands are then mutated.

mod bitmaps;
mod families;
mod geo;
mod hashes;
mod hyperloglog;
mod lists;
mod long_strings;
pub mod newer;
mod sets;
mod sort;
mod sorted_sets;
mod streams;
mod template;
mod time;
mod waits;
mod words;

use std::time::Duration;

use super::Command;
use super::session::{CONNECTIONS, PASSWORD, Session, Step};
use crate::rng::Rng;
use template::Family;

/// Maximum steps per session, and commands per pipeline.
const MAX_STEPS: u64 = 40;
const MAX_PIPELINE: u64 = 24;

/// Maximum commands per pipeline when there is a password: Redis closes unauthenticated connections
/// with more than about a kilobyte of pending replies, and drops the replies.
const MAX_UNAUTHENTICATED: u64 = 3;

/// Time to live of keys that expire during the session, and the pause after which they are gone.
const SHORT_TTL_MS: u64 = 20;
const EXPIRY_PAUSE: Duration = Duration::from_millis(40);

/// The session of a seed.
pub fn session(seed: u64) -> Session {
    let mut generator = Generator { rng: Rng::new(seed) };
    generator.session()
}

/// One random command.
pub fn command(rng: &mut Rng) -> Command {
    let family = families::any(rng);
    template::command(rng, family)
}

/// One random command on keys.
pub fn data_command(rng: &mut Rng) -> Command {
    let family = families::data(rng);
    template::command(rng, family)
}

struct Generator {
    rng: Rng,
}

impl Generator {
    fn session(&mut self) -> Session {
        let password = self.rng.chance(8);
        let mut steps: Vec<Step> = (0..CONNECTIONS).map(|c| self.opening(c, password)).collect();
        for _ in 0..self.rng.between(4, MAX_STEPS) {
            match self.rng.below(100) {
                0..4 => steps.push(self.scan_all()),
                4 if !password => steps.extend(self.expiry()),
                5..12 if !password => steps.push(self.transaction()),
                12..18 if !password => steps.push(self.waits()),
                18..20 if !password => steps.push(self.exchange()),
                20 if !password => steps.push(Step::Pipeline {
                    connection: self.connection(),
                    commands: long_strings::commands(&mut self.rng),
                    cuts: Vec::new(),
                }),
                _ => steps.push(self.pipeline(password)),
            }
        }
        Session { password, steps }
    }

    fn connection(&mut self) -> usize {
        self.rng.below(CONNECTIONS as u64) as usize
    }

    /// The first commands on a connection: the protocol, the database, and usually the password.
    fn opening(&mut self, connection: usize, password: bool) -> Step {
        let mut commands = Vec::new();
        if password && self.rng.chance(70) {
            commands.push(words::command(&["AUTH", PASSWORD]));
        }
        if connection == 1 || (connection == 2 && self.rng.chance(50)) {
            commands.push(words::command(&["HELLO", "3"]));
        }
        if self.rng.chance(40) {
            let db = self.rng.below(3).to_string();
            commands.push(words::command(&["SELECT", &db]));
        }
        commands.push(words::command(&["PING"]));
        Step::Pipeline { connection, commands, cuts: Vec::new() }
    }

    /// A random pipeline. If replies may be switched off it has no QUIT: Redis would then leave the
    /// connection open and silent forever.
    fn pipeline(&mut self, password: bool) -> Step {
        let longest = if password { MAX_UNAUTHENTICATED } else { MAX_PIPELINE };
        let length = if self.rng.chance(40) { 1 } else { self.rng.between(2, longest) };
        let silent = !password && self.rng.chance(4);
        let mut commands: Vec<Command> =
            (0..length).flat_map(|_| prepared(self.command(password))).collect();
        if silent {
            commands.retain(|command| !command[0].eq_ignore_ascii_case(b"quit"));
            for _ in 0..self.rng.between(1, 3) {
                let at = self.rng.below(commands.len() as u64 + 1) as usize;
                commands.insert(at, template::command(&mut self.rng, Family::Reply));
            }
        }
        if password && let Some(at) = commands.iter().position(is_reset) {
            commands = vec![commands.swap_remove(at)];
        }
        let cuts = self.cuts();
        Step::Pipeline { connection: self.connection(), commands, cuts }
    }

    fn command(&mut self, password: bool) -> Command {
        if password && self.rng.chance(15) {
            return template::command(&mut self.rng, Family::Password);
        }
        command(&mut self.rng)
    }

    fn cuts(&mut self) -> Vec<u16> {
        if !self.rng.chance(20) {
            return Vec::new();
        }
        let count = self.rng.between(1, 4);
        let mut cuts: Vec<u16> = (0..count).map(|_| self.rng.below(1000) as u16).collect();
        cuts.sort_unstable();
        cuts
    }

    fn scan_all(&mut self) -> Step {
        let options = template::command(&mut self.rng, Family::ScanOptions);
        Step::ScanAll { connection: self.connection(), options }
    }

    /// A transaction of commands on keys, sometimes with watched keys, with a command that cannot
    /// be queued, or empty.
    fn transaction(&mut self) -> Step {
        let connection = self.connection();
        let mut commands = Vec::new();
        if self.rng.chance(30) {
            commands.push(vec![b"WATCH".to_vec(), words::key(&mut self.rng)]);
            if self.rng.chance(20) {
                commands.push(vec![b"APPEND".to_vec(), words::key(&mut self.rng), b"x".to_vec()]);
            }
        }
        commands.push(words::command(&["MULTI"]));
        for _ in 0..self.rng.below(8) {
            let family = families::data(&mut self.rng);
            let command = template::command(&mut self.rng, family);
            if !exceeds_redis_7_arity(&command) {
                commands.extend(prepared(command));
            }
        }
        let others: &[&[&str]] = &[
            &["DBSIZE"],
            &["SELECT", "1"],
            &["MULTI"],
            &["WATCH", "a"],
            &["UNWATCH"],
            &["FLUSHDB"],
            &["SWAPDB", "0", "2"],
        ];
        if self.rng.chance(30) {
            let other: &[&str] = self.rng.pick::<&[&str]>(others);
            let other = words::command(other);
            let at = self.rng.between(1, commands.len() as u64) as usize;
            commands.insert(at, other);
        }
        let end = if self.rng.chance(90) { "EXEC" } else { "DISCARD" };
        commands.push(words::command(&[end]));
        Step::Pipeline { connection, commands, cuts: self.cuts() }
    }

    /// Clients that block on keys, and one that changes those keys.
    fn waits(&mut self) -> Step {
        let others = CONNECTIONS as u64 - 1;
        let waiting = (0..self.rng.between(1, others))
            .map(|_| template::command(&mut self.rng, Family::Waiting))
            .collect();
        let meanwhile = (0..self.rng.between(1, 8))
            .map(|_| template::command(&mut self.rng, Family::Waking))
            .collect();
        Step::Waits { waiting, meanwhile }
    }

    /// A value that each server restores from the other's DUMP.
    fn exchange(&mut self) -> Step {
        let key = match self.rng.below(3) {
            0 => words::key(&mut self.rng),
            _ => self.rng.pick(&["l1", "h1", "z1", "s1", "stream:1", "zlex"]).as_bytes().to_vec(),
        };
        Step::Exchange { connection: self.connection(), key }
    }

    /// Sets a key with a short expiry, waits, and looks it up. The lookup also ensures that the key
    /// is no longer counted.
    fn expiry(&mut self) -> [Step; 3] {
        let connection = self.connection();
        let key = words::key(&mut self.rng);
        let ttl = SHORT_TTL_MS.to_string().into_bytes();
        let words: Vec<Vec<u8>> = match self.rng.below(4) {
            0 => vec![b"PSETEX".into(), key.clone(), ttl, words::value(&mut self.rng)],
            1 => vec![b"PEXPIRE".into(), key.clone(), ttl],
            2 => vec![b"SET".into(), key.clone(), words::value(&mut self.rng), b"PX".into(), ttl],
            _ => vec![b"SET".into(), key.clone(), b"x".into(), b"EXAT".into(), b"1".into()],
        };
        let lookup = *self.rng.pick(&["EXISTS", "GET", "TTL", "TYPE", "PERSIST", "STRLEN", "INCR"]);
        let pipeline = |commands| Step::Pipeline { connection, commands, cuts: Vec::new() };
        [
            pipeline(vec![words]),
            Step::Pause(EXPIRY_PAUSE),
            pipeline(vec![vec![lookup.into(), key.clone()], vec![b"EXISTS".into(), key]]),
        ]
    }
}

/// The command, preceded by any setup that it needs. Redis's SORT does not clear C's `errno`, so it
/// mistakes an out-of-range number in an earlier command for its own. SCAN clears it.
fn prepared(command: Command) -> impl Iterator<Item = Command> {
    let is_sort =
        [&b"sort"[..], b"sort_ro"].iter().any(|name| command[0].eq_ignore_ascii_case(name));
    is_sort.then(|| words::command(&["SCAN", "0", "COUNT", "1"])).into_iter().chain([command])
}

/// Whether the command has more arguments than Redis 7.0 accepts. Redis 7.0 then aborts the
/// transaction, and newer servers do not.
fn exceeds_redis_7_arity(command: &Command) -> bool {
    let is = |name: &[u8]| command[0].eq_ignore_ascii_case(name);
    (is(b"zrank") || is(b"zrevrank") || is(b"move")) && command.len() > 3
}

/// Whether this is a RESET. It deauthenticates the connection, so with a password it is sent alone,
/// for the reason given at `MAX_UNAUTHENTICATED`.
fn is_reset(command: &Command) -> bool {
    command[0].eq_ignore_ascii_case(b"reset")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_seed_gives_a_session() {
        assert!((0..300).all(|seed| session(seed).commands() >= CONNECTIONS));
    }

    #[test]
    fn a_seed_gives_the_same_session_every_time() {
        assert_eq!(session(5).to_string(), session(5).to_string());
        assert_ne!(session(5).to_string(), session(6).to_string());
    }

    #[test]
    fn no_command_is_empty_and_none_can_stop_the_server() {
        let mut rng = Rng::new(3);
        for _ in 0..20_000 {
            let command = command(&mut rng);
            assert!(!command.is_empty());
            if command[0].eq_ignore_ascii_case(b"shutdown") {
                let argument = command.get(1).expect("an argument").to_ascii_lowercase();
                assert!([&b"abort"[..], b"later"].contains(&argument.as_slice()));
            }
        }
    }
}
