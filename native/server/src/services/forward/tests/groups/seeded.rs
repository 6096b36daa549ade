//! While two splits and three moves run, a write runs at most once and in its client's order on its key, and reads
//! never go back, under any fault of links and of the first group's leader.
//!
//! Clients append unique elements to lists in different slots, in pipelines that span the groups.

use std::collections::VecDeque;

use fastrand::Rng;
use ferric_test_support::seeds;

use super::moves::Moving;
use super::{Splitting, UPPER};
use crate::services::forward::tests::client::Client;
use crate::services::forward::tests::world::{Faults, NODES, World, is_refusal};
use crate::state::clients::Transport;

const STEPS: usize = 6000;
/// The source of each move of the slot of `d`, the last one first.
const SOURCES: [u16; 3] = [8192, 0, 8192];
const CLIENTS: usize = 5;
/// `b` stays in the first group, `d` ends in the second, and `a` in the third.
const KEYS: [&str; 3] = ["a", "b", "d"];

struct Operation {
    key: usize,
    is_write: bool,
    connection: usize,
    /// The highest length returned to any client before this operation began.
    floor: usize,
    /// The length in its reply, or the error.
    outcome: Option<Result<usize, String>>,
}

struct Caller {
    client: Client,
    connection: usize,
    /// For each reply that is due, the operation that it ends, if any.
    due: VecDeque<Option<usize>>,
    may_be_in_doubt: bool,
}

struct Run {
    callers: Vec<Caller>,
    world: World,
    splitting: Splitting,
    sources: Vec<u16>,
    moving: Option<Moving>,
    random: Rng,
    history: Vec<Operation>,
    floors: [usize; KEYS.len()],
    connections: usize,
    faults: Faults,
}

impl Run {
    fn new(seed: u64, faults: Faults) -> Run {
        let (world, random) = (World::new(), Rng::with_seed(seed));
        let (splitting, callers, history) = (Splitting::new(&world, 0, UPPER), vec![], vec![]);
        let (sources, moving, floors) = (SOURCES.into(), None, [0; 3]);
        let mut run = Run {
            callers,
            world,
            splitting,
            sources,
            moving,
            random,
            history,
            floors,
            connections: 0,
            faults,
        };
        run.callers = (0..CLIENTS).map(|number| run.connect(number)).collect();
        run
    }

    fn connect(&mut self, number: usize) -> Caller {
        let transport = if number == 0 { Transport::Embedded } else { Transport::Tcp };
        let node = self.random.usize(..self.world.servers.len());
        self.connections += 1;
        let client = Client::new(&self.world, node, transport);
        Caller {
            client,
            connection: self.connections,
            due: VecDeque::new(),
            may_be_in_doubt: false,
        }
    }

    fn begin(&mut self, number: usize) {
        let (id, key) = (self.history.len(), self.random.usize(..KEYS.len()));
        let (name, choice) = (KEYS[key], self.random.u8(..8));
        let commands = match choice {
            0..2 => format!("LLEN {name}"),
            2 => format!("MULTI; RPUSH {name} {id}; EXEC"),
            3 => format!("EVAL return(redis.call('RPUSH',KEYS[1],ARGV[1])) 1 {name} {id}"),
            4 => format!("EXISTS x y z; RPUSH {name} {id}"),
            _ => format!("RPUSH {name} {id}"),
        };
        let Caller { client, connection, due, .. } = &mut self.callers[number];
        client.send(&commands);
        due.extend(commands.matches(';').map(|_| None).chain([Some(id)]));
        let (connection, floor) = (*connection, self.floors[key]);
        self.history.push(Operation {
            key,
            is_write: choice >= 2,
            connection,
            floor,
            outcome: None,
        });
    }

    fn step_client(&mut self, number: usize) {
        let Caller { client, due, may_be_in_doubt, .. } = &mut self.callers[number];
        // A leader has no receipts for the commands that its own clients run directly.
        *may_be_in_doubt &= !due.is_empty();
        *may_be_in_doubt |= self.faults == Faults::Any || self.world.leader == Some(client.node);
        client.step(&self.world);
        while let Some(reply) = client.take() {
            let Some(id) = due.pop_front().expect("a reply only to a command") else { continue };
            let operation = &mut self.history[id];
            operation.outcome = match reply.trim_matches(['[', ']']).parse() {
                Ok(length) => Some(Ok(length)),
                Err(_) if is_refusal(&reply) => Some(Err(reply)),
                Err(_) if reply.starts_with("ERR another node leads") && *may_be_in_doubt => None,
                Err(_) => panic!("operation {id} got {reply}"),
            };
            if let Some(Ok(length)) = operation.outcome {
                self.floors[operation.key] = length.max(self.floors[operation.key]);
            }
        }
        if client.is_closed {
            assert!(*may_be_in_doubt, "a client of a surviving node was disconnected");
            self.callers[number] = self.connect(number);
        }
    }

    /// Returns false once all moves have ended.
    fn step_move(&mut self) -> bool {
        match (&mut self.moving, self.sources.last()) {
            (Some(moving), _) => {
                if !moving.step(&self.world) {
                    self.moving = None;
                }
            }
            (None, Some(source)) => {
                self.moving = Moving::begin(&self.world, *source, "11000-11999");
                self.sources.truncate(self.sources.len() - usize::from(self.moving.is_some()));
            }
            (None, None) => return false,
        }
        true
    }

    /// Returns false once both splits have ended.
    fn step_split(&mut self) -> bool {
        if self.splitting.steps == Splitting::STEPS && self.splitting.parent == 0 {
            self.splitting = Splitting::new(&self.world, NODES, "12000-16383");
        }
        let continues = self.splitting.steps < Splitting::STEPS;
        if continues {
            self.splitting.step(&mut self.world);
        }
        continues
    }

    fn step(&mut self) {
        let has_faults = self.faults != Faults::None;
        let (number, side) = (self.random.usize(..CLIENTS), self.random.usize(..2));
        let (world, random) = (&mut self.world, &mut self.random);
        world.now_ms += 1;
        let pipe = random.usize(..world.pipes.len());
        let (now_ms, pipe) = (world.now_ms, &mut world.pipes[pipe]);
        match random.u16(..1000) {
            0..250 => {
                pipe.deliver(side, if random.bool() { random.usize(1..60) } else { 9999 }, now_ms)
            }
            250..500 => pipe.poll(side, now_ms),
            500..720 => self.step_client(number),
            720..850 if self.callers[number].due.len() < 6 => self.begin(number),
            850..865 if self.splitting.parent > 0 && self.splitting.steps == Splitting::STEPS => {
                self.step_move();
                // Its reviews go by the real clock, by which a missing leader has long timed out.
                self.world.review();
            }
            850..880 => world.commit(),
            880..910 => world.review(),
            910..940 => world.exchange(),
            940..958 => world.connect(),
            958..973 if world.leader.is_none() => world.elect(random.usize(..NODES)),
            973..978 => {
                self.step_split();
                self.world.review();
            }
            978..980 => world.depose(!has_faults || random.u8(..4) == 0),
            980..984 if self.callers[number].due.is_empty() => {
                self.callers[number] = self.connect(number)
            }
            _ if !has_faults => {}
            984..994 => {
                // The bytes that this end has sent may or may not arrive.
                pipe.ends[side].0 = None;
                let queue = &mut pipe.ends[1 - side].1;
                queue.truncate(random.usize(..=2 * queue.len()));
            }
            994..998 => pipe.is_stalled ^= true,
            998 if self.faults == Faults::Any => world.now_ms += random.u64(..3000),
            _ => {}
        }
        if self.world.pipes.iter().all(|pipe| pipe.ends[0].0.is_none()) {
            self.world.connect();
        }
    }

    /// Ends all faults, splits and moves, and waits for every reply.
    fn finish(&mut self) {
        self.world.pipes.iter_mut().for_each(|pipe| pipe.is_stalled = false);
        self.world.set_only_voter(None);
        if self.world.leader.is_none() {
            self.world.elect(0);
        }
        while self.step_split() {}
        self.world.pass(300);
        while self.step_move() {}
        for round in 0..300 {
            if round > 5 && self.callers.iter().all(|caller| caller.due.is_empty()) {
                return;
            }
            self.world.pass(100);
            (0..CLIENTS).for_each(|number| self.step_client(number));
        }
        let due: Vec<_> = self.callers.iter().map(|caller| &caller.due).collect();
        panic!("clients still wait for {due:?}");
    }

    fn check(&mut self, key: usize) {
        let mut client = Client::socket(&self.world, 0);
        let reply = client.run(&mut self.world, &format!("LRANGE {} 0 -1", KEYS[key]));
        let elements = reply.trim_matches(['[', ']']).split_whitespace();
        let list: Vec<usize> = elements.map(|id| id.parse().expect(&reply)).collect();
        let mut latest = vec![None; self.connections + 1];
        for &id in &list {
            let operation = &self.history[id];
            assert!(!matches!(operation.outcome, Some(Err(_))), "{id} was refused, but has run");
            let before = latest[operation.connection].replace(id);
            assert!(before.is_none_or(|before| before < id), "{id} ran after {before:?}");
        }
        for (id, operation) in self.history.iter().enumerate().filter(|(_, it)| it.key == key) {
            let Some(Ok(length)) = operation.outcome else { continue };
            let floor = operation.floor + usize::from(operation.is_write);
            assert!(length >= floor, "{id} went back in time: {length} after {floor}");
            assert!(length <= list.len(), "{id} saw a write that is lost");
            assert!(!operation.is_write || list[length - 1] == id, "{id} is not where it was put");
        }
    }
}

/// Returns how many operations have succeeded, and how many have not.
fn simulate(faults: Faults, count: u64) -> (usize, usize) {
    let has_faults = faults != Faults::None;
    let mut was_spread = false;
    let counts = seeds(count).fold((0, 0), |(done, failed), seed| {
        println!("seed {seed}");
        let mut run = Run::new(seed, faults);
        if faults == Faults::Brief {
            run.world.wait_for_ever();
        }
        for step in 0..STEPS {
            // With the other seeds, each link stays one connection.
            if seed % 4 != 0 {
                run.world.shuffle(&mut run.callers[step % CLIENTS].client, &mut run.random);
            }
            if faults == Faults::Brief {
                run.world.vary_limits(&mut run.random);
            }
            run.step();
            was_spread |= run.world.is_spread();
        }
        run.finish();
        (0..KEYS.len()).for_each(|key| run.check(key));
        let refusals = run.history.iter().filter_map(|it| it.outcome.as_ref()?.as_ref().err());
        refusals.filter(|_| !has_faults).for_each(|refusal| println!("{refusal}"));
        let succeeded = run.history.iter().filter(|it| matches!(it.outcome, Some(Ok(_)))).count();
        (done + succeeded, failed + run.history.len() - succeeded)
    });
    assert!(was_spread, "no link has used several lanes");
    counts
}

#[test]
#[ignore = "slow"]
fn a_write_runs_at_most_once_and_in_order_through_splits_moves_and_faults() {
    let (done, failed) = simulate(Faults::Any, 8);
    // Otherwise the test would be vacuous.
    assert!(done > failed && failed > 0, "{done} operations have succeeded, {failed} have not");
}

#[test]
#[ignore = "slow"]
fn splits_moves_and_planned_transfers_fail_no_command() {
    let (done, failed) = simulate(Faults::None, 4);
    assert!(done > 0 && failed == 0, "{done} operations have succeeded, {failed} have not");
}

#[test]
#[ignore = "slow"]
fn clients_of_surviving_nodes_get_every_reply_through_splits_moves_and_faults() {
    let (done, failed) = simulate(Faults::Brief, 8);
    assert!(done > failed, "{done} operations have succeeded, {failed} have not");
}
