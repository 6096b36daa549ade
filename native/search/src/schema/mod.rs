//! The definition of an index: which keys it covers, and its fields.

mod field;
mod filter;
mod growth;
mod vector;

use std::sync::Arc;

use crate::arguments::{Arguments, keyword, non_negative, unexpected};
use crate::error::{DUPLICATE_FIELD, Error, Result, excerpt, invalid};
use crate::language::Language;
use crate::limits::{MAX_DEFINITION_BYTES, MAX_FIELDS};
use crate::synonyms::Synonyms;
use crate::words::StopWords;
pub(crate) use field::{Field, FieldType, parse_path};
pub(crate) use filter::{Filter, Property};
pub(crate) use vector::{ElementType, GraphOptions, Metric, VectorOptions};

const UNSUPPORTED_OPTIONS: &[&str] =
    &["ASYNC", "INDEXALL", "PAYLOAD_FIELD", "SCORE_FIELD", "TEMPORARY"];

/// Options that trade features for memory in Redis, in the order of its `FT.INFO`.
const STORAGE_OPTIONS: [&str; 5] = ["NOFREQS", "NOFIELDS", "NOOFFSETS", "NOHL", "MAXTEXTFIELDS"];

/// How a field finds the other forms of a word.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stemming {
    None,
    /// The dictionary lists the words of each stem.
    Fixed(Language),
    /// A word's stem depends on its document, and is indexed as a marked term beside it.
    PerDocument,
}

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
    pub(crate) filter: Option<Filter>,
    skips_initial_scan: bool,
    pub(crate) synonyms: Synonyms,
    /// `SCORE`: the factor of every document's score.
    pub(crate) score: f64,
    pub(crate) language: Language,
    /// `LANGUAGE_FIELD`, which is read like a tag.
    pub(crate) language_field: Option<Field>,
    /// Those of [`STORAGE_OPTIONS`] that were given.
    pub(crate) options: Vec<&'static str>,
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
            filter: None,
            skips_initial_scan: false,
            synonyms: Synonyms::default(),
            score: 1.0,
            language: Language::ENGLISH,
            language_field: None,
            options: Vec::new(),
            stop_words: StopWords::english(),
            has_own_stop_words: false,
            fields: Vec::new(),
            text_fields: Arc::default(),
        };
        let mut arguments = Arguments::new(arguments);
        let mut language_field = None;
        let mut filter = None;
        while !arguments.accept("SCHEMA") {
            if arguments.accept("LANGUAGE_FIELD") {
                language_field = Some(arguments.value("LANGUAGE_FIELD")?);
            } else if arguments.accept("FILTER") {
                filter = Some(arguments.value("FILTER")?);
            } else if arguments.accept("SKIPINITIALSCAN") {
                definition.skips_initial_scan = true;
                definition.arguments.remove(definition.arguments.len() - arguments.remaining() - 1);
            } else {
                definition.parse_option(&mut arguments)?;
            }
        }
        if let Some(identifier) = language_field {
            let kind = &mut Arguments::new(&[b"TAG"]);
            definition.language_field = Some(Field::parse(identifier, definition.key_type, kind)?);
        }
        let given = std::mem::take(&mut definition.options);
        definition.options.extend(STORAGE_OPTIONS.iter().filter(|it| given.contains(it)));
        if definition.prefixes.is_empty() {
            definition.prefixes.push(Vec::new());
        }
        definition.parse_fields(&mut arguments)?;
        definition.filter = filter.map(|text| Filter::parse(text, &definition)).transpose()?;
        Ok(definition)
    }

    fn parse_option(&mut self, arguments: &mut Arguments<'_>) -> Result<()> {
        let option = arguments.next().ok_or_else(|| invalid!("No schema found"))?;
        match keyword(option).as_str() {
            "ON" => {
                let name = arguments.value("ON")?;
                self.key_type = match keyword(name).as_str() {
                    "HASH" => KeyType::Hash,
                    "JSON" => KeyType::Json,
                    _ => return Err(invalid!("Invalid rule type: {}", excerpt(name))),
                }
            }
            "PREFIX" => {
                let prefixes = arguments.list("PREFIX", MAX_FIELDS)?;
                self.prefixes.extend(prefixes.iter().map(|prefix| prefix.to_vec()));
            }
            "SCORE" => self.score = non_negative(arguments.value("SCORE")?, "SCORE")?,
            "LANGUAGE" => {
                let language = Language::named(arguments.value("LANGUAGE")?);
                self.language = language.ok_or_else(|| invalid!("Invalid language"))?;
            }
            "STOPWORDS" => {
                let words = arguments.list("STOPWORDS", MAX_DEFINITION_BYTES)?;
                self.stop_words = StopWords::new(words.iter().copied());
                self.has_own_stop_words = true;
            }
            name => {
                let known = STORAGE_OPTIONS.into_iter().find(|known| *known == name);
                self.options.push(known.ok_or_else(|| unexpected(option, UNSUPPORTED_OPTIONS))?);
            }
        }
        Ok(())
    }

    fn parse_fields(&mut self, arguments: &mut Arguments<'_>) -> Result<()> {
        while let Some(identifier) = arguments.next() {
            let field = Field::parse(identifier, self.key_type, arguments)?;
            if self.field_named(&field.name).is_some() {
                return Err(invalid!("{DUPLICATE_FIELD}{}", excerpt(&field.name)));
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

    /// The definition with more fields, for `FT.ALTER`.
    ///
    /// # Errors
    /// As [`Definition::parse`].
    pub fn with_fields(&self, fields: &[&[u8]]) -> std::result::Result<Definition, Error> {
        let own = self.arguments.iter().map(Vec::as_slice);
        let extended = Definition::parse(&own.chain(fields.iter().copied()).collect::<Vec<_>>())?;
        // A name such as `sortable` would be read as an option of the last field.
        if !extended.extends(self) {
            return Err(invalid!("A field that is named like an option cannot be added first"));
        }
        Ok(extended)
    }

    /// Whether [`Definition::with_fields`] could have made it from `older`.
    pub fn extends(&self, older: &Definition) -> bool {
        let next = self.fields.get(older.fields.len()).map(|field| &field.identifier);
        self.arguments.starts_with(&older.arguments)
            && next.is_some()
            && next == self.arguments.get(older.arguments.len())
    }

    /// The same definition, for requests that use these synonyms. They run on any index of it.
    ///
    /// # Errors
    /// As [`Definition::parse`].
    pub fn with_synonyms(&self, synonyms: Synonyms) -> std::result::Result<Definition, Error> {
        let arguments: Vec<&[u8]> = self.arguments.iter().map(Vec::as_slice).collect();
        Ok(Definition { synonyms, ..Definition::parse(&arguments)? })
    }

    /// An option of it that release 0.5.0 cannot parse.
    pub fn option_after_0_5(&self) -> Option<&'static str> {
        let of_field = |field: &Field| match field.kind {
            FieldType::Vector(options) if options.is_vamana => Some("SVS-VAMANA"),
            FieldType::Vector(options) if options.compression.is_some() => Some("COMPRESSION"),
            _ => None,
        };
        let filter = self.filter.is_some().then_some("FILTER in FT.CREATE");
        filter.or_else(|| self.fields.iter().find_map(of_field))
    }

    /// Whether `SKIPINITIALSCAN` was given.
    pub fn skips_initial_scan(&self) -> bool {
        self.skips_initial_scan
    }

    /// The arguments that it was parsed from, without `SKIPINITIALSCAN`. That concerns only the
    /// store in which the index is created: a copy elsewhere must not lose documents through it.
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

    /// The hash fields that [`Definition::document`] reads. A name may be repeated.
    pub fn hash_fields(&self) -> impl Iterator<Item = &[u8]> {
        let fields = self.fields.iter().chain(&self.language_field);
        let of_filter = self.filter.iter().flat_map(|filter| filter.hash_fields(self));
        fields.map(|field| &field.identifier[..]).chain(of_filter)
    }

    /// Whether one of [`STORAGE_OPTIONS`] was given.
    pub(crate) fn has_option(&self, name: &str) -> bool {
        self.options.contains(&name)
    }

    pub(crate) fn stemming(&self, field: &Field) -> Stemming {
        match field.kind {
            FieldType::Text { stemmed: true, .. } if self.language_field.is_some() => {
                Stemming::PerDocument
            }
            FieldType::Text { stemmed: true, .. } => Stemming::Fixed(self.language),
            _ => Stemming::None,
        }
    }

    /// The language that divides a query into words. The query's own matters only if documents have
    /// theirs.
    pub(crate) fn divider(&self, of_query: Language) -> Language {
        if self.language_field.is_some() { of_query } else { self.language }
    }

    /// The position of the field that queries call `name`.
    pub(crate) fn field_named(&self, name: &[u8]) -> Option<usize> {
        self.fields.iter().position(|field| field.name == name)
    }
}
