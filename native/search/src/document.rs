//! Extraction of the indexed fields from a hash or a JSON document.
//!
//! This is the part of indexing that needs no index, so it can run outside the index's lock.

use std::sync::Arc;

use ferric_values::json::Json;
use ferric_values::json::path::{Budget, Path};
use ferric_values::numbers::parse_f64;
use xxhash_rust::xxh3::Xxh3Default;

use crate::context::{Context, WorkMeter};
use crate::error::{Error, Result, excerpt, invalid};
use crate::geo::Point;
use crate::language::{Language, STEM_MARKER};
use crate::limits::MAX_FIELD_VALUES;
use crate::row::{Cell, Row};
use crate::schema::{
    Definition, Field, FieldType, Filter, KeyType, Property, Stemming, VectorOptions,
};
use crate::shape::Shape;
use crate::vector::{self, Vector};
use crate::words;

/// Positions between the strings of an array, so that no phrase spans two of them.
const POSITIONS_BETWEEN_VALUES: u32 = 100;

/// Set in the position of a word of a Chinese text that does not touch the word before it. A gap in
/// the positions would also keep phrases from spanning punctuation.
pub(crate) const DETACHED: u32 = 1 << 31;
const _: () =
    assert!(MAX_FIELD_VALUES * (POSITIONS_BETWEEN_VALUES as usize + 1) < DETACHED as usize);

/// How often the evaluation of a `FILTER` may poll its context. That is after about half a million
/// units of work, or 128 MiB of values.
const MAX_FILTER_POLLS: u32 = 256;

/// The value of a key.
#[derive(Clone, Copy)]
pub enum Source<'a> {
    /// The unexpired fields of a hash, with their values.
    Hash(&'a [(&'a [u8], &'a [u8])]),
    /// A JSON document.
    Json(&'a Json),
}

/// The indexed fields of one value.
pub struct Document {
    /// One for each field of the schema, or the reason why the key is not indexed.
    pub(crate) values: Result<Vec<Option<Value>>>,
    /// The fields whose first JSON match is not their first value, so that a query which returns
    /// them has to read the document.
    pub(crate) converted: Vec<usize>,
    /// A hash of the above, by which an index recognizes an unchanged document.
    pub(crate) fingerprint: u128,
}

/// The contents of one field.
pub(crate) enum Value {
    /// Tags or words, each with its position.
    Terms {
        terms: Vec<(Vec<u8>, u32)>,
        sort_key: Option<Arc<[u8]>>,
    },
    Numbers(Vec<f64>),
    Points(Vec<Point>),
    /// `None` for a JSON null.
    Shape(Option<Box<Shape>>),
    /// The elements of one or more vectors.
    Vector(Vector),
}

/// How the text of one document is read.
struct Analyzer<'a> {
    definition: &'a Definition,
    language: Language,
}

impl Definition {
    /// The document of a key, or `None` if the index's `FILTER` rejects it. If the filter cannot be
    /// evaluated, the document records that as its failure.
    pub fn document(&self, key: &[u8], source: Source<'_>) -> Option<Document> {
        match self.filter.as_ref().map_or(Ok(true), |it| self.passes(it, key, source)) {
            Ok(passes) => passes.then(|| self.extract(source)),
            Err(cause) => {
                let values = Err(invalid!("FILTER: {cause}"));
                Some(Document {
                    fingerprint: fingerprint(&values, &[]),
                    values,
                    converted: Vec::new(),
                })
            }
        }
    }

    fn passes(&self, filter: &Filter, key: &[u8], source: Source<'_>) -> Result<bool> {
        let cell = |property: &Property| match (property, source) {
            (Property::Key, _) => Ok(Cell::Text(key.into())),
            (Property::Field(at), _) => first_value(&self.fields[*at], source),
            (Property::Other(name), Source::Hash(pairs)) => {
                Ok(hash_field(pairs, name).map_or(Cell::Missing, |text| Cell::Text(text.into())))
            }
            (Property::Other(_), Source::Json(_)) => Ok(Cell::Missing),
        };
        let cells = filter.properties.iter().map(cell).collect::<Result<_>>()?;
        // A count, unlike a time limit, gives every node the same result.
        let polls = std::cell::Cell::new(0);
        let interrupted = &|| polls.replace(polls.get() + 1) >= MAX_FILTER_POLLS;
        let context = Context { now_ms: 0, visible: None, interrupted, grant_memory: &|_| true };
        let row = Row { cells, rest: Vec::new() };
        filter.expression.holds(&row, &WorkMeter::new(&context)).map_err(|error| match error {
            Error::Interrupted => invalid!("the expression takes too many steps"),
            error => error,
        })
    }

    /// Reads the indexed fields of a value, regardless of a `FILTER`. If one does not fit its field,
    /// the document records the failure, and [`Index::put`](crate::Index::put) leaves the key out
    /// and counts it.
    pub fn extract(&self, source: Source<'_>) -> Document {
        let analyzer = Analyzer { definition: self, language: self.language_of(source) };
        let mut converted = Vec::new();
        let values: Result<Vec<_>> = (self.fields.iter().enumerate())
            .map(|(at, field)| {
                self.extract_field(field, source, &analyzer, || converted.push(at))
                    .map_err(|cause| invalid!("Field `{}`: {cause}", excerpt(&field.name)))
            })
            .collect();
        Document { fingerprint: fingerprint(&values, &converted), values, converted }
    }

    /// As in Redis, a document that names no known language has that of the index.
    fn language_of(&self, source: Source<'_>) -> Language {
        let named = self.language_field.as_ref().and_then(|field| match (source, &field.path) {
            (Source::Hash(pairs), _) => Language::named(hash_field(pairs, &field.identifier)?),
            (Source::Json(root), Some(path)) => match find(path, root).ok()?.first()? {
                Json::String(name) => Language::named(name.as_bytes()),
                _ => None,
            },
            (Source::Json(_), None) => None,
        });
        named.unwrap_or(self.language)
    }

    fn extract_field(
        &self,
        field: &Field,
        source: Source<'_>,
        analyzer: &Analyzer<'_>,
        note_converted: impl FnOnce(),
    ) -> Result<Option<Value>> {
        match (source, &field.path) {
            (Source::Hash(pairs), None) => hash_field(pairs, &field.identifier)
                .map(|value| from_strings(field, &[value], analyzer))
                .transpose(),
            (Source::Json(root), Some(path)) => {
                let found = find(path, root)?;
                if matches!(
                    found[..],
                    [Json::Array(_) | Json::Boolean(_), ..] | [Json::Null, _, ..]
                ) {
                    note_converted();
                }
                from_json(field, found, analyzer)
            }
            _ if self.key_type() == KeyType::Hash => Err(invalid!("the key is not a hash")),
            _ => Err(invalid!("the key is not a JSON document")),
        }
    }
}

/// The value of a field for the index's `FILTER`. Of several in JSON, that is the first.
fn first_value(field: &Field, source: Source<'_>) -> Result<Cell> {
    let found = match (source, &field.path) {
        (Source::Json(root), Some(path)) => find(path, root)?,
        (Source::Json(_), None) => Vec::new(),
        (Source::Hash(pairs), _) => {
            let Some(text) = hash_field(pairs, &field.identifier) else { return Ok(Cell::Missing) };
            let number = matches!(field.kind, FieldType::Numeric).then(|| parse_f64(text));
            return Ok(number.flatten().map_or_else(|| Cell::Text(text.into()), Cell::Stored));
        }
    };
    let first = match found[..] {
        [Json::Array(elements), ..] => elements.front(),
        _ => found.first().copied(),
    };
    Ok(match first {
        None => Cell::Missing,
        Some(Json::String(text)) => Cell::Text(text.as_bytes().into()),
        Some(Json::Boolean(value)) => Cell::Stored(u8::from(*value).into()),
        Some(value) => value.as_f64().map_or(Cell::Null, Cell::Stored),
    })
}

pub(crate) fn hash_field<'a>(pairs: &[(&[u8], &'a [u8])], name: &[u8]) -> Option<&'a [u8]> {
    pairs.iter().find(|(field, _)| *field == name).map(|(_, value)| *value)
}

/// The values that a path selects.
pub(crate) fn find<'j>(path: &Path, root: &'j Json) -> Result<Vec<&'j Json>> {
    match path.find(root, &mut Budget::long()) {
        Ok(matches) => Ok(matches.values().collect()),
        Err(_) => Err(invalid!("the JSONPath takes too many steps")),
    }
}

fn from_json(field: &Field, found: Vec<&Json>, analyzer: &Analyzer<'_>) -> Result<Option<Value>> {
    let mut values = match (&field.kind, found.as_slice()) {
        // As in Redis, another field that is null has no value but is not missing.
        (_, []) | (FieldType::Vector(_), [Json::Null]) => return Ok(None),
        (FieldType::Vector(options), _) => return json_vectors(options, &found).map(Some),
        (_, [Json::Array(elements)]) => elements.iter().collect(),
        _ => found,
    };
    values.retain(|value| !matches!(value, Json::Null));
    check_count(values.len())?;
    let mismatch =
        |value: &Json| invalid!("a JSON {} is not {}", value.type_name(), field.kind.name());
    if let FieldType::Numeric = field.kind {
        let numbers = values.iter().map(|value| value.as_f64().ok_or_else(|| mismatch(value)));
        return Ok(Some(Value::Numbers(numbers.collect::<Result<_>>()?)));
    }
    let strings = values.iter().map(|value| match (value, &field.kind) {
        (Json::String(text), _) => Ok(text.as_bytes()),
        (Json::Boolean(true), FieldType::Tag { .. }) => Ok(&b"true"[..]),
        (Json::Boolean(false), FieldType::Tag { .. }) => Ok(&b"false"[..]),
        _ => Err(mismatch(value)),
    });
    from_strings(field, &strings.collect::<Result<Vec<_>>>()?, analyzer).map(Some)
}

/// A path can select several vectors, or one array of them.
fn json_vectors(options: &VectorOptions, found: &[&Json]) -> Result<Value> {
    let arrays = match found {
        [Json::Array(inner)] if matches!(inner.front(), Some(Json::Array(_))) => {
            inner.iter().collect()
        }
        _ => found.to_vec(),
    };
    check_count(arrays.len().saturating_mul(options.dimensions))?;
    let prepare = |array: &Json| {
        let elements = match array {
            Json::Array(elements) if elements.len() == options.dimensions => {
                elements.iter().map(|element| Some(element.as_f64()? as f32)).collect()
            }
            _ => None,
        };
        let expected = || invalid!("expected an array of {} numbers", options.dimensions);
        vector::prepare(options, elements.ok_or_else(expected)?)
    };
    let vectors = arrays.into_iter().map(prepare).collect::<Result<Vec<_>>>()?;
    Ok(Value::Vector(vectors.concat().into()))
}

/// A hash field has one string, and a JSON path any number.
fn from_strings(field: &Field, strings: &[&[u8]], analyzer: &Analyzer<'_>) -> Result<Value> {
    let first = strings.first().copied();
    let sort_key = || match field.folds_sort_key() {
        true => first.map(|text| words::fold(text).into()),
        false => first.map(Arc::from),
    };
    let expected = |what: &str, text: &[u8]| -> Error {
        invalid!("expected {what}, found `{}`", excerpt(text))
    };
    Ok(match &field.kind {
        FieldType::Tag { separator, case_sensitive } => {
            let terms = tags(strings, *separator, *case_sensitive, field.index_empty)?;
            Value::Terms { terms, sort_key: sort_key() }
        }
        FieldType::Text { .. } => {
            let terms = positioned_words(field, strings, analyzer)?;
            Value::Terms { terms, sort_key: field.sortable.then(sort_key).flatten() }
        }
        FieldType::Numeric => {
            let parse = |text: &&[u8]| parse_f64(text).ok_or_else(|| expected("a number", text));
            Value::Numbers(strings.iter().map(parse).collect::<Result<_>>()?)
        }
        FieldType::Geo => {
            let parse = |text: &&[u8]| {
                Point::parse(text).ok_or_else(|| expected("a longitude and a latitude", text))
            };
            Value::Points(strings.iter().map(parse).collect::<Result<_>>()?)
        }
        FieldType::Shape(_) if strings.len() > 1 => return Err(invalid!("more than one shape")),
        FieldType::Shape(coordinates) => Value::Shape(
            first.map(|text| Shape::parse(text, *coordinates)).transpose()?.map(Box::new),
        ),
        FieldType::Vector(options) => {
            Value::Vector(vector::decode(options, first.unwrap_or_default())?)
        }
    })
}

fn tags(
    strings: &[&[u8]],
    separator: Option<u8>,
    case_sensitive: bool,
    index_empty: bool,
) -> Result<Vec<(Vec<u8>, u32)>> {
    let mut tags = Vec::new();
    for tag in strings.iter().flat_map(|text| text.split(|byte| Some(*byte) == separator)) {
        let tag = if separator.is_some() { tag.trim_ascii() } else { tag };
        if index_empty || !tag.is_empty() {
            tags.push((if case_sensitive { tag.to_vec() } else { words::fold(tag) }, 0));
            check_count(tags.len())?;
        }
    }
    Ok(tags)
}

fn positioned_words(
    field: &Field,
    strings: &[&[u8]],
    &Analyzer { definition, language }: &Analyzer<'_>,
) -> Result<Vec<(Vec<u8>, u32)>> {
    let marks_stems = definition.stemming(field) == Stemming::PerDocument;
    let detached = if language.splits_characters() { DETACHED } else { 0 };
    let (mut terms, mut position) = (Vec::new(), 0);
    for text in strings {
        let empty = (field.index_empty && text.is_empty()).then(|| (Vec::new(), false));
        let words = language.words_except(text, |word| definition.stop_words.contains(word));
        for (word, touches) in words.map(|(word, touches)| (word.folded, touches)).chain(empty) {
            if let Some(stem) = marks_stems.then(|| language.indexed_stem(&word)).flatten() {
                terms.push(([&[STEM_MARKER], &stem[..]].concat(), position));
            }
            terms.push((word, if touches { position } else { position | detached }));
            position += 1;
            check_count(terms.len())?;
        }
        position += POSITIONS_BETWEEN_VALUES;
    }
    Ok(terms)
}

fn check_count(count: usize) -> Result<()> {
    if count > MAX_FIELD_VALUES {
        return Err(invalid!("more than {MAX_FIELD_VALUES} values or words"));
    }
    Ok(())
}

fn fingerprint(values: &Result<Vec<Option<Value>>>, converted: &[usize]) -> u128 {
    let mut hasher = Xxh3Default::new();
    // Lengths and a marker after each field keep different documents from having equal bytes.
    let mut add = |marker: u32, bytes: &[u8]| {
        hasher.update(&(u64::from(marker) << 32 | bytes.len() as u64).to_le_bytes());
        hasher.update(bytes);
    };
    let values = values.as_deref().unwrap_or_else(|cause| {
        add(0, cause.to_string().as_bytes());
        &[]
    });
    for value in values {
        match value {
            None => (),
            Some(Value::Terms { terms, sort_key }) => {
                terms.iter().for_each(|(term, position)| add(*position, term));
                sort_key.iter().for_each(|key| add(u32::MAX - 1, key));
            }
            Some(Value::Numbers(numbers)) => add(0, bytemuck::cast_slice(numbers)),
            Some(Value::Points(points)) => points.iter().for_each(|point| {
                add(0, bytemuck::cast_slice(&[point.longitude, point.latitude]));
            }),
            Some(Value::Shape(shape)) => {
                for (ring, points) in (0..).zip(shape.iter().flat_map(|shape| shape.rings())) {
                    points.iter().for_each(|it| add(ring, bytemuck::cast_slice(&[it.x, it.y])));
                }
            }
            Some(Value::Vector(vector)) => add(0, bytemuck::cast_slice(vector)),
        }
        add(u32::MAX, &[u8::from(value.is_some())]);
    }
    converted.iter().for_each(|field| add(*field as u32, &[]));
    hasher.digest128()
}
