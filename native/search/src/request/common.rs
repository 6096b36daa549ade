//! The options that `FT.SEARCH` and `FT.AGGREGATE` share.

use std::sync::Arc;

use super::highlight::Highlighter;
use super::{Column, Origin, Output, Plan};
use crate::arguments::{Arguments, keyword};
use crate::error::{Result, excerpt, invalid, unsupported};
use crate::language::Language;
use crate::limits::{MAX_LIST_ITEMS, MAX_RESULTS};
use crate::query::{self, Proximity, QueryOptions, Restriction};
use crate::schema::Definition;

pub(super) struct CommonOptions<'a> {
    definition: &'a Arc<Definition>,
    text: &'a [u8],
    pub query: QueryOptions<'a>,
    scorer: Scorer,
    timeout_ms: Option<u64>,
}

impl<'a> CommonOptions<'a> {
    /// Takes the query's text, which is the first argument.
    pub fn new(definition: &'a Arc<Definition>, arguments: &mut Arguments<'a>) -> Result<Self> {
        let text = arguments.next().ok_or_else(|| invalid!("No query string provided"))?;
        let query = QueryOptions {
            dialect: 1,
            parameters: &[],
            verbatim: false,
            keeps_stop_words: false,
            text_fields: definition.text_fields.clone(),
            proximity: Proximity::default(),
            language: definition.language,
            restrictions: Vec::new(),
        };
        Ok(CommonOptions { definition, text, query, scorer: Scorer::Bm25, timeout_ms: None })
    }

    /// Parses the values of `option`. Returns `false` if it is not a shared one.
    pub fn parse(&mut self, option: &str, arguments: &mut Arguments<'a>) -> Result<bool> {
        match option {
            "DIALECT" => {
                self.query.dialect = arguments.integer(option, 1..=4).map_err(|_| {
                    invalid!("DIALECT requires a non negative integer >=1 and <= 4")
                })?;
            }
            "PARAMS" => self.set_parameters(arguments.list(option, 2 * MAX_LIST_ITEMS)?)?,
            "TIMEOUT" => {
                let timeout = arguments.integer(option, 0..=usize::MAX);
                let timeout =
                    timeout.map_err(|_| invalid!("TIMEOUT requires a non negative integer"));
                self.timeout_ms = Some(timeout? as u64);
            }
            "SCORER" => self.scorer = Scorer::parse(arguments.value(option)?)?,
            "LANGUAGE" => {
                let language = Language::named(arguments.value(option)?);
                self.query.language = language.ok_or_else(|| invalid!("No such language"))?;
            }
            "INKEYS" => {
                let keys = arguments.list(option, MAX_RESULTS)?;
                self.query.restrictions.push(Restriction::Keys(keys));
            }
            // It permits an inexact total, and ours is always exact.
            "WITHOUTCOUNT" => (),
            "VERBATIM" => self.query.verbatim = true,
            "NOSTOPWORDS" => self.query.keeps_stop_words = true,
            "INORDER" => self.query.proximity.in_order = true,
            "SLOP" => {
                self.query.proximity.slop = match arguments.accept("-1") {
                    true => None,
                    false => Some(arguments.integer(option, 0..=u32::MAX as usize)?),
                }
            }
            "INFIELDS" => self.set_text_fields(arguments.list(option, MAX_LIST_ITEMS)?)?,
            _ => return Ok(false),
        }
        Ok(true)
    }

    fn set_parameters(&mut self, list: &'a [&'a [u8]]) -> Result<()> {
        if !self.query.parameters.is_empty() {
            return Err(invalid!("Multiple PARAMS are not allowed"));
        }
        if !list.len().is_multiple_of(2) {
            return Err(invalid!("Parameters must be specified in PARAM VALUE pairs"));
        }
        let mut names: Vec<_> = list.iter().step_by(2).collect();
        names.sort_unstable();
        if let Some(pair) = names.windows(2).find(|pair| pair[0] == pair[1]) {
            return Err(invalid!("Duplicate parameter `{}`", excerpt(pair[0])));
        }
        self.query.parameters = list;
        Ok(())
    }

    fn set_text_fields(&mut self, names: &[&[u8]]) -> Result<()> {
        let mut fields = Vec::new();
        for name in names {
            let field = self.definition.field_named(name);
            let field = field.filter(|field| self.definition.text_fields.contains(field));
            fields.push(field.ok_or_else(|| invalid!("`{}` is not a TEXT field", excerpt(name)))?);
        }
        fields.sort_unstable();
        fields.dedup();
        if !fields.is_empty() {
            self.query.text_fields = fields.into();
        }
        Ok(())
    }

    /// Parses the query. The plan's columns are its distances.
    pub fn plan(&self, output: Output) -> Result<Plan> {
        let query = query::parse(self.text, self.definition, &self.query)?;
        let distances = query.vectors.iter().enumerate().filter_map(|(at, clause)| {
            Some(Column { name: clause.alias.clone()?, origin: Origin::Distance(at) })
        });
        Ok(Plan {
            definition: self.definition.clone(),
            columns: distances.collect(),
            query,
            scorer: self.scorer,
            returns_scores: false,
            timeout_ms: self.timeout_ms,
            sort: None,
            returns_payloads: false,
            returns_sort_keys: false,
            successor: None,
            highlighter: Highlighter::default(),
            loads_all: false,
            wraps_json: self.query.dialect >= 3,
            counts_all: false,
            differs_in_0_2: false,
            output,
        })
    }
}

/// Parses the offset and the count of `LIMIT`.
pub(super) fn parse_limit(arguments: &mut Arguments<'_>) -> Result<(usize, usize)> {
    if arguments.remaining() < 2 {
        return Err(invalid!("LIMIT requires two arguments"));
    }
    let malformed = |_| invalid!("LIMIT needs two numeric arguments");
    let mut next = || arguments.integer("LIMIT", 0..=usize::MAX).map_err(malformed);
    let (offset, count) = (next()?, next()?);
    if offset.saturating_add(count) > MAX_RESULTS {
        return Err(invalid!("LIMIT exceeds maximum of {MAX_RESULTS}"));
    }
    Ok((offset, count))
}

/// A property's name, which may be written with or without `@`.
pub(super) fn property(argument: &[u8]) -> &[u8] {
    argument.strip_prefix(b"@").unwrap_or(argument)
}

/// Splits the list of `RETURN` or `LOAD` into sources and the names under which they appear.
pub(super) fn aliased<'a>(list: &'a [&'a [u8]]) -> Result<Vec<(&'a [u8], &'a [u8])>> {
    let (mut list, mut pairs) = (Arguments::new(list), Vec::new());
    while let Some(source) = list.next() {
        pairs.push((source, if list.accept("AS") { list.value("AS")? } else { source }));
    }
    Ok(pairs)
}

/// The choices of `SCORER`.
#[derive(Clone, Copy)]
pub(crate) enum Scorer {
    Bm25,
    /// Redis's older `BM25`, which disregards the length of the document, scores the word itself
    /// apart from its other forms, and divides by the distance between the words.
    OldBm25,
    /// Frequency times rarity, divided by the frequency of the document's most frequent word.
    TfIdf,
    /// Frequency times rarity, divided by the document's length.
    TfIdfByLength,
    /// The sum of the frequencies, but only the best alternative of a union.
    DisMax,
    /// The index's `SCORE`.
    Document,
}

impl Scorer {
    pub fn parse(name: &[u8]) -> Result<Scorer> {
        match keyword(name).as_str() {
            "BM25STD" => Ok(Scorer::Bm25),
            "BM25" => Ok(Scorer::OldBm25),
            "TFIDF" => Ok(Scorer::TfIdf),
            "TFIDF.DOCNORM" => Ok(Scorer::TfIdfByLength),
            "DISMAX" => Ok(Scorer::DisMax),
            "DOCSCORE" => Ok(Scorer::Document),
            "HAMMING" | "BM25STD.NORM" | "BM25STD.TANH" => Err(unsupported("Scorer", name)),
            _ => Err(invalid!("No such scorer {}", excerpt(name))),
        }
    }
}
