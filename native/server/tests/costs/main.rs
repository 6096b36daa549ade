//! Runs every command at two sizes, and fails if a cost grows more than its complexity allows.
//! README.md describes the examples and the counts.

mod comparison;
mod example;
mod exceptions;
mod meter;
mod scenario;
mod surroundings;
mod values;
mod world;

use std::collections::BTreeSet;

use ferric_commands::table;

use comparison::{Comparison, Finding};
use example::Example;
use exceptions::{EXCEPTIONS, UNMEASURED};
use meter::under_valgrind;
use scenario::{SHORT, Scenario};
use surroundings::SURROUNDINGS;
use values::SUBJECTS;
use world::Storage;

/// Fails for a finding without an exception, and for an exception without a finding.
fn check(scenarios: impl Iterator<Item = Scenario>) {
    let mut comparison = Comparison::new();
    let mut names = Vec::new();
    for scenario in scenarios {
        comparison.run(scenario);
        names.push(scenario.name());
    }
    let Comparison { findings, errors: mut faults, only, .. } = comparison;
    let is_accepted = |it: &&Finding| EXCEPTIONS.iter().any(|e| e.covers(it));
    faults.extend(findings.iter().filter(|it| !is_accepted(it)).map(Finding::to_string));
    for exception in EXCEPTIONS.iter().filter(|_| only.is_none()) {
        for scenario in names.iter().filter(|it| exception.scenarios.contains(&it.as_str())) {
            for example in exception.examples {
                let needs_it = |it: &Finding| {
                    it.case.example.name == *example
                        && it.case.scenario.name() == *scenario
                        && exception.covers(it)
                };
                if !findings.iter().any(needs_it) {
                    faults.push(format!("{scenario}: {example}: its exception is not needed"));
                }
            }
        }
    }
    assert!(faults.is_empty(), "see native/server/tests/costs/README.md\n{}", faults.join("\n"));
}

/// The part that `.ci/run` has.
mod quick {
    use super::*;

    #[test]
    #[ignore = "slow"]
    fn short_values_log_only_their_changes() {
        check(Scenario::of_values(Storage::Short).filter(|it| it.is_quick()));
    }

    #[test]
    #[ignore = "slow"]
    fn costs_do_not_grow_with_whole_values() {
        under_valgrind("quick::costs_do_not_grow_with_whole_values", || {
            check(Scenario::of_values(Storage::Whole).filter(|it| it.is_quick()));
        });
    }

    #[test]
    #[ignore = "slow"]
    fn costs_do_not_grow_with_the_surroundings() {
        under_valgrind("quick::costs_do_not_grow_with_the_surroundings", || {
            check(Scenario::of_surroundings().filter(|it| it.is_quick()));
        });
    }
}

/// The step `costs`.
mod rest {
    use super::*;

    #[test]
    #[ignore = "slow"]
    fn short_values_log_only_their_changes() {
        check(Scenario::of_values(Storage::Short).filter(|it| !it.is_quick()));
    }

    #[test]
    #[ignore = "slow"]
    fn costs_do_not_grow_with_whole_values() {
        under_valgrind("rest::costs_do_not_grow_with_whole_values", || {
            check(Scenario::of_values(Storage::Whole).filter(|it| !it.is_quick()));
        });
    }

    #[test]
    #[ignore = "slow"]
    fn costs_do_not_grow_with_the_surroundings() {
        under_valgrind("rest::costs_do_not_grow_with_the_surroundings", || {
            check(Scenario::of_surroundings().filter(|it| !it.is_quick()));
        });
    }

    #[test]
    #[ignore = "slow"]
    fn costs_do_not_grow_with_paged_values() {
        under_valgrind("rest::costs_do_not_grow_with_paged_values", || {
            check(Scenario::of_values(Storage::Paged));
        });
    }

    #[test]
    #[ignore = "slow"]
    fn commands_read_little_of_cold_values() {
        check(Scenario::of_values(Storage::Cold));
    }
}

#[test]
fn every_command_has_an_example_or_a_reason() {
    let examples = example::all();
    let entries = examples.iter().flat_map(|it| &it.entries);
    let measured: BTreeSet<&str> = entries.map(|it| it.full_name.as_str()).collect();
    let mut unmeasured: BTreeSet<&str> = BTreeSet::new();
    for it in UNMEASURED {
        assert!(!it.reason.is_empty(), "{}", it.commands);
        unmeasured.extend(it.commands.split(' '));
    }
    let callable = table::entries().iter().filter(|it| it.is_callable());
    let missing: BTreeSet<&str> =
        callable.map(|it| it.full_name.as_str()).filter(|it| !measured.contains(it)).collect();
    let new: Vec<_> = missing.difference(&unmeasured).collect();
    assert!(new.is_empty(), "add an example to native/server/tests/costs/examples.txt: {new:?}");
    let outdated: Vec<_> = unmeasured.difference(&missing).collect();
    assert!(outdated.is_empty(), "remove these from UNMEASURED: {outdated:?}");
}

/// Whether a documented complexity has a term that is neither constant nor logarithmic.
fn has_linear_term(complexity: &str) -> bool {
    let terms = complexity.split("O(").skip(1);
    complexity.starts_with("That of")
        || terms.into_iter().any(|it| !it.starts_with("1)") && !is_logarithm(it))
}

fn is_logarithm(term: &str) -> bool {
    let rest = term.strip_prefix("log").map(|it| it.trim_start_matches(['(', ' ']));
    rest.is_some_and(|it| it[1..].starts_with("))") || it[1..].starts_with(") "))
}

#[test]
fn only_a_documented_complexity_lets_an_example_grow() {
    let mut undocumented = Vec::new();
    // As in Redis's documentation, a string that is returned whole counts as one element.
    let grows = |it: &&Example| it.grows_with.iter().any(|size| *size != "string");
    for example in example::all().iter().filter(grows) {
        if !example.entries.iter().any(|it| has_linear_term(it.command.complexity)) {
            undocumented
                .push(format!("{}: {}", example.name, example.entries[0].command.complexity));
        }
    }
    assert!(undocumented.is_empty(), "{undocumented:#?}");
}

#[test]
fn examples_and_exceptions_name_only_what_exists() {
    let sizes = SUBJECTS.iter().map(|it| it.grows).chain(SURROUNDINGS.iter().map(|it| it.grows));
    let sizes: Vec<_> = sizes.flatten().chain([&SHORT]).collect();
    let parts = Scenario::Everything.parts();
    for example in example::all() {
        assert!(example.grows_with.iter().all(|it| sizes.contains(&it)), "{}", example.name);
        assert!(parts.iter().any(|it| it.sections.contains(&example.section)), "{}", example.name);
    }
    let storages = [Storage::Short, Storage::Whole, Storage::Paged, Storage::Cold];
    let scenarios = storages.into_iter().flat_map(Scenario::of_values);
    let names: Vec<_> = scenarios.chain(Scenario::of_surroundings()).map(Scenario::name).collect();
    for exception in EXCEPTIONS {
        assert!(!exception.reason.is_empty(), "{:?}", exception.examples);
        for scenario in exception.scenarios {
            assert!(names.iter().any(|it| it == scenario), "{scenario}");
        }
    }
}
