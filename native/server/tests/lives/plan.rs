//! What a seed draws once, and what each life draws again.

use std::time::Duration;

use fastrand::Rng;
use ferric_engine::{Compression, Durability, Tuning};

use crate::kinds::Kind;

/// Nothing is synced unless a client waits for it.
const ON_REQUEST: Durability = Durability::Async { interval: Duration::from_secs(86_400) };

pub fn pick<T: Copy>(rng: &mut Rng, choices: &[T]) -> T {
    choices[rng.usize(..choices.len())]
}

pub fn one_in(rng: &mut Rng, count: u32) -> bool {
    rng.u32(..count) == 0
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    Set,
    Add,
    Remove,
    Delete,
    Transaction,
    FillSegment,
    /// A value that nearly fills a new segment.
    WholeSegment,
    ExceedSegment,
    /// Replaces the largest string with a small one, which leaves a segment of garbage.
    Shrink,
    DeleteAll,
    Flush,
    Swap,
    Rename,
    Copy,
    Expire,
    /// Lets the small value that was written last expire at the next deadline.
    ExpireNewest,
    /// Adds long items to a collection, until it exceeds an eighth of a tight memory budget.
    Grow,
    /// Rebuilds that collection in a transaction, which logs pages while its keys are reserved.
    RebuildGrown,
    DeleteGrown,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    Write(Change),
    Read,
    /// Grows a collection past its conversion to pages, with other commands in between.
    Outgrow,
    IdleSeconds,
    IdleMinutes,
    OutliveKeys,
    Compact,
    Checkpoint,
    TidyPages,
    BackUp,
    ReadFeed,
    FillDisk,
    FreeDisk,
}

/// Each action with its greatest weight.
const ACTIONS: [(Action, usize); 25] = [
    (Action::Write(Change::Set), 20),
    (Action::Write(Change::Add), 40),
    (Action::Write(Change::Remove), 12),
    (Action::Write(Change::Delete), 8),
    (Action::Write(Change::Transaction), 12),
    (Action::Write(Change::FillSegment), 6),
    (Action::Write(Change::ExceedSegment), 6),
    (Action::Write(Change::Shrink), 8),
    (Action::Write(Change::DeleteAll), 2),
    (Action::Write(Change::Flush), 2),
    (Action::Write(Change::Swap), 3),
    (Action::Write(Change::Rename), 5),
    (Action::Write(Change::Copy), 4),
    (Action::Write(Change::Expire), 10),
    (Action::Read, 12),
    (Action::IdleSeconds, 6),
    (Action::IdleMinutes, 3),
    (Action::OutliveKeys, 4),
    (Action::Compact, 6),
    (Action::Checkpoint, 6),
    (Action::TidyPages, 4),
    (Action::BackUp, 2),
    (Action::ReadFeed, 3),
    (Action::FillDisk, 2),
    (Action::FreeDisk, 4),
];

/// The greatest weight of [`Action::Outgrow`]. It is slow, so only seeds with a tier draw it.
const MAX_OUTGROW_WEIGHT: usize = 3;

/// What stays the same in all lives of a seed.
#[derive(Debug)]
pub struct Plan {
    pub segment_bytes: u64,
    pub capacity_bytes: Option<u64>,
    pub tuning: Tuning,
    pub kinds: Vec<Kind>,
    pub keys_per_kind: u8,
    pub max_item_bytes: usize,
    pub has_archive: bool,
    pub has_tier: bool,
    /// Some lives leave segments without a frame, as releases up to 0.3.0 did.
    pub has_old_lives: bool,
    weights: Vec<(Action, usize)>,
}

impl Plan {
    pub fn draw(rng: &mut Rng) -> Plan {
        let has_tier = one_in(rng, 6);
        // A low local limit gives a new store the smallest segments.
        let segment_bytes = if has_tier { 64 } else { pick(rng, &[64, 64, 64, 128, 256]) } << 10;
        let has_old_lives = one_in(rng, 3);
        let mut weights = Vec::new();
        let adds_data = |(action, _): &(Action, usize)| {
            use Change::{Add, ExceedSegment, FillSegment, Set, Transaction};
            matches!(action, Action::Write(Set | Add | Transaction | FillSegment | ExceedSegment))
        };
        while !weights.iter().any(adds_data) {
            let weigh = |(action, most)| rng.bool().then(|| (action, rng.usize(1..=most)));
            weights = ACTIONS.into_iter().filter_map(weigh).collect();
        }
        if has_tier && rng.bool() {
            weights.push((Action::Outgrow, rng.usize(1..=MAX_OUTGROW_WEIGHT)));
        }
        // The types with pages are drawn more often.
        let kinds = [&Kind::ALL[..], &Kind::ALL[..=Kind::Stream as usize]].concat();
        Plan {
            segment_bytes,
            capacity_bytes: one_in(rng, 4).then(|| segment_bytes * rng.u64(16..64)),
            tuning: if one_in(rng, 8) { Tuning::default() } else { draw_tuning(rng) },
            kinds: (0..rng.u8(1..=4)).map(|_| pick(rng, &kinds)).collect(),
            keys_per_kind: pick(rng, &[1, 2, 2, 4]),
            max_item_bytes: pick(rng, &[20, 300, 300, 3000, 12_000]),
            has_archive: one_in(rng, 4),
            has_tier,
            has_old_lives,
            weights,
        }
    }

    pub fn action(&self, rng: &mut Rng) -> Action {
        let mut left = rng.usize(..self.weights.iter().map(|(_, weight)| weight).sum::<usize>());
        for (action, weight) in &self.weights {
            let Some(rest) = left.checked_sub(*weight) else { return *action };
            left = rest;
        }
        unreachable!("the number is below the sum")
    }

    pub fn can_fill_disk(&self) -> bool {
        self.capacity_bytes.is_some() || self.weights.iter().any(|it| it.0 == Action::FillDisk)
    }
}

fn draw_tuning(rng: &mut Rng) -> Tuning {
    Tuning {
        initial_file_bytes: pick(rng, &[16, 32, 4096]) << 10,
        fill_bytes: pick(rng, &[4, 16, 1024]) << 10,
        frames_before_fill: pick(rng, &[1, 3, 16]),
        idle_ms: pick(rng, &[100, 2000]),
        early_seal_garbage_bytes: pick(rng, &[1, 16, 2048]) << 10,
        early_seal_interval_ms: pick(rng, &[1000, 300_000]),
        sparing_ms: pick(rng, &[0, 2000, 300_000]),
        slack_to_wait_bytes: pick(rng, &[0, 8 << 30, 1 << 50]),
        max_empty_frame_bytes: pick(rng, &[0, 16 << 10, 1 << 20]),
        checkpoint_idle_delay_ms: pick(rng, &[500, 10_000]),
        min_rebuild_keys: pick(rng, &[16, 1024]),
        min_shared_bytes: pick(rng, &[32 << 10, 1 << 20]),
        min_records_per_thread: pick(rng, &[1, 256]),
    }
}

/// The settings of one start.
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    pub shards: u16,
    pub threads: usize,
    pub max_memory: u64,
    pub max_undurable: u64,
    pub rebuild_memory: usize,
    pub compression: Compression,
    pub durability: Durability,
    pub page_bytes: usize,
    pub checkpoint_bytes: u64,
    pub checkpoint_interval: Duration,
    pub has_maintenance: bool,
    pub writes_zeros: bool,
    pub is_archived: bool,
    /// With 0, the tier's segments come back.
    pub local_limit: u64,
}

impl Settings {
    pub fn draw(rng: &mut Rng, plan: &Plan, shards: u16) -> Settings {
        let periodic = Durability::Async { interval: Duration::from_millis(2) };
        Settings {
            shards,
            threads: pick(rng, &[1, 1, 4, 8]),
            max_memory: pick(rng, &[4 << 20, 5 << 20, u64::MAX, u64::MAX]),
            max_undurable: pick(rng, &[8 << 10, 64 << 20, 64 << 20]),
            rebuild_memory: pick(rng, &[0, 256 << 20]),
            compression: pick(rng, &[Compression::None, Compression::Lz4, Compression::Zstd]),
            durability: pick(rng, &[Durability::Quorum, Durability::Quorum, periodic, ON_REQUEST]),
            page_bytes: pick(rng, &[0, 256, 1024, 4096]),
            checkpoint_bytes: pick(rng, &[0, 100_000, 64 << 20]),
            checkpoint_interval: Duration::from_secs(pick(rng, &[1, 300])),
            has_maintenance: plan.can_fill_disk() || plan.has_tier || !one_in(rng, 4),
            writes_zeros: rng.bool(),
            is_archived: plan.has_archive && !one_in(rng, 8),
            local_limit: pick(rng, &[0, 1, 2, 6]) * plan.segment_bytes,
        }
    }

    /// The same for a copy, whose log must stay as recovery leaves it until a check writes to it.
    pub fn quiet(self) -> Settings {
        Settings {
            durability: ON_REQUEST,
            max_undurable: 64 << 20,
            has_maintenance: false,
            writes_zeros: false,
            is_archived: false,
            local_limit: 0,
            ..self
        }
    }

    /// No checkpoint can be loaded with these.
    pub fn with_other_shards(self) -> Settings {
        Settings { shards: self.shards % 3 + 1, ..self }
    }
}
