//! `FT.HYBRID`.

use ferric_search::{HybridReply, hybrid_searches};

use crate::support::{CONTEXT, Fixture, arguments, assert_contains, slices};

const SCHEMA: &str = "SCHEMA t TEXT g TAG v VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2";
const DOCUMENTS: [&str; 4] = [
    "a t `red red` g x v V:9",
    "b t `red car` g x v V:0",
    "c t van g y v V:1",
    "d t bus g x v V:2",
];

/// The reply, which must be the same from one index and from two.
fn hybrid(line: &str) -> String {
    let line = arguments(line);
    let line = slices(&line);
    let reply = |indexes: &[Fixture]| {
        let searches = hybrid_searches(indexes[0].index.definition(), &line)?;
        let parts = searches
            .map(|it| Vec::from_iter(indexes.iter().map(|index| index.part(&it, &CONTEXT))));
        let reply =
            HybridReply::from_parts(&line, [&slices(&parts[0]), &slices(&parts[1])], &CONTEXT)?;
        Ok::<_, ferric_search::Error>(indexes[0].render(|out| reply.write(0.0, out)))
    };
    let whole = reply(&[Fixture::new(SCHEMA, &DOCUMENTS)]);
    let halves = [&DOCUMENTS[..2], &DOCUMENTS[2..]].map(|half| Fixture::new(SCHEMA, half));
    assert_eq!(reply(&halves), whole);
    whole.unwrap_or_else(|error| error.to_string())
}

#[test]
fn ranks_of_both_searches_are_fused() {
    let reply = hybrid("SEARCH red VSIM @v V:0 KNN 2 K 2 COMBINE RRF 2 CONSTANT 0");
    let rows = "[[__key b __score 1.5] [__key a __score 1] [__key c __score 0.5]]";
    assert_eq!(reply, format!("[total_results :3 results {rows} warnings [] execution_time 0]"));
}

#[test]
fn scores_are_weighted_named_and_aggregated() {
    let head = "SEARCH red SCORER DISMAX YIELD_SCORE_AS text VSIM @v $q RANGE 2 RADIUS 4.5 \
        FILTER @g:{x} YIELD_SCORE_AS near COMBINE LINEAR 4 ALPHA 1 BETA 10";
    let reply = hybrid(&format!("{head} LOAD 2 @__score @t LIMIT 0 2 PARAMS 2 q V:0"));
    assert_contains(&reply, "[[__score 11 text 1 near 1 t red car] [__score 2 text 2 t red red]]");
    let reply = hybrid(&format!("{head} GROUPBY 1 @g REDUCE SUM 1 @__score AS sum PARAMS 2 q V:0"));
    assert_contains(&reply, "[[g x sum 15]]");
    let tags = "SEARCH @g:{y} VSIM @v V:1 KNN 2 K 1 COMBINE LINEAR 4 BETA 2 YIELD_SCORE_AS both";
    assert_contains(&hybrid(tags), "[[__key c both 2]]");
    assert_contains(&hybrid(&format!("{tags} LOAD 3 @__key AS id")), "[[both 2 id c]]");
}

#[test]
fn invalid_or_unsupported_hybrid_request_names_its_cause() {
    for (line, cause) in [
        ("SEARCH red", "VSIM keyword is required"),
        ("SEARCH red VSIM @t V:0", "Expected a VECTOR field"),
        ("SEARCH red VSIM @v V:0 RANGE 0", "RADIUS"),
        ("SEARCH red VSIM @v V:0 COMBINE RRF 2 ALPHA 1", "`ALPHA` is not supported"),
        ("SEARCH red VSIM @v V:0 FILTER 3 car POLICY FAST", "`FAST` is not supported"),
        ("SEARCH red VSIM @v V:0 FILTER 3 car SIZE 1", "`SIZE` is not supported"),
        ("SEARCH red VSIM @v V:0 FILTER 3 car", "Bad arguments for FILTER"),
        ("SEARCH red VSIM @v V:0 KNN 4 K 1 SHARD_K_RATIO 2", "at most 1"),
        ("SEARCH red VSIM @v V:0 WITHCURSOR", "`WITHCURSOR` is not supported"),
    ] {
        assert_contains(&hybrid(line), cause);
    }
}

#[test]
fn vector_filter_is_read_with_and_without_a_count() {
    for clause in [
        "FILTER @g:{y}",
        "FILTER @g:{y} POLICY ADHOC_BF",
        "FILTER 1 @g:{y}",
        "FILTER 3 @g:{y} POLICY adhoc YIELD_SCORE_AS near",
        "FILTER 5 @g:{y} POLICY BATCHES BATCH_SIZE 9",
        "KNN 4 K 3 SHARD_K_RATIO 0.5 YIELD_SCORE_AS near FILTER 1 van",
        "RANGE 2 RADIUS 99 FILTER 1 van",
        "YIELD_SCORE_AS near FILTER @near==0.5",
    ] {
        let reply = hybrid(&format!("SEARCH none VSIM @v V:0 {clause} LIMIT 0 9"));
        assert_contains(&reply, "results [[__key c ");
        assert_eq!(reply.matches("__key").count(), 1, "{clause}");
    }
    assert_contains(&hybrid("SEARCH none VSIM @v V:0 FILTER 1 LIMIT 0 9"), "total_results :0");
}

#[test]
fn clause_without_words_leaves_the_nearest_vectors() {
    let index = Fixture::new(SCHEMA, &DOCUMENTS);
    for filter in ["~@t:(it)", "~@t:(to | be)", "the", "-the", "~@t:(— | “it”)", "~$p"] {
        let line = format!("`({filter})=>[KNN 2 @v $q]` PARAMS 4 q V:0 p the DIALECT 2");
        assert_eq!(index.keys(&line), ["b", "c"], "{filter}");
    }
    assert_contains(&hybrid("SEARCH the VSIM @v V:0 FILTER 1 it"), "total_results :4");
}
