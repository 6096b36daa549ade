//! Definitions of search indexes in a file.
//!
//! FerricStore writes the arguments of each `FT.CREATE` into an auxiliary field, which Redis
//! ignores. Redis Stack writes one record with all its indexes, which is translated into such
//! arguments here. Its layout is that of the files that RediSearch 2.10 writes.

use std::collections::BTreeSet;

use crate::Error;
use crate::encode::Writer;
use crate::input::Input;
use crate::module::{ModuleType, Part};

/// The name of FerricStore's auxiliary field.
pub(crate) const FIELD: &str = "ferricstore-search-index";

/// The type of the search module's record, and the only version that is understood.
pub(crate) const RECORD: &str = "ft_index0";
const RECORD_VERSION: u16 = 23;

/// Flags of an index. A missing one of the first four is an option.
const STORED_DETAILS: [(u64, &str); 4] =
    [(1, "NOOFFSETS"), (2, "NOFIELDS"), (16, "NOFREQS"), (64, "NOHL")];
const HAS_STOPWORDS: u64 = 8;
const HAS_SYNONYMS: u64 = 256;
const IS_TEMPORARY: u64 = 512;

/// Types of a field.
const TEXT: u64 = 1;
const NUMERIC: u64 = 2;
const GEO: u64 = 4;
const TAG: u64 = 8;
const VECTOR: u64 = 16;
const GEOSHAPE: u64 = 32;

/// Options of a field, in an order that `FT.CREATE` accepts.
const FIELD_OPTIONS: [(u64, &str); 7] = [
    (2, "NOSTEM"),
    (64, "WITHSUFFIXTRIE"),
    (256, "INDEXEMPTY"),
    (512, "INDEXMISSING"),
    (1, "SORTABLE"),
    (UNNORMALIZED, "UNF"),
    (4, "NOINDEX"),
];
const UNNORMALIZED: u64 = 32;
const PHONETIC: u64 = 8;
const CASE_SENSITIVE: u64 = 1;

/// Names by their numbers in the record.
const VECTOR_TYPES: [&str; 4] = ["FLOAT32", "FLOAT64", "BFLOAT16", "FLOAT16"];
const METRICS: [&str; 3] = ["L2", "IP", "COSINE"];
const LANGUAGES: &str = "english arabic basque catalan chinese danish dutch finnish french german \
    greek hindi hungarian italian indonesian irish lithuanian nepali norwegian portuguese romanian \
    russian spanish swedish tamil turkish armenian serbian yiddish";

/// The first argument of an alias. Its name and that of its index follow.
pub const ALIAS: &[u8] = b"(alias)";

/// The first argument of a dictionary of `FT.SPELLCHECK`. Its name and its words follow.
pub const DICTIONARY: &[u8] = b"(dictionary)";

/// The first argument of the synonyms of an index. The name of that follows, and then the name of a
/// group and one of its words in turn.
pub const SYNONYMS: &[u8] = b"(synonyms)";

/// The name under which an [`ALIAS`], a [`DICTIONARY`] or [`SYNONYMS`] are listed among the indexes.
/// A release that lacks them takes the entry for an index that it cannot use, and keeps it.
pub fn listed_name(kind: &[u8], name: &[u8]) -> Vec<u8> {
    [kind, b" ", name].concat()
}

/// The definition of a search index, or else an [`ALIAS`], a [`DICTIONARY`] or [`SYNONYMS`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SearchIndex {
    /// The database of its keys.
    pub db: u64,
    /// Its name.
    pub name: Vec<u8>,
    /// The arguments of `FT.CREATE` after the name.
    pub arguments: Vec<Vec<u8>>,
}

impl SearchIndex {
    /// Whether it is an index itself.
    pub fn is_index(&self) -> bool {
        self.arguments
            .first()
            .is_none_or(|kind| ![ALIAS, DICTIONARY, SYNONYMS].contains(&&kind[..]))
    }

    /// The name of the index that an alias or synonyms belong to.
    pub fn owner(&self) -> Option<&[u8]> {
        match &self.arguments[..] {
            [kind, _, index] if kind == ALIAS => Some(index),
            [kind, index, ..] if kind == SYNONYMS => Some(index),
            _ => None,
        }
    }

    /// Whether the commands that create it turn an existing `older` into it.
    pub fn supersedes(&self, older: &SearchIndex) -> bool {
        let is_same_entry = (self.db, &self.name) == (older.db, &older.name);
        is_same_entry
            && match self.synonyms().zip(older.synonyms()) {
                Some((own, older)) => own.is_superset(&older),
                None => self.arguments == older.arguments,
            }
    }

    fn synonyms(&self) -> Option<BTreeSet<&[Vec<u8>; 2]>> {
        let [kind, _, pairs @ ..] = &self.arguments[..] else { return None };
        (kind == SYNONYMS).then(|| pairs.as_chunks::<2>().0.iter().collect())
    }

    /// The commands that create it, which succeed if it exists.
    pub fn create_commands(&self) -> Vec<Vec<&[u8]>> {
        let arguments: Vec<&[u8]> = self.arguments.iter().map(Vec::as_slice).collect();
        match arguments[..] {
            [ALIAS, ref rest @ ..] => vec![[&[&b"FT.ALIASUPDATE"[..]], rest].concat()],
            [DICTIONARY, ref rest @ ..] => vec![[&[&b"FT.DICTADD"[..]], rest].concat()],
            [SYNONYMS, index, ref pairs @ ..] => {
                let groups = pairs.as_chunks::<2>().0.chunk_by(|a, b| a[0] == b[0]);
                // With the option, no word is mistaken for it.
                let commands = groups.map(|pairs| {
                    let head = [b"FT.SYNUPDATE", index, pairs[0][0], b"SKIPINITIALSCAN"];
                    head.into_iter().chain(pairs.iter().map(|[_, word]| *word)).collect()
                });
                commands.collect()
            }
            _ => vec![[&[b"FT._CREATEIFNX", &self.name[..]], &arguments[..]].concat()],
        }
    }

    /// The command that removes it, which succeeds if it is missing. Synonyms can be removed only
    /// with their index.
    pub fn drop_command(&self) -> Vec<&[u8]> {
        let arguments: Vec<&[u8]> = self.arguments.iter().map(Vec::as_slice).collect();
        match arguments[..] {
            [ALIAS, name, ..] => vec![b"FT._ALIASDELIFX", name],
            [DICTIONARY, ref rest @ ..] => [&[&b"FT.DICTDEL"[..]], rest].concat(),
            [SYNONYMS, index, ..] => vec![b"FT._DROPINDEXIFX", index],
            _ => vec![b"FT._DROPINDEXIFX", &self.name],
        }
    }

    /// Decodes the value of [`FIELD`].
    pub(crate) fn of_field(mut value: &[u8]) -> Result<SearchIndex, Error> {
        let (db, name) = (Input(&mut value).count()?, Input(&mut value).string()?);
        let mut index = SearchIndex { db, name, ..SearchIndex::default() };
        while !value.is_empty() {
            index.arguments.push(Input(&mut value).string()?);
        }
        Ok(index)
    }

    fn add(&mut self, arguments: impl IntoIterator<Item = impl AsRef<[u8]>>) {
        self.arguments.extend(arguments.into_iter().map(|it| it.as_ref().to_vec()));
    }

    fn add_list(&mut self, option: &str, items: Vec<Vec<u8>>) {
        self.add([option, &items.len().to_string()]);
        self.arguments.extend(items);
    }
}

impl Writer {
    /// Writes the database and name of a search index and the other arguments of its `FT.CREATE`.
    pub fn search_index(&mut self, db: u64, name: &[u8], arguments: &[Vec<u8>]) {
        let mut value = Writer::default();
        value.put_count(db);
        value.put_string(name);
        arguments.iter().for_each(|argument| value.put_string(argument));
        self.auxiliary(FIELD, &value.out);
    }
}

/// The indexes in a record of the search module. `None` if it is not understood.
pub(crate) fn translate(module: &ModuleType, parts: Vec<Part>) -> Option<Vec<SearchIndex>> {
    if module.version != RECORD_VERSION {
        return None;
    }
    let mut record = Record(parts.into_iter());
    let indexes = record.list(Record::index)?.concat();
    record.0.next().is_none().then_some(indexes)
}

struct Record(std::vec::IntoIter<Part>);

impl Record {
    fn number(&mut self) -> Option<u64> {
        let Part::Integer(number) = self.0.next()? else { return None };
        Some(number)
    }

    fn double(&mut self) -> Option<f64> {
        let Part::Double(number) = self.0.next()? else { return None };
        Some(number)
    }

    /// A string without its terminating zero, which not all have.
    fn string(&mut self) -> Option<Vec<u8>> {
        let Part::String(mut bytes) = self.0.next()? else { return None };
        bytes.pop_if(|last| *last == 0);
        Some(bytes)
    }

    /// A count, and as many items. An optional item has the count 0 or 1.
    fn list<T>(&mut self, mut item: impl FnMut(&mut Record) -> Option<T>) -> Option<Vec<T>> {
        (0..self.number()?).map(|_| item(self)).collect()
    }

    /// An index, and then its aliases and synonyms.
    fn index(&mut self) -> Option<Vec<SearchIndex>> {
        let mut index = SearchIndex { name: self.string()?, ..SearchIndex::default() };
        let (flags, fields) = (self.number()?, self.list(Record::field)?);
        index.add([b"ON".to_vec(), self.string()?]);
        index.add_list("PREFIX", self.list(Record::string)?);
        for option in ["FILTER", "LANGUAGE_FIELD", "SCORE_FIELD", "PAYLOAD_FIELD"] {
            self.list(Record::string)?.iter().for_each(|it| index.add([option.as_bytes(), it]));
        }
        index.add(["SCORE", &self.double()?.to_string()]);
        index.add(["LANGUAGE", LANGUAGES.split(' ').nth(self.number()?.try_into().ok()?)?]);
        if flags & HAS_STOPWORDS != 0 {
            index.add_list("STOPWORDS", self.list(Record::string)?);
        }
        let synonyms = if flags & HAS_SYNONYMS != 0 { self.synonyms(&index.name)? } else { vec![] };
        let timeout_ms = self.number()?;
        if flags & IS_TEMPORARY != 0 {
            index.add(["TEMPORARY", &(timeout_ms / 1000).to_string()]);
        }
        let aliases = self.list(|record| {
            let name = record.string()?;
            let mut alias = SearchIndex { name: listed_name(ALIAS, &name), ..Default::default() };
            alias.add([ALIAS, &name, &index.name]);
            Some(alias)
        })?;
        index.add(STORED_DETAILS.iter().filter(|(flag, _)| flags & flag == 0).map(|it| it.1));
        index.add(["SCHEMA"]);
        index.arguments.extend(fields.into_iter().flat_map(|field| field.arguments));
        Some([vec![index], aliases, synonyms].concat())
    }

    /// The entry for the synonyms of an index, unless it has no word.
    fn synonyms(&mut self, index: &[u8]) -> Option<Vec<SearchIndex>> {
        let words = self.list(|record| Some((record.string()?, record.list(Record::string)?)))?;
        let pairs = words.iter().flat_map(|(word, groups)| groups.iter().map(move |it| [it, word]));
        // Each group then takes one command.
        let pairs: BTreeSet<[&Vec<u8>; 2]> = pairs.collect();
        let mut entry = SearchIndex { name: listed_name(SYNONYMS, index), ..Default::default() };
        entry.add([SYNONYMS, index]);
        entry.add(pairs.iter().flatten());
        Some(if pairs.is_empty() { Vec::new() } else { vec![entry] })
    }

    /// The arguments for one field.
    fn field(&mut self) -> Option<SearchIndex> {
        let (mut field, name) = (SearchIndex::default(), self.string()?);
        self.list(Record::string)?.iter().for_each(|path| field.add([&path[..], b"AS"]));
        field.add([name]);
        let (kind, mut options, _sort_slot) = (self.number()?, self.number()?, self.number()?);
        match kind {
            TEXT => {
                let (_id, weight) = (self.number()?, self.double()?);
                field.add(["TEXT", "WEIGHT", &weight.to_string()]);
                // The record does not say which matcher it is.
                field.add(["PHONETIC", "dm:en"].iter().filter(|_| options & PHONETIC != 0));
            }
            TAG => {
                let (flags, separator) = (self.number()?, self.string()?);
                field.add(["TAG"]);
                field.add([b"SEPARATOR", &separator[..]].iter().filter(|_| !separator.is_empty()));
                field.add((flags & CASE_SENSITIVE != 0).then_some("CASESENSITIVE"));
            }
            NUMERIC => field.add(["NUMERIC"]),
            GEO => field.add(["GEO"]),
            GEOSHAPE => {
                field.add(["GEOSHAPE", if self.number()? == 0 { "FLAT" } else { "SPHERICAL" }])
            }
            VECTOR => self.vector(&mut field)?,
            _ => return None,
        }
        if !matches!(kind, TEXT | TAG) {
            options &= !UNNORMALIZED;
        }
        field.add(FIELD_OPTIONS.iter().filter(|(flag, _)| options & flag != 0).map(|it| it.1));
        Some(field)
    }

    fn vector(&mut self, field: &mut SearchIndex) -> Option<()> {
        let _bytes = self.number()?;
        let is_graph = match self.number()? {
            0 => false,
            // A graph with a buffer in front of it, and the buffer's threshold.
            2 if self.number()? == 1 => self.number().map(|_| true)?,
            _ => return None,
        };
        let (element, dimensions, metric) = (self.number()?, self.number()?, self.number()?);
        let (_is_multiple, _capacity) = (self.number()?, self.number()?);
        field.add(if is_graph { ["VECTOR", "HNSW", "12"] } else { ["VECTOR", "FLAT", "6"] });
        field.add(["TYPE", VECTOR_TYPES.get(usize::try_from(element).ok()?)?]);
        field.add(["DIM", &dimensions.to_string()]);
        field.add(["DISTANCE_METRIC", METRICS.get(usize::try_from(metric).ok()?)?]);
        if !is_graph {
            return self.number().map(|_block_size| ());
        }
        for option in ["M", "EF_CONSTRUCTION", "EF_RUNTIME"] {
            field.add([option, &self.number()?.to_string()]);
        }
        Some(())
    }
}
