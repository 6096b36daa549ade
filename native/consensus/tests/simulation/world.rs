//! Nodes, their network, their clients and what befalls them, in one order of events that follows from a seed.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use fastrand::Rng;
use ferric_consensus::{Ballot, Change, Disk};

use crate::broken::Broken;
use crate::checks::{Checks, Wrong};
use crate::frames::Write;
use crate::machine::{Around, Begun, Machine, TICK};
use crate::network::Network;

/// Milliseconds in which anything may happen.
const TROUBLE: u64 = 12_000;
/// Milliseconds in which nodes that reach each other must have come to an agreement.
const PEACE: u64 = 8_000;

enum Event {
    Tick,
    Arrival(Vec<u8>),
    Work,
    Voted(Ballot),
    Copied(usize),
}

/// An event for a node, if it still lives the life in which that began.
struct Due {
    node: usize,
    life: u32,
    event: Event,
}

/// What surrounds a node.
struct Place<N> {
    node: N,
    /// Counts its starts; `up` is false between a crash and the next one.
    life: u32,
    up: bool,
    /// The first life after it lost its store. Connections do not deliver what was sent earlier.
    emptied: u32,
    /// It does nothing until then, as if its machine stood still.
    frozen: u64,
    /// A copy of the store is on its way to it until then.
    copied: u64,
    /// Its clock: what it showed at the start of the world, and its speed in thousandths.
    clock: (u64, u64),
}

pub struct World<N> {
    now: u64,
    rng: Rng,
    places: Vec<Place<N>>,
    network: Network,
    checks: Checks,
    /// By time, then in the order in which they were planned.
    queue: BinaryHeap<Reverse<(u64, usize)>>,
    due: Vec<Option<Due>>,
    writes: u64,
    copies: u32,
    /// A disk has lost frames that were answered for.
    damaged: bool,
    habits: Habits,
    broken: Option<Broken>,
}

/// What is usual in a world.
struct Habits {
    /// How many of the clients' commands are writes.
    writing: f64,
    keys: u64,
    /// The greater, the less befalls the nodes.
    calm: u32,
    /// How many leaders are cut off as soon as they lead.
    jinxed: f64,
    /// The most writes that a frame has.
    longest: u64,
    /// How many of the disks' writes take long.
    slow: f64,
    /// Reads are answered by the lease.
    lease: bool,
    /// Members come and go.
    changing: bool,
}

impl Habits {
    fn new(rng: &mut Rng, broken: Option<Broken>) -> Habits {
        let habits = Habits {
            writing: rng.f64(),
            keys: rng.u64(1..30),
            calm: [150, 400, 1000][rng.usize(..3)],
            jinxed: [0.0, 0.5, 0.9][rng.usize(..3)],
            longest: if rng.bool() { 4 } else { 20 },
            slow: if rng.bool() { 0.05 } else { 0.5 },
            lease: rng.bool(),
            changing: rng.bool(),
        };
        // What shows a mistake is more common where it is looked for.
        match broken {
            Some(Broken::LeaseByReceipt | Broken::HastyClocks) => Habits {
                lease: true,
                changing: false,
                jinxed: 0.0,
                writing: 0.5,
                calm: 1000,
                keys: 20,
                ..habits
            },
            Some(Broken::OldFramesAreTaken) => {
                Habits { longest: 4, slow: 0.5, calm: 150, ..habits }
            }
            _ => habits,
        }
    }
}

/// What a run has seen.
#[derive(Debug, Default, PartialEq)]
pub struct Summary {
    pub frames: u64,
    pub acknowledged: usize,
    pub reads: u64,
    pub restarts: u32,
    pub copies: u32,
}

impl Summary {
    pub fn add(&mut self, run: &Summary) {
        self.frames += run.frames;
        self.acknowledged += run.acknowledged;
        self.reads += run.reads;
        self.restarts += run.restarts;
        self.copies += run.copies;
    }
}

impl<N: Machine> World<N> {
    /// Plays the world that follows from `seed`.
    pub fn run(seed: u64, broken: Option<Broken>) -> Result<Summary, Wrong> {
        let mut rng = Rng::with_seed(seed);
        let nodes = if rng.bool() { 3 } else { 5 };
        let mut habits = Habits::new(&mut rng, broken);
        habits.changing &= N::CHANGES_MEMBERS;
        let voters: Vec<u64> = (1..=if habits.changing { 3 } else { nodes }).collect();
        let places = (1..=nodes).map(|id| Place {
            node: N::new(id, &voters, broken, &mut rng),
            life: 0,
            up: true,
            emptied: 0,
            frozen: 0,
            copied: 0,
            clock: (rng.u64(1..1_000_000), rng.u64(960..=1040)),
        });
        let places = places.collect();
        let mut world = World {
            now: 0,
            places,
            network: Network::new(&mut rng, broken == Some(Broken::LeaseByReceipt)),
            checks: Checks::default(),
            queue: BinaryHeap::new(),
            due: Vec::new(),
            writes: 0,
            copies: 0,
            // Of two members none may lose anything.
            damaged: habits.changing,
            habits,
            broken,
            rng,
        };
        world.play().map_err(|wrong| format!("{wrong} (at {} ms)", world.now))?;
        Ok(Summary {
            frames: world.checks.agreed(),
            acknowledged: world.checks.acknowledged(),
            reads: world.checks.reads,
            copies: world.copies,
            restarts: world.places.iter().map(|place| place.life).sum(),
        })
    }

    fn play(&mut self) -> Result<(), Wrong> {
        for node in 0..self.places.len() {
            self.begin_ticks(node);
        }
        while self.now < TROUBLE {
            let until = self.now + self.rng.u64(1..60);
            self.pass(until)?;
            self.befall()?;
            self.clients()?;
        }
        self.network = Network::default();
        for place in &mut self.places {
            place.frozen = 0;
            place.node.report_disk(Disk::Healthy);
        }
        while self.now < TROUBLE + PEACE {
            // Some lose power only now, within what they do.
            for node in 0..self.places.len() {
                if !self.places[node].up {
                    self.start(node)?;
                }
            }
            self.pass(self.now + 50)?;
            self.clients()?;
            // In the end all are members.
            let all = (1..=self.places.len() as u64).collect();
            self.change(Change::Begin {
                voters: all,
                learners: vec![],
                removed: vec![],
                context: vec![],
            })?;
        }
        self.pass(self.now + 1000)?;
        self.finish()
    }

    fn finish(&mut self) -> Result<(), Wrong> {
        for place in &mut self.places {
            let found = place.node.verify(&mut self.rng, &mut self.checks)?;
            self.checks.finish(place.node.id(), &found)?;
        }
        Ok(())
    }

    fn plan(&mut self, node: usize, after: u64, event: Event) {
        self.queue.push(Reverse((self.now + after, self.due.len())));
        self.due.push(Some(Due { node, life: self.places[node].life, event }));
    }

    fn begin_ticks(&mut self, node: usize) {
        let first = self.rng.u64(1..TICK);
        self.plan(node, first, Event::Tick);
    }

    /// Lets all happen that is due before `until`.
    fn pass(&mut self, until: u64) -> Result<(), Wrong> {
        while let Some(Reverse((time, number))) = self.queue.peek().copied()
            && time < until
        {
            self.queue.pop();
            self.now = time;
            let due = self.due[number].take().expect("each event happens once");
            let place = &self.places[due.node];
            let arrives = matches!(due.event, Event::Arrival(_));
            if !place.up || place.life != due.life && !arrives || due.life < place.emptied {
                continue;
            }
            if place.frozen > time {
                let late = place.frozen - time;
                self.plan(due.node, late, due.event);
                continue;
            }
            if place.frozen > 0 {
                // Its clients come before it hears what has happened meanwhile.
                self.places[due.node].frozen = 0;
                (0..5).try_for_each(|_| self.client(due.node))?;
            }
            self.happen(due.node, due.event)?;
        }
        self.now = until;
        Ok(())
    }

    fn happen(&mut self, node: usize, event: Event) -> Result<(), Wrong> {
        if matches!(event, Event::Tick) {
            let speed = self.places[node].clock.1;
            self.plan(node, TICK * 1000 / speed + 1, Event::Tick);
        }
        if let Event::Copied(to) = event {
            let copy = self.places[node].node.copy(&mut self.checks);
            self.places[to].node.replace(copy);
            self.copies += 1;
            return self.start(to);
        }
        self.with(node, |node, now, around| match event {
            Event::Tick => node.tick(now, around),
            Event::Arrival(packets) => node.receive(&packets, now, around),
            Event::Work => node.work(around),
            Event::Voted(ballot) => node.voted(ballot, around),
            Event::Copied(_) => Ok(()),
        })
    }

    /// Has a node do something, and plans what comes of it.
    fn with(
        &mut self,
        at: usize,
        act: impl FnOnce(&mut N, u64, &mut Around<'_>) -> Result<(), Wrong>,
    ) -> Result<(), Wrong> {
        let mut begun = Vec::new();
        let place = &mut self.places[at];
        let now = place.clock.0 + self.now * place.clock.1 / 1000;
        let led = place.node.opening();
        let mut around = Around { checks: &mut self.checks, begun: &mut begun };
        act(&mut place.node, now, &mut around)?;
        let from = place.node.id();
        place.up = !place.node.is_off();
        let leads = place.node.opening().is_some_and(|opening| led != Some(opening));
        if leads && self.now < TROUBLE && self.rng.f64() < self.habits.jinxed {
            self.network.isolate(self.places.len() as u64, from, &mut self.rng);
        }
        for begun in begun {
            match begun {
                Begun::Send { to, packets } => {
                    for delay in self.network.arrivals(from, to, &mut self.rng) {
                        self.plan(to as usize - 1, delay, Event::Arrival(packets.clone()));
                    }
                }
                Begun::Work => self.plan_disk(at, Event::Work),
                // Nobody waits for it, so it takes its time.
                Begun::Vote(ballot) if self.broken == Some(Broken::VotesAreForgotten) => {
                    self.plan(at, 1000, Event::Voted(ballot));
                }
                Begun::Copy(to) => {
                    let to = to as usize - 1;
                    if self.places[to].copied <= self.now {
                        let delay = self.rng.u64(10..500);
                        self.places[to].copied = self.now + delay + 1;
                        self.plan(at, delay, Event::Copied(to));
                    }
                }
                Begun::Vote(ballot) => self.plan_disk(at, Event::Voted(ballot)),
            }
        }
        Ok(())
    }

    fn plan_disk(&mut self, node: usize, event: Event) {
        let slow = self.rng.f64() < self.habits.slow;
        let delay = self.rng.u64(if slow { 20..300 } else { 1..5 });
        self.plan(node, delay, event);
    }

    /// Misfortune prefers those who lead.
    fn victim(&mut self) -> usize {
        let leads = |at: &usize| self.is_awake(*at) && self.places[*at].node.opening().is_some();
        let leader = (0..self.places.len()).find(leads);
        let any = self.rng.usize(..self.places.len());
        if self.rng.bool() { leader.unwrap_or(any) } else { any }
    }

    fn befall(&mut self) -> Result<(), Wrong> {
        let node = self.victim();
        let awake = self.is_awake(node);
        let place = &mut self.places[node];
        match self.rng.u32(..self.habits.calm) {
            0..5 => self.network.change(self.places.len() as u64, node as u64 + 1, &mut self.rng),
            5..11 => self.network.heal(),
            11..15 if awake => place.up = !place.node.lose_power(&mut self.rng),
            15 => self.places.iter_mut().for_each(|place| place.up = false),
            // Down and up again before the others notice.
            16..24 => self.start(node)?,
            24..28 => place.frozen = self.now + self.rng.u64(100..3000),
            28..32 if awake => {
                let to = self.rng.u64(1..=self.places.len() as u64);
                self.with(node, |node, _, around| node.hand_over(to, around))?;
            }
            48..60 if self.habits.changing => {
                let mut some = || {
                    let id = self.rng.u64(1..=self.places.len() as u64);
                    if self.rng.bool() { vec![id] } else { vec![] }
                };
                let change = Change::Begin {
                    voters: some(),
                    learners: some(),
                    removed: some(),
                    context: vec![],
                };
                self.change(change)?;
            }
            32..44 if awake => place.node.merge(&mut self.rng),
            44..48 if awake => {
                // Once: what a second node has lost may be what the first one lacks.
                let damage = !std::mem::replace(&mut self.damaged, true);
                place.node.stop(damage, &mut self.rng, &mut self.checks)?;
                place.up = false;
            }
            60..64
                if !self.damaged && matches!(self.broken, None | Some(Broken::LostStoreVotes)) =>
            {
                self.damaged = true;
                place.node.lose_store();
                (place.up, place.emptied) = (false, place.life + 1);
            }
            64..68 if awake && self.broken.is_none() => {
                let states = [Disk::Healthy, Disk::Full, Disk::Failed];
                place.node.report_disk(states[self.rng.usize(..states.len())]);
            }
            _ => {}
        }
        // Those that are down come back at some time.
        let back = self.rng.usize(..self.places.len() * 10);
        if self.places.get(back).is_some_and(|place| !place.up) {
            self.start(back)?;
        }
        Ok(())
    }

    /// Whoever leads finishes a change, or else begins this one.
    fn change(&mut self, change: Change) -> Result<(), Wrong> {
        for at in 0..self.places.len() {
            if self.habits.changing && self.is_awake(at) && self.places[at].node.serves() {
                self.with(at, |node, _, around| {
                    node.change(&Change::Finish, around)?;
                    node.change(&change, around)
                })?;
            }
        }
        Ok(())
    }

    fn start(&mut self, node: usize) -> Result<(), Wrong> {
        let place = &mut self.places[node];
        place.life += 1;
        place.up = true;
        place.frozen = 0;
        // The machine was started, too: its clock begins anew.
        place.clock.0 = self.rng.u64(1..1_000_000);
        place.node.restart(&mut self.rng, &mut self.checks)?;
        self.begin_ticks(node);
        Ok(())
    }

    fn is_awake(&self, at: usize) -> bool {
        self.places[at].up && self.places[at].frozen <= self.now
    }

    /// Clients ask whoever takes their commands; most often when several do.
    fn clients(&mut self) -> Result<(), Wrong> {
        let serves = |at: &usize| self.is_awake(*at) && self.places[*at].node.serves();
        let serving: Vec<usize> = (0..self.places.len()).filter(serves).collect();
        for _ in 0..if serving.len() > 1 { 10 } else { 1 } {
            serving.iter().try_for_each(|at| self.client(*at))?;
        }
        Ok(())
    }

    fn client(&mut self, at: usize) -> Result<(), Wrong> {
        if !self.places[at].node.serves() {
            return Ok(());
        }
        let key = self.rng.u64(..self.habits.keys);
        if self.rng.f64() >= self.habits.writing {
            let lease = self.habits.lease;
            return self.with(at, |node, now, around| node.read(key, now, lease, around));
        }
        let first = self.writes;
        self.writes += self.rng.u64(1..=self.habits.longest);
        let writes: Vec<Write> = (first..self.writes).map(|id| Write { id, key }).collect();
        self.with(at, |node, _, around| node.write(&writes, around))
    }
}
