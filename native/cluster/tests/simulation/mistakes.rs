//! Operator mistakes and disk faults that change data directories.

use std::path::{Path, PathBuf};

use ferric_consensus::member;
use ferric_runtime::sim::probe::mark_if;

use crate::broken::Broken;
use crate::checks::Outcome;
use crate::disk::{DIR, Disk, Image};
use crate::model::{Corruption, Model};
use crate::node::{Node, Record};
use crate::real::{Flip, check_backups};
use crate::world::World;

impl Node {
    pub fn store_dir(&self) -> Option<PathBuf> {
        Some(member::store_dir(&self.disk.io, Path::new(DIR))).filter(|dir| dir != Path::new(DIR))
    }

    /// Replaces the store with `image`, and returns the previous contents.
    fn replace_store(&mut self, image: &Image) -> Option<Image> {
        let dir = self.store_dir()?;
        let own = self.disk.copy(&dir);
        self.disk.write(&dir, image).expect("the disk has just been powered on");
        (self.record.commit, self.record.synced) = Default::default();
        Some(own)
    }
}

impl World {
    /// Stops a node so that its store can be tampered with. Returns false if it must not be.
    fn take_offline(&mut self, at: usize) -> Outcome<bool> {
        let node = &self.nodes[at];
        let is_member = node.record.history.is_some();
        // The previous release does not detect tampering.
        if node.is_old || !is_member || node.record.displaced.is_some() || self.scenario.losses == 0
        {
            return Ok(false);
        }
        self.scenario.losses -= 1;
        self.cut_power(at).map(|()| true)
    }

    pub fn wipe(&mut self, at: usize) -> Outcome {
        log::debug!("n{at} is wiped");
        self.kill(at)?;
        self.forget_directory(at);
        let node = &mut self.nodes[at];
        (node.disk, node.record) = (Disk::new(), Record::default());
        self.start(at)
    }

    pub fn empty_store(&mut self, at: usize) -> Outcome {
        if !self.take_offline(at)? {
            return Ok(());
        }
        if self.breaks(Broken::LostStoreVotes) {
            self.nodes[at].replace_store(&Model::image(Default::default()));
            self.nodes[at].disk.edit_member(|member| (member.stamp, member.end) = (0, None));
        } else {
            self.nodes[at].replace_store(&Image::default());
        }
        Ok(())
    }

    /// Gives a node a copy of another node's store.
    pub fn swap_store(&mut self, at: usize) -> Outcome {
        let other = (at + self.rng.usize(1..self.nodes.len())) % self.nodes.len();
        if let Some((image, _)) = self.nodes[other].record.copy.clone()
            && self.take_offline(at)?
        {
            self.nodes[at].record.displaced = self.nodes[at].replace_store(&image);
        }
        Ok(())
    }

    /// Corrupts a file of a real store that is open.
    pub fn flip_bit(&mut self, at: usize) -> Outcome {
        let node = &mut self.nodes[at];
        let is_exposed = !node.is_old && node.record.history.is_some() && self.scenario.losses > 0;
        let open = node.store().zip(node.store_dir()).filter(|_| is_exposed);
        let Some((store, dir)) = open else { return Ok(()) };
        check_backups(&node.disk)?;
        if let Some(flip) = Flip::inject(&node.disk.io, &dir, &store.borrow(), &mut self.rng) {
            self.flips.push(flip);
            node.disk.forget_backups();
            node.record.was_corrupt = true;
            self.scenario.losses -= 1;
        }
        Ok(())
    }

    /// Undoes the corruption of a node's store, and returns whether there was any.
    pub fn undo_corruption(&mut self, at: usize) -> bool {
        let node = &self.nodes[at];
        let logs = node.disk.logs.values();
        let mut count = logs.filter_map(|log| log.borrow_mut().corruption.take()).count();
        if let Some(dir) = (!self.flips.is_empty()).then(|| node.store_dir()).flatten() {
            count += self.flips.iter().rev().filter(|it| it.undo(&node.disk.io, &dir)).count();
        }
        if count > 0 {
            node.disk.forget_backups();
        }
        count > 0
    }

    pub fn corrupt_model(&mut self, at: usize) {
        let node = &mut self.nodes[at];
        let log = node.store_dir().and_then(|dir| node.disk.logs.get(&dir));
        let is_exposed = !node.is_old && node.record.history.is_some();
        if let Some(log) = log.filter(|_| is_exposed && self.scenario.losses > 0) {
            let frame = node.record.commit.saturating_sub(self.rng.u64(..8));
            let prevents_opening = self.rng.u8(..3) == 0;
            let corruption = Corruption { frame, is_known: false, prevents_opening };
            log.borrow_mut().corruption = Some(corruption);
            node.record.was_corrupt = true;
            self.scenario.losses -= 1;
        }
    }

    pub fn copy_store(&mut self, at: usize) {
        let node = &mut self.nodes[at];
        if node.process.as_mut().is_some_and(|it| it.machine.store().is_some())
            && (node.record.copy.is_none() || self.rng.bool())
            && let Some(dir) = node.store_dir()
        {
            node.record.copy = Some((node.disk.copy(&dir), node.record.attachments));
            node.record.has_missed_stamp = false;
        }
    }

    /// Restores an older copy of a store where the node is documented to notice: it has opened the
    /// store again since, or was shut down gracefully.
    pub fn roll_back_store(&mut self) -> Outcome {
        let is_noticed = |Node { record, process, .. }: &Node| {
            let is_stopped = process.is_none() && record.was_stopped_gracefully;
            record.copy.as_ref().is_some_and(|(_, at)| is_stopped || *at < record.attachments)
        };
        let is_spared = |node: &Node| {
            node.record.copy.is_some() && node.record.has_missed_stamp && !is_noticed(node)
        };
        mark_if("a rollback spares an unstamped store", || self.nodes.iter().any(is_spared));
        if let Some(at) = self.nodes.iter().position(is_noticed)
            && self.take_offline(at)?
            && let Some((image, _)) = self.nodes[at].record.copy.take()
        {
            log::debug!("the store of n{at} is rolled back");
            self.nodes[at].record.displaced = self.nodes[at].replace_store(&image);
        }
        Ok(())
    }

    /// Applies one of the two remedies that the node's error message suggests.
    pub fn answer_refused_store(&mut self, at: usize) {
        let node = &mut self.nodes[at];
        let own = node.record.displaced.take().filter(|_| self.rng.bool());
        log::debug!("n{at} refuses its store, and gets its own back: {}", own.is_some());
        node.disk.cut_power(0);
        node.disk.power_on();
        node.replace_store(&own.unwrap_or_default());
    }
}
