//! Differences of RedisJSON from RFC 9535 and from our commands. Commands that RedisJSON executed
//! must have the same effect when they are replayed here.

/// The rules by which paths are evaluated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dialect {
    /// FerricStore's own.
    Standard,
    /// RedisJSON's, with its version number (20803 for 2.8.3).
    Module(u32),
}

impl Dialect {
    /// Whether RedisJSON's rules apply. In every version, an index before the start of an array
    /// selects the first element, two missing values are not equal, and integers wrap around unless
    /// the command fails.
    pub fn is_module(self) -> bool {
        self != Dialect::Standard
    }

    /// Whether a document remains when its last member or element is deleted.
    pub fn keeps_empty_documents(self) -> bool {
        matches!(self, Dialect::Module(..80000))
    }

    /// Whether a filter on a scalar tests the scalar itself. Each release series stopped doing so
    /// in a patch release of its own.
    pub(super) fn filters_scalars(self) -> bool {
        matches!(
            self,
            Dialect::Module(
                ..20623 | 20700..20818 | 80000..80004 | 80100..80210 | 80300..80403 | 80500..80601,
            )
        )
    }

    /// Resolves an index, which counts from the end if it is negative.
    pub(super) fn place(self, index: i64, len: usize) -> Option<usize> {
        usize::try_from(index).ok().or_else(|| {
            let from_end = usize::try_from(index.unsigned_abs()).ok();
            from_end.and_then(|it| len.checked_sub(it)).or(self.is_module().then_some(0))
        })
    }
}
