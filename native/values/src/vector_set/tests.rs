use std::collections::BTreeMap;

use fastrand::Rng;

use super::filter::Filter;
use super::plan::Addition;
use super::*;

const DIMENSIONS: usize = 24;

fn empty(precision: Precision, degree: usize) -> VectorSet {
    VectorSet::new(Shape { dimensions: DIMENSIONS, precision, degree, projection: None }).unwrap()
}

/// A vector near one of 40 centers, as embeddings have topics.
fn random_vector(rng: &mut Rng) -> Vec<f32> {
    let mut center = Rng::with_seed(rng.u64(..40));
    (0..DIMENSIONS).map(|_| center.f32() + rng.f32() - 1.0).collect()
}

fn add(set: &mut VectorSet, name: &str, elements: &[f32]) -> Vec<u8> {
    let vector = set.shape().encode(elements);
    let addition =
        Addition { name: name.as_bytes(), vector: vector.view(), width: 40, source: None };
    let delta = set.addition(&addition).unwrap();
    set.apply(&delta).unwrap();
    delta
}

fn remove(set: &mut VectorSet, name: &str) -> Vec<u8> {
    let delta = set.removal(set.get(name.as_bytes()).unwrap()).unwrap();
    set.apply(&delta).unwrap();
    delta
}

fn set_attributes(set: &mut VectorSet, name: &str, text: &str) -> Vec<u8> {
    let mut delta = Vec::new();
    Step::Attributes { name: name.as_bytes(), text: text.as_bytes() }.write(&mut delta);
    set.apply(&delta).unwrap();
    delta
}

fn filled(precision: Precision, count: usize, rng: &mut Rng) -> VectorSet {
    let mut set = empty(precision, 8);
    (0..count).for_each(|n| drop(add(&mut set, &n.to_string(), &random_vector(rng))));
    set
}

/// The distances of the ten nearest, and the work.
fn nearest(
    set: &VectorSet,
    elements: &[f32],
    width: Option<usize>,
    filter: Option<&Filter>,
) -> (Vec<f32>, usize) {
    let vector = set.shape().encode(elements);
    let vector = vector.view();
    let query = Query { vector, count: 10, width, max_distance: 2.0, filter, max_filter_width: 80 };
    let mut work = 0;
    let mut spend = |bytes| {
        work += bytes;
        Ok::<_, GraphError>(())
    };
    let hits = set.nearest(&query, &mut spend).unwrap();
    (hits.iter().map(|hit| hit.distance).collect(), work)
}

/// The share of the ten nearest that the graph finds.
fn recall(set: &VectorSet, filter: Option<&Filter>, rng: &mut Rng) -> f64 {
    let mut found = 0;
    for _ in 0..100 {
        let query = random_vector(rng);
        let (exact, exact_work) = nearest(set, &query, None, filter);
        let (hits, work) = nearest(set, &query, Some(20), filter);
        assert!(filter.is_some() || work < exact_work, "the graph has not answered");
        found += hits.iter().filter(|distance| **distance <= exact[9]).count();
    }
    found as f64 / 1000.0
}

#[test]
fn vectors_are_stored_as_redis_stores_them() {
    let shape = |precision| Shape { dimensions: 3, precision, degree: 16, projection: None };
    let bytes = shape(Precision::Byte);
    let vector = bytes.encode(&[0.1, 1.2, -0.5]);
    assert_eq!(bytes.raw(vector.view()), b"\x0b\x7f\xcb");
    assert_eq!((vector.view().norm, vector.view().range), (1.303_840_5, 0.920_358));
    assert_eq!(bytes.decode(vector.view()), [0.103_937_01, 1.2, -0.500_787_44]);
    let bits = shape(Precision::Bit);
    assert_eq!(bits.decode(bits.encode(&[1.0, -2.0, 0.0]).view()), [1.0, -1.0, -1.0]);
    let projection = Projection { input_dimensions: 4, matrix: None };
    assert_eq!(projection.apply(&[1.0, 2.0, 3.0, 4.0], 2), [5.0, -1.0]);
}

#[test]
fn deltas_give_a_reloaded_copy_the_same_image_and_leave_snapshots_alone() {
    for (seed, precision) in (0..).zip(PRECISIONS) {
        let rng = &mut Rng::with_seed(seed);
        let mut set = empty(precision, 4);
        let (mut follower, mut model) = (set.clone(), BTreeMap::new());
        for step in 0..600 {
            let (snapshot, before) = (set.clone(), set.encode());
            let name = rng.u8(..60).to_string();
            let delta = match rng.u8(..4) {
                0 if model.remove(&name).is_some() => remove(&mut set, &name),
                1 if model.contains_key(&name) => {
                    model.insert(name.clone(), "x".repeat(step % 3));
                    set_attributes(&mut set, &name, &model[&name])
                }
                _ => {
                    model.entry(name.clone()).or_default();
                    add(&mut set, &name, &random_vector(rng))
                }
            };
            follower.apply(&delta).unwrap();
            assert!(follower.encode() == set.encode() && snapshot.encode() == before);
            follower = VectorSet::decode(&follower.encode()).unwrap();
            assert_eq!(follower.heap_bytes(), set.heap_bytes());
            let elements = set.from(b"").map(|it| (it.name(), it.attributes()));
            assert!(elements.eq(model.iter().map(|it| (it.0.as_bytes(), it.1.as_bytes()))));
            assert!((0..set.len()).all(|at| set.at(at).is_some()) && set.at(set.len()).is_none());
        }
    }
}

#[test]
fn an_image_is_decoded_in_parts_and_no_changed_byte_causes_a_panic() {
    let rng = &mut Rng::with_seed(1);
    let mut set = filled(Precision::Byte, 12, rng);
    remove(&mut set, "3");
    let image = set.encode();
    let (mut decoder, mut rest) = (VectorSetDecoder::default(), Vec::new());
    for byte in &image {
        rest.push(*byte);
        rest.drain(..decoder.take(&rest).unwrap());
    }
    assert!(decoder.into_set().unwrap().encode() == image);
    for at in 0..image.len() {
        assert!(VectorSet::decode(&image[..at]).is_err());
        let mut changed = image.clone();
        changed[at] = rng.u8(..16);
        if let Ok(set) = VectorSet::decode(&changed) {
            set.from(b"").take(2).for_each(|element| drop(set.removal(element)));
        }
    }
}

#[test]
fn a_large_degree_costs_a_small_set_nothing() {
    let rng = &mut Rng::with_seed(1);
    let mut set = empty(Precision::Byte, 4096);
    let counted = allocation_counter::measure(|| {
        (0..3).for_each(|n| drop(add(&mut set, &n.to_string(), &random_vector(rng))));
        remove(&mut set, "1");
    });
    assert!(counted.bytes_max < 256 << 10, "{counted:?}");
    assert_eq!(set.neighbors(0, 0).map(Element::name).collect::<Vec<_>>(), [b"2"]);
}

#[test]
fn adding_the_same_vector_again_changes_nothing() {
    let mut set = empty(Precision::Byte, 4);
    assert!(!add(&mut set, "a", &[1.0; DIMENSIONS]).is_empty());
    assert!(add(&mut set, "a", &[1.0; DIMENSIONS]).is_empty());
    add(&mut set, "a", &[2.0; DIMENSIONS]);
    assert_eq!(set.get(b"a").unwrap().vector().norm, 96.0_f32.sqrt());
}

#[test]
#[ignore = "slow"]
fn recall_stays_when_all_vectors_are_replaced_or_most_are_removed() {
    for (seed, precision) in (0..).zip(PRECISIONS) {
        let rng = &mut Rng::with_seed(seed);
        let mut set = filled(precision, 6000, rng);
        let mut recalls = vec![recall(&set, None, rng)];
        for _ in 0..2 {
            (0..6000).for_each(|n| drop(add(&mut set, &n.to_string(), &random_vector(rng))));
            recalls.push(recall(&set, None, rng));
        }
        (0..4800).for_each(|n| drop(remove(&mut set, &n.to_string())));
        recalls.push(recall(&set, None, rng));
        println!("{precision:?} {recalls:?}");
        // A repaired graph is a little worse than a new one, but does not keep getting worse.
        let [new, replaced, replaced_twice, _] = recalls[..] else { unreachable!() };
        assert!(new > 0.95 && replaced_twice > replaced - 0.02, "{precision:?} {recalls:?}");
        assert!(recalls.iter().all(|recall| *recall > new - 0.05), "{precision:?} {recalls:?}");
    }
}

#[test]
#[ignore = "slow"]
fn many_equal_vectors_or_zeros_do_not_trap_a_search() {
    for (seed, precision) in (0..).zip(PRECISIONS) {
        let rng = &mut Rng::with_seed(seed);
        let mut set = empty(precision, 8);
        let repeated = [vec![0.0; DIMENSIONS], random_vector(rng), vec![f32::NAN; DIMENSIONS]];
        for n in 0..5000 {
            let is_repeated = n < 1000 || n % 2 == 0;
            let vector = if is_repeated { repeated[n % 3].clone() } else { random_vector(rng) };
            add(&mut set, &n.to_string(), &vector);
        }
        let recall = recall(&set, None, rng);
        println!("{precision:?} {recall:?}");
        assert!(recall > 0.9, "{precision:?} {recall}");
    }
}

#[test]
#[ignore = "slow"]
fn a_selective_filter_widens_the_search() {
    let rng = &mut Rng::with_seed(1);
    let mut set = filled(Precision::Byte, 4000, rng);
    (0..4000)
        .for_each(|n| drop(set_attributes(&mut set, &n.to_string(), &format!("{{\"n\":{n}}}"))));
    let filter = Filter::parse(b".n % 10 == 0").unwrap();
    let recall = recall(&set, Some(&filter), rng);
    assert!(recall > 0.95, "{recall}");
    let rare = Filter::parse(b".n < 10").unwrap();
    let mut small = set.clone();
    (1400..4000).for_each(|n| drop(remove(&mut small, &n.to_string())));
    assert_eq!(nearest(&small, &random_vector(rng), Some(80), Some(&rare)).0.len(), 10);
}
