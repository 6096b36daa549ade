//! Which writes to an existing document cannot make its index larger.

use super::{Definition, FieldType, KeyType};

impl Definition {
    /// Whether setting a hash field, or the value at a JSON path, can grow the index of a document.
    ///
    /// The number in a hash field counts as free, because its slot exists for every document.
    pub fn may_grow_with(&self, target: &[u8]) -> bool {
        if self.key_type() == KeyType::Json {
            let target = leading_names(target);
            return self.fields.iter().any(|field| {
                leading_names(&field.identifier).iter().zip(&target).all(|(a, b)| a == b)
            });
        }
        let numbers = self.fields.iter().filter(|it| matches!(it.kind, FieldType::Numeric));
        let numeric_uses = numbers.filter(|field| field.identifier == target).count();
        self.hash_fields().filter(|name| *name == target).count() > numeric_uses
    }
}

/// The plain member names with which a path begins. Two paths whose names differ select separate
/// values, unless a filter refers to the root.
fn leading_names(path: &[u8]) -> Vec<&[u8]> {
    let path = path.strip_prefix(b"$").unwrap_or(path);
    let path = path.strip_prefix(b".").unwrap_or(path);
    let before_bracket = path.split(|byte| *byte == b'[').next().filter(|_| !path.contains(&b'$'));
    let is_plain = |name: &&[u8]| {
        !name.is_empty() && name.iter().all(|byte| byte.is_ascii_alphanumeric() || *byte == b'_')
    };
    before_bracket.unwrap_or_default().split(|byte| *byte == b'.').take_while(is_plain).collect()
}
