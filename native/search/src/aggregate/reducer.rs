//! The reducers of `GROUPBY`. Their states can be merged, so that each group of a cluster can
//! reduce its own documents.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::hash::BuildHasher;

use ferric_values::numbers::parse_f64;
use indexmap::IndexSet;
use xxhash_rust::xxh3::Xxh3DefaultBuilder;

use super::ColumnLookup;
use crate::arguments::{integer, keyword};
use crate::error::{Result, invalid, unsupported};
use crate::limits::MAX_SAMPLE_VALUES;
use crate::rank::SortValue;
use crate::row::{Cell, DistinctCell, Row};

/// The hashes that `COUNT_DISTINCTISH` keeps. Beyond them, its standard error is 1.6 %.
const SKETCH_HASHES: usize = 4096;

/// The bits of a hash or a random priority, which a state carries as an `f64`.
const PRIORITY_BITS: u32 = f64::MANTISSA_DIGITS;

/// Estimated bytes of an element in a set or map, beyond its cell.
const ELEMENT_BYTES: usize = 32;

thread_local!(static SAMPLER: RefCell<fastrand::Rng> = RefCell::default());

/// Determines the samples that this thread draws next, so that a query can be repeated.
pub fn seed_samples(seed: u64) {
    SAMPLER.with_borrow_mut(|rng| rng.seed(seed));
}

#[derive(Clone, Copy)]
enum Kind {
    Count,
    Sum,
    Average,
    Deviation,
    Min,
    Max,
    Quantile(f64),
    CountDistinct,
    /// The distinct values.
    List,
    EstimateDistinct,
    Sample(usize),
    /// With the column that decides which row is first, and whether its order is descending.
    First(Option<(usize, bool)>),
}

pub(crate) struct Reducer {
    kind: Kind,
    /// The column that it reads. `COUNT` has none.
    input: Option<usize>,
}

/// The state of one reducer in one group.
pub(super) enum Accumulator {
    Count(u64),
    Moments(Moments),
    Extreme(Option<f64>),
    Numbers(Vec<f64>),
    Distinct(Box<IndexSet<DistinctCell>>),
    /// The values with the lowest hashes or random priorities.
    Lowest(BTreeMap<u64, Cell>),
    /// The value, and what it is ordered by.
    First(Option<Box<[Cell; 2]>>),
}

#[derive(Clone, Copy, Default)]
pub(super) struct Moments {
    count: f64,
    sum: f64,
    /// The sum of the squared differences from the mean.
    squares: f64,
}

impl Moments {
    fn mean(self) -> f64 {
        self.sum / self.count.max(1.0)
    }

    /// By the formula of Chan, Golub and LeVeque, which stays accurate for a large mean.
    fn merge(&mut self, other: Moments) {
        let count = self.count + other.count;
        if self.count > 0.0 && other.count > 0.0 {
            self.squares += (self.mean() - other.mean()).powi(2) * self.count * other.count / count;
        }
        *self = Moments { count, sum: self.sum + other.sum, squares: self.squares + other.squares };
    }
}

impl Reducer {
    pub fn new(function: &[u8], arguments: &[&[u8]], column: ColumnLookup<'_>) -> Result<Reducer> {
        let name = keyword(function);
        let is = |argument: &[u8], word: &str| argument.eq_ignore_ascii_case(word.as_bytes());
        let expected = |what: &str| Err(invalid!("Bad arguments for {name}: expected {what}"));
        // The columns of a reply are in the order in which steps name them.
        let input = arguments.first().filter(|_| name != "COUNT").map(|name| column(name));
        let kind = match (name.as_str(), arguments) {
            ("COUNT", []) => Kind::Count,
            ("COUNT", _) => return expected("none"),
            ("SUM", [_]) => Kind::Sum,
            ("AVG", [_]) => Kind::Average,
            ("STDDEV", [_]) => Kind::Deviation,
            ("MIN", [_]) => Kind::Min,
            ("MAX", [_]) => Kind::Max,
            ("COUNT_DISTINCT", [_]) => Kind::CountDistinct,
            ("COUNT_DISTINCTISH", [_]) => Kind::EstimateDistinct,
            ("TOLIST", [_]) => Kind::List,
            (
                "SUM" | "AVG" | "STDDEV" | "MIN" | "MAX" | "COUNT_DISTINCT" | "COUNT_DISTINCTISH"
                | "TOLIST",
                _,
            ) => return expected("one property"),
            // The resolution is checked only: the quantile is exact.
            ("QUANTILE", [_, fraction, resolution @ ..]) if resolution.len() < 2 => {
                resolution
                    .iter()
                    .try_for_each(|it| integer(it, &name, 1..=usize::MAX).map(drop))?;
                let fraction = parse_f64(fraction).filter(|it| (0.0..=1.0).contains(it));
                Kind::Quantile(
                    fraction.ok_or_else(|| invalid!("Percentage must be between 0.0 and 1.0"))?,
                )
            }
            ("QUANTILE", _) => return expected("a property and a fraction"),
            ("RANDOM_SAMPLE", [_, size]) => {
                Kind::Sample(integer(size, &name, 0..=MAX_SAMPLE_VALUES)?)
            }
            ("RANDOM_SAMPLE", _) => return expected("a property and a size"),
            ("FIRST_VALUE", [_]) => Kind::First(None),
            ("FIRST_VALUE", [_, by, order, direction @ ..]) if is(by, "BY") => match direction {
                [] => Kind::First(Some((column(order)?, false))),
                [word] if is(word, "ASC") || is(word, "DESC") => {
                    Kind::First(Some((column(order)?, is(word, "DESC"))))
                }
                _ => return expected("ASC or DESC"),
            },
            ("FIRST_VALUE", _) => return expected("a property, and optionally BY and another"),
            _ => return Err(unsupported("Reducer", function)),
        };
        Ok(Reducer { kind, input: input.transpose()? })
    }

    pub(super) fn columns(&self) -> impl Iterator<Item = usize> {
        let order =
            if let Kind::First(Some((column, _))) = self.kind { Some(column) } else { None };
        self.input.into_iter().chain(order)
    }

    pub(super) fn depends_on_order(&self) -> bool {
        matches!(self.kind, Kind::First(_) | Kind::List)
    }

    pub(super) fn accumulator(&self) -> Accumulator {
        match self.kind {
            Kind::Count => Accumulator::Count(0),
            Kind::Sum | Kind::Average | Kind::Deviation => Accumulator::Moments(Moments::default()),
            Kind::Min | Kind::Max => Accumulator::Extreme(None),
            Kind::Quantile(_) => Accumulator::Numbers(Vec::new()),
            Kind::CountDistinct | Kind::List => Accumulator::Distinct(Box::default()),
            Kind::EstimateDistinct | Kind::Sample(_) => Accumulator::Lowest(BTreeMap::new()),
            Kind::First(_) => Accumulator::First(None),
        }
    }

    /// Adds a member of the group. Returns the bytes by which the accumulator has grown.
    #[inline]
    pub(super) fn add(&self, accumulator: &mut Accumulator, row: &Row) -> usize {
        let cell = self.input.map_or(&Cell::Missing, |column| row.cell(column));
        match (self.kind, &mut *accumulator) {
            (_, Accumulator::Count(count)) => *count += 1,
            (_, Accumulator::Moments(moments)) => {
                if let Some(sum) = cell.number() {
                    moments.merge(Moments { count: 1.0, sum, squares: 0.0 });
                }
            }
            (Kind::First(None), Accumulator::First(first)) => {
                return self.offer_first(first, cell, &Cell::Missing);
            }
            _ if cell.is_missing() => (),
            (Kind::First(Some((order, _))), Accumulator::First(first)) => {
                return self.offer_first(first, cell, row.cell(order));
            }
            (Kind::Sample(_), Accumulator::Lowest(lowest)) => {
                let priority = SAMPLER.with_borrow_mut(|rng| rng.u64(..1 << PRIORITY_BITS));
                return self.offer_lowest(lowest, priority, cell);
            }
            (Kind::CountDistinct | Kind::EstimateDistinct, _) if cell.is_absent() => (),
            (_, Accumulator::Lowest(lowest)) => {
                let hash = Xxh3DefaultBuilder.hash_one(cell.identity());
                let hash = hash >> (u64::BITS - PRIORITY_BITS);
                return self.offer_lowest(lowest, hash, &Cell::Missing);
            }
            _ => return self.merge(accumulator, std::slice::from_ref(cell)),
        }
        0
    }

    /// Adds the elements of an [`Accumulator::into_state`]. Returns bytes as [`Reducer::add`] does.
    pub(super) fn merge(&self, accumulator: &mut Accumulator, state: &[Cell]) -> usize {
        let number = |at: usize| state.get(at).and_then(Cell::number).unwrap_or(0.0);
        let numbers = state.iter().filter_map(Cell::number).filter(|number| !number.is_nan());
        match accumulator {
            Accumulator::Count(count) => *count += number(0) as u64,
            Accumulator::Moments(moments) => {
                moments.merge(Moments { count: number(0), sum: number(1), squares: number(2) });
            }
            Accumulator::Extreme(extreme) => {
                let choose = if let Kind::Min = self.kind { f64::min } else { f64::max };
                *extreme = numbers.chain(*extreme).reduce(choose);
            }
            Accumulator::Numbers(all) => {
                let before = all.capacity();
                all.extend(numbers);
                return (all.capacity() - before) * size_of::<f64>();
            }
            Accumulator::Distinct(set) => {
                let added = state.iter().filter(|cell| set.insert(DistinctCell((*cell).clone())));
                return added.map(|cell| ELEMENT_BYTES + cell.memory_bytes()).sum();
            }
            Accumulator::Lowest(lowest) => {
                let offer = |[priority, cell]: &[Cell; 2]| {
                    self.offer_lowest(lowest, priority.number().unwrap_or(0.0) as u64, cell)
                };
                return state.as_chunks().0.iter().map(offer).sum();
            }
            Accumulator::First(first) => {
                if let [value, order] = state {
                    return self.offer_first(first, value, order);
                }
            }
        }
        0
    }

    fn offer_first(&self, first: &mut Option<Box<[Cell; 2]>>, value: &Cell, order: &Cell) -> usize {
        let descending = matches!(self.kind, Kind::First(Some((_, true))));
        let precedes = |held: &[Cell; 2]| {
            SortValue::compare(order.sort_value(), held[1].sort_value(), descending).is_lt()
        };
        if !first.as_deref().is_none_or(precedes) {
            return 0;
        }
        let replaced = first.replace(Box::new([value.clone(), order.clone()]));
        let freed = replaced.map_or(0, |cells| cells.iter().map(Cell::memory_bytes).sum());
        (value.memory_bytes() + order.memory_bytes()).saturating_sub(freed)
    }

    fn offer_lowest(&self, lowest: &mut BTreeMap<u64, Cell>, priority: u64, cell: &Cell) -> usize {
        let size = if let Kind::Sample(size) = self.kind { size } else { SKETCH_HASHES };
        let is_full = lowest.len() >= size;
        if is_full && lowest.last_key_value().is_none_or(|(highest, _)| priority >= *highest)
            || lowest.insert(priority, cell.clone()).is_some()
        {
            return 0;
        }
        match is_full.then(|| lowest.pop_last()).flatten() {
            Some((_, replaced)) => cell.memory_bytes().saturating_sub(replaced.memory_bytes()),
            None => ELEMENT_BYTES + cell.memory_bytes(),
        }
    }

    /// As in Redis, values that are not numbers are skipped, and a group without any yields 0.
    pub(super) fn result(&self, accumulator: Accumulator) -> Cell {
        Cell::Computed(match (self.kind, accumulator) {
            (_, Accumulator::Count(count)) => count as f64,
            (Kind::Sum, Accumulator::Moments(moments)) => moments.sum,
            (Kind::Average, Accumulator::Moments(moments)) => moments.mean(),
            (_, Accumulator::Moments(it)) => (it.squares / (it.count - 1.0).max(1.0)).sqrt(),
            (_, Accumulator::Extreme(extreme)) => extreme.unwrap_or(0.0),
            (Kind::Quantile(fraction), Accumulator::Numbers(mut all)) if !all.is_empty() => {
                let rank = ((fraction * all.len() as f64).ceil() as usize).clamp(1, all.len());
                *all.select_nth_unstable_by(rank - 1, f64::total_cmp).1
            }
            (_, Accumulator::Numbers(_)) => 0.0,
            (Kind::CountDistinct, Accumulator::Distinct(set)) => set.len() as f64,
            (_, distinct @ Accumulator::Distinct(_)) => return distinct.into_state(),
            (Kind::Sample(_), Accumulator::Lowest(lowest)) => {
                return Cell::List(lowest.into_values().collect());
            }
            (_, Accumulator::Lowest(lowest)) => match lowest.last_key_value() {
                Some((highest, _)) if lowest.len() == SKETCH_HASHES => {
                    let covered = *highest as f64 / (1_u64 << PRIORITY_BITS) as f64;
                    ((SKETCH_HASHES - 1) as f64 / covered).round()
                }
                _ => lowest.len() as f64,
            },
            (_, Accumulator::First(first)) => {
                let value = first.map(|cells| cells[0].clone());
                return value.filter(|value| !value.is_missing()).unwrap_or(Cell::Null);
            }
        })
    }
}

impl Accumulator {
    /// A list that [`Reducer::merge`] takes.
    pub fn into_state(self) -> Cell {
        let numbers = |numbers: &[f64]| numbers.iter().copied().map(Cell::Stored).collect();
        Cell::List(match self {
            Accumulator::Count(count) => numbers(&[count as f64]),
            Accumulator::Moments(it) => numbers(&[it.count, it.sum, it.squares]),
            Accumulator::Extreme(extreme) => numbers(extreme.as_slice()),
            Accumulator::Numbers(all) => numbers(&all),
            Accumulator::Distinct(set) => set.into_iter().map(|cell| cell.0).collect(),
            Accumulator::Lowest(lowest) => (lowest.into_iter())
                .flat_map(|(priority, cell)| [Cell::Stored(priority as f64), cell])
                .collect(),
            Accumulator::First(first) => first.into_iter().flat_map(|cells| *cells).collect(),
        })
    }
}
