//! What a query reads and holds, and what it returns when documents change while it runs.

use std::cell::Cell;

use ferric_search::{Context, Error, Run, Stamp};

use crate::support::{CONTEXT, Fixture};

const DOCUMENTS: usize = 3000;

fn catalog() -> Fixture {
    let mut index = Fixture::new("SCHEMA g TAG n NUMERIC s TEXT SORTABLE t TEXT", &[]);
    for n in 0..DOCUMENTS {
        let document = format!("{n} g g{} n {n} s s{} t t{n:04} body {n:0500}", n % 3, n % 2);
        index.put(&document, Stamp::default());
    }
    index
}

/// A context that grants much less memory than the rows of the catalog take.
const SMALL: Context<'static> = Context { grant_memory: &|bytes| bytes < 512 << 10, ..CONTEXT };

#[test]
fn query_reads_only_the_documents_that_it_returns() {
    let index = catalog();
    for (line, reads, reply) in [
        ("* GROUPBY 1 @g REDUCE SUM 1 n AS x SORTBY 1 @x MAX 1", 0, "[:3 [g g0 x 1498500]]"),
        ("* LOAD * APPLY upper(@t) AS u GROUPBY 1 @g LIMIT 0 1", 0, "[:3 [g g0]]"),
        (
            "* LOAD 1 __key FILTER @n>5 SORTBY 2 @s DESC MAX 1",
            0,
            "[:2994 [__key 2999 n 2999 s s1]]",
        ),
        (
            "* LOAD 1 t APPLY upper(@t) AS t SORTBY 2 @n DESC LIMIT 1 1",
            1,
            "[:3000 [t T2998 n 2998]]",
        ),
        ("* LOAD 1 t LIMIT 2000 1", 1, "[:3000 [t t2000]]"),
        ("* FILTER @t>'t0005' LIMIT 0 1", 7, "[:1 [t t0006]]"),
        ("* FILTER @t>'t0005' LIMIT 0 1 WITHCOUNT", DOCUMENTS, "[:2994 [t t0006]]"),
    ] {
        assert_eq!((index.aggregate(line).as_str(), index.reads.take()), (reply, reads), "{line}");
    }
    for (line, reads, reply) in [
        ("* SORTBY n DESC RETURN 2 g n LIMIT 0 1", 0, "[:3000 2999 [n 2999 g g2]]"),
        ("* SORTBY n RETURN 1 t LIMIT 7 1", 1, "[:3000 7 [t t0007]]"),
    ] {
        assert_eq!((index.search(line).as_str(), index.reads.take()), (reply, reads), "{line}");
    }
}

#[test]
fn json_value_that_the_index_has_converted_comes_from_its_document() {
    let values = [r#""a""#, "true", r#"["a"]"#, "null", "[]"];
    let mut index = Fixture::new("ON JSON SCHEMA $.g AS g TAG", &[]);
    for (key, value) in values.iter().enumerate() {
        index.put(&format!(r#"{key} {{"g":{value}}}"#), Stamp::default());
    }
    index.reload();
    assert_eq!(index.aggregate("* LOAD 1 g"), r#"[:5 [g a] [g 1] [g ["a"]] [g nil] [g []]]"#);
    assert_eq!(index.reads.take(), 3);
    index.put(r#"2 {"g":"a"}"#, Stamp::default());
    assert_eq!(index.aggregate("@g:{a} LOAD 1 g"), "[:2 [g a] [g a]]");
    assert_eq!(index.reads.take(), 0);
}

#[test]
fn facet_count_equals_the_count_of_rows() {
    let hashes = ["g a", "g A", "g a,b", "o x"].map(String::from);
    let texts = [r#""a""#, r#""A""#, "null"];
    let json = |values: &[&str]| values.iter().map(|it| format!(r#"{{"g":{it}}}"#)).collect();
    for (definition, values) in [
        ("SCHEMA g TAG", hashes.to_vec()),
        ("SCHEMA g TAG SORTABLE", hashes.to_vec()),
        ("ON JSON SCHEMA $.g AS g TAG", json(&texts)),
        ("ON JSON SCHEMA $.g AS g TAG", json(&[texts[0], "true", r#"["a","b"]"#])),
    ] {
        let mut index = Fixture::new(definition, &[]);
        for key in 0..20 {
            index.put(&format!("{key} {}", values[key % values.len()]), Stamp::default());
        }
        for dialect in [2, 3] {
            let count = format!("GROUPBY 1 @g REDUCE COUNT 0 AS n DIALECT {dialect}");
            // A filter needs a row of each match.
            let of_rows = index.aggregate(&format!("* FILTER 1 {count}"));
            assert!(of_rows.contains(" n 7]") || of_rows.contains(" n 5]"), "{of_rows}");
            assert_eq!(index.aggregate(&format!("* {count}")), of_rows, "{definition}");
        }
    }
}

#[test]
#[ignore = "slow"]
fn only_rows_that_are_held_need_memory() {
    let index = catalog();
    let run = |line| index.reply(&index.aggregation(line).unwrap(), &SMALL).map(|it| it.total());
    assert_eq!(run("* LOAD 1 body GROUPBY 1 @g REDUCE MAX 1 body"), Ok(3));
    assert_eq!(run("* LOAD 1 body SORTBY 2 @body DESC"), Ok(DOCUMENTS));
    let sorted_by_text = index.request("* SORTBY t DESC").unwrap();
    assert_eq!(&*index.reply(&sorted_by_text, &SMALL).unwrap().hits()[0].key, b"2999");
    for line in [
        "* LOAD 1 body",
        "* LOAD 1 body GROUPBY 1 @body",
        "* LOAD * GROUPBY 0 REDUCE TOLIST 1 body",
    ] {
        assert_eq!(run(line), Err(Error::OutOfMemory), "{line}");
    }
}

#[test]
fn cursor_holds_a_position_instead_of_rows() {
    let index = catalog();
    for steps in ["", "SORTBY 2 @n DESC LIMIT 0 9999", "SORTBY 1 @t MAX 9999"] {
        let request = index.aggregation(&format!("* LOAD 1 body {steps} WITHCURSOR COUNT 100"));
        let (mut run, rows) = (index.index.query(&request.unwrap(), &SMALL).unwrap(), Cell::new(0));
        while run.has_more() {
            rows.update(|rows| rows + index.finish(&mut run, &SMALL).unwrap().row_count());
            assert!(run.memory_bytes() <= 12 * DOCUMENTS, "{steps}: {}", run.memory_bytes());
        }
        assert_eq!(rows.get(), DOCUMENTS, "{steps}");
    }
}

fn start(index: &Fixture, line: &str) -> Run {
    index.index.query(&index.aggregation(line).expect("it parses"), &CONTEXT).expect("it runs")
}

/// Of six documents with the tag `a`: removes 2, takes the tag from 3, changes 4, and adds one.
fn change(index: &mut Fixture) {
    index.remove("2");
    for document in ["new g a n 7 o z", "3 g b n 3 o x", "4 g a n 40 o y"] {
        index.put(document, Stamp::default());
    }
}

fn six() -> Fixture {
    let mut index = Fixture::new("SCHEMA g TAG n NUMERIC", &[]);
    (0..6).for_each(|n| index.put(&format!("{n} g a n {n} o x"), Stamp::default()));
    index
}

#[test]
fn cursor_returns_the_documents_that_still_match() {
    let mut index = six();
    let mut run = start(&index, "@g:{a} LOAD 1 n WITHCURSOR COUNT 2");
    assert_eq!(index.show(index.finish(&mut run, &CONTEXT)), "[:6 [n 0] [n 1]]");
    change(&mut index);
    assert_eq!(index.show(index.finish(&mut run, &CONTEXT)), "[:4 [n 40] [n 5]]");
    assert!(!run.has_more());
}

#[test]
fn document_that_changes_before_it_is_read_is_tested_again() {
    let mut index = six();
    let request = index.request("@g:{a} SORTBY n RETURN 2 n o LIMIT 1 9").unwrap();
    let mut run = index.index.query(&request, &CONTEXT).unwrap();
    change(&mut index);
    let reply = index.show(index.finish(&mut run, &CONTEXT));
    assert_eq!(reply, "[:4 1 [n 1 o x] 5 [n 5 o x] 4 [n 40 o y]]");
}
