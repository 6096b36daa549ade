//! The definition of an index: which keys it covers, and its fields.

mod field;
mod vector;

use std::sync::Arc;

use crate::arguments::{Arguments, keyword, non_negative, unexpected};
use crate::error::{Error, Result, excerpt, invalid};
use crate::limits::{MAX_DEFINITION_BYTES, MAX_FIELDS};
use crate::words::{StopWords, check_language};
pub(crate) use field::{Field, FieldType, parse_path};
pub(crate) use vector::{GraphOptions, VectorOptions};

const UNSUPPORTED_OPTIONS: &[&str] = &[
    "ASYNC",
    "FILTER",
    "INDEXALL",
    "LANGUAGE_FIELD",
    "MAXTEXTFIELDS",
    "NOFIELDS",
    "NOFREQS",
    "NOHL",
    "NOOFFSETS",
    "PAYLOAD_FIELD",
    "SCORE_FIELD",
    "SKIPINITIALSCAN",
    "TEMPORARY",
];

/// The type of the keys that an index covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyType {
    /// `ON HASH`.
    Hash,
    /// `ON JSON`.
    Json,
}

/// The parsed arguments of `FT.CREATE`.
pub struct Definition {
    arguments: Vec<Vec<u8>>,
    key_type: KeyType,
    prefixes: Vec<Vec<u8>>,
    /// `SCORE`: the factor of every document's score.
    pub(crate) score: f64,
    pub(crate) stop_words: StopWords,
    pub(crate) has_own_stop_words: bool,
    pub(crate) fields: Vec<Field>,
    /// The fields in which a word without a field name is searched.
    pub(crate) text_fields: Arc<[usize]>,
}

impl Definition {
    /// Parses the arguments after the index's name.
    ///
    /// # Errors
    /// An argument is invalid or unsupported, or a limit is exceeded.
    pub fn parse(arguments: &[&[u8]]) -> std::result::Result<Definition, Error> {
        if arguments.iter().map(|argument| argument.len() + 1).sum::<usize>() > MAX_DEFINITION_BYTES
        {
            return Err(invalid!("The definition is longer than {MAX_DEFINITION_BYTES} bytes"));
        }
        let mut definition = Definition {
            arguments: arguments.iter().map(|argument| argument.to_vec()).collect(),
            key_type: KeyType::Hash,
            prefixes: Vec::new(),
            score: 1.0,
            stop_words: StopWords::english(),
            has_own_stop_words: false,
            fields: Vec::new(),
            text_fields: Arc::default(),
        };
        let mut arguments = Arguments::new(arguments);
        while !arguments.accept("SCHEMA") {
            definition.parse_option(&mut arguments)?;
        }
        if definition.prefixes.is_empty() {
            definition.prefixes.push(Vec::new());
        }
        definition.parse_fields(&mut arguments)?;
        Ok(definition)
    }

    fn parse_option(&mut self, arguments: &mut Arguments<'_>) -> Result<()> {
        let option = arguments.next().ok_or_else(|| invalid!("No schema found"))?;
        match keyword(option).as_str() {
            "ON" => {
                self.key_type = match keyword(arguments.value("ON")?).as_str() {
                    "HASH" => KeyType::Hash,
                    "JSON" => KeyType::Json,
                    _ => return Err(invalid!("Bad arguments for ON: expected HASH or JSON")),
                }
            }
            "PREFIX" => {
                let prefixes = arguments.list("PREFIX", MAX_FIELDS)?;
                self.prefixes.extend(prefixes.iter().map(|prefix| prefix.to_vec()));
            }
            "SCORE" => self.score = non_negative(arguments.value("SCORE")?, "SCORE")?,
            "LANGUAGE" => check_language(arguments.value("LANGUAGE")?)?,
            "STOPWORDS" => {
                let words = arguments.list("STOPWORDS", MAX_DEFINITION_BYTES)?;
                self.stop_words = StopWords::new(words.iter().copied());
                self.has_own_stop_words = true;
            }
            _ => return Err(unexpected(option, UNSUPPORTED_OPTIONS)),
        }
        Ok(())
    }

    fn parse_fields(&mut self, arguments: &mut Arguments<'_>) -> Result<()> {
        while let Some(identifier) = arguments.next() {
            let field = Field::parse(identifier, self.key_type, arguments)?;
            if self.field_named(&field.name).is_some() {
                return Err(invalid!("Duplicate field in schema - {}", excerpt(&field.name)));
            }
            if self.fields.len() == MAX_FIELDS {
                return Err(invalid!("Schema is limited to {MAX_FIELDS} fields"));
            }
            self.fields.push(field);
        }
        if self.fields.is_empty() {
            return Err(invalid!("Fields arguments are missing"));
        }
        let is_text = |field: &Field| matches!(field.kind, FieldType::Text { .. }) && field.indexed;
        self.text_fields = (0..self.fields.len()).filter(|at| is_text(&self.fields[*at])).collect();
        Ok(())
    }

    /// The arguments that it was parsed from.
    pub fn arguments(&self) -> &[Vec<u8>] {
        &self.arguments
    }

    /// The type of the indexed keys.
    pub fn key_type(&self) -> KeyType {
        self.key_type
    }

    /// The prefixes of the indexed keys. There is at least one, which may be empty.
    pub fn prefixes(&self) -> &[Vec<u8>] {
        &self.prefixes
    }

    /// Whether the key has one of the prefixes.
    pub fn covers(&self, key: &[u8]) -> bool {
        self.prefixes.iter().any(|prefix| key.starts_with(prefix))
    }

    /// Whether a hash field is indexed.
    pub fn reads_field(&self, name: &[u8]) -> bool {
        self.fields.iter().any(|field| field.identifier == name)
    }

    /// The position of the field that queries call `name`.
    pub(crate) fn field_named(&self, name: &[u8]) -> Option<usize> {
        self.fields.iter().position(|field| field.name == name)
    }
}
