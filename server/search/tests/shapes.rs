//! GEOSHAPE: relations in the plane and on the earth, malformed shapes, and costs.

use geo::{LineString, Polygon, Relate, Validation};
use rand::{RngExt as _, SeedableRng};
use rand_chacha::ChaCha8Rng;
use search::{Error, Verb};

use crate::store::{Doc, Store, command, keys, with_parameter};

fn store_of(system: &str, shapes: &[(&str, &str)]) -> Store {
    let mut store = Store::new(&format!("SCHEMA s GEOSHAPE {system}"));
    for (key, shape) in shapes {
        store.put(key, Doc::hash(&[("s", shape)]));
    }
    store
}

fn try_find(store: &mut Store, relation: &str, shape: &str) -> search::Result<String> {
    let command = command(format!("@s:[{relation} $s]"), "NOCONTENT LIMIT 0 10000");
    let found = store.run(
        Verb::Search,
        &with_parameter(command, "s", shape.as_bytes()),
    )?;
    Ok(keys(&found).join(" "))
}

#[track_caller]
fn find(store: &mut Store, relation: &str, shape: &str) -> String {
    try_find(store, relation, shape).unwrap()
}

fn wkt(polygon: &Polygon) -> String {
    let ring = |it: &LineString| {
        Vec::from_iter(it.coords().map(|it| format!("{} {}", it.x, it.y))).join(", ")
    };
    let rings = [polygon.exterior()].into_iter().chain(polygon.interiors());
    format!(
        "POLYGON(({}))",
        Vec::from_iter(rings.map(ring)).join("), (")
    )
}

#[test]
fn a_point_on_an_outline_intersects_but_is_not_within() {
    let frame = "POLYGON((0 0, 9 0, 9 9, 0 9, 0 0), (3 3, 6 3, 6 6, 3 6))";
    let shapes = [
        ("edge", "POINT(0 4)"),
        ("frame", frame),
        ("hole", "point (4 4)"),
        ("inside", "POINT(1 1)"),
    ];
    let store = &mut store_of("FLAT", &shapes);
    store.put("none", Doc::hash(&[("other", "1")]));
    assert_eq!(find(store, "WITHIN", frame), "frame inside");
    assert_eq!(find(store, "intersects", frame), "edge frame inside");
    assert_eq!(find(store, "DISJOINT", frame), "hole");
    assert_eq!(find(store, "CONTAINS", "POINT(1 1)"), "frame");
    assert_eq!(find(store, "INTERSECTS", "POINT(1 1)"), "frame inside");
    assert_eq!(find(store, "CONTAINS", "POLYGON((1 1, 8 1, 8 8, 1 8))"), "");
}

/// On a small grid, most polygons touch, share edges or are invalid.
#[test]
fn random_polygons_agree_with_the_full_method_of_the_library() {
    let mut random = ChaCha8Rng::seed_from_u64(1);
    let (mut store, mut valid) = (store_of("FLAT", &[]), Vec::new());
    while valid.len() < 70 {
        let mut ring = |corners| {
            LineString::from_iter(
                (0..corners).map(|_| [(); 2].map(|()| f64::from(random.random_range(0..7)))),
            )
        };
        let polygon = match valid.len() % 4 {
            0 => Polygon::new(
                geo::Rect::new((0.0, 0.0), (6.0, 6.0))
                    .to_polygon()
                    .into_inner()
                    .0,
                vec![ring(3)],
            ),
            nth => Polygon::new(ring(2 + nth), Vec::new()),
        };
        store.put(
            &format!("{:02}", valid.len()),
            Doc::hash(&[("s", &wkt(&polygon))]),
        );
        if store.index.summary().failures == 0 {
            assert!(polygon.is_valid(), "{}", wkt(&polygon));
            valid.push(polygon);
        }
    }
    for query in &valid {
        let matrices = Vec::from_iter(valid.iter().map(|it| it.relate(query)));
        for (nth, relation) in ["WITHIN", "CONTAINS", "INTERSECTS", "DISJOINT"]
            .into_iter()
            .enumerate()
        {
            let found = matrices.iter().enumerate().filter(|(_, it)| {
                [
                    it.is_within(),
                    it.is_contains(),
                    it.is_intersects(),
                    it.is_disjoint(),
                ][nth]
            });
            let expected = Vec::from_iter(found.map(|(key, _)| format!("{key:02}"))).join(" ");
            assert_eq!(
                find(&mut store, relation, &wkt(query)),
                expected,
                "{relation} {}",
                wkt(query)
            );
        }
    }
}

#[test]
fn an_edge_on_the_earth_is_the_shortest_way() {
    // The arc between two points at 45 degrees that are 60 apart peaks at atan(1 / cos 30) = 49.1066 degrees.
    let points = [("above", "POINT(30 49.107)"), ("below", "POINT(30 49.106)")];
    let area = "POLYGON((0 0, 60 0, 60 45, 0 45, 0 0))";
    assert_eq!(find(&mut store_of("", &points), "WITHIN", area), "below");
    assert_eq!(find(&mut store_of("FLAT", &points), "WITHIN", area), "");
    // This one has the same edge, in the other direction.
    let store = &mut store_of("SPHERICAL", &[("part", "POLYGON((0 45, 60 45, 0 10))")]);
    assert_eq!(find(store, "WITHIN", area), "part");
}

#[test]
fn a_polygon_may_cross_the_date_line() {
    let area =
        "POLYGON((178 -19, -178 -19, -178 -15, 178 -15), (-179 -16, -179.5 -16, -179.5 -15.5))";
    let shapes = [
        ("across", "POLYGON((-179 -18, 179 -18, 180 -17))"),
        ("east", "POINT(179 -17)"),
        ("far", "POINT(0 -17)"),
        ("hole", "POINT(-179.4 -15.9)"),
        ("west", "POINT(-179 -17)"),
    ];
    let store = &mut store_of("", &shapes);
    assert_eq!(find(store, "WITHIN", area), "across east west");
    assert_eq!(find(store, "CONTAINS", "POINT(179.9 -17.5)"), "across");
}

#[test]
fn a_malformed_shape_is_reported_in_a_key_and_in_a_query() {
    let (nested, long) = (
        "GEOMETRYCOLLECTION(".repeat(100_000),
        format!("POLYGON(({}0 0))", "0 9,90 9,".repeat(600)),
    );
    for (shape, why) in [
        ("LINESTRING(0 0, 1 1)", "Should start with"),
        (&nested, "Should start with"),
        ("POINT(1 2) POINT(3 4)", "Text follows"),
        ("POINT(1, 2)", "Expected WKT"),
        ("POINT Z(1 2 3)", "two coordinates"),
        ("POINT(1e999 2)", "out of range"),
        ("POINT(52 113)", "Swap them"),
        ("POINT EMPTY", "too few points"),
        ("POLYGON((0 0, 0 1, 0 0))", "too few points"),
        ("POLYGON((0 0, 0 4, 0 2, 3 0))", "spikes"),
        ("POLYGON((0 0, 2 2, 2 0, 0 2))", "self-intersections"),
        (
            "POLYGON((0 0, 0 2, 2 0), (5 5, 5 6, 6 5))",
            "outside the outer",
        ),
        (
            "POLYGON((0 0, 0 9, 9 0), (1 1, 1 6, 6 1), (2 2, 2 3, 3 2))",
            "nested",
        ),
        ("POLYGON((0 70, 120 70, -120 70))", "around a pole"),
        (
            "POLYGON((-180 -85, 180 -85, 180 85, -180 85))",
            "use a FLAT field",
        ),
        (&long, "65536 points"),
    ] {
        let mut store = store_of("", &[("key", shape)]);
        let (summary, error) = (
            store.index.summary(),
            try_find(&mut store, "WITHIN", shape).unwrap_err(),
        );
        assert!(
            summary.failures == 1 && summary.failure.contains(why),
            "{why}: {}",
            summary.failure
        );
        assert!(error.to_string().contains(why), "{error}");
    }
}

#[test]
fn a_search_looks_only_at_its_band_and_removed_shapes_leave_nothing() {
    let mut store = store_of("FLAT", &[("tall", "POLYGON((0 -5, 9 -5, 0 99999))")]);
    let before = store.index.summary().shape_bytes;
    for y in 0..3000 {
        store.put(
            &y.to_string(),
            Doc::hash(&[("s", &format!("POLYGON((0 {y}, 3 {y}, 0 {}))", y + 3))]),
        );
    }
    store.keys.max_ns = 100_000;
    assert_eq!(
        find(&mut store, "INTERSECTS", "POINT(0 2000)"),
        "1997 1998 1999 2000 tall"
    );
    assert_eq!(
        try_find(&mut store, "CONTAINS", "POLYGON((0 0, 50 0, 0 3000))"),
        Err(Error::Interrupted)
    );
    (0..3000).for_each(|it| store.remove(&it.to_string()));
    assert_eq!(store.index.summary().shape_bytes, before);
}

#[test]
fn a_large_shape_is_not_measured_again_while_it_stays_the_same() {
    let zigzag = Vec::from_iter((0..2000).map(|x| format!("{x} {}", x % 2))).join(", ");
    let doc = |top: u8, other| {
        Doc::hash(&[
            ("s", &format!("POLYGON(({zigzag}, 1999 {top}, 0 9))")),
            ("other", other),
        ])
    };
    let mut store = store_of("FLAT", &[]);
    store.put("key", doc(9, "1"));
    let growth = |key, doc| store.index.growth(key, &doc, usize::MAX).unwrap();
    assert_eq!(growth(b"key", doc(9, "2")), 0);
    assert!(growth(b"key", doc(8, "1")) > 2000 * 16);
    assert!(growth(b"new", doc(9, "1")) > 2000 * 16);
}

#[test]
fn the_points_of_all_fields_count_before_a_key_is_indexed() {
    let fields = Vec::from_iter((0..400).map(|it| format!("s AS s{it} GEOSHAPE")));
    let store = Store::new(&format!("SCHEMA {}", fields.join(" ")));
    let doc = Doc::hash(&[("s", "POLYGON((0 9, 50 20, 20 50))")]);
    let growth = store.index.growth(b"key", &doc, usize::MAX);
    assert!(growth.unwrap_err().contains("too large to index"));
}
