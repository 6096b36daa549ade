//! The values that a request takes from a hit and its document.

use std::sync::Arc;

use ferric_values::json::Json;
use ferric_values::json::path::Path;
use ferric_values::json::text::{Format, Printer};
use ferric_values::numbers::parse_f64;

use crate::document::{Source, find, hash_field};
use crate::error::Result;
use crate::limits::MAX_RESULT_BYTES;
use crate::results::{Cell, too_large};
use crate::schema::{Definition, Field, FieldType, KeyType, parse_path};
use crate::words::fold;

/// Integers up to this magnitude are exact as an `f64`.
const MAX_EXACT_INTEGER: u64 = 1 << f64::MANTISSA_DIGITS;

pub(crate) struct Column {
    pub name: Vec<u8>,
    pub origin: Origin,
}

pub(crate) enum Origin {
    Key,
    Score,
    /// By the position of the vector clause.
    Distance(usize),
    Document(Loader),
    /// Set by a step of the aggregation.
    Computed,
}

/// Reads one value from a document.
pub(crate) struct Loader {
    hash_field: Vec<u8>,
    path: Option<Arc<Path>>,
    is_numeric: bool,
    folds_case: bool,
}

impl Loader {
    pub fn of_field(field: &Field) -> Loader {
        Loader {
            hash_field: field.identifier.clone(),
            path: field.path.clone(),
            is_numeric: matches!(field.kind, FieldType::Numeric),
            folds_case: false,
        }
    }

    /// Reads a field as it is sorted and grouped.
    pub fn of_sort_key(field: &Field) -> Loader {
        Loader { folds_case: field.folds_sort_key(), ..Loader::of_field(field) }
    }

    /// Reads a field of the schema, or else a hash field or a path that begins with `$`.
    pub fn named(definition: &Definition, name: &[u8]) -> Result<Loader> {
        if let Some(field) = definition.field_named(name) {
            return Ok(Loader::of_field(&definition.fields[field]));
        }
        let is_path = definition.key_type() == KeyType::Json && name.starts_with(b"$");
        let path = is_path.then(|| parse_path(name)).transpose()?;
        Ok(Loader { hash_field: name.to_vec(), path, is_numeric: false, folds_case: false })
    }

    pub fn load(&self, source: Source<'_>, wraps_json: bool) -> Result<Cell> {
        let found = match (source, &self.path) {
            (Source::Json(root), Some(path)) => find(path, root)?,
            (Source::Json(_), None) => return Ok(Cell::Missing),
            (Source::Hash(pairs), _) => {
                let Some(text) = hash_field(pairs, &self.hash_field) else {
                    return Ok(Cell::Missing);
                };
                return Ok(match self.is_numeric.then(|| parse_f64(text)).flatten() {
                    Some(number) if number.abs() < MAX_EXACT_INTEGER as f64 => Cell::Stored(number),
                    _ if self.folds_case => Cell::Text(fold(text).into()),
                    _ => Cell::Text(text.into()),
                });
            }
        };
        Ok(match found.first() {
            None => Cell::Missing,
            Some(_) if wraps_json => Cell::Text(json_text(&found, true)?),
            Some(Json::Null) => Cell::Null,
            Some(Json::Boolean(value)) => Cell::Stored(u8::from(*value).into()),
            Some(Json::Integer(number)) if number.unsigned_abs() <= MAX_EXACT_INTEGER => {
                Cell::Stored(*number as f64)
            }
            Some(Json::Double(number)) => Cell::Stored(*number),
            Some(Json::String(text)) => Cell::Text(text.as_bytes().into()),
            Some(_) => Cell::Text(json_text(&found, false)?),
        })
    }
}

/// The text of the array of the values, or of the first value.
pub(crate) fn json_text(values: &[&Json], as_array: bool) -> Result<Box<[u8]>> {
    let mut text = Vec::new();
    let mut printer = Printer::new(&mut text, Format::default(), MAX_RESULT_BYTES);
    let printed = match values.first() {
        Some(first) if !as_array => printer.value(first),
        _ => printer.array(values.iter().copied()),
    };
    printed.map_err(|_| too_large())?;
    Ok(text.into())
}
