//! The values that a request takes from a hit, from the index or from its document.

use std::sync::Arc;

use ferric_values::json::Json;
use ferric_values::json::path::Path;
use ferric_values::json::text::{self, Format, Printer};
use ferric_values::numbers::parse_f64;

use crate::document::{Source, find, hash_field};
use crate::error::{Result, invalid};
use crate::index::{FieldData, Index, TermIndex};
use crate::layout::DocId;
use crate::limits::MAX_RESULT_BYTES;
use crate::row::Cell;
use crate::schema::{Definition, FieldType, KeyType, parse_path};
use crate::words::fold;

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

impl Origin {
    pub fn loader(&self) -> Option<&Loader> {
        if let Origin::Document(loader) = self { Some(loader) } else { None }
    }

    /// The key, a field of the schema, or else a hash field or a path that begins with `$`.
    pub fn named(definition: &Definition, name: &[u8], wraps_json: bool) -> Result<Origin> {
        Ok(Origin::Document(match definition.field_named(name) {
            Some(field) => Loader::of_field(definition, field, wraps_json),
            None if name == b"__key" => return Ok(Origin::Key),
            None => {
                let is_path = definition.key_type() == KeyType::Json && name.starts_with(b"$");
                let path = is_path.then(|| parse_path(name)).transpose()?;
                Loader { hash_field: name.to_vec(), path, ..Loader::default() }
            }
        }))
    }
}

/// Reads one value of a document.
#[derive(Default)]
pub(crate) struct Loader {
    hash_field: Vec<u8>,
    path: Option<Arc<Path>>,
    /// The field whose index has the value, at least for most documents.
    indexed_field: Option<usize>,
    is_numeric: bool,
    /// Whether it reads a `SORTABLE` field as that is sorted: the first value that is not null.
    is_sort_key: bool,
    folds_case: bool,
}

impl Loader {
    /// Reads a field as it is returned. In dialect 3, Redis returns sort keys where it has them.
    pub fn of_field(definition: &Definition, at: usize, wraps_json: bool) -> Loader {
        let (loader, field) = (Loader::of_sort_key(definition, at), &definition.fields[at]);
        Loader {
            indexed_field: loader.indexed_field.filter(|_| !loader.folds_case),
            is_sort_key: field.sortable && field.path.is_some() && wraps_json,
            folds_case: false,
            ..loader
        }
    }

    /// Reads a field as it is sorted and grouped.
    pub fn of_sort_key(definition: &Definition, at: usize) -> Loader {
        let field = &definition.fields[at];
        let is_in_index = match field.kind {
            FieldType::Tag { .. } | FieldType::Numeric => field.indexed || field.sortable,
            FieldType::Text { .. } => field.sortable,
            _ => false,
        };
        Loader {
            hash_field: field.identifier.clone(),
            path: field.path.clone(),
            indexed_field: is_in_index.then_some(at),
            is_numeric: matches!(field.kind, FieldType::Numeric),
            is_sort_key: field.folds_sort_key() || field.sortable && field.path.is_some(),
            folds_case: field.folds_sort_key(),
        }
    }

    pub fn is_sort_key(&self) -> bool {
        self.is_sort_key
    }

    /// Whether it names one place in a document.
    pub fn is_direct(&self) -> bool {
        self.path.as_ref().is_none_or(|path| path.is_static())
    }

    pub fn hash_field(&self) -> &[u8] {
        &self.hash_field
    }

    /// Whether [`Loader::look_up`] may be called. The index does not have the text of JSON matches.
    pub fn reads_index(&self, wraps_json: bool) -> bool {
        let is_wrapped = wraps_json && self.path.is_some();
        self.indexed_field.is_some() && (!is_wrapped || self.is_sort_key && self.is_direct())
    }

    /// The value that [`Loader::load`] would return, if the index has it.
    #[inline]
    pub fn look_up(&self, index: &Index, id: DocId) -> Option<Cell> {
        let field = &index.fields[self.indexed_field?];
        if self.path.is_some() && field.converted.contains(id) {
            return None;
        }
        let first = match &field.data {
            FieldData::Terms(terms) => terms.sort_key(id).cloned().map(Cell::Text),
            FieldData::Numbers(numbers) => match numbers.values(id).first() {
                Some(number) => Some(Cell::exact(*number)?),
                None => None,
            },
            _ => return None,
        };
        let is_null = || self.path.is_some() && !self.is_sort_key && field.present.contains(id);
        Some(first.unwrap_or_else(|| if is_null() { Cell::Null } else { Cell::Missing }))
    }

    /// The index from which [`Loader::look_up`] returns every text as it is.
    pub fn terms<'i>(&self, index: &'i Index) -> Option<&'i TermIndex> {
        let field = &index.fields[self.indexed_field?];
        field.terms().filter(|_| self.path.is_none() || field.converted.is_empty())
    }

    pub fn load(&self, source: Source<'_>, wraps_json: bool) -> Result<Cell> {
        let found = match (source, &self.path) {
            (Source::Json(root), Some(path)) => find(path, root)?,
            (Source::Json(_), None) => return Ok(Cell::Missing),
            (Source::Hash(pairs), _) => {
                return Ok(match hash_field(pairs, &self.hash_field) {
                    None => Cell::Missing,
                    Some(text) if self.folds_case => Cell::Text(fold(text).into()),
                    Some(text) => self.cell_of(text),
                });
            }
        };
        Ok(match found[..] {
            [] => Cell::Missing,
            [only] if self.is_sort_key && !matches!(only, Json::Array(_)) => sort_key(&found)?,
            [first, ..] if wraps_json => {
                Cell::printed(first_element(first)?, json_text(&found, true)?)
            }
            _ if self.is_sort_key => sort_key(&found)?,
            [first, ..] => json_cell(first)?,
        })
    }

    fn cell_of(&self, text: &[u8]) -> Cell {
        match self.is_numeric.then(|| parse_f64(text)).flatten() {
            Some(number) => number_cell(number, || text.to_vec()),
            None => Cell::Text(text.into()),
        }
    }

    /// The cell that [`Loader::load`] has returned on another node, which has sent only its text.
    pub fn restore(&self, text: &[u8], wraps_json: bool) -> Result<Cell> {
        let is_wrapped = wraps_json && self.path.is_some() && text.starts_with(b"[");
        let text_if_wrapped = str::from_utf8(text).ok().filter(|_| is_wrapped);
        Ok(match text_if_wrapped.and_then(|it| text::parse(it).ok()) {
            Some(Json::Array(matches)) => match matches.front() {
                Some(first) => Cell::printed(first_element(first)?, text),
                None => Cell::Text(text.into()),
            },
            _ => self.cell_of(text),
        })
    }
}

fn number_cell(number: f64, text: impl FnOnce() -> Vec<u8>) -> Cell {
    Cell::exact(number).unwrap_or_else(|| Cell::printed(Cell::Stored(number), text()))
}

fn json_cell(value: &Json) -> Result<Cell> {
    Ok(match value {
        Json::Null => Cell::Null,
        Json::Boolean(value) => Cell::Stored(u8::from(*value).into()),
        Json::Integer(number) => number_cell(*number as f64, || number.to_string().into()),
        Json::Unsigned(number) => number_cell(*number as f64, || number.to_string().into()),
        Json::Double(number) => Cell::Stored(*number),
        Json::String(text) => Cell::Text(text.as_bytes().into()),
        Json::Array(_) | Json::Object(_) => Cell::Text(json_text(&[value], false)?.into()),
    })
}

/// What steps compute with in dialect 3: the first match, or the first element if that is an array.
fn first_element(first_match: &Json) -> Result<Cell> {
    let value = match first_match {
        Json::Array(elements) => elements.front().unwrap_or(&Json::Null),
        value => value,
    };
    json_cell(value).map(|cell| cell.value().clone())
}

/// The first value that the index has of these matches.
fn sort_key(found: &[&Json]) -> Result<Cell> {
    let is_value = |value: &&Json| !matches!(value, Json::Null);
    let first = match found {
        [Json::Array(elements)] => elements.iter().find(is_value),
        _ => found.iter().copied().find(is_value),
    };
    match first {
        None => Ok(Cell::Missing),
        Some(Json::Boolean(value)) => Ok(Cell::Text(value.to_string().into_bytes().into())),
        Some(value) => json_cell(value),
    }
}

/// The text of the array of the values, or of the first value.
pub(crate) fn json_text(values: &[&Json], as_array: bool) -> Result<Vec<u8>> {
    let mut text = Vec::new();
    let mut printer = Printer::new(&mut text, Format::default(), MAX_RESULT_BYTES);
    let printed = match values.first() {
        Some(first) if !as_array => printer.value(first),
        _ => printer.array(values.iter().copied()),
    };
    printed.map_err(|_| invalid!("The result is larger than {MAX_RESULT_BYTES} bytes"))?;
    Ok(text)
}
