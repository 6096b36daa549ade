//! An index together with the documents that a server would hold.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::sync::Arc;

use ferric_resp::{Encoder, Protocol};
use ferric_search::{
    Context, Definition, Error, Index, Need, Progress, Reply, Request, Run, Source, Stamp,
};
use ferric_values::json::{Json, text};

pub const CONTEXT: Context<'static> =
    Context { now_ms: 0, visible: None, interrupted: &|| false, grant_memory: &|_| true };

/// Splits at spaces, except between backticks. `V:1,2` is a vector of `f32`.
pub fn arguments(line: &str) -> Vec<Vec<u8>> {
    let plain = |word: &str| match word.strip_prefix("V:") {
        Some(list) => blob(&list.split(',').map(|n| n.parse().expect(word)).collect::<Vec<_>>()),
        None => word.into(),
    };
    let part = |(at, part): (usize, &str)| match at % 2 {
        0 => part.split_whitespace().map(plain).collect(),
        _ => vec![part.into()],
    };
    line.split('`').enumerate().flat_map(part).collect()
}

pub fn slices(arguments: &[Vec<u8>]) -> Vec<&[u8]> {
    arguments.iter().map(Vec::as_slice).collect()
}

pub fn blob(vector: &[f32]) -> Vec<u8> {
    vector.iter().flat_map(|element| element.to_le_bytes()).collect()
}

/// A vector as [`arguments`] reads it.
pub fn vector_argument(vector: &[f32]) -> String {
    format!("V:{}", vector.iter().map(f32::to_string).collect::<Vec<_>>().join(","))
}

pub fn definition(line: &str) -> Result<Arc<Definition>, Error> {
    Definition::parse(&slices(&arguments(line))).map(Arc::new)
}

enum Stored {
    Hash(Vec<Vec<u8>>),
    Json(Json),
}

impl Stored {
    fn with<R>(&self, read: impl FnOnce(Source<'_>) -> R) -> R {
        match self {
            Stored::Json(root) => read(Source::Json(root)),
            Stored::Hash(list) => {
                let pairs: Vec<_> = list.chunks(2).map(|pair| (&*pair[0], &*pair[1])).collect();
                read(Source::Hash(&pairs))
            }
        }
    }
}

pub struct Fixture {
    pub index: Index,
    pub protocol: Protocol,
    /// The documents that queries have read.
    pub reads: Cell<usize>,
    documents: BTreeMap<Vec<u8>, Stored>,
}

impl Fixture {
    /// Each document is a key and then JSON or the fields of a hash.
    pub fn new(schema: &str, documents: &[&str]) -> Fixture {
        let index = Index::new(definition(schema).expect(schema));
        let (protocol, reads) = (Protocol::Resp2, Cell::new(0));
        let mut fixture = Fixture { index, protocol, reads, documents: BTreeMap::new() };
        documents.iter().for_each(|document| fixture.put(document, Stamp::default()));
        fixture
    }

    pub fn put(&mut self, document: &str, stamp: Stamp) {
        let (key, value) = document.split_once(' ').expect("a key and a value");
        let stored = match value.starts_with('{') {
            true => Stored::Json(text::parse(value).expect(value)),
            false => Stored::Hash(arguments(value)),
        };
        let extracted = stored.with(|source| self.index.definition().extract(source));
        self.index.put(key.as_bytes(), extracted, stamp);
        self.documents.insert(key.into(), stored);
    }

    pub fn remove(&mut self, key: &str) {
        self.index.remove(key.as_bytes());
        self.documents.remove(key.as_bytes());
    }

    pub fn saved(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        self.index.save(&mut bytes).expect("memory to write to");
        bytes
    }

    pub fn reload(&mut self) {
        let definition = self.index.definition().clone();
        self.index = Index::load(definition, &mut &self.saved()[..]).expect("a saved index");
    }

    pub fn request(&self, line: &str) -> Result<Request, Error> {
        Request::search(self.index.definition(), &slices(&arguments(line)))
    }

    pub fn aggregation(&self, line: &str) -> Result<Request, Error> {
        Request::aggregate(self.index.definition(), &slices(&arguments(line)))
    }

    /// Gives a run what it needs for its next reply.
    pub fn supply(&self, run: &mut Run, context: &Context<'_>) -> Result<(), Error> {
        loop {
            let key = run.next_keys().next().cloned();
            self.reads.update(|reads| reads + key.iter().len());
            match (run.need(), key.and_then(|key| self.documents.get(&*key))) {
                (Need::Nothing, _) => return Ok(()),
                (Need::Index, _) => run.resume(&self.index, context)?,
                (Need::Documents, None) => run.load_changed(None, context)?,
                (Need::Documents, Some(stored)) => {
                    stored.with(|source| match run.is_as_indexed(source) {
                        true => run.load(source, context),
                        false => run.load_changed(Some(source), context),
                    })?
                }
            }
        }
    }

    pub fn finish(&self, run: &mut Run, context: &Context<'_>) -> Result<Reply, Error> {
        self.supply(run, context).map(|()| run.take_reply())
    }

    pub fn part(&self, request: &Request, context: &Context<'_>) -> Vec<u8> {
        let mut run = self.index.query_part(request, context).expect("a run");
        self.supply(&mut run, context).and_then(|()| run.into_part()).expect("a part")
    }

    pub fn reply(&self, request: &Request, context: &Context<'_>) -> Result<Reply, Error> {
        self.finish(&mut self.index.query(request, context)?, context)
    }

    /// The reply as text, or the error after a `-`.
    pub fn show(&self, reply: Result<Reply, Error>) -> String {
        reply.map_or_else(|error| format!("-{error}"), |reply| self.render(|out| reply.write(out)))
    }

    pub fn search(&self, line: &str) -> String {
        self.show(self.request(line).and_then(|request| self.reply(&request, &CONTEXT)))
    }

    pub fn aggregate(&self, line: &str) -> String {
        self.show(self.aggregation(line).and_then(|request| self.reply(&request, &CONTEXT)))
    }

    /// The keys of a search's hits, in order.
    pub fn keys(&self, line: &str) -> Vec<String> {
        let reply = self.request(line).and_then(|request| self.reply(&request, &CONTEXT));
        reply
            .expect(line)
            .hits()
            .iter()
            .map(|hit| String::from_utf8_lossy(&hit.key).into())
            .collect()
    }

    pub fn info(&self, now_ms: u64) -> String {
        let progress = Progress { indexing: false, fraction: 1.0 };
        self.render(|out| self.index.write_info(b"i", now_ms, progress, out))
    }

    pub fn render(&self, write: impl FnOnce(&mut Encoder)) -> String {
        let mut out = Encoder::new(self.protocol);
        write(&mut out);
        let mut bytes = out.as_slice();
        let text = render(&mut bytes);
        assert!(bytes.is_empty(), "more than one reply after {text}");
        text
    }
}

/// Arrays in brackets, maps in braces, strings plain and other types with their RESP marker.
fn render(bytes: &mut &[u8]) -> String {
    let end = bytes.iter().position(|byte| *byte == b'\n').expect("a line");
    let line = String::from_utf8_lossy(&bytes[..end - 1]).into_owned();
    *bytes = &bytes[end + 1..];
    let mut items = |count: usize| (0..count).map(|_| render(bytes)).collect::<Vec<_>>().join(" ");
    match (&line[..1], line[1..].parse::<usize>()) {
        ("*", Ok(count)) => format!("[{}]", items(count)),
        ("%", Ok(count)) => format!("{{{}}}", items(2 * count)),
        ("$", Ok(len)) => {
            let text = String::from_utf8_lossy(&bytes[..len]).into();
            *bytes = &bytes[len + 2..];
            text
        }
        ("$" | "_", _) => "nil".into(),
        ("+", _) => line[1..].into(),
        _ => line,
    }
}

#[track_caller]
pub fn assert_contains(text: &str, part: &str) {
    assert!(text.contains(part), "`{part}` is not in `{text}`");
}
