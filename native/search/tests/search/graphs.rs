//! Approximate search, compared with exact search of the same vectors.

use fastrand::Rng;
use ferric_search::{Context, Stamp};
use ferric_test_support::first_seed;

use crate::support::{CONTEXT, Fixture, assert_contains, vector_argument};

/// Enough that a filter on half of them still uses the graph.
const DOCUMENTS: usize = 2400;
const QUERIES: usize = 30;

struct Graphs {
    fixture: Fixture,
    random: Rng,
    dimensions: usize,
}

impl Graphs {
    /// Field `v` has a graph, and `exact` has the same vectors without one.
    fn new(metric: &str, dimensions: usize) -> Graphs {
        Graphs::of("HNSW 10 M 6 EF_CONSTRUCTION 24", metric, dimensions)
    }

    fn of(algorithm: &str, metric: &str, dimensions: usize) -> Graphs {
        let common = format!("TYPE FLOAT32 DIM {dimensions} DISTANCE_METRIC {metric}");
        let schema =
            format!("SCHEMA g TAG v VECTOR {algorithm} {common} v AS exact VECTOR FLAT 6 {common}");
        let fixture = Fixture::new(&schema, &[]);
        let mut graphs = Graphs { fixture, random: Rng::with_seed(first_seed()), dimensions };
        graphs.write(0..DOCUMENTS);
        graphs.link_all();
        graphs
    }

    /// Varies in six directions. In longer vectors, one large element is the same in all.
    fn vector(&mut self) -> String {
        let varying = [(); 6].map(|()| self.random.f32() - 0.5);
        let element =
            |at: usize| if at == 6 { 40.0 } else { varying[at % 6] * (at + 9) as f32 / 50.0 };
        vector_argument(&(0..self.dimensions).map(element).collect::<Vec<_>>())
    }

    fn write(&mut self, keys: std::ops::Range<usize>) {
        for key in keys {
            let document = format!("{key} g {} v {}", key % 2, self.vector());
            self.fixture.put(&document, Stamp::default());
        }
    }

    fn link_all(&mut self) {
        assert!(!self.fixture.index.maintain(4 * DOCUMENTS), "maintenance does not end");
        assert_contains(&self.fixture.info(0), "graph_backlog :0");
        assert!(!self.fixture.info(0).contains("graph error"));
    }

    /// The fraction of the exact results that the graph finds. `@F` stands for the field.
    fn recall(&mut self, query: &str, options: &str) -> f64 {
        let (mut found, mut expected) = (0, 0);
        for _ in 0..QUERIES {
            let rest = format!("LIMIT 0 9999 DIALECT 2 PARAMS 2 q {}", self.vector());
            let keys = |field, options| {
                let query = query.replace("@F", field).replace("$q", &format!("$q {options}"));
                self.fixture.keys(&format!("`{query}` {rest}"))
            };
            let (approximate, exact) = (keys("@v", options), keys("@exact", ""));
            assert!(approximate.len() <= exact.len());
            found += approximate.iter().filter(|key| exact.contains(key)).count();
            expected += exact.len();
        }
        assert!(expected > QUERIES);
        found as f64 / expected as f64
    }

    #[track_caller]
    fn assert_high_recall(&mut self) {
        for query in ["*=>[KNN 10 @F $q]", "@g:{1}=>[KNN 10 @F $q]"] {
            let recall = self.recall(query, "EF_RUNTIME 16");
            assert!(recall >= 0.95, "{query}: {recall}");
        }
    }
}

#[test]
#[ignore = "slow"]
fn recall_is_high_with_the_angular_metrics() {
    Graphs::new("COSINE", 6).assert_high_recall();
    Graphs::new("IP", 6).assert_high_recall();
}

#[test]
#[ignore = "slow"]
fn recall_is_high_with_quantized_vectors_also_after_loading() {
    for metric in ["COSINE", "IP"] {
        let mut graphs = Graphs::new(metric, 97);
        graphs.fixture.reload();
        graphs.assert_high_recall();
    }
}

#[test]
#[ignore = "slow"]
fn a_compressed_field_is_smaller_and_keeps_its_recall_also_after_loading() {
    let algorithm =
        "SVS-VAMANA 12 GRAPH_MAX_DEGREE 12 CONSTRUCTION_WINDOW_SIZE 24 COMPRESSION LVQ8";
    for metric in ["COSINE", "IP", "L2"] {
        let mut graphs = Graphs::of(algorithm, metric, 6);
        graphs.fixture.reload();
        let recall = graphs.recall("*=>[KNN 10 @F $q]", "SEARCH_WINDOW_SIZE 16");
        assert!(recall >= 0.95, "{metric}: {recall}");
        let info = "graph_max_degree :12 construction_window_size :24 compression LVQ8";
        assert_contains(&graphs.fixture.info(0), info);
        let plain = Graphs::new(metric, 6).fixture.saved().len();
        assert!(graphs.fixture.saved().len() < plain - DOCUMENTS * 8);
    }
}

#[test]
#[ignore = "slow"]
fn graph_is_used_unless_the_query_asks_for_exact_search() {
    let mut graphs = Graphs::new("L2", 6);
    let narrow = (0..10).map(|_| graphs.recall("*=>[KNN 2 @F $q]", "EF_RUNTIME 1"));
    assert!(narrow.sum::<f64>() < 10.0);
    assert_eq!(graphs.recall("*=>[KNN 2 @F $q]", "EF_RUNTIME 1 HYBRID_POLICY ADHOC_BF"), 1.0);
    assert!(graphs.recall("@F:[VECTOR_RANGE 0.005 $q]", "") >= 0.95);
    assert_eq!(graphs.recall("@F:[VECTOR_RANGE 0.05 $q]", ""), 1.0);

    let line = format!("`*=>[KNN 10 @v $q]` DIALECT 2 PARAMS 2 q {}", graphs.vector());
    let context = Context { visible: Some(&|key| key.ends_with(b"77")), ..CONTEXT };
    let request = graphs.fixture.request(&line).unwrap();
    let hits = graphs.fixture.reply(&request, &context).unwrap();
    assert_eq!(hits.hits().iter().filter(|hit| hit.key.ends_with(b"77")).count(), 10);
}

#[test]
#[ignore = "slow"]
fn recall_and_memory_are_kept_while_every_vector_is_replaced() {
    let mut graphs = Graphs::new("L2", 6);
    let memory = graphs.fixture.index.memory_bytes();
    for start in (0..DOCUMENTS).step_by(400) {
        graphs.write(start..start + 400);
        // Leaves unlinked vectors, dead nodes and at times half a second graph.
        graphs.fixture.index.maintain(300);
        graphs.assert_high_recall();
        if start == 400 {
            graphs.fixture.reload();
        }
    }
    graphs.link_all();
    graphs.assert_high_recall();
    assert!(graphs.fixture.index.memory_bytes() < memory * 5 / 4);
}

#[test]
#[ignore = "slow"]
fn loading_or_changing_other_fields_needs_no_linking() {
    let mut graphs = Graphs::new("L2", 6);
    let vector = graphs.vector();
    graphs.fixture.put(&format!("0 g a v {vector}"), Stamp::default());
    assert!(graphs.fixture.index.needs_maintenance());
    graphs.link_all();
    graphs.fixture.put(&format!("0 g b v {vector}"), Stamp::default());
    let saved = graphs.fixture.saved();
    graphs.fixture.reload();
    assert!(!graphs.fixture.index.needs_maintenance());
    assert!(graphs.fixture.saved() == saved);
    graphs.assert_high_recall();
}

#[test]
#[ignore = "slow"]
fn equal_vectors_are_all_found() {
    let mut graphs = Graphs::new("L2", 6);
    let vector = graphs.vector();
    (0..8).for_each(|copy| graphs.fixture.put(&format!("copy{copy} v {vector}"), Stamp::default()));
    graphs.write(DOCUMENTS..DOCUMENTS + 600);
    graphs.link_all();
    let keys = graphs.fixture.keys(&format!("`*=>[KNN 8 @v $q]` DIALECT 2 PARAMS 2 q {vector}"));
    assert!(keys.iter().all(|key| key.starts_with("copy")), "{keys:?}");
}

/// Like sentence embeddings: 20 topics in 128 dimensions, with neighbors at a cosine of about 0.5.
/// Each tenth document is followed by `extra`. Returns the recall of ten neighbors.
fn recall_among(extra: impl Fn(&mut Rng, &[f32]) -> Vec<f32>) -> f64 {
    let common = "TYPE FLOAT32 DIM 128 DISTANCE_METRIC COSINE";
    let schema = format!(
        "SCHEMA v VECTOR HNSW 10 {common} M 6 EF_CONSTRUCTION 24 v AS exact VECTOR FLAT 6 {common}"
    );
    let (mut index, mut random) = (Fixture::new(&schema, &[]), Rng::with_seed(1));
    let noise = |random: &mut Rng| [(); 128].map(|()| random.f32() - 0.5);
    let topics = [(); 20].map(|()| noise(&mut random));
    let draw = |random: &mut Rng| -> Vec<f32> {
        topics[random.usize(..20)].iter().zip(noise(random)).map(|(a, b)| a + 1.1 * b).collect()
    };
    let first = draw(&mut random);
    for key in 0..1100 {
        index.put(&format!("{key} v {}", vector_argument(&draw(&mut random))), Stamp::default());
        if key % 10 == 0 {
            let vector = vector_argument(&extra(&mut random, &first));
            index.put(&format!("x{key} v {vector}"), Stamp::default());
        }
    }
    assert!(!index.index.maintain(usize::MAX));
    index.remove("x0");
    index.reload();
    assert_contains(&index.info(0), "graph_backlog :0");
    let keys = |query: &str, vector: &[f32]| {
        let vector = vector_argument(vector);
        index.keys(&format!("`{query}` NOCONTENT LIMIT 0 999 DIALECT 2 PARAMS 2 q {vector}"))
    };
    // The extra documents are found as well.
    let (near, all) = ("@v:[VECTOR_RANGE 0.01 $q]", "@exact:[VECTOR_RANGE 0.01 $q]");
    assert_eq!(keys(near, &first).len(), keys(all, &first).len());
    let mut found = 0;
    for query in (0..60).map(|_| draw(&mut random)) {
        let exact = keys("*=>[KNN 10 @exact $q]", &query);
        let approximate = keys("*=>[KNN 10 @v $q EF_RUNTIME 30]", &query);
        found += approximate.iter().filter(|key| exact.contains(key)).count();
    }
    found as f64 / 600.0
}

#[test]
#[ignore = "slow"]
fn zero_vectors_do_not_lower_the_recall_of_others() {
    let recall = recall_among(|_, _| vec![0.0; 128]);
    assert!(recall > 0.9, "{recall}");
}

#[test]
#[ignore = "slow"]
fn equal_vectors_do_not_lower_the_recall_of_others() {
    let recall =
        recall_among(|random, first| first.iter().map(|x| x + random.f32() * 1e-6).collect());
    assert!(recall > 0.9, "{recall}");
}

#[test]
#[ignore = "slow"]
fn zero_vector_is_found_where_it_is_nearest() {
    let mut graphs = Graphs::new("L2", 8);
    let zero = vector_argument(&[0.0; 8]);
    graphs.fixture.put(&format!("zero v {zero}"), Stamp::default());
    for query in ["*=>[KNN 1 @v $q]", "@v:[VECTOR_RANGE 1 $q]"] {
        assert_eq!(
            graphs.fixture.keys(&format!("`{query}` DIALECT 2 PARAMS 2 q {zero}")),
            ["zero"]
        );
    }
}
