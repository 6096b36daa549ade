//! Injects faults into the nodes and heals them.

use std::fmt;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use super::Failure;
use super::disks::Syncs;
use super::network::{NODES, links};
use super::node::State;
use super::nodes::Nodes;
use crate::rng::Rng;

/// A kind of fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// A node is killed, and started again.
    Kill,
    /// Two nodes at once.
    KillTwo,
    /// All nodes at once.
    KillAll,
    /// A node is suspended with SIGSTOP, and resumed.
    Freeze,
    /// A node is stopped with SIGTERM, and started again.
    Stop,
    /// Traffic from one node to another is dropped, in that direction only.
    OneWay,
    /// Two nodes cannot reach each other; the third reaches both.
    Link,
    /// A node is partitioned from the other two. Clients reach all of them.
    Alone,
    /// One node's disk is full.
    FullDisk,
    /// A node's syncs fail, until it is restarted.
    FailedDisk,
    /// A node's syncs do not return.
    HungDisk,
}

impl Kind {
    /// All kinds, with their names.
    pub const ALL: [(&str, Kind); 11] = [
        ("kill", Kind::Kill),
        ("kill-two", Kind::KillTwo),
        ("kill-all", Kind::KillAll),
        ("freeze", Kind::Freeze),
        ("stop", Kind::Stop),
        ("one-way", Kind::OneWay),
        ("link", Kind::Link),
        ("alone", Kind::Alone),
        ("full-disk", Kind::FullDisk),
        ("failed-disk", Kind::FailedDisk),
        ("hung-disk", Kind::HungDisk),
    ];

    /// Whether it intercepts a node's syncs. Such a node may exit or be unable to stop, so these
    /// faults cannot be mixed with others at random.
    pub fn needs_faulty_disk(self) -> bool {
        matches!(self, Kind::FailedDisk | Kind::HungDisk)
    }

    /// Whether the fault needs a private network or disk.
    pub fn needs_namespaces(self) -> bool {
        matches!(self, Kind::OneWay | Kind::Link | Kind::Alone | Kind::FullDisk)
    }

    /// Range of the fault's duration, in milliseconds.
    fn duration(self) -> (u64, u64) {
        match self {
            Kind::Kill | Kind::KillTwo | Kind::KillAll => (0, 4000),
            Kind::Stop => (0, 1000),
            Kind::Freeze => (1000, 10_000),
            Kind::OneWay | Kind::Link | Kind::Alone => (500, 10_000),
            Kind::FullDisk | Kind::FailedDisk | Kind::HungDisk => (1000, 6000),
        }
    }
}

/// A fault that is due while another is active starts with a probability of one in this many.
const OVERLAP_ONE_IN: u64 = 3;
/// Time without a new fault, in milliseconds.
const PAUSE_MS: (u64, u64) = (500, 6000);
/// Minimum number of successful requests between two faults, however slow the machine is.
const MIN_REQUESTS_BETWEEN: u64 = 500;
/// Percentage of faults aimed at the leader.
const LEADER_PERCENT: u64 = 50;

/// Maximum offset of a node's clock from the true time.
pub(super) const CLOCK_ERROR: Duration = Duration::from_secs(5);

/// An active fault, with the data needed to undo it.
pub(super) enum Effect {
    Down(Vec<usize>),
    Stopping(usize),
    Frozen(usize),
    Cut(Vec<(usize, usize)>),
    Full(PathBuf),
    Failed(usize),
    Hung(usize),
}

impl fmt::Display for Effect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names = |nodes: &[usize]| {
            nodes.iter().map(|node| (node + 1).to_string()).collect::<Vec<_>>().join(", ")
        };
        match self {
            Effect::Down(nodes) => write!(f, "killed {}", names(nodes)),
            Effect::Stopping(node) => write!(f, "told {} to stop", node + 1),
            Effect::Frozen(node) => write!(f, "froze {}", node + 1),
            Effect::Cut(links) => {
                let way = |(from, to): &(usize, usize)| format!("{}→{}", from + 1, to + 1);
                write!(f, "cut {}", links.iter().map(way).collect::<Vec<_>>().join(" "))
            }
            Effect::Full(_) => write!(f, "filled the disk of {NODES}"),
            Effect::Failed(node) => write!(f, "failed the disk of {}", node + 1),
            Effect::Hung(node) => write!(f, "hung the disk of {}", node + 1),
        }
    }
}

/// Schedules random faults.
pub(super) struct Faults {
    kinds: Vec<Kind>,
    rng: Rng,
    began: Instant,
    next: Instant,
    active: Vec<(Effect, Instant)>,
    /// The number of successful requests when a fault was last active.
    answered: u64,
    /// Number of faults injected so far.
    pub(super) count: u64,
}

impl Faults {
    /// `kinds` must not be empty.
    pub(super) fn new(kinds: &[Kind], rng: Rng) -> Faults {
        let (began, active) = (Instant::now(), Vec::new());
        Faults { kinds: kinds.to_vec(), rng, began, next: began, active, answered: 0, count: 0 }
    }

    /// Starts and ends the faults that are due. `answered` counts successful requests.
    pub(super) fn tick(&mut self, nodes: &mut Nodes, answered: u64) -> Result<(), Failure> {
        while let Some(due) = self.active.iter().position(|(_, until)| *until <= Instant::now()) {
            let (effect, _) = self.active.swap_remove(due);
            self.say(&format!("    over: {effect}"));
            effect.undo(nodes)?;
        }
        let is_calm = self.active.is_empty();
        if !is_calm {
            self.answered = answered;
        }
        if Instant::now() < self.next
            || (is_calm && answered < self.answered + MIN_REQUESTS_BETWEEN)
        {
            return Ok(());
        }
        let pause = self.rng.between(PAUSE_MS.0, PAUSE_MS.1);
        self.next = Instant::now() + Duration::from_millis(pause);
        self.move_a_clock(nodes)?;
        if !is_calm && self.rng.below(OVERLAP_ONE_IN) != 0 {
            return Ok(());
        }
        let kind = *self.rng.pick(&self.kinds);
        let duration = kind.duration();
        let duration = Duration::from_millis(self.rng.between(duration.0, duration.1));
        if let Some(effect) = self.begin(kind, nodes)? {
            self.say(&format!("{effect}, for {:.1} s", duration.as_secs_f64()));
            self.active.push((effect, Instant::now() + duration));
            self.count += 1;
        }
        Ok(())
    }

    /// Ends all active faults, in random order.
    pub(super) fn heal(&mut self, nodes: &mut Nodes) -> Result<(), Failure> {
        while !self.active.is_empty() {
            let one = self.rng.below(self.active.len() as u64) as usize;
            let (effect, _) = self.active.swap_remove(one);
            self.say(&format!("    over: {effect}"));
            effect.undo(nodes)?;
        }
        self.next = Instant::now();
        Ok(())
    }

    /// The offset persists, so that all other faults occur under clock skew.
    fn move_a_clock(&mut self, nodes: &Nodes) -> Result<(), Failure> {
        if nodes.each[0].faketime.is_none() {
            return Ok(());
        }
        let node = self.rng.below(NODES as u64) as usize;
        let seconds = self.rng.pick(&[-1, 0, 1]) * CLOCK_ERROR.as_secs() as i64;
        self.say(&format!("set the clock of {} to {seconds:+} s", node + 1));
        nodes.each[node].set_clock(seconds)
    }

    fn say(&self, what: &str) {
        println!("{:7.1} s  {what}", self.began.elapsed().as_secs_f64());
    }

    /// Returns `None` if the chosen nodes' state does not allow the fault.
    fn begin(&mut self, kind: Kind, nodes: &mut Nodes) -> Result<Option<Effect>, Failure> {
        let leader = if self.rng.chance(LEADER_PERCENT) { nodes.leader() } else { None };
        let node = leader.unwrap_or_else(|| self.rng.below(NODES as u64) as usize);
        let other = (node + 1 + self.rng.below(NODES as u64 - 1) as usize) % NODES;
        // Half of the time, the link is cut in the opposite direction.
        let swap = kind == Kind::OneWay && self.rng.chance(50);
        let (node, other) = if swap { (other, node) } else { (node, other) };
        Effect::begin(kind, node, other, nodes)
    }
}

impl Effect {
    /// Applies a fault to `node`, and to `other` if it involves two. Returns `None` if their state
    /// does not allow it.
    pub(super) fn begin(
        kind: Kind,
        node: usize,
        other: usize,
        nodes: &mut Nodes,
    ) -> Result<Option<Effect>, Failure> {
        let is_running = nodes.each[node].state == State::Running;
        Ok(Some(match kind {
            Kind::Kill | Kind::KillTwo | Kind::KillAll => {
                let count = match kind {
                    Kind::Kill => 1,
                    Kind::KillTwo => 2,
                    _ => NODES,
                };
                let third = NODES - node - other;
                let mut killed = [node, other, third][..count].to_vec();
                killed.retain(|node| nodes.each[*node].state == State::Running);
                if killed.is_empty() {
                    return Ok(None);
                }
                killed.iter().for_each(|node| nodes.each[*node].kill());
                Effect::Down(killed)
            }
            Kind::Freeze | Kind::Stop if !is_running => return Ok(None),
            Kind::Freeze => {
                nodes.each[node].freeze()?;
                Effect::Frozen(node)
            }
            Kind::Stop => {
                nodes.each[node].terminate();
                Effect::Stopping(node)
            }
            Kind::OneWay => cut(nodes, vec![(node, other)])?,
            Kind::Link => cut(nodes, vec![(node, other), (other, node)])?,
            Kind::Alone => {
                cut(nodes, links().filter(|(from, to)| *from == node || *to == node).collect())?
            }
            Kind::FullDisk => {
                let ballast = nodes.each[NODES - 1].data.with_extension("ballast");
                if ballast.exists() {
                    return Ok(None);
                }
                fill(&ballast)?;
                Effect::Full(ballast)
            }
            Kind::FailedDisk => {
                nodes.each[node].set_syncs(Syncs::Fail)?;
                Effect::Failed(node)
            }
            Kind::HungDisk => {
                nodes.each[node].set_syncs(Syncs::Hang)?;
                Effect::Hung(node)
            }
        }))
    }

    pub(super) fn undo(self, nodes: &mut Nodes) -> Result<(), Failure> {
        match self {
            Effect::Down(down) => down.into_iter().try_for_each(|node| nodes.each[node].start()),
            Effect::Stopping(node) => {
                nodes.each[node].wait()?;
                nodes.each[node].start()
            }
            Effect::Frozen(node) => {
                nodes.each[node].resume();
                Ok(())
            }
            Effect::Cut(links) => {
                links.into_iter().try_for_each(|(from, to)| nodes.network.heal(from, to))
            }
            Effect::Full(ballast) => fs::remove_dir_all(ballast).map_err(Failure::io("ballast")),
            Effect::Failed(node) => {
                nodes.each[node].kill();
                nodes.each[node].set_syncs(Syncs::Work)?;
                nodes.each[node].start()
            }
            Effect::Hung(node) => nodes.each[node].set_syncs(Syncs::Work),
        }
    }
}

fn cut(nodes: &mut Nodes, links: Vec<(usize, usize)>) -> Result<Effect, Failure> {
    links.iter().try_for_each(|(from, to)| nodes.network.cut(*from, *to))?;
    Ok(Effect::Cut(links))
}

/// Fills a disk with files in a new directory.
fn fill(dir: &Path) -> Result<(), Failure> {
    /// File sizes. Files of each size are created until no more fit.
    const SIZES: [&str; 6] = ["64M", "16M", "4M", "1M", "64K", "4K"];
    /// Upper bound on the number of files of one size.
    const MAX_FILES: usize = 64;
    fs::create_dir(dir).map_err(Failure::io("ballast"))?;
    for size in SIZES {
        for number in 0..MAX_FILES {
            let file = dir.join(format!("{size}-{number}"));
            let made = Command::new("fallocate").args(["-l", size]).arg(&file).output();
            if !made.map_err(Failure::io("fallocate"))?.status.success() {
                break;
            }
        }
    }
    Ok(())
}
