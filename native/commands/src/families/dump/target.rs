//! The servers that values are written for, and what each of them cannot hold.

use std::fmt;

use ferric_engine::{Entry, PageSource};
use ferric_values::hash::Hash;
use ferric_values::keyed::in_parts;
use ferric_values::stream::Stream;
use ferric_values::time_series::Series;
use ferric_values::{Kind, StoredValue};
use smallvec::SmallVec;

use super::modules::time_series::needs_nan;
use crate::fault::Fault;

/// A kind of server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Flavor {
    /// Unknown, as for DUMP. Each value takes the oldest form that holds it, so a server refuses
    /// only what it does not have.
    Any,
    /// Redis 7.0 and 7.2, and Valkey 7 and 8.
    Redis7,
    /// Redis 7.4.
    Redis74,
    /// Redis 8.
    Redis8,
    /// Valkey 9.
    Valkey,
}

const NAMES: [(&str, Flavor); 4] = [
    ("redis7", Flavor::Redis7),
    ("redis7.4", Flavor::Redis74),
    ("redis8", Flavor::Redis8),
    ("valkey", Flavor::Valkey),
];

impl Flavor {
    /// Looks up a flavor by name.
    ///
    /// # Errors
    /// A message that lists the valid names.
    pub fn named(name: &[u8]) -> Result<Flavor, String> {
        let found = NAMES.iter().find(|(known, _)| name.eq_ignore_ascii_case(known.as_bytes()));
        found.map(|(_, flavor)| *flavor).ok_or_else(|| {
            format!("the target must be one of {}", NAMES.map(|(name, _)| name).join(", "))
        })
    }

    /// The name that [`Flavor::named`] takes.
    pub fn name(self) -> &'static str {
        NAMES.iter().find(|(_, flavor)| *flavor == self).map_or("any", |(name, _)| name)
    }

    /// The version in the header of a file. It does not limit the types that a server reads.
    pub fn file_version(self) -> u16 {
        match self {
            Flavor::Any | Flavor::Redis7 => 10,
            Flavor::Redis74 | Flavor::Redis8 => 12,
            Flavor::Valkey => 80,
        }
    }
}

/// How a stream's elements are written whose lengths servers
/// [disagree about](ferric_rdb::packed::listpack::Width).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StreamWidth {
    /// For releases before Redis 8.8 and Valkey 9.1.
    Padded,
    /// For those and later ones.
    Shortest,
    /// The same in the form of Redis 8.8, which a server that would misread them refuses.
    Guarded,
}

/// The server that is to read a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Target {
    /// The kind of server.
    pub flavor: Flavor,
    /// The server has the modules of Redis Stack, or valkey-json.
    pub has_modules: bool,
    /// `None` for the flavor's usual one.
    pub width: Option<StreamWidth>,
}

/// Something that a target cannot hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    /// The whole key, because of its type.
    Value(Kind),
    /// The fields stay, but never expire.
    FieldExpiry,
    /// A stream's records of idempotent producers.
    Producers,
    /// Pending entries that XNACK has released. They go to a consumer called `nobody`.
    Released,
    /// A time series with NaN, or with a rule that counts it.
    NotANumber,
}

impl Loss {
    /// Whether nothing of the key is left.
    pub fn is_whole_key(self) -> bool {
        matches!(self, Loss::Value(_) | Loss::NotANumber)
    }
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Loss::Value(Kind::Json) => "JSON documents",
            Loss::Value(Kind::Bloom) => "Bloom filters",
            Loss::Value(Kind::Cuckoo) => "cuckoo filters",
            Loss::Value(Kind::CountMin) => "count-min sketches",
            Loss::Value(Kind::TopK) => "Top-K sketches",
            Loss::Value(Kind::TDigest) => "t-digests",
            Loss::Value(Kind::TimeSeries) => "time series",
            Loss::Value(Kind::VectorSet) => "vector sets, which need the target redis8",
            Loss::NotANumber => "time series with NaN, or with rules that count it",
            Loss::Value(kind) => kind.name(),
            Loss::FieldExpiry => "expiry times of hash fields",
            Loss::Producers => "idempotent producers of streams",
            Loss::Released => "pending stream entries without a consumer",
        })
    }
}

impl Target {
    /// A FerricStore server of any release.
    pub const ANY: Target = Target { flavor: Flavor::Any, has_modules: true, width: None };
    /// The reader of a DUMP payload, or of what `SAVE` or `redis-cli --rdb` has saved.
    pub const UNKNOWN: Target = Target { width: Some(StreamWidth::Guarded), ..Target::ANY };

    pub(super) fn width(self) -> StreamWidth {
        self.width.unwrap_or(match self.flavor {
            Flavor::Redis8 => StreamWidth::Guarded,
            Flavor::Valkey => StreamWidth::Shortest,
            Flavor::Any | Flavor::Redis7 | Flavor::Redis74 => StreamWidth::Padded,
        })
    }

    /// Whether the target can hold `part`.
    pub fn holds(self, part: Loss) -> bool {
        match part {
            Loss::Value(Kind::Json) => self.has_modules,
            // valkey-bloom has only Bloom filters, and they use other hash functions.
            Loss::Value(
                Kind::Bloom
                | Kind::Cuckoo
                | Kind::CountMin
                | Kind::TopK
                | Kind::TDigest
                | Kind::TimeSeries,
            ) => self.has_modules && self.flavor != Flavor::Valkey,
            Loss::Value(Kind::VectorSet) | Loss::Producers | Loss::Released | Loss::NotANumber => {
                matches!(self.flavor, Flavor::Any | Flavor::Redis8)
            }
            Loss::Value(_) => true,
            Loss::FieldExpiry => self.flavor != Flavor::Redis7,
        }
    }

    /// The parts of a value that the target cannot hold.
    ///
    /// # Errors
    /// The value is malformed, or one of its pages cannot be read.
    pub fn losses(
        self,
        entry: Entry<'_>,
        pages: &mut dyn PageSource,
        now_ms: u64,
    ) -> Result<SmallVec<Loss, 2>, Fault> {
        let kind = Kind::of(entry.meta.kind).ok_or(ferric_engine::Malformed)?;
        let mut losses = SmallVec::new();
        if !self.holds(Loss::Value(kind)) {
            losses.push(Loss::Value(kind));
        } else if kind == Kind::Hash && !self.holds(Loss::FieldExpiry) {
            losses.extend(earliest_expiry(entry, pages, now_ms)?.map(|_| Loss::FieldExpiry));
        } else if kind == Kind::TimeSeries && !self.holds(Loss::NotANumber) {
            let needs_nan = needs_nan(&*Series::of(entry)?, pages)?;
            losses.extend(needs_nan.then_some(Loss::NotANumber));
        } else if kind == Kind::Stream && !self.holds(Loss::Producers) {
            let stream = StoredValue::<Stream>::of(entry)?.view.to_stream()?;
            let has_released = stream.groups().any(|(_, group)| group.released_count() > 0);
            losses.extend(stream.idempotence().map(|_| Loss::Producers));
            losses.extend(has_released.then_some(Loss::Released));
        }
        Ok(losses)
    }
}

/// The earliest expiry of a field of a hash that has not passed.
pub(super) fn earliest_expiry(
    entry: Entry<'_>,
    pages: &mut dyn PageSource,
    now_ms: u64,
) -> Result<Option<u64>, Fault> {
    let mut earliest = None;
    in_parts::<Hash, Fault>(entry, pages, |hash, _, _| {
        earliest = hash.live(now_ms).earliest_expiry();
        0
    })?;
    Ok(earliest)
}
