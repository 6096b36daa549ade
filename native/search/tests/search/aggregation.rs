//! `FT.AGGREGATE`.

use ferric_search::Request;

use crate::support::{CONTEXT, Fixture, arguments, assert_contains, slices};

fn sales() -> Fixture {
    Fixture::new(
        "SCHEMA g TAG n NUMERIC t TEXT v VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2",
        &["1 g a n 1 v V:1 t x", "2 g b n 10 v V:2", "3 g a n 2 v V:3", "4 g a n 2 o 7", "5 t y"],
    )
}

#[test]
fn groups_are_reduced() {
    assert_eq!(
        sales().aggregate(
            "* GROUPBY 1 @g REDUCE COUNT 0 REDUCE SUM 1 @n AS s REDUCE AVG 1 n AS m \
             REDUCE MIN 1 n AS lo REDUCE MAX 1 n AS hi REDUCE COUNT_DISTINCT 1 n AS d \
             REDUCE TOLIST 1 n AS l"
        ),
        "[:3 [g a __generated_aliascount 3 s 5 m 1.66666666667 lo 1 hi 2 d 2 l [1 2]] \
         [g b __generated_aliascount 1 s 10 m 10 lo 10 hi 10 d 1 l [10]] \
         [g nil __generated_aliascount 1 s 0 m 0 lo 0 hi 0 d 0 l []]]"
    );
}

#[test]
fn steps_run_in_their_order() {
    let index = sales();
    assert_eq!(
        index.aggregate("* LOAD 1 __key SORTBY 4 @n DESC @__key DESC LIMIT 1 2"),
        "[:5 [__key 4 n 2] [__key 3 n 2]]"
    );
    assert_eq!(index.aggregate("* LIMIT 0 2 SORTBY 2 @n DESC MAX 1"), "[:5 [n 10]]");
    assert_eq!(index.aggregate("* LOAD * FILTER @o==7"), "[:1 [o 7 g a n 2]]");
    assert_eq!(index.aggregate("* LOAD 3 @n AS x FILTER @x>2 APPLY @x*2 AS x"), "[:1 [x 20]]");
    assert_eq!(
        index.aggregate("x ADDSCORES SCORER DISMAX APPLY @__score/4 AS s"),
        "[:1 [__score 1 s 0.25]]"
    );
}

#[test]
fn distances_are_grouped_and_filtered_as_a_router_does() {
    assert_eq!(
        sales().aggregate(
            "`@v:[VECTOR_RANGE 9 $q]=>{$YIELD_DISTANCE_AS: d}` GROUPBY 1 @g REDUCE AVG 1 d AS d \
             FILTER `(@g == 'a' && @d <= 5) || (@g == \"b\" && @d < 4)` SORTBY 1 @d MAX 1 \
             DIALECT 2 PARAMS 2 q V:0"
        ),
        "[:1 [g a d 5]]"
    );
}

#[test]
fn expression_has_its_value() {
    let index = sales();
    for (expression, value) in [
        ("1 + 2 * 3 - 4 / 2", "5"),
        ("10 - 3 - 2", "5"),
        ("-2 ^ 2 + 2 ^ 3 ^ 2 + 7 % 4", "511"),
        ("1 < 2 && !(2 <= 1) || 0", "1"),
        ("@n == '10' && @g != 'a' && $p < @n", "1"),
        ("@t + 1", "nil"),
        ("exists(@t) + exists(@n) + (@t < 1)", "1"),
        ("upper(@g)", "B"),
        ("strlen(lower('AB')) + contains('aXa', 'a') + startswith(@g, 'b')", "5"),
        ("floor(sqrt(abs(-10))) + ceil(log2(5)) + log(exp(0))", "6"),
    ] {
        let reply = index.aggregate(&format!("@g:{{b}} APPLY `{expression}` AS r PARAMS 2 p 9"));
        assert!(reply.ends_with(&format!("r {value}]]")), "{expression}: {reply}");
    }
}

#[test]
fn invalid_or_unsupported_step_names_its_cause() {
    let index = sales();
    for (line, cause) in [
        ("* APPLY @z+1 AS x", "Property `z` not loaded nor in pipeline"),
        ("* GROUPBY 1 @g FILTER @n>1", "Property `n` not loaded"),
        ("* GROUPBY 1 @g LOAD 1 n", "LOAD cannot follow GROUPBY"),
        ("* GROUPBY 1 @g REDUCE COUNT 0 AS g", "`g` specified more than once"),
        ("* GROUPBY 0 REDUCE STDDEV 1 n", "Reducer `STDDEV` is not supported"),
        ("* GROUPBY 0 REDUCE SUM 0", "Bad arguments for SUM"),
        ("* APPLY timefmt(@n) AS x", "Function `timefmt` is not supported"),
        ("* APPLY @g+1 AS x", "Could not convert `a` to a number"),
        ("* FILTER `1 +`", "Syntax error"),
        ("* FORMAT EXPAND", "Option `FORMAT` is not supported"),
    ] {
        assert_contains(&index.aggregate(line), cause);
    }
}

#[test]
fn cursor_takes_each_row_once() {
    let index = sales();
    let line = arguments("* LOAD 1 @__key WITHCURSOR COUNT 3 MAXIDLE 50");
    let request = Request::aggregate(index.index.definition(), &slices(&line)).unwrap();
    let cursor = request.cursor().unwrap();
    assert_eq!((cursor.count, cursor.max_idle_ms), (3, Some(50)));
    let mut reply = index.reply(&request, &CONTEXT).unwrap();
    assert_eq!(index.show(Ok(reply.take_rows(3))), "[:5 [__key 1] [__key 2] [__key 3]]");
    assert_eq!(index.show(Ok(reply.take_rows(3))), "[:5 [__key 4] [__key 5]]");
    assert_eq!(reply.row_count(), 0);
}
