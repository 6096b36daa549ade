//! `HIGHLIGHT` and `SUMMARIZE`: marking the words of a query in a returned text, and cutting the
//! text down to the passages around them.

use std::ops::Range;

use crate::arguments::Arguments;
use crate::context::WorkMeter;
use crate::error::{Result, excerpt, invalid};
use crate::language::Word;
use crate::limits::{MAX_LIST_ITEMS, MAX_MARKUP_BYTES};
use crate::query::Query;
use crate::schema::{Definition, FieldType, Stemming};

/// Matches with at most this many words between them belong to one passage.
const MAX_GAP_WORDS: usize = 8;

/// Redis measures the context of a match with this length of a word.
const BYTES_PER_WORD: usize = 6;

/// What one option asks for.
#[derive(Clone)]
struct Markup<T> {
    /// Positions in the schema. Empty for all text fields.
    fields: Vec<usize>,
    options: T,
}

#[derive(Clone)]
struct Summary {
    passages: usize,
    /// Per passage.
    words: usize,
    separator: Vec<u8>,
}

/// The `HIGHLIGHT` and `SUMMARIZE` options of a search.
#[derive(Default)]
pub(crate) struct Highlighter {
    tags: Option<Markup<[Vec<u8>; 2]>>,
    summary: Option<Markup<Summary>>,
    /// The text fields, by the names under which they are returned.
    returned: Vec<(Vec<u8>, usize)>,
}

/// A word of the text, other than a stop word.
struct Token {
    span: Range<usize>,
    /// The first word of the query that it matches.
    matched: Option<usize>,
}

impl<T> Markup<T> {
    fn of(markup: &Option<Markup<T>>, field: usize) -> Option<&T> {
        let markup = markup.as_ref()?;
        (markup.fields.is_empty() || markup.fields.contains(&field)).then_some(&markup.options)
    }
}

impl Highlighter {
    pub fn is_active(&self) -> bool {
        self.tags.is_some() || self.summary.is_some()
    }

    /// Parses what follows `HIGHLIGHT`.
    pub fn parse_tags(&mut self, definition: &Definition, input: &mut Arguments<'_>) -> Result<()> {
        let fields = parse_fields(definition, input)?;
        let options = match input.accept("TAGS") {
            true => [parse_text(input, "HIGHLIGHT")?, parse_text(input, "HIGHLIGHT")?],
            false => [b"<b>".to_vec(), b"</b>".to_vec()],
        };
        self.tags = Some(Markup { fields, options });
        Ok(())
    }

    /// Parses what follows `SUMMARIZE`.
    pub fn parse_summary(
        &mut self,
        definition: &Definition,
        input: &mut Arguments<'_>,
    ) -> Result<()> {
        let fields = parse_fields(definition, input)?;
        let mut options = Summary { passages: 3, words: 20, separator: b"... ".to_vec() };
        loop {
            if input.accept("FRAGS") {
                options.passages = input.integer("FRAGS", 1..=usize::from(u16::MAX))?;
            } else if input.accept("LEN") {
                options.words = input.integer("LEN", 1..=usize::from(u16::MAX))?;
            } else if input.accept("SEPARATOR") {
                options.separator = parse_text(input, "SUMMARIZE")?;
            } else {
                self.summary = Some(Markup { fields, options });
                return Ok(());
            }
        }
    }

    /// Notes the sources and names of `RETURN`. Without it, a hash has its own names.
    pub fn bind(&mut self, definition: &Definition, returned: Option<&[(&[u8], &[u8])]>) {
        let fields = definition.fields.iter().enumerate();
        let Some(returned) = returned else {
            self.returned = fields.map(|(at, field)| (field.identifier.clone(), at)).collect();
            return;
        };
        for (source, name) in returned {
            let by_identifier = || definition.fields.iter().position(|it| it.identifier == *source);
            let field = definition.field_named(source).or_else(by_identifier);
            self.returned.extend(field.map(|field| (name.to_vec(), field)));
        }
    }

    /// What is returned under a name instead of its text, if anything.
    pub fn apply(
        &self,
        (definition, query): (&Definition, &Query),
        name: &[u8],
        text: &[u8],
        meter: &WorkMeter<'_>,
    ) -> Result<Option<Vec<u8>>> {
        let is_text = |at: usize| matches!(definition.fields[at].kind, FieldType::Text { .. });
        let found = self.returned.iter().find(|(own, at)| own == name && is_text(*at));
        let Some(&(_, field)) = found else { return Ok(None) };
        let (tags, summary) = (Markup::of(&self.tags, field), Markup::of(&self.summary, field));
        if tags.is_none() && summary.is_none() {
            return Ok(None);
        }
        let tokens = tokens(definition, query, field, text, meter)?;
        let match_count = tokens.iter().filter(|token| token.matched.is_some()).count();
        let tag_bytes = tags.map_or(0, |[open, close]| open.len() + close.len());
        meter.check_room(text.len() + match_count * tag_bytes)?;
        let mut out = Vec::new();
        let Some(summary) = summary else {
            write_marked(text, 0..text.len(), &tokens, tags, &mut out);
            return Ok(Some(out));
        };
        let passages = best_passages(&tokens, summary);
        if passages.is_empty() {
            let last = tokens.get(summary.words * summary.passages);
            return Ok(last.map(|last| text[..last.span.start].trim_ascii_end().to_vec()));
        }
        for passage in passages {
            let span = span_of(&tokens, passage.clone(), text);
            write_marked(text, span, &tokens[passage], tags, &mut out);
            out.extend_from_slice(&summary.separator);
        }
        Ok(Some(out))
    }
}

fn parse_fields(definition: &Definition, input: &mut Arguments<'_>) -> Result<Vec<usize>> {
    if definition.has_option("NOHL") || definition.has_option("NOOFFSETS") {
        // Redis's text, with its spelling.
        return Err(invalid!(
            "Cannot use highlight/summarize because NOOFSETS was specified at index level"
        ));
    }
    let names = if input.accept("FIELDS") { input.list("FIELDS", MAX_LIST_ITEMS)? } else { &[] };
    let position = |name: &&[u8]| {
        let unknown = || invalid!("Property `{}` is not in schema", excerpt(name));
        definition.field_named(name).ok_or_else(unknown)
    };
    names.iter().map(position).collect()
}

fn parse_text(input: &mut Arguments<'_>, option: &str) -> Result<Vec<u8>> {
    let text = Some(input.value(option)?).filter(|text| text.len() <= MAX_MARKUP_BYTES);
    text.map(<[u8]>::to_vec)
        .ok_or_else(|| invalid!("Bad arguments for {option}: longer than {MAX_MARKUP_BYTES} bytes"))
}

fn tokens(
    definition: &Definition,
    query: &Query,
    field: usize,
    text: &[u8],
    meter: &WorkMeter<'_>,
) -> Result<Vec<Token>> {
    let is_stemmed = definition.stemming(&definition.fields[field]) != Stemming::None;
    let mut rows = query.sought_rows();
    rows.retain(|(fields, _)| fields.contains(&field));
    let pattern_count: usize = rows.iter().map(|(_, row)| row.len()).sum();
    // For each row, bit n says that its first n + 1 patterns match the words up to the current one.
    let mut prefixes = vec![0u128; rows.len()];
    let mut tokens = Vec::new();
    let is_stop_word = |word: &[u8]| definition.stop_words.contains(word);
    let words = definition.divider(query.language).words_except(text, is_stop_word);
    for (Word { span, folded, .. }, touches) in words {
        meter.spend(1 + pattern_count)?;
        let stem = is_stemmed.then(|| query.language.indexed_stem(&folded)).flatten();
        tokens.push(Token { span, matched: None });
        for (number, ((_, row), prefixes)) in rows.iter().zip(&mut prefixes).enumerate() {
            let candidates = if touches { *prefixes << 1 | 1 } else { 1 };
            *prefixes = (0..row.len())
                .filter(|at| {
                    candidates >> at & 1 == 1 && row[*at].matches(&folded, stem.as_deref())
                })
                .fold(0, |all, at| all | 1 << at);
            if *prefixes >> (row.len() - 1) == 1 {
                for token in tokens.iter_mut().rev().take(row.len()) {
                    token.matched.get_or_insert(number);
                }
            }
        }
    }
    Ok(tokens)
}

/// The passages with the most different matches, in the order of the text and without overlaps.
/// Each is a range of tokens.
fn best_passages(tokens: &[Token], summary: &Summary) -> Vec<Range<usize>> {
    let mut clusters: Vec<Range<usize>> = Vec::new();
    for (at, _) in tokens.iter().enumerate().filter(|(_, token)| token.matched.is_some()) {
        match clusters.last_mut() {
            Some(last) if at - last.end <= MAX_GAP_WORDS && at - last.start < summary.words => {
                last.end = at + 1;
            }
            _ => clusters.push(at..at + 1),
        }
    }
    clusters.sort_by_cached_key(|cluster| {
        let mut words: Vec<_> = tokens[cluster.clone()].iter().flat_map(|it| it.matched).collect();
        words.sort_unstable();
        words.dedup();
        std::cmp::Reverse(words.len())
    });
    clusters.truncate(summary.passages);
    clusters.sort_by_key(|cluster| cluster.start);
    let mut passages: Vec<Range<usize>> = Vec::new();
    for (at, cluster) in clusters.iter().enumerate() {
        let context_bytes = summary.words.saturating_sub(cluster.len()) / 2 * BYTES_PER_WORD;
        let from = tokens[cluster.start].span.start.saturating_sub(context_bytes);
        let to = tokens[cluster.end - 1].span.end + context_bytes;
        let first = passages.last().map_or(0, |previous| previous.end);
        let start = tokens.partition_point(|token| token.span.end <= from).max(first);
        // As in Redis, a passage never ends with the text's last word unless that matches.
        let limit = clusters.get(at + 1).map_or(tokens.len() - 1, |next| next.start);
        let end = tokens.partition_point(|token| token.span.start < to).min(limit).max(cluster.end);
        passages.push(start..end);
    }
    passages
}

/// The bytes of a passage. One that ends with a match keeps the separator after it.
fn span_of(tokens: &[Token], passage: Range<usize>, text: &[u8]) -> Range<usize> {
    let start = match passage.start {
        0 => text.len() - text.trim_ascii_start().len(),
        first => tokens[first].span.start,
    };
    let start = start.min(tokens[passage.start].span.start);
    let last = &tokens[passage.end - 1];
    let has_space = last.matched.is_some() && text.get(last.span.end) == Some(&b' ');
    start..last.span.end + usize::from(has_space)
}

fn write_marked(
    text: &[u8],
    span: Range<usize>,
    tokens: &[Token],
    tags: Option<&[Vec<u8>; 2]>,
    out: &mut Vec<u8>,
) {
    let mut written = span.start;
    if let Some([open, close]) = tags {
        // The characters of a Chinese word get one pair of tags.
        let rows = tokens
            .chunk_by(|a, b| a.span.end == b.span.start && a.matched.and(b.matched).is_some());
        for row in rows.filter(|row| row[0].matched.is_some()) {
            let span = row[0].span.start..row[row.len() - 1].span.end;
            for part in [&text[written..span.start], open, &text[span.clone()], close] {
                out.extend_from_slice(part);
            }
            written = span.end;
        }
    }
    out.extend_from_slice(&text[written..span.end]);
}
