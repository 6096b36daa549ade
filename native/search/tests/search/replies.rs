//! The shapes of replies in both protocols.

use ferric_resp::Protocol;
use ferric_search::Stamp;

use crate::support::{Fixture, assert_contains};

#[test]
fn search_of_hashes_has_the_shape_of_each_protocol() {
    let mut index =
        Fixture::new("SCHEMA g TAG price AS n NUMERIC", &["a g x price 1.50 o p", "b g y"]);
    assert_eq!(index.search("*"), "[:2 a [g x price 1.50 o p] b [g y]]");
    assert_eq!(index.search("* LIMIT 0 0"), "[:2]");
    assert_eq!(index.search("* RETURN 0 LIMIT 1 5"), "[:2 b]");
    assert_eq!(
        index.search("* RETURN 6 n n none o AS q WITHSCORES"),
        "[:2 a 1 [n 1.5 q p] b 1 []]"
    );
    index.protocol = Protocol::Resp3;
    assert_eq!(
        index.search("@g:{y} WITHSCORES"),
        "{attributes [] total_results :1 format STRING \
         results [{id b score ,1 extra_attributes {g y} values []}] warning []}"
    );
    assert_contains(&index.search("@g:{y} NOCONTENT"), "results [{id b values []}]");
    assert_contains(&index.aggregate("@g:{y} LOAD 1 g"), "[{extra_attributes {g y} values []}]");
}

#[test]
fn search_of_json_returns_the_document_or_the_first_match_of_each_path() {
    let document = r#"{"a":["x","y"],"n":1735462800.123456,"o":{"b":true,"z":null}}"#;
    let index = Fixture::new(
        "ON JSON SCHEMA $.a[*] AS a TAG $.n AS n NUMERIC",
        &[&format!("k {document}")],
    );
    assert_eq!(index.search("*"), format!("[:1 k [$ {document}]]"));
    assert_eq!(index.search("* RETURN 1 $"), index.search("*"));
    assert_eq!(index.search("* SORTBY a"), format!("[:1 k [a x $ {document}]]"));
    assert_eq!(
        index.search("* RETURN 7 a n $.a $.o.b $.o.z $.none none"),
        r#"[:1 k [a x n 1735462800.123456 $.a ["x","y"] $.o.b 1 $.o.z nil]]"#
    );
    assert_eq!(index.search("* RETURN 1 a DIALECT 3"), r#"[:1 k [a ["x","y"]]]"#);
}

#[test]
fn any_field_sorts_and_only_sortable_text_ignores_case() {
    let index = Fixture::new(
        "SCHEMA t TEXT t AS s TEXT SORTABLE t AS u TEXT SORTABLE UNF t AS g TAG",
        &["1 t b", "2 o x", "3 t C", "4 t a"],
    );
    assert_eq!(index.search("* NOCONTENT SORTBY s"), "[:4 4 1 3 2]");
    for field in ["t", "u", "g"] {
        assert_eq!(index.search(&format!("* NOCONTENT SORTBY {field}")), "[:4 3 4 1 2]");
        assert_eq!(index.search(&format!("* NOCONTENT SORTBY {field} desc LIMIT 1 2")), "[:4 4 3]");
    }
}

#[test]
fn info_has_the_positions_that_libraries_read() {
    let mut index = Fixture::new(
        "PREFIX 1 p: STOPWORDS 1 x SCHEMA a AS t TEXT NOSTEM SORTABLE g TAG \
         v VECTOR HNSW 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC COSINE",
        &["p:1 g x"],
    );
    index.put("p:2 g x", Stamp { expires_at_ms: Some(9), ..Stamp::default() });
    assert_contains(
        &index.info(8),
        "[index_name i index_options [] \
         index_definition [key_type HASH prefixes [p:] default_score 1] attributes [\
         [identifier a attribute t type TEXT WEIGHT 1 SORTABLE NOSTEM] \
         [identifier g attribute g type TAG SEPARATOR ,] \
         [identifier v attribute v type VECTOR algorithm HNSW data_type FLOAT32 dim :2 \
         distance_metric COSINE M :16 ef_construction :200]] num_docs :2 ",
    );
    assert_contains(&index.info(9), "num_docs :1 ");
    assert_contains(
        &index.info(9),
        "indexing :0 percent_indexed 1 gc_stats [] cursor_stats [] stopwords_list [x]",
    );
    index.protocol = Protocol::Resp3;
    assert_contains(
        &index.info(0),
        "{identifier a attribute t type TEXT WEIGHT ,1 flags [SORTABLE NOSTEM]}",
    );
}
