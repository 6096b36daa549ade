//! Results that are merged from several groups. `model.rs` covers their order and totals.

use ferric_search::{Context, Index, MergedRun, Progress, Reply, Request, Stamp};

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

/// The rows of each reply of a cursor over several indexes, and the most memory that it has held.
fn merged_cursor(groups: &[Fixture], line: &str) -> (Vec<String>, usize) {
    let request = groups[0].aggregation(line).expect("valid");
    let count = request.cursor().expect("valid").count;
    let open = |group: &Fixture| group.index.query_pages(&request, &CONTEXT).expect("valid");
    let mut runs: Vec<_> = groups.iter().map(open).collect();
    let (mut merged, mut replies, mut bytes) = (MergedRun::new(&request, runs.len()), vec![], 0);
    while merged.has_more() {
        while let Some(at) = merged.advance(count, &CONTEXT).expect("valid") {
            runs[at].want_rows(merged.page_rows(count));
            groups[at].supply(&mut runs[at], &CONTEXT).expect("valid");
            merged.add_page(at, &runs[at].take_page().expect("valid"), &CONTEXT).expect("valid");
            bytes = bytes.max(merged.memory_bytes());
        }
        let reply = merged.take_reply(count);
        assert!(reply.row_count() <= count);
        replies.push(groups[0].show(Ok(reply)));
    }
    (replies, bytes)
}

/// The rows of replies, without their totals.
fn rows_of(replies: &[String]) -> String {
    let rows = replies.iter().filter_map(|it| it.strip_suffix(']')?.split_once(' '));
    rows.map(|(_, rows)| rows).collect::<Vec<_>>().join(" ")
}

#[test]
fn merged_cursor_returns_the_rows_and_the_total_of_one_index() {
    let (whole, groups) = (Fixture::new(SCHEMA, &DOCUMENTS), groups());
    for line in [
        "* LOAD 2 __key $.z SORTBY 2 @n DESC LIMIT 1 2",
        "* APPLY -@n AS m FILTER @n>1 SORTBY 1 @m MAX 9 APPLY @m*2 AS d",
        "* SORTBY 1 @n MAX 3 GROUPBY 1 @g REDUCE COUNT 0 AS c SORTBY 1 @c",
        "* GROUPBY 1 @g REDUCE AVG 1 n AS mean SORTBY 1 @mean",
        "* FILTER @n>3 LOAD * DIALECT 3",
        "* LIMIT 0 0",
        "`*=>[KNN 2 @v $q AS d]` LOAD * DIALECT 2 PARAMS 2 q V:1",
    ] {
        let expected = [whole.aggregate(line)];
        let (replies, _) = merged_cursor(&groups, &format!("{line} WITHCURSOR COUNT 1"));
        assert_eq!(rows_of(&replies), rows_of(&expected), "{line}");
        assert_eq!(merged_cursor(&groups, &format!("{line} WITHCURSOR")).0, expected, "{line}");
    }
}

#[test]
fn merged_cursor_holds_one_page_of_each_index() {
    let mut groups = [(); 3].map(|()| Fixture::new("SCHEMA n NUMERIC", &[]));
    (0..600)
        .for_each(|n| groups[n % 7 % 3].put(&format!("{n} n {n} t {n:01000}"), Stamp::default()));
    let (replies, bytes) =
        merged_cursor(&groups, "* LOAD 1 t SORTBY 1 @n MAX 999 WITHCURSOR COUNT 5");
    let expected: Vec<_> = (0..600).map(|n| format!("[t {n:01000} n {n}]")).collect();
    assert!(rows_of(&replies) == expected.join(" "));
    assert!(bytes < 30_000, "{bytes}");
}

#[test]
fn merged_cursor_notices_a_lost_page() {
    let index = Fixture::new(SCHEMA, &DOCUMENTS);
    let request = index.aggregation("* WITHCURSOR").unwrap();
    let mut run = index.index.query_pages(&request, &CONTEXT).unwrap();
    let [_, second] = [(); 2].map(|()| run.take_page().unwrap());
    let error = MergedRun::new(&request, 1).add_page(0, &second, &CONTEXT).unwrap_err();
    assert_contains(&error.to_string(), "lost in transit");
}

#[test]
fn cursor_ends_a_reply_when_memory_is_short_and_skips_only_a_document_that_never_fits() {
    let mut index = Fixture::new("SCHEMA n NUMERIC", &[]);
    for (n, kib) in [(1, 600), (2, 600), (3, 2000), (4, 1)] {
        index.put(&format!("{n} n {n} t {}", "x".repeat(kib << 10)), Stamp::default());
    }
    let context = Context { grant_memory: &|bytes| bytes < 1 << 20, ..CONTEXT };
    let request = index.aggregation("* LOAD * WITHCURSOR").unwrap();
    let (mut run, mut replies) = (index.index.query(&request, &context).unwrap(), Vec::new());
    while run.has_more() {
        run.want_rows(9);
        let rows = index.finish(&mut run, &context).unwrap().row_count();
        replies.push((rows, run.take_skipped().map(|key| key[0])));
    }
    assert_eq!(replies, [(1, None), (1, None), (0, Some(b'3')), (1, None)]);
}

#[test]
fn rows_of_release_0_2_are_not_merged_if_it_reads_the_steps_differently() {
    let index = Fixture::new("SCHEMA g TAG SORTABLE n NUMERIC", &["1 g A n 1"]);
    // Its parts have the form that they still have for these steps.
    let old_part = index.part(&index.aggregation("* SORTBY 1 @n LIMIT 0 5").unwrap(), &CONTEXT);
    for (line, is_refused) in [
        ("* SORTBY 1 @n LIMIT 0 5", false),
        ("* LIMIT 0 5 SORTBY 1 @n", true),
        ("* SORTBY 1 @g LOAD 2 g n", true),
    ] {
        let merged = |part: &[u8]| {
            index.show(Reply::from_parts(&slices(&arguments(line)), &[part], &CONTEXT))
        };
        assert_eq!(merged(&old_part).starts_with("-TRYAGAIN"), is_refused, "{line}");
        let own_part = index.part(&index.aggregation(line).unwrap(), &CONTEXT);
        assert_eq!(merged(&own_part), index.aggregate(line));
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
#[ignore = "slow"]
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
