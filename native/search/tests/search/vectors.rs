//! Vector clauses and distances, with exact search.

use ferric_search::{Request, Source, Stamp};

use crate::support::{CONTEXT, Fixture, assert_contains, vector_argument};

fn schema(element: &str, dimensions: usize, metric: &str) -> String {
    format!("SCHEMA g TAG v VECTOR FLAT 6 TYPE {element} DIM {dimensions} DISTANCE_METRIC {metric}")
}

#[test]
fn distances_equal_a_scalar_computation_at_every_length() {
    let mut random = fastrand::Rng::with_seed(1);
    for dimensions in (1..70).chain([384]) {
        let [a, b] =
            [(); 2].map(|()| (0..dimensions).map(|_| random.f32() - 0.5).collect::<Vec<_>>());
        let dot =
            |a: &[f32], b: &[f32]| a.iter().zip(b).map(|(a, b)| f64::from(a * b)).sum::<f64>();
        for (metric, expected) in [
            ("L2", dot(&a, &a) + dot(&b, &b) - 2.0 * dot(&a, &b)),
            ("IP", 1.0 - dot(&a, &b)),
            ("COSINE", 1.0 - dot(&a, &b) / (dot(&a, &a) * dot(&b, &b)).sqrt()),
        ] {
            let document = format!("k v {}", vector_argument(&a));
            let index = Fixture::new(&schema("FLOAT32", dimensions, metric), &[&document]);
            let line = format!("`*=>[KNN 1 @v $q]` DIALECT 2 PARAMS 2 q {}", vector_argument(&b));
            let hits = index.reply(&index.request(&line).unwrap(), &CONTEXT).unwrap();
            let distance = f64::from(hits.hits()[0].distances[0].unwrap());
            assert!((distance - expected).abs() < 1e-4, "{metric} of {dimensions}: {distance}");
        }
    }
}

#[test]
fn every_element_type_is_decoded() {
    for (element, bytes, square) in [
        ("FLOAT64", &(-3.0_f64).to_le_bytes()[..], 9.0),
        ("FLOAT16", &[0x00, 0xc2], 9.0),
        ("BFLOAT16", &[0x40, 0xc0], 9.0),
        ("INT8", &[0xfd], 9.0),
        ("UINT8", &[0xfd], 253.0 * 253.0),
    ] {
        let mut index = Fixture::new(&schema(element, 1, "L2"), &[]).index;
        let document = index.definition().extract(Source::Hash(&[(b"v", bytes)]));
        index.put(b"k", document, Stamp::default());
        let zero = vec![0; bytes.len()];
        let line: [&[u8]; _] =
            [b"*=>[KNN 1 @v $q]", b"NOCONTENT", b"DIALECT", b"2", b"PARAMS", b"2", b"q", &zero];
        let hits = index.query(&Request::search(index.definition(), &line).unwrap(), &CONTEXT);
        assert_eq!(hits.unwrap().take_reply().hits()[0].distances, [Some(square)], "{element}");
    }
}

#[test]
fn clause_returns_its_distance_under_its_alias() {
    let documents = ["1 g a v V:3", "2 g b v V:1", "3 g a v V:2", "4 g a"];
    let index = Fixture::new(&schema("FLOAT32", 1, "L2"), &documents);
    for (line, expected) in [
        ("`*=>[KNN $k @v $q]` RETURN 1 __v_score", "[:2 2 [__v_score 1] 3 [__v_score 4]]"),
        ("`@g:{a} => [KNN 9 @v $q AS d]` RETURN 2 g d", "[:2 3 [d 4 g a] 1 [d 9 g a]]"),
        ("`*=>[KNN 2 @v $q]=>{$YIELD_DISTANCE_AS: d}` SORTBY d DESC NOCONTENT", "[:2 3 2]"),
        ("`*=>[KNN 0 @v $q HYBRID_POLICY BATCHES BATCH_SIZE 5]`", "[:0]"),
        ("`@v:[VECTOR_RANGE 4 $q] @g:{a}` NOCONTENT", "[:1 3]"),
        (
            "`@v:[VECTOR_RANGE 1 $q]=>{$YIELD_DISTANCE_AS: d} | @g:{a}` SORTBY d RETURN 1 d",
            "[:4 2 [d 1] 1 [] 3 [] 4 []]",
        ),
    ] {
        assert_eq!(index.search(&format!("{line} DIALECT 2 PARAMS 4 q V:0 k 2")), expected);
    }
    for (query, cause) in [
        ("*=>[KNN 1 @v $k]", "blob size (1) does not match index's expected size (4)"),
        ("*=>[KNN 1 @g $q]", "Expected a VECTOR field"),
        ("*=>[KNN 1 @v $q AS g]", "Property `g` already exists in schema"),
        ("*=>[KNN 1 @v $q EF_RUNTIME 5]", "Invalid option EF_RUNTIME"),
        ("*=>[KNN 1 @v $q SEARCH_WINDOW 1]", "`SEARCH_WINDOW` is not supported"),
        ("@v:[VECTOR_RANGE -1 $q]", "radius"),
    ] {
        assert_contains(&index.search(&format!("`{query}` DIALECT 2 PARAMS 4 q V:0 k 2")), cause);
    }
}

#[test]
#[ignore = "slow"]
fn document_with_several_vectors_has_the_distance_of_its_nearest() {
    for path in ["$.v", "$.v[*]"] {
        let options = "TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2 EF_CONSTRUCTION 8";
        let mut index =
            Fixture::new(&format!("ON JSON SCHEMA {path} AS v VECTOR HNSW 8 {options}"), &[]);
        for key in 0..1100 {
            index.put(&format!(r#"{key} {{"v":[[{}]]}}"#, key + 2), Stamp::default());
        }
        index.index.maintain(usize::MAX);
        index.put(r#"9 {"v":[[5000],[1],[7]]}"#, Stamp::default());
        index.reload();
        assert!(!index.index.needs_maintenance());
        let nearest = "`*=>[KNN 2 @v $q AS d]` RETURN 1 d DIALECT 2 PARAMS 2 q V:0";
        assert_eq!(index.search(nearest), "[:2 9 [d 1] 0 [d 4]]");
        index.index.remove(b"9");
        assert_eq!(index.search(nearest), "[:2 0 [d 4] 1 [d 9]]");
    }
}

#[test]
fn json_vector_is_an_array_of_the_right_length() {
    let index = Fixture::new(
        "ON JSON SCHEMA $.v AS v VECTOR FLAT 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC COSINE",
        &[r#"1 {"v":[0,0]}"#, r#"2 {"v":[2.5,0]}"#, r#"3 {"v":[1]}"#, r#"4 {"v":[1,"2"]}"#],
    );
    assert_eq!(
        index.search("`*=>[KNN 9 @v $q AS d]` RETURN 1 d DIALECT 2 PARAMS 2 q V:1,0"),
        "[:2 2 [d 0] 1 [d 1]]"
    );
    assert_contains(&index.info(0), "hash_indexing_failures :2");
}
