//! Search: arbitrary bytes as queries, as options of the query commands, as shapes and as schemas.
//!
//! The input is a query and further arguments, separated by 0xff bytes. Most other bytes above
//! ASCII stand for a fragment of the syntax, so that short inputs reach deep into the parsers.

#![no_main]

use std::sync::{Arc, LazyLock};

use ferric_resp::{Encoder, Protocol, Value};
use ferric_search::{
    Context, Definition, Error, Index, Need, Request, Source, Stamp, hybrid_searches,
};
use libfuzzer_sys::fuzz_target;

const SCHEMA: &str = "SCHEMA t TEXT INDEXEMPTY g TAG INDEXMISSING n NUMERIC l GEO s GEOSHAPE \
    v VECTOR HNSW 6 TYPE UINT8 DIM 1 DISTANCE_METRIC L2";

/// Separated by `;`.
const FRAGMENTS: &str = "@t:;@g:{;@g:{a};@n:[;@n:[1 (3];@n>=;@l:[1 1 200 km];ismissing(@g);\
    @v:[VECTOR_RANGE 900 $q];=>[KNN 2 @v $q;=>[KNN 2 @v $q AS d];=>{$;=>{$slop:1};weight:;\
    inorder:true;YIELD_DISTANCE_AS:d;EF_RUNTIME;$q;w';%fix%;\"red fox\";fox;foxes;the;inf;@n;@g;@t;\
    LIMIT;RETURN;SORTBY;DESC;WITHSCORES;SCORER;TFIDF;SLOP;INORDER;LOAD;APPLY;FILTER;GROUPBY;\
    REDUCE;COUNT;AVG;TOLIST;AS;MAX;ADDSCORES;upper(;contains(;&&;==;SCHEMA;TAG;TEXT;VECTOR;SORTABLE;\
    HIGHLIGHT;SUMMARIZE;LEN;FRAGS;GEOFILTER;INKEYS;LANGUAGE;chinese;编;LANGUAGE_FIELD;GEOSHAPE;POINT(;\
    POLYGON((;POLYGON((0 0,0 9,9 9,;9 0;1 1,;3 2,;170 80,;));),(;KNN;RANGE;RADIUS;COMBINE;RRF;LINEAR;\
    YIELD_SCORE_AS";

type Hash = &'static [(&'static [u8], &'static [u8])];

const DOCUMENTS: [Hash; 4] = [
    &[(b"t", b"the red fox and other foxes"), (b"g", b"a,b"), (b"n", b"1"), (b"v", b"a")],
    &[(b"t", b"fox red"), (b"g", b"ab"), (b"n", b"-inf"), (b"l", b"1,2"), (b"s", b"POINT(1 1)")],
    &[(b"t", b""), (b"n", b"2.5"), (b"l", b"0,0"), (b"v", b"z")],
    &[(b"other", b"\xff"), (b"s", b"POLYGON((0 0,0 2,3 2,0 0))")],
];

const CONTEXT: Context<'static> = Context {
    now_ms: 0,
    visible: None,
    interrupted: &|| false,
    grant_memory: &|bytes| bytes < 64 << 20,
};

static INDEX: LazyLock<Index> = LazyLock::new(|| {
    let schema: Vec<_> = SCHEMA.split(' ').map(str::as_bytes).collect();
    build(Definition::parse(&schema).expect("a valid schema"))
});

fn build(definition: Definition) -> Index {
    let mut index = Index::new(Arc::new(definition));
    for (key, hash) in (0..).zip(DOCUMENTS) {
        let document = index.definition().extract(Source::Hash(hash));
        index.put(&[key], document, Stamp::default());
    }
    index
}

fn expand(argument: &[u8]) -> Vec<u8> {
    let fragment = |byte: u8| FRAGMENTS.split(';').nth(byte.checked_sub(0x80)?.into());
    argument.iter().flat_map(|byte| fragment(*byte).map_or(vec![*byte], Vec::from)).collect()
}

/// Runs a request, checks that its reply is one complete value, and returns its total.
fn run(request: Result<Request, Error>) -> Result<usize, Error> {
    let request = request?;
    assert!(request.explain().ends_with('\n'));
    let mut run = INDEX.query(&request, &CONTEXT)?;
    while run.need() != Need::Nothing {
        let number = run.next_keys().next().map(|key| usize::from(key[0]));
        match number {
            Some(number) => run.load(Source::Hash(DOCUMENTS[number]), &CONTEXT)?,
            None => run.resume(&INDEX, &CONTEXT)?,
        }
    }
    let reply = run.take_reply();
    for protocol in [Protocol::Resp2, Protocol::Resp3] {
        let mut out = Encoder::new(protocol);
        reply.write(&mut out);
        let (_, len) = Value::parse(out.as_slice()).expect("RESP").expect("a complete reply");
        assert_eq!(len, out.len());
    }
    Ok(reply.total())
}

fuzz_target!(|data: &[u8]| {
    let arguments: Vec<_> = data.split(|byte| *byte == 0xff).map(expand).collect();
    let arguments: Vec<_> = arguments.iter().map(Vec::as_slice).collect();
    let (query, options) = (arguments[0], &arguments[1..]);
    let definition = INDEX.definition();
    for dialect in [b"1", b"2"] {
        let common: [&[u8]; _] = [b"DIALECT", dialect, b"PARAMS", b"2", b"q", b"b"];
        // A negated word is not stemmed.
        let count = |query: &[u8]| {
            run(Request::search(definition, &[&[query, b"VERBATIM"], &common[..]].concat()))
        };
        if let (Ok(matching), Ok(others)) = (count(query), count(&[b"-(", query, b")"].concat())) {
            // Stop words alone match nothing, with or without the negation.
            assert!([0, DOCUMENTS.len()].contains(&(matching + others)));
        }
        for query in [query, b"*"] {
            let all = [&[query], &common[..], options].concat();
            // An error is a valid outcome.
            _ = run(Request::search(definition, &all));
            _ = run(Request::aggregate(definition, &all));
        }
    }
    for relation in ["@s:[WITHIN $p]", "@s:[DISJOINT $p]"] {
        let all = [relation.as_bytes(), b"DIALECT", b"2", b"PARAMS", b"2", b"p", query];
        _ = run(Request::search(definition, &all));
    }
    let hybrid = [&[b"SEARCH", query, b"VSIM", b"@v", b"b"], options].concat();
    hybrid_searches(definition, &hybrid).into_iter().flatten().for_each(|it| _ = run(Ok(it)));
    if let Ok(definition) = Definition::parse(&arguments) {
        let (index, mut saved) = (build(definition), Vec::new());
        index.save(&mut saved).expect("memory to write to");
        let loaded = Index::load(index.definition().clone(), &mut &saved[..]).expect("an index");
        assert_eq!(loaded.document_count(), index.document_count());
    }
});
