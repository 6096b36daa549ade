//! `GEOSHAPE` fields.

use crate::support::{Fixture, assert_contains};

fn found(index: &Fixture, relation: &str, shape: &str) -> String {
    index.keys(&format!("`@s:[{relation} $p]` PARAMS 2 p `{shape}` DIALECT 3")).concat()
}

#[test]
fn flat_shapes_are_found_by_each_relation_after_a_reload() {
    let mut index = Fixture::new(
        "SCHEMA s GEOSHAPE FLAT",
        &[
            "1 s `POLYGON((0 0, 0 9, 9 9, 9 0, 0 0), (4 4, 6 4, 6 6, 4 6, 4 4))`",
            "2 s `POLYGON ((1 1,1 3,3 1))`",
            "3 s `POINT(500 500)`",
            "4 other field",
        ],
    );
    index.reload();
    for (relation, shape, expected) in [
        ("WITHIN", "POLYGON((1 1, 1 4, 4 4, 4 1, 1 1))", "2"),
        ("CONTAINS", "POINT(1.5 1.5)", "12"),
        ("CONTAINS", "POINT(5 5)", ""),
        ("CONTAINS", "POINT(1 1)", "1"),
        ("intersects", "POINT(1 1)", "12"),
        ("DISJOINT", "POINT(2.9 2.9)", "23"),
    ] {
        assert_eq!(found(&index, relation, shape), expected, "{relation} {shape}");
    }
}

#[test]
fn spherical_edges_follow_great_circles_and_cross_the_antimeridian() {
    let points = ["1 s `POINT(0 65)`", "2 s `POINT(0 45)`", "3 s `POINT(-179 1)`"];
    let index = Fixture::new("SCHEMA s GEOSHAPE", &points);
    assert_eq!(found(&index, "WITHIN", "POLYGON((-50 40, 50 40, 50 60, -50 60, -50 40))"), "1");
    let pacific = "POLYGON((170 0, -170 0, -170 9, 170 9, 170 0))";
    assert_eq!(found(&index, "WITHIN", pacific), "3");
    assert_eq!(found(&index, "DISJOINT", pacific), "12");
}

#[test]
fn invalid_shape_is_refused_in_a_query_and_leaves_its_document_out() {
    for (shape, cause) in [
        ("LINESTRING(0 0, 1 1)", "unknown geometry type"),
        ("POINT(1)", "two coordinates"),
        ("POINT(181 0)", "two coordinates"),
        ("POLYGON(())", "two coordinates"),
        ("POLYGON()", "invalid geometry"),
        ("POLYGON((0 0, 1 1, 0 0))", "three points"),
        ("POLYGON((0 0, 3 3, 0 3, 3 0, 0 0))", "edges cross"),
        ("POLYGON((0 0, 0 9, 9 0, 0 0), (20 20, 20 21, 21 20))", "hole is outside"),
        ("POLYGON((0 80, 120 80, -120 80, 0 80))", "enclose a pole"),
    ] {
        let index = Fixture::new("SCHEMA s GEOSHAPE SPHERICAL", &[&format!("1 s `{shape}`")]);
        assert_eq!(index.search("*"), "[:0]", "{shape}");
        let line = format!("`@s:[WITHIN $p]` PARAMS 2 p `{shape}` DIALECT 2");
        assert_contains(&index.search(&line), cause);
    }
}
