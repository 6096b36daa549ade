//! A forwarded write runs at most once and in its client's order, and histories are linearizable,
//! under any fault of links and leaders.
//!
//! Clients append unique elements to one list and read its length, so the final list is the order
//! of all writes. `FERRIC_TEST_SEED` is the first seed, and `FERRIC_TEST_ROUNDS` multiplies their
//! number.

use std::collections::VecDeque;

use fastrand::Rng;
use ferric_runtime::random::HashMap;
use ferric_test_support::seeds;

use super::client::Client;
use super::world::{Faults, NODES, World, is_refusal};
use crate::state::clients::Transport;

const STEPS: usize = 2500;
const CLIENTS: usize = 6;
const LONG_READ: &str = "EVAL_RO return(string.rep('x',40000)) 0";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Append,
    Length,
    /// Blocks until it can move a job from one list to another.
    Work,
    AddJob,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    Unknown,
    Refused,
    /// The reply, and how many operations had begun by then.
    Done(usize, usize),
}

#[derive(Debug)]
struct Operation {
    kind: Kind,
    connection: usize,
    /// The highest length returned to any client before this operation began.
    floor: usize,
    outcome: Outcome,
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
    random: Rng,
    history: Vec<Operation>,
    floor: usize,
    connections: usize,
    faults: Faults,
}

impl Run {
    fn new(seed: u64, faults: Faults) -> Run {
        let (world, random) = (World::new(), Rng::with_seed(seed));
        let (callers, history) = (Vec::new(), Vec::new());
        let mut run = Run { callers, world, random, history, floor: 0, connections: 0, faults };
        run.callers = (0..CLIENTS).map(|number| run.connect(number)).collect();
        run
    }

    fn connect(&mut self, number: usize) -> Caller {
        let transport = if number % 3 == 2 { Transport::Embedded } else { Transport::Tcp };
        let client = Client::new(&self.world, self.random.usize(..NODES), transport);
        self.connections += 1;
        Caller {
            client,
            connection: self.connections,
            due: VecDeque::new(),
            may_be_in_doubt: false,
        }
    }

    /// Client 0 only reads, and client 1 is a worker.
    fn begin(&mut self, number: usize) {
        let id = self.history.len();
        let (kind, commands) = match (number, self.random.u8(..8)) {
            (1, _) => (Kind::Work, "BLMOVE jobs done LEFT RIGHT 0".to_owned()),
            (0, _) | (_, 0..2) => (Kind::Length, "LLEN log".to_owned()),
            (_, 2) => (Kind::AddJob, format!("RPUSH jobs {id}")),
            (_, 3) => (Kind::Append, format!("MULTI; RPUSH log {id}; EXEC")),
            (_, 4) => {
                (Kind::Append, format!("EVAL return(redis.call('RPUSH','log',ARGV[1])) 0 {id}"))
            }
            // The write has to wait until the long reply has arrived.
            (_, 5) if id.is_multiple_of(8) => {
                (Kind::Append, format!("{LONG_READ}; RPUSH log {id}"))
            }
            _ => (Kind::Append, format!("RPUSH log {id}")),
        };
        let Caller { client, connection, due, .. } = &mut self.callers[number];
        client.send(&commands);
        due.extend(commands.matches(';').map(|_| None).chain([Some(id)]));
        let (connection, floor) = (*connection, self.floor);
        self.history.push(Operation { kind, connection, floor, outcome: Outcome::Unknown });
    }

    fn step_client(&mut self, number: usize) {
        let Caller { client, due, may_be_in_doubt, .. } = &mut self.callers[number];
        // A leader has no receipts for the commands that its own clients run directly.
        *may_be_in_doubt &= !due.is_empty();
        *may_be_in_doubt |= self.faults == Faults::Any || self.world.leader == Some(client.node);
        client.step(&self.world);
        while let Some(reply) = client.take() {
            let Some(id) = due.pop_front().expect("a reply only to a command") else { continue };
            let begun = self.history.len();
            let operation = &mut self.history[id];
            operation.outcome = match reply.trim_matches(['[', ']']).parse() {
                Ok(value) => Outcome::Done(value, begun),
                Err(_) if is_refusal(&reply) => Outcome::Refused,
                Err(_) if reply.starts_with("ERR another node leads") && *may_be_in_doubt => {
                    Outcome::Unknown
                }
                Err(_) => panic!("operation {id} got {reply}"),
            };
            if let (Kind::Append | Kind::Length, Outcome::Done(length, _)) =
                (operation.kind, operation.outcome)
            {
                self.floor = self.floor.max(length);
            }
        }
        if client.is_closed {
            assert!(*may_be_in_doubt, "a client of a surviving node was disconnected");
            assert_ne!(number, 0, "a client that only reads was disconnected");
            self.callers[number] = self.connect(number);
        }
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
                pipe.deliver(side, if random.bool() { random.usize(1..60) } else { 999 }, now_ms)
            }
            250..500 => pipe.poll(side, now_ms),
            500..750 => self.step_client(number),
            750..850 if self.callers[number].due.len() < 5 => self.begin(number),
            850..880 => world.commit(),
            880..910 => world.review(),
            910..940 => world.exchange(),
            940..960 => world.connect(),
            960..975 if world.leader.is_none() => world.elect(random.usize(..NODES)),
            975..978 => world.depose(!has_faults || random.u8(..4) == 0),
            978..984 => world.set_lease(!has_faults || random.u8(..3) > 0),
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

    /// Ends all faults, and waits for every reply.
    fn finish(&mut self) {
        self.world.pipes.iter_mut().for_each(|pipe| pipe.is_stalled = false);
        self.world.set_only_voter(None);
        if self.world.leader.is_none() {
            self.world.elect(0);
        }
        self.world.set_lease(true);
        for _ in 0..300 {
            if self.callers.iter().all(|caller| caller.due.is_empty()) {
                return;
            }
            if self.callers[3].due.is_empty() && !self.callers[1].due.is_empty() {
                self.begin(3);
            }
            self.world.connect();
            self.world.pass(100);
            (0..CLIENTS).for_each(|number| self.step_client(number));
        }
        let due: Vec<_> = self.callers.iter().map(|caller| &caller.due).collect();
        panic!("clients still wait for {due:?}");
    }

    fn list(&mut self, name: &str) -> Vec<usize> {
        let mut client = Client::socket(&self.world, self.world.leader.expect("elected"));
        let reply = client.run(&mut self.world, &format!("LRANGE {name} 0 -1"));
        let elements = reply.trim_matches(['[', ']']).split_whitespace();
        elements.map(|id| id.parse().expect("an operation's number")).collect()
    }

    fn check(&mut self) {
        let (log, done, jobs) = (self.list("log"), self.list("done"), self.list("jobs"));
        for list in [log.clone(), [&done[..], &jobs].concat()] {
            let mut latest = HashMap::<_, _>::default();
            for id in list {
                let operation = &self.history[id];
                assert_ne!(operation.outcome, Outcome::Refused, "{id} was refused, but has run");
                let before = latest.insert(operation.connection, id);
                assert!(before.is_none_or(|before| before < id), "{id} ran after {before:?}");
            }
        }
        let mut seen = HashMap::<_, _>::default();
        for (id, operation) in self.history.iter().enumerate() {
            let Outcome::Done(value, begun) = operation.outcome else { continue };
            match operation.kind {
                Kind::Work => assert!(done.contains(&value), "{id} has got a job from nowhere"),
                Kind::AddJob => assert!(done.contains(&id) || jobs.contains(&id), "{id} is lost"),
                Kind::Append | Kind::Length => {
                    let is_write = operation.kind == Kind::Append;
                    let floor = seen.insert(operation.connection, value).unwrap_or(0);
                    let floor = floor.max(operation.floor) + usize::from(is_write);
                    assert!(value >= floor, "{id} went back in time: {value} after {floor}");
                    assert!(value <= log.len(), "{id} saw a write that is lost");
                    assert!(log[..value].iter().all(|other| *other < begun), "{id} saw the future");
                    assert!(!is_write || log[value - 1] == id, "{id} is not where it was put");
                }
            }
        }
        let works = self.history.iter().filter(|it| it.kind == Kind::Work);
        let possible = works.filter(|it| it.outcome != Outcome::Refused).count();
        assert!(done.len() <= possible, "a blocking command has run twice");
    }

    fn count(&self, wanted: impl Fn(Outcome) -> bool) -> usize {
        self.history.iter().filter(|operation| wanted(operation.outcome)).count()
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
        run.check();
        let succeeded = run.count(|outcome| matches!(outcome, Outcome::Done(..)));
        assert!(has_faults || run.connections == CLIENTS, "a connection was closed");
        (done + succeeded, failed + run.history.len() - succeeded)
    });
    assert!(was_spread, "no link has used several lanes");
    counts
}

#[test]
#[ignore = "slow"]
fn a_write_runs_at_most_once_and_in_order_through_any_fault() {
    let (done, failed) = simulate(Faults::Any, 12);
    // Otherwise the test would be vacuous.
    assert!(done > failed && failed > 0, "{done} operations have succeeded, {failed} have not");
}

#[test]
#[ignore = "slow"]
fn planned_transfers_fail_no_command() {
    let (done, failed) = simulate(Faults::None, 4);
    assert!(done > 0 && failed == 0, "{done} operations have succeeded, {failed} have not");
}

#[test]
#[ignore = "slow"]
fn clients_of_surviving_nodes_get_every_reply_through_any_fault() {
    let (done, failed) = simulate(Faults::Brief, 12);
    assert!(done > failed, "{done} operations have succeeded, {failed} have not");
}
