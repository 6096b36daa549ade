//! Transfers snapshots, in steps between which anything may happen to either node.

use std::sync::mpsc::{Receiver, TryRecvError, sync_channel};

use ferric_cluster::configuration::SECOND_VERSION;
use ferric_cluster::{Event, Snapshot};
use ferric_consensus::FrameId;
use ferric_runtime::sim::probe::mark;

use crate::broken::Broken;
use crate::checks::Outcome;
use crate::disk::Image;
use crate::node::{Node, Process, store_dir};
use crate::world::{Due, World};

enum Stage {
    Connecting,
    /// This and the later stages fail if the receiver stops or restarts.
    BackingUp,
    Sending(Image, Vec<u8>),
    Installing(Receiver<bool>),
    Ended(bool),
}

pub struct Transfer {
    id: u64,
    to: usize,
    start_count: u32,
    has_header: bool,
    is_cancelled: bool,
    last: FrameId,
    /// The sender's configuration when the transfer began.
    first_header: Vec<u8>,
    stage: Stage,
}

impl Transfer {
    pub fn new(id: u64, to: usize, version: u32, last: FrameId) -> Transfer {
        let (has_header, first_header) = (version >= SECOND_VERSION, Vec::new());
        Transfer {
            id,
            to,
            start_count: 0,
            has_header,
            is_cancelled: false,
            last,
            first_header,
            stage: Stage::Connecting,
        }
    }
}

impl World {
    pub fn begin_transfer(&mut self, at: usize, transfer: Transfer) -> Outcome {
        let is_off = self.nodes[at].disk.is_off();
        let Some(process) = &mut self.nodes[at].process else { return Ok(()) };
        if let Some(store) = process.store.as_ref().filter(|_| !is_off).map(|it| it.borrow())
            && store.frame(transfer.last.number + 1).is_some_and(|it| it.address < store.kept_from)
        {
            return Err(format!("no progress: n{at} may compact the frames after its snapshot"));
        }
        let first_header = process.published.snapshot_header.read().clone();
        if process.transfer.replace(Transfer { first_header, ..transfer }).is_some() {
            return Err(format!("concurrent snapshots: from n{at}"));
        }
        self.plan(at, 1, Due::Transfer);
        Ok(())
    }

    pub fn cancel_transfer(&mut self, at: usize) {
        if let Some(transfer) = self.nodes[at].process.as_mut().and_then(|it| it.transfer.as_mut())
        {
            transfer.is_cancelled = true;
        }
    }

    pub fn continue_transfer(&mut self, at: usize) -> Outcome {
        let start_count = self.nodes[at].start_count;
        let process = self.nodes[at].process.as_mut();
        let Some(mut transfer) = process.and_then(|it| it.transfer.take()) else { return Ok(()) };
        transfer.stage = self.next_stage(at, &mut transfer)?;
        let delay = match transfer.stage {
            Stage::Ended(is_installed) => {
                log::debug!("n{at} has sent n{} a snapshot: {is_installed}", transfer.to);
                self.summary.snapshots += u64::from(is_installed);
                if is_installed || !self.breaks(Broken::SnapshotFailureIsNotReported) {
                    self.notify(at, Event::SnapshotSent(transfer.id, is_installed))?;
                }
                return Ok(());
            }
            Stage::Sending(..) => self.rng.u64(10..500),
            _ => self.rng.u64(1..40),
        };
        if let Node { process: Some(process), start_count: current, .. } = &mut self.nodes[at]
            && *current == start_count
        {
            process.transfer = Some(transfer);
            self.plan(at, delay, Due::Transfer);
        }
        Ok(())
    }

    fn next_stage(&mut self, at: usize, transfer: &mut Transfer) -> Outcome<Stage> {
        let (to, failed) = (transfer.to, Stage::Ended(false));
        let is_connected = !transfer.is_cancelled
            && self.nodes[to].process.is_some()
            && self.nodes[to].start_count == transfer.start_count
            && self.network.connects(at, to);
        Ok(match std::mem::replace(&mut transfer.stage, Stage::Connecting) {
            Stage::Connecting => {
                transfer.start_count = self.nodes[to].start_count;
                match self.handshake(at, to)? {
                    Some((own, other)) if own == other || other == 0 && transfer.has_header => {
                        Stage::BackingUp
                    }
                    _ => failed,
                }
            }
            Stage::BackingUp => {
                let Some(Process { store: Some(store), published, .. }) = &self.nodes[at].process
                else {
                    return Ok(failed);
                };
                let header = match self.broken {
                    _ if !transfer.has_header => Vec::new(),
                    Some(Broken::SnapshotHeaderIsStale) => transfer.first_header.clone(),
                    _ => published.snapshot_header.read().clone(),
                };
                match store.borrow_mut().engine.backup() {
                    Ok(image) => Stage::Sending(image, header),
                    Err(_) => failed,
                }
            }
            Stage::Sending(image, header) if is_connected => {
                if self.has_first_version(to) && !header.is_empty() {
                    return Err(format!("cluster version exceeded: n{to} is sent a configuration"));
                }
                self.deliver(to, transfer.last, &image, header)?
            }
            Stage::Installing(answer) if is_connected => match answer.try_recv() {
                Err(TryRecvError::Empty) => Stage::Installing(answer),
                answer => Stage::Ended(answer == Ok(true)),
            },
            _ => failed,
        })
    }

    fn deliver(
        &mut self,
        at: usize,
        last: FrameId,
        image: &Image,
        header: Vec<u8>,
    ) -> Outcome<Stage> {
        // A node that has not caught up with its inbox may have another snapshot in it.
        let Some(process) = self.nodes[at].process.as_ref().filter(|it| it.inbox.is_empty()) else {
            return Ok(Stage::Ended(false));
        };
        if !process.published.is_spare_store_free() {
            mark("a snapshot arrives while MEMBER may name the spare store");
            return Ok(Stage::Ended(false));
        }
        let store = process.spare_store();
        if let Err(error) = self.nodes[at].disk.write(&store_dir(store), image) {
            log::debug!("n{at} cannot store a snapshot: {error}");
            return self.run_node(at).map(|()| Stage::Ended(false));
        }
        let (answer, answered) = sync_channel(1);
        self.notify(at, Event::SnapshotReceived(Snapshot { last, store, header }, answer))?;
        Ok(Stage::Installing(answered))
    }
}
