//! A test of whether random draws are fair.

/// Asserts that `counts` are those of uniform draws among `outcomes`. Outcomes that never came up
/// may be omitted. Pearson's statistic may be eight standard deviations above its mean.
///
/// # Panics
/// If the draws are uneven, or too few to tell.
#[track_caller]
pub fn assert_uniform(what: &str, counts: impl IntoIterator<Item = u32>, outcomes: usize) {
    let mut counts: Vec<f64> = counts.into_iter().map(f64::from).collect();
    let seen = counts.len();
    assert!(seen <= outcomes, "{what}: {seen} outcomes instead of {outcomes}");
    counts.resize(outcomes, 0.0);
    let expected = counts.iter().sum::<f64>() / outcomes as f64;
    assert!(expected >= 4.0, "{what}: only {expected} draws for each outcome");
    let statistic: f64 = counts.iter().map(|count| (count - expected).powi(2) / expected).sum();
    let mean = (outcomes - 1) as f64;
    let limit = mean + 8.0 * (2.0 * mean).sqrt();
    assert!(
        statistic <= limit,
        "{what}: {statistic:.0} > {limit:.0}; {seen} of {outcomes} came up"
    );
}
