//! Ends a run with power cuts, after which one group is empty or back at an earlier moment of that
//! run, and the others are running, slow to open their stores, or down.
//!
//! Each node has the [`Knowledge`] that ships. The group's nodes all go back together, so Raft has
//! nothing to notice, and its election is only a delay here.

use std::rc::Rc;

use fastrand::Rng;
use ferric_sharding::{ANNOUNCEMENT_INTERVAL_MS, Cause, Knowledge, Map, Record};

use super::Run;
use super::broken::Broken;
use crate::checks::Outcome;
use crate::world::name_of;

const POWER_CUTS: usize = 8;
/// One in this many turns takes a backup, besides the first one.
const BACKUP_RARITY: u8 = 16;
/// The longest time for which a connection is being opened.
const MAX_CONNECT_MS: u64 = 100;
/// The promise: a node that has started this long after the leader opened its store is heard.
const HEARD_WITHIN_MS: u64 = 300;
/// The promise: a group waits no longer for the others.
const MAX_WAIT_MS: u64 = 2000;
/// Long enough for empty nodes to form a cluster.
const BOOTSTRAP_MS: u64 = 1500;

/// The volumes of all nodes of a group, at one moment.
#[derive(Clone)]
pub struct Backup {
    group: usize,
    tag: u64,
    record: Rc<Record>,
    /// The map that the node which will lead had saved.
    map: Rc<Map>,
    node: usize,
}

/// Event counts, summed over runs.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct ColdStarts {
    emptied: u64,
    /// The group has gone back to before it lost slots.
    before_split: u64,
    /// It has gone back less far, which nothing can tell from a restore.
    after_split: u64,
    /// It has served other groups' slots, with no reminder and all of them down for too long.
    unprotected: u64,
}

impl ColdStarts {
    pub fn has_every_kind(&self) -> bool {
        [self.emptied, self.before_split, self.after_split, self.unprotected].iter().all(|n| *n > 0)
    }
}

/// When a node's process starts, and when its store is open.
#[derive(Clone, Copy)]
struct Start {
    process_ms: u64,
    store_ms: u64,
}

impl Start {
    /// `kind` is the same for all other groups, or else one of them would nearly always be running.
    fn of_other_node(kind: u8, rng: &mut Rng) -> Start {
        let (process_ms, opening_ms) = match kind {
            0 => (0, 0),
            1 | 2 => (rng.u64(1000..1600), rng.u64(..60_000)),
            _ => (rng.u64(1000..60_000), rng.u64(..5000)),
        };
        Start { process_ms, store_ms: process_ms + opening_ms }
    }
}

impl Run {
    /// Called about 20 times a second.
    pub fn back_up(&mut self) {
        let rng = &mut self.world.rng;
        if self.backups.is_empty() || rng.u8(..BACKUP_RARITY) == 0 {
            let active: Vec<_> = self.ledger.active().collect();
            let Some((group, state)) = rng.choice(active) else { return };
            let node = state.nodes[rng.usize(..state.nodes.len())];
            let (record, map) =
                (Rc::clone(&state.record), Rc::clone(&self.servers[node].maps.saved));
            self.backups.push(Backup { group, tag: state.tag, record, map, node });
        }
    }

    pub fn start_cold(&mut self) -> Outcome {
        if self.ledger.active().count() == 1 {
            return Ok(());
        }
        for _ in 0..POWER_CUTS {
            let rng = &mut self.world.rng;
            // Early ones are more often from before a split.
            let end = rng.usize(1..=self.backups.len());
            let mut backup = self.backups[rng.usize(..end)].clone();
            if rng.u8(..3) == 0 {
                (backup.tag, backup.record, backup.map) =
                    (rng.u64(1..), Rc::default(), Rc::default());
            }
            self.start_from(&backup)?;
        }
        self.start_empty_nodes()
    }

    /// What a node of this group knew before the power cut.
    fn knowledge_of(&self, group: usize, node: usize) -> Knowledge {
        let mut knowledge = Knowledge::default();
        knowledge.tag = self.ledger.groups[group].tag;
        knowledge.map = Map::clone(&self.servers[node].maps.map);
        knowledge.reminder = knowledge.next_reminder(&name_of(node));
        knowledge.set_record(Some(Record::clone(&self.ledger.groups[group].record)));
        knowledge
    }

    /// The nodes of other groups that tell `node` of theirs: when each has started, when it is heard,
    /// and its number.
    fn announcements(&mut self, node: usize, group: usize, open_ms: u64) -> Vec<(u64, u64, usize)> {
        let is_late = self.breaks(Broken::MapsAreAnnouncedAfterOpening);
        let (rng, name) = (&mut self.world.rng, name_of(node));
        let (kind, mut announcements) = (rng.u8(..5), Vec::new());
        for (_, other) in self.ledger.active().filter(|(at, _)| *at != group) {
            for sender in other.nodes.iter().copied() {
                let Start { process_ms, store_ms } = Start::of_other_node(kind, rng);
                let delay_ms = rng.u64(..ANNOUNCEMENT_INTERVAL_MS + MAX_CONNECT_MS);
                let heard_ms = open_ms.max(if is_late { store_ms } else { process_ms }) + delay_ms;
                let mut peers = self.servers[sender].maps.map.members_outside(other.tag);
                if peers.any(|peer| peer.name == name) {
                    announcements.push((process_ms, heard_ms, sender));
                }
            }
        }
        announcements.sort_by_key(|(_, heard_ms, _)| *heard_ms);
        announcements
    }

    fn start_from(&mut self, backup: &Backup) -> Outcome {
        let Backup { group, tag, node, .. } = *backup;
        let (name, before) = (name_of(node), self.knowledge_of(group, node));
        let current = Rc::clone(&self.ledger.groups[group].record);
        if before.served(&name) != current.slots || before.wait_ms(&name) > MAX_WAIT_MS {
            return Err(format!("no progress: group {group} cannot serve without the others"));
        }
        let (is_emptied, rng) = (tag != before.tag, &mut self.world.rng);
        let (has_reminder, open_ms) = (rng.bool(), rng.u64(1000..1100));
        let elected_ms = open_ms + if rng.bool() { rng.u64(..20) } else { rng.u64(..2000) };
        let announcements = self.announcements(node, group, open_ms);

        let mut knowledge = Knowledge::default();
        (knowledge.tag, knowledge.map) = (tag, Map::clone(&backup.map));
        let reads_reminder = has_reminder && !self.breaks(Broken::RemindersAreIgnored);
        knowledge.reminder = before.reminder.filter(|_| reads_reminder);
        let mut unheard = announcements.iter().peekable();
        let mut hear_until = |knowledge: &mut Knowledge, now_ms: u64| {
            while let Some((_, _, sender)) = unheard.next_if(|(_, heard_ms, _)| *heard_ms <= now_ms)
            {
                knowledge.receive(&self.servers[*sender].maps.map, false, &name);
            }
        };
        hear_until(&mut knowledge, elected_ms);
        knowledge.set_record(Some(Record::clone(&backup.record)));
        if is_emptied || !self.breaks(Broken::OnlyEmptyGroupsWait) {
            let serves_ms = open_ms + knowledge.wait_ms(&name);
            hear_until(&mut knowledge, serves_ms);
        }

        let usurped = knowledge.served(&name).without(&current.slots);
        let was_up = announcements.iter().any(|(up_ms, ..)| *up_ms <= open_ms + HEARD_WITHIN_MS);
        // The machines of a group without slots are free for another cluster.
        let is_reminded = has_reminder && !(is_emptied && current.slots.is_empty());
        if !usurped.is_empty() && (is_reminded || was_up) {
            return Err(format!("usurped slots: {name} serves {usurped} after a cold start"));
        }
        hear_until(&mut knowledge, u64::MAX);
        let is_behind = backup.record.epoch < current.epoch;
        let counts = &mut self.totals.cold_starts;
        counts.unprotected += u64::from(!usurped.is_empty());
        counts.emptied += u64::from(is_emptied);
        counts.before_split += u64::from(is_behind && !is_emptied);
        counts.after_split += u64::from(!is_behind);
        self.recover(knowledge, &name, is_behind, &before)
    }

    /// Once all groups are back, a loss must be reported, and its remedy must work.
    fn recover(
        &self,
        mut knowledge: Knowledge,
        name: &str,
        is_behind: bool,
        before: &Knowledge,
    ) -> Outcome {
        let current = before.record().expect("it has led");
        let usurped = knowledge.served(name).without(&current.slots);
        if !usurped.is_empty() {
            return Err(format!("usurped slots: {name} serves {usurped} beside their owner"));
        }
        let correction = match self.breaks(Broken::FirstRecordIsNotCorrected) {
            true => knowledge.record().and_then(|record| record.corrected_by(&knowledge.map)),
            false => knowledge.correction(name),
        };
        let stored = knowledge.record().expect("it is readable");
        let lost = stored.predates(&before.map, name);
        let replacement = lost.map(|group| Record::replacing(current.family, group));
        for next in correction.iter().chain(&replacement) {
            stored.check_successor(next, Cause::Correction).map_err(|it| it.to_string())?;
        }
        if knowledge.loss(name).is_some() {
            // `cluster meet --force`
            let mut group = before.map.group(current.id()).expect("it is mapped").clone();
            knowledge.set_record(Some(Record::replacing(current.family, &group)));
            knowledge.map.merge(&before.map);
            group.cluster = knowledge.tag;
            knowledge.map.take_over(current.family, group);
        } else if correction.is_some() {
            knowledge.set_record(correction);
        } else if is_behind {
            return Err(format!("unreported loss: {name} has gone back to before a split"));
        }
        match knowledge.served(name) == current.slots {
            true => Ok(()),
            false => Err(format!("no progress: {name} does not serve its slots again")),
        }
    }

    /// With the real state machines: the first group is emptied while the others are down.
    fn start_empty_nodes(&mut self) -> Outcome {
        let may_bootstrap = self.breaks(Broken::EmptyNodesBootstrap);
        let (world, first) = (&mut self.world, &self.ledger.groups[0].nodes);
        (0..world.nodes.len()).try_for_each(|at| world.kill(at))?;
        for at in first {
            world.nodes[*at].may_bootstrap = may_bootstrap;
            world.nodes[*at].record.history = None;
        }
        first.iter().try_for_each(|at| world.wipe(*at))?;
        world.pass(BOOTSTRAP_MS)?;
        match first.iter().find(|at| world.nodes[**at].status().is_some_and(|it| it.cluster != 0)) {
            Some(at) => Err(format!("second cluster: n{at} has formed one without data")),
            None => Ok(()),
        }
    }
}
