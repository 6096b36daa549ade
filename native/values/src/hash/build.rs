//! Builds a hash's image field by field, for a hash that is only going to be stored.
//!
//! No lookups are needed, so no table is built. Duplicate names are detected at the end, from the
//! hashes of all names.

use ferric_engine::Malformed;

use super::Field;
use super::packed::{Packed, write, write_header};
use crate::table::Table;

/// An image under construction.
pub struct Builder {
    /// Starts with a header for the announced number of fields.
    image: Vec<u8>,
    header: usize,
    /// The hash of each name.
    hashes: Vec<u64>,
    expiring: usize,
    last_expiry: u64,
}

/// The image of a hash.
pub struct Built {
    /// The image as it is stored.
    pub image: Vec<u8>,
    /// Whether any field expires.
    pub expiring: bool,
    /// When the last field expires, if all do; else 0.
    pub last_expiry: u64,
}

impl Builder {
    /// Starts a hash with an expected `len` fields.
    pub fn new(len: usize) -> Builder {
        let mut image = Vec::new();
        write_header(&mut image, len, false);
        let header = image.len();
        Builder { image, header, hashes: Vec::new(), expiring: 0, last_expiry: 0 }
    }

    /// Adds a field, whose name must be new.
    #[inline]
    pub fn add(&mut self, name: &[u8], field: Field<'_>) {
        write(&mut self.image, name, field);
        self.hashes.push(Table::hash(name));
        self.expiring += usize::from(field.expiry_ms != 0);
        self.last_expiry = self.last_expiry.max(field.expiry_ms);
    }

    /// Completes the image.
    ///
    /// # Errors
    /// A name occurs twice.
    pub fn finish(mut self) -> Result<Built, Malformed> {
        let (len, expiring) = (self.hashes.len(), self.expiring > 0);
        let mut header = Vec::new();
        write_header(&mut header, len, expiring);
        self.image.splice(..self.header, header);
        self.hashes.sort_unstable();
        let alike = self.hashes.windows(2).any(|two| two[0] == two[1]);
        if alike && has_duplicates(Packed::of(&self.image)) {
            return Err(Malformed);
        }
        let last_expiry = if self.expiring == len { self.last_expiry } else { 0 };
        Ok(Built { image: self.image, expiring, last_expiry })
    }
}

/// Whether any name occurs twice.
fn has_duplicates(fields: Packed<'_>) -> bool {
    let mut names: Vec<&[u8]> = fields.entries().map(|(name, _)| name).collect();
    names.sort_unstable();
    names.windows(2).any(|two| two[0] == two[1])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Collection;
    use crate::hash::Hash;

    fn built(announced: usize, names: &[&[u8]], expiry_ms: u64) -> Result<Built, Malformed> {
        let mut builder = Builder::new(announced);
        names.iter().for_each(|name| builder.add(name, Field { value: b"value", expiry_ms }));
        builder.finish()
    }

    #[test]
    fn the_image_is_a_hash_however_many_fields_were_announced() {
        for (announced, expiry_ms) in [(0, 0), (2, 0), (100, 7), (usize::MAX, 0)] {
            let Built { image, expiring, last_expiry } =
                built(announced, &[b"b", b"a"], expiry_ms).expect("different names");
            assert_eq!((expiring, last_expiry), (expiry_ms > 0, expiry_ms));
            let hash = Hash::decode(&image).expect("well-formed");
            let field = Some(Field { value: b"value", expiry_ms });
            assert_eq!(hash.view().live(0).len(), 2);
            assert_eq!([&b"a"[..], b"b"].map(|name| hash.view().live(0).get(name)), [field; 2]);
        }
    }

    #[test]
    fn duplicate_names_are_rejected() {
        assert!(built(3, &[b"a", b"b", b"a"], 0).is_err());
        let image = |names| built(3, names, 0).expect("different names").image;
        assert!(!has_duplicates(Packed::of(&image(&[b"a", b"b", b"c"]))));
    }
}
