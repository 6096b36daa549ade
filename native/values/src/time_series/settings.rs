//! What `TS.CREATE` and `TS.ALTER` decide about a series.

use ferric_engine::Malformed;
use triomphe::Arc;

use crate::wire::{Reader, put_bytes, put_double, put_number};

/// What happens to a sample whose time the series has already. The numbers are stored, and are
/// also those of Redis's files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DuplicatePolicy {
    /// It is refused.
    Block = 1,
    /// It replaces the old one.
    Last = 2,
    /// The old one stays.
    First = 3,
    /// The lower value stays.
    Min = 4,
    /// The higher value stays.
    Max = 5,
    /// The values are added.
    Sum = 6,
}

impl DuplicatePolicy {
    const ALL: [(DuplicatePolicy, &str); 6] = [
        (DuplicatePolicy::Block, "block"),
        (DuplicatePolicy::Last, "last"),
        (DuplicatePolicy::First, "first"),
        (DuplicatePolicy::Min, "min"),
        (DuplicatePolicy::Max, "max"),
        (DuplicatePolicy::Sum, "sum"),
    ];

    /// The policy with this name, in any case.
    pub fn named(name: &[u8]) -> Option<DuplicatePolicy> {
        let found = Self::ALL.iter().find(|(_, known)| name.eq_ignore_ascii_case(known.as_bytes()));
        found.map(|(policy, _)| *policy)
    }

    /// The policy with this number, or none for 0.
    ///
    /// # Errors
    /// No policy has the number.
    pub fn numbered(number: u64) -> Result<Option<DuplicatePolicy>, Malformed> {
        let found = Self::ALL.iter().map(|(policy, _)| *policy).find(|it| *it as u64 == number);
        if found.is_some() || number == 0 { Ok(found) } else { Err(Malformed) }
    }

    /// Its name in lower case.
    pub fn name(self) -> &'static str {
        Self::ALL[self as usize - 1].1
    }

    /// The value that stays; `None` if the new one is refused.
    pub(super) fn resolve(self, old: f64, new: f64) -> Option<f64> {
        match self {
            DuplicatePolicy::Block => None,
            DuplicatePolicy::Last => Some(new),
            DuplicatePolicy::First => Some(old),
            _ if old.is_nan() != new.is_nan() => None,
            DuplicatePolicy::Min => Some(if new < old { new } else { old }),
            DuplicatePolicy::Max => Some(if new > old { new } else { old }),
            DuplicatePolicy::Sum => Some(old + new),
        }
    }
}

/// The options of a series.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Settings {
    /// Samples expire when they are this much older than the newest; 0 for never.
    pub retention_ms: u64,
    /// The size of the chunks in which Redis would keep it. It affects only exports.
    pub chunk_bytes: u32,
    /// Whether Redis would compress it. That too affects only exports.
    pub is_compressed: bool,
    /// `None` stands for [`DuplicatePolicy::Block`].
    pub duplicate_policy: Option<DuplicatePolicy>,
    /// Under [`DuplicatePolicy::Last`], a sample is ignored if it follows the newest within this
    /// time, and differs from it by at most `ignored_difference`.
    pub ignored_interval_ms: u64,
    /// See `ignored_interval_ms`.
    pub ignored_difference: f64,
}

impl Default for Settings {
    fn default() -> Settings {
        Settings {
            retention_ms: 0,
            chunk_bytes: 4096,
            is_compressed: true,
            duplicate_policy: None,
            ignored_interval_ms: 0,
            ignored_difference: 0.0,
        }
    }
}

impl Settings {
    /// Whether Redis accepts this `CHUNK_SIZE`.
    pub fn is_chunk_size(bytes: u64) -> bool {
        (48..=1 << 20).contains(&bytes) && bytes.is_multiple_of(8)
    }

    pub(super) fn put(&self, out: &mut Vec<u8>) {
        put_number(out, self.retention_ms);
        put_number(out, self.chunk_bytes.into());
        out.extend([self.is_compressed.into(), self.duplicate_policy.map_or(0, |it| it as u8)]);
        put_number(out, self.ignored_interval_ms);
        put_double(out, self.ignored_difference);
    }

    pub(super) fn read(input: &mut Reader<'_>) -> Result<Settings, Malformed> {
        let retention_ms = input.number()?;
        let chunk_bytes = Some(input.number()?).filter(|it| Settings::is_chunk_size(*it));
        Ok(Settings {
            retention_ms,
            chunk_bytes: chunk_bytes.ok_or(Malformed)? as u32,
            is_compressed: input.byte()? != 0,
            duplicate_policy: DuplicatePolicy::numbered(input.byte()?.into())?,
            ignored_interval_ms: input.number()?,
            ignored_difference: input.double()?,
        })
    }
}

/// Names with values, in the order in which they were given. A clone shares them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Labels(Arc<[u8]>);

impl Default for Labels {
    fn default() -> Labels {
        Labels(Arc::from(&[][..]))
    }
}

impl<'a> FromIterator<(&'a [u8], &'a [u8])> for Labels {
    fn from_iter<I: IntoIterator<Item = (&'a [u8], &'a [u8])>>(pairs: I) -> Labels {
        let mut bytes = Vec::new();
        for (name, value) in pairs {
            put_bytes(&mut bytes, name);
            put_bytes(&mut bytes, value);
        }
        Labels(bytes.into())
    }
}

impl Labels {
    /// The inverse of [`Labels::as_bytes`].
    ///
    /// # Errors
    /// The bytes are not pairs of strings.
    pub fn of_bytes(bytes: &[u8]) -> Result<Labels, Malformed> {
        Reader::read_all(bytes, |input| input.bytes().and_then(|_| input.bytes()).map(drop))?;
        Ok(Labels(bytes.into()))
    }

    /// Each name and value, with its length.
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    /// The names with their values.
    pub fn iter(&self) -> impl Iterator<Item = (&[u8], &[u8])> + Clone {
        let mut input = Reader::new(&self.0);
        std::iter::from_fn(move || Some((input.bytes().ok()?, input.bytes().ok()?)))
    }

    /// The first value of this name.
    pub fn get(&self, name: &[u8]) -> Option<&[u8]> {
        self.iter().find(|(known, _)| *known == name).map(|(_, value)| value)
    }
}
