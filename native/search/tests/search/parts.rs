//! Results that are merged from several groups. `model.rs` covers their order and totals.

use ferric_search::{Index, Progress, Reply, Request, Stamp};

use crate::support::{CONTEXT, Fixture, arguments, assert_contains, slices};

const SCHEMA: &str = "ON JSON SCHEMA $.g AS g TAG $.n AS n NUMERIC \
    $.v AS v VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2";

const DOCUMENTS: [&str; 5] = [
    r#"1 {"g":"a","n":0.1234567890123456,"v":[0.3]}"#,
    r#"2 {"g":"b","n":4,"z":null}"#,
    r#"3 {"g":"a","n":3,"v":[0.1]}"#,
    r#"4 {"n":2,"v":[0.2]}"#,
    r#"5 {"n":"invalid"}"#,
];

fn groups() -> [Fixture; 2] {
    [&DOCUMENTS[..2], &DOCUMENTS[2..]].map(|documents| Fixture::new(SCHEMA, documents))
}

#[test]
fn merged_reply_equals_that_of_one_index() {
    let (whole, groups) = (Fixture::new(SCHEMA, &DOCUMENTS), groups());
    for (is_aggregation, line) in [
        (false, "* SORTBY n LIMIT 1 2 WITHSCORES"),
        (false, "* SORTBY n DESC RETURN 3 n g $.z"),
        (false, "`*=>[KNN 2 @v $q]` DIALECT 2 PARAMS 2 q V:0"),
        (true, "* GROUPBY 1 @g REDUCE AVG 1 n AS mean SORTBY 1 @mean"),
        (true, "* LOAD 2 __key $.z SORTBY 2 @n DESC LIMIT 1 2"),
        (true, "* FILTER @n>1 SORTBY 1 @n MAX 2"),
        (true, "* GROUPBY 1 @g REDUCE SUM 1 n AS sum SORTBY 1 @sum DIALECT 3"),
        (true, "`*=>[KNN 2 @v $q AS d]` LOAD * DIALECT 2 PARAMS 2 q V:1"),
    ] {
        let line = arguments(line);
        let parse = if is_aggregation { Request::aggregate } else { Request::search };
        let request = parse(whole.index.definition(), &slices(&line)).unwrap();
        let parts = groups.each_ref().map(|group| group.part(&request, &CONTEXT));
        let merged = Reply::from_parts(&slices(&line), &slices(&parts), &CONTEXT).unwrap();
        assert!(merged.row_count() > 1);
        assert_eq!(whole.show(Ok(merged)), whole.show(whole.reply(&request, &CONTEXT)));
    }
}

#[test]
fn corrupt_part_or_different_definition_is_an_error() {
    let part = |index: &Fixture| index.part(&index.request("*").unwrap(), &CONTEXT);
    let (index, other) = (Fixture::new(SCHEMA, &DOCUMENTS), Fixture::new("SCHEMA g TAG", &[]));
    let merge = |parts: &[&[u8]]| index.show(Reply::from_parts(&[b"*"], parts, &CONTEXT));
    assert_contains(&merge(&[&part(&index), &part(&other)]), "different definitions");
    assert_contains(&merge(&[&part(&index)[..40]]), "Cannot read a group's result");
}

#[test]
fn merged_info_has_the_sums_and_the_least_progress() {
    let [first, second] = groups();
    let parts = [(&first, true, 0.5), (&second, false, 1.0)].map(|(group, indexing, fraction)| {
        group.index.info_part(0, Progress { indexing, fraction }).unwrap()
    });
    let info = first.render(|out| Index::write_merged_info(b"i", &slices(&parts), out).unwrap());
    assert_contains(&info, "num_docs :4 ");
    assert_contains(&info, "hash_indexing_failures :1 indexing :1 percent_indexed 0.5");
    assert_contains(&info, "last indexing error key 5]");
}

#[test]
fn large_part_holds_groups_instead_of_rows() {
    let new = || Fixture::new("SCHEMA g TAG n NUMERIC", &[]);
    let (mut whole, mut groups) = (new(), [new(), new(), new()]);
    for number in 0..20_100 {
        let document = format!("{number} g g{} n {}", number % 3, number % 97);
        whole.put(&document, Stamp::default());
        // The last is small enough to send rows.
        groups[number / 10_001].put(&document, Stamp::default());
    }
    let line = "* FILTER @n>0 APPLY split(@g) AS l GROUPBY 1 @g REDUCE COUNT 0 REDUCE STDDEV 1 n \
        REDUCE AVG 1 n REDUCE MIN 1 n REDUCE COUNT_DISTINCT 1 n REDUCE COUNT_DISTINCTISH 1 n \
        REDUCE TOLIST 1 l REDUCE RANDOM_SAMPLE 2 g 2 REDUCE FIRST_VALUE 4 n BY n DESC SORTBY 1 @g";
    for (line, max_bytes) in [(line, 20_000), ("* GROUPBY 0 REDUCE QUANTILE 2 n 0.9", 100_000)] {
        let request = whole.aggregation(line).unwrap();
        let parts = groups.each_ref().map(|group| group.part(&request, &CONTEXT));
        assert!(parts.iter().all(|part| part.len() < max_bytes));
        let merged = Reply::from_parts(&slices(&arguments(line)), &slices(&parts), &CONTEXT);
        assert_eq!(whole.show(merged), whole.aggregate(line));
    }
}

#[test]
fn parts_merge_while_only_some_groups_are_altered_unless_a_new_field_is_needed() {
    let indexes = [
        Fixture::new("SCHEMA n NUMERIC added TAG", &["1 n 1 added x"]),
        Fixture::new("SCHEMA n NUMERIC", &["2 n 1 added x"]),
    ];
    let merged = |line: &str| {
        let parts = indexes.each_ref().map(|it| it.part(&it.request(line).unwrap(), &CONTEXT));
        indexes[0].show(Reply::from_parts(&slices(&arguments(line)), &slices(&parts), &CONTEXT))
    };
    assert_eq!(merged("@n:[1,1] NOCONTENT"), "[:2 1 2]");
    assert_contains(&merged("@added:{x} NOCONTENT"), "-TRYAGAIN");
}
