//! The reply of `FT.INFO`.
//!
//! RedisVL reads `index_definition` and `attributes` by position, so their order is Redis's.

use ferric_resp::{Encoder, Protocol};

use super::{FieldIndex, Index};
use crate::schema::{Field, FieldType, KeyType};

/// How far the caller is with indexing the existing keys, for `FT.INFO`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Progress {
    /// Whether the index is being built.
    pub indexing: bool,
    /// From 0 to 1.
    pub fraction: f64,
}

enum Item<'a> {
    Text(&'a [u8]),
    Count(u64),
    Number(f64),
    List(Vec<Item<'a>>),
    Map(Pairs<'a>),
}

type Pairs<'a> = Vec<(&'static str, Item<'a>)>;

impl Item<'_> {
    fn name(name: &'static str) -> Self {
        Item::Text(name.as_bytes())
    }

    fn megabytes(bytes: usize) -> Self {
        Item::Number(bytes as f64 / f64::from(1 << 20))
    }

    fn write(&self, out: &mut Encoder) {
        match self {
            Item::Text(text) => out.bulk(text),
            Item::Count(count) => out.integer(*count as i64),
            Item::Number(number) => out.double(*number),
            Item::List(items) => {
                out.array(items.len());
                items.iter().for_each(|item| item.write(out));
            }
            Item::Map(pairs) => {
                out.map(pairs.len());
                for (name, item) in pairs {
                    out.simple(name);
                    item.write(out);
                }
            }
        }
    }
}

impl Index {
    /// Writes the reply of `FT.INFO`.
    pub fn write_info(&self, name: &[u8], now_ms: u64, progress: Progress, out: &mut Encoder) {
        let definition = &*self.definition;
        let key_type = if definition.key_type() == KeyType::Hash { "HASH" } else { "JSON" };
        let prefixes = definition.prefixes().iter().map(|prefix| Item::Text(prefix)).collect();
        let attributes = definition.fields.iter().map(|field| attribute(field, out.protocol()));
        let mut pairs = vec![
            ("index_name", Item::Text(name)),
            ("index_options", Item::List(Vec::new())),
            (
                "index_definition",
                Item::Map(vec![
                    ("key_type", Item::name(key_type)),
                    ("prefixes", Item::List(prefixes)),
                    ("default_score", Item::Number(definition.score)),
                ]),
            ),
            ("attributes", Item::List(attributes.collect())),
        ];
        pairs.extend(self.statistics(now_ms));
        pairs.push(("indexing", Item::Count(progress.indexing.into())));
        pairs.push(("percent_indexed", Item::Number(progress.fraction)));
        if definition.has_own_stop_words {
            let words = definition.stop_words.iter().map(Item::Text);
            pairs.push(("stopwords_list", Item::List(words.collect())));
        }
        pairs.push(("Index Errors", Item::Map(self.errors())));
        Item::Map(pairs).write(out);
    }

    fn statistics(&self, now_ms: u64) -> Pairs<'_> {
        let table = &self.table;
        let expired = table.expired(now_ms).filter(|id| table.indexed.contains(*id)).count();
        let (mut terms, mut records, mut inverted_bytes) = (0, 0, 0);
        let (mut vector_bytes, mut backlog) = (0, 0);
        for field in &self.fields {
            if let Some(vectors) = field.vectors() {
                vector_bytes += field.memory_bytes(table.len());
                backlog += vectors.backlog();
            } else {
                inverted_bytes += field.memory_bytes(table.len());
            }
            let postings = field.terms().map(|index| index.dictionary.posting_count() as u64);
            records += postings.unwrap_or(field.present.len());
        }
        for index in self.definition.text_fields.iter().filter_map(|at| self.fields[*at].terms()) {
            terms += index.dictionary.len() as u64;
        }
        vec![
            ("num_docs", Item::Count((self.document_count() - expired) as u64)),
            ("max_doc_id", Item::Count(table.change_count())),
            ("num_terms", Item::Count(terms)),
            ("num_records", Item::Count(records)),
            ("inverted_sz_mb", Item::megabytes(inverted_bytes)),
            ("vector_index_sz_mb", Item::megabytes(vector_bytes)),
            ("doc_table_size_mb", Item::megabytes(table.memory_bytes())),
            ("total_index_memory_sz_mb", Item::megabytes(self.memory_bytes())),
            ("graph_backlog", Item::Count(backlog)),
            ("hash_indexing_failures", Item::Count(self.failures.count)),
        ]
    }

    fn errors(&self) -> Pairs<'_> {
        let failures = &self.failures;
        let last = |text| if failures.count == 0 { Item::name("N/A") } else { Item::Text(text) };
        let mut pairs = vec![
            ("indexing failures", Item::Count(failures.count)),
            ("last indexing error", last(&failures.last_cause)),
            ("last indexing error key", last(&failures.last_key)),
        ];
        let mut vectors = self.fields.iter().filter_map(FieldIndex::vectors);
        let graph_error = vectors.find_map(|index| index.graph_error());
        pairs.extend(graph_error.map(|cause| ("graph error", Item::Text(cause.as_bytes()))));
        pairs
    }
}

fn attribute(field: &Field, protocol: Protocol) -> Item<'_> {
    let mut pairs = vec![
        ("identifier", Item::Text(&field.identifier)),
        ("attribute", Item::Text(&field.name)),
        ("type", Item::name(field.kind.name())),
    ];
    match &field.kind {
        FieldType::Tag { separator, .. } => {
            pairs.push(("SEPARATOR", Item::Text(separator.as_slice())));
        }
        FieldType::Text { weight, .. } => pairs.push(("WEIGHT", Item::Number(*weight))),
        FieldType::Numeric | FieldType::Geo => (),
        FieldType::Vector(options) => {
            pairs.extend([
                ("algorithm", Item::name(if options.graph.is_some() { "HNSW" } else { "FLAT" })),
                ("data_type", Item::name(options.element.name())),
                ("dim", Item::Count(options.dimensions as u64)),
                ("distance_metric", Item::name(options.metric.name())),
            ]);
            if let Some(graph) = options.graph {
                pairs.push(("M", Item::Count(graph.degree as u64)));
                pairs.push(("ef_construction", Item::Count(graph.ef_construction as u64)));
            }
        }
    }
    let flags = [
        ("CASESENSITIVE", matches!(field.kind, FieldType::Tag { case_sensitive: true, .. })),
        ("SORTABLE", field.sortable),
        ("UNF", field.unnormalized),
        ("NOSTEM", matches!(field.kind, FieldType::Text { stemmed: false, .. })),
        ("NOINDEX", !field.indexed),
        ("WITHSUFFIXTRIE", field.suffix_trie),
        ("INDEXEMPTY", field.index_empty),
        ("INDEXMISSING", field.index_missing),
    ];
    let flags = flags.into_iter().filter(|(_, set)| *set).map(|(name, _)| Item::name(name));
    if protocol == Protocol::Resp3 {
        pairs.push(("flags", Item::List(flags.collect())));
        return Item::Map(pairs);
    }
    let flattened = pairs.into_iter().flat_map(|(name, item)| [Item::name(name), item]);
    Item::List(flattened.chain(flags).collect())
}
