//! The committed instruction budgets: one line per request, with a count and then a name.

/// A count may exceed its budget by this percentage.
const TOLERANCE_PERCENT: f64 = 3.0;
/// The same for a count that varies from run to run.
const VARYING_TOLERANCE_PERCENT: f64 = 10.0;
/// A count that is further below its budget has more likely missed the work than saved it.
const MAX_SAVING_PERCENT: f64 = 30.0;

const HEADER: &str = "\
# Instructions per request on the connection threads: pipeline 16, async, x86-64, release profile.
# For the job queues: per job, in a replay of their commands.
# The command families after them include the workers.
# Written by `scripts/bench count --update`, and checked by `scripts/bench count --check`.
";

/// The instructions that were counted for one request or job.
pub struct Count {
    pub name: String,
    pub instructions: f64,
    /// Whether it depends on a hash seed, or on how a recording has grouped commands into packets.
    pub varies: bool,
}

/// The text of a budget file with these counts.
pub fn render(counts: &[Count]) -> String {
    let line = |count: &Count| format!("{:<7.0} {}\n", count.instructions, count.name);
    counts.iter().fold(HEADER.into(), |text, count| text + &line(count))
}

/// Prints each count beside its budget in `file`. Fails if a budget is exceeded or missing, or if
/// its count is missing or implausibly low.
pub fn check(file: &str, counts: &[Count]) -> Result<(), String> {
    let budgets = file.lines().filter(|line| !line.starts_with('#'));
    let mut unmeasured: Vec<_> =
        budgets.filter_map(|line| Some(line.split_once(' ')?.1.trim())).collect();
    let mut exceeded = Vec::new();
    for Count { name, instructions: count, varies } in counts {
        let mut lines = file.lines().filter_map(|line| line.split_once(' '));
        let line = lines.find(|(_, rest)| rest.trim() == name);
        let budget = line.and_then(|(budget, _)| budget.parse::<u32>().ok());
        let budget = budget.ok_or(format!("{name} has no budget; --update writes one"))?;
        let percent = (count / f64::from(budget) - 1.0) * 100.0;
        println!("{name:<24} {count:>6.0}, budget {budget:>6}: {percent:+.1} %");
        if percent > if *varies { VARYING_TOLERANCE_PERCENT } else { TOLERANCE_PERCENT } {
            exceeded.push(name.as_str());
        }
        if percent >= -MAX_SAVING_PERCENT {
            unmeasured.retain(|other| other != name);
        }
    }
    if !unmeasured.is_empty() {
        return Err(format!(
            "not counted, or far below the instruction budget: {}. See with --profiles whether the \
             requests were counted, and accept a real saving with --update",
            unmeasured.join("; ")
        ));
    }
    if exceeded.is_empty() {
        return Ok(());
    }
    Err(format!(
        "above the instruction budget: {}. Find the cause with --profiles, or accept the cost with \
         --update",
        exceeded.join("; ")
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_count_fails_above_the_tolerance_or_without_a_budget() {
        let count =
            |name: &str, instructions| Count { name: name.into(), instructions, varies: false };
        let recorded = |instructions| Count { varies: true, ..count("HSET", instructions) };
        let file = render(&[count("HSET, one key", 500.0), count("HSET", 1000.0)]);
        assert!(check(&file, &[count("HSET", 1029.0), count("HSET, one key", 400.0)]).is_ok());
        let file = render(&[count("HSET", 1000.0)]);
        assert!(check(&file, &[count("HSET", 1031.0)]).is_err());
        assert!(check(&file, &[recorded(1099.0)]).is_ok());
        assert!(check(&file, &[recorded(1101.0)]).is_err());
        assert!(check(&file, &[count("GET", 1.0)]).is_err());
    }

    #[test]
    fn a_budget_fails_if_little_or_nothing_was_counted() {
        let count = |instructions| [Count { name: "GET".into(), instructions, varies: false }];
        let file = render(&count(1000.0));
        assert!(check(&file, &count(710.0)).is_ok());
        for instructions in [690.0, 30.0, 0.0, f64::NAN] {
            assert!(check(&file, &count(instructions)).is_err(), "{instructions}");
        }
        assert!(check(&file, &[]).is_err());
    }
}
