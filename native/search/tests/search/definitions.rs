//! `FT.CREATE`, and which values fit their fields.

use ferric_search::{KeyType, Stamp};

use std::sync::Arc;

use ferric_search::Request;

use crate::support::{CONTEXT, Fixture, arguments, assert_contains, definition, slices};

#[test]
fn invalid_or_unsupported_definition_names_its_cause() {
    for (line, cause) in [
        ("ON HASH", "No schema found"),
        ("SCHEMA", "Fields arguments are missing"),
        ("ON SET SCHEMA a TAG", "Invalid rule type: SET"),
        ("PREFIX 9 a SCHEMA a TAG", "Bad arguments for PREFIX"),
        ("temporary 5 SCHEMA a TAG", "Option `TEMPORARY` is not supported"),
        ("LANGUAGE latin SCHEMA a TEXT", "Invalid language"),
        ("WHAT SCHEMA a TAG", "Unknown argument `WHAT`"),
        ("SCHEMA a TAG a TEXT", "Duplicate field in schema - a"),
        ("SCHEMA a", "Field `a` does not have a type"),
        ("SCHEMA a BLOB", "Invalid field type for field `a`"),
        ("SCHEMA a TEXT PHONETIC dm:en", "Option `PHONETIC` is not supported"),
        ("SCHEMA a TAG SEPARATOR ab", "single character"),
        ("ON JSON SCHEMA $.[ TAG", "Invalid JSONPath `$.[`"),
        ("SCHEMA v VECTOR IVF 0", "`IVF` is not supported"),
        ("SCHEMA v VECTOR SVS-VAMANA 2 COMPRESSION PQ", "`PQ` is not supported"),
        ("SCHEMA v VECTOR FLAT 4 TYPE FLOAT32 DIM 2", "DISTANCE_METRIC"),
        ("SCHEMA v VECTOR FLAT 2 M 4", "FLAT option `M` is not supported"),
        ("SCHEMA v VECTOR HNSW 2 DIM 0", "Bad arguments for DIM"),
    ] {
        assert_contains(&definition(line).err().expect(line).to_string(), cause);
    }
}

#[test]
fn definition_covers_its_prefixes_or_else_every_key() {
    let some = definition("ON JSON PREFIX 2 a: b: SCHEMA $.x TAG").unwrap();
    assert!(some.covers(b"b:1") && !some.covers(b"c:1"));
    assert_eq!(some.key_type(), KeyType::Json);
    let all = definition("SCHEMA x AS y TAG").unwrap();
    assert!(all.covers(b"c:1") && all.hash_fields().eq([b"x"]));
}

#[test]
fn field_may_be_named_like_an_option_or_a_type() {
    let index = Fixture::new("SCHEMA a TEXT SORTABLE weight NUMERIC text TEXT", &["k weight 3"]);
    assert_eq!(index.keys("`@weight:[3 3]`"), ["k"]);
}

#[test]
fn value_that_does_not_fit_leaves_the_document_out_and_is_counted_once() {
    let schema =
        "SCHEMA t TAG n NUMERIC g GEO v VECTOR FLAT 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2";
    for bad in ["n x", "n nan", "g 200,0", "v V:1", "v V:1,inf"] {
        let mut index = Fixture::new(schema, &["k t a"]);
        (0..2).for_each(|version| {
            index.put(&format!("k t a {bad}"), Stamp { version, ..Stamp::default() })
        });
        assert_eq!(index.search("@t:{a} NOCONTENT"), "[:0]", "{bad}");
        assert_contains(&index.info(0), "hash_indexing_failures :1");
        assert_contains(&index.info(0), &format!("last indexing error Field `{}`", &bad[..1]));
        assert_eq!(index.index.versions().collect::<Vec<_>>(), [(&b"k"[..], 1)]);
        assert_eq!(index.index.keys().count(), 0);
    }
}

#[test]
fn json_values_are_indexed_by_their_type() {
    let index = Fixture::new(
        r#"ON JSON SCHEMA $.t AS t TAG $["a"][*] AS a TAG $.n AS n NUMERIC $.s AS s TEXT"#,
        &[
            r#"1 {"t":"x,y","a":["p",null,"q"],"n":[1,7.5],"s":["red fox","blue hen"]}"#,
            r#"2 {"t":true,"a":[],"n":null}"#,
            r#"3 {"t":5}"#,
            r#"4 {"n":"5"}"#,
        ],
    );
    assert_eq!(index.keys("*"), ["1", "2"]);
    assert_eq!(index.keys(r#"`@t:{x\,y} @a:{q} @n:[7 8] "blue hen"`"#), ["1"]);
    assert_eq!(index.keys("@t:{true}"), ["2"]);
    assert_eq!(index.search(r#"`@t:{x} | @n:[2 7] | "fox blue"` DIALECT 2"#), "[:0]");
}

#[test]
fn json_null_is_not_missing() {
    let schema = "ON JSON SCHEMA $.a AS a TAG INDEXMISSING";
    let index = Fixture::new(schema, &[r#"1 {"a":null}"#, "2 {}"]);
    assert_eq!(index.keys("ismissing(@a) DIALECT 2"), ["2"]);
}

#[test]
fn keys_are_due_from_their_refresh_time() {
    let mut index = Fixture::new("SCHEMA t TAG", &["a t x", "b t x", "c t x"]);
    index.put("b t x", Stamp { refresh_at_ms: Some(5), ..Stamp::default() });
    assert_eq!(index.index.due(4).count(), 0);
    assert_eq!(index.index.due(5).collect::<Vec<_>>(), [b"b"]);
    assert!(index.index.remove(b"b") && !index.index.remove(b"b"));
    assert_eq!(index.index.due(5).count(), 0);
}

#[test]
fn only_a_write_that_reaches_an_indexed_value_may_grow_the_index() {
    let hash = "SCHEMA g TAG n NUMERIC m NUMERIC m AS t TEXT";
    let json = "ON JSON SCHEMA $.a.b[*] AS b TAG";
    for (schema, growing, others) in [
        (hash, "g m", "n t views"),
        (json, "$ . $.a a.b $.a.b[0] $..c $.*.b $['a']", "$.c $.a.c .ab a.c[0]"),
        ("ON JSON SCHEMA $.a[?(@==$.c)] AS a TAG", "$.c", ""),
    ] {
        let definition = definition(schema).unwrap();
        let may_grow = |target: &str| definition.may_grow_with(target.as_bytes());
        assert!(growing.split_whitespace().all(may_grow), "{schema}");
        assert!(!others.split_whitespace().any(may_grow), "{schema}");
    }
}

#[test]
fn index_answers_for_its_altered_definition_unless_a_request_needs_the_new_fields() {
    let old = Fixture::new("SCHEMA t TEXT g TAG", &["1 t fox g a"]);
    let older = old.index.definition();
    let altered = Arc::new(older.with_fields(&[b"body", b"TEXT", b"n-1", b"NUMERIC"]).unwrap());
    for (line, is_answered) in [
        ("`@g:{a} @t:fox` SORTBY g NOCONTENT", true),
        ("fox", false),
        ("-fox", false),
        ("@body:{x}", false),
        (r"`@n\-1:[0 1]`", false),
        ("* RETURN 1 n-1", false),
    ] {
        let line = arguments(line);
        let request = Request::search(&altered, &slices(&line)).unwrap();
        let request = request.for_predecessor(older, &slices(&line));
        let reply = request.map(|request| old.show(old.reply(&request, &CONTEXT)));
        assert_eq!(reply.as_deref(), is_answered.then_some("[:1 1]"));
    }
}
