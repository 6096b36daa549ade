//! Limits and interruption.

use ferric_search::limits::*;
use ferric_search::{Context, Error, Stamp};

use crate::support::{CONTEXT, Fixture, assert_contains, definition};

const SCHEMA: &str =
    "SCHEMA t TEXT g TAG n NUMERIC v VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2";

/// A limit, the request of a given size, and the error beyond the limit.
type Case<'a> = (usize, &'a dyn Fn(usize) -> String, &'a str);

#[test]
#[ignore = "slow"]
fn request_is_accepted_at_each_limit_and_refused_beyond() {
    let index = Fixture::new(SCHEMA, &["k t x"]);
    let nested = |depth| format!("{}x{}", "(-y ".repeat(depth - 1) + "(", ")".repeat(depth));
    let ranges = |count| format!("`{}` PARAMS 2 q V:0", "@v:[VECTOR_RANGE 1 $q]".repeat(count));
    let searches: [Case<'_>; _] = [
        (MAX_QUERY_BYTES, &|len| "x".repeat(len), "longer than"),
        (MAX_QUERY_BYTES - 2, &|len| format!("$p PARAMS 2 p {}", "x".repeat(len)), "longer than"),
        (MAX_QUERY_NESTING, &|depth| format!("`{}`", nested(depth)), "nested"),
        (MAX_QUERY_NESTING, &|depth| "-".repeat(depth) + "x", "nested"),
        (MAX_CLAUSES, &|count| vec!["x"; count].join("|"), "clauses"),
        (MAX_VECTOR_CLAUSES, &ranges, "vector clauses"),
        (MAX_PATTERN_BYTES, &|len| format!("%{}%", "x".repeat(len)), "longer than"),
        (MAX_RESULTS, &|end| format!("* LIMIT 1 {}", end - 1), "LIMIT exceeds"),
    ];
    for (limit, line, cause) in searches {
        assert_contains(&index.search(&(line(limit) + " DIALECT 2")), "[:");
        assert_contains(&index.search(&(line(limit + 1) + " DIALECT 2")), cause);
    }
    let aggregations: [Case<'_>; _] = [
        (
            MAX_EXPRESSION_TERMS,
            &|count| format!("* FILTER {}", vec!["1"; count].join("+")),
            "terms",
        ),
        (MAX_NESTING, &|depth| format!("* FILTER {}1", "!".repeat(depth)), "nested"),
        (MAX_EXPRESSION_BYTES, &|len| format!("* FILTER '{}'", "x".repeat(len - 2)), "longer"),
        (MAX_LIST_ITEMS, &|count| format!("*{}", " FILTER 1".repeat(count)), "steps"),
    ];
    for (limit, line, cause) in aggregations {
        assert_contains(&index.aggregate(&line(limit)), "[:");
        assert_contains(&index.aggregate(&line(limit + 1)), cause);
    }
}

#[test]
fn schema_with_too_many_fields_is_refused() {
    let schema = |count| (0..count).fold("SCHEMA".to_owned(), |all, at| format!("{all} f{at} TAG"));
    assert!(definition(&schema(MAX_FIELDS)).is_ok());
    assert_contains(&definition(&schema(MAX_FIELDS + 1)).err().unwrap().to_string(), "limited");
}

#[test]
fn patterns_with_too_many_expansions_fail_instead_of_matching_in_part() {
    let words: Vec<_> = (0..1000).map(|number| format!("w{number}")).collect();
    let index = Fixture::new(SCHEMA, &[&format!("k g {}", words.join(","))]);
    let query = |count| format!("@g:{{{}}} NOCONTENT", vec!["w*"; count].join("|"));
    assert_eq!(index.search(&query(MAX_EXPANSIONS / 1000)), "[:1 k]");
    assert_contains(&index.search(&query(MAX_EXPANSIONS / 1000 + 1)), "patterns match more than");
}

#[test]
fn long_query_stops_when_it_is_interrupted() {
    let mut index = Fixture::new(SCHEMA, &[]);
    for at in 0..3000 {
        index.put(&format!("{at} t `x y w{at}` n {at} v V:{at}"), Stamp::default());
    }
    let context = Context { interrupted: &|| true, ..CONTEXT };
    for line in [
        "*",
        "*z* LIMIT 0 0",
        "`\"y x\"` LIMIT 0 0",
        "`@n:[0 inf]` LIMIT 0 0",
        "`*=>[KNN 1 @v $q]` PARAMS 2 q V:0 DIALECT 2",
    ] {
        let result = index.index.query(&index.request(line).unwrap(), &context);
        assert_eq!(result.err(), Some(Error::Interrupted), "{line}");
    }
    let request = index.aggregation(&format!("`@n:[0 99]`{}", " FILTER 1".repeat(99))).unwrap();
    assert_eq!(index.reply(&request, &context).err(), Some(Error::Interrupted));
}

#[test]
fn request_for_another_definition_fails() {
    let (index, other) = (Fixture::new(SCHEMA, &["k t x"]), Fixture::new("SCHEMA a TAG", &[]));
    let request = index.request("*").unwrap();
    assert_contains(&other.show(other.reply(&request, &CONTEXT)), "redefined");
}
