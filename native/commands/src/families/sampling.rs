//! Random sampling of elements, for HRANDFIELD, SRANDMEMBER and similar commands.

use std::collections::HashSet;
use std::hash::Hash;

use ferric_values::pattern::is_option;
use ferric_values::rng::SampleRng;
use ferric_values::table::Keyed;

use crate::arguments::parse_i64_or_fault;
use crate::context::Args;
use crate::fault::{Fault, Outcome, SYNTAX};
use crate::stored::RESULT_TOO_LARGE;

/// Up to this many elements are drawn one by one. For more, all elements may be collected first.
const MAX_SINGLE_DRAWS: usize = 8;

/// Draws for each distinct element, of which two thirds succeed, before a pass chooses the rest.
const MAX_DRAWS_PER_ELEMENT: usize = 32;

/// Maximum draws from a value with pages on a normal scheduler. Each may restart the command.
pub const MAX_PAGED_DRAWS: usize = 8;

/// Maximum bytes of a reply with repeated elements, equal to the maximum string length.
const MAX_REPEATED: usize = 512 << 20;

const OUT_OF_RANGE: Fault = Fault::error("ERR value is out of range");

/// How many elements are wanted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Count {
    /// This many distinct elements, or all if there are fewer.
    Distinct(usize),
    /// This many elements, which may repeat.
    Repeated(usize),
}

impl Count {
    /// Parses a count. A negative count allows repeats.
    ///
    /// # Errors
    /// The argument is not an integer, or is `i64::MIN`.
    pub fn parse(arg: &[u8]) -> Result<Count, Fault> {
        match parse_i64_or_fault(arg)? {
            i64::MIN => Err(Fault::error(
                "ERR value is out of range, value must between -9223372036854775807 and \
                 9223372036854775807",
            )),
            count if count < 0 => Ok(Count::Repeated(count.unsigned_abs() as usize)),
            count => Ok(Count::Distinct(count as usize)),
        }
    }

    /// Parses a count, and whether `rest` is the `option` that adds a value to each element.
    pub(super) fn parse_with(
        count: &[u8],
        rest: Args<'_>,
        option: &str,
    ) -> Result<(Count, bool), Fault> {
        let count = Count::parse(count)?;
        let (Count::Distinct(number) | Count::Repeated(number)) = count;
        match rest {
            [] => Ok((count, false)),
            [arg] if is_option(arg, option) => {
                if number > i64::MAX as usize / 2 {
                    Err(OUT_OF_RANGE)
                } else {
                    Ok((count, true))
                }
            }
            _ => Err(SYNTAX),
        }
    }

    /// The size of the sample from `len` elements.
    pub fn of(self, len: usize) -> usize {
        match self {
            _ if len == 0 => 0,
            Count::Distinct(count) => count.min(len),
            Count::Repeated(count) => count,
        }
    }
}

/// Elements to draw from. `E` stands for one of them.
pub trait Population<E> {
    /// A value that is unique to an element.
    type Identity: Hash + Eq;

    /// Number of elements.
    fn size(&self) -> usize;

    /// A function that draws any element, each with the same probability.
    fn draws(&self) -> impl Fn(&mut SampleRng) -> Option<E>;

    /// Whether a pass over all elements is cheaper than this many draws, even if they are few.
    fn prefers_pass(&self, _draws: usize) -> bool {
        false
    }

    /// Visits all elements.
    fn for_each(&self, visit: impl FnMut(E));

    /// Asks `is_chosen` once for each element, and visits those that it accepts.
    fn select(&self, mut is_chosen: impl FnMut() -> bool, mut visit: impl FnMut(E)) {
        self.for_each(|element| {
            if is_chosen() {
                visit(element);
            }
        });
    }

    /// The identity of an element.
    fn identity(element: &E) -> Self::Identity;
}

/// Passes `count` random elements to `visit`, which returns the number of bytes that it wrote.
///
/// Up to a third of all elements are drawn repeatedly until they are distinct. A larger distinct
/// sample is chosen in one pass by selection sampling (Knuth, The Art of Computer Programming,
/// 3.4.2, algorithm S).
///
/// # Errors
/// The elements exceed the maximum size of a reply.
pub fn sample<E: Copy, U: Population<E>>(
    urn: &U,
    count: Count,
    rng: &mut SampleRng,
    visit: impl FnMut(E) -> usize,
) -> Outcome {
    sample_within(None, urn, count, rng, visit)
}

/// [`sample`] with a limit on the bytes of repeated elements. The reader of a value with pages
/// cannot enforce that, because it copies each element only once.
///
/// # Errors
/// The elements exceed `max_bytes`, or the maximum size of a reply.
pub fn sample_within<E: Copy, U: Population<E>>(
    max_bytes: Option<u64>,
    urn: &U,
    count: Count,
    rng: &mut SampleRng,
    mut visit: impl FnMut(E) -> usize,
) -> Outcome {
    let len = urn.size();
    match count {
        Count::Distinct(count) if count.saturating_mul(3) > len || urn.prefers_pass(count) => {
            urn.select(chooser(count.min(len), len, rng), |element| _ = visit(element));
            Ok(())
        }
        Count::Distinct(count) => {
            draw_distinct(urn, count, rng, visit);
            Ok(())
        }
        Count::Repeated(count) => repeat(max_bytes, urn, count, rng, visit),
    }
}

/// A function that accepts `wanted` of its next `left` calls, each with the same probability.
fn chooser(mut wanted: usize, mut left: usize, rng: &mut SampleRng) -> impl FnMut() -> bool {
    move || {
        let is_chosen = rng.below(left) < wanted;
        wanted -= usize::from(is_chosen);
        left = left.saturating_sub(1);
        is_chosen
    }
}

fn draw_distinct<E: Copy, U: Population<E>>(
    urn: &U,
    count: usize,
    rng: &mut SampleRng,
    mut visit: impl FnMut(E) -> usize,
) {
    let mut drawn = HashSet::with_capacity_and_hasher(count, Keyed);
    let draw = urn.draws();
    let mut draws_left = count.saturating_mul(MAX_DRAWS_PER_ELEMENT);
    while drawn.len() < count && draws_left > 0 {
        draws_left -= 1;
        // Its page cannot be read, which fails the command.
        let Some(element) = draw(rng) else { return };
        if drawn.insert(U::identity(&element)) {
            visit(element);
        }
    }
    if drawn.len() < count {
        let mut is_chosen = chooser(count - drawn.len(), urn.size() - drawn.len(), rng);
        urn.for_each(|element| {
            if !drawn.contains(&U::identity(&element)) && is_chosen() {
                visit(element);
            }
        });
    }
}

/// Draws `count` elements, which may repeat, in one pass that copies no others out of pages.
fn draw_in_pass<E: Copy>(urn: &impl Population<E>, count: usize, rng: &mut SampleRng) -> Vec<E> {
    let len = urn.size();
    let ranks: Vec<usize> = (0..count).map(|_| rng.below(len)).collect();
    let mut distinct = ranks.clone();
    distinct.sort_unstable();
    distinct.dedup();
    let mut passed = 0;
    let is_chosen = || {
        passed += 1;
        distinct.binary_search(&(passed - 1)).is_ok()
    };
    let mut chosen = Vec::with_capacity(distinct.len());
    urn.select(is_chosen, |element| chosen.push(element));
    ranks.iter().map_while(|rank| chosen.get(distinct.binary_search(rank).ok()?).copied()).collect()
}

fn repeat<E: Copy, U: Population<E>>(
    max_bytes: Option<u64>,
    urn: &U,
    count: usize,
    rng: &mut SampleRng,
    mut visit: impl FnMut(E) -> usize,
) -> Outcome {
    // No reply can hold so many, so none is built until it exhausts the memory budget.
    if count > MAX_REPEATED && urn.size() > 0 {
        return Err(if max_bytes.is_some() { RESULT_TOO_LARGE } else { OUT_OF_RANGE });
    }
    let mut all = Vec::new();
    let mut drawn = None;
    if count > MAX_SINGLE_DRAWS && urn.size() / 3 < count {
        urn.for_each(|element| all.push(element));
    } else if urn.prefers_pass(count) {
        drawn = Some(draw_in_pass(urn, count, rng).into_iter());
    }
    let draw = all.is_empty().then(|| urn.draws());
    let mut written = 0;
    for _ in 0..count {
        let element = match (&mut drawn, &draw) {
            (Some(drawn), _) => drawn.next(),
            (None, Some(draw)) => draw(rng),
            (None, None) => all.get(rng.below(all.len())).copied(),
        };
        let Some(element) = element else { break };
        match visit(element) {
            // Its page cannot be read, or the reply is too large. Either fails the command.
            0 => break,
            bytes => written += bytes,
        }
        if max_bytes.is_some_and(|max| written as u64 > max) {
            return Err(RESULT_TOO_LARGE);
        }
        if written > MAX_REPEATED {
            return Err(OUT_OF_RANGE);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The numbers below a bound. Each is its own identity.
    struct Numbers(usize);

    impl Population<usize> for Numbers {
        type Identity = usize;

        fn size(&self) -> usize {
            self.0
        }

        fn draws(&self) -> impl Fn(&mut SampleRng) -> Option<usize> {
            |rng| (self.0 > 0).then(|| rng.below(self.0))
        }

        fn for_each(&self, visit: impl FnMut(usize)) {
            (0..self.0).for_each(visit);
        }

        fn identity(element: &usize) -> usize {
            *element
        }
    }

    #[test]
    fn samples_have_their_size_and_all_have_the_same_chance() {
        for (len, count) in [(10, 1), (10, 3), (10, 7), (10, 10), (10, 50), (100, 20), (0, 5)] {
            let (mut rng, mut counts) = (SampleRng::new(1), vec![0u32; len]);
            let rounds = 5000;
            for _ in 0..rounds {
                let mut seen = HashSet::new();
                let count = Count::Distinct(count);
                sample(&Numbers(len), count, &mut rng, |n| {
                    counts[n] += 1;
                    usize::from(seen.insert(n))
                })
                .expect("short");
                assert_eq!(seen.len(), count.of(len));
            }
            let expected = f64::from(rounds) * count.min(len) as f64 / len as f64;
            let spread = 6.0 * expected.sqrt();
            assert!(counts.iter().all(|&n| (f64::from(n) - expected).abs() <= spread));
        }
    }

    /// Ten numbers, of which draws give only the first.
    struct Stuck;

    impl Population<usize> for Stuck {
        type Identity = usize;

        fn size(&self) -> usize {
            10
        }

        fn draws(&self) -> impl Fn(&mut SampleRng) -> Option<usize> {
            |_| Some(0)
        }

        fn for_each(&self, visit: impl FnMut(usize)) {
            (0..10).for_each(visit);
        }

        fn identity(element: &usize) -> usize {
            *element
        }
    }

    #[test]
    fn a_distinct_sample_is_completed_although_draws_keep_repeating() {
        let mut drawn = Vec::new();
        let visit = |number| {
            drawn.push(number);
            1
        };
        sample(&Stuck, Count::Distinct(3), &mut SampleRng::new(1), visit).expect("short");
        assert!(matches!(drawn[..], [0, second, third] if 0 < second && second < third));
    }

    #[test]
    fn repeated_elements_are_bounded() {
        for count in [0, 1, 5, 20, 1000] {
            let mut drawn = 0;
            sample(&Numbers(40), Count::Repeated(count), &mut SampleRng::new(2), |n| {
                drawn += usize::from(n < 40);
                1
            })
            .expect("short");
            assert_eq!(drawn, count);
        }
        let huge = Count::Repeated(usize::MAX >> 1);
        let refused = sample(&Numbers(4), huge, &mut SampleRng::new(3), |_| panic!("drawn"));
        assert_eq!(refused, Err(OUT_OF_RANGE));
        let many = Count::Repeated(1000);
        let refused = sample(&Numbers(4), many, &mut SampleRng::new(3), |_| 64 << 20);
        assert_eq!(refused, Err(OUT_OF_RANGE));
        assert_eq!(huge.of(0), 0);
    }

    #[test]
    fn counts() {
        assert_eq!(Count::parse(b"-5"), Ok(Count::Repeated(5)));
        assert_eq!(Count::parse(b"5"), Ok(Count::Distinct(5)));
        assert!(Count::parse(b"-9223372036854775808").is_err() && Count::parse(b"x").is_err());
    }
}
