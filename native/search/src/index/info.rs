//! The reply of `FT.INFO`.
//!
//! RedisVL reads `index_definition` and `attributes` by position, and node-redis 4 everything up to
//! `stopwords_list`. The order is therefore fixed, and the statistics of structures that only Redis
//! has are reported as zero or empty.

use ferric_resp::{Encoder, Protocol};

use super::statistics::Statistics;
use super::{Index, Progress};
use crate::envelope::{decode_parts, encode_part};
use crate::error::Error;
use crate::language::Language;
use crate::schema::{Definition, Field, FieldType, KeyType};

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
        write(name, &self.definition, &self.statistics(now_ms, progress), out);
    }

    /// This index's share of `FT.INFO`, for [`Index::write_merged_info`] on another node.
    ///
    /// # Errors
    /// The key of the last failure is too long to be encoded.
    pub fn info_part(&self, now_ms: u64, progress: Progress) -> Result<Vec<u8>, Error> {
        encode_part(&self.definition, |out| self.statistics(now_ms, progress).save(out))
    }

    /// Writes the reply of `FT.INFO` with the sums of several indexes, and their least progress.
    ///
    /// # Errors
    /// A part is corrupt or of another version, or the definitions differ. Nothing is written.
    pub fn write_merged_info(name: &[u8], parts: &[&[u8]], out: &mut Encoder) -> Result<(), Error> {
        let (definition, parts) = decode_parts(parts, Statistics::load)?;
        if let Some(sum) = parts.into_iter().reduce(Statistics::merge) {
            write(name, &definition, &sum, out);
        }
        Ok(())
    }
}

fn write(name: &[u8], definition: &Definition, statistics: &Statistics, out: &mut Encoder) {
    let key_type = if definition.key_type() == KeyType::Hash { "HASH" } else { "JSON" };
    let prefixes = definition.prefixes().iter().map(|prefix| Item::Text(prefix)).collect();
    let attributes = definition.fields.iter().map(|field| attribute(field, out.protocol()));
    let mut rules = vec![("key_type", Item::name(key_type)), ("prefixes", Item::List(prefixes))];
    if let Some(filter) = &definition.filter {
        rules.push(("filter", Item::Text(&filter.text)));
    }
    if definition.language != Language::ENGLISH {
        rules.push(("default_language", Item::name(definition.language.name)));
    }
    if let Some(field) = &definition.language_field {
        rules.push(("language_field", Item::Text(&field.identifier)));
    }
    rules.push(("default_score", Item::Number(definition.score)));
    let mut pairs = vec![
        ("index_name", Item::Text(name)),
        ("index_options", Item::List(definition.options.iter().map(|it| Item::name(it)).collect())),
        ("index_definition", Item::Map(rules)),
        ("attributes", Item::List(attributes.collect())),
    ];
    let [documents, changes, terms, records, backlog] = statistics.counts;
    let megabytes = |bytes| Item::Number(bytes as f64 / f64::from(1 << 20));
    let ratio = |a: u64, b: u64| Item::Number(a as f64 / b.max(1) as f64);
    let [inverted_bytes, vector_bytes, table_bytes, all_bytes] = statistics.sizes;
    pairs.extend([
        ("num_docs", Item::Count(documents)),
        ("max_doc_id", Item::Count(changes)),
        ("num_terms", Item::Count(terms)),
        ("num_records", Item::Count(records)),
        ("inverted_sz_mb", megabytes(inverted_bytes)),
        ("vector_index_sz_mb", megabytes(vector_bytes)),
        ("total_inverted_index_blocks", Item::Count(0)),
        ("offset_vectors_sz_mb", megabytes(0)),
        ("doc_table_size_mb", megabytes(table_bytes)),
        ("sortable_values_size_mb", megabytes(0)),
        ("key_table_size_mb", megabytes(0)),
        ("records_per_doc_avg", ratio(records, documents)),
        ("bytes_per_record_avg", ratio(inverted_bytes, records)),
        ("offsets_per_term_avg", Item::Number(0.0)),
        ("offset_bits_per_record_avg", Item::Number(0.0)),
        ("hash_indexing_failures", Item::Count(statistics.failures.count)),
        ("indexing", Item::Count(statistics.progress.indexing.into())),
        ("percent_indexed", Item::Number(statistics.progress.fraction)),
        ("gc_stats", Item::Map(Vec::new())),
        ("cursor_stats", Item::Map(Vec::new())),
    ]);
    if definition.has_own_stop_words {
        let words = definition.stop_words.iter().map(Item::Text);
        pairs.push(("stopwords_list", Item::List(words.collect())));
    }
    pairs.push(("total_index_memory_sz_mb", megabytes(all_bytes)));
    pairs.push(("graph_backlog", Item::Count(backlog)));
    pairs.push(("Index Errors", Item::Map(errors(statistics))));
    Item::Map(pairs).write(out);
}

fn errors(Statistics { failures, graph_error, .. }: &Statistics) -> Pairs<'_> {
    let last = |text| if failures.count == 0 { Item::name("N/A") } else { Item::Text(text) };
    let mut pairs = vec![
        ("indexing failures", Item::Count(failures.count)),
        ("last indexing error", last(&failures.last_cause)),
        ("last indexing error key", last(&failures.last_key)),
    ];
    if !graph_error.is_empty() {
        pairs.push(("graph error", Item::Text(graph_error)));
    }
    pairs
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
        FieldType::Shape(system) => pairs.push(("coord_system", Item::name(system.name()))),
        FieldType::Vector(options) => {
            pairs.extend([
                ("algorithm", Item::name(options.algorithm())),
                ("data_type", Item::name(options.element.name())),
                ("dim", Item::Count(options.dimensions as u64)),
                ("distance_metric", Item::name(options.metric.name())),
            ]);
            match options.graph {
                Some(graph) if options.is_vamana => pairs.extend([
                    ("graph_max_degree", Item::Count(2 * graph.degree as u64)),
                    ("construction_window_size", Item::Count(graph.ef_construction as u64)),
                ]),
                Some(graph) => pairs.extend([
                    ("M", Item::Count(graph.degree as u64)),
                    ("ef_construction", Item::Count(graph.ef_construction as u64)),
                ]),
                None => (),
            }
            pairs.extend(options.compression.map(|name| ("compression", Item::name(name))));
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
