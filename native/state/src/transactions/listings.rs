//! Watches on the result of KEYS, SCAN, DBSIZE and RANDOMKEY, for embedded transactions.
//!
//! Repeating such a command at the commit would block all writers for as long as it takes, and the
//! pages of a scan shift with keys that it does not return.

use ferric_commands::Args;
use ferric_engine::Change;
use ferric_values::pattern::{is_option, matches};

/// Writers match their keys under a shard's lock, so a longer pattern stands for all keys.
const MAX_PATTERN_BYTES: usize = 256;

/// The keys of a database that a command could have returned or counted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listing {
    pub(super) db: u16,
    /// `None` for all keys.
    pattern: Option<Box<[u8]>>,
    /// An overwritten key may have another type.
    has_type: bool,
}

impl Listing {
    /// What a command with the trait `ListsKeys` depends on.
    pub fn of(db: u16, args: Args<'_>) -> Listing {
        let options = args.get(2..).unwrap_or_default().as_chunks::<2>().0.iter();
        let value_of = |name| options.clone().rfind(|it| is_option(it[0], name)).map(|it| it[1]);
        let pattern =
            if is_option(args[0], "keys") { args.get(1).copied() } else { value_of("match") };
        // Unlike `matches`, these commands let a star match the empty key.
        let pattern = pattern.filter(|it| it.len() <= MAX_PATTERN_BYTES && *it != b"*");
        Listing { db, pattern: pattern.map(Box::from), has_type: value_of("type").is_some() }
    }

    /// A listing that covers all others of this database.
    pub(super) fn of_everything(db: u16) -> Listing {
        Listing { db, pattern: None, has_type: true }
    }

    /// Whether this change of a key could change the command's reply.
    pub(super) fn is_changed_by(&self, db: u16, key: &[u8], change: Change) -> bool {
        db == self.db
            && (self.has_type || matches!(change, Change::Created | Change::Deleted))
            && self.pattern.as_ref().is_none_or(|pattern| matches(pattern, key))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_listing_depends_on_the_keys_that_match_its_last_pattern() {
        let scan = Listing::of(0, &[b"SCAN", b"0", b"match", b"b*", b"MATCH", b"a*"]);
        assert_eq!(scan, Listing::of(0, &[b"keys", b"a*"]));
        assert!(scan.is_changed_by(0, b"a1", Change::Created));
        assert!(scan.is_changed_by(0, b"a1", Change::Deleted));
        assert!(!scan.is_changed_by(0, b"a1", Change::Updated));
        assert!(!scan.is_changed_by(0, b"b1", Change::Created));
        assert!(!scan.is_changed_by(1, b"a1", Change::Created));
        let typed = Listing::of(0, &[b"SCAN", b"0", b"TYPE", b"hash"]);
        assert!(typed.is_changed_by(0, b"b1", Change::Updated));
        assert!(Listing::of(0, &[b"KEYS", b"*"]).is_changed_by(0, b"", Change::Created));
    }
}
