//! One field of a schema.

use std::sync::Arc;

use ferric_values::json::path::Path;

use super::{KeyType, VectorOptions};
use crate::arguments::{Arguments, keyword, non_negative};
use crate::error::{Result, excerpt, invalid, unsupported};
use crate::shape::Coordinates;

pub(crate) enum FieldType {
    Tag { separator: Option<u8>, case_sensitive: bool },
    Text { weight: f64, stemmed: bool },
    Numeric,
    Geo,
    Shape(Coordinates),
    Vector(VectorOptions),
}

impl FieldType {
    pub fn name(&self) -> &'static str {
        match self {
            FieldType::Tag { .. } => "TAG",
            FieldType::Text { .. } => "TEXT",
            FieldType::Numeric => "NUMERIC",
            FieldType::Geo => "GEO",
            FieldType::Shape(_) => "GEOSHAPE",
            FieldType::Vector(_) => "VECTOR",
        }
    }
}

pub(crate) struct Field {
    /// The hash field, or the text of the JSON path.
    pub identifier: Vec<u8>,
    /// Set in an index on JSON.
    pub path: Option<Arc<Path>>,
    /// Its name in queries.
    pub name: Vec<u8>,
    pub kind: FieldType,
    pub sortable: bool,
    /// `UNF`: a sortable field keeps its case.
    pub unnormalized: bool,
    /// `false` with `NOINDEX`.
    pub indexed: bool,
    pub index_empty: bool,
    pub index_missing: bool,
    /// Only reported: suffix and infix patterns work on every field.
    pub suffix_trie: bool,
}

impl Field {
    /// Parses the arguments that follow a field's identifier.
    pub fn parse(
        identifier: &[u8],
        key_type: KeyType,
        arguments: &mut Arguments<'_>,
    ) -> Result<Field> {
        let name = if arguments.accept("AS") { arguments.value("AS")? } else { identifier };
        let is_json = key_type == KeyType::Json;
        let mut field = Field {
            identifier: identifier.to_vec(),
            path: is_json.then(|| parse_path(identifier)).transpose()?,
            name: name.to_vec(),
            kind: parse_type(name, key_type, arguments)?,
            sortable: false,
            unnormalized: false,
            indexed: true,
            index_empty: false,
            index_missing: false,
            suffix_trie: false,
        };
        // Redis's order of options decides whether a word such as `weight` begins the next field.
        while field.parse_type_option(arguments)? {}
        while field.parse_common_option(arguments) {}
        if field.sortable && matches!(field.kind, FieldType::Vector(_)) {
            return Err(invalid!("Vector field `{}` cannot be SORTABLE", excerpt(name)));
        }
        let keeps_case = matches!(
            field.kind,
            FieldType::Numeric | FieldType::Geo | FieldType::Tag { case_sensitive: true, .. }
        );
        field.unnormalized |= field.sortable && (is_json || keeps_case);
        Ok(field)
    }

    /// Whether values are sorted and grouped in lower case.
    pub fn folds_sort_key(&self) -> bool {
        self.sortable && !self.unnormalized
    }

    fn parse_type_option(&mut self, arguments: &mut Arguments<'_>) -> Result<bool> {
        let has_words = matches!(self.kind, FieldType::Tag { .. } | FieldType::Text { .. });
        match &mut self.kind {
            FieldType::Tag { separator, .. } if arguments.accept("SEPARATOR") => {
                let text = arguments.value("SEPARATOR")?;
                let [byte] = text else {
                    let text = excerpt(text);
                    return Err(invalid!("Tag separator must be a single character. Got `{text}`"));
                };
                *separator = Some(*byte);
            }
            FieldType::Tag { case_sensitive, .. } if arguments.accept("CASESENSITIVE") => {
                *case_sensitive = true;
            }
            FieldType::Text { weight, .. } if arguments.accept("WEIGHT") => {
                *weight = non_negative(arguments.value("WEIGHT")?, "weight")?;
            }
            FieldType::Text { stemmed, .. } if arguments.accept("NOSTEM") => *stemmed = false,
            FieldType::Text { .. } if arguments.accept("PHONETIC") => {
                return Err(unsupported("Option", b"PHONETIC"));
            }
            _ if has_words && arguments.accept("WITHSUFFIXTRIE") => self.suffix_trie = true,
            _ if has_words && arguments.accept("INDEXEMPTY") => self.index_empty = true,
            _ if arguments.accept("INDEXMISSING") => self.index_missing = true,
            _ => return Ok(false),
        }
        Ok(true)
    }

    fn parse_common_option(&mut self, arguments: &mut Arguments<'_>) -> bool {
        if arguments.accept("SORTABLE") {
            self.sortable = true;
            self.unnormalized = arguments.accept("UNF");
        } else if arguments.accept("NOINDEX") {
            self.indexed = false;
        } else {
            return false;
        }
        true
    }
}

fn parse_type(name: &[u8], key_type: KeyType, arguments: &mut Arguments<'_>) -> Result<FieldType> {
    let kind = arguments.next();
    let kind = kind.ok_or_else(|| invalid!("Field `{}` does not have a type", excerpt(name)))?;
    Ok(match keyword(kind).as_str() {
        "TAG" => {
            let separator = (key_type == KeyType::Hash).then_some(b',');
            FieldType::Tag { separator, case_sensitive: false }
        }
        "TEXT" => FieldType::Text { weight: 1.0, stemmed: true },
        "NUMERIC" => FieldType::Numeric,
        "GEO" => FieldType::Geo,
        "VECTOR" => FieldType::Vector(VectorOptions::parse(arguments)?),
        "GEOSHAPE" if arguments.accept("FLAT") => FieldType::Shape(Coordinates::Flat),
        "GEOSHAPE" => {
            arguments.accept("SPHERICAL");
            FieldType::Shape(Coordinates::Spherical)
        }
        _ => return Err(invalid!("Invalid field type for field `{}`", excerpt(name))),
    })
}

pub(crate) fn parse_path(text: &[u8]) -> Result<Arc<Path>> {
    let path = str::from_utf8(text).ok().and_then(|text| Path::parse(text).ok());
    path.map(Arc::new).ok_or_else(|| invalid!("Invalid JSONPath `{}`", excerpt(text)))
}
