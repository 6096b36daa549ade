//! The committed instruction budgets: one line per request, with a count and then a name.

/// A count may exceed its budget by this percentage.
const TOLERANCE_PERCENT: f64 = 3.0;

const HEADER: &str = "\
# Instructions per request on the connection threads: pipeline 16, async, x86-64, release profile.
# Written by `scripts/bench count --update`, and checked by `scripts/bench count --check`.
";

/// The text of a budget file with these counts.
pub fn render(counts: &[(&str, f64)]) -> String {
    counts
        .iter()
        .fold(HEADER.into(), |text, (name, count)| text + &format!("{count:<7.0} {name}\n"))
}

/// Prints each count beside its budget in `file`. Fails if a budget is exceeded or missing.
pub fn check(file: &str, counts: &[(&str, f64)]) -> Result<(), String> {
    let mut exceeded = Vec::new();
    for &(name, count) in counts {
        let mut lines = file.lines().filter_map(|line| line.split_once(' '));
        let line = lines.find(|(_, rest)| rest.trim() == name);
        let budget = line.and_then(|(budget, _)| budget.parse::<u32>().ok());
        let budget = budget.ok_or(format!("{name} has no budget; --update writes one"))?;
        let percent = (count / f64::from(budget) - 1.0) * 100.0;
        println!("{name:<24} {count:>6.0}, budget {budget:>6}: {percent:+.1} %");
        if percent > TOLERANCE_PERCENT {
            exceeded.push(name);
        }
    }
    if exceeded.is_empty() {
        return Ok(());
    }
    Err(format!(
        "more than {TOLERANCE_PERCENT} % above the instruction budget: {}. Find the cause with \
         --profiles, or accept the cost with --update",
        exceeded.join("; ")
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_count_fails_above_the_tolerance_or_without_a_budget() {
        let file = render(&[("HSET, one key", 500.0), ("HSET", 1000.0)]);
        assert!(check(&file, &[("HSET", 1029.0), ("HSET, one key", 100.0)]).is_ok());
        assert!(check(&file, &[("HSET", 1031.0)]).is_err());
        assert!(check(&file, &[("GET", 1.0)]).is_err());
    }
}
