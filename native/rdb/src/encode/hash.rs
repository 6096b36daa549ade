//! Hashes. Those with expiring fields use Redis 7.4's types, because no older type can represent
//! them.

use super::Writer;
use crate::ValueType;
use crate::packed::canonical_integer;
use crate::packed::listpack::Builder;

impl Writer {
    /// A hash of `len` fields that Redis keeps as a hash table.
    pub fn hash<'a>(&mut self, len: usize, fields: impl IntoIterator<Item = (&'a [u8], &'a [u8])>) {
        self.begin_hash(len);
        for (field, value) in fields {
            self.put_string(field);
            self.put_string(value);
        }
    }

    /// Begins a hash. Each field follows as two [elements](Writer::element).
    pub fn begin_hash(&mut self, len: usize) {
        self.begin(ValueType::Hash);
        self.put_count(len as u64);
    }

    /// A small hash.
    pub fn small_hash<'a>(&mut self, fields: impl IntoIterator<Item = (&'a [u8], &'a [u8])>) {
        let mut pack = Builder::default();
        for (field, value) in fields {
            pack.push(field);
            pack.push(value);
        }
        if !pack.is_portable() {
            let texts = pack.into_texts();
            let fields = texts.as_chunks::<2>().0.iter().map(|it| (&it[0][..], &it[1][..]));
            return self.hash(fields.len(), fields);
        }
        self.begin(ValueType::HashListpack);
        self.put_string(&pack.finish());
    }

    /// A hash of `len` fields that Redis keeps as a hash table, some of which expire. Expiry times
    /// are Unix milliseconds, or 0 for never. `earliest` is the smallest of them.
    pub fn expiring_hash<'a>(
        &mut self,
        len: usize,
        earliest: u64,
        fields: impl IntoIterator<Item = (&'a [u8], &'a [u8], u64)>,
    ) {
        self.begin_expiring_hash(len, earliest);
        for (field, value, expiry_ms) in fields {
            self.expiring_field(earliest, field, value, expiry_ms);
        }
    }

    /// A hash as Valkey 9 writes it: each field with its expiry, -1 for never.
    pub fn valkey_hash<'a>(
        &mut self,
        fields: impl ExactSizeIterator<Item = (&'a [u8], &'a [u8], i64)>,
    ) {
        self.begin_valkey_hash(fields.len());
        fields.for_each(|(field, value, expiry_ms)| self.valkey_field(field, value, expiry_ms));
    }

    /// Begins an [`Writer::expiring_hash`].
    pub fn begin_expiring_hash(&mut self, len: usize, earliest: u64) {
        self.begin(ValueType::HashMetadata);
        self.put_u64_le(earliest);
        self.put_count(len as u64);
    }

    /// The next field of an [`Writer::expiring_hash`].
    pub fn expiring_field(&mut self, earliest: u64, field: &[u8], value: &[u8], expiry_ms: u64) {
        self.put_count(match expiry_ms {
            0 => 0,
            _ => (expiry_ms - earliest).saturating_add(1),
        });
        self.put_string(field);
        self.put_string(value);
    }

    /// Begins a [`Writer::valkey_hash`].
    pub fn begin_valkey_hash(&mut self, len: usize) {
        self.begin(ValueType::ValkeyHash);
        self.put_count(len as u64);
    }

    /// The next field of a [`Writer::valkey_hash`].
    pub fn valkey_field(&mut self, field: &[u8], value: &[u8], expiry_ms: i64) {
        self.put_string(field);
        self.put_string(value);
        self.put_u64_le(expiry_ms as u64);
    }

    /// A small hash with expiring fields. They must be sorted by expiry, with those that never
    /// expire last.
    pub fn small_expiring_hash<'a>(
        &mut self,
        earliest: u64,
        fields: impl IntoIterator<Item = (&'a [u8], &'a [u8], u64)>,
    ) {
        let mut pack = Builder::default();
        for (field, value, expiry_ms) in fields {
            pack.push(field);
            pack.push(value);
            pack.push_integer(expiry_ms as i64);
        }
        if !pack.is_portable() {
            let texts = pack.into_texts();
            let expiry = |text| canonical_integer(text).map_or(0, |at_ms| at_ms as u64);
            let fields =
                texts.as_chunks::<3>().0.iter().map(|it| (&it[0][..], &it[1][..], expiry(&it[2])));
            return self.expiring_hash(fields.len(), earliest, fields);
        }
        self.begin(ValueType::HashListpackEx);
        self.put_u64_le(earliest);
        self.put_string(&pack.finish());
    }
}
