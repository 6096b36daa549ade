//! `FT.AGGREGATE`.

use crate::support::{Fixture, assert_contains};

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
        ("contains('aaa', 'aa') + contains('ab', '') + to_number('0.5')", "5.5"),
        ("split('a, b ,,c')", "[a b c]"),
        ("split('xa-b cx', '- ', 'x')", "[a b c]"),
        (
            "format('%s%%%s%s', substr('Hello', 1, 3), substr('Hello', -3, -1), to_str(@n))",
            "ell%ll10",
        ),
        ("(null < -inf) + (@t + 1 < 1) + exists(@t + 1)", "1"),
        ("timefmt(1700000000)", "2023-11-14T22:13:20Z"),
        ("timefmt(1700000000.9, '%a %e %b %Z')", "Tue 14 Nov GMT"),
        ("parsetime('2023-11-14T22:13:20Z', '%FT%TZ')", "1700000000"),
        ("parsetime('2023-11-14 10', '%Y-%m-%d %H')", "1699956000"),
        ("timefmt(parsetime('2023-11 +0100', '%Y-%m %z'))", "2023-10-31T23:00:00Z"),
        ("parsetime('soon', '%Y')", "nil"),
        (
            "format('%s %s %s %s', minute($t), hour($t), day($t), month($t))",
            "1699999980 1699999200 1699920000 1698796800",
        ),
        (
            "format('%s %s %s %s %s', year($t), monthofyear($t), dayofyear($t), dayofmonth($t), \
             dayofweek($t))",
            "2023 10 317 14 2",
        ),
        ("day(-5)", "nil"),
        ("geodistance('13.4,52.5', 2.35, 48.85)", "877046.46"),
    ] {
        let reply = index
            .aggregate(&format!("@g:{{b}} APPLY `{expression}` AS r PARAMS 4 p 9 t 1700000000"));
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
        ("* GROUPBY 0 REDUCE HLL 1 n", "Reducer `HLL` is not supported"),
        ("* GROUPBY 0 REDUCE QUANTILE 2 n 1.5", "between 0.0 and 1.0"),
        ("* GROUPBY 0 REDUCE RANDOM_SAMPLE 2 n 1001", "0 to 1000"),
        ("* GROUPBY 0 REDUCE FIRST_VALUE 4 n BY g UP", "ASC or DESC"),
        ("* GROUPBY 0 REDUCE SUM 0", "Bad arguments for SUM"),
        ("* APPLY sin(@n) AS x", "Function `sin` is not supported"),
        ("* APPLY substr(@g) AS x", "Invalid arguments for function 'substr'"),
        ("* APPLY format('%s%s',1) AS x", "Not enough arguments"),
        ("* APPLY timefmt(1,'%Q') AS x", "Invalid time format"),
        ("* APPLY geodistance('1,2',3) AS x", "two locations"),
        ("* APPLY @g+1 AS x", "Could not convert `a` to a number"),
        ("* FILTER `1 +`", "Syntax error"),
        ("* FORMAT EXPAND", "Option `FORMAT` is not supported"),
    ] {
        assert_contains(&index.aggregate(line), cause);
    }
}

#[test]
fn statistical_and_selecting_reducers_have_their_values() {
    let index = sales();
    for (reducer, value) in [
        ("STDDEV 1 n", "4.1932485418"),
        ("QUANTILE 2 n 0", "1"),
        ("QUANTILE 2 n 0.75", "2"),
        ("QUANTILE 2 n 0.76", "10"),
        ("COUNT_DISTINCTISH 1 n", "3"),
        ("FIRST_VALUE 1 t", "x"),
        ("FIRST_VALUE 4 __key BY n DESC", "2"),
        ("FIRST_VALUE 3 __key BY g", "1"),
        ("RANDOM_SAMPLE 2 o 3", "[7]"),
    ] {
        let reply = index.aggregate(&format!("* LOAD 1 o GROUPBY 0 REDUCE {reducer} AS r"));
        assert_eq!(reply, format!("[:1 [r {value}]]"), "{reducer}");
    }
}

#[test]
fn many_distinct_values_are_estimated_and_sampled() {
    let values: Vec<_> = (0..20_000).map(|number| number.to_string()).collect();
    let index = Fixture::new("SCHEMA g TAG", &[&format!("k o {}", values.join(","))]);
    let reply = index.aggregate(
        "* LOAD 1 o APPLY split(@o) AS v GROUPBY 1 @v GROUPBY 0 REDUCE COUNT_DISTINCTISH 1 v AS d \
         REDUCE RANDOM_SAMPLE 2 v 50 AS s FILTER `@d > 19000 && @d < 21000` \
         GROUPBY 1 @s GROUPBY 0 REDUCE COUNT 0 AS n REDUCE AVG 1 s AS mean \
         FILTER `@mean > 4000 && @mean < 16000` GROUPBY 1 @n",
    );
    assert_eq!(reply, "[:1 [n 50]]");
}

#[test]
fn row_is_in_a_group_for_each_element_of_its_lists() {
    let index = Fixture::new("SCHEMA g TAG", &["1 g a,b o x,y", "2 g b o ``"]);
    assert_eq!(
        index.aggregate(
            "* LOAD 1 o APPLY split(@g) AS a APPLY split(@o) AS b GROUPBY 2 @a @b GROUPBY 1 @a \
             REDUCE TOLIST 1 @b AS b"
        ),
        "[:2 [a a b [x y]] [a b b [x y nil]]]"
    );
}

#[test]
fn sortby_and_limit_are_one_step_whose_last_count_applies() {
    let index = sales();
    for (steps, rows) in [
        ("SORTBY 1 @n MAX 1 LIMIT 0 3", "[n 1] [n 2] [n 2]"),
        ("SORTBY 1 @n MAX 1 LIMIT 3 1", "[n 10]"),
        ("LIMIT 1 3 SORTBY 2 @n DESC MAX 1", "[n 2]"),
        ("LOAD 1 n LIMIT 3 1 LIMIT 0 2", "[n 1] [n 10]"),
        ("LOAD 1 n LIMIT 0 2 APPLY -@n AS n SORTBY 1 @n", "[n -10] [n -1]"),
        ("SORTBY 1 @n LIMIT 4 2000000", "[]"),
    ] {
        assert_eq!(index.aggregate(&format!("* {steps}")), format!("[:5 {rows}]"), "{steps}");
    }
}

#[test]
fn dialect_3_computes_with_the_first_match_and_returns_all() {
    let index = Fixture::new(
        "ON JSON SCHEMA $.n AS n NUMERIC $.n AS s NUMERIC SORTABLE $.g[*] AS g TAG",
        &[r#"1 {"n":100,"g":["x","y"]}"#, r#"2 {"n":9.5,"g":["z"]}"#, r#"3 {"n":[10,1]}"#],
    );
    for (steps, reply) in [
        ("GROUPBY 0 REDUCE SUM 1 n AS a REDUCE MAX 1 s AS b", "[:1 [a 119.5 b 100]]"),
        ("SORTBY 1 @n", "[:3 [n [9.5]] [n [[10,1]]] [n [100]]]"),
        ("SORTBY 1 @s", "[:3 [s 9.5] [s [[10,1]]] [s 100]]"),
        ("FILTER @g=='x' APPLY upper(@g) AS u", r#"[:1 [g ["x","y"] u X]]"#),
    ] {
        assert_eq!(index.aggregate(&format!("* {steps} DIALECT 3")), reply, "{steps}");
    }
}

#[test]
fn null_sorts_first_unless_its_field_is_sortable() {
    let index = Fixture::new(
        "ON JSON SCHEMA $.n AS n NUMERIC $.n AS s NUMERIC SORTABLE $.t AS t TEXT",
        &[r#"1 {"n":-1,"t":"a"}"#, r#"2 {}"#, r#"3 {"n":null,"t":null}"#],
    );
    for (order, keys) in [("n", "3 1 2"), ("n DESC", "1 3 2"), ("t", "3 1 2"), ("s", "1 2 3")] {
        assert_eq!(index.search(&format!("* NOCONTENT SORTBY {order}")), format!("[:3 {keys}]"));
    }
    assert_eq!(index.aggregate("* SORTBY 1 @n"), "[:3 [n nil] [n -1] []]");
    assert_eq!(index.aggregate("* SORTBY 1 @s"), "[:3 [s -1] [] []]");
    assert_eq!(index.aggregate("* GROUPBY 1 @s SORTBY 1 @s"), "[:2 [s nil] [s -1]]");
}

#[test]
fn large_integers_sort_as_numbers_and_keep_their_digits() {
    let numbers = ["10000000000000000001", "-inf", "9007199254740993", "10000000000000000002"];
    let documents = numbers.map(|number| format!("{number} n {number}"));
    let index = Fixture::new("SCHEMA n NUMERIC", &documents.each_ref().map(String::as_str));
    let [a, b, c, d] = numbers;
    let sorted = format!("[:4 [n {b}] [n {c}] [n {a}] [n {d}]]");
    assert_eq!(index.aggregate("* GROUPBY 1 @n SORTBY 1 @n"), sorted);
}

#[test]
fn loaded_sortable_field_keeps_its_case() {
    let index = Fixture::new("SCHEMA g TAG SORTABLE", &["k g Ab"]);
    assert_eq!(index.aggregate("* SORTBY 1 @g"), "[:1 [g ab]]");
    assert_eq!(index.aggregate("* LOAD 1 g SORTBY 1 @g"), "[:1 [g Ab]]");
    assert_eq!(index.aggregate("* SORTBY 1 @g LOAD 1 g"), "[:1 [g Ab]]");
    assert_eq!(index.aggregate("* LOAD * SORTBY 1 @g"), "[:1 [g Ab]]");
    assert_eq!(index.search("* RETURN 2 __key g"), "[:1 k [__key k g Ab]]");
}
